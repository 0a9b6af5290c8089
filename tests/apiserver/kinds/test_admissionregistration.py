"""Webhook configurations and admission policies that are invalid."""

from __future__ import annotations

from typing import Any

import pytest

from apiserver.storage import codec, entries
from tests.apiserver.kinds.helpers import kind_of, made, wrong, wrong_update

GROUP = "admissionregistration.k8s.io"
HOOKS = kind_of(GROUP, "mutatingwebhookconfigurations")
POLICY = kind_of(GROUP, "validatingadmissionpolicies")
BINDING = kind_of(GROUP, "validatingadmissionpolicybindings")
MUTATING = kind_of(GROUP, "mutatingadmissionpolicies")

RULE = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
HOOK = {
    "name": "a.b.c",
    "clientConfig": {"url": "https://127.0.0.1:1/"},
    "sideEffects": "None",
    "admissionReviewVersions": ["v1"],
}


def hooks(**change: Any) -> dict[str, Any]:
    return made(HOOKS, webhooks=[{**HOOK, **change}])


def at(service: dict[str, Any]) -> dict[str, Any]:
    return {"clientConfig": {"service": {"name": "s", "namespace": "n", **service}}}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, []),
        ({"admissionReviewVersions": ["v1beta1"]}, []),
        ({"admissionReviewVersions": ["v2"]}, ["admissionReviewVersions Invalid"]),
        ({"admissionReviewVersions": ["v1", "v1"]}, ["admissionReviewVersions[1] Invalid"]),
        ({"admissionReviewVersions": []}, ["admissionReviewVersions Required"]),
        ({"name": ""}, ["name Required"]),
        ({"name": "a.b"}, ["name Invalid"]),
        ({"sideEffects": None}, ["sideEffects Required"]),
        ({"sideEffects": "Some"}, ["sideEffects NotSupported"]),
        ({"timeoutSeconds": 31}, ["timeoutSeconds Invalid"]),
        ({"reinvocationPolicy": "Often"}, ["reinvocationPolicy NotSupported"]),
        ({"objectSelector": {"matchLabels": {"a b": ""}}}, ["objectSelector.matchLabels Invalid"]),
        ({"clientConfig": {}}, ["clientConfig Required"]),
        ({"clientConfig": {"url": "http://a:b@h/?c#d"}}, ["clientConfig.url Invalid"]),
        (at({"path": "/a/b/"}), []),
        (at({"path": "/a//b"}), ["clientConfig.service.path Invalid"]),
        (at({"path": "a"}), ["clientConfig.service.path Invalid"]),
        (at({"port": 70000}), ["clientConfig.service.port Invalid"]),
        (at({"namespace": ""}), ["clientConfig.service.name Required"]),
    ],
)
def test_webhooks(change: dict[str, Any], expected: list[str]) -> None:
    assert wrong(HOOKS, hooks(**change)) == [f"webhooks[0].{text}" for text in expected]


def test_what_stored_webhooks_do_they_may_go_on_to_do() -> None:
    old = hooks(sideEffects="Some", admissionReviewVersions=["v2"])
    assert wrong_update(HOOKS, old, old) == []
    assert wrong_update(HOOKS, hooks(sideEffects="Some"), hooks()) == ["webhooks[0].sideEffects NotSupported"]
    assert wrong(HOOKS, made(HOOKS, webhooks=[HOOK, HOOK])) == ["webhooks[1].name Duplicate"]


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"apiGroups": []}, ["apiGroups Required"]),
        ({"apiGroups": ["*", "apps"]}, ["apiGroups Invalid"]),
        ({"operations": ["*", "CREATE"]}, ["operations Invalid"]),
        ({"operations": ["GET"]}, ["operations[0] NotSupported"]),
        ({"scope": "Here"}, ["scope NotSupported"]),
        ({"resources": ["pods", "pods/log", "*/scale"]}, []),
        ({"resources": []}, ["resources Required"]),
        ({"resources": [""]}, ["resources[0] Required"]),
        ({"resources": ["*", "pods"]}, ["resources Invalid"]),
        ({"resources": ["*", "pods/log"]}, []),
        ({"resources": ["*/*", "pods"]}, ["resources Invalid"]),
        ({"resources": ["pods/*", "pods/log"]}, ["resources[1] Invalid"]),
        ({"resources": ["*/scale", "apps/scale"]}, ["resources[1] Invalid"]),
    ],
)
def test_rules(change: dict[str, Any], expected: list[str]) -> None:
    found = wrong(HOOKS, hooks(rules=[{**RULE, **change}]))
    assert found == [f"webhooks[0].rules[0].{text}" for text in expected]


def policy(**spec: Any) -> dict[str, Any]:
    match = {"resourceRules": [RULE]}
    return made(POLICY, spec={"matchConstraints": match, "validations": [{"expression": "true"}], **spec})


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, []),
        ({"matchConstraints": None}, ["spec.matchConstraints Required"]),
        ({"matchConstraints": {}}, ["spec.matchConstraints.resourceRules Required"]),
        (
            {"matchConstraints": {"resourceRules": [{**RULE, "resourceNames": ["a", "a", "b/c"]}]}},
            [
                "spec.matchConstraints.resourceRules[0].resourceNames[1] Duplicate",
                "spec.matchConstraints.resourceRules[0].resourceNames[2] Invalid",
            ],
        ),
        ({"failurePolicy": "Stop"}, ["spec.failurePolicy NotSupported"]),
        ({"paramKind": {}}, ["spec.paramKind.apiVersion Required", "spec.paramKind.kind Required"]),
        (
            {"paramKind": {"apiVersion": "a/b/c", "kind": "A b"}},
            ["spec.paramKind.apiVersion Invalid", "spec.paramKind.kind Invalid"],
        ),
        ({"validations": None}, ["spec.auditAnnotations Required", "spec.validations Required"]),
        ({"validations": None, "auditAnnotations": [{"key": "a", "valueExpression": "null"}]}, []),
        ({"auditAnnotations": [{"key": f"k{n}", "valueExpression": "'x'"} for n in range(20)]}, []),
        ({"auditAnnotations": [{"key": "a", "valueExpression": repr("x" * 5118)}]}, []),
        (
            {"auditAnnotations": [{"key": "a", "valueExpression": repr("x" * 5119)}]},
            ["spec.auditAnnotations[0].valueExpression Required"],
        ),
        (
            {"auditAnnotations": [{"key": "a/b", "valueExpression": "1"}]},
            ["spec.auditAnnotations[0].key Invalid", "spec.auditAnnotations[0].valueExpression Invalid"],
        ),
        ({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}}, []),
        ({"paramKind": {"apiVersion": "x.io/v1", "kind": "A"}}, []),
        ({"paramKind": {"apiVersion": "x_io/v1", "kind": "A"}}, ["spec.paramKind.apiVersion Invalid"]),
        ({"paramKind": {"apiVersion": "x.io/", "kind": "A"}}, ["spec.paramKind.apiVersion Invalid"]),
        ({"paramKind": {"apiVersion": "x.io/1", "kind": "A"}}, ["spec.paramKind.apiVersion Invalid"]),
        ({"variables": [{"name": "a-b", "expression": "1"}]}, ["spec.variables[0].name Invalid"]),
        ({"validations": [{"expression": "true", "message": "a\n", "messageExpression": "'a'"}]}, []),
        (
            {"validations": [{"expression": "true", "message": " ", "messageExpression": "1"}]},
            ["spec.validations[0].message Invalid", "spec.validations[0].messageExpression Invalid"],
        ),
        ({"validations": [{"expression": "5"}]}, ["spec.validations[0].expression Invalid"]),
        (
            {"validations": [{"expression": "true", "message": "a\nb", "messageExpression": " "}]},
            ["spec.validations[0].message Invalid", "spec.validations[0].messageExpression Invalid"],
        ),
        (
            {"validations": [{"expression": "true", "reason": "Unauthorized"}]},
            ["spec.validations[0].reason NotSupported"],
        ),
        ({"variables": [{"name": "a", "expression": "1"}] * 2}, []),
        (
            {"variables": [{"name": "loop", "expression": "1"}, {"expression": ""}]},
            [
                "spec.variables[0].name Invalid",
                "spec.variables[1].expression Required",
                "spec.variables[1].name Required",
            ],
        ),
        (
            {"auditAnnotations": [{"key": "a", "valueExpression": "'x'"}, {"key": "a"}]},
            ["spec.auditAnnotations[1].key Duplicate", "spec.auditAnnotations[1].valueExpression Required"],
        ),
        (
            {"auditAnnotations": [{"key": f"k{n}", "valueExpression": "'x'"} for n in range(21)]},
            ["spec.auditAnnotations Invalid"],
        ),
    ],
)
def test_validating_policies(spec: dict[str, Any], expected: list[str]) -> None:
    assert wrong(POLICY, policy(**spec)) == expected


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, []),
        ({"policyName": ""}, ["spec.policyName Required"]),
        ({"validationActions": []}, ["spec.validationActions Required"]),
        ({"validationActions": ["Deny", "Warn"]}, ["spec.validationActions Invalid"]),
        ({"validationActions": ["Deny", "Deny"]}, ["spec.validationActions[1] Duplicate"]),
        (
            {"paramRef": {"name": "a", "selector": {}}},
            [
                "spec.paramRef.name Forbidden",
                "spec.paramRef.parameterNotFoundAction Required",
                "spec.paramRef.selector Forbidden",
            ],
        ),
        ({"paramRef": {"selector": {}, "parameterNotFoundAction": "Allow"}}, []),
        ({"paramRef": {"name": "a/b", "parameterNotFoundAction": "Deny"}}, ["spec.paramRef.name Invalid"]),
        ({"validationActions": ["Deny", "Audit"]}, []),
        ({"paramRef": {"parameterNotFoundAction": "Deny"}}, ["spec.paramRef Required"]),
    ],
)
def test_bindings(spec: dict[str, Any], expected: list[str]) -> None:
    obj = made(BINDING, spec={"policyName": "p", "validationActions": ["Deny"], **spec})
    assert wrong(BINDING, obj) == expected


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"mutations": []}, ["spec.mutations Required"]),
        ({"mutations": [{}]}, ["spec.mutations[0].patchType Required"]),
        ({"mutations": [{"patchType": "Merge"}]}, ["spec.mutations[0].patchType NotSupported"]),
        ({"mutations": [{"patchType": "JSONPatch"}]}, ["spec.mutations[0].jsonPatch Required"]),
        ({"reinvocationPolicy": ""}, ["spec.reinvocationPolicy Required"]),
        (
            {"matchConstraints": {"resourceRules": [{**RULE, "operations": ["DELETE"]}]}},
            ["spec.matchConstraints.resourceRules.operations NotSupported"],
        ),
    ],
)
def test_mutating_policies(spec: dict[str, Any], expected: list[str]) -> None:
    good = {"matchConstraints": {"resourceRules": [RULE]}, "reinvocationPolicy": "Never"}
    first = {"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/a'}]"}}
    assert wrong(MUTATING, made(MUTATING, spec={**good, "mutations": [first], **spec})) == expected


def test_mutating_policies_are_stored_in_one_version() -> None:
    old = kind_of(GROUP, "mutatingadmissionpolicies", "v1beta1")
    assert old.to_storage and old.to_storage(made(old)) == made(MUTATING)
    for written in (MUTATING, old):  # releases up to 0.10 stored v1beta1
        value = codec.to_storage(made(written, spec={"failurePolicy": "Ignore"}))
        for kind in (MUTATING, old):
            read = entries.decode_stored(kind, value, 1)
            assert (read["apiVersion"], read["spec"]["failurePolicy"]) == (kind.api_version, "Ignore")


def test_conditions_of_a_status() -> None:
    condition = {"type": "A", "status": "True", "reason": "B", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    for change, expected in (
        ({}, []),
        ({"status": "Yes"}, ["status.conditions[0].status NotSupported"]),
        ({"reason": "a b"}, ["status.conditions[0].reason Invalid"]),
        ({"lastTransitionTime": None}, ["status.conditions[0].lastTransitionTime Required"]),
    ):
        new = {**policy(), "status": {"conditions": [{**condition, **change}]}}
        assert wrong_update(POLICY, new, policy(), status=True) == expected


def test_match_conditions_are_checked_again_only_after_a_change() -> None:
    broken = policy(matchConditions=[{"name": "a", "expression": "params.a == 1"}])
    with_params = policy(**broken["spec"], paramKind={"apiVersion": "v1", "kind": "A"})
    expected = ["spec.matchConditions[0].expression Invalid"]
    assert wrong(POLICY, with_params) == []
    assert wrong(POLICY, broken) == expected
    assert wrong_update(POLICY, broken, broken) == []
    assert wrong_update(POLICY, broken, policy()) == expected
    assert wrong_update(POLICY, broken, with_params) == expected


def test_a_warning_of_the_type_checker_has_a_text_and_a_field() -> None:
    status = {"typeChecking": {"expressionWarnings": [{"warning": "w", "fieldRef": " "}]}}
    found = wrong_update(POLICY, policy() | {"status": status}, policy(), status=True)
    assert found == ["status.typeChecking.expressionWarnings[0].fieldRef Required"]
