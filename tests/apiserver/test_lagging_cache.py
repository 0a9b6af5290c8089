"""A write begins with the cached object. Its result must not depend on how far the cache lags."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest

from apiserver.storage.interface import Batch
from apiserver.storage.memory import MemoryStore
from tests.apiserver.harness import Harness, harness

MAPS = "/api/v1/namespaces/default/configmaps"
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

    async def watch(self, start: int) -> AsyncIterator[Batch]:
        async for batch in super().watch(start):
            await self.flowing.wait()
            yield batch


def run(test: Callable[[Harness], Awaitable[None]]) -> None:
    """Run a test on a server whose cache has the first state of the ConfigMap, and learns nothing more."""

    async def main() -> None:
        store = LaggingStore()
        async with harness(store=store) as api:
            await api.ok("PATCH", f"{MAP}?{AS_TEST}", FIRST, headers=APPLY)
            await api.ok("GET", MAPS)
            store.flowing.clear()
            await test(api)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("method", "query", "headers"), [("PUT", "", {}), ("PATCH", "", MERGE), ("PATCH", AS_TEST, APPLY)]
)
def test_a_write_back_to_the_cached_state_is_stored(method: str, query: str, headers: dict[str, str]) -> None:
    async def test(api: Harness) -> None:
        second = await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        answer = await api.ok(method, f"{MAP}?{query}", FIRST, headers=headers)
        assert int(answer["metadata"]["resourceVersion"]) > int(second["metadata"]["resourceVersion"])
        assert (await api.ok("PATCH", MAP, {"data": {"other": ""}}, headers=MERGE))["data"]["k"] == "first"

    run(test)


def test_a_write_that_changes_nothing_answers_with_the_stored_object() -> None:
    async def test(api: Harness) -> None:
        second = await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        assert await api.ok("PATCH", MAP, {}, headers=MERGE) == second

    run(test)


def test_a_dry_run_begins_with_the_stored_object() -> None:
    async def test(api: Harness) -> None:
        await api.ok("PATCH", MAP, {"data": {"k": "second"}}, headers=MERGE)
        answer = await api.ok("PATCH", f"{MAP}?dryRun=All", {"data": {"more": ""}}, headers=MERGE)
        assert answer["data"] == {"k": "second", "more": ""}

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
