"""Validation of FlowSchemas and PriorityLevelConfigurations."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import kind_of, made
from tests.apiserver.kinds.writes import refused

GROUP = "flowcontrol.apiserver.k8s.io"
SCHEMA, LEVEL = kind_of(GROUP, "flowschemas"), kind_of(GROUP, "prioritylevelconfigurations")
USER = {"kind": "User", "user": {"name": "u"}}
PODS = {"verbs": ["get", "list"], "apiGroups": ["*"], "resources": ["pods", "nodes"], "clusterScope": True}


def schema(precedence: int = 500, **members: Any) -> Object:
    rule = {"subjects": [USER], "resourceRules": [PODS], **members}
    spec = {"priorityLevelConfiguration": {"name": "l"}, "matchingPrecedence": precedence, "rules": [rule]}
    return made(SCHEMA, spec=spec)


@pytest.mark.parametrize(
    ("precedence", "expected"),
    [
        (1, "Invalid"),
        (2, ""),
        (10_000, ""),
        (10_001, "Invalid"),
    ],
)
def test_precedence(precedence: int, expected: str) -> None:
    assert refused(schema(precedence), below="spec.matchingPrecedence") == expected


@pytest.mark.parametrize(
    ("name", "item", "expected"),
    [
        ("subjects", USER | {"kind": "Robot"}, "kind NotSupported"),
        ("subjects", USER | {"kind": "Group"}, "group Required, user Forbidden"),
        ("subjects", USER | {"user": {}, "group": {}}, "group Forbidden, user.name Required"),
        (
            "subjects",
            {"kind": "ServiceAccount", "serviceAccount": {"name": "*"}},
            "serviceAccount.namespace Required",
        ),
        ("resourceRules", PODS | {"verbs": ["*", "get"]}, "verbs Invalid"),
        ("resourceRules", PODS | {"verbs": ["get", "post"]}, "verbs NotSupported"),
        ("resourceRules", PODS | {"resources": ["pods", "*"]}, "resources Invalid"),
        ("resourceRules", PODS | {"clusterScope": False}, "namespaces Required"),
        ("resourceRules", PODS | {"clusterScope": False, "namespaces": ["n"]}, ""),
    ],
)
def test_rules(name: str, item: Object, expected: str) -> None:
    assert refused(schema(**{name: [item]}), below=f"spec.rules[0].{name}[0]") == expected


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("/a/*", ""),
        ("/a*", "Invalid"),
        ("/*/a", "Invalid"),
        ("/a//b", "Invalid"),
    ],
)
def test_paths(url: str, expected: str) -> None:
    given = schema(nonResourceRules=[{"verbs": ["get"], "nonResourceURLs": [url]}])
    assert refused(given, below="spec.rules[0].nonResourceRules[0].nonResourceURLs[0]") == expected


def queuing(queues: int, hand_size: int) -> Object:
    return {"limitResponse": {"type": "Queue", "queuing": {"queues": queues, "handSize": hand_size}}}


@pytest.mark.parametrize(
    ("limited", "expected"),
    [
        ({"nominalConcurrencyShares": 0, "lendablePercent": 100, "borrowingLimitPercent": 0}, ""),
        ({"nominalConcurrencyShares": -1}, "nominalConcurrencyShares Invalid"),
        ({"lendablePercent": -1}, "lendablePercent Invalid"),
        ({"lendablePercent": 101}, "lendablePercent Invalid"),
        ({"borrowingLimitPercent": -1}, "borrowingLimitPercent Invalid"),
        ({"limitResponse": {"type": "Reject", "queuing": {}}}, "limitResponse.queuing Forbidden"),
        (queuing(1, 1), ""),
        (queuing(1, -1), "limitResponse.queuing.handSize Invalid"),
        (queuing(64, 10), ""),
        (queuing(65, 10), "limitResponse.queuing.handSize Invalid"),
        (queuing(10_000_000, 1), ""),
        (queuing(10_000_001, 1), "limitResponse.queuing.queues Invalid"),
    ],
)
def test_limited_levels(limited: Object, expected: str) -> None:
    given = made(LEVEL, spec={"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}, **limited}})
    assert refused(given, below="spec.limited") == expected


ALL_RESOURCES = {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}
ALL_URLS = {"verbs": ["*"], "nonResourceURLs": ["*"]}


@pytest.mark.parametrize(
    ("part", "item", "expected"),
    [
        ("nonResourceRules", ALL_URLS | {"verbs": ["post"]}, "verbs NotSupported"),
        ("nonResourceRules", ALL_URLS | {"nonResourceURLs": ["*", "/a"]}, "nonResourceURLs Invalid"),
        ("nonResourceRules", ALL_URLS | {"nonResourceURLs": ["/a b"]}, "nonResourceURLs[0] Invalid"),
        ("resourceRules", ALL_RESOURCES | {"namespaces": ["a.b"]}, "namespaces[0] Invalid"),
        ("resourceRules", ALL_RESOURCES | {"namespaces": ["*", "a"]}, "namespaces Invalid"),
        (
            "subjects",
            {"kind": "ServiceAccount", "serviceAccount": {"name": "*", "namespace": "*"}},
            "serviceAccount.namespace Invalid",
        ),
    ],
)
def test_names_and_wildcards(part: str, item: Object, expected: str) -> None:
    valid = {"subjects": [{"kind": "User", "user": {"name": "a"}}], "nonResourceRules": [ALL_URLS]}
    spec = {"priorityLevelConfiguration": {"name": "a"}, "rules": [valid | {part: [item]}]}
    given = made(kind_of("flowcontrol.apiserver.k8s.io", "flowschemas"), spec=spec)
    assert refused(given, below=f"spec.rules[0].{part}[0]") == expected
