"""A scenario that could not run is refused before its first fault."""

from __future__ import annotations

import pytest
import yaml

from hardway.chaos.running import preflight
from hardway.chaos.scenarios import schema
from hardway.simulation.faults import PlannedCluster

CLUSTER = PlannedCluster.with_workers()


def problem(fields: str, cluster: PlannedCluster = CLUSTER) -> str:
    document = {"name": "x", "title": "x", "length": "60s", **yaml.safe_load(fields)}
    document.setdefault("faults", [{"fault": "kill", "target": "leader"}])
    document["faults"] = [{"at": "1s", "for": "5s", **step} for step in document["faults"]]
    scenario = schema.parse(document)
    checks = (preflight.why_unfit, preflight.why_no_load, preflight.why_overlapping)
    return next(filter(None, (check(scenario, cluster) for check in checks)), "")


@pytest.mark.parametrize(
    "fields",
    [
        "faults: [{fault: kill, target: majority/etcd}]",
        "faults: [{fault: delay, target: workers}]",
        "faults: [{fault: disk-full, target: any-host}]",
        "faults: [{fault: restart, target: all/kubelet}]",
        "faults: [{fault: partition, target: follower, with: {from: controller-0}}]",
        "faults: [{fault: disk-full, target: leader}, {fault: power-off, target: workers}]",
        "faults: [{fault: disk-full, target: leader}, {at: 30s, fault: power-off, target: all}]",
        "prepare: [{fault: starve, target: all}, {fault: kill, target: leader}]",
        "prepare: [{fault: loss, target: workers}]",
        "prepare: [{fault: small-disk, target: controllers}]\nfaults: [{fault: kill, target: leader}]",
        # Whether these overlap is known only when their targets have been chosen.
        "faults: [{fault: disk-full, target: leader}, {fault: power-off, target: follower}]",
        "faults: [{fault: disk-full, target: controller-2}, {fault: power-off, target: next-host}]",
        "prepare: [{fault: disk-full, target: follower, with: {leave: 1}}]",
        "prepare: [{fault: pause, target: worker-0/kubelet}]",
        "prepare: [{fault: pause, target: follower/apiserver}]",
        "faults: [{fault: stall, target: leader/etcd, with: {port: 2380}}]",
        "faults: [{fault: stall, target: worker-0/kubelet}]",
        "faults: [{fault: partition, target: controllers, with: {sides: apart, from: controllers}}]",
        "faults: [{at: 30s, fault: disk-full, target: leader}, {fault: power-off, target: all}]",
    ],
)
def test_accepted(fields: str) -> None:
    assert problem(fields) == ""


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ("faults: [{fault: kill, target: worker-9}]", "faults[0]: 'worker-9' is neither a host"),
        ("faults: [{fault: kill, target: any-worker/etcd}]", "does not run etcdlite"),
        ("faults: [{fault: restart, target: leader}]", "restart: this fault targets a unit"),
        ("faults: [{fault: partition, target: leader/etcd}]", "this fault targets a whole host"),
        ("faults: [{fault: partition, target: all}]", "no host is left"),
        ("faults: [{fault: loss, target: leader, with: {from: moon}}]", "moon"),
        ("faults: [{fault: sleep, target: leader}]", "its target must be `all`"),
        ("faults: [{fault: drain, target: leader}]", "not a worker"),
        ("faults: [{fault: stall, target: leader/etcd}]", "only to its peers"),
        ("faults: [{fault: rollout, target: all, with: {workload: shop}}]", "the only workload is `web`"),
        ("prepare: [{fault: pause, target: follower}]", "prepare[0]: the load can start only on a healthy"),
        ("prepare: [{fault: disk-full, target: follower}]", "only on a healthy cluster"),
        ("faults: [{fault: partition, target: controllers, with: {from: controllers}}]", "no host is left"),
        ("prepare: [{fault: pause, target: controllers/apiserver}]", "only on a healthy cluster"),
        ("prepare: [{fault: pause, target: worker-0/kubeproxy}]", "only on a healthy cluster"),
        (
            "prepare: [{fault: small-disk, target: leader}]\n"
            "faults: [{at: 30s, fault: power-off, target: all}]",
            "during the small-disk of prepare[0]",
        ),
        (
            "faults: [{fault: disk-full, target: leader}, {at: 1s, fault: power-off, target: all}]",
            "faults[1]: power-off cannot begin during the disk-full of faults[0], because both change",
        ),
        (
            "faults: [{at: 2s, fault: disk-full, target: leader}, {fault: power-off, target: all}]",
            "faults[0]: disk-full cannot begin during the power-off of faults[1]",
        ),
        (
            "prepare: [{fault: delay, target: worker-0}, {fault: delay, target: workers}]",
            "both change the network latency of worker-0",
        ),
        ("prepare: [{fault: power-off, target: worker-0}]", "move this step to `faults`"),
        (
            "faults: [{fault: pause, target: worker-0, for: 2s, every: 4s, times: 2},"
            " {at: 5s, fault: kill, target: workers/kubelet}]",
            "both change the process of worker-0/kubelet",
        ),
    ],
)
def test_refused(fields: str, words: str) -> None:
    assert words in problem(fields)


@pytest.mark.parametrize(("workers", "said"), [(1, "faults[0]: a drain needs a second worker"), (2, "")])
def test_a_drain_needs_a_second_worker(workers: int, said: str) -> None:
    assert problem("faults: [{fault: drain, target: worker-0}]", PlannedCluster.with_workers(workers)) == said


def test_no_shipped_scenario_has_overlapping_faults() -> None:
    assert not any(preflight.why_overlapping(scenario, CLUSTER) for scenario in schema.shipped())
