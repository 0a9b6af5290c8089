"""Large requests pause, and nothing that happens in a pause changes what a client sees."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import random
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from operator import itemgetter
from pathlib import Path
from typing import Any

import pytest

from componentbase import virtualtime
from etcdlite import steps
from etcdlite.consensus.errors import NoLeader
from etcdlite.consensus.statemachine import Entry
from etcdlite.mvcc.errors import Compacted
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.pb.internal_pb2 import InternalRaftRequest
from etcdlite.server import errors, garbage
from etcdlite.server.kv import KV, Lease
from etcdlite.server.statemachine import EtcdStateMachine
from etcdlite.steps import Budget, Steps, take_step, without_pauses
from tests.etcdlite.anything.trial import ServerStream, Trial

KEYS = [b"k%02d" % number for number in range(30)]
ALL = {"key": b"k", "range_end": b"l"}
LEASE = 7
FILLED = 2  # the revision
DELETIONS = [
    {"delete_range": ALL},
    {"txn": {"success": [{"request_delete_range": ALL | {"prev_kv": True}}]}},
    {"lease_revoke": {"ID": LEASE}},
]


def applying(machine: EtcdStateMachine, **request: Any) -> Steps[None]:
    data = InternalRaftRequest(**request).SerializeToString()
    return machine.apply([Entry(machine.applied_index + 1, 1, data)])


def apply(machine: EtcdStateMachine, **request: Any) -> None:
    without_pauses(applying(machine, **request))


@pytest.fixture
def trial(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Trial]:
    """A member with tiny steps. One transaction has put KEYS, with a lease."""
    monkeypatch.setattr(steps, "KEYS_PER_STEP", 2)
    monkeypatch.setattr("etcdlite.mvcc.index._KEYS_PER_SEARCH", 4)
    with contextlib.closing(Trial(0, tmp_path)) as made:
        machine = made.leader.state_machine
        apply(machine, lease_grant={"ID": LEASE, "TTL": 60})
        puts = [{"request_put": {"key": key, "value": key[::-1], "lease": LEASE}} for key in KEYS]
        apply(machine, txn={"success": puts})
        made.consensus.index = machine.applied_index
        yield made


def play(
    trial: Trial, act: Callable[[asyncio.TaskGroup, EtcdStateMachine], Coroutine[Any, Any, None]]
) -> None:
    async def main() -> None:
        machine = trial.leader.state_machine
        async with asyncio.timeout(10), asyncio.TaskGroup() as tasks:
            background = [tasks.create_task(work) for work in (machine._compact_forever(), trial.watch.run())]
            await act(tasks, machine)
            for task in background:
                task.cancel()

    virtualtime.run(main())


async def read(trial: Trial, **fields: Any) -> rpc.RangeResponse:
    request = rpc.RangeRequest(**ALL, serializable=True, **fields)
    return rpc.RangeResponse.FromString(await KV(trial.member).range(request))


async def read_in_txn(trial: Trial, **fields: Any) -> rpc.RangeResponse:
    operation = {"request_range": ALL | fields | {"serializable": True}}
    request = rpc.TxnRequest(compare=[ALL | {"version": 1}], success=[operation])
    return rpc.TxnResponse.FromString(await KV(trial.member).txn(request)).responses[0].response_range


@pytest.mark.parametrize("reader", [read, read_in_txn])
@pytest.mark.parametrize(
    "fields", [{}, {"limit": 20, "revision": FILLED}, {"sort_target": "VALUE", "sort_order": "DESCEND"}]
)
def test_a_read_keeps_its_revision(trial: Trial, reader: Any, fields: dict[str, Any]) -> None:
    async def act(tasks: asyncio.TaskGroup, machine: EtcdStateMachine) -> None:
        undisturbed = await reader(trial, **fields)
        reading = tasks.create_task(reader(trial, **fields))
        await asyncio.sleep(0)
        assert not reading.done()
        apply(machine, delete_range=ALL)
        apply(machine, put={"key": b"k1"})
        apply(machine, compaction={"revision": machine.store.revision})
        assert await reading == undisturbed
        assert len(undisturbed.kvs) == fields.get("limit", len(KEYS))
        await machine.wait_compacted()
        assert machine.store.index.keys() == [b"k1"]

    play(trial, act)


@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_stream_keeps_its_revision_and_delays_no_compaction(
    trial: Trial, monkeypatch: pytest.MonkeyPatch, is_compacted: bool
) -> None:
    async def act(_: asyncio.TaskGroup, machine: EtcdStateMachine) -> None:
        undisturbed = await read(trial)
        stream = KV(trial.member).range_stream(rpc.RangeRequest(**ALL, serializable=True))
        chunks = [await anext(stream)]
        apply(machine, delete_range=ALL)
        if is_compacted:
            apply(machine, compaction={"revision": machine.store.revision})
            await machine.wait_compacted()
            with pytest.raises(Compacted):
                await anext(stream)
        else:
            chunks += [chunk async for chunk in stream]
            assert rpc.RangeStreamResponse.FromString(b"".join(chunks)).range_response == undisturbed

    monkeypatch.setattr("etcdlite.server.kv._CHUNK_BYTES", 100)
    play(trial, act)


def test_a_snapshot_restarts_a_read_and_its_compaction_goes_on(trial: Trial) -> None:
    other = trial.follower.state_machine
    for _ in range(5):
        apply(other, put={"key": b"k"})
    apply(other, compaction={"revision": 6})
    other._flush_now()

    async def act(tasks: asyncio.TaskGroup, machine: EtcdStateMachine) -> None:
        switch = machine.prepare_snapshot(6, 1, other.snapshot_reader().chunks)
        assert (await read(trial)).count == len(KEYS)
        reading = tasks.create_task(read(trial))
        await asyncio.sleep(0)
        switch()
        response = await reading
        assert (response.header.revision, [kv.key for kv in response.kvs]) == (6, [b"k"])
        await machine.wait_compacted()
        assert len(list(machine.backend.scan(0))) == 1

    play(trial, act)


@pytest.mark.parametrize("deletion", DELETIONS)
def test_neither_a_read_nor_the_disk_sees_half_a_deletion(trial: Trial, deletion: dict[str, Any]) -> None:
    async def act(_tasks: asyncio.TaskGroup, machine: EtcdStateMachine) -> None:
        before, pauses = await read(trial), 0
        for _ in applying(machine, **deletion):
            if machine.applied_index == 2:
                pauses += 1
                assert await read(trial) == before
                assert (await read_in_txn(trial)).kvs == before.kvs
                machine._flush_now()
                assert len(list(machine.backend.scan(0))) == len(KEYS)
                assert machine.backend.rows("lease")
        assert pauses >= len(KEYS) // 2
        assert (await read(trial)).count == 0

    play(trial, act)


def ask(client: ServerStream, **request: Any) -> None:
    client.messages.put_nowait(rpc.WatchRequest(**request).SerializeToString())


def heard(client: ServerStream) -> list[rpc.WatchResponse]:
    return [rpc.WatchResponse.FromString(each) for each in client.heard]


@pytest.mark.parametrize("start", [FILLED, FILLED + 1])
@pytest.mark.parametrize("pauses_before", [0, 10, 20])
def test_a_watch_gets_whole_revisions_before_progress(trial: Trial, start: int, pauses_before: int) -> None:
    async def act(tasks: asyncio.TaskGroup, machine: EtcdStateMachine) -> None:
        client = ServerStream()
        stream = tasks.create_task(trial.watch.watch(client))
        deleting = applying(machine, delete_range=ALL)
        for _ in range(pauses_before):
            take_step(deleting)
        ask(client, create_request=ALL | {"start_revision": start, "progress_notify": True})
        for _ in deleting:
            ask(client, progress_request={})
            machine.hub.notify_progress(machine.store.revision)
            await asyncio.sleep(0)
        await virtualtime.running_clock().settle()
        revisions: list[int] = []
        for response in heard(client)[1:]:
            revisions += [event.kv.mod_revision for event in response.events]
            assert revisions == [main for main in range(start, response.header.revision + 1) for _ in KEYS]
        assert revisions[-1] == FILLED + 1
        stream.cancel()

    play(trial, act)


def test_a_compaction_ends_a_watch_in_the_middle_of_a_revision(trial: Trial) -> None:
    async def act(tasks: asyncio.TaskGroup, machine: EtcdStateMachine) -> None:
        client = ServerStream()
        stream = tasks.create_task(trial.watch.watch(client))
        ask(client, create_request=ALL | {"start_revision": FILLED})
        for _ in range(5):
            await asyncio.sleep(0)
        apply(machine, delete_range=ALL)
        apply(machine, compaction={"revision": FILLED + 1})
        await virtualtime.running_clock().settle()
        assert [(len(each.events), each.compact_revision) for each in heard(client)[1:]] == [(0, FILLED + 1)]
        stream.cancel()

    play(trial, act)


def test_the_renewals_of_a_stream_are_committed_together(trial: Trial) -> None:
    responses = []

    async def renewals() -> AsyncIterator[rpc.LeaseKeepAliveRequest]:
        for id in (LEASE, 8, LEASE):
            yield rpc.LeaseKeepAliveRequest(ID=id)

    async def respond(message: bytes) -> None:
        responses.append(rpc.LeaseKeepAliveResponse.FromString(message))

    async def act(tasks: asyncio.TaskGroup, _machine: EtcdStateMachine) -> None:
        trial.consensus.auto = False
        stream = tasks.create_task(Lease(trial.member).keep_alive(renewals(), respond))
        await virtualtime.running_clock().settle()
        assert not responses
        trial.consensus.commit()
        await stream
        assert [(each.ID, each.TTL) for each in responses] == [(LEASE, 60), (8, 0), (LEASE, 60)]
        trial.consensus.failure = NoLeader()
        with pytest.raises(errors.NoLeader):
            await Lease(trial.member).keep_alive(renewals(), respond)

    play(trial, act)


@pytest.mark.parametrize("reverse", [False, True])
def test_sorting_in_steps_is_stable(reverse: bool) -> None:
    chance = random.Random(1)
    items = [(chance.randrange(50), number) for number in range(3000)]
    in_steps = steps.sort(items, Budget(), itemgetter(0), reverse=reverse)
    assert take_step(in_steps)
    assert without_pauses(in_steps) == sorted(items, key=itemgetter(0), reverse=reverse)


def test_joining_pauses_within_a_large_part() -> None:
    parts = [b"a", random.Random(1).randbytes(3 * steps.LARGE_BYTES + 1), b"", b"z"]
    joining = steps.join(parts, Budget())
    assert take_step(joining)
    assert without_pauses(joining) == b"".join(parts)


@pytest.mark.parametrize(("many", "freezes"), [(len(KEYS), 1), (len(KEYS) + 1, 0)])
def test_only_a_large_index_is_frozen(
    trial: Trial, monkeypatch: pytest.MonkeyPatch, many: int, freezes: int
) -> None:
    calls = []
    monkeypatch.setattr(gc, "freeze", lambda: calls.append(None))
    monkeypatch.setattr(garbage, "_MANY_KEYS", many)
    monkeypatch.setattr(garbage, "_MANY_OBJECTS", 1)
    with garbage.short_collections(trial.leader.state_machine.store):
        gc.collect(1)
        gc.collect()
    assert len(calls) == freezes
