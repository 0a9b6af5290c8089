"""Writes and admission decide with the cache. Their results must not depend on how far it lags."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery.objects import Object
from apiserver.auth import tokens
from apiserver.storage import codec
from apiserver.storage.interface import PREFIX, Batch, Page
from pki.ca import key_pem
from tests.apiserver.admission import policies
from tests.apiserver.extensions import crds
from tests.apiserver.harness import DEFAULT_ACCOUNT, PODS, Harness, config_map, harness, pod
from tests.apiserver.storage.memory import MemoryStore

pytestmark = pytest.mark.medium

DEFAULT = "/api/v1/namespaces/default"
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
MAPS = f"{DEFAULT}/configmaps"
MAP = f"{MAPS}/a"
MERGE = {"content-type": "application/merge-patch+json"}
APPLY = {"content-type": "application/apply-patch+yaml"}
FIRST = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"k": "first"}}
AS_TEST = "fieldManager=test&force=true"


class LaggingStore(MemoryStore):
    """Its watch delivers nothing while `flowing` is not set."""

    def __init__(self) -> None:
        super().__init__()
        self.flowing = asyncio.Event()
        self.flowing.set()

    async def watch(self, start: int) -> AsyncGenerator[Batch]:
        async for batch in super().watch(start):
            while not self.flowing.is_set():
                await self.flowing.wait()
            yield batch


def lag(api: Harness, store: LaggingStore) -> None:
    """From now on, the server's cache learns something only while the server waits for it."""
    wait_for, waiting = api.server.cacher.wait_for, 0

    async def flowing_meanwhile(revision: int, timeout: float) -> bool:
        nonlocal waiting
        waiting += 1
        store.flowing.set()
        try:
            return await wait_for(revision, timeout)
        finally:
            waiting -= 1
            if not waiting:
                store.flowing.clear()

    api.server.cacher.wait_for = flowing_meanwhile  # type: ignore[method-assign]
    store.flowing.clear()


def run(test: Callable[[Harness], Awaitable[None]], *flags: str) -> None:
    """Run a test on a server whose cache has the first state of the ConfigMap, and lags from then on."""

    async def main() -> None:
        store = LaggingStore()
        async with harness(*flags, store=store) as api:
            await api.ok("POST", f"{DEFAULT}/serviceaccounts", DEFAULT_ACCOUNT)
            await api.ok("PATCH", f"{MAP}?{AS_TEST}", FIRST, headers=APPLY)
            await api.ok("GET", MAPS)
            lag(api, store)
            await test(api)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("method", "query", "headers"), [("PUT", "", {}), ("PATCH", "", MERGE), ("PATCH", AS_TEST, APPLY)]
)
def test_a_write_back_to_the_cached_state_is_stored(method: str, query: str, headers: dict[str, str]) -> None:
    async def test(api: Harness) -> None:
        second = await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        response = await api.ok(method, f"{MAP}?{query}", FIRST, headers=headers)
        assert int(response["metadata"]["resourceVersion"]) > int(second["metadata"]["resourceVersion"])
        assert (await api.ok("PATCH", MAP, {"data": {"other": ""}}, headers=MERGE))["data"]["k"] == "first"

    run(test)


def test_a_write_that_changes_nothing_returns_the_stored_object() -> None:
    async def test(api: Harness) -> None:
        second = await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        assert await api.ok("PATCH", MAP, {}, headers=MERGE) == second

    run(test)


def test_a_dry_run_begins_with_the_stored_object() -> None:
    async def test(api: Harness) -> None:
        await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        response = await api.ok("PATCH", f"{MAP}?dryRun=All", {"data": {"more": ""}}, headers=MERGE)
        assert response["data"] == {"k": "second", "more": ""}

    run(test)


@pytest.mark.parametrize(
    ("method", "query"), [("PATCH", ""), ("PATCH", "dryRun=All"), ("DELETE", "dryRun=All")]
)
def test_a_deleted_object_is_not_found(method: str, query: str) -> None:
    async def test(api: Harness) -> None:
        await api.ok("DELETE", MAP)
        sent = {"body": {}, "headers": MERGE} if method == "PATCH" else {}
        await api.fails(404, "NotFound", method, f"{MAP}?{query}", **sent)

    run(test)


def named(name: str, **fields: object) -> Object:
    return {"metadata": {"name": name}, **fields}


def role(name: str, resource: str, *verbs: str) -> Object:
    return named(name, rules=[{"apiGroups": ["*"], "resources": [resource], "verbs": [*verbs]}])


def binding(name: str, user: str) -> Object:
    return named(name, roleRef={"kind": "Role", "name": name}, subjects=[{"kind": "User", "name": user}])


async def written_elsewhere(api: Harness, key: str, obj: Object, namespace: str = "default") -> None:
    """Store an object as another server would. `key` is its key without the name."""
    metadata = {**obj["metadata"], "uid": "u", **({"namespace": namespace} if namespace else {})}
    await api.store.create(
        f"{PREFIX}{key}/{metadata['name']}", codec.to_storage({**obj, "metadata": metadata})
    )


def test_a_rule_holds_as_soon_as_its_write_returns() -> None:
    limits = named("l", spec={"limits": [{"type": "Container", "default": {"cpu": "1"}}]})
    restricted = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}

    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEFAULT}/limitranges", limits)
        made = await api.ok("POST", PODS, pod("limited"))
        assert made["spec"]["containers"][0]["resources"]["limits"] == {"cpu": "1"}
        await api.ok("POST", f"{DEFAULT}/resourcequotas", named("q", spec={"hard": {"pods": "1"}}))
        await api.fails(403, "Forbidden", "POST", PODS, pod("second"))
        await api.ok("DELETE", f"{DEFAULT}/resourcequotas/q")
        await api.ok("PATCH", DEFAULT, restricted, headers=MERGE)
        assert "PodSecurity" in (await api.fails(403, "Forbidden", "POST", PODS, pod("second")))["message"]
        await api.ok("POST", policies.POLICIES, policies.policy("false"))
        await api.ok("POST", policies.BINDINGS, policies.binding())
        await api.fails(422, "Invalid", "POST", MAPS, config_map("b"))

    run(test)


def test_a_permission_changes_with_the_response() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", f"{RBAC}/roles", role("r", "configmaps", "create"))
        await api.ok("POST", f"{RBAC}/rolebindings", binding("r", "ann"))
        await api.ok("POST", MAPS, config_map("b"), user="ann")
        await api.ok("DELETE", f"{RBAC}/rolebindings/r")
        await api.fails(403, "Forbidden", "POST", MAPS, config_map("c"), user="ann")

    run(test)


def test_a_role_that_another_server_has_just_stored_can_be_bound() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", f"{RBAC}/roles", role("binder", "rolebindings", "create"))
        await api.ok("POST", f"{RBAC}/rolebindings", binding("binder", "ann"))
        await api.ok("GET", MAPS)
        await written_elsewhere(api, "roles/default", role("new", "rolebindings", "create"))
        await api.ok("POST", f"{RBAC}/rolebindings", binding("new", "bob"), user="ann")

    run(test)


def test_a_deletion_is_not_refused_for_a_state_that_is_over() -> None:
    guard = policies.policy("oldObject.data.k != 'first'")
    guard["spec"]["matchConstraints"]["resourceRules"] = [{**policies.RULE, "operations": ["DELETE"]}]

    async def test(api: Harness) -> None:
        await policies.install(api, guard)
        await api.fails(422, "Invalid", "DELETE", MAP)
        await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        await api.ok("DELETE", MAP)

    run(test)


def test_an_apply_after_a_deletion_is_admitted_as_a_creation() -> None:
    guard = policies.policy("false")
    guard["spec"]["matchConstraints"]["resourceRules"] = [{**policies.RULE, "operations": ["CREATE"]}]

    async def test(api: Harness) -> None:
        await policies.install(api, guard)
        await api.ok("DELETE", MAP)
        await api.fails(422, "Invalid", "PATCH", f"{MAP}?{AS_TEST}", FIRST, headers=APPLY)

    run(test)


def test_a_policy_selects_a_namespace_that_another_server_has_just_stored() -> None:
    selecting = policies.binding(matchResources={"namespaceSelector": {"matchLabels": {"guarded": ""}}})

    async def test(api: Harness) -> None:
        await policies.install(api, policies.policy("false"), selecting)
        await written_elsewhere(api, "namespaces", {"metadata": {"name": "n", "labels": {"guarded": ""}}}, "")
        await written_elsewhere(api, "configmaps/n", config_map("a"), "n")
        await api.fails(422, "Invalid", "PATCH", "/api/v1/namespaces/n/configmaps/a", {}, headers=MERGE)

    run(test)


def test_a_token_is_valid_at_once_on_every_server(tmp_path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    (tmp_path / "key").write_bytes(key_pem(key))
    issuer = tokens.Issuer("https://i", tokens.signed_with(key), time.time)

    async def accepts(api: Harness, name: str) -> bool:
        account = {"metadata": {"namespace": "default", "name": name, "uid": "u"}}
        token, _ = await issuer.issue(account, ["https://i"], 600, {})
        path = "/apis/authentication.k8s.io/v1/tokenreviews"
        return "authenticated" in (await api.ok("POST", path, {"spec": {"token": token}}))["status"]

    async def test(api: Harness) -> None:
        await written_elsewhere(api, "serviceaccounts/default", named("new"))
        assert await accepts(api, "new")
        assert not await accepts(api, "missing")

    run(test, f"--service-account-signing-key-file={tmp_path}/key", "--service-account-issuer=https://i")


def test_a_field_that_a_crd_has_just_got_is_not_pruned() -> None:
    changed = crds.new_crd()
    changed["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["new"] = {"type": "string"}

    async def test(api: Harness) -> None:
        name = (await api.ok("POST", crds.CRDS, crds.new_crd()))["metadata"]["name"]
        await crds.until(api, 200, "GET", crds.WIDGETS)
        await api.ok("PATCH", f"{crds.CRDS}/{name}", changed, headers=MERGE)
        assert "new" in await api.ok("POST", crds.WIDGETS, {**crds.widget(), "new": "kept"})

    run(test)


def test_a_read_that_is_overtaken_by_the_deletion_of_its_crd_is_not_found() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", crds.CRDS, crds.new_crd())
        await crds.until(api, 200, "GET", crds.WIDGETS)
        cacher, kind = api.server.cacher, api.server.scheme.resource("stable.example.com", "v1", "widgets")
        assert kind is not None
        cacher.remove(kind)  # as if the request had found its kind just before
        await api.fails(404, "NotFound", "GET", crds.WIDGETS)

    run(test)


def test_a_later_page_does_not_show_a_write_that_arrives_while_it_is_read() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", MAPS, config_map("b"))
        token = (await api.ok("GET", f"{MAPS}?limit=1"))["metadata"]["continue"]
        await api.ok("DELETE", f"{MAPS}/b")
        stored = api.store.list

        async def slow_list(prefix: str, **options: Any) -> Page:
            await api.server.registry.reader.reach("")
            return await stored(prefix, **options)

        api.store.list = slow_list  # type: ignore[method-assign]
        page = await api.ok("GET", f"{MAPS}?limit=1&continue={token}")
        assert [item["metadata"]["name"] for item in page["items"]] == ["b"]

    run(test)
