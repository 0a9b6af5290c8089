"""The clients of etcd record exactly the responses that they got."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace
from typing import Any

import pytest

from componentbase.grpcwire.status import Code
from etcdlite.client import EtcdClient, OutcomeUnknown, RequestFailed, Unavailable
from etcdlite.pb import kv_pb2, rpc_pb2
from hardway.chaos.checks.etcd.model import Get, Put, Response
from hardway.chaos.load import etcd
from hardway.chaos.load.etcd import Client, Plan, Recorder
from hardway.chaos.load.recording import key_value

PLAN = Plan("/p/", "/pods/", 1, 2, 0.0, 1)
MEMBERS = {"c0": "https://x"}
KV = kv_pb2.KeyValue(key=b"/p/k0", value=b"v", create_revision=3, mod_revision=5, version=2, lease=0)


class FakeEtcd:
    """Gives the same response to every request: a revision, or an exception."""

    def __init__(self, outcome: Exception | None = None, *, succeeded: bool = True) -> None:
        self.outcome = outcome
        self.succeeded = succeeded

    async def _respond(self, *args: Any, **options: Any) -> Any:
        if self.outcome is not None:
            raise self.outcome
        found = rpc_pb2.ResponseOp(response_range=rpc_pb2.RangeResponse(kvs=[KV]))
        header = SimpleNamespace(revision=9)
        return SimpleNamespace(header=header, kvs=[KV], succeeded=self.succeeded, responses=[found])

    put = range = txn = _respond


def client(fake: FakeEtcd) -> Client:
    return Client("c", PLAN, Recorder(), fake)  # type: ignore[arg-type]


def test_responses() -> None:
    one = client(FakeEtcd())
    asyncio.run(one.put("/p/k0"))
    asyncio.run(one.get("/p/k0"))
    asyncio.run(one.swap("/p/k0"))
    put, get, swap = one.recorder.calls
    assert put.request.success == (Put("/p/k0", "c-1"),)
    assert put.response == Response(9, (None,))
    assert get.response is not None
    assert get.response.results == ((key_value(KV),),)
    assert swap.request.compares[0].operand == 5  # what the read before had shown
    assert swap.request.failure == (Get("/p/k0"),)
    assert all(call.returned is not None and call.invoked <= call.returned for call in one.recorder.calls)


def test_a_swap_that_lost_says_what_is_there() -> None:
    one = client(FakeEtcd(succeeded=False))
    asyncio.run(one.swap("/p/k0"))
    [call] = one.recorder.calls
    assert call.response == Response(9, ((key_value(KV),),), succeeded=False)
    assert one.known["/p/k0"] == 5


def test_values_are_never_repeated() -> None:
    one = client(FakeEtcd())
    assert len({one.fresh() for _ in range(50)}) == 50


@pytest.mark.parametrize(
    ("error", "unknown"),
    [
        (OutcomeUnknown("lost"), True),
        (Unavailable("nobody there"), False),
        (
            RequestFailed(Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
            False,
        ),
        (RequestFailed(Code.INTERNAL, "disk broke"), True),  # it may have been written before
        (RequestFailed(Code.UNKNOWN, "?"), True),
    ],
)
def test_a_failed_write_is_unknown_unless_it_certainly_was_not_made(error: Exception, unknown: bool) -> None:
    one = client(FakeEtcd(error))
    assert not asyncio.run(one.put("/p/k0"))
    [call] = one.recorder.calls
    assert call.unknown is unknown
    assert (call.returned is None) is unknown


def test_a_failed_read_changed_nothing() -> None:
    one = client(FakeEtcd(RequestFailed(Code.INTERNAL, "disk broke")))
    asyncio.run(one.get("/p/k0"))
    assert not one.recorder.calls[0].unknown


def pod_event(node: str | None, *, deleted: bool = False) -> SimpleNamespace:
    value = (
        f'{{"metadata": {{"uid": "u"}}, "spec": {{"nodeName": "{node}"}}}}' if node else '{"metadata": {}}'
    )
    return SimpleNamespace(type=int(deleted), kv=SimpleNamespace(value=value.encode(), mod_revision=7))


def test_bindings() -> None:
    assert etcd.binding(pod_event("worker-1")) == (7, "u", "worker-1")
    assert etcd.binding(pod_event(None)) is None
    assert etcd.binding(pod_event("worker-1", deleted=True)) is None


def test_the_load_is_ready_when_every_client_has_had_a_response(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[str] = []

    class Counting(FakeEtcd):
        async def range(self, *args: Any, **options: Any) -> Any:
            seen.append("read")
            return await self._respond()

    async def main() -> None:
        load = etcd.Load(PLAN, MEMBERS, EtcdClient)
        monkeypatch.setattr(load.ready, "set", lambda: seen.append("ready"))
        load.stop.set()
        monkeypatch.setattr(load, "etcd", lambda *_, **__: contextlib.nullcontext(Counting()))
        async with contextlib.AsyncExitStack() as stack:
            await load.work(stack)

    asyncio.run(main())
    assert seen.index("ready") == PLAN.clients + len(MEMBERS)
