"""The cache has a server's own write when the client has the response, even if the event comes later."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest

from apiserver.kinds import SCHEME
from apiserver.storage.interface import PREFIX, Batch, Compacted, Page
from apiserver.storage.memory import MemoryStore
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, harness

KIND = SCHEME.resource("", "v1", "configmaps")


class Late(MemoryStore):
    """A store whose events and lists wait while their gates are closed."""

    def __init__(self) -> None:
        super().__init__()
        self.events, self.lists, self.listed = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self.events.set()
        self.lists.set()
        self.breaks = False

    async def watch(self, start: int) -> AsyncIterator[Batch]:
        async for batch in super().watch(start):
            await self.events.wait()
            yield batch
            if self.breaks:
                self.breaks = False
                raise Compacted(batch.revision)

    async def list(self, prefix: str, *, start: str = "", limit: int = 0, revision: int = 0) -> Page:
        page = await super().list(prefix, start=start, limit=limit, revision=revision)
        if prefix == PREFIX and not self.lists.is_set():
            self.listed.set()
            await self.lists.wait()
        return page


def run(test: Callable[[Harness, Late], Awaitable[None]]) -> None:
    async def main() -> None:
        store = Late()
        async with asyncio.timeout(60), harness(store=store) as api:
            await api.ok("GET", CONFIG_MAPS)
            await test(api, store)

    asyncio.run(main())


async def cached(api: Harness) -> dict[str, dict[str, str]]:
    """The data of each ConfigMap in the cache."""
    found = await api.ok("GET", f"{CONFIG_MAPS}?resourceVersion=0")
    return {each["metadata"]["name"]: each.get("data", {}) for each in found["items"]}


def test_own_writes_need_no_event_and_are_logged_once() -> None:
    async def test(api: Harness, store: Late) -> None:
        assert KIND is not None
        cache = api.server.cacher.of(KIND)
        start, first = cache.end, store.revision + 1
        store.events.clear()
        await api.ok("POST", CONFIG_MAPS, config_map("a", k="1"))
        assert await cached(api) == {"a": {"k": "1"}}
        await api.ok("PUT", f"{CONFIG_MAPS}/a", config_map("a", k="2"))
        assert await cached(api) == {"a": {"k": "2"}}
        await api.ok("DELETE", f"{CONFIG_MAPS}/a")
        assert await cached(api) == {}
        store.events.set()
        store.bump()
        await api.ok("GET", CONFIG_MAPS)  # it waits for all events
        assert [event.revision for event in cache.since(start) or ()] == [first, first + 1, first + 2]

    run(test)


def test_an_own_write_does_not_overtake_that_of_another_server() -> None:
    async def test(api: Harness, store: Late) -> None:
        store.events.clear()
        await store.create(f"{PREFIX}configmaps/default/other", b'{"metadata":{"name":"other"}}')
        store.last_write = None
        await api.ok("POST", CONFIG_MAPS, config_map("own"))
        assert await cached(api) == {}
        store.events.set()
        await api.ok("GET", CONFIG_MAPS)
        assert set(await cached(api)) == {"other", "own"}

    run(test)


def test_an_own_write_is_not_lost_in_an_older_list() -> None:
    async def test(api: Harness, store: Late) -> None:
        store.lists.clear()
        store.breaks = True
        store.bump()
        await store.listed.wait()
        await api.ok("POST", CONFIG_MAPS, config_map("own"))
        store.lists.set()
        store.bump()
        await api.ok("GET", CONFIG_MAPS)
        assert set(await cached(api)) == {"own"}

    run(test)


def test_events_leave_at_once_only_without_other_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(api: Harness, store: Late) -> None:
        delivered: list[int] = []
        monkeypatch.setattr(api.server.watches, "deliver", lambda: delivered.append(store.revision))
        await api.ok("POST", CONFIG_MAPS, config_map("alone"))
        assert delivered == [store.revision]
        begun, ended = asyncio.Event(), asyncio.Event()

        async def slow_body() -> AsyncIterator[bytes]:
            begun.set()
            await ended.wait()
            yield b"{}"

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(api.client.post(CONFIG_MAPS, content=slow_body()))
            await begun.wait()
            await api.ok("POST", CONFIG_MAPS, config_map("beside"))
            assert len(delivered) == 1
            ended.set()

    run(test)
