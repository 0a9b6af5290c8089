"""The comparison of many nodes at once agrees with the rule that the kubelet applies to one."""

from __future__ import annotations

import pytest

from apimachinery import nodeaffinity
from scheduler.columns import Columns
from scheduler.constraints import compile_node_selector
from scheduler.plugins import matching
from tests.scheduler.objects import node

TEXTS = ["", "20", "21", "019", "22_04", "a", "9" * 20]
LABELS = [{}, *({"os": text} for text in TEXTS)]
VALUES = [[], ["20", "a"], ["unknown"], ["not a label"], ["-1"], *([text] for text in TEXTS)]


@pytest.mark.parametrize("operator", ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt", "Near"])
def test_columns_agree_with_the_shared_rule(operator: str) -> None:
    nodes = Columns()
    for number, labels in enumerate(LABELS):
        nodes.set_node(node(f"n{number}", labels=labels))
    for values in VALUES:
        expression = {"key": "os", "operator": operator, "values": values}
        selector = {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}
        expected = [nodeaffinity.selector_matches_node(selector, labels) for labels in LABELS]
        terms = compile_node_selector(selector)
        assert matching.any_term(terms, nodes, nodes.every).tolist() == expected, values
