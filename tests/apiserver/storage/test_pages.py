"""A large read is one stream where the store has streams, and has the same result with pages."""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from pathlib import Path
from typing import Any

import pytest

from apiserver.storage import transform
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import PREFIX, Compacted, Page, Refused, Stored, Unavailable
from apiserver.storage.pages import read_pages
from componentbase import features
from etcdlite.client import EtcdClient, op_put
from tests.apiserver.storage.memory import MemoryStore
from tests.etcdlite.server import members

KEYS = [f"{PREFIX}configmaps/default/{number}" for number in range(7)]


class FailingStreams(MemoryStore):
    """Its stream raises `error` after some groups of keys."""

    def __init__(self, groups: int, error: Exception) -> None:
        super().__init__()
        self._groups, self._error = groups, error
        self.paged_from: list[str] = []

    async def list(self, prefix: str, **options: Any) -> Page:
        if options.get("limit"):
            self.paged_from.append(options.get("start", "")[-2:-1])
        return await super().list(prefix, **options)

    async def stream(self, prefix: str, **options: Any) -> AsyncGenerator[Sequence[Stored]]:
        groups = [items async for items in super().stream(prefix, **options)]
        for items in groups[: self._groups]:
            yield items
        if self._groups < len(groups):
            raise self._error


@pytest.mark.parametrize(
    ("gates", "groups", "error", "paged_from"),
    [
        ([], 3, Refused("never"), [""]),
        ([], 0, Refused("unknown method RangeStream"), ["", "1", "3", "5"]),
        ([], 1, Unavailable("connection closed"), ["", "3", "5"]),
        (["EtcdRangeStream=false"], 3, Refused("never"), ["", "1", "3", "5"]),
    ],
)
def test_pages_continue_where_the_stream_ends(
    gates: list[str], groups: int, error: Exception, paged_from: list[str]
) -> None:
    store = FailingStreams(groups, error)

    async def read() -> list[Page]:
        stored = [await store.create(key, b"") for key in KEYS]
        pages = read_pages(store, PREFIX, 2)
        first = await anext(pages)
        await store.delete(KEYS[-1], stored[-1].revision)
        return [first, *[page async for page in pages]]

    with features.configured(gates):
        pages = asyncio.run(read())
    assert [item.key for page in pages for item in page.items] == KEYS
    assert [(page.revision, page.count) for page in pages] == [(8, 7), (8, 5), (8, 3), (8, 1)]
    assert store.paged_from == paged_from


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["etcdlite", pytest.param("etcd", marks=pytest.mark.needs("etcd"))])
def test_a_large_read_of_etcd(kind: str, tmp_path: Path) -> None:
    keys = [f"{PREFIX}configmaps/default/{number:03}" for number in range(120)]

    class CountingClient(EtcdClient):
        ranges = 0

        async def range(self, *arguments: Any, **options: Any) -> Any:
            self.ranges += 1
            return await super().range(*arguments, **options)

    async def test(url: str, has_streams: bool) -> None:
        async with CountingClient([url], timeout=30) as client:
            for part in (keys[:60], keys[60:]):
                await client.txn([], [op_put(f"/other{key}".encode(), bytes(20_000)) for key in part])
            store = EtcdStore(client, lambda key: transform.PLAIN, prefix="/other/registry")
            pages = [page async for page in read_pages(store, PREFIX, 10)]
            assert [item.key for page in pages for item in page.items] == keys
            assert max(len(page.items) for page in pages) == 10
            assert client.ranges == (1 if has_streams else 12)

            overtaken = read_pages(store, PREFIX, 10)
            await anext(overtaken)
            await client.compact((await client.put(b"a", b"")).header.revision)
            with pytest.raises(Compacted):
                await anext(overtaken)

    with members.serving(kind, tmp_path) as url:
        asyncio.run(test(url, members.version(url) >= (3, 7)))
