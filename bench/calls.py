"""`python -m bench calls [REVISION]`: the function calls that one write costs the daemons.

Times differ by a quarter between two runs, so they hide a change of a few percent. This count hardly depends
on the machine or its load. Three etcd members and one apiserver get each write `WRITES` times from one
client. The calls that they make at rest in the same time are subtracted.

With a revision, it also lists the functions whose calls have changed most.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import uvloop

from bench.api.apiturns import create_pod
from bench.api.rates import caller
from bench.etcd import turns
from bench.etcd.generator import KV, TIMEOUT
from bench.harness import equalwork, plane
from etcdlite.client.endpoints import Endpoint
from tests.support.launcher import ROOT

WRITES = 500
WARM_UP = 50  # the first writes fill caches
REST = 3.0  # seconds
LEADER, FOLLOWER = 0, 1
CHANGES_SHOWN = 12
Calls = dict[str, float]  # by the name of the function


async def _switch(running: plane.Plane, *, on: bool) -> None:
    """Start or end the count in all daemons (`bench.harness.counted`)."""
    for process in running.processes.values():
        os.kill(process.pid, signal.SIGUSR2)
    async with asyncio.timeout(plane.START_SECONDS):
        while any(running.profile(name).exists() == on for name in running.processes):  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def _count(running: plane.Plane, work: Awaitable[None]) -> tuple[Calls, float]:
    """The calls of all daemons during the work, and its seconds."""
    await _switch(running, on=True)
    began = time.monotonic()
    await work
    seconds = time.monotonic() - began
    await _switch(running, on=False)
    calls: Calls = defaultdict(float)
    for name in running.processes:
        for function, count in json.loads(running.profile(name).read_text()).items():
            calls[function] += count
    return calls, seconds


async def _cost(running: plane.Plane, write: Callable[[], Awaitable[object]]) -> Calls:
    """The calls for one write."""

    async def repeat(times: int) -> None:
        for _ in range(times):
            await write()

    await repeat(WARM_UP)
    at_work, work_seconds = await _count(running, repeat(WRITES))
    at_rest, rest_seconds = await _count(running, asyncio.sleep(REST))
    share = work_seconds / rest_seconds
    return {name: (at_work[name] - share * at_rest[name]) / WRITES for name in {*at_work, *at_rest}}


async def _measure(running: plane.Plane) -> dict[str, Calls]:
    await running.lead_from(LEADER)
    members, numbers = running.etcd_endpoints(), itertools.count()

    def put(member: Endpoint) -> Awaitable[object]:
        return member.unary(KV + "Put", turns.PUT, timeout=TIMEOUT)

    async with caller(running) as client:
        costs = {
            "put at the leader": await _cost(running, lambda: put(members[LEADER])),
            "put at a follower": await _cost(running, lambda: put(members[FOLLOWER])),
            "create a pod": await _cost(running, lambda: create_pod(client, next(numbers))),
        }
    for member in members:
        await member.shut()
    return costs


def costs_of(tree: Path) -> dict[str, Calls]:
    """The calls of each kind of write, with the daemons of this source tree."""
    with plane.running(tree=tree, etcd=equalwork.ETCDLITE_FLAGS, counts_calls=True) as running:
        return uvloop.run(_measure(running))


def _compare(write: str, old: Calls, new: Calls) -> None:
    before, now = sum(old.values()), sum(new.values())
    print(f"\n{write}: {before:.0f} calls before, {now:.0f} here, ratio {before / now:.2f}")
    changes = {name: new.get(name, 0) - old.get(name, 0) for name in {*old, *new}}
    for name in sorted(changes, key=lambda name: -abs(changes[name]))[:CHANGES_SHOWN]:
        print(f"{changes[name]:+10.1f}  {name}")


def main(arguments: Sequence[str]) -> int:
    """Print the counts. Returns the exit status."""
    if len(arguments) > 1:
        print("usage: python -m bench calls [REVISION]", file=sys.stderr)
        return 2
    if not arguments:
        for write, calls in costs_of(ROOT).items():
            print(f"{write}: {sum(calls.values()):.0f} calls")
        return 0
    try:
        with turns.source(arguments[0]) as tree:
            old = costs_of(tree)
    except subprocess.CalledProcessError as error:
        print(f"bench calls: no source of {arguments[0]}: {error}", file=sys.stderr)
        return 1
    for write, calls in costs_of(ROOT).items():
        _compare(write, old[write], calls)
    return 0
