"""A priority level restrains every kind of request, and its dumps and metrics show that."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any

import pytest

from apiserver.flowcontrol import dumps
from apiserver.flowcontrol.flow import QUEUE_SECONDS
from apiserver.request.info import parse
from apiserver.request.user import User
from componentbase import virtualtime
from tests.apiserver.flowcontrol.objects import LEVELS, SCHEMAS, level, schema
from tests.apiserver.harness import CONFIG_MAPS, Harness, harness
from tests.apiserver.rest import scraping
from tests.apiserver.storage.memory import MemoryStore

WATCH = f"{CONFIG_MAPS}?watch=1&resourceVersion=0&timeoutSeconds=10"
QUEUE = {"type": "Queue", "queuing": {"queues": 1, "handSize": 1, "queueLengthLimit": 2}}


async def give_one_seat(api: Harness, name: str, **limited: Any) -> None:
    """Make a level and a schema for the user of this name, who may do everything."""
    own = schema(name, name, user=name)
    own["spec"]["distinguisherMethod"] = {"type": "ByUser"}
    own["spec"]["rules"][0]["nonResourceRules"] = [{"verbs": ["*"], "nonResourceURLs": ["*"]}]
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    binding = {"metadata": {"name": name}, "roleRef": role, "subjects": [{"kind": "User", "name": name}]}
    await api.ok("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
    await api.ok("POST", LEVELS, level(name, **limited))
    await api.ok("POST", SCHEMAS, own)
    await asyncio.sleep(1)


async def dumped(api: Harness, page: str, name: str) -> list[list[str]]:
    """The rows of one level, without its name."""
    lines = (await api.call("GET", f"{dumps.PATH}/{page}")).text.splitlines()
    rows = [[cell.strip() for cell in line.split(",")] for line in lines]
    assert {len(row) for row in rows} == {len(rows[0])}
    return [row[1:] for row in rows if row[0] == name]


@pytest.mark.parametrize(("limited", "served"), [({}, 1), ({"limitResponse": QUEUE}, 3)])
def test_requests_that_never_wait_are_restrained(limited: dict[str, Any], served: int) -> None:
    cached = (f"{CONFIG_MAPS}?resourceVersion=0", "/api/v1/namespaces/default?resourceVersion=0")

    async def test() -> None:
        async with harness(store=MemoryStore(), http="") as api:
            await give_one_seat(api, "flood", **limited)
            for path in (*cached, "/apis", WATCH):
                responses = await asyncio.gather(*(api.call("GET", path, user="flood") for _ in range(8)))
                assert Counter(each.status_code for each in responses) == {200: served, 429: 8 - served}, path
            assert api.server.flow.arrivals == {}

    virtualtime.run(test())


def test_a_watch_that_has_started_holds_no_seat() -> None:
    async def test() -> None:
        async with harness(store=MemoryStore(), http="") as api, asyncio.TaskGroup() as group:
            await give_one_seat(api, "watcher")
            watch = group.create_task(api.call("GET", WATCH, user="watcher"))
            await asyncio.sleep(1)
            await api.ok("GET", CONFIG_MAPS, user="watcher")
            assert not watch.done()

    virtualtime.run(test())


def test_dumps_and_metrics_show_a_full_level() -> None:
    async def test() -> None:
        async with harness(store=MemoryStore(), http="") as api, asyncio.TaskGroup() as group:
            await give_one_seat(api, "full", limitResponse=QUEUE)
            flow, user, info = api.server.flow, User("full"), parse("GET", CONFIG_MAPS, b"")
            await flow.start(flow.place(user, info), user, info)
            for _ in range(3):
                group.create_task(api.call("GET", f"{CONFIG_MAPS}/a,b%0Ac", user="full"))
            await asyncio.sleep(2)
            (row,) = await dumped(api, "dump_priority_levels", "full")
            assert " ".join(row) == "1 false false 2 1 1 1 0 0"
            (row,) = await dumped(api, "dump_queues", "full")
            assert row[:2] == ["0", "2"]
            rows = await dumped(api, "dump_requests?includeRequestDetails=1", "full")
            assert [" ".join(row[1:4]) for row in rows] == ["-1 -1 full", "0 0 full", "0 1 full"]
            assert rows[0][9:12] == ["full", "list", CONFIG_MAPS]
            values = scraping.parse((await api.call("GET", "/metrics")).text, "apiserver_flowcontrol_")
            for name, expected in (
                ("current_inqueue_seats", 2),
                ("upper_limit_seats", 1),
                ("demand_seats_sum", 6e9),
            ):
                value = scraping.total(values, f"apiserver_flowcontrol_{name}", priority_level="full")
                assert value == pytest.approx(expected, rel=0.01)
            await api.ok("DELETE", f"{LEVELS}/full")
            await asyncio.sleep(QUEUE_SECONDS)
            (row,) = await dumped(api, "dump_priority_levels", "full")
            assert " ".join(row) == "0 false true 0 1 1 3 0 2"
            assert 'limit_seats{priority_level="full"}' not in (await api.call("GET", "/metrics")).text

    virtualtime.run(test())
