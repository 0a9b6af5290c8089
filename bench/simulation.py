"""`python -m bench simulation [HOURS [faults]]`: the speed of the simulated cluster, or its memory over time.

A user rolls out six pods each minute, and replaces a ConfigMap every ten seconds. Every 10 to 40 seconds, a
daemon is killed or a host is cut off. Memory is measured after a calm minute. That run has no faults unless
they are asked for, because a kill would hide what a daemon accumulates.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

from apimachinery.errors import StatusError
from componentbase import tasks
from hardway.chaos.simulation.cluster import SimulatedCluster, simulate
from kubeclient.http1.message import ConnectionFailed
from kubeclient.resources import CONFIGMAPS, DEPLOYMENTS

SEED = 1
RATE_SECONDS = 600
HOUR = 3600
LONGEST_FAULT = 70


def _deployment(version: int) -> dict[str, Any]:
    labels = {"app": "web"}
    container = {"name": "web", "image": "web:1", "args": [str(version)]}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 6, "selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"name": "web"}, "spec": spec}


async def _work(cluster: SimulatedCluster) -> None:
    async with cluster.client() as client:
        with contextlib.suppress(StatusError):  # an earlier period has created it
            await client.create(DEPLOYMENTS, _deployment(0), "default")
        for step in itertools.count(1):
            with contextlib.suppress(StatusError, ConnectionFailed):
                await client.delete_collection(CONFIGMAPS, "default", label_selector="bench")
                metadata = {"generateName": "map-", "labels": {"bench": ""}}
                await client.create(CONFIGMAPS, {"metadata": metadata}, "default")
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


LOADS = {"at rest": (), "with the user": (_work,), "with the user and faults": (_work, _break)}


async def _rate(cluster: SimulatedCluster, load: str, seconds: float) -> float:
    """Simulated seconds for each second of CPU."""
    began = time.process_time()
    await tasks.until_one_returns(asyncio.sleep(seconds), *(part(cluster) for part in LOADS[load]))
    return seconds / (time.process_time() - began)


async def _print_rates(began: float, cluster: SimulatedCluster) -> None:
    print(f"start: {time.process_time() - began:.1f} CPU seconds\n")
    print("| | simulated seconds per CPU second |\n| --- | ---: |")
    for load in LOADS:
        print(f"| {load} | {await _rate(cluster, load, RATE_SECONDS):.0f} |", flush=True)


def _heap_mebibytes() -> float:
    """Resident memory without mapped files, which the kernel can drop."""
    status = Path("/proc/self/status").read_text()
    return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def _open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


async def _print_memory(load: str, hours: int, cluster: SimulatedCluster) -> None:
    print(f"| hour, {load} | seconds per CPU second | Python's memory blocks | MiB | open files |")
    print("| ---: | ---: | ---: | ---: | ---: |")
    for hour in range(1, hours + 1):
        calm = LONGEST_FAULT + 60
        rate = await _rate(cluster, load, HOUR - calm)
        await asyncio.sleep(calm)
        cluster.machine.collect_garbage()
        blocks, files = sys.getallocatedblocks(), _open_files()
        print(f"| {hour} | {rate:.0f} | {blocks:,} | {_heap_mebibytes():.0f} | {files} |", flush=True)


def main(arguments: list[str]) -> int:
    match arguments:
        case []:
            simulate(SEED, partial(_print_rates, time.process_time()))
        case [hours] if hours.isdigit():
            simulate(SEED, partial(_print_memory, "with the user", int(hours)))
        case [hours, "faults"] if hours.isdigit():
            simulate(SEED, partial(_print_memory, "with the user and faults", int(hours)))
        case _:
            print("usage: python -m bench simulation [HOURS [faults]]")
            return 2
    return 0
