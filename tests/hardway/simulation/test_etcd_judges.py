"""The judges' clients of etcd find wrong events, members that differ, and leases that end at a wrong time."""

from __future__ import annotations

import asyncio
import copy
from collections import Counter

import pytest

from componentbase import tasks, virtualtime
from etcdlite.pb.kv_pb2 import Event, KeyValue
from hardway.simulation.commits import PREFIX
from hardway.simulation.judges.etcdclients import EtcdClients
from tests.hardway.fakeetcd import Member, Store

OLD, NEW = PREFIX + b"old", PREFIX + b"new"


class Bench:
    def __init__(self):
        self.store = Store()
        self.store.write({OLD: b"1"})
        self.first, self.second = Member(self.store), Member(self.store)
        self.clients = EtcdClients({"first": self.first, "second": self.second}, self)
        self.found, self.judged = [], Counter()

    def report(self, violation):
        self.found.append(f"{violation.daemon}: {violation.what}")

    def count(self, rule):
        self.judged[rule] += 1

    def play(self, *steps, beside=None):
        """Each step is a pause in seconds, or a function. The watch has begun before the first."""

        async def story():
            for step in (0.5, *steps, 0.5):
                result = asyncio.sleep(step) if isinstance(step, int | float) else step()
                if result is not None:
                    await result

        virtualtime.run(
            tasks.until_one_returns(self.clients.follow(), story(), *([beside] if beside else []))
        )
        return self.found


@pytest.mark.parametrize(
    ("kind", "key", "version", "is_right"),
    [
        (Event.PUT, OLD, 2, True),
        (Event.PUT, OLD, 1, False),
        (Event.PUT, OLD, 3, False),
        (Event.PUT, NEW, 1, True),
        (Event.PUT, NEW, 2, False),
        (Event.DELETE, OLD, 0, True),
        (Event.DELETE, NEW, 0, False),
    ],
)
def test_an_event_must_follow_the_one_before(kind, key, version, is_right):
    bench = Bench()

    def send():
        bench.store.revision = 12
        bench.store.events.append(Event(type=kind, kv=KeyValue(key=key, mod_revision=12, version=version)))

    wrong = f"first/etcdlite: first sent a change of {key.decode()} at 12 that skips or repeats a change"
    assert bench.play(send) == ([] if is_right else [wrong])
    assert bench.judged == {"etcd watches": 1}


def test_a_silent_or_failed_member_hands_the_watch_to_the_next():
    bench = Bench()
    found = bench.play(
        lambda: bench.store.write({OLD: b"2"}), 4, lambda: setattr(bench.second, "is_down", True), 1
    )
    assert (found, bench.first.watched_from, bench.second.watched_from) == ([], [12, 13], [13])
    assert (bench.first.calls, bench.second.calls) == ({"range": 1}, {})


def test_after_a_compaction_the_next_member_is_listed():
    bench = Bench()

    def compact():
        bench.store.write({OLD: None})
        bench.store.write({NEW: b"1"})
        bench.store.compacted = 13

    assert bench.play(compact, 1, bench.clients.compare_members) == []
    assert (bench.second.watched_from, bench.judged) == ([14], {"etcd members": 2})


def test_a_member_that_differs_is_named_with_its_first_wrong_key():
    bench = Bench()
    bench.second.store = copy.deepcopy(bench.store)
    bench.second.store.write({OLD: b"other", NEW: b"other"})
    virtualtime.run(bench.clients.compare_members())
    assert (bench.found, bench.judged) == ([], {}), "nothing is listed yet"
    assert bench.play(bench.clients.compare_members) == [
        f"second/etcdlite: second differs from the watch in {NEW.decode()} at revision 11"
    ]


@pytest.mark.parametrize(
    ("is_calm", "is_down", "reads", "judged"),
    [(True, False, 0, 0), (False, False, 1, 1), (False, True, 5, 0)],
)
def test_a_member_is_read_after_faults_and_soon_again_if_it_fails(is_calm, is_down, reads, judged):
    bench = Bench()
    bench.second.is_down = is_down
    assert bench.play(beside=bench.clients.keep_reading("second", lambda: is_calm)) == []
    assert (bench.second.calls["range"], bench.judged["etcd reads"]) == (reads, judged)


@pytest.mark.parametrize(
    ("lasts", "is_calm", "problem"),
    [
        (5.0, True, ""),
        (8.0, True, ""),
        (2.0, True, "a key was deleted before its lease expired"),
        (11.0, True, "a key still exists after its lease has expired"),
        (11.0, False, ""),
    ],
)
def test_a_key_goes_with_its_lease(lasts, is_calm, problem):
    bench = Bench()
    bench.first.lease_lasts = lasts
    bench.second.is_down = True
    found = bench.play(17, beside=bench.clients.let_leases_expire(lambda: is_calm))
    assert set(found) == ({f"etcdlite: {problem}"} if problem else set())
    assert bench.judged["etcd leases"] == 1
