"""Shows that each expectation can fail: simulates an outage that the scenario does not declare.

    python -m tests.hardway.chaos.scenarios.undeclared quorum-lost middle

It prints the verdict of the case's expectation. The outage stands for a bug. It comes at the start, in the
middle or at the end of the time that the expectation judges. With `never`, the expectation must hold.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from unittest import mock

import yaml

from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import Run, Simulated
from hardway.chaos.running.runner import Execution
from hardway.chaos.scenarios import schema
from hardway.simulation.cluster import SimulatedCluster, simulate
from hardway.simulation.judges.judges import Judges
from hardway.simulation.rafttrace import RaftTrace
from hardway.simulation.runtime import Container
from hardway.simulation.testbed import SimulatedTestbed
from kubeclient.resources import PODS

Outage = Callable[[SimulatedCluster], Awaitable[None]]
NAMESPACE = "undeclared"
MOMENTS = ("start", "middle", "end")
CONTROLLERS = ("controller-0", "controller-1", "controller-2")


def hang(unit: str, hosts: tuple[str, ...], seconds: float) -> Outage:
    async def outage(cluster: SimulatedCluster) -> None:
        for host in hosts:
            cluster.pause(host, unit)
        await asyncio.sleep(seconds)
        for host in hosts:
            cluster.resume(host, unit)

    return outage


async def leak_packets(cluster: SimulatedCluster) -> None:
    """The members reach each other, though the scenario has cut them off."""
    with mock.patch.object(cluster.network, "passes", lambda *link: True):
        await asyncio.sleep(10)


async def part_workers(cluster: SimulatedCluster) -> None:
    """Each worker still reaches its own pod."""
    with contextlib.ExitStack() as undos:
        for other in ("worker-1", "worker-2"):
            undos.callback(cluster.network.block("worker-0", other))
        await asyncio.sleep(8)


async def lose_rules(cluster: SimulatedCluster) -> None:
    with mock.patch.object(cluster, "proxy_rules", lambda host: None):
        await asyncio.sleep(12)


def _web_server(cluster: SimulatedCluster) -> Container:
    return next(each for each in cluster.containers("worker-0") if each.namespace == NAMESPACE)


async def delete_pod(cluster: SimulatedCluster) -> None:
    async with cluster.client() as client:
        await client.delete(PODS, _web_server(cluster).pod, NAMESPACE)


async def crash_container(cluster: SimulatedCluster) -> None:
    cluster._hosts["worker-0"].runtime.exit_container(_web_server(cluster).id, 1)


@dataclass(frozen=True)
class Case:
    """`times` are the seconds at which the outage begins, for each of MOMENTS."""

    expectation: str
    faults: str
    outage: Outage
    times: tuple[float, float, float] = (1, 15, 29)


MEMBER_DOWN = "{at: 1s, for: 40s, fault: kill, target: controller-0/etcd}"
WORKER_OFF = "{at: 1s, for: 40s, fault: power-off, target: worker-2}"
CASES = {
    "quorum-lost": Case("writes-continue", MEMBER_DOWN, hang("etcdlite", ("controller-1",), 12)),
    "quorum-lost-on-lossy-links": Case(
        "writes-continue",
        "{at: 1s, for: 40s, fault: loss, target: controllers, with: {percent: 1}}",
        hang("etcdlite", CONTROLLERS, 12),
    ),
    "quorum-lost-beside-a-slow-member": Case(
        "writes-continue",
        "{at: 1s, for: 40s, fault: delay, target: follower, with: {ms: 250}}",
        hang("etcdlite", CONTROLLERS, 12),
    ),
    "partition-leaks": Case(
        "no-quorum-no-write",
        "{at: 1s, for: 38s, fault: partition, target: controllers, with: {from: controllers, sides: apart}}",
        leak_packets,
    ),
    "backup-fails": Case(
        "backups-complete",
        "{at: 1s, for: 12s, every: 50s, times: 3, fault: kill, target: controller-0/etcd}",
        hang("etcdlite", CONTROLLERS[1:], 40),
        (4, 54, 104),
    ),
    "workers-parted": Case("service-continues", MEMBER_DOWN, part_workers, (1, 17, 33)),
    "rules-lost": Case("service-continues", WORKER_OFF, lose_rules),
    "pod-deleted": Case("pods-stay", WORKER_OFF, delete_pod, (1, 20, 40)),
    "pod-deleted-before-its-excuse": Case(
        "pods-stay", "{at: 40s, for: 2s, fault: power-off, target: worker-0}", delete_pod, (1, 18, 35)
    ),
    "pod-not-ready": Case("pods-ready", WORKER_OFF, crash_container, (1, 20, 40)),
    "container-crashes": Case("no-restart", WORKER_OFF, crash_container, (1, 20, 40)),
    # The pods are evicted after about 50 s. They do move in the end, but too late.
    "pods-move-late": Case(
        "pods-moved",
        "{at: 1s, for: 240s, until: pods-moved, fault: power-off, target: worker-2}",
        hang("scheduler", CONTROLLERS, 130),
        (1, 20, 40),
    ),
    "rollout-stuck": Case("rolls-out", MEMBER_DOWN, hang("scheduler", CONTROLLERS, 180), (1, 20, 41)),
}


def scenario_of(case: Case) -> schema.Scenario:
    step = yaml.safe_load(case.faults)
    return schema.parse(
        {
            "name": NAMESPACE,
            "title": "An outage that no fault explains",
            "length": "101s" if "every" in step else "40s",
            "workload": {"storeClients": 1, "apiWriters": 1, "pause": "2s", "toleration": "0s"},
            "faults": [step],
            "expect": [case.expectation],
        }
    )


def run_case(case: Case, moment: str) -> Run:
    """Only the scenario's own checks judge it, as on a real cluster."""

    async def main(cluster: SimulatedCluster) -> Run:
        async def cause_outage() -> None:
            await asyncio.sleep(case.times[MOMENTS.index(moment)])
            await case.outage(cluster)

        async def begin() -> None:
            if moment != "never":
                group.create_task(cause_outage())

        testbed = SimulatedTestbed(cluster, Judges(cluster), RaftTrace(cluster))
        async with cluster.client() as client, asyncio.TaskGroup() as group:
            execution = Execution(testbed, scenario_of(case), 1, client, NAMESPACE, lambda line: None, begin)
            run = await execution.execute()
        testbed.add_etcd_record(run)
        run.simulated = Simulated()
        return run

    return simulate(1, main)


def verdict(case: Case, moment: str) -> str:
    run = run_case(case, moment)
    assert not run.broken, run.broken
    result = next(each for each in decide(run).results if each.check == case.expectation)
    if result.violations:
        return f"violated: {result.violations[0]}"
    return f"not judged: {result.why_not_judged}" if result.why_not_judged else "held"


if __name__ == "__main__":
    print(verdict(CASES[sys.argv[1]], sys.argv[2]))
