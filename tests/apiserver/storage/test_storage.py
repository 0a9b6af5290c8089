"""One suite of storage tests for the backend in memory, etcd and etcdlite; and encryption at rest."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import gc
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any
from unittest.mock import AsyncMock

import pytest

from apiserver import encryptionconfig
from apiserver.storage import transform
from apiserver.storage.compactor import compact_forever
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import (
    Batch,
    Compacted,
    FutureRevision,
    KeyExists,
    RevisionMismatch,
    Store,
    Undecodable,
    WriteOutcomeUnknown,
)
from apiserver.storage.watchcache import Entry, ResourceCache
from etcdlite.client import EtcdClient, OutcomeUnknown
from tests.apiserver.harness import harness
from tests.apiserver.storage.memory import MemoryStore
from tests.etcdlite.server import members
from tests.support.needs import require

pytestmark = pytest.mark.medium

Test = Callable[[Store], Awaitable[None]]
Runner = Callable[[Test], None]
KEY = "/registry/configmaps/default/a"
SECRET = base64.b64encode(bytes(range(32))).decode()


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    require("etcd")
    with members.serving("etcd", tmp_path_factory.mktemp("etcd")) as url:
        yield url


@pytest.fixture(scope="module")
def etcdlite(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with members.serving("etcdlite", tmp_path_factory.mktemp("etcdlite")) as url:
        yield url


@pytest.fixture(params=["memory", "etcd", "etcdlite"])
def on(request: pytest.FixtureRequest) -> Runner:
    """Run a test with an unused key prefix of one of the stores."""
    url = request.getfixturevalue(request.param) if request.param != "memory" else ""

    @contextlib.asynccontextmanager
    async def opened() -> AsyncIterator[Store]:
        if not url:
            yield MemoryStore()
            return
        async with EtcdClient([url], timeout=15) as client:
            await client.delete(b"/registry/", b"/registry0")
            yield EtcdStore(client, lambda key: transform.PLAIN)

    def runner(test: Test) -> None:
        async def main() -> None:
            async with opened() as store:
                await test(store)

        asyncio.run(main())

    return runner


def test_compare_and_swap(on: Runner) -> None:
    async def test(store: Store) -> None:
        made = await store.create(KEY, b"1")
        with pytest.raises(KeyExists):
            await store.create(KEY, b"2")
        changed = await store.update(KEY, b"2", made.revision)
        assert changed.revision > made.revision
        with pytest.raises(RevisionMismatch) as lost:
            await store.update(KEY, b"3", made.revision)
        assert lost.value.current is not None and lost.value.current.value == b"2"
        with pytest.raises(RevisionMismatch):
            await store.delete(KEY, made.revision)
        gone = await store.delete(KEY, changed.revision)
        assert gone > changed.revision and (await store.get(KEY))[0] is None
        with pytest.raises(RevisionMismatch) as lost:
            await store.update(KEY, b"4", changed.revision)
        assert lost.value.current is None
        assert await store.current_revision() == gone

    on(test)


@pytest.mark.parametrize("kind", ["etcd", "etcdlite"])
@pytest.mark.parametrize("verb", ["create", "update", "delete"])
@pytest.mark.parametrize("others", ["", "put", "delete", "delete put"])
def test_a_write_whose_response_is_lost_is_not_repeated(
    request: pytest.FixtureRequest, kind: str, verb: str, others: str
) -> None:
    """Whatever others write meanwhile stays. Above all, an object that they delete does not return."""
    key = KEY.encode()

    class Losing(EtcdClient):
        revision_after_loss = 0

        async def swap(self, *arguments: Any, **options: Any) -> Any:
            response = await super().swap(*arguments, **options)
            if self.revision_after_loss:
                return response
            for step in others.split():
                await (self.put(key, b"theirs") if step == "put" else self.delete(key))
            self.revision_after_loss = (await self.range(key)).header.revision
            raise OutcomeUnknown("the connection broke")

    async def write(client: Losing, store: Store) -> object:
        await client.delete(key)
        if verb == "create":
            return await store.create(KEY, b"ours")
        first = (await client.put(key, b"first")).header.revision
        return await (store.update(KEY, b"ours", first) if verb == "update" else store.delete(KEY, first))

    async def main(url: str) -> None:
        async with Losing([url], timeout=15) as client:
            store = EtcdStore(client, lambda key: transform.PLAIN)
            with pytest.raises(WriteOutcomeUnknown):
                await write(client, store)
            assert await store.current_revision() == client.revision_after_loss

    asyncio.run(main(request.getfixturevalue(kind)))


def _mismatches() -> int:
    """The errors in memory."""
    return sum(isinstance(each, RevisionMismatch) for each in gc.get_objects())


def test_a_lost_swap_leaves_memory_at_once(on: Runner) -> None:
    async def test(store: Store) -> None:
        made = await store.create(KEY, b"1")
        gc.collect()
        gc.disable()
        before = _mismatches()
        try:
            for _ in range(5):
                with contextlib.suppress(RevisionMismatch):
                    await store.update(KEY, b"2", made.revision - 1)
                with contextlib.suppress(RevisionMismatch):
                    await store.delete(KEY, made.revision - 1)
                with contextlib.suppress(KeyExists):
                    await store.create(KEY, b"2")
            assert _mismatches() == before
        finally:
            gc.enable()

    on(test)


def test_lists_page_in_order_and_at_a_revision(on: Runner) -> None:
    async def test(store: Store) -> None:
        prefix = "/registry/things/"
        for name in "cab":
            await store.create(prefix + name, name.encode())
        page = await store.list(prefix, limit=2)
        assert [item.key[-1] for item in page.items] == ["a", "b"] and page.more and page.count == 3
        await store.create(prefix + "bb", b"late")
        rest = await store.list(prefix, start=prefix + "b\0", limit=2, revision=page.revision)
        assert [item.key[-1] for item in rest.items] == ["c"] and not rest.more
        with pytest.raises(FutureRevision):
            await store.list(prefix, revision=page.revision + 1000)

    on(test)


def test_watch_delivers_every_change_once_and_in_order(on: Runner) -> None:
    async def test(store: Store) -> None:
        start = await store.current_revision() + 1
        made = await store.create(KEY, b"1")
        changed = await store.update(KEY, b"2", made.revision)
        await store.delete(KEY, changed.revision)
        seen: list[tuple[bytes | None, int]] = []
        stream = store.watch(start)
        async with asyncio.timeout(10):
            assert await anext(stream) == Batch(start - 1)
            async for batch in stream:
                seen += [(change.value, change.revision) for change in batch.changes if change.key == KEY]
                assert isinstance(batch, Batch) and batch.revision >= batch.changes[-1].revision
                if len(seen) == 3:
                    break
        await stream.aclose()
        assert [value for value, _ in seen] == [b"1", b"2", None]
        assert [revision for _, revision in seen] == sorted({revision for _, revision in seen})

    on(test)


def test_compacted_history_is_reported(on: Runner) -> None:
    async def test(store: Store) -> None:
        made = await store.create(KEY, b"1")
        await store.update(KEY, b"2", made.revision)
        last = await store.create("/registry/x/y", b"3")
        done = store.compact(last.revision)  # type: ignore[attr-defined]
        if done is not None:
            await done
        with pytest.raises(Compacted):
            await store.list("/registry/", revision=made.revision)
        with pytest.raises(Compacted):
            async for _ in store.watch(made.revision):
                pass

    on(test)


def test_concurrent_swaps_lose_nothing(on: Runner) -> None:
    async def test(store: Store) -> None:
        await store.create(KEY, b"0")

        async def add_one() -> None:
            while True:
                stored, _ = await store.get(KEY)
                assert stored is not None
                with contextlib.suppress(RevisionMismatch):
                    await store.update(KEY, str(int(stored.value) + 1).encode(), stored.revision)
                    return

        async with asyncio.TaskGroup() as tasks:
            for _ in range(20):
                tasks.create_task(add_one())
        stored, _ = await store.get(KEY)
        assert stored is not None and stored.value == b"20"

    on(test)


def test_two_servers_take_turns_at_compaction(etcd: str) -> None:
    async def main() -> None:
        async with EtcdClient([etcd], timeout=15) as client:
            store = EtcdStore(client, lambda key: transform.PLAIN)
            turn, _ = await store.claim_compaction_turn(0)
            mine, _ = await store.claim_compaction_turn(turn)
            theirs, _ = await store.claim_compaction_turn(turn)
            assert mine == turn + 1 and theirs == mine

    asyncio.run(main())


def test_caches_forget_at_the_pace_of_compaction() -> None:
    """Also on a server that another one is always ahead of."""

    class Shared:
        """A backend that grows by ten revisions each turn. `wins` lists who compacts."""

        def __init__(self, *wins: bool) -> None:
            self.wins, self.revision, self.compacted = list(wins), 0, list[int]()

        async def claim_compaction_turn(self, seen_turn: int) -> tuple[int, int]:
            if not self.wins:
                raise asyncio.CancelledError
            self.revision += 10
            return seen_turn + (1 if self.wins.pop(0) else 2), self.revision

        async def compact(self, revision: int) -> None:
            self.compacted.append(revision)

    async def turns(store: Shared) -> list[int]:
        forgotten: list[int] = []
        with contextlib.suppress(asyncio.CancelledError):
            await compact_forever(store, 0, forgotten.append)
        return forgotten

    winner, loser = Shared(True, True, True), Shared(False, False, False)
    assert asyncio.run(turns(winner)) == asyncio.run(turns(loser)) == [0, 10, 20]
    assert (winner.compacted, loser.compacted) == ([10, 20], [])


def test_compaction_skips_a_revision_that_a_restore_has_lost() -> None:
    store = AsyncMock()
    store.claim_compaction_turn.side_effect = [(1, 90), (2, 40), (3, 50), asyncio.CancelledError]
    forgotten: list[int] = []
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(compact_forever(store, 0, forgotten.append))
    assert forgotten == [0, 0, 40]
    store.compact.assert_awaited_once_with(40)


def configuration(
    *providers: dict[str, object], resources: tuple[str, ...] = ("secrets",)
) -> transform.Transformers:
    return encryptionconfig.from_configuration(
        {"resources": [{"resources": list(resources), "providers": list(providers)}]}
    )


def provider(kind: str, name: str = "k1", secret: str = SECRET) -> dict[str, object]:
    return {kind: {"keys": [{"name": name, "secret": secret}]}}


@pytest.mark.parametrize("kind", ["aescbc", "aesgcm", "secretbox"])
def test_values_are_sealed_under_the_named_key(kind: str) -> None:
    sealing = configuration(provider(kind), {"identity": {}}).of("secrets")
    sealed = sealing.to_storage(KEY, b"plain")
    assert sealed.startswith(f"k8s:enc:{kind}:v1:k1:".encode()) and b"plain" not in sealed
    assert sealing.from_storage(KEY, sealed) == b"plain" and sealing.from_storage(KEY, b"{}") == b"{}"
    assert sealing.to_storage(KEY, b"plain") != sealed
    other = configuration(provider(kind, "k2")).of("secrets")
    with pytest.raises(Undecodable):
        other.from_storage(KEY, sealed)
    with pytest.raises(Undecodable):
        other.from_storage(KEY, b"{}")
    rotated = configuration(provider(kind, "k2"), provider(kind)).of("secrets")
    assert rotated.from_storage(KEY, sealed) == b"plain" and b":k2:" in rotated.to_storage(KEY, b"x")
    assert rotated.is_stale(KEY, sealed) and not rotated.is_stale(KEY, rotated.to_storage(KEY, b"x"))
    assert sealing.is_stale(KEY, b"{}") and not sealing.is_stale(KEY, sealed)
    left = configuration({"identity": {}}, provider(kind)).of("secrets")
    assert left.is_stale(KEY, sealed) and not left.is_stale(KEY, b"{}")


def test_an_update_that_changes_nothing_rewrites_what_an_older_key_wrote(etcd: str) -> None:
    """This is how Secrets are encrypted again with a new key: `kubectl get secrets -o json | kubectl replace
    -f -`.
    """

    async def main() -> None:
        async with EtcdClient([etcd], timeout=15) as client:
            sealing = [
                configuration(provider("secretbox", "k1")).of("secrets"),
                configuration(provider("secretbox", "k2"), provider("secretbox", "k1")).of("secrets"),
            ]
            at = 0
            store = EtcdStore(client, lambda key: sealing[at] if "/secrets/" in key else transform.PLAIN)
            async with harness(store=store) as api:
                secrets = "/api/v1/namespaces/default/secrets"
                made = await api.ok("POST", secrets, {"metadata": {"name": "s"}, "data": {"a": "Yg=="}})
                same = await api.ok("PUT", f"{secrets}/s", made)
                assert same["metadata"]["resourceVersion"] == made["metadata"]["resourceVersion"]
                at = 1
                again = await api.ok("PUT", f"{secrets}/s", made)
                assert again["metadata"]["resourceVersion"] != made["metadata"]["resourceVersion"]
                raw = await client.range(b"/registry/secrets/default/s")
                assert raw.kvs[0].value.startswith(b"k8s:enc:secretbox:v1:k2:")

    asyncio.run(main())


@pytest.mark.parametrize(("prefix", "start"), [("/one/", "/one"), ("two/registry", "/two/registry")])
def test_a_store_with_a_prefix_sees_only_its_own_keys(etcd: str, prefix: str, start: str) -> None:
    async def main() -> None:
        async with EtcdClient([etcd], timeout=15) as client:
            sealing = configuration(provider("aesgcm")).of("secrets")
            store = EtcdStore(client, lambda key: sealing, prefix=prefix)
            made = await store.create(KEY, b"ours")
            await client.put(KEY.encode(), b"of another cluster")
            await client.delete(KEY.encode())
            assert (await store.list("/registry/")).items == [made]
            async with contextlib.aclosing(store.watch(made.revision)) as batches:
                keys: list[str] = []
                while len(keys) < 3:
                    keys += [change.key for change in (await anext(batches)).changes]
            assert keys == [KEY, "", ""]
            # As upstream, the encryption authenticates the key that etcd has.
            etcd_key = f"{start}/configmaps/default/a"
            (pair,) = (await client.range(etcd_key.encode())).kvs
            assert sealing.from_storage(etcd_key, pair.value) == b"ours"

    asyncio.run(main())


def test_gcm_values_cannot_be_moved_to_another_key() -> None:
    sealing = configuration(provider("aesgcm")).of("secrets")
    with pytest.raises(Undecodable):
        sealing.from_storage("/registry/secrets/x/other", sealing.to_storage(KEY, b"plain"))


@pytest.mark.parametrize(
    "wrong",
    [
        {"kms": {}},
        {"secretbox": {}},
        provider("secretbox", secret="AAAAAAAAAAAAAAAAAAAAAA=="),
        {"aescbc": {"keys": []}},
        provider("aescbc", secret="eA=="),
        provider("aescbc", secret="!"),
    ],
)
def test_configurations_are_refused_by_name(wrong: dict[str, object]) -> None:
    with pytest.raises(encryptionconfig.ConfigurationError, match=r"resources\[0\]\.providers\[0\]"):
        configuration(wrong)
    assert configuration(provider("aescbc")).of("configmaps") is transform.PLAIN
    assert configuration(provider("aescbc"), resources=("*.*",)).of("deployments.apps") is not transform.PLAIN


def entry(key: str, revision: int) -> Entry:
    return Entry(key, "", key, revision, b"{", b'"metadata":{}}', {}, {})


def test_the_window_of_a_watch_cache_slides_and_reports_it() -> None:
    cache = ResourceCache(capacity=4)
    cache.reset({"a": entry("a", 10)}, 10)
    position = cache.position_after(10)
    for revision in range(11, 30):
        cache.apply("a", revision, entry("a", revision))
    assert cache.events_since(position) is None and cache.floor > 10
    after = cache.events_since(cache.position_after(cache.floor))
    assert after is not None and [event.revision for event in after] == list(range(cache.floor + 1, 30))
    assert cache.events_since(cache.end_position) == [] and cache.latest == 29


def test_a_watch_cache_forgets_old_events() -> None:
    cache = ResourceCache()
    cache.reset({}, 10)
    for revision in (11, 13, 15):
        cache.apply("a", revision, entry("a", revision))
    slow = cache.position_after(11)
    cache.forget_events_up_to(9)
    assert cache.floor == 10 and len(cache.events_since(cache.position_after(10)) or ()) == 3
    cache.forget_events_up_to(14)
    assert cache.floor == 13 and cache.events_since(slow) is None and cache.get("a") == entry("a", 15)
    cache.forget_events_up_to(100)
    assert cache.floor == 15, "a watch may still start from the newest event"
    assert cache.events_since(cache.end_position) == [] and cache.position_after(15) == cache.end_position


def test_a_deletion_shows_the_last_state_with_its_own_revision() -> None:
    cache = ResourceCache()
    cache.apply("a", 5, entry("a", 5))
    gone = cache.apply("a", 6, None)
    assert gone is not None and gone.object_for("DELETED") == {"metadata": {"resourceVersion": "6"}}
    assert cache.apply("a", 7, None) is None
