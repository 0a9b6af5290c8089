"""What the fault proxy decides for one client: which request a fault hits, and what it holds back."""

from __future__ import annotations

import asyncio
import functools
import json
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import pytest

from componentbase import virtualtime
from hardway.testing.faults import bodies, session
from hardway.testing.faults.rules import Fault, Request
from hardway.testing.faults.session import Session, Watch


def request(verb: str = "create", resource: str = "pods", **fields: Any) -> Request:
    return Request(verb, resource=resource, **fields)


def on_virtual_time(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    @functools.wraps(test)
    def run(**arguments: Any) -> None:
        virtualtime.run(asyncio.wait_for(test(**arguments), 5000))

    return run


async def started(work: Coroutine[Any, Any, Any]) -> asyncio.Future[Any]:
    task = asyncio.get_running_loop().create_task(work)  # the end of the run cancels it
    await virtualtime.running_clock().settle()
    return task


async def is_done(task: asyncio.Future[Any]) -> bool:
    await virtualtime.running_clock().settle()
    return task.done()


def opened(client: Session, resource: str = "pods", version: str = "") -> Watch:
    client.opened(watch := Watch(request("watch", resource)), version)
    return watch


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"do": "answer", "status": 400, "skip": 0, "times": None}, ""),
        ({"do": "answer", "status": 599}, ""),
        ({"do": "answer"}, "400 to 599"),
        ({"do": "delay", "seconds": 0}, ""),
        ({"do": "restart", "seconds": 3600.0}, ""),
        ({"do": "restart", "seconds": 3601}, "from 0 to 3600"),
        ({"do": "lose", "seconds": 1}, "lose does not accept seconds"),
        ({"do": "lose", "times": True}, "times"),
        ({"do": "lose", "name": 1}, "must be strings"),
        ({"do": "lose", "skip": 1, "name": "a"}, ""),
        ({"do": "end", "verb": "watch"}, ""),
        ({"do": "hold", "skip": 1}, "hold accepts skip and name only"),
        ({"do": "hold", "verb": "watch", "name": "a"}, "hold accepts skip and name only"),
        ({"do": "hold", "verb": "create", "name": "a"}, ""),
        ({"verb": "create"}, "is an object"),
    ],
)
def test_the_limits_of_a_fault(fields: dict[str, Any], problem: str) -> None:
    if problem:
        with pytest.raises(ValueError, match=problem):
            Fault.read(fields)
    else:
        assert Fault.read(fields) == Fault(**fields)


@pytest.mark.parametrize(
    ("fault", "at_once", "text"),
    [
        (Fault("restart"), True, "restart"),
        (Fault("restart", "get"), False, "restart on get"),
        (Fault("restart", resource="pods"), False, "restart on pods"),
        (Fault("restart", name="a"), False, "restart on a"),
        (Fault("restart", skip=2), False, "restart, after 2"),
        (Fault("hold", "watch", "pods"), True, "hold on watch pods"),
        (Fault("hold", "create"), False, "hold on create"),
        (Fault("answer", status=500), False, "answer 500"),
    ],
)
def test_only_a_fault_that_names_no_request_begins_at_once(fault: Fault, at_once: bool, text: str) -> None:
    assert (fault.at_once, str(fault)) == (at_once, text)


@pytest.mark.parametrize(
    ("fault", "hit", "spared"),
    [
        (Fault("lose"), request("get"), Request("get", "/version")),
        (Fault("lose", "write"), request("deletecollection"), request("list")),
        (Fault("lose", "get"), request("get"), request("patch")),
        (Fault("lose", name="a"), request(name="a"), request(name="b")),
        (Fault("lose", resource="pods"), request(), request(resource="nodes")),
        (Fault("end"), request("watch"), request("list")),
    ],
)
def test_a_fault_hits_only_what_it_names(fault: Fault, hit: Request, spared: Request) -> None:
    assert fault.matches(hit) and not fault.matches(spared)


@pytest.mark.parametrize(
    ("made", "wrote", "text"),
    [
        (request(status=200, group="apps", subresource="scale"), True, "200 create pods.apps/scale"),
        (request(status=299, name="a", fault="lose"), True, "299 create pods a  <- lose"),
        (request(status=300, message="moved"), False, "300 create pods: moved"),
        (request(status=199), False, "199 create pods"),
        (request(), False, "--- create pods"),
        (request(status=201, dry_run=True), False, "201 create pods"),
        (request("get", status=200), False, "200 get pods"),
        (Request("create", "/login", status=200), False, "200 create /login"),
    ],
)
def test_a_record_says_whether_something_was_stored(made: Request, wrote: bool, text: str) -> None:
    assert (made.wrote, str(made)) == (wrote, text)


VERSIONED = {"metadata": {"name": "b", "resourceVersion": "1"}}


@pytest.mark.parametrize(
    ("line", "body", "expected"),
    [
        ("POST namespaces/n/pods", VERSIONED, ("create", "n", "b", False, False)),
        ("PUT namespaces/n/pods/a", VERSIONED, ("update", "n", "a", True, False)),
        ("PATCH namespaces/n/pods/a?dryRun=All", [], ("patch", "n", "a", False, True)),
        (
            "DELETE namespaces/n",
            {"preconditions": {"resourceVersion": "1"}},
            ("delete", "", "n", True, False),
        ),
        ("DELETE nodes/a", {"dryRun": ["All"], "metadata": 1}, ("delete", "", "a", False, True)),
        ("GET pods", VERSIONED, ("list", "", "", False, False)),
        ("POST nodes", {"metadata": {"name": 1}}, ("create", "", "", False, False)),
    ],
)
def test_a_request_is_read_from_its_path_and_body(line: str, body: Any, expected: tuple[Any, ...]) -> None:
    method, path = line.split()
    found, _ = bodies.request_of(method, f"/api/v1/{path}".encode(), json.dumps(body).encode())
    assert (found.verb, found.namespace, found.name, found.conditional, found.dry_run) == expected


@pytest.mark.parametrize("made", [request("update"), request(subresource="eviction")])
def test_only_the_creation_of_an_object_is_refused_as_a_duplicate(made: Request) -> None:
    assert bodies.refusal(409, made).status["reason"] == "Conflict"


@on_virtual_time
async def test_the_oldest_fault_takes_a_request_until_it_is_used_up_or_lifted() -> None:
    client = Session()
    faults = [Fault("answer", status=500, skip=1, times=2), Fault("answer", status=429, times=None)]
    assert [client.add(each) for each in (*faults, Fault("lose", "patch"))] == [0, 1, 2]
    sent = [request() for _ in range(5)]
    assert [await client.before(each) for each in sent] == [429, 500, 500, 429, 429]
    assert [each.matched for each in client.faults] == [2, 3, 0] and client.unmatched() == ["lose on patch"]
    client.lift(client.faults[1:2])
    assert await client.before(request()) is None and sent[0].fault == "answer"
    while len(client.faults) < session.MAX_FAULTS:
        client.add(faults[0])
    with pytest.raises(ValueError, match="at most 1000 faults"):
        client.add(faults[0])


@on_virtual_time
async def test_a_delay_ends_after_its_time_or_when_it_is_lifted() -> None:
    client, made, start = Session(), request(), time.monotonic()
    client.add(Fault("delay", seconds=30, times=2))
    client.add(Fault("answer", status=500))
    assert await client.before(made) == 500
    assert (made.fault, time.monotonic() - start) == ("delay, answer", pytest.approx(30))
    second = await started(client.before(request()))
    assert not second.done()
    client.lift(client.faults)
    assert await is_done(second)


@on_virtual_time
async def test_only_a_response_of_success_is_lost() -> None:
    client = Session()
    client.add(Fault("lose"))
    assert [client.after(request(status=each)) for each in (400, 399, 200)] == [True, False, True]
    assert (client.crashed, client.epoch, client.busy, client.unmatched()) == (False, 0, False, [])
    client.writing = 1
    assert client.busy


@on_virtual_time
async def test_a_crashed_client_gets_nothing_until_its_connections_are_cut() -> None:
    client = Session()
    watch, crash = opened(client), await started(client.until(lambda: client.crashed))
    client.add(Fault("crash"))
    assert not client.after(request(status=201)) and client.busy and await is_done(crash)
    waiting = [await started(client.before(request())), await started(client.release(watch))]
    assert not any(each.done() for each in waiting) and client.admits()
    client.cut()
    assert [await is_done(each) for each in waiting] == [True, True]
    assert (client.epoch, client.busy) == (1, False)


@on_virtual_time
async def test_a_hold_keeps_back_the_events_of_its_resource() -> None:
    client = Session()
    pods, nodes = opened(client), opened(client, "nodes")
    client.add(Fault("hold", resource="pods"))
    client.add(Fault("hold", resource="pods", seconds=10))
    assert await is_done(await started(client.release(nodes))) and len(client.unmatched()) == 2
    made = request()
    assert await client.before(made) is None and made.fault == "" and not client.busy
    held = await started(client.release(pods))
    await asyncio.sleep(100)
    assert not held.done() and client.busy and client.unmatched() == [] and client.admits()
    client.lift(client.faults[:1])
    assert await is_done(held) and not client.busy


@on_virtual_time
async def test_a_hold_that_a_write_begins_is_for_that_resource_and_ends_in_time() -> None:
    client, made = Session(), request("update", subresource="status")
    pods, nodes = opened(client), opened(client, "nodes")
    client.add(Fault("hold", "update", seconds=10))
    await client.release(pods)
    await client.before(made)
    start = time.monotonic()
    await client.release(nodes)
    assert (made.fault, client.faults[0].matched, time.monotonic()) == ("hold", 0, start)
    await client.release(pods)
    assert (client.faults[0].matched, time.monotonic() - start) == (1, pytest.approx(10, abs=0.1))


@on_virtual_time
async def test_each_fault_ends_one_watch() -> None:
    client = Session()
    first, other = opened(client), opened(client, "nodes")
    ended = await started(client.until(lambda: first.ending))
    client.add(Fault("end", resource="pods"))
    assert await is_done(ended) and first.request.fault == "end"
    client.add(Fault("expire", resource="pods"))
    client.add(Fault("lose", "watch"))
    later = [opened(client), opened(client)]
    assert [each.ending for each in (first, other, *later)] == ["end", "", "expire", ""]
    assert client.unmatched() == ["lose on watch"]


@pytest.mark.parametrize(
    ("fault", "seconds"), [(Fault("restart"), 1), (Fault("restart", "get", seconds=5), 5)]
)
@on_virtual_time
async def test_a_restart_cuts_connections_and_forgets_each_history_once(fault: Fault, seconds: int) -> None:
    client = Session()
    client.connections = 1
    for resource in ("pods", "nodes", "secrets", "events", "leases"):
        opened(client, resource)
    client.add(fault)
    assert client.after(request("get", status=200)) == fault.at_once
    assert (client.epoch, client.faults[0].matched, client.busy, client.crashed) == (1, 1, True, False)
    await asyncio.sleep(seconds - 0.1)
    assert not client.admits() and client.faults[0].matched == 2
    await asyncio.sleep(0.2)
    assert client.admits() and not client.busy
    await client.before(request("list", "nodes"))
    await client.before(request("create", "pods"))
    resumed = [("pods", "7"), ("pods", "7"), ("nodes", "7"), ("secrets", "0"), ("events", ""), ("new", "7")]
    assert [opened(client, *each).ending for each in resumed] == ["expire", "", "", "", "", ""]


@on_virtual_time
async def test_the_journal_is_read_from_a_number_on_until_the_client_is_closed() -> None:
    client = Session()
    for name in "abc":
        client.record(request(name=name))
    found = ["".join(each.name for each in client.requests(start)) for start in (0, 2, 3, 9)]
    assert found == ["abc", "c", "", ""]
    client.close()
    assert (client.requests(0), client.closed, client.epoch) == ([], True, 1)
