"""etcd is restored from a snapshot while the server runs."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from apiserver.kinds import SCHEME
from apiserver.storage import cacher
from apiserver.storage.interface import PREFIX, Change, Page, Stored
from apiserver.storage.restores import Restored, RestoreDetector, _shows_change
from componentbase import virtualtime
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map
from tests.apiserver.storage.memory import MemoryStore
from tests.apiserver.storage.restores import CRDS, definition, names, run

pytestmark = pytest.mark.medium

BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"


async def watch(api: Harness, revision: int) -> list[object]:
    """The name of each event's object, or the code of an error."""
    response = await api.call("GET", f"{CONFIG_MAPS}?watch=1&timeoutSeconds=20&resourceVersion={revision}")
    objects = [json.loads(line)["object"] for line in response.text.splitlines()]
    return [obj.get("code") or obj["metadata"]["name"] for obj in objects]


@pytest.mark.parametrize(
    ("new_writes", "breaks_watch", "sign"),
    [
        (0, True, "went back"),
        (0, False, "went back"),
        (2, True, "lost the change"),
        (9, True, "lost the change"),
    ],
)
def test_reads_and_watches_leave_the_lost_history(
    new_writes: int, breaks_watch: bool, sign: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def test(api: Harness, store: MemoryStore) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("saved"))
        snapshot = store.revision
        async with asyncio.TaskGroup() as group:
            open_watch = group.create_task(watch(api, snapshot))
            await api.ok("POST", CONFIG_MAPS, config_map("lost"))
            await api.ok("DELETE", f"{CONFIG_MAPS}/saved")
            await asyncio.sleep(1)
            store.restore(snapshot)
            if breaks_watch:
                store.break_watches()
            for _ in range(new_writes):
                store.bump()
            await asyncio.sleep(0)
            assert await names(api) == ["saved"]
        assert open_watch.result() == ["lost", "saved", 410]
        listed = store.revision
        assert await watch(api, listed + 1) == [410]
        await api.ok("POST", CONFIG_MAPS, config_map("fresh"))
        assert await names(api) == ["fresh", "saved"]
        assert await watch(api, listed) == ["fresh"]

    run(test)
    assert caplog.text.count("etcd was restored") == 1 and sign in caplog.text


@pytest.mark.parametrize(("cluster_id", "events"), [(1, ["after"]), (2, [410])])
def test_a_watch_outlasts_a_new_connection_to_the_same_cluster(cluster_id: int, events: list[object]) -> None:
    async def test(api: Harness, store: MemoryStore) -> None:
        for name in ("a", "after"):
            await api.ok("POST", CONFIG_MAPS, config_map(name))
        await api.ok("DELETE", f"{CONFIG_MAPS}/a")
        store.bump()
        async with asyncio.TaskGroup() as group:
            open_watch = group.create_task(watch(api, store.revision))
            await asyncio.sleep(1)
            store.cluster_id = cluster_id
            store.break_watches()
            await api.ok("DELETE", f"{CONFIG_MAPS}/after")
        assert open_watch.result() == events

    run(test)


def test_kinds_permissions_admission_and_addresses_follow_the_restore() -> None:
    services = "/api/v1/namespaces/default/services"
    spec = {"type": "NodePort", "clusterIP": "10.32.0.9", "ports": [{"port": 80, "nodePort": 30009}]}
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    binding = {"metadata": {"name": "a"}, "roleRef": role, "subjects": [{"kind": "User", "name": "a"}]}

    async def test(api: Harness, store: MemoryStore) -> None:
        await api.ok("POST", CRDS, definition("Widget"))
        await asyncio.sleep(1)
        widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "saved"}}
        await api.ok("POST", "/apis/example.com/v1/widgets", widget)
        snapshot = store.revision
        await api.ok("DELETE", f"{CRDS}/widgets.example.com")
        await api.ok("POST", CRDS, definition("Gadget"))
        await api.ok("POST", BINDINGS, binding)
        await api.ok("GET", CONFIG_MAPS, user="a")
        await api.ok("POST", "/api/v1/namespaces", {"metadata": {"name": "lost"}})
        await api.ok("POST", services, {"metadata": {"name": "lost"}, "spec": spec})
        await asyncio.sleep(2)
        store.restore(snapshot)
        store.break_watches()
        assert await names(api, "/apis/example.com/v1/widgets") == ["saved"]
        assert (await api.call("GET", "/apis/example.com/v1/gadgets")).status_code == 404
        await api.fails(403, "Forbidden", "GET", CONFIG_MAPS, user="a")
        await api.fails(404, "NotFound", "POST", "/api/v1/namespaces/lost/configmaps", config_map("a"))
        await api.ok("POST", services, {"metadata": {"name": "fresh"}, "spec": spec})

    run(test)


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        (Stored("a", b"ours", 5), True),
        (Stored("a", b"", 5, "no key fits"), True),
        (Stored("a", b"other", 5), False),
        (Stored("a", b"ours", 4), False),
        (Stored("ab", b"ours", 5), False),
    ],
)
def test_a_change_is_compared_by_key_revision_and_value(stored: Stored, shown: bool) -> None:
    assert _shows_change(Page([stored], 9, 1), Change("a", b"ours", 5)) == shown


def test_a_restore_before_the_first_event_is_found() -> None:
    async def test() -> None:
        store = MemoryStore()
        for number in range(40):
            await store.create(f"{PREFIX}a/{number}", b"")
        detector = RestoreDetector(store)
        detector.note_page(await store.list(PREFIX))
        await detector.check(store.revision)
        store.restore(store.revision - 1)
        store.bump()
        with pytest.raises(Restored, match="a/39"):
            await detector.check(store.revision)

    virtualtime.run(test())


def test_a_kind_that_is_loaded_during_a_list_keeps_its_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    class SlowPages(MemoryStore):
        async def list(self, prefix: str, **options: Any) -> Page:
            await asyncio.sleep(1 if prefix == PREFIX else 0)
            return await super().list(prefix, **options)

    async def test() -> None:
        store, kind = SlowPages(), SCHEME.resource("", "v1", "configmaps")
        assert kind is not None
        for name in "ab":
            await store.create(f"{PREFIX}configmaps/default/{name}", json.dumps(config_map(name)).encode())
        caches = cacher.Cacher(store, [])
        async with asyncio.TaskGroup() as group:
            running = group.create_task(caches.run())
            await asyncio.sleep(1.5)
            cache = await caches.load(kind)
            await caches.watching.wait()
            running.cancel()
        assert list(cache.entries) == ["default/a", "default/b"]

    monkeypatch.setattr(cacher, "PAGE", 1)
    virtualtime.run(test())
