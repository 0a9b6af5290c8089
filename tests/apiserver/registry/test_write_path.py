"""The steps that every write passes, and their order (apiserver/registry/registry.py)."""

from __future__ import annotations

import asyncio
import base64
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import orjson
import pytest

from apimachinery import meta
from apimachinery.objects import Object
from apiserver.storage.interface import Refused, RevisionMismatch, Stored, WriteOutcomeUnknown
from tests.apiserver.admission.webhooks import register, webhook
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, Harness, config_map, pod, run

pytestmark = pytest.mark.medium

DEFAULT = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
MERGE = {"content-type": "application/merge-patch+json"}
APPLY = {"content-type": "application/apply-patch+yaml"}
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": pod("a")["spec"]}
WORKLOAD = {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}
OWNER = {"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "1", "controller": True}
ADD_SIDECAR = {"op": "add", "path": "/spec/containers/-", "value": {"name": "sidecar", "image": "proxy"}}


@contextlib.asynccontextmanager
async def admission(
    api: Harness, folder: Path, resource: str, *patch: Object, **settings: Any
) -> AsyncIterator[list[Object]]:
    """A mutating and a validating webhook. The first call gets the patch. Yields the requests of both."""
    responses = [{"patchType": "JSONPatch", "patch": base64.b64encode(orjson.dumps(patch)).decode()}]
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": [resource]}
    await api.ok("POST", f"{DEFAULT}/serviceaccounts", DEFAULT_ACCOUNT)
    async with webhook(folder, lambda _: responses.pop() if responses else {}) as (url, bundle, requests):
        await register(api, "MutatingWebhookConfiguration", url, bundle, rules=[rule], **settings)
        await register(api, "ValidatingWebhookConfiguration", url, bundle, rules=[rule])
        yield requests


def test_a_new_object_gets_its_identity_between_the_two_phases(tmp_path: Path) -> None:
    async def test(api: Harness) -> None:
        async with admission(api, tmp_path, "pods") as requests:
            sent = pod("") | {"metadata": {"generateName": "web-", "uid": "exported"}}
            created = await api.ok("POST", f"{PODS}?fieldManager=me&dryRun=All", sent)
        mutating, validating = requests
        assert "name" not in mutating
        assert set(mutating["object"]["metadata"]) == {"generateName", "namespace", "managedFields"}
        assert mutating["object"]["status"] == {}
        assert (mutating["options"]["fieldManager"], mutating["options"]["dryRun"]) == ("me", ["All"])
        assert (validating["name"], validating["object"]) == (created["metadata"]["name"], created)

    run(test)


@pytest.mark.parametrize(("policy", "mutating_calls"), [("Never", 1), ("IfNeeded", 2)])
def test_built_in_plugins_run_again_after_a_patch(tmp_path: Path, policy: str, mutating_calls: int) -> None:
    async def test(api: Harness) -> None:
        limits = [{"type": "Container", "default": {"cpu": "1"}, "max": {"cpu": "2"}}]
        await api.ok(
            "POST", f"{DEFAULT}/limitranges", {"metadata": {"name": "a"}, "spec": {"limits": limits}}
        )
        async with admission(api, tmp_path, "pods", ADD_SIDECAR, reinvocationPolicy=policy) as requests:
            first, sidecar = (await api.ok("POST", PODS, pod("a")))["spec"]["containers"]
        assert sidecar["volumeMounts"] == first["volumeMounts"]
        assert sidecar["resources"]["limits"] == {"cpu": "1"}
        assert len(requests) == mutating_calls + 1

    run(test)


def test_what_a_subresource_ignores_is_reset_between_the_two_phases(tmp_path: Path) -> None:
    async def test(api: Harness) -> None:
        async with admission(
            api, tmp_path, "pods/resize", {"op": "add", "path": "/spec/subdomain", "value": "s"}
        ) as requests:
            created = await api.ok("POST", PODS, pod("a"))
            change = {"metadata": {"labels": {"a": "b"}}, "spec": {"hostname": "h"}}
            assert await api.ok("PATCH", f"{PODS}/a/resize", change, headers=MERGE) == created
        assert [request["object"]["spec"].get("hostname") for request in requests] == ["h", None]

    run(test)


def test_the_mistakes_of_a_webhook_are_undone_with_a_warning(tmp_path: Path) -> None:
    owners = {"op": "add", "path": "/metadata/ownerReferences", "value": [OWNER, OWNER]}
    damage = {"op": "remove", "path": "/metadata/managedFields/0/apiVersion"}

    async def test(api: Harness) -> None:
        async with admission(api, tmp_path, "configmaps", owners, damage):
            response = await api.call("POST", CONFIG_MAPS, config_map("a", k="v"))
        assert response.json()["metadata"]["ownerReferences"] == [OWNER]
        assert response.json()["metadata"]["managedFields"][0]["apiVersion"] == "v1"
        assert len(response.headers.get_list("warning")) == 2

    run(test)


@pytest.mark.parametrize(
    ("method", "path", "body", "name"),
    [
        ("POST", f"{DEFAULT}/bindings", {"metadata": {"name": "a"}, "target": {"name": "n"}}, "a"),
        ("DELETE", CONFIG_MAPS, None, None),
    ],
)
def test_both_phases_see_it(tmp_path: Path, method: str, path: str, body: Any, name: str | None) -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        async with admission(api, tmp_path, path.rpartition("/")[2]) as requests:
            await api.ok("POST", PODS, pod("a"))
            await api.ok(method, path, body)
        assert [request.get("name") for request in requests] == [name, name]

    run(test)


def named(name: str = "a", **fields: Any) -> Object:
    return {"metadata": {"name": name, **fields}}


GENERAL_RULES: list[tuple[str, str, Object, int]] = [
    ("PATCH", f"{DEPLOYMENTS}/a/scale", {"spec": {"replicas": 3_000_000_000}}, 422),
    ("PUT", f"{DEPLOYMENTS}/a/scale", named(uid="earlier"), 409),
    ("PUT", f"{DEPLOYMENTS}/a/scale", named() | {"spec": {"replicas": -1}}, 422),
    ("PUT", f"{DEPLOYMENTS}/a/scale", named(labels={"a b": ""}), 200),  # its metadata is not stored
    ("PUT", f"{DEFAULT}/finalize", named("default") | {"spec": {"finalizers": ["a b"]}}, 422),
    ("POST", f"{PODS}/a/eviction", named(namespace="other"), 400),
    ("POST", f"{DEFAULT}/serviceaccounts/default/token", named("other"), 422),
    ("PATCH", f"{PODS}/a", named(deletionTimestamp="2030-01-01T00:00:00Z"), 422),
    ("PATCH", f"{PODS}/a", named(deletionGracePeriodSeconds=1), 422),
    ("PATCH", f"{PODS}/a", {"spec": {"priority": None, "preemptionPolicy": None}}, 200),
    ("PATCH", f"{PODS}/a", named(ownerReferences=[OWNER, OWNER]), 200),
    ("POST", CONFIG_MAPS, named(ownerReferences=[OWNER, OWNER]), 201),
    ("POST", CONFIG_MAPS, named("b", generation=-1), 422),
    ("PUT", f"{DEFAULT}/endpoints/a", named(uid="deleted"), 409),
    ("PUT", f"{DEFAULT}/endpoints/a", named(), 201),
    ("PUT", f"{DEFAULT}/bindings/a", named(), 404),
    ("DELETE", f"{PODS}/a", {"orphanDependents": "no"}, 400),
]


def test_the_general_rules_hold_for_every_write() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEFAULT}/serviceaccounts", DEFAULT_ACCOUNT)
        await api.ok("POST", PODS, pod("a"))
        await api.ok("POST", DEPLOYMENTS, named() | {"spec": WORKLOAD})
        for method, path, body, code in GENERAL_RULES:
            response = await api.call(method, path, body, headers=MERGE if method == "PATCH" else {})
            assert response.status_code == code, (method, path, body, response.text)

    run(test)


def test_an_apply_to_resize_changes_and_owns_only_resources() -> None:
    def with_container(image: str, cpu: str) -> Object:
        container = {"name": "c", "image": image, "resources": {"requests": {"cpu": cpu}}}
        return pod("a") | {"spec": {"containers": [container]}}

    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEFAULT}/serviceaccounts", DEFAULT_ACCOUNT)
        await api.ok("POST", PODS, with_container("old", "1"))
        path, wanted = f"{PODS}/a/resize?fieldManager=m", with_container("new", "2")
        conflict = await api.fails(409, "Conflict", "PATCH", path, wanted, headers=APPLY)
        assert len(conflict["details"]["causes"]) == 1
        resized = await api.ok("PATCH", f"{path}&force=true", wanted, headers=APPLY)
        (container,) = resized["spec"]["containers"]
        assert (container["image"], container["resources"]) == ("old", {"requests": {"cpu": "2"}})
        assert "f:image" not in str(resized["metadata"]["managedFields"][0])

    run(test)


def test_a_taken_name_is_drawn_again_with_all_that_depends_on_it(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(api: Harness) -> None:
        names = iter(["default", "free"])
        monkeypatch.setattr(meta, "generate_name", lambda *_: next(names))
        created = await api.ok("POST", "/api/v1/namespaces", {"metadata": {"generateName": "a"}})
        assert created["metadata"]["labels"] == {"kubernetes.io/metadata.name": "free"}

    run(test)


def test_a_pod_waits_for_the_default_account() -> None:
    async def test(api: Harness) -> None:
        await api.fails(403, "Forbidden", "POST", PODS, pod("a"))
        async with asyncio.TaskGroup() as group:
            creation = group.create_task(api.call("POST", PODS, pod("a")))
            await asyncio.sleep(0.5)  # on virtual time
            await api.ok("POST", f"{DEFAULT}/serviceaccounts", DEFAULT_ACCOUNT)
        assert creation.result().status_code == 201

    run(test)


def test_an_account_can_limit_the_secrets_of_its_pods() -> None:
    def uses_of(secret: str) -> list[Object]:
        container = {"name": "c", "image": "i"}
        variable = {"name": "V", "valueFrom": {"secretKeyRef": {"name": secret, "key": "k"}}}
        return [
            {"containers": [container], "volumes": [{"name": "v", "secret": {"secretName": secret}}]},
            {"containers": [container], "imagePullSecrets": [{"name": secret}]},
            {"containers": [{**container, "env": [variable]}]},
            {"containers": [{**container, "envFrom": [{"secretRef": {"name": secret}}]}]},
        ]

    async def test(api: Harness) -> None:
        account = named("default", annotations={"kubernetes.io/enforce-mountable-secrets": "true"})
        account["secrets"] = account["imagePullSecrets"] = [{"name": "listed"}]
        await api.ok("POST", f"{DEFAULT}/serviceaccounts", account)
        for spec in uses_of("listed"):
            await api.ok("POST", f"{PODS}?dryRun=All", named() | {"spec": spec})
        for spec in uses_of("other"):
            await api.fails(403, "Forbidden", "POST", PODS, named() | {"spec": spec})

    run(test)


def test_a_write_of_the_status_owns_no_label_that_it_cannot_set() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", DEPLOYMENTS, named() | {"spec": WORKLOAD})
        patch = named(labels={"ignored": ""}, annotations={"taken": ""})
        written = str(await api.ok("PATCH", f"{DEPLOYMENTS}/a/status", patch, headers=MERGE))
        assert "f:taken" in written
        assert "ignored" not in written

    run(test)


def test_a_service_without_endpoints_asks_for_no_retry() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEFAULT}/services", named() | {"spec": {"ports": [{"port": 80}]}})
        response = await api.call("POST", f"{DEFAULT}/services/a/proxy/")
        assert (response.status_code, response.headers.get("retry-after")) == (503, None)

    run(test)


def test_strict_validation_names_each_problem_once() -> None:
    body = b'{"metadata": {"name": "a", "name": "a"}, "z": 1, "z": 2, "b": 3}'
    operations = [{"op": "add", "path": "/z", "vaule": 1}, {"op": "add", "path": "/b", "value": 1}]

    async def test(api: Harness) -> None:
        refusal = await api.fails(400, "BadRequest", "POST", f"{CONFIG_MAPS}?fieldValidation=Strict", body)
        assert refusal["message"].endswith(
            'duplicate field "metadata.name", unknown field "z", unknown field "b"'
        )
        await api.ok("POST", CONFIG_MAPS, named())
        path, headers = (
            f"{CONFIG_MAPS}/a?fieldValidation=Strict",
            {"content-type": "application/json-patch+json"},
        )
        refusal = await api.fails(422, "Invalid", "PATCH", path, operations, headers=headers)
        assert refusal["message"].endswith('unknown field "[0].vaule", unknown field "b", unknown field "z"')

    run(test)


def test_an_empty_field_that_is_left_out_is_no_change() -> None:
    async def test(api: Harness) -> None:
        drivers = "/apis/storage.k8s.io/v1/csidrivers"
        driver = named() | {"spec": {"tokenRequests": [{}]}}  # it is stored with `audience: ""`
        created = await api.ok("POST", drivers, driver)
        sent = driver | {"metadata": created["metadata"]}
        assert await api.ok("PUT", f"{drivers}/a?fieldManager=other", sent) == created

    run(test)


def slow_store(api: Harness, monkeypatch: pytest.MonkeyPatch, check: Callable[[bytes], None]) -> None:
    """Updates take time, so that writers overlap. `check` sees each value first, and may raise."""
    update = api.store.update

    async def update_slowly(key: str, value: bytes, *rest: Any, **options: Any) -> Stored:
        await asyncio.sleep(0.002)
        check(value)
        return await update(key, value, *rest, **options)

    monkeypatch.setattr(api.store, "update", update_slowly)


def test_concurrent_patches_all_take_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(api: Harness) -> None:
        attempts: list[bytes] = []
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        slow_store(api, monkeypatch, attempts.append)
        patches = [{"data": {str(client): ""}} for client in range(64)]
        await asyncio.gather(*(api.ok("PATCH", f"{CONFIG_MAPS}/a", each, headers=MERGE) for each in patches))
        assert len((await api.ok("GET", f"{CONFIG_MAPS}/a"))["data"]) == 64
        assert 64 < len(attempts) < 64 * 16  # without a back-off, it would be 64 * 32

    run(test)


def test_a_patch_that_always_loses_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        stored, _ = await api.store.get("/registry/configmaps/default/a")

        def lose(_value: bytes) -> None:
            raise RevisionMismatch(stored)

        slow_store(api, monkeypatch, lose)
        monkeypatch.setattr("apiserver.registry.writing.RETRY_SECONDS", 0.1)
        await api.fails(504, "Timeout", "PATCH", f"{CONFIG_MAPS}/a", {"data": {"k": "v"}}, headers=MERGE)

    run(test)


def test_managed_fields_give_way_to_a_large_object(monkeypatch: pytest.MonkeyPatch) -> None:
    def limit_size(value: bytes) -> None:
        if len(value) > 1500:
            raise Refused("etcdserver: request is too large")

    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a", k="v"))
        slow_store(api, monkeypatch, limit_size)
        large = config_map("a", **{letter * 200: "" for letter in "abcde"})
        await api.fails(500, "", "PATCH", f"{CONFIG_MAPS}/a?fieldManager=m", large, headers=APPLY)
        assert "managedFields" not in (await api.ok("PUT", f"{CONFIG_MAPS}/a", large))["metadata"]

    run(test)


@pytest.mark.parametrize(("failure", "next_code"), [(WriteOutcomeUnknown(), 422), (Refused(), 201)])
def test_an_address_is_freed_only_if_its_service_is_surely_not_stored(
    monkeypatch: pytest.MonkeyPatch, failure: Exception, next_code: int
) -> None:
    async def test(api: Harness) -> None:
        create = api.store.create

        async def fail_for_first(key: str, *rest: Any, **options: Any) -> Stored:
            if key.endswith("/first"):
                raise failure
            return await create(key, *rest, **options)

        monkeypatch.setattr(api.store, "create", fail_for_first)
        spec = {"spec": {"clusterIP": "10.32.0.9", "ports": [{"port": 80}]}}
        assert (await api.call("POST", f"{DEFAULT}/services", named("first") | spec)).status_code >= 500
        assert (await api.call("POST", f"{DEFAULT}/services", named("next") | spec)).status_code == next_code

    run(test)


def test_a_taken_name_says_if_its_object_is_terminating() -> None:
    async def test(api: Harness) -> None:
        held = {"metadata": {"name": "held", "finalizers": ["example.org/wait"]}}
        taken = 'configmaps "held" already exists'
        await api.ok("POST", CONFIG_MAPS, held)
        assert (await api.call("POST", CONFIG_MAPS, held)).json()["message"] == taken
        await api.ok("DELETE", f"{CONFIG_MAPS}/held")
        refusal = (await api.call("POST", CONFIG_MAPS, held)).json()
        assert (refusal["reason"], refusal["message"]) == (
            "AlreadyExists",
            f"object is being deleted: {taken}",
        )

    run(test)


def test_an_eviction_that_is_meant_for_an_earlier_pod_uses_no_disruption() -> None:
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    ready = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
    allowance = {"status": {"observedGeneration": 1, "disruptionsAllowed": 3}}

    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEFAULT}/serviceaccounts", DEFAULT_ACCOUNT)
        await api.ok("POST", PODS, pod("a", node="n"))
        await api.ok("PATCH", f"{PODS}/a/status", ready, headers=MERGE)
        await api.ok("POST", budgets, named() | {"spec": {"selector": {}, "maxUnavailable": 3}})
        budget = await api.ok("PATCH", f"{budgets}/a/status", allowance, headers=MERGE)
        eviction = named() | {"deleteOptions": {"preconditions": {"uid": "earlier"}}}
        await api.fails(409, "Conflict", "POST", f"{PODS}/a/eviction", eviction)
        assert await api.ok("GET", f"{budgets}/a") == budget

    run(test)


def test_a_review_exists_only_in_its_own_scope() -> None:
    """Otherwise a Role with wildcards would let its user ask about the whole cluster."""
    review = {"spec": {"token": "t", "user": "u", "resourceAttributes": {"verb": "get", "resource": "nodes"}}}

    async def test(api: Harness) -> None:
        for path in (
            "/apis/authentication.k8s.io/v1/namespaces/default/tokenreviews",
            "/apis/authorization.k8s.io/v1/namespaces/default/subjectaccessreviews",
            "/apis/authorization.k8s.io/v1/localsubjectaccessreviews",
        ):
            await api.fails(404, "NotFound", "POST", path, review)

    run(test)
