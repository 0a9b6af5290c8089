"""One rule and one request. The escalation check must agree with the authorizer."""

from __future__ import annotations

import pytest

from apiserver.auth.authorize import Attributes
from apiserver.auth.rbac import rule_allows
from apiserver.auth.rbaccovers import uncovered
from apiserver.auth.rules import Rule
from apiserver.request.user import User

EXACT = Rule(("get",), ("apps",), ("deployments/scale",), ("web",))


@pytest.mark.parametrize(
    ("field", "values", "allowed"),
    [
        *((field, ("*",), field != "names") for field in ("verbs", "groups", "resources", "names")),
        *((field, (), field == "names") for field in ("verbs", "groups", "resources", "names")),
        ("resources", ("*/scale",), True),
        ("resources", ("deployments", "deployments/*", "*/status"), False),
    ],
)
def test_a_rule_that_differs_in_one_field(field: str, values: tuple[str, ...], allowed: bool) -> None:
    rule = EXACT._replace(**{field: values})
    assert (
        rule_allows(rule, Attributes(User("u"), "get", "apps", "deployments", "n", "web", "scale")) == allowed
    )
    assert uncovered([EXACT], [rule]) == ([] if allowed else [EXACT])


def test_an_empty_subresource_is_no_wildcard() -> None:
    assert not rule_allows(Rule(("*",), ("*",), ("*/",)), Attributes(User("u"), "get", "", "pods"))


@pytest.mark.parametrize(
    ("pattern", "allowed"),
    [("/logs", True), ("/log*", True), ("*", True), ("/log", False), ("/logs/*", False)],
)
def test_paths(pattern: str, allowed: bool) -> None:
    rule, wanted = Rule(("get",), paths=("/other", pattern)), Rule(("get",), paths=("/logs",))
    assert rule_allows(rule, Attributes(User("u"), "get", path="/logs")) == allowed
    assert uncovered([wanted], [rule]) == ([] if allowed else [wanted])
