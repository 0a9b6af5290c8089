"""Storage without a server: scripted responses of etcd, and the watch cache one revision at a time."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from apiserver import encryptionconfig
from apiserver.kinds import SCHEME
from apiserver.registry.storageerrors import as_status
from apiserver.storage import cacher, continuation, etcd, transform
from apiserver.storage import interface as storage
from apiserver.storage.converter import CacheConverter, Item
from apiserver.storage.entries import make_entry_or_log
from apiserver.storage.watchcache import NODE, Derived, Entry, Follower, ResourceCache
from etcdlite import client as wire
from tests.apiserver.storage.memory import MemoryStore

KEY, LOST, DOWN = "/registry/a", wire.OutcomeUnknown("lost"), wire.EtcdError("down")
CONFIGMAPS = SCHEME.resource("", "v1", "configmaps")


def kv(value: bytes, revision: int, key: str = KEY) -> Any:
    return etcd.kv_pb2.KeyValue(key=key.encode(), value=value, mod_revision=revision)


def holds(*kvs: Any) -> Any:
    """The response to a read, or to a swap that failed, at revision 9."""
    return Mock(
        succeeded=False, header=Mock(revision=9), kvs=kvs, responses=[Mock(response_range=Mock(kvs=kvs))]
    )


def store_on(client: Any, clock: Callable[[], float] = float) -> etcd.EtcdStore:
    return etcd.EtcdStore(client, lambda key: transform.PLAIN, clock=clock)


@pytest.mark.parametrize(
    ("value", "response", "expected"),
    [
        (b"ours", holds(kv(b"ours", 6)), storage.RevisionMismatch),
        (b"ours", LOST, storage.WriteOutcomeUnknown),
        (None, holds(), storage.RevisionMismatch),
        (None, LOST, storage.WriteOutcomeUnknown),
        (None, DOWN, storage.Unavailable),
    ],
)
def test_a_failed_swap_from_revision_5(value: bytes, response: Any, expected: Any) -> None:
    swap = AsyncMock(side_effect=[response])
    store = store_on(SimpleNamespace(swap=swap))
    with pytest.raises(expected):
        asyncio.run(store.update(KEY, value, 5) if value else store.delete(KEY, 5))
    swap.assert_called_once_with(KEY.encode(), 5, value, lease=0, timeout=etcd.WRITE_SECONDS, or_read=True)


@pytest.mark.parametrize(
    ("ttl", "later", "granted"), [(299, 0, [299, 299]), (300, 60, [360]), (300, 61, [360, 360])]
)
def test_keys_with_a_long_life_share_a_lease_for_a_minute(ttl: int, later: int, granted: list[int]) -> None:
    store = store_on(client := AsyncMock(), lambda: client.swap.call_count * later)
    for _ in range(2):
        asyncio.run(store.create(KEY, b"", ttl=ttl))
    assert [each.args[0] for each in client.lease_grant.call_args_list] == granted


def test_a_refusal_of_etcd_is_a_500_with_its_words() -> None:
    text = "etcdserver: mvcc: database space exceeded"
    store = store_on(Mock(swap=AsyncMock(side_effect=wire.RequestFailed(Mock(), text))))
    with pytest.raises(storage.Refused) as refused:
        asyncio.run(store.create(KEY, b""))
    error = as_status(refused.value)
    assert (error.code, error.message, error.headers) == (500, text, {})


def test_a_shared_lease_that_etcd_has_lost_is_replaced_once() -> None:
    store = store_on(client := AsyncMock())
    written, lost = Mock(header=Mock(revision=9)), wire.LeaseNotFound(Mock(), "not found")
    client.lease_grant.side_effect = [Mock(ID=number) for number in (1, 2, 3)]
    client.swap.side_effect = [written, lost, written, lost, lost]
    for _ in range(2):
        asyncio.run(store.create(KEY, b"", ttl=3600))
    with pytest.raises(storage.StorageError):
        asyncio.run(store.create(KEY, b"", ttl=3600))
    assert [each.kwargs["lease"] for each in client.swap.call_args_list] == [1, 1, 2, 2, 3]


@pytest.mark.parametrize(("kvs", "current"), [([], False), ([kv(b"", 5)], True), ([kv(b"", 6)], False)])
def test_reads_of_revision_5(kvs: list[Any], current: bool) -> None:
    (response := holds(*kvs)).count = len(kvs)
    store = store_on(client := Mock(range=AsyncMock(return_value=response)))
    assert asyncio.run(store.value_if_current(KEY, 5)) == (b"" if current else None)
    assert [asyncio.run(store.list("/a/", revision=each)).revision for each in (5, 0)] == [5, 9]
    assert client.range.call_args.args == (b"/a/", b"/a0")


def test_a_watch_that_moves_goes_on_after_its_last_event() -> None:
    async def batches(start: int) -> AsyncIterator[Any]:
        yield Mock(compacted=0, events=[])
        yield Mock(compacted=0, events=[etcd.kv_pb2.Event(kv=kv(b"secret", start, "/other"))])
        if start == 5:
            raise wire.WatchMoved("moved")

    async def seen() -> list[Any]:
        client = Mock(
            watch=lambda *_, start_revision, prev_kv: contextlib.nullcontext(batches(start_revision))
        )
        return [change async for batch in store_on(client).watch(5) for change in batch.changes]

    assert asyncio.run(seen()) == [storage.Change("", None, revision) for revision in (5, 6)]


@pytest.mark.parametrize(
    "wrong",
    [
        {"v": "v2"},
        *({"rv": each} for each in ("1", 0, -2)),
        *({"start": each} for each in (1, "", "/a", "a/..")),
    ],
)
def test_continue_tokens(wrong: Object) -> None:
    def decode(**fields: Any) -> continuation.Continuation:
        body = {"v": continuation.VERSION, "rv": 1, "start": "a", **fields}
        return continuation.decode(base64.urlsafe_b64encode(json.dumps(body).encode()).decode())

    assert (decode().revision, decode(rv=-1).revision) == (1, -1)
    with pytest.raises(errors.StatusError, match="continue key is not valid"):
        decode(**wrong)


def test_the_nearest_pattern_chooses_the_encryption() -> None:
    table = transform.Transformers({name: name for name in ("jobs.batch", "*.batch", "*.*")})
    assert list(map(table.of, ("jobs.batch", "cronjobs.batch", "pods"))) == ["jobs.batch", "*.batch", "*.*"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[]", "kind must be"),
        ("kind: Pod", "kind must be"),
        ("{kind: EncryptionConfig, apiVersion: v1, resources: [{}]}", "one provider"),
    ],
)
def test_files_that_configure_no_encryption(text: str, message: str, tmp_path: Path) -> None:
    (path := tmp_path / "file").write_text(text)
    with pytest.raises(encryptionconfig.ConfigurationError, match=message):
        encryptionconfig.load(str(path))


def entry(key: str, node: str = "") -> Entry:
    return Entry(key, "", key, 1, b"{", b"}", {}, {NODE: node})


@pytest.mark.parametrize(
    ("prefix", "start", "keys"), [("a/", "", "a/1 a/2"), ("a/", "a/2", "a/2"), ("", "a/2", "a/2 a0")]
)
def test_a_scan_keeps_to_its_range(prefix: str, start: str, keys: str) -> None:
    (cache := ResourceCache()).reset({key: entry(key, "n") for key in ("a/1", "a/2", "a/3", "a0")}, 1)
    cache.apply("a/3", 2, None)
    for found in (cache.scan(prefix, start), cache.scan_node("n", prefix, start)):
        assert " ".join(each.key for each in found) == keys


def test_a_follower_sees_each_change_and_each_reset() -> None:
    follower = Follower(cache := ResourceCache(capacity=1))
    derived = Derived(cache, lambda each: each.key)
    cache.reset({"old": entry("old")}, 1)
    assert (follower.take_new_events(), derived.update()) == (None, {"old"})
    for revision, new in ((2, entry("a")), (3, None)):
        cache.apply("a", revision, new)
        assert follower.is_behind and len(follower.take_new_events()) == 1 and not follower.is_behind
        assert (derived.update(), "a" in derived.values, cache.floor) == ({"a"}, bool(new), 1)
    cache.mark_unreadable("a", "")
    assert follower.is_behind and follower.take_new_events() is None


def value(name: str, version: str = "v1") -> bytes:
    return json.dumps({"kind": "ConfigMap", "metadata": {"name": name}, "apiVersion": version}).encode()


async def settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


def beside(service: Any, test: Any) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(service.run())
            await test(group)
            task.cancel()

    asyncio.run(main())


@pytest.mark.parametrize("late", [False, True])
def test_a_cache_reads_all_pages_and_then_each_change_once(
    late: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cacher, "PAGE", 1)
    caches = cacher.Cacher(store := MemoryStore(), [] if late else [CONFIGMAPS])

    async def test(group: asyncio.TaskGroup) -> None:
        await store.create("/registry/configmaps", b"no object")
        await store.create("/registry/configmaps/n/a", value("a"))
        assert await caches.wait_for(0, 60) and caches.revision == 3
        await store.create("/registry/configmaps/n/b", value("b"))
        cache = await caches.load(CONFIGMAPS) if late else caches.of(CONFIGMAPS)
        caches.drop(CONFIGMAPS, await caches.load(CONFIGMAPS))
        waiting = group.create_task(caches.wait_for(6, 60))
        await store.create("/intruder/configmaps/n/x", value("x"))
        await settle()
        assert not waiting.done()
        await store.create("/registry/configmaps/n/c", value("c"))
        assert await waiting and await caches.wait_for(6, 0)
        assert ([each.name for each in cache.scan()], caches.count_unreadable()) == (["a", "b", "c"], {})
        assert [each.revision for each in cache.events_since(0)] == ([6] if late else [4, 6])
        assert cache.get("n/c").rest.startswith(b'"metadata"')

    beside(caches, test)


def test_a_kind_without_a_cache_is_not_found() -> None:
    with pytest.raises(errors.StatusError, match="could not find"):
        cacher.Cacher(MemoryStore(), []).of(CONFIGMAPS)


def test_changes_wait_in_order_behind_a_conversion() -> None:
    hook, cache = AsyncMock(side_effect=errors.internal_error("down")), ResourceCache()
    converter = CacheConverter(CONFIGMAPS, Mock(convert=hook), cache, make_entry_or_log)
    nameless = b'{"apiVersion": "v1", "metadata": {}}'

    async def test(_: asyncio.TaskGroup) -> None:
        converter.reset([Item("a", value("a", "v0"), 1), Item("b", value("b"), 2), Item("c", nameless, 3)], 5)
        converter.change(Item("d", value("d"), 6))
        with pytest.raises(errors.StatusError, match="down"):
            await converter.wait(60)
        assert (converter.limit(9), len(hook.call_args.args[0])) == (4, 1)
        hook.side_effect = KeyError
        with pytest.raises(errors.StatusError, match="see the server's log"):
            await converter.wait(60)
        hook.side_effect = lambda objects, version: [each | {"apiVersion": version} for each in objects]
        await converter.wait(60)
        assert [event.revision for event in cache.events_since(0)] == [6]
        for each in (Item("a", None, 5), Item("a", nameless, 7), Item("b", None, 8)):
            converter.change(each)
        assert (converter.limit(9), list(cache.entries)) == (9, ["a", "d"])

    beside(converter, test)


def test_a_refused_state_is_skipped_once_it_is_deleted() -> None:
    hook, cache = AsyncMock(side_effect=errors.internal_error("refused")), ResourceCache()
    converter = CacheConverter(CONFIGMAPS, Mock(convert=hook), cache, make_entry_or_log)

    async def test(_: asyncio.TaskGroup) -> None:
        converter.reset([Item("a", value("a"), 1)], 1)
        converter.change(Item("bad", value("bad", "v0"), 2))
        converter.change(Item("c", value("c"), 3))
        with pytest.raises(errors.StatusError, match="refused"):
            await converter.wait(60)
        converter.change(Item("bad", None, 4))
        await converter.wait(60)
        assert list(cache.entries) == ["a", "c"]
        assert (cache.generation, cache.floor) == (2, 4)  # no watch goes on across the gap

    beside(converter, test)


@pytest.mark.parametrize("version", ["v0", "v1"])
def test_a_new_list_outdates_a_running_conversion(version: str) -> None:
    async def convert(objects: list[Object], _: str) -> list[Object]:
        if o.name(objects[0]) == "old":
            converter.reset([Item("new", value("new", version), 2)], 2)
        return objects

    async def test(_: asyncio.TaskGroup) -> None:
        converter.reset([Item("old", value("old", "v0"), 1)], 1)
        await converter.wait(60)
        assert list(cache.entries) == ["new"]

    converter = CacheConverter(CONFIGMAPS, Mock(convert=convert), cache := ResourceCache(), make_entry_or_log)
    beside(converter, test)


def test_a_webhook_may_convert_only_one_object_at_a_time() -> None:
    async def convert(objects: list[Object], _: str) -> list[Object]:
        if len(objects) > 1:
            raise errors.internal_error("too many")
        return objects

    async def test(_: asyncio.TaskGroup) -> None:
        converter.reset([Item(name, value(name, "v0"), 1) for name in "ab"], 1)
        await converter.wait(60)
        assert list(cache.entries) == ["a", "b"]

    converter = CacheConverter(CONFIGMAPS, Mock(convert=convert), cache := ResourceCache(), make_entry_or_log)
    beside(converter, test)
