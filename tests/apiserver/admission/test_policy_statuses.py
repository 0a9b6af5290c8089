"""The status of ValidatingAdmissionPolicies: the observed generation, and warnings about types."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.admission.policystatuses import PolicyStatuses
from apiserver.admission.typechecks import expression_warnings, matched, param_kind
from apiserver.kinds import SCHEME
from tests.apiserver.admission.policies import POLICIES, policy
from tests.apiserver.extensions.crds import define
from tests.apiserver.harness import Harness, run

MERGE = {"content-type": "application/merge-patch+json"}


def rule(*resources: str, group: str = "apps", version: str = "v1") -> Object:
    return {"apiGroups": [group], "apiVersions": [version], "resources": list(resources)}


def warned(*expressions: str, rules: tuple[Object, ...] = (rule("deployments"),), **more: Any) -> list[str]:
    """The warnings about these expressions."""
    spec = {
        "matchConstraints": {"resourceRules": list(rules)},
        "validations": [{"expression": text} for text in expressions],
        **more,
    }
    found = expression_warnings(spec, matched(spec, SCHEME), param_kind(spec, SCHEME))
    return [warning["warning"] for warning in found]


def test_a_warning_names_the_kind_and_shows_the_place() -> None:
    one = " ERROR: <input>:1:7: undefined field 'replicas'\n | object.replicas > 1\n | ......^\n"
    assert warned("object.replicas > 1", rules=(rule("replicasets", "deployments"),)) == [
        f"apps/v1, Kind=Deployment:{one}\napps/v1, Kind=ReplicaSet:{one}"
    ]


PODS = (rule("pods", group=""),)
CONFIG = {"apiVersion": "v1", "kind": "ConfigMap"}


@pytest.mark.parametrize(
    ("text", "more", "problem"),
    [
        ("object.spec.replicas > 1 && oldObject == null", {}, ""),
        ("object.spec.replicas == 'a'", {}, "no matching overload for '_==_' applied to '(int, string)'"),
        ("object.metadata.labels['a'] == 'b' && has(object.metadata.creationTimestamp)", {}, ""),
        ("object.spec.containers.all(c, c.resources.limits['cpu'] == '1')", {"rules": PODS}, ""),
        ("object.spec.containers[0].livenessProbe.httpGet.port == 'x'", {"rules": PODS}, ""),
        ("object.spec.containers.all(c, c.imag == '')", {"rules": PODS}, "undefined field 'imag'"),
        ("request.namespace == namespaceObject.metadata.name", {}, ""),
        ("authorizer.requestResource.check('get').allowed()", {}, ""),
        ("params.data.x == 'y'", {"paramKind": CONFIG}, ""),
        ("params.dat.x == 'y'", {"paramKind": CONFIG}, "undefined field 'dat'"),
        ("params.x", {"paramKind": {**CONFIG, "kind": "None"}}, "undeclared reference to 'params'"),
        ("object.x", {"rules": (rule("deployments", version="*"),)}, ""),
        ("object.x", {"rules": (rule("*", "deployments/scale", "unknown"),)}, ""),
    ],
)
def test_expressions_are_checked_against_schemas(text: str, more: dict[str, Any], problem: str) -> None:
    found = warned(text, **more)
    assert problem in found[0] if problem else not found


def test_variables_keep_simple_types() -> None:
    variables = [
        {"name": "count", "expression": "object.spec.replicas"},
        {"name": "more", "expression": "variables.count + 1"},
        {"name": "spec", "expression": "object.spec"},
        {"name": "wrong", "expression": "object.none"},
    ]
    fine = "variables.more > 1 && variables.spec.anything && variables.wrong"
    (found,) = warned(fine, "variables.more == 'a'", variables=variables)
    assert "applied to '(int, string)'" in found


def test_a_recursive_schema_is_finite() -> None:
    rules = (rule("customresourcedefinitions", group="apiextensions.k8s.io"),)
    assert warned("object.spec.versions.all(v, has(v.schema.openAPIV3Schema.properties))", rules=rules) == []


async def observed(api: Harness, generation: int) -> Object:
    """The status of the policy, when it has been observed in this generation."""
    async with asyncio.timeout(60):
        while True:
            status = (await api.ok("GET", f"{POLICIES}/demo")).get("status") or {}
            if status.get("observedGeneration") == generation:
                return status
            await asyncio.sleep(0.01)


def test_every_generation_is_observed() -> None:
    async def body(api: Harness) -> None:
        created = await api.ok("POST", POLICIES, policy("object.data.x == 'y'"))
        assert not created["status"]
        assert await observed(api, 1) == {"observedGeneration": 1, "typeChecking": {}}
        await define(api)
        rules = {"resourceRules": [{**rule("widgets", group="stable.example.com"), "operations": ["*"]}]}
        checks = [{"expression": "object.metadata.labels.size() > object.spec.sice"}]
        spec = {"spec": {"matchConstraints": rules, "validations": checks}}
        await api.ok("PATCH", f"{POLICIES}/demo", spec, headers=MERGE)
        (warning,) = (await observed(api, 2))["typeChecking"]["expressionWarnings"]
        assert warning["fieldRef"] == "spec.validations[0].expression"
        assert warning["warning"].startswith(
            "stable.example.com/v1, Kind=Widget: ERROR: <input>:1:44: undefined field 'sice'\n"
        )
        checks[0]["expression"] = "object.spec.size > 1"
        await api.ok("PATCH", f"{POLICIES}/demo", spec, headers=MERGE)
        assert (await observed(api, 3))["typeChecking"] == {}
        fields = (await api.ok("GET", f"{POLICIES}/demo"))["metadata"]["managedFields"]
        by = {entry["manager"] for entry in fields if entry.get("subresource") == "status"}
        assert by == {"validatingadmissionpolicy-status-controller"}

    run(body)


def test_wildcards_and_many_kinds_limit_the_check() -> None:
    ten = rule(*(each.resource for each in SCHEME.kinds_of("", "v1")[:10]), group="")
    rules = [rule("deployments") | {"apiVersions": ["*", "v1"]}, ten, rule("daemonsets")]
    assert [each.group for each in matched({"matchConstraints": {"resourceRules": rules}}, SCHEME)] == [
        ""
    ] * 10


@pytest.mark.parametrize("value", ["[1]", "{0: 1}"])
def test_a_variable_keeps_the_type_of_its_items(value: str) -> None:
    assert (
        "(int, string)" in warned("variables.v[0] == 'a'", variables=[{"name": "v", "expression": value}])[0]
    )


def observe(update: AsyncMock, observed: int = 0) -> None:
    stored = {
        "metadata": {"name": "p", "generation": 1},
        "spec": {},
        "status": {"observedGeneration": observed},
    }
    asyncio.run(PolicyStatuses(Mock(update=update), SCHEME, AsyncMock())._observe(stored))


@pytest.mark.parametrize(
    "error", [errors.not_found("", "", ""), errors.conflict("", "", "", ""), errors.internal_error("")]
)
def test_a_policy_that_has_changed_meanwhile_is_no_failure(error: errors.StatusError) -> None:
    with pytest.raises(errors.StatusError) if error.code == 500 else contextlib.nullcontext():
        observe(AsyncMock(side_effect=error))


@pytest.mark.parametrize(("generation", "observed", "written"), [(1, 0, True), (2, 0, False), (1, 1, False)])
def test_a_status_is_written_once_and_for_the_checked_generation(
    generation: int, observed: int, written: bool
) -> None:
    observe(update := AsyncMock())
    observe(update, observed=1)
    (call,) = update.call_args_list
    stored = asyncio.run(
        call.args[1]({"metadata": {"generation": generation}, "status": {"observedGeneration": observed}})
    )
    assert stored["status"].get("typeChecking") == ({} if written else None)


def test_a_new_policy_does_not_get_the_status_of_its_predecessor() -> None:
    observe(update := AsyncMock())
    stored = asyncio.run(update.call_args.args[1]({"metadata": {"generation": 1, "uid": "another"}}))
    assert "status" not in stored
