"""`python -m tests.hardway.simulation.storm SEED SECONDS`: a user at work under every fault of the machine.

It prints the hash of the history after each fault, so two runs show where they part. With COLLECT_OFTEN=1,
the garbage collector runs at other times.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable
from functools import partial
from random import Random

from hardway.simulation.cluster import SimulatedCluster, simulate
from hardway.simulation.machine import processes
from hardway.simulation.supervisor import Exit
from hardway.simulation.user.generator import generate_actions
from hardway.simulation.user.perform import perform

FAULTS = ("kill", "terminate", "pause", "power", "skew", "slow", "full", "block", "delay", "lose", "stall")


def strike(cluster: SimulatedCluster, fault: str, chance: Random) -> Callable[[], object]:
    """Begin a fault. Returns the function that ends it."""
    host, other = chance.sample([each.name for each in cluster.topology.hosts], 2)
    unit, controller = chance.choice(cluster.units(host)), chance.choice(cluster.hosts("controller"))
    match fault:
        case "kill" | "terminate" | "pause":
            getattr(cluster, fault)(host, unit)
            return partial(cluster.resume, host, unit)
        case "power":
            cluster.power_off(host)
            return partial(cluster.power_on, host)
        case "skew":
            cluster.skew_clock(host, chance.uniform(-60, 60))
            return partial(cluster.skew_clock, host, 0)
        case "slow" | "full":
            setattr(cluster.disk(controller), fault, 1)
            return partial(setattr, cluster.disk(controller), fault, 0)
        case "block":
            return cluster.network.block(host, other)
        case "delay":
            return cluster.network.delay(host, other, 0.3)
        case "lose":
            return cluster.network.lose_responses(controller, "balancer", 0.2)
    return cluster.network.stall(host, unit)


async def work(cluster: SimulatedCluster, seconds: float) -> None:
    loop = asyncio.get_running_loop()
    began = loop.time()
    async with cluster.client() as client, asyncio.TaskGroup() as group:
        for action in generate_actions(cluster.random("user"), seconds, cluster.hosts("worker")):
            await asyncio.sleep(began + action.at - loop.time())
            group.create_task(perform(client, action))


async def storm(seconds: float, cluster: SimulatedCluster) -> None:
    chance, loop = cluster.random("faults"), asyncio.get_running_loop()
    cluster.observe(Exit, print)
    async with asyncio.TaskGroup() as group:
        group.create_task(work(cluster, seconds))
        while loop.time() < seconds:
            for fault in chance.sample(FAULTS, len(FAULTS)):
                loop.call_later(chance.choice([1, 5, 20]), strike(cluster, fault, chance))
                await asyncio.sleep(3)
                print(f"{loop.time():.6f} {fault} {cluster.history_hash()}")


if __name__ == "__main__":
    if os.environ.get("COLLECT_OFTEN"):
        processes.TURNS_PER_COLLECTION, processes.TURNS_PER_FULL_COLLECTION = 77, 7700
    simulate(int(sys.argv[1]), partial(storm, float(sys.argv[2])))
