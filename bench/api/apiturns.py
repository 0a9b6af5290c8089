"""`python -m bench apiturns REVISION [measure ...]`: the API of this checkout and of an older revision.

They take turns. Each side has three etcd members and one apiserver. Each measure goes from one side to the
other every `BENCH_TURN` seconds (1), `BENCH_CYCLES` times (5). Rates are medians. The ratio is the median of
the ratios of neighbouring turns. The CPU time is that of the apiserver, for one call. The rate of "create to
event" is one over the median time. A turn with watchers ends when all of them have all events. `BENCH_PYTHON`
is the interpreter of the older side, as for `turns`.

"open watches" runs only if it is named, because it needs Go (`make programs`). It is the row "Go opens 1,000
watches" of `real`. A call is one watch, and its CPU time includes its end.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import statistics
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import uvloop

from bench import goclient
from bench.api.rates import SPACE, caller, config, pod
from bench.api.watchers import watching
from bench.etcd import turns
from bench.harness import plane
from bench.harness.load import calls
from kubeclient.resources import CONFIGMAPS, PODS
from kubeclient.rest import RestClient

STORED = 1_000
MANY = 100
OPEN_WATCHES = "open watches"
WATCHES = 1_000
# The member that leads. The apiserver is given member 0 first, which is a follower two times out of three.
LEADER = int(os.environ.get("BENCH_LEADER", "1"))
Call = Callable[[RestClient, int], Awaitable[object]]


def _create(client: RestClient, number: int) -> Awaitable[object]:
    return client.create(CONFIGMAPS, config(number))


def create_pod(client: RestClient, number: int) -> Awaitable[object]:
    """All these pods have one template."""
    replica = pod(0)
    replica["metadata"]["name"] = f"replica-{number}"
    return client.create(PODS, replica)


def _update(client: RestClient, number: int) -> Awaitable[object]:
    return client.update(CONFIGMAPS, config(number % STORED, f"text {number}", "filler"))


def _patch(client: RestClient, number: int) -> Awaitable[object]:
    name = config(number % STORED)["metadata"]["name"]
    return client.patch(CONFIGMAPS, name, {"data": {"patched": str(number)}}, "filler")


def _get(client: RestClient, number: int) -> Awaitable[object]:
    return client.raw("GET", f"/api/v1/namespaces/{SPACE}/pods/pod-{number % STORED:06}")


def _list(client: RestClient, number: int) -> Awaitable[object]:
    return client.raw("GET", f"/api/v1/namespaces/{SPACE}/pods", params={"limit": STORED})


# The call, the number of clients, and the number of watchers.
MEASURES: dict[str, tuple[Call, int, int]] = {
    "get": (_get, 1, 0),
    "get, 16 clients": (_get, 16, 0),
    "get, 64 clients": (_get, 64, 0),
    f"list of {STORED} pods": (_list, 1, 0),
    "create": (_create, 1, 0),
    "create, 16 clients": (_create, 16, 0),
    "create a pod": (create_pod, 1, 0),
    "create a pod, 16 clients": (create_pod, 16, 0),
    "update": (_update, 1, 0),
    "update, 32 clients": (_update, 32, 0),
    "patch": (_patch, 1, 0),
    "create to event": (_create, 1, 1),
    f"event to {MANY}": (_create, 16, MANY),
    f"event to {MANY}, 1 client": (_create, 1, MANY),
}


@dataclass(slots=True)
class Side:
    """One of the two APIs, with the results of its turns."""

    running: plane.Plane
    client: RestClient
    numbers: itertools.count[int] = field(default_factory=lambda: itertools.count(STORED))
    rates: dict[str, list[float]] = field(default_factory=dict)
    count: Counter[str] = field(default_factory=Counter)
    cpu: Counter[str] = field(default_factory=Counter)

    async def fill(self) -> None:
        """Store the objects that the measures read and change."""
        await calls(STORED, 16, lambda number: self.client.create(PODS, pod(number)))
        await calls(STORED, 16, lambda number: self.client.create(CONFIGMAPS, config(number, "", "filler")))

    async def turn(self, name: str) -> None:
        """Load the API for one turn."""
        call, clients, watchers = MEASURES[name]
        since = (await self.client.list(CONFIGMAPS, SPACE, limit=1))["metadata"]["resourceVersion"]
        async with watching(self.running, CONFIGMAPS.path(SPACE), since, watchers) as audience:
            count, cpu, began = 0, self.running.cpu()["apiserver"], time.perf_counter()
            delays: list[float] = []

            async def one() -> None:
                nonlocal count
                while (sent := time.perf_counter()) < began + turns.TURN:
                    await call(self.client, next(self.numbers))
                    count += 1
                    if watchers == 1:
                        await audience.has_seen(count)
                        delays.append(audience.last_arrival - sent)

            await asyncio.gather(*(one() for _ in range(clients)))
            await audience.has_seen(count * watchers)
            rate = 1 / statistics.median(delays) if delays else count / (time.perf_counter() - began)
            self.rates.setdefault(name, []).append(rate)
            self.count[name] += count
            self.cpu[name] += int(1e6 * (self.running.cpu()["apiserver"] - cpu))

    async def open_watches(self, program: Path) -> None:
        """Let client-go open watches and exit, again and again for one turn."""
        cpu = self.running.cpu()["apiserver"]
        end = time.perf_counter() + turns.TURN
        rates: list[float] = []
        while not rates or time.perf_counter() < end:
            milliseconds = await goclient.run(program, self.running, "open-watches", WATCHES)
            rates.append(1000 * WATCHES / milliseconds)
            await self._wait_until_watches_end()
        self.rates.setdefault(OPEN_WATCHES, []).append(statistics.median(rates))
        self.count[OPEN_WATCHES] += WATCHES * len(rates)
        self.cpu[OPEN_WATCHES] += int(1e6 * (self.running.cpu()["apiserver"] - cpu))

    async def _wait_until_watches_end(self) -> None:
        """The server ends them all within a few turns of its loop, and each request takes at least one."""
        for number in range(5):
            await _get(self.client, number)


async def _take_turns(planes: Sequence[plane.Plane], names: Sequence[str]) -> None:
    async with contextlib.AsyncExitStack() as stack:
        old, new = [Side(each, await stack.enter_async_context(caller(each))) for each in planes]
        for side in (old, new):
            await side.running.lead_from(LEADER)
            await side.fill()
        program = await asyncio.to_thread(goclient.build) if OPEN_WATCHES in names else goclient.PROGRAM
        for name in names:
            for cycle in range(turns.CYCLES):
                for side in (old, new) if cycle % 2 else (new, old):
                    await (side.open_watches(program) if name == OPEN_WATCHES else side.turn(name))
            print(_row(name, old, new), flush=True)


def _row(name: str, old: Side, new: Side) -> str:
    ratio = statistics.median(n / o for o, n in zip(old.rates[name], new.rates[name], strict=True))
    rates = [statistics.median(side.rates[name]) for side in (old, new)]
    costs = [side.cpu[name] / side.count[name] for side in (old, new)]
    return f"{name:24}{rates[0]:10.0f}{rates[1]:10.0f}{ratio:8.2f}{costs[0]:12.0f}{costs[1]:10.0f}"


def main(arguments: Sequence[str]) -> int:
    """Print the table. Returns the exit status."""
    known = [*MEASURES, OPEN_WATCHES]
    if not arguments or not set(arguments[1:]) <= set(known):
        names = " | ".join(map(repr, known))
        print(f"usage: python -m bench apiturns REVISION [{names} ...]", file=sys.stderr)
        return 2
    revision, chosen = arguments[0], arguments[1:] or list(MEASURES)
    with contextlib.ExitStack() as stack:
        try:
            tree = stack.enter_context(turns.source(revision))
        except subprocess.CalledProcessError as error:
            print(f"bench apiturns: no source of {revision}: {error}", file=sys.stderr)
            return 1
        sides = (plane.running(tree=tree, python=turns.OLD_PYTHON), plane.running())
        planes = [stack.enter_context(each) for each in sides]
        print(f"{'':24}{'calls/s':>10}{'':10}{'ratio':>8}{'CPU us/call':>12}")
        print(f"{'':24}{revision[:9]:>10}{'here':>10}{'':8}{revision[:9]:>12}{'here':>10}", flush=True)
        uvloop.run(_take_turns(planes, chosen))
    return 0
