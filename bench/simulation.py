"""`python -m bench simulation [HOURS]`: the speed of the simulated cluster, or its memory over time.

A user rolls out six pods each minute, and creates a ConfigMap every ten seconds. For the speed with faults,
a daemon is killed or a host is cut off every 10 to 40 seconds.

Memory is measured after two calm minutes, while the judges watch. A kill would hide what a daemon
accumulates, so this run has only faults that each daemon survives.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import sys
import time
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from apimachinery.errors import StatusError
from componentbase import tasks
from hardway.chaos import targets
from hardway.simulation.cluster import SimulatedCluster, simulate
from hardway.simulation.judges.judges import Judges
from hardway.simulation.rafttrace import RaftTrace
from hardway.simulation.schedule import API_SERVERS, LONG, WORKERS, Kind
from hardway.simulation.settings import Settings
from hardway.simulation.supervisor import Exit
from hardway.simulation.testbed import SimulatedTestbed
from kubeclient.http1.message import ConnectionFailed
from kubeclient.resources import CONFIGMAPS, DEPLOYMENTS
from kubeclient.rest import RestClient

SEED = 1
RATE_SECONDS = 600
HOUR = 3600
LONGEST_FAULT = 70
CALM = 120
# None causes an election. A new leader of etcd renews all leases, so no Event would ever expire.
SURVIVABLE = (
    Kind("partition", WORKERS, LONG),
    Kind("lose-responses", WORKERS),
    Kind("pause", API_SERVERS, (2.0,)),
    Kind("fail-writes", ("all",), (4.0,)),
)
Load = Sequence[Callable[[SimulatedCluster], Coroutine[Any, Any, None]]]


def _deployment(version: int) -> dict[str, Any]:
    labels = {"app": "web"}
    container = {"name": "web", "image": "web:1", "args": [str(version)]}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 6, "selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"name": "web"}, "spec": spec}


async def _create_garbage(client: RestClient) -> None:
    """A ConfigMap with a new name, which the garbage collector deletes."""
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone"}
    metadata = {"generateName": "map-", "ownerReferences": [owner]}
    await client.create(CONFIGMAPS, {"metadata": metadata}, "default")


async def _work(cluster: SimulatedCluster) -> None:
    async with cluster.client() as client:
        with contextlib.suppress(StatusError):  # an earlier period has created it
            await client.create(DEPLOYMENTS, _deployment(0), "default")
        for step in itertools.count(1):
            with contextlib.suppress(StatusError, ConnectionFailed):
                await _create_garbage(client)
                if step % 6 == 0:
                    await client.patch(DEPLOYMENTS, "web", _deployment(step), "default")
            await asyncio.sleep(10)


async def _break(cluster: SimulatedCluster) -> None:
    loop = asyncio.get_running_loop()
    chance = cluster.random(f"faults from {loop.time()}")
    while True:
        await asyncio.sleep(chance.uniform(10, 40))
        host = chance.choice(cluster.hosts("controller") + cluster.hosts("worker"))
        seconds = chance.choice([1, 5, 20, LONGEST_FAULT])
        if chance.random() < 0.6:
            unit = chance.choice(cluster.units(host))
            cluster.stop(host, unit)
            loop.call_later(seconds, cluster.start, host, unit)
            continue
        for other in cluster.topology.hosts:
            if other.name != host:
                loop.call_later(seconds, cluster.network.block(host, other.name))
                loop.call_later(seconds, cluster.network.block(other.name, host))


async def _disturb(judges: Judges, cluster: SimulatedCluster) -> None:
    """Each fault is shorter than a leader's lease, or strikes a worker."""
    chance = cluster.random(f"faults from {time.monotonic()}")
    testbed = SimulatedTestbed(cluster, judges, RaftTrace(cluster))
    while True:
        await asyncio.sleep(chance.uniform(10, 140))
        (step,) = chance.choice(SURVIVABLE).steps(chance, 0.0, Settings())
        struck = targets.resolve(step.target, targets.Choice(cluster.view(), chance))
        undo = await testbed.inject(step, struck)
        try:
            await asyncio.sleep(step.ends)
        finally:
            await undo()


LOADS: dict[str, Load] = {
    "at rest": (),
    "with the user": (_work,),
    "with the user and faults": (_work, _break),
}


async def _rate(cluster: SimulatedCluster, load: Load, seconds: float) -> float:
    """Simulated seconds for each second of CPU."""
    began = time.process_time()
    await tasks.until_one_returns(asyncio.sleep(seconds), *(part(cluster) for part in load))
    return seconds / (time.process_time() - began)


async def _print_rates(began: float, cluster: SimulatedCluster) -> None:
    print(f"start: {time.process_time() - began:.1f} CPU seconds\n")
    print("| | simulated seconds per CPU second |\n| --- | ---: |")
    for name, load in LOADS.items():
        print(f"| {name} | {await _rate(cluster, load, RATE_SECONDS):.0f} |", flush=True)


def _heap_mebibytes() -> float:
    """Resident memory without mapped files, which the kernel can drop."""
    status = Path("/proc/self/status").read_text()
    return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def _open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


async def _print_memory(hours: int, cluster: SimulatedCluster) -> int:
    """Returns the exit code."""
    exits: list[Exit] = []
    cluster.observe(Exit, exits.append)
    print("| hour | Python's memory blocks | MiB | open files | daemons that exited |")
    print("| ---: | ---: | ---: | ---: | ---: |")
    judges = Judges(cluster)
    async with judges.watching():
        for hour in range(1, hours + 1):
            await _rate(cluster, (_work, partial(_disturb, judges)), HOUR - CALM)
            await asyncio.sleep(CALM)
            cluster.machine.collect_garbage()
            memory = f"{sys.getallocatedblocks():,} | {_heap_mebibytes():.0f}"
            print(f"| {hour} | {memory} | {_open_files()} | {len(exits)} |", flush=True)
            if judges.violations:
                break
        await judges.check_convergence()
        await judges.check_restart()
    print(f"\n{len(judges.violations)} violations", *judges.violations, sep="\n")
    return 1 if judges.violations else 0


def main(arguments: list[str]) -> int:
    match arguments:
        case []:
            simulate(SEED, partial(_print_rates, time.process_time()))
        case [hours] if hours.isdigit():
            return simulate(SEED, partial(_print_memory, int(hours)))
        case _:
            print("usage: python -m bench simulation [HOURS]")
            return 2
    return 0
