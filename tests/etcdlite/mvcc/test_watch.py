"""The watch hub with a real store: the events for each watcher, and slow watchers."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdlite.mvcc.backend import Backend
from etcdlite.mvcc.store import Changes, Store
from etcdlite.mvcc.watch import Delivery, Outbox, Watcher, WatchHub
from etcdlite.pb import kv_pb2
from etcdlite.steps import Budget, without_pauses


class NoLeases:
    def attach(self, lease: int, key: bytes) -> None: ...

    def release(self, key: bytes) -> None: ...


class Harness:
    """A store, its hub, and the watchers of a test."""

    def __init__(self, folder: Path) -> None:
        self.hub = WatchHub()
        self.behind: list[bool] = []
        self.backend = Backend(folder / "db", map_bytes=1 << 26)
        self.store = Store(self.backend, NoLeases(), self._changed)
        self.woken = 0

    def _changed(self, changes: Changes) -> None:
        self.behind.append(without_pauses(self.hub.notify(self.store, changes, Budget())))

    def _wake(self) -> None:
        self.woken += 1

    def watch(
        self, key: bytes, end: bytes = b"", *, start: int = 0, limit: int = 100, **flags: bool
    ) -> Watcher:
        next_revision = start or self.store.revision + 1
        outbox = Outbox(self._wake, limit)
        watcher = Watcher(1, key, end, next_revision, outbox, **flags)
        self.hub.add(watcher, self.store.revision)
        return watcher

    def put(self, *keys: bytes) -> int:
        with self.store.write() as write:
            for key in keys:
                write.put(key, b"v%d" % write.main, 0)
        return self.store.revision

    def delete(self, key: bytes) -> None:
        with self.store.write() as write:
            found = write.find(key)
            assert found is not None
            write.delete(found)


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[Harness]:
    made = Harness(tmp_path)
    yield made
    made.backend.close()


def delivered(watcher: Watcher) -> list[tuple[int, list[str]]]:
    """Empty the outbox. Returns the revision and the events of each delivery, in short form."""
    found: list[tuple[int, list[str]]] = []
    while watcher.outbox.deliveries:
        delivery = watcher.outbox.deliveries.popleft()
        assert isinstance(delivery, Delivery)
        events = [kv_pb2.Event.FromString(event) for event in delivery.events]
        found.append((delivery.revision, [_short(event) for event in events]))
    return found


def _short(event: kv_pb2.Event) -> str:
    mark = "-" if event.type == kv_pb2.Event.DELETE else "+"
    before = f" was {event.prev_kv.value.decode()}" if event.HasField("prev_kv") else ""
    return f"{mark}{event.kv.key.decode()}{before}"


def test_keys_ranges_and_filters(harness: Harness) -> None:
    one = harness.watch(b"a")
    some = harness.watch(b"a", b"c", prev_kv=True)
    everything = harness.watch(b"\0", b"\0", no_put=True)
    harness.put(b"a", b"b", b"c")
    harness.put(b"a")
    harness.delete(b"b")
    harness.delete(b"c")
    assert delivered(one) == [(2, ["+a"]), (3, ["+a"])]
    assert delivered(some) == [(2, ["+a", "+b"]), (3, ["+a was v2"]), (4, ["-b was v2"])]
    assert delivered(everything) == [(4, ["-b"]), (5, ["-c"])]


def test_history_then_present(harness: Harness) -> None:
    for _ in range(5):
        harness.put(b"a")
    watcher = harness.watch(b"a", start=3)
    assert not watcher.synced
    harness.put(b"a")  # while it is behind
    assert without_pauses(harness.hub.catch_up(harness.store, Budget()))
    assert watcher.synced
    harness.put(b"a")
    assert [revision for revision, _ in delivered(watcher)] == [3, 4, 5, 6, 7, 8]
    assert not without_pauses(harness.hub.catch_up(harness.store, Budget()))


def test_a_watch_of_the_future_waits_for_its_revision(harness: Harness) -> None:
    watcher = harness.watch(b"a", start=4)
    for _ in range(4):
        harness.put(b"a")
    assert [revision for revision, _ in delivered(watcher)] == [4, 5]


def test_a_slow_watcher_falls_behind_and_misses_nothing(harness: Harness) -> None:
    slow, quick = harness.watch(b"a", b"z", limit=3), harness.watch(b"a", b"z")
    for _ in range(10):
        harness.put(b"a", b"b")
    assert harness.hub.count == (1, 1)
    assert harness.behind == [False] * 3 + [True] + [False] * 6
    assert not without_pauses(harness.hub.catch_up(harness.store, Budget())), "a full outbox is left alone"
    seen = delivered(slow)
    assert len(seen) == 3
    assert without_pauses(harness.hub.catch_up(harness.store, Budget()))
    seen += delivered(slow)
    assert seen == delivered(quick)
    assert [revision for revision, _ in seen] == list(range(2, 12))


def test_behind_a_compaction(harness: Harness) -> None:
    slow = harness.watch(b"a", limit=1)
    for _ in range(5):
        harness.put(b"a")
    harness.store.compact(5)
    delivered(slow)
    without_pauses(harness.hub.catch_up(harness.store, Budget()))
    [last] = slow.outbox.deliveries
    assert isinstance(last, Delivery)
    assert last.compacted == 5
    assert harness.hub.count == (0, 0)
    harness.hub.remove(slow)  # the stream closes later; nothing happens


def test_a_delete_at_the_compacted_revision_is_still_seen(harness: Harness) -> None:
    harness.put(b"a")
    harness.delete(b"a")
    harness.store.compact(3)
    while harness.store.compact_some(10):
        pass
    watcher = harness.watch(b"a", start=3)
    without_pauses(harness.hub.catch_up(harness.store, Budget()))
    assert delivered(watcher) == [(3, ["-a"])]


def test_after_an_installed_snapshot(harness: Harness) -> None:
    """Watchers that were up to date get the changes of the snapshot from the history."""
    watcher = harness.watch(b"a")
    harness.put(b"a")
    seen = harness.store.revision
    for _ in range(3):
        harness.store._on_changes = lambda changes: None
        harness.put(b"a")
    harness.hub.restart(seen)
    without_pauses(harness.hub.catch_up(harness.store, Budget()))
    assert [revision for revision, _ in delivered(watcher)] == [2, 3, 4, 5]


def test_a_watch_from_the_future_is_not_notified_of_the_past_after_a_snapshot(harness: Harness) -> None:
    """A member that is behind installs a snapshot.

    A watch from a later revision must not get earlier events.
    """
    watcher = harness.watch(b"a", start=5)
    harness.hub.restart(harness.store.revision)
    without_pauses(harness.hub.catch_up(harness.store, Budget()))
    for _ in range(5):
        harness.put(b"a")
    without_pauses(harness.hub.catch_up(harness.store, Budget()))
    assert [revision for revision, _ in delivered(watcher)] == [5, 6]


def test_progress_is_for_the_quiet(harness: Harness) -> None:
    requested, silent = harness.watch(b"a", progress_notify=True), harness.watch(b"a")
    harness.put(b"b")
    harness.hub.notify_progress(harness.store.revision)
    assert delivered(requested) == [(2, [])]
    assert delivered(silent) == []
    harness.put(b"a")
    harness.hub.notify_progress(harness.store.revision)
    assert delivered(requested) == [(3, ["+a"])], "an event is news enough for this interval"
    harness.hub.notify_progress(harness.store.revision)
    assert delivered(requested) == [(3, [])]


def test_an_event_is_encoded_once_for_all(harness: Harness) -> None:
    watchers = [harness.watch(b"a", b"b", prev_kv=True) for _ in range(3)]
    harness.put(b"a")
    first, *others = (watcher.outbox.deliveries[0] for watcher in watchers)
    assert isinstance(first, Delivery)
    assert all(isinstance(each, Delivery) and each.events[0] is first.events[0] for each in others)


def test_catching_up_takes_as_many_steps_as_it_needs(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdlite.mvcc.watch.CATCH_UP", 1)
    for key in (b"a", b"other", b"a"):
        harness.put(key)
    watcher = harness.watch(b"a", start=2)
    assert [without_pauses(harness.hub.catch_up(harness.store, Budget())) for _ in range(4)] == [
        True,
        True,
        True,
        False,
    ]
    assert ([each.revision for each in watcher.outbox.deliveries], harness.woken) == ([2, 4], 1)


def test_a_watcher_of_an_empty_history_gets_the_next_change(harness: Harness) -> None:
    watcher = harness.watch(b"a", start=1)
    without_pauses(harness.hub.catch_up(harness.store, Budget()))
    assert [harness.put(b"a")] == [each.revision for each in watcher.outbox.deliveries]


@pytest.mark.parametrize(
    ("start", "quiet", "counts"), [(2, True, [1, 1]), (3, True, [0, 0]), (2, False, [0, 1])]
)
def test_progress_at_revision_one(harness: Harness, start: int, quiet: bool, counts: list[int]) -> None:
    watcher = harness.watch(b"a", start=start, progress_notify=True, quiet=quiet)
    for count in counts:
        harness.hub.notify_progress(1)
        assert len(watcher.outbox.deliveries) == count
