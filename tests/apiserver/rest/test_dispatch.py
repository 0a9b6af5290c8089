"""Watchers get exactly their events: when they keep up, when they are slow, and when they are far behind."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from random import Random
from typing import Any

import orjson
import pytest

from apiserver.kinds import SCHEME
from apiserver.registry.reading import Reader
from apiserver.request.message import PIECE
from apiserver.request.negotiate import MediaType
from apiserver.request.options import ListOptions
from apiserver.rest.dispatch import Watches
from apiserver.rest.frames import Framer
from apiserver.rest.watch import Watcher
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Event
from tests.apiserver.storage.memory import MemoryStore

PODS: Any = SCHEME.resource("", "v1", "pods")
SELECTIONS = [
    ("", "", ""),
    ("a", "", ""),
    ("", "app=x", ""),
    ("b", "app!=x", ""),
    ("", "app in (x,y)", "spec.nodeName!=n0"),
    ("", "", "spec.nodeName=n1"),
    ("", "", "spec.nodeName="),
    ("", "app=y", "metadata.namespace=a"),
    ("b", "", "metadata.name=p1"),
]


class World:
    """A cache of pods and its watchers."""

    def __init__(self, tasks: asyncio.TaskGroup, rng: Random) -> None:
        self.store, self.watches, self.tasks, self.rng = MemoryStore(), Watches(), tasks, rng
        self.cacher = Cacher(self.store, [PODS])
        self.refusing = 0.0  # the share of pushes that find the client slow

    async def write(self, namespace: str, name: str, node: str | None, app: str = "", text: str = "") -> None:
        """Create or replace a pod; without a node, delete it."""
        key = f"/registry/pods/{namespace}/{name}"
        metadata = {"name": name, "namespace": namespace, "labels": {"app": app} if app else {}}
        value = orjson.dumps({"metadata": metadata, "spec": {"nodeName": node, "hostname": text}})
        stored, _ = await self.store.get(key)
        if stored is None:
            await self.store.create(key, value)
        elif node is None:
            await self.store.delete(key, stored.revision)
        else:
            await self.store.update(key, value, stored.revision)

    async def watch(self, selection: tuple[str, str, str], version: str = "1") -> list[bytes]:
        """Start a watch. Returns the list that its chunks are added to."""
        got: list[bytes] = []

        def push(data: bytes) -> bool:
            if self.rng.random() < self.refusing:
                return False
            got.append(data)
            return True

        async def read(stream: AsyncIterator[bytes]) -> None:
            async for chunk in stream:
                got.append(chunk)
                await turns(self.rng.randrange(4))

        options = ListOptions(
            resource_version=version, label_selector=selection[1], field_selector=selection[2]
        )
        parts: Any = {
            "reader": Reader(self.store, self.cacher),
            "cacher": self.cacher,
            "watches": self.watches,
        }
        watcher = Watcher(PODS, selection[0], options, Framer(PODS, MediaType()), push=push, **parts)
        self.tasks.create_task(read(await watcher.start()))
        return got


async def turns(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


@contextlib.asynccontextmanager
async def world(seed: int = 0) -> AsyncIterator[World]:
    """At its end, all watches have got all events and are closed."""
    async with asyncio.TaskGroup() as background:
        async with asyncio.TaskGroup() as tasks:
            made = World(tasks, Random(seed))
            running = background.create_task(made.cacher.run())
            await made.cacher.ready.wait()
            yield made
            await made.cacher.wait_for(made.store.revision, 60)
            made.watches.stop()
        running.cancel()


@pytest.mark.parametrize("seed", range(12))
def test_a_watcher_that_keeps_up_gets_what_one_gets_that_reads_the_log(seed: int) -> None:
    async def main() -> None:
        async with world(seed) as made:
            rng, made.refusing = made.rng, seed % 3 / 4
            live = [await made.watch(each) for each in SELECTIONS * 2]
            for _ in range(150):
                node = rng.choice([None, "", "n0", "n1"])
                await made.write(rng.choice("ab"), f"p{rng.randrange(3)}", node, rng.choice(["", "x", "y"]))
                await turns(rng.randrange(5))
            await made.cacher.wait_for(made.store.revision, 60)
            late = [await made.watch(each) for each in SELECTIONS * 2]
        assert all(late) and [b"".join(got) for got in live] == [b"".join(got) for got in late]

    asyncio.run(main())


def test_a_write_looks_only_at_the_watchers_that_it_can_concern(monkeypatch: pytest.MonkeyPatch) -> None:
    calls, type_for = [], Event.type_for

    def counted(event: Event, accepts: Any) -> str:
        calls.append(event.revision)
        return type_for(event, accepts)

    async def main() -> None:
        async with world() as made:
            got = []
            for number in range(50):
                got.append(await made.watch(("", "", f"spec.nodeName=n{number}")))
                got.append(await made.watch(("a", f"app=x{number}", "")))
                got.append(await made.watch(("a", "", f"metadata.name=p{number}")))
                got.append(await made.watch((f"space{number}", "", "")))
            await turns(3)
            await made.write("a", "p1", "n2", "x3")
            await turns(5)
        assert sum(map(len, got)) == len(calls) == 3

    monkeypatch.setattr(Event, "type_for", counted)
    asyncio.run(main())


def test_a_backlog_comes_in_pieces() -> None:
    async def main() -> None:
        async with world() as made:
            got = [await made.watch(("", "", ""))]
            await turns(3)
            for number in range(30):
                await made.write("a", f"p{number}", "", text="x" * 100_000)
            got += [await made.watch(("", "", "")), await made.watch(("", "", ""), "")]
        for chunks in got:
            assert b"".join(chunks).count(b"\n") == 30 and max(map(len, chunks)) < PIECE + 101_000

    asyncio.run(main())
