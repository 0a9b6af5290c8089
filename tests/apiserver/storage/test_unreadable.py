"""A stored value that cannot be decrypted or decoded harms only the requests that may concern it."""

from __future__ import annotations

import asyncio
import base64
from pathlib import Path
from typing import cast

import orjson
import pytest

from apiserver import encryptionconfig
from apiserver.app import key_transformer
from apiserver.storage import transform
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import PREFIX
from etcdlite.client import EtcdClient
from etcdlite.pb import rpc_pb2
from etcdlite.server import errors as store_errors
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, harness, run
from tests.apiserver.reloading import apply_changes
from tests.apiserver.rest.watchers import connected
from tests.apiserver.storage.memory import MemoryStore
from tests.etcdlite.server import members

pytestmark = pytest.mark.medium

SECRETS = "/api/v1/namespaces/default/secrets"
OLD = f"{SECRETS}/old"
UNSAFE = {"ignoreStoreReadErrorWithClusterBreakingPotential": True}


def store_with(client: EtcdClient, file: Path, *names: str) -> EtcdStore:
    keys = [{"name": name, "secret": base64.b64encode(name.encode().ljust(32)).decode()} for name in names]
    resources = [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": keys}}]}]
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    file.write_bytes(orjson.dumps({**head, "resources": resources}))
    return EtcdStore(client, key_transformer(encryptionconfig.load(str(file))))


async def only_the_secret_fails(api: Harness) -> None:
    await api.ok("POST", CONFIG_MAPS, config_map("c"))
    await api.ok("POST", SECRETS, {"metadata": {"name": "new"}})
    named = f"{SECRETS}?fieldSelector=metadata.name%3D"
    for path in (CONFIG_MAPS, f"{SECRETS}/new", f"{named}new", "/api/v1/namespaces/kube-system/secrets"):
        await api.ok("GET", path)
    exact = f"{SECRETS}?resourceVersionMatch=Exact&resourceVersion={api.server.cacher.revision}"
    lists = (SECRETS, "/api/v1/secrets", f"{named}old", f"{SECRETS}?watch=1", exact)
    for method, path in [*(("GET", each) for each in (OLD, *lists)), ("DELETE", OLD)]:
        status = await api.fails(500, "InternalError" if path == OLD else "StorageReadError", method, path)
        assert "/registry/secrets/default/old: no configured key matches" in status["message"]
    assert (await api.call("GET", "/readyz")).text == "ok"
    warning = "[!]storage-readable warning: stored objects cannot be decrypted or decoded: 1 of secrets\n"
    assert warning in (await api.call("GET", "/readyz?verbose")).text
    own = await api.call("GET", "/readyz/storage-readable")
    assert (own.status_code, own.text) == (500, warning)
    slis = (await api.call("GET", "/metrics/slis")).text
    assert 'kubernetes_healthcheck{name="storage-readable",type="readyz"} 0' in slis
    assert 'kubernetes_healthchecks_total{name="ping",status="success",type="readyz"} 2' in slis


def test_a_key_that_was_dropped_too_early(tmp_path: Path) -> None:
    file = tmp_path / "encryption.yaml"
    key, value = f"{PREFIX}secrets/default/old", b'{"metadata":{"name":"old","namespace":"default"}}'

    async def main(url: str) -> None:
        async with EtcdClient([url], timeout=60) as client:
            stored = await store_with(client, file, "old").create(key, value)
            async with harness(store=store_with(client, file, "new")) as api:
                await only_the_secret_fails(api)
                # Another server, which has both keys, writes it again.
                await store_with(client, file, "new", "old").update(key, value, stored.revision)
                assert len((await api.ok("GET", SECRETS))["items"]) == 2
                assert (await api.call("GET", "/readyz/storage-readable")).status_code == 200

    with members.serving("etcdlite", tmp_path / "store") as url:
        asyncio.run(main(url))


def test_an_object_that_becomes_unreadable_is_not_served_as_it_was() -> None:
    async def test(api: Harness) -> None:
        made = await api.ok("POST", CONFIG_MAPS, config_map("a"))
        key = f"{PREFIX}configmaps/default/a"
        async with connected(api) as client, client.stream("GET", f"{CONFIG_MAPS}?watch=1") as watch:
            spoilt = await api.store.update(key, b"k8s\0", int(made["metadata"]["resourceVersion"]))
            assert (await watch.aread()).count(b"\n") == 1, "the watch closes, since it would miss the change"
        for method, body in (("GET", None), ("PUT", made), ("DELETE", None)):
            assert key in (await api.fails(500, "InternalError", method, f"{CONFIG_MAPS}/a", body))["message"]
        await api.store.delete(key, spoilt.revision)
        assert (await api.ok("GET", CONFIG_MAPS))["items"] == []

    run(test)


def test_a_webhook_that_cannot_be_read_is_not_passed_by() -> None:
    async def test(api: Harness) -> None:
        kind = api.server.scheme.kind("admissionregistration.k8s.io", "v1", "ValidatingWebhookConfiguration")
        assert kind is not None
        await api.store.create(f"{PREFIX}{kind.storage_prefix}/guard", b"?")
        await api.ok("GET", CONFIG_MAPS)
        status = await api.fails(500, "InternalError", "POST", CONFIG_MAPS, config_map("a"))
        assert f"{kind.storage_prefix}/guard" in status["message"]
        await api.ok("DELETE", f"/apis/{kind.api_version}/{kind.resource}/guard", UNSAFE)
        await api.ok("POST", CONFIG_MAPS, config_map("a"))

    run(test)


def test_only_a_corrupt_object_is_deleted_unsafely_and_only_with_the_verb(tmp_path: Path) -> None:
    path, rbac = f"{CONFIG_MAPS}/a", "/apis/rbac.authorization.k8s.io/v1/namespaces/default"

    async def grant(api: Harness, verb: str) -> None:
        rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": [verb]}
        await api.ok("POST", f"{rbac}/roles", {"metadata": {"name": verb}, "rules": [rule]})
        bound = {"roleRef": {"kind": "Role", "name": verb}, "subjects": [{"kind": "User", "name": "ann"}]}
        await api.ok("POST", f"{rbac}/rolebindings", {"metadata": {"name": verb}, **bound})

    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a-longer-name"))
        await api.fails(404, "NotFound", "DELETE", path, UNSAFE)
        made = await api.ok("POST", CONFIG_MAPS, {"metadata": {"name": "a", "finalizers": ["a.test/b"]}})
        version = made["metadata"]["resourceVersion"]
        await api.fails(409, "Conflict", "DELETE", path, UNSAFE)
        await api.store.update(f"{PREFIX}configmaps/default/a", b"?", int(version))
        await api.fails(422, "Invalid", "DELETE", CONFIG_MAPS, UNSAFE)
        await api.fails(422, "Invalid", "DELETE", path, UNSAFE | {"gracePeriodSeconds": 0})
        await grant(api, "delete")
        await api.fails(403, "Forbidden", "DELETE", path, UNSAFE, user="ann")
        await grant(api, "unsafe-delete-ignore-read-errors")
        await api.ok("DELETE", path, UNSAFE | {"dryRun": ["All"]}, user="ann")
        await api.fails(500, "InternalError", "GET", path)
        await api.ok("DELETE", f"{path}?{next(iter(UNSAFE))}=true", user="ann")
        await api.fails(404, "NotFound", "GET", path)
        resumed = await api.ok("GET", f"{CONFIG_MAPS}?watch=1&timeoutSeconds=1&resourceVersion={version}")
        assert (resumed["type"], resumed["object"]["metadata"]["name"]) == ("DELETED", "a")

    run(test, f"--audit-log-path={tmp_path}/audit")
    events = map(orjson.loads, (tmp_path / "audit").read_bytes().splitlines())
    marked = [
        each
        for each in events
        if "unsafe-delete-ignore-read-error" in str(each.get("annotations", {}).keys())
    ]
    assert [each["responseStatus"]["code"] for each in marked] == [404, 409, 403, 200, 200]


def test_an_emulated_version_without_the_gate_ignores_the_option() -> None:
    async def test(api: Harness) -> None:
        await api.store.create(f"{PREFIX}configmaps/default/a", b"?")
        await api.fails(500, "InternalError", "GET", CONFIG_MAPS)
        await api.fails(500, "InternalError", "DELETE", f"{CONFIG_MAPS}/a", UNSAFE)

    run(test, "--emulated-version=1.36")


@pytest.mark.parametrize(("count", "causes"), [(2, 2), (101, 101), (150, 101)])
def test_a_list_names_the_first_corrupt_keys(count: int, causes: int) -> None:
    async def test(api: Harness) -> None:
        keys = [f"{PREFIX}configmaps/default/{number:03}" for number in range(count)]
        for key in keys:
            await api.store.create(key, b"?")
        found = (await api.fails(500, "StorageReadError", "GET", CONFIG_MAPS))["details"]["causes"]
        assert len(found) == causes and [cause["field"] for cause in found[:100]] == keys[:100]

    run(test)


class Failing:
    """A client of a member whose status has one error."""

    def __init__(self, error: str) -> None:
        self._error = error

    async def status(self, *, timeout: float) -> rpc_pb2.StatusResponse:
        return rpc_pb2.StatusResponse(errors=[self._error])


def test_the_server_is_not_live_without_etcd() -> None:
    async def test() -> None:
        store = MemoryStore()
        async with harness(store=store) as api:
            store.available = False
            response = await api.call("GET", "/livez")
            assert response.status_code == 500 and "[-]etcd failed" in response.text
            assert (await api.call("GET", "/livez?exclude=etcd")).status_code == 200

    asyncio.run(test())


def test_an_etcd_without_space_is_named_and_the_server_stays_ready() -> None:
    warning = "[!]storage-writable warning: writes are refused: etcd's"
    lines = {
        store_errors.DiskFull.text: f"{warning} disk is full",
        "memberID:1 alarm:NOSPACE ": f"{warning} database is over its quota (alarm NOSPACE)",
        store_errors.NoLeader.text: "[+]storage-writable ok",
    }

    async def test(api: Harness) -> None:
        for error, line in lines.items():
            failing = EtcdStore(cast(EtcdClient, Failing(error)), lambda _: transform.PLAIN)
            api.store.lack_of_space = failing.lack_of_space  # type: ignore[method-assign]
            response = await api.call("GET", "/readyz?verbose")
            assert response.status_code == 200 and line in response.text.splitlines()

    run(test)


def test_a_key_is_put_back_and_removed_without_a_restart(tmp_path: Path) -> None:
    file = tmp_path / "encryption.yaml"
    flags = (f"--encryption-provider-config={file}", "--encryption-provider-config-automatic-reload")

    async def main(url: str) -> None:
        async with EtcdClient([url], timeout=60) as client:
            old = b'{"metadata":{"name":"old","namespace":"default"}}'
            await store_with(client, file, "lost").create(f"{PREFIX}secrets/default/old", old)
            async with harness(*flags, store=store_with(client, file, "other")) as api:
                await api.fails(500, "InternalError", "GET", f"{SECRETS}/old")
                listed = asyncio.Event()
                api.server.cacher.of(api.server.scheme.resource("", "v1", "secrets")).on_change(listed.set)
                store_with(client, file, "newest", "lost")
                await apply_changes(api)
                await listed.wait()
                await api.ok("GET", f"{SECRETS}/old")
                await asyncio.to_thread(file.write_text, "kind: EncryptionConfiguration")
                await apply_changes(api)
                await api.ok("POST", SECRETS, {"metadata": {"name": "new"}})
                await api.ok("GET", f"{SECRETS}/new")
                listed.clear()
                store_with(client, file, "newest")
                await apply_changes(api)
                await listed.wait()
                await api.fails(500, "InternalError", "GET", OLD)
                await api.ok("DELETE", OLD, UNSAFE)
                assert len((await api.ok("GET", SECRETS))["items"]) == 1
            (stored,) = (await client.range(f"{PREFIX}secrets/default/new".encode())).kvs
            assert stored.value.startswith(b"k8s:enc:aescbc:v1:newest:")

    with members.serving("etcdlite", tmp_path) as url:
        asyncio.run(main(url))


def test_the_patch_of_a_migration_writes_only_what_has_an_old_key(tmp_path: Path) -> None:
    file, merge = tmp_path / "encryption.yaml", {"content-type": "application/merge-patch+json"}

    async def main(url: str) -> None:
        async with EtcdClient([url], timeout=60) as client:
            async with harness(store=store_with(client, file, "old")) as api:
                seen = [await api.ok("POST", SECRETS, {"metadata": {"name": "old"}, "immutable": True})]
            async with harness(store=store_with(client, file, "new", "old")) as api:
                seen += [await api.ok("PATCH", OLD, {}, headers=merge) for _ in range(2)]
            assert seen[0] != seen[1] == seen[2]
            (stored,) = (await client.range(f"{PREFIX}secrets/default/old".encode())).kvs
            assert stored.value.startswith(b"k8s:enc:aescbc:v1:new:")

    with members.serving("etcdlite", tmp_path) as url:
        asyncio.run(main(url))
