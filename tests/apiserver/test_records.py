"""What the server remembers of an object ends with that object."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, patch

from apimachinery.objects import Object
from apiserver.allocation.addresses import LEAK_SIGHTINGS
from apiserver.allocation.services import Bitmap
from apiserver.storage import codec
from apiserver.storage.interface import PREFIX, RevisionMismatch
from componentbase import virtualtime
from tests.apiserver.harness import Harness
from tests.apiserver.storage.memory import MemoryStore
from tests.apiserver.storage.restores import CRDS, definition, names, run

CRD = f"{CRDS}/widgets.example.com"
WIDGETS = "/apis/example.com/v1/widgets"


async def define_with_one_widget(api: Harness) -> Object:
    await api.ok("POST", CRDS, definition("Widget"))
    await asyncio.sleep(1)
    await api.ok(
        "POST", WIDGETS, {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}}
    )
    return await api.ok("GET", CRD)


def test_a_crd_without_served_versions_takes_its_instances_and_types_along() -> None:
    async def test(api: Harness, store: MemoryStore) -> None:
        crd = await define_with_one_widget(api)
        crd["spec"]["versions"][0]["served"] = False
        await api.ok("PUT", CRD, crd)
        await api.ok("DELETE", CRD)
        await asyncio.sleep(2)
        assert await names(api, CRDS) == []
        assert (await store.list(f"{PREFIX}example.com/")).count == 0
        assert not any(kind.is_custom for kind, _ in api.server.cacher.all_caches())
        assert api.server.registry.ownership._custom == {}

    run(test)


def test_a_late_cleanup_spares_the_next_crd_of_that_name() -> None:
    async def test(api: Harness, store: MemoryStore) -> None:
        await define_with_one_widget(api)
        terminating = await api.ok("DELETE", CRD)
        await asyncio.sleep(2)
        successor = await define_with_one_widget(api)
        await api.server.custom_resources._clean_up(terminating)  # as on a server that lags
        assert await names(api, WIDGETS) == ["a"]
        assert await api.ok("GET", CRD) == successor

    run(test)


def test_watches_end_if_their_crd_is_replaced_between_two_passes() -> None:
    async def test(api: Harness, store: MemoryStore) -> None:
        crd = await define_with_one_widget(api)
        async with asyncio.TaskGroup() as group:
            watch = group.create_task(api.call("GET", f"{WIDGETS}?watch=1&timeoutSeconds=20"))
            await asyncio.sleep(1)
            crd["metadata"]["uid"] = "another"
            key = f"{PREFIX}apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
            await store.delete(key, int(crd["metadata"]["resourceVersion"]))
            await store.create(key, codec.to_storage(crd))
            await asyncio.sleep(1)
            assert watch.done()
        assert await names(api, WIDGETS) == ["a"]

    run(test)


def test_a_repair_that_loses_swaps_counts_a_leaked_port_once() -> None:
    async def test() -> None:
        store = MemoryStore()
        ports = Bitmap(store, "ports", "0-7", 8)
        await ports.take(1)
        losing = AsyncMock(side_effect=[*[RevisionMismatch(None)] * LEAK_SIGHTINGS, None])
        with patch.object(store, "update", losing):
            await ports.repair({2})
        await ports.repair({2})
        assert await ports.is_taken(1)

    virtualtime.run(test())
