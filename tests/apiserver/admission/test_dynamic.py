"""Policies and webhooks: which calls they match, and what their results and errors do."""

from __future__ import annotations

import asyncio
import base64
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from apimachinery.schema.responses import decode_parsed
from apiserver.admission import webhookreview, webhooks
from apiserver.admission.expressions import Budget, Facts
from apiserver.admission.matching import Matcher, take
from apiserver.admission.mutatingpolicies import MutatingAdmissionPolicy
from apiserver.admission.policies import AUDIT_KEY, ValidatingAdmissionPolicy
from apiserver.admission.webhookcall import Invocation, WebhookCaller
from apiserver.admission.webhookrules import review
from tests.apiserver.admission.bench import admit, call, context, named

ANY = {name: ["*"] for name in ("operations", "apiGroups", "apiVersions", "resources")}
RED = {"matchLabels": {"team": "red"}}
PLAIN, MARKED = named("ns/x"), named("ns/x", {"labels": RED["matchLabels"]})
POD, SCALER = call("pods", PLAIN), call("horizontalpodautoscalers", PLAIN | {"spec": {"maxReplicas": 1}})
V2, NEVER = ANY | {"apiVersions": ["v2"]}, ANY | {"operations": []}


@pytest.mark.parametrize(
    ("rule", "more", "made", "matches"),
    [
        ({"scope": "Cluster"}, {}, POD, False),
        ({"scope": "Cluster"}, {"namespaceSelector": RED}, call("nodes", PLAIN), True),
        ({"operations": ["DELETE"]}, {}, call("pods", None, PLAIN), True),
        ({"operations": ["CREATE"]}, {}, call("pods", PLAIN, PLAIN), False),
        ({"operations": ["CONNECT"]}, {}, call("pods", {}, verb="connect"), True),
        ({"resources": ["nodes", "pods"]}, {}, POD, True),
        ({"resources": ["nodes"]}, {}, POD, False),
        ({}, {}, call("pods/status", PLAIN), False),
        ({"resourceNames": ["x"]}, {}, POD, True),
        ({"resourceNames": ["y"]}, {}, POD, False),
        ({}, {"namespaceSelector": RED}, POD, False),
        ({}, {"namespaceSelector": RED}, call("namespaces", PLAIN, MARKED), False),
        ({}, {"namespaceSelector": RED}, call("namespaces", None, MARKED), True),
        ({}, {"objectSelector": RED}, call("pods", PLAIN, MARKED), True),
        (
            {},
            {"objectSelector": {"matchExpressions": [{"key": "a", "operator": "DoesNotExist"}]}},
            call("pods", {}),
            False,
        ),
        ({}, {"excludeResourceRules": [NEVER, ANY]}, POD, False),
        ({}, {"resourceRules": [], "excludeResourceRules": [ANY]}, POD, False),
        ({}, {"resourceRules": [], "objectSelector": RED}, POD, False),
        ({}, {"resourceRules": []}, POD, True),
        (V2, {}, SCALER, True),
        (V2, {"matchPolicy": "Exact"}, SCALER, False),
        ({}, {"excludeResourceRules": [V2]}, SCALER, False),
        ({}, {"excludeResourceRules": [V2], "matchPolicy": "Exact"}, SCALER, True),
    ],
)
def test_matching(rule: Object, more: Object, made: Any, matches: bool) -> None:
    resources = {"resourceRules": [NEVER, ANY | rule], **more}
    assert asyncio.run(Matcher(context(), made).match_within(resources)) == matches


@pytest.mark.parametrize(
    ("made", "namespace", "subresource"),
    [
        (call("nodes", PLAIN), None, None),
        (call("namespaces", PLAIN), "x", None),
        (call("pods/exec", {}, verb="connect"), "ns", "exec"),
    ],
)
def test_optional_fields_of_a_review(made: Any, namespace: str, subresource: str) -> None:
    request = review(made, "")["request"]
    assert (request.get("namespace"), request.get("subResource")) == (namespace, subresource)
    assert (request["options"] is None) == (made.verb == "connect")


@pytest.mark.parametrize(("own", "whole", "spent"), [(5, 5, False), (4, 5, True), (5, 4, True)])
def test_a_cost_of_five(own: int, whole: int, spent: bool) -> None:
    (budget := Budget(own, Budget(whole))).spend(5)
    assert budget.spent == spent


def plugin_of(build: Any, policies: list[Object], binding: Object) -> Any:
    """Each policy has one binding. One more binding has no policy."""
    stored = [
        named(str(n), spec={"matchConstraints": {"resourceRules": [ANY]}, **each})
        for n, each in enumerate(policies)
    ]
    bindings = [
        named(str(n), spec={"policyName": str(n), "validationActions": ["Deny"], **binding})
        for n in range(len(policies) + 1)
    ]
    params = {"configmaps": [named("ns/a"), MARKED, named("far/b")], "nodes": [named("n")]}
    return build(context(**{build.policies: stored, build.bindings: bindings}, **params))


def check(expression: str = "false", **more: str) -> Object:
    return {"validations": [{"expression": expression, **more}]}


def when(*expressions: str) -> Object:
    return {"matchConditions": [{"expression": each} for each in expressions]}


def with_params(kind: str) -> Object:
    return check(messageExpression="'saw ' + params.metadata.name") | {
        "paramKind": {"apiVersion": "v1", "kind": kind}
    }


ERROR, IGNORE = "object.no == 1", {"failurePolicy": "Ignore"}


@pytest.mark.parametrize(
    ("policy", "ref", "refusal"),
    [
        (check(message=" own "), {"name": "unused"}, "request: own"),
        (check(messageExpression="' '"), None, "failed expression: false"),
        (check(messageExpression="'a\\nb'"), None, "failed expression: false"),
        (check(messageExpression="object.metadata"), None, "failed expression: false"),
        (check(ERROR), None, "resulted in error"),
        (check(ERROR) | IGNORE, None, ""),
        (check() | when(ERROR, "false"), None, ""),
        (check() | when(ERROR), None, "request: expression"),
        (check() | when(ERROR, ERROR), None, "request: [expression"),
        (check() | when(ERROR) | IGNORE, None, ""),
        (check() | {"matchConstraints": {}}, None, ""),
        (with_params("ConfigMap"), None, "failed expression"),
        (with_params("ConfigMap"), {"name": "a", "parameterNotFoundAction": "Deny"}, "saw a"),
        (with_params("ConfigMap"), {"name": "b", "parameterNotFoundAction": "Deny"}, "no params found"),
        (with_params("ConfigMap"), {"name": "b"}, ""),
        (with_params("ConfigMap"), {"name": "b", "namespace": "far"}, "saw b"),
        (with_params("ConfigMap"), {"selector": RED}, "saw x"),
        (with_params("Node"), {"name": "n"}, "saw n"),
        (with_params("Node"), {"selector": {}}, "saw n"),
        (with_params("Nothing"), {"name": "n"}, "failed to find resource"),
        (with_params("Nothing") | IGNORE, {"name": "n"}, ""),
    ],
)
def test_a_validating_policy_before_one_that_passes(policy: Object, ref: Object, refusal: str) -> None:
    admit(
        plugin_of(ValidatingAdmissionPolicy, [policy, check("true")], {"paramRef": ref}),
        call("pods", PLAIN),
        refusal,
    )


@pytest.mark.parametrize(
    ("resource", "group", "refusal"),
    [
        ("validatingadmissionpolicies", webhooks.GROUP, ""),
        ("validatingadmissionpolicies", "x.dev", "namespaced paramRef"),
    ],
)
def test_only_real_policies_are_spared(resource: str, group: str, refusal: str) -> None:
    made = call(resource, PLAIN)
    made.kind = replace(made.kind, group=group)
    admit(
        plugin_of(ValidatingAdmissionPolicy, [with_params("ConfigMap")], {"paramRef": {"name": "a"}}),
        made,
        refusal,
    )


@pytest.mark.parametrize(
    ("action", "expression", "warnings", "keys"),
    [("Warn", "false", 1, []), ("Audit", "false", 0, [AUDIT_KEY]), ("Audit", "true", 0, [])],
)
def test_actions_that_do_not_deny(action: str, expression: str, warnings: int, keys: list[str]) -> None:
    notes = [{"key": "k", "valueExpression": each} for each in ("''", "object.metadata")]
    plugin = plugin_of(
        ValidatingAdmissionPolicy,
        [check(expression) | {"auditAnnotations": notes}],
        {"validationActions": [action]},
    )
    admit(plugin, made := call("pods", PLAIN))
    admit(plugin, made)  # as after a conflict
    assert (len(made.warnings), list(made.annotations)) == (warnings, keys)


def patch(value: str, path: str = "/data/k", op: str = "replace") -> Object:
    expression = f"[JSONPatch{{op: '{op}', path: '{path}', value: {value}}}]"
    return {"mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}]}


A, B, AGAIN = patch("object.data.k + 'a'"), patch("object.data.k + 'b'"), {"reinvocationPolicy": "IfNeeded"}
SETTINGS = PLAIN | {"apiVersion": "v1", "kind": "ConfigMap", "data": {"k": ""}}


@pytest.mark.parametrize(
    ("policies", "binding", "value", "refusal"),
    [
        ([A, B], {}, "ab", ""),
        ([A | AGAIN, B], {}, "aba", ""),
        ([A | AGAIN], {"matchResources": {}}, "a", ""),
        ([A], {"matchResources": {"objectSelector": RED}}, "", ""),
        ([A | when("false"), B | {"matchConstraints": {}}], {}, "", ""),
        ([patch("'z'", op="test")], {}, "", ""),
        ([patch("'z'", "/no/such")], {}, "", "JSON Patch"),
        ([patch("'z'", "/no/such") | IGNORE], {}, "", ""),
        *(
            ([patch("'z'", path)], {}, "", "what identifies")
            for path in ("/kind", "/metadata", "/metadata/name")
        ),
    ],
)
def test_mutating_policies(policies: list[Object], binding: Object, value: str, refusal: str) -> None:
    made = admit(plugin_of(MutatingAdmissionPolicy, policies, binding), call("configmaps", SETTINGS), refusal)
    assert made["data"] == {"k": value}


PATCH = {
    "patch": base64.b64encode(b'[{"op": "add", "path": "/data/k", "value": "v"}]').decode(),
    "patchType": "JSONPatch",
}
BETA = {"admissionReviewVersions": ["v9", "v1beta1"]}


class Hooked(webhooks.MutatingAdmissionWebhook):
    """Each webhook has its own response in it."""

    def __init__(self, hooks: list[Object]) -> None:
        self.context, self.configuration, self.called = context(), None, ""
        self._hooks = lambda: [
            Invocation({"name": "ab"[index], "rules": [ANY], **each}, "all", index)
            for index, each in enumerate(hooks)
        ]
        self._caller = WebhookCaller(Mock(), mutating=True)
        self._caller._post = self._respond

    async def _respond(self, hook: Object, sent: Object) -> Object:
        self.called += hook["name"]
        response = {"uid": sent["request"]["uid"], "allowed": True, "warnings": ["w"], **hook.get("says", {})}
        return decode_parsed(sent | {"response": response} | hook.get("sends", {}), webhookreview.SCHEMA)


@pytest.mark.parametrize(
    ("hooks", "options", "called", "refusal"),
    [
        ([AGAIN, {"says": PATCH}], {}, "aba", ""),
        ([AGAIN, {}], {}, "ab", ""),
        ([{}, {"says": PATCH}], {}, "ab", ""),
        ([{"says": PATCH}], {"obj": None, "old": SETTINGS}, "a", "attempted to modify"),
        ([{}], {"kind": call("mutatingwebhookconfigurations", PLAIN).kind}, "", ""),
        ([{"objectSelector": RED}, {"rules": [], **when("true")}], {}, "", ""),
        ([when("false"), when(ERROR) | IGNORE], {}, "", ""),
        ([when(ERROR)], {}, "", "resulted in error"),
        ([{"sideEffects": "None"}, {}], {"dry_run": True}, "a", '"b" does not support dry run'),
        ([{"sends": {"response": None}}], {}, "a", "response was absent"),
        ([{"sends": {"kind": "Other"}}], {}, "a", "expected webhook response"),
        ([{"says": {"uid": ""}} | IGNORE, {"says": {"uid": ""}}], {}, "ab", "expected response.uid"),
        ([{"says": {"allowed": None}} | IGNORE], {}, "a", "denied the request"),
        ([{"says": PATCH | {"patchType": None}}], {}, "a", "but not response.patchType"),
        ([BETA | {"says": PATCH | {"patchType": None, "uid": ""}}], {}, "a", ""),
        ([BETA | {"says": PATCH | {"patchType": "Merge"}}], {}, "a", ""),
    ],
)
def test_webhooks(hooks: list[Object], options: Object, called: str, refusal: str) -> None:
    admit(plugin := Hooked(hooks), made := replace(call("configmaps", SETTINGS), **options), refusal)
    assert plugin.called == called and len(made.warnings) <= 1


@pytest.mark.parametrize(
    ("status", "code", "end"),
    [
        ({"code": 200}, 400, " without explanation"),
        ({"code": 409, "reason": "r"}, 409, ": r"),
        ({"message": "m"}, 400, ": m"),
    ],
)
def test_a_denial(status: Object, code: int, end: str) -> None:
    error = webhookreview.denied("a", status)
    assert (error.code, error.message) == (code, f'admission webhook "a" denied the request{end}')


def test_expressions_stop_when_their_budget_is_spent() -> None:
    facts = Facts(POD, context().authorizer, budget=Budget(1))
    assert facts.evaluate("true", webhooks.CONDITION)
    for text in ("object.metadata.name == 'x'", "true"):  # the one that exceeds it, and all later ones
        with pytest.raises(webhooks.Failed, match="out of cost budget"):
            facts.evaluate(text, webhooks.CONDITION)


def test_a_changed_object_gets_defaults_and_loses_unknown_fields() -> None:
    made = call("secrets", PLAIN)
    asyncio.run(take(made, made, MARKED | {"odd": 1}))
    assert made.obj is not None
    assert (made.obj["metadata"], made.obj["type"]) == (MARKED["metadata"], "Opaque")
    assert "odd" not in made.obj


def test_a_change_in_an_equivalent_version_is_converted_back() -> None:
    scaler = PLAIN | {"spec": {"maxReplicas": 1, "targetCPUUtilizationPercentage": 50}}
    made = call("horizontalpodautoscalers", scaler, scaler)
    seen: Any = asyncio.run(Matcher(context(), made).match({"resourceRules": [V2]}))
    assert seen.obj["apiVersion"] == seen.old["apiVersion"] == "autoscaling/v2"
    seen.obj["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] = 60
    asyncio.run(take(made, seen, seen.obj))
    assert made.obj is not None
    assert made.obj["spec"]["targetCPUUtilizationPercentage"] == 60


def test_a_policy_for_another_resource_does_not_turn_off_the_others() -> None:
    for_nodes = check(message="nodes") | {
        "matchConstraints": {"resourceRules": [ANY | {"resources": ["nodes"]}]}
    }
    plugin = plugin_of(ValidatingAdmissionPolicy, [for_nodes, check(message="all")], {})
    admit(plugin, call("pods", PLAIN), "request: all")


def test_a_review_in_an_equivalent_version_names_the_requested_one() -> None:
    seen: Any = asyncio.run(Matcher(context(), SCALER).match({"resourceRules": [V2]}))
    request = review(seen, "", SCALER)["request"]
    assert request["kind"]["version"] == request["resource"]["version"] == "v2"
    assert request["requestKind"]["version"] == request["requestResource"]["version"] == "v1"
