"""Admission webhooks, tested with a server of our own over TLS."""

from __future__ import annotations

import base64
from pathlib import Path

import orjson
import pytest

from apimachinery.objects import Object
from apiserver.admission import webhooks
from apiserver.admission.webhookrules import matches
from apiserver.kinds import SCHEME
from apiserver.registry.call import Call
from apiserver.request.user import User
from tests.apiserver.admission.webhooks import HOOKS, configuration, expose, register, webhook
from tests.apiserver.harness import CONFIG_MAPS, config_map, harness, run_on_virtual_time
from tests.apiserver.rest import scraping


def patching(request: Object) -> Object:
    patch = [{"op": "add", "path": "/data/added", "value": request["operation"]}]
    return {
        "patchType": "JSONPatch",
        "patch": base64.b64encode(orjson.dumps(patch)).decode(),
        "warnings": ["hello"],
    }


def test_a_mutating_webhook_changes_the_object(tmp_path: Path) -> None:
    async def body() -> None:
        async with harness() as api, webhook(tmp_path, patching) as (url, bundle, calls):
            await register(api, "MutatingWebhookConfiguration", url, bundle)
            response = await api.call("POST", CONFIG_MAPS, config_map("a", x="1"))
            assert response.json()["data"] == {"x": "1", "added": "CREATE"}
            assert response.headers["warning"] == '299 - "hello"'
            assert calls[0]["userInfo"]["username"] == "admin" and calls[0]["dryRun"] is False
            assert calls[0]["resource"] == {"group": "", "version": "v1", "resource": "configmaps"}
            skipped = config_map("b", x="1")
            skipped["metadata"]["labels"] = {"skip": "me"}
            await api.ok("POST", CONFIG_MAPS, skipped)
            await api.ok("POST", CONFIG_MAPS.replace("default", "kube-system"), config_map("c"))
            assert len(calls) == 1

    run_on_virtual_time(body())


def test_a_validating_webhook_refuses_and_sees_deletions(tmp_path: Path) -> None:
    def refuse(request: Object) -> Object:
        if request["operation"] == "CREATE":
            return {}
        return {"allowed": False, "status": {"code": 403, "reason": "Forbidden", "message": "keep it"}}

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, refuse) as (url, bundle, calls):
            await register(api, "ValidatingWebhookConfiguration", url, bundle)
            await api.ok("POST", CONFIG_MAPS, config_map("a", x="1"))
            status = await api.fails(403, "Forbidden", "DELETE", f"{CONFIG_MAPS}/a")
            assert status["message"] == 'admission webhook "check.example.com" denied the request: keep it'
            assert calls[-1]["operation"] == "DELETE" and calls[-1]["oldObject"]["data"] == {"x": "1"}
            assert calls[-1]["object"] is None

    run_on_virtual_time(body())


def test_failure_policy_and_timeout(tmp_path: Path) -> None:
    async def body() -> None:
        async with harness() as api, webhook(tmp_path, lambda _: {}, delay=5) as (url, bundle, _):
            await register(api, "ValidatingWebhookConfiguration", url, bundle, timeoutSeconds=1)
            status = await api.fails(500, "InternalError", "POST", CONFIG_MAPS, config_map("a"))
            assert (
                'failed calling webhook "check.example.com": failed to call webhook: Post'
                in status["message"]
            )
            assert status["message"].endswith(f'"{url}?timeout=1s": context deadline exceeded')
            path = f"{HOOKS}/validatingwebhookconfigurations/test"
            patch = b'[{"op":"replace","path":"/webhooks/0/failurePolicy","value":"Ignore"}]'
            await api.ok("PATCH", path, patch, headers={"content-type": "application/json-patch+json"})
            await api.ok("GET", path)
            await api.ok("POST", CONFIG_MAPS, config_map("a"))

    run_on_virtual_time(body())


def test_a_service_is_reached_at_its_endpoints(tmp_path: Path) -> None:
    async def body() -> None:
        async with harness() as api, webhook(tmp_path, patching) as (url, bundle, calls):
            service = {"name": "hook", "namespace": "default", "path": "/check"}
            await register(
                api,
                "MutatingWebhookConfiguration",
                url,
                bundle,
                clientConfig={"service": service, "caBundle": bundle},
            )
            status = await api.fails(500, "InternalError", "POST", CONFIG_MAPS, config_map("a", x="1"))
            assert 'service "hook" not found' in status["message"]
            await expose(api, int(url.split(":")[2].split("/")[0]))
            await api.ok("POST", CONFIG_MAPS, config_map("a", x="1"))
            assert calls[0]["name"] == "a"

    run_on_virtual_time(body())


def test_match_conditions_decide_which_requests_are_sent(tmp_path: Path) -> None:
    async def body() -> None:
        async with harness() as api, webhook(tmp_path, lambda _: {}) as (url, bundle, calls):
            conditions = [
                {"name": "not-mine", "expression": "request.userInfo.username != 'mine'"},
                {"name": "has-data", "expression": "object.data.size() > 0"},
                {"name": "may", "expression": "authorizer.group('').resource('pods').check('get').allowed()"},
            ]
            await register(api, "ValidatingWebhookConfiguration", url, bundle, matchConditions=conditions)
            await api.ok("POST", CONFIG_MAPS, config_map("a", x="1"))
            assert len(calls) == 1
            await api.ok("POST", CONFIG_MAPS, config_map("b", x="1"), user="mine;system:masters")
            assert len(calls) == 1
            sent = config_map("c")
            del sent["data"]
            refused = await api.fails(403, "Forbidden", "POST", CONFIG_MAPS, sent)
            assert (
                "expression 'object.data.size() > 0' resulted in error: no such key: data"
                in refused["message"]
            )

    run_on_virtual_time(body())


@pytest.mark.parametrize(
    ("whole", "each", "refused"), [(50_000, 1_000, True), (3_000, 50_000, True), (50_000, 50_000, False)]
)
def test_match_conditions_share_a_budget(
    monkeypatch: pytest.MonkeyPatch, whole: int, each: int, refused: bool
) -> None:
    """Each webhook has a cost limit of its own, and all webhooks of a request have a common one."""
    monkeypatch.setattr(webhooks, "BUDGET", whole)
    monkeypatch.setattr(webhooks, "MATCH_BUDGET", each)
    costly = "object.data.all(a, object.data.all(b, a != 'x'))"
    conditions = [{"name": "costly", "expression": costly}, {"name": "no", "expression": "false"}]

    async def body() -> None:
        async with harness() as api:
            sent = configuration(
                "ValidatingWebhookConfiguration", "https://x.test", "", matchConditions=conditions
            )
            hook = sent["webhooks"][0]
            sent["webhooks"] = [{**hook, "name": f"h{number}.example.com"} for number in range(4)]
            resource = f"{HOOKS}/validatingwebhookconfigurations"
            await api.ok("POST", resource, sent)
            await api.ok("GET", resource)
            wanted = config_map("a", **{f"k{number}": "" for number in range(20)})
            if refused:
                status = await api.fails(403, "Forbidden", "POST", CONFIG_MAPS, wanted)
                assert "running out of cost budget" in status["message"]
            else:
                await api.ok("POST", CONFIG_MAPS, wanted)

    run_on_virtual_time(body())


def test_bad_configurations_are_refused_with_their_paths() -> None:
    async def body() -> None:
        async with harness() as api:
            path = f"{HOOKS}/validatingwebhookconfigurations"
            for expression, why in (
                ("object.", "compilation failed"),
                ("params.x", "undeclared reference"),
                ("1", "bool"),
            ):
                conditions = [{"name": "x", "expression": expression}]
                kind = "ValidatingWebhookConfiguration"
                sent = configuration(kind, "https://x.test", "", matchConditions=conditions)
                status = await api.fails(422, "Invalid", "POST", path, sent)
                cause = status["details"]["causes"][0]
                assert (
                    cause["field"] == "webhooks[0].matchConditions[0].expression" and why in cause["message"]
                )
            sent = configuration("ValidatingWebhookConfiguration", "http://x.test", "")
            assert "'https' is the only" in (await api.fails(422, "Invalid", "POST", path, sent))["message"]

    run_on_virtual_time(body())


SCALER: Object = {
    "kind": "HorizontalPodAutoscaler",
    "apiVersion": "autoscaling/v1",
    "metadata": {"name": "h"},
    "spec": {
        "scaleTargetRef": {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"},
        "maxReplicas": 3,
        "targetCPUUtilizationPercentage": 50,
    },
}


@pytest.mark.parametrize(
    ("path", "value", "code"), [("/kind", "Secret", 500), ("/apiVersion", "apps/v1", 500), ("/kind", "", 201)]
)
def test_a_patch_cannot_name_another_type(tmp_path: Path, path: str, value: str, code: int) -> None:
    def rename(request: Object) -> Object:
        patch = [{"op": "replace", "path": path, "value": value}]
        return {"patchType": "JSONPatch", "patch": base64.b64encode(orjson.dumps(patch)).decode()}

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, rename) as (url, bundle, _):
            await register(api, "MutatingWebhookConfiguration", url, bundle, failurePolicy="Ignore")
            sent = {"metadata": {"name": "a"}}
            assert (await api.call("POST", "/api/v1/namespaces/default/configmaps", sent)).status_code == code

    run_on_virtual_time(body())


@pytest.mark.parametrize("policy", ["Equivalent", "Exact"])
def test_a_rule_for_another_version_sees_that_version(tmp_path: Path, policy: str) -> None:
    def lower(request: Object) -> Object:
        patch = [{"op": "replace", "path": "/spec/metrics/0/resource/target/averageUtilization", "value": 20}]
        return {"patchType": "JSONPatch", "patch": base64.b64encode(orjson.dumps(patch)).decode()}

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, lower) as (url, bundle, calls):
            rule = {
                "apiGroups": ["autoscaling"],
                "apiVersions": ["v2"],
                "operations": ["*"],
                "resources": ["horizontalpodautoscalers"],
            }
            await register(api, "MutatingWebhookConfiguration", url, bundle, rules=[rule], matchPolicy=policy)
            path = "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers"
            made = await api.ok("POST", path, SCALER)
            if policy == "Exact":
                assert not calls and made["spec"]["targetCPUUtilizationPercentage"] == 50
                return
            assert calls[0]["kind"]["version"] == "v2" and calls[0]["requestKind"]["version"] == "v1"
            assert calls[0]["object"]["apiVersion"] == "autoscaling/v2"
            assert made["apiVersion"] == "autoscaling/v1"
            assert made["spec"]["targetCPUUtilizationPercentage"] == 20

    run_on_virtual_time(body())


@pytest.mark.parametrize(
    ("rule", "subresource", "wanted"),
    [
        ({"resources": ["*"]}, "", True),
        ({"resources": ["*"]}, "status", False),
        ({"resources": ["pods/*"]}, "status", True),
        ({"resources": ["*/status"]}, "status", True),
        ({"resources": ["pods"], "scope": "Cluster"}, "", False),
        ({"resources": ["pods"], "apiGroups": ["apps"]}, "", False),
        ({"resources": ["pods"], "operations": ["DELETE"]}, "", False),
    ],
)
def test_rules(rule: Object, subresource: str, wanted: bool) -> None:
    kind = SCHEME.resource("", "v1", "pods")
    assert kind is not None
    call = Call("create", kind, "default", "p", User("u"), subresource, obj={"metadata": {}})
    whole = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], **rule}
    assert matches(whole, call) is wanted


def test_a_webhook_may_name_a_new_object_but_not_move_it(tmp_path: Path) -> None:
    def renaming(request: Object) -> Object:
        patch = [{"op": "add", "path": f"/metadata/{request['name']}", "value": "other"}]
        return {"patchType": "JSONPatch", "patch": base64.b64encode(orjson.dumps(patch)).decode()}

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, renaming) as (url, bundle, _):
            await register(api, "MutatingWebhookConfiguration", url, bundle)
            made = await api.ok("POST", CONFIG_MAPS, config_map("name"))
            assert await api.ok("GET", f"{CONFIG_MAPS}/other") == made
            await api.fails(400, "BadRequest", "POST", CONFIG_MAPS, config_map("namespace"))

    run_on_virtual_time(body())


@pytest.mark.parametrize(
    ("response", "policy", "code", "metric", "labels"),
    [
        ({"uid": "other"}, "Ignore", "503", "fail_open_count", {}),
        ({"uid": "other"}, "Fail", "503", "rejection_count", {"error_type": "calling_webhook_error"}),
        ({"allowed": False}, "Ignore", "400", "rejection_count", {"error_type": "no_error"}),
    ],
)
def test_metrics_tell_a_denial_from_a_failed_call(
    response: Object, policy: str, code: str, metric: str, labels: dict[str, str], tmp_path: Path
) -> None:
    prefix = "apiserver_admission_webhook_"

    async def body() -> None:
        async with harness() as api, webhook(tmp_path, lambda _: response) as (url, bundle, _):
            await register(api, "ValidatingWebhookConfiguration", url, bundle, failurePolicy=policy)
            before = scraping.parse((await api.call("GET", "/metrics")).text, prefix)
            await api.call("POST", CONFIG_MAPS, config_map("a"))
            added = scraping.parse((await api.call("GET", "/metrics")).text, prefix) - before
        assert scraping.total(added, f"{prefix}request_total", code=code) == 1
        assert scraping.total(added, f"{prefix}{metric}", **labels) == 1

    run_on_virtual_time(body())
