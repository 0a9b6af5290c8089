"""Admission of CONNECT requests, and of subresources whose body has another type."""

from __future__ import annotations

import asyncio
import base64
from pathlib import Path
from typing import Any

import orjson
import pytest

from apimachinery.objects import Object
from tests.apiserver.admission.webhooks import register, webhook
from tests.apiserver.auth.signingkey import signing
from tests.apiserver.harness import PODS, Harness, harness, pod

pytestmark = pytest.mark.medium

ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
LABELS = {"app": "web"}
DEPLOYMENT = {
    "metadata": {"name": "web"},
    "spec": {
        "replicas": 1,
        "selector": {"matchLabels": LABELS},
        "template": {
            "metadata": {"labels": LABELS},
            "spec": {"containers": [{"name": "c", "image": "busybox"}]},
        },
    },
}
EVICTION = {"kind": "Eviction", "apiVersion": "policy/v1", "metadata": {"name": "p"}}
BINDING = {"kind": "Binding", "apiVersion": "v1", "metadata": {"name": "p"}, "target": {"name": "n"}}
SCALE = {
    "kind": "Scale",
    "apiVersion": "autoscaling/v1",
    "metadata": {"name": "web"},
    "spec": {"replicas": 3},
}
MERGE = {"content-type": "application/merge-patch+json"}
EVERYTHING = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]}


async def prepared(api: Harness) -> None:
    await api.call("POST", ACCOUNTS, {"metadata": {"name": "default"}})
    await api.ok("POST", PODS, pod("p"))
    await api.ok("POST", DEPLOYMENTS, DEPLOYMENT)


@pytest.mark.parametrize("kind", ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"])
@pytest.mark.parametrize("selector", [None, {}, {"matchLabels": {"a": "b"}}])
def test_a_token_needs_no_metadata_where_webhooks_are(
    tmp_path: Path, kind: str, selector: Object | None
) -> None:
    """The kubelet sends TokenRequests without metadata. They pass even if webhooks exist."""

    async def body() -> None:
        async with (
            harness(*signing(tmp_path)) as api,
            webhook(tmp_path, lambda _: {}) as (url, bundle, calls),
        ):
            await prepared(api)
            await register(api, kind, url, bundle, objectSelector=selector)
            await api.ok("POST", f"{ACCOUNTS}/default/token", {"spec": {}})
            assert not calls  # its rules are about ConfigMaps

    asyncio.run(body())


WRITES: list[tuple[str, str, Any, dict[str, str], tuple[str, str, str, str]]] = [
    ("POST", f"{ACCOUNTS}/default/token", {}, {}, ("CREATE", "TokenRequest", "serviceaccounts", "token")),
    ("POST", f"{PODS}/p/eviction", EVICTION, {}, ("CREATE", "Eviction", "pods", "eviction")),
    ("POST", f"{PODS}/p/binding", BINDING, {}, ("CREATE", "Binding", "pods", "binding")),
    ("PUT", f"{DEPLOYMENTS}/web/scale", SCALE, {}, ("UPDATE", "Scale", "deployments", "scale")),
    (
        "PATCH",
        f"{DEPLOYMENTS}/web/scale",
        {"spec": {"replicas": 2}},
        MERGE,
        ("UPDATE", "Scale", "deployments", "scale"),
    ),
    (
        "POST",
        f"{PODS}/p/exec?command=sh&command=-l&stdin=true",
        None,
        {},
        ("CONNECT", "PodExecOptions", "pods", "exec"),
    ),
    ("GET", f"{PODS}/p/attach?container=c", None, {}, ("CONNECT", "PodAttachOptions", "pods", "attach")),
    ("GET", f"{PODS}/p/proxy/a/b", None, {}, ("CONNECT", "PodProxyOptions", "pods", "proxy")),
]


@pytest.mark.parametrize("write", WRITES, ids=lambda write: f"{write[0]}-{write[4][1]}")
def test_a_webhook_refuses_a_request_for_a_subresource(tmp_path: Path, write: Any) -> None:
    method, path, sent, headers, wanted = write

    def refuse(request: Object) -> Object:
        return {"allowed": False, "status": {"code": 403, "reason": "Forbidden", "message": "no"}}

    async def body() -> None:
        async with harness(*signing(tmp_path)) as api, webhook(tmp_path, refuse) as (url, bundle, calls):
            await prepared(api)
            await register(
                api, "ValidatingWebhookConfiguration", url, bundle, rules=[EVERYTHING], objectSelector={}
            )
            response = await api.call(method, path, sent, headers=headers)
            assert (response.status_code, "denied the request: no" in response.text) == (403, True), (
                response.text
            )
            (request,) = calls
            seen = request["operation"], request["kind"]["kind"], request["resource"]["resource"]
            assert (*seen, request["subResource"]) == wanted
            assert request["object"]["kind"] == wanted[1] and request["namespace"] == "default"
            if wanted[1] == "PodExecOptions":
                assert request["object"]["command"] == ["sh", "-l"] and request["object"]["stdin"] is True

    asyncio.run(body())


def test_a_webhook_changes_a_scale(tmp_path: Path) -> None:
    def more(request: Object) -> Object:
        patch = orjson.dumps([{"op": "replace", "path": "/spec/replicas", "value": 7}])
        return {"patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, more) as (url, bundle, calls):
            await prepared(api)
            rule = {**EVERYTHING, "resources": ["deployments/scale"]}
            await register(api, "MutatingWebhookConfiguration", url, bundle, rules=[rule])
            scaled = await api.ok("PUT", f"{DEPLOYMENTS}/web/scale", SCALE)
            assert scaled["spec"]["replicas"] == 7 and len(calls) == 1
            assert (await api.ok("GET", f"{DEPLOYMENTS}/web"))["spec"]["replicas"] == 7

    asyncio.run(body())


def test_what_a_webhook_adds_is_pruned_by_the_schema(tmp_path: Path) -> None:
    def odd(request: Object) -> Object:
        patch = orjson.dumps([{"op": "add", "path": "/odd", "value": 7}])
        return {"patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, odd) as (url, bundle, _):
            await register(api, "MutatingWebhookConfiguration", url, bundle)
            made = await api.ok("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": "a"}})
            assert "odd" not in made

    asyncio.run(body())


def test_a_dry_run_eviction_spends_no_budget(tmp_path: Path) -> None:
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"

    async def body() -> None:
        async with harness() as api:
            await prepared(api)
            labelled = pod("p", node="n")
            labelled["metadata"]["labels"] = LABELS
            await api.ok("DELETE", f"{PODS}/p")
            await api.ok("POST", PODS, labelled)
            ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            await api.ok("PATCH", f"{PODS}/p/status", {"status": ready}, headers=MERGE)
            budget = {
                "metadata": {"name": "b"},
                "spec": {"minAvailable": 1, "selector": {"matchLabels": LABELS}},
            }
            await api.ok("POST", budgets, budget)
            status = {"disruptionsAllowed": 1, "currentHealthy": 2, "desiredHealthy": 1, "expectedPods": 2}
            status["observedGeneration"] = 1
            pending = {f"p{at}": "2026-01-01T00:00:00Z" for at in range(2001)}
            crowded = {"status": status | {"disruptedPods": pending}}
            await api.ok("PATCH", f"{budgets}/b/status", crowded, headers=MERGE)
            refusal = await api.fails(403, "Forbidden", "POST", f"{PODS}/p/eviction", EVICTION)
            assert [cause["reason"] for cause in refusal["details"]["causes"]] == ["DisruptionBudget"]
            await api.ok("PATCH", f"{budgets}/b/status", {"status": {"disruptedPods": None}}, headers=MERGE)
            await api.ok("POST", f"{PODS}/p/eviction?dryRun=All", EVICTION)
            assert (await api.ok("GET", f"{budgets}/b"))["status"]["disruptionsAllowed"] == 1
            await api.ok("POST", f"{PODS}/p/eviction", EVICTION)
            found = (await api.ok("GET", f"{budgets}/b"))["status"]
            assert found["disruptionsAllowed"] == 0 and list(found["disruptedPods"]) == ["p"]
            gone = await api.ok("GET", f"{PODS}/p")
            reasons = [item.get("reason") for item in gone["status"]["conditions"]]
            assert "EvictionByEvictionAPI" in reasons
            await api.ok("POST", f"{PODS}/p/eviction", EVICTION)  # its disruption has begun

    asyncio.run(body())


def test_a_token_request_may_name_the_uid_of_its_account(tmp_path: Path) -> None:
    async def body() -> None:
        async with harness(*signing(tmp_path)) as api:
            await prepared(api)
            path, uid = (
                f"{ACCOUNTS}/default/token",
                (await api.ok("GET", f"{ACCOUNTS}/default"))["metadata"]["uid"],
            )
            await api.ok("POST", path, {"metadata": {"uid": uid}, "spec": {}})
            await api.fails(409, "Conflict", "POST", path, {"metadata": {"uid": "other"}, "spec": {}})

    asyncio.run(body())
