"""The state machine and the requests that wait for it, with a single member in memory."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from componentbase import virtualtime
from etcdlite.consensus import errors as consensus
from etcdlite.consensus.statemachine import Entry
from etcdlite.mvcc.errors import CorruptionAlarm, DatabaseFull, NoSpace, StoreError
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.pb.internal_pb2 import InternalRaftRequest, V2Request
from etcdlite.server import errors
from etcdlite.server.requests import RequestIds, Requests
from etcdlite.server.statemachine import Applied, EtcdStateMachine
from etcdlite.steps import without_pauses
from tests.etcdlite.server.fakes import FakeConsensus

Act = Callable[[Requests, EtcdStateMachine, FakeConsensus], Awaitable[None]]


@pytest.fixture
def flushes_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """A small batch does not wait half a minute for more changes."""
    monkeypatch.setattr("etcdlite.server.statemachine.RESTING_FLUSH_INTERVAL", 0)


def make(
    path: Path, outcomes: list[tuple[int, Applied]] | None = None, clock: Callable[[], float] = lambda: 0.0
) -> EtcdStateMachine:
    kept = [] if outcomes is None else outcomes
    return EtcdStateMachine(
        path / "db",
        quota_bytes=1 << 26,
        minimum_lease_ttl=2,
        on_applied=lambda id, outcome: kept.append((id, outcome)),
        monotonic=clock,
    )


def put(key: bytes, value: bytes = b"", lease: int = 0) -> InternalRaftRequest:
    return InternalRaftRequest(put=rpc.PutRequest(key=key, value=value, lease=lease))


def entries(*requests: InternalRaftRequest, start: int = 1) -> list[Entry]:
    return [Entry(start + n, 1, request.SerializeToString()) for n, request in enumerate(requests)]


def play(path: Path, act: Act) -> None:
    async def main() -> None:
        requests = Requests(timeout=600.0, max_request_bytes=10_000)
        state_machine = EtcdStateMachine(
            path / "db", quota_bytes=1 << 26, minimum_lease_ttl=2, on_applied=requests.resolve
        )
        fake = FakeConsensus(lambda committed: without_pauses(state_machine.apply(committed)))
        requests.bind(fake, started_ms=1)
        async with asyncio.TaskGroup() as tasks:
            flushing = tasks.create_task(state_machine.run())
            await act(requests, state_machine, fake)
            flushing.cancel()

    asyncio.run(main())


def renewal(lease: int) -> InternalRaftRequest:
    checkpoint = rpc.LeaseCheckpoint(ID=lease)
    return InternalRaftRequest(lease_checkpoint=rpc.LeaseCheckpointRequest(checkpoints=[checkpoint]))


def end(lease: int, renewed: int) -> InternalRaftRequest:
    """The proposal of a leader for a lease that has expired by its clock."""
    revoke = rpc.LeaseRevokeRequest(ID=lease)
    return InternalRaftRequest(lease_revoke=revoke, lease_renewed=renewed, internal=True)


def test_a_lease_that_was_renewed_after_its_revocation_was_proposed_lives(tmp_path: Path) -> None:
    """The leader decided before it had applied the renewal, so its decision does not count.

    All members must decide alike, also those that restarted in between.
    """
    state_machine = make(tmp_path)
    grant = InternalRaftRequest(lease_grant=rpc.LeaseGrantRequest(ID=5, TTL=60))
    without_pauses(state_machine.apply(entries(grant, put(b"k", lease=5), renewal(5), end(5, renewed=1))))
    assert state_machine.lessor.ids() == [5]
    state_machine._flush_now()
    state_machine.backend.close()
    again = make(tmp_path)
    without_pauses(again.apply(entries(end(5, renewed=1), start=5)))
    assert again.lessor.ids() == [5]
    without_pauses(again.apply(entries(end(5, renewed=3), start=6)))
    assert again.lessor.ids() == []
    assert again.store.view().find(b"k") is None
    again.backend.close()


@pytest.mark.usefixtures("flushes_at_once")
def test_a_full_disk_is_waited_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Applied entries are served while the disk is full. They are written when there is space again."""
    monkeypatch.setattr("etcdlite.server.statemachine.FULL_INTERVAL", 0)

    async def act(requests: Requests, state_machine: EtcdStateMachine, _fake: FakeConsensus) -> None:
        commit, refused = state_machine.backend.commit, asyncio.Event()
        loop = asyncio.get_running_loop()

        def full(*_: object) -> None:
            loop.call_soon_threadsafe(refused.set)
            raise DatabaseFull

        monkeypatch.setattr(state_machine.backend, "commit", full)
        await requests.submit(put(b"k", b"v"))
        await refused.wait()
        assert state_machine.store.view().find(b"k") is not None and state_machine.durable_index == 0
        monkeypatch.setattr(state_machine.backend, "commit", commit)
        await state_machine.flush()
        assert state_machine.durable_index == 1

    play(tmp_path, act)


FEW = entries(put(b"a"), put(b"b"))
MANY = entries(*(put(b"%d" % number) for number in range(64)))
V2_WRITE = InternalRaftRequest(v2=V2Request(method="PUT", path="/k"))


@pytest.mark.parametrize(
    ("log", "resting", "seconds"),
    [
        pytest.param(FEW, False, 30.25, id="few changes"),
        pytest.param(MANY[:-1], False, 30.25, id="the largest small batch"),
        pytest.param(MANY, False, 0.25, id="many changes"),
        pytest.param(entries(put(b"k", bytes(1 << 16))), False, 0.25, id="a large value"),
        pytest.param([*FEW, Entry(3, 1, b"")], False, 0.25, id="a change of members"),
        pytest.param(entries(V2_WRITE), False, 0.25, id="a v2 key"),
        pytest.param(MANY, True, 30.25, id="many changes at a resting follower"),
        pytest.param(entries(put(b"k", bytes(1 << 20))), True, 0, id="a resting follower's limit"),
    ],
)
def test_a_batch_waits_longer_for_its_flush_while_it_is_small(
    tmp_path: Path, log: list[Entry], resting: bool, seconds: float
) -> None:
    state_machine = make(tmp_path)
    state_machine.resting = resting

    async def scenario() -> float:
        loop = asyncio.get_running_loop()
        flushed: asyncio.Future[float] = loop.create_future()

        async def flush() -> None:
            flushed.set_result(loop.time())
            await asyncio.Event().wait()

        vars(state_machine).update(flush=flush)
        async with asyncio.TaskGroup() as tasks:
            flushing = tasks.create_task(state_machine._flush_forever())
            began = loop.time()
            without_pauses(state_machine.apply(log))
            waited = await flushed - began
            flushing.cancel()
        return waited

    assert virtualtime.run(scenario()) == pytest.approx(seconds)
    state_machine.backend.close()


def test_a_quota_below_zero_is_none(tmp_path: Path) -> None:
    state_machine = EtcdStateMachine(
        tmp_path / "db", quota_bytes=-1, minimum_lease_ttl=2, on_applied=lambda _id, _outcome: None
    )
    assert state_machine.has_space(100 << 30)
    state_machine.backend.close()


def test_applying_twice_changes_nothing(tmp_path: Path) -> None:
    """After a crash, the log is applied again from the flushed index on. Flushed entries are skipped."""
    state_machine = make(tmp_path)
    log = entries(*(put(b"k", b"%d" % n) for n in range(10)))
    without_pauses(state_machine.apply(log[:6]))
    state_machine._flush_now()
    without_pauses(state_machine.apply(log[6:]))
    state_machine.backend.close()  # a crash: four entries were never flushed
    again = make(tmp_path)
    assert (again.applied_index, again.durable_index, again.store.revision) == (6, 6, 7)
    without_pauses(again.apply(log))
    assert (again.applied_index, again.durable_index, again.store.revision) == (10, 6, 11)
    again.backend.close()


def test_members_agree_whatever_they_flushed(tmp_path: Path) -> None:
    """The same log gives the same bytes, whether it is applied at once or with a restart after each entry."""
    grant = InternalRaftRequest(lease_grant=rpc.LeaseGrantRequest(ID=5, TTL=60))
    log = entries(
        put(b"a", b"1"),
        grant,
        put(b"b", b"2", lease=5),
        InternalRaftRequest(delete_range=rpc.DeleteRangeRequest(key=b"a")),
        put(b"b", b"3", lease=9),  # refused: no such lease
        InternalRaftRequest(compaction=rpc.CompactionRequest(revision=3)),
        InternalRaftRequest(
            alarm=rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=1, alarm=rpc.NOSPACE)
        ),
        put(b"c"),  # refused: no space
        InternalRaftRequest(lease_revoke=rpc.LeaseRevokeRequest(ID=5)),
    )
    results = []
    for name, step in (("whole", len(log)), ("stepwise", 1)):
        folder = tmp_path / name
        folder.mkdir()
        outcomes: list[tuple[int, Applied]] = []
        for position in range(0, len(log), step):
            state_machine = make(folder, outcomes)
            without_pauses(state_machine.apply(log[position : position + step]))
            while state_machine.store.compact_some(1):
                pass
            state_machine._flush_now()
            state = (
                state_machine.backend.meta(),
                list(state_machine.backend.scan(0)),
                state_machine.alarms,
                state_machine.lessor.ids(),
            )
            state_machine.backend.close()
        messages = [(outcome.revision, outcome.body, type(outcome.error)) for _, outcome in outcomes]
        results.append((state, messages))
    assert results[0] == results[1]
    assert [kind.__name__ for _, _, kind in results[0][1]].count("NoneType") == len(log) - 2


def test_installing_a_snapshot(tmp_path: Path) -> None:
    (tmp_path / "from").mkdir()
    source = make(tmp_path / "from")
    grant = InternalRaftRequest(lease_grant=rpc.LeaseGrantRequest(ID=5, TTL=60))
    without_pauses(source.apply(entries(grant, *(put(b"k%d" % n, lease=5) for n in range(10)))))
    source._flush_now()
    snapshot = source.snapshot_reader()
    target = make(tmp_path)
    without_pauses(target.apply(entries(put(b"old"))))
    target.prepare_snapshot(snapshot.index, snapshot.term, snapshot.chunks)()
    assert (target.applied_index, target.durable_index, target.store.revision) == (11, 11, 11)
    assert len(target.lessor.get(5).keys) == 10
    assert target.store.view().find(b"old") is None
    source.backend.close()
    target.backend.close()


@pytest.mark.parametrize("work", ["flush", "defragment"])
def test_a_snapshot_replaces_what_is_being_written(
    tmp_path: Path, work: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The snapshot replaces all data.

    A flush or a copy that began earlier must not end up in the new database.
    """
    (tmp_path / "from").mkdir()
    source = make(tmp_path / "from")
    without_pauses(source.apply(entries(*(put(b"k%d" % n) for n in range(10)))))
    source._flush_now()

    async def act(_requests: Requests, state_machine: EtcdStateMachine, _fake: FakeConsensus) -> None:
        without_pauses(state_machine.apply(entries(put(b"old"))))
        await state_machine.flush()
        name = "commit" if work == "flush" else "copy_compacted"
        write, submit = getattr(state_machine.backend, name), state_machine._executor.submit
        loop, begun, installing = asyncio.get_running_loop(), asyncio.Event(), threading.Event()

        def slow(*what: Any) -> None:
            loop.call_soon_threadsafe(begun.set)
            installing.wait(10)
            write(*what)

        def install(*what: Any) -> Any:
            installing.set()
            return submit(*what)

        monkeypatch.setattr(state_machine.backend, name, slow)
        state_machine.store.applied(2, 1)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(state_machine.flush() if work == "flush" else state_machine.defragment())
            await begun.wait()
            monkeypatch.setattr(state_machine._executor, "submit", install)
            state_machine.prepare_snapshot(10, 1, source.snapshot_reader().chunks)()
        assert state_machine.backend.meta().applied_index == state_machine.durable_index == 10
        assert len(list(state_machine.backend.scan(0))) == 10

    play(tmp_path, act)
    source.backend.close()


def test_a_defragmentation_waits_for_a_backup(tmp_path: Path) -> None:
    async def act(_requests: Requests, state_machine: EtcdStateMachine, _fake: FakeConsensus) -> None:
        without_pauses(state_machine.apply(entries(put(b"k"))))
        await state_machine.flush()
        whole = b"".join(state_machine.backend.snapshot()[1])
        async with asyncio.TaskGroup() as tasks, state_machine.saving():
            _, chunks = state_machine.backend.snapshot()
            defragmenting = tasks.create_task(state_machine.defragment())
            await asyncio.wait([defragmenting], timeout=0.1)
            assert not defragmenting.done()
            assert b"".join(chunks) == whole
        assert b"".join(state_machine.backend.snapshot()[1]) == whole

    play(tmp_path, act)


def test_outcomes_reach_their_requests(tmp_path: Path) -> None:
    async def act(requests: Requests, state_machine: EtcdStateMachine, fake: FakeConsensus) -> None:
        fake.auto = False
        async with asyncio.TaskGroup() as tasks:
            waiting = [tasks.create_task(requests.submit(put(b"k%d" % n))) for n in range(5)]
            await asyncio.sleep(0)  # each of them runs until it waits
            await asyncio.sleep(0)
            assert len(fake.log) == 5
            assert requests.waiting == 5
            fake.commit()
        assert [task.result().revision for task in waiting] == [2, 3, 4, 5, 6]
        assert requests.waiting == 0

    play(tmp_path, act)


@pytest.mark.parametrize(
    ("failure", "of_write", "of_read"),
    [
        (consensus.NoLeader(), errors.NoLeader, errors.RequestTimeout),
        (consensus.Stopped(), errors.Stopped, errors.Stopped),
    ],
)
def test_what_consensus_cannot_do(
    tmp_path: Path, failure: consensus.ConsensusError, of_write: type[StoreError], of_read: type[StoreError]
) -> None:
    async def act(requests: Requests, state_machine: EtcdStateMachine, fake: FakeConsensus) -> None:
        fake.failure = failure
        with pytest.raises(of_write):
            await requests.submit(put(b"k"))
        with pytest.raises(of_read):
            await requests.confirm()
        with pytest.raises(errors.RequestTooLarge):
            await requests.submit(put(b"k", bytes(20_000)))
        assert requests.waiting == 0

    play(tmp_path, act)


def test_a_stop_fails_the_writes_that_wait(tmp_path: Path) -> None:
    async def act(requests: Requests, state_machine: EtcdStateMachine, fake: FakeConsensus) -> None:
        fake.auto = False
        asyncio.get_running_loop().call_soon(requests.stop)
        with pytest.raises(errors.Stopped):
            await requests.submit(put(b"k"))
        assert requests.waiting == 0

    play(tmp_path, act)


def test_alarms_stop_what_they_must(tmp_path: Path) -> None:
    async def act(requests: Requests, state_machine: EtcdStateMachine, fake: FakeConsensus) -> None:
        async def alarm(kind: rpc.AlarmType, action: rpc.AlarmRequest.AlarmAction) -> None:
            await requests.submit(
                InternalRaftRequest(alarm=rpc.AlarmRequest(action=action, memberID=1, alarm=kind))
            )

        delete = InternalRaftRequest(delete_range=rpc.DeleteRangeRequest(key=b"k"))
        await requests.submit(put(b"k"))
        await alarm(rpc.NOSPACE, rpc.AlarmRequest.ACTIVATE)
        with pytest.raises(NoSpace):
            await requests.submit(put(b"k"))
        await requests.submit(delete)
        await alarm(rpc.CORRUPT, rpc.AlarmRequest.ACTIVATE)
        with pytest.raises(CorruptionAlarm):
            await requests.submit(delete)
        await alarm(rpc.NONE, rpc.AlarmRequest.DEACTIVATE)
        await requests.submit(put(b"k"))

    play(tmp_path, act)


def test_request_ids_differ_between_members_and_lives() -> None:
    lives = [RequestIds(member, started) for member in (1, 2) for started in (1000, 1001)]
    made = [life.next() for life in lives for _ in range(200)]
    assert len(set(made)) == len(made)
    assert all(0 < id < 1 << 64 for id in made)


@pytest.mark.usefixtures("flushes_at_once")
def test_a_flush_that_failed_is_part_of_the_next(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The disk is full for one commit and has space for the next.

    The next one must have the changes of both.
    """
    state_machine = make(tmp_path)
    commit, tried = state_machine.backend.commit, []

    def once_full(*taken: Any) -> None:
        tried.append(taken)
        if len(tried) == 1:
            without_pauses(
                state_machine.apply(entries(put(b"later"), start=3))
            )  # meanwhile, as on a member that serves
            raise OSError(28, "No space left on device")
        commit(*taken)

    monkeypatch.setattr(state_machine.backend, "commit", once_full)

    async def main() -> None:
        without_pauses(state_machine.apply(entries(put(b"a"), put(b"b"))))
        await state_machine.run()

    with pytest.raises(ExceptionGroup):
        asyncio.run(main())
    again = make(tmp_path)
    missing = [key for key in (b"a", b"b", b"later") if again.store.view().find(key) is None]
    assert (len(tried), again.applied_index, missing) == (2, 3, [])
    again.backend.close()


@pytest.mark.usefixtures("flushes_at_once")
def test_a_flush_in_flight_at_shutdown_is_not_taken_for_done(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The flush is cancelled while the disk works, so its result is unknown.

    The last flush repeats its changes.
    """
    state_machine = make(tmp_path)
    commit, tried = state_machine.backend.commit, []
    working = threading.Event()

    def fails_late(*taken: Any) -> None:
        tried.append(taken)
        if len(tried) == 1:
            working.set()
            time.sleep(0.05)  # on the flushing thread; the loop goes on and is cancelled
            raise OSError(28, "No space left on device")
        commit(*taken)

    monkeypatch.setattr(state_machine.backend, "commit", fails_late)

    async def main() -> None:
        without_pauses(state_machine.apply(entries(put(b"a"))))
        async with asyncio.TaskGroup() as tasks:
            running = tasks.create_task(state_machine.run())
            await asyncio.to_thread(working.wait, 60)
            without_pauses(state_machine.apply(entries(put(b"b"), start=2)))
            running.cancel()

    asyncio.run(main())
    again = make(tmp_path)
    assert again.applied_index == 2
    assert all(again.store.view().find(key) is not None for key in (b"a", b"b"))
    again.backend.close()


def test_the_debug_log_has_each_entry_without_its_value(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    state_machine = make(tmp_path)
    without_pauses(state_machine.apply(entries(put(b"k", b"hidden"), put(b"k", lease=5))))
    state_machine.backend.close()
    logged = [vars(record) for record in caplog.records if record.msg == "applied entry"]
    shown = [(line["index"], line["request"], line["revision"], line.get("error")) for line in logged]
    assert shown == [(1, "put", 2, None), (2, "put", 2, "LeaseNotFound")]
    assert "hidden" not in str(logged)
