"""A second scheduler with its own profiles, beside the cluster's."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from apimachinery.objects import Object
from tests.e2e import groups
from tests.e2e.cluster import Cluster
from tests.e2e.placing import NAMESPACE, Placing, milli, on, pod
from tests.e2e.space import space

pytestmark = groups.PODS
SHAPE = [{"utilization": 0, "score": 0}, {"utilization": 100, "score": 10}]


def only(plugin: str) -> Object:
    return {"score": {"disabled": [{"name": "*"}], "enabled": [{"name": plugin}]}}


def profiles(kubeconfig: Path) -> Object:
    def rating(name: str, strategy: str, **more: Any) -> Object:
        arguments = {"type": strategy, "resources": [{"name": "cpu", "weight": 1}], **more}
        return {
            "schedulerName": name,
            "plugins": only("NodeResourcesFit"),
            "pluginConfig": [{"name": "NodeResourcesFit", "args": {"scoringStrategy": arguments}}],
        }

    return {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": str(kubeconfig)},
        "leaderElection": {"leaderElect": False},
        "profiles": [
            rating("packer", "MostAllocated"),
            rating("leveller", "LeastAllocated"),
            rating("shaper", "RequestedToCapacityRatio", requestedToCapacityRatio={"shape": SHAPE}),
            {"schedulerName": "balancer", "plugins": only("NodeResourcesBalancedAllocation")},
        ],
    }


def matching_memory(placed: Placing, cpu: int) -> str:
    """The amount of memory that is the same fraction of worker-1 as `cpu` (in thousandths)."""
    capacity = placed.cluster.get("node", "worker-1")["status"]["allocatable"]
    return f"{int(capacity['memory'].removesuffix('Ki')) * cpu // milli(capacity['cpu'])}Ki"


def contenders() -> list[Object]:
    """Two pods that need the same host port. The second one has the higher priority."""
    port = {"ports": [{"containerPort": 1, "hostPort": 30998}]}
    where: Object = {"affinity": on("worker-2"), "schedulerName": "packer"}
    return [
        pod("sooner", container=port, **where),
        pod("later", container=port, priorityClassName="placing-high", **where),
    ]


@pytest.fixture
def placed(cluster: Cluster) -> Iterator[Placing]:
    """An empty namespace, since in a score even a pod without requests counts as 100m."""
    cluster.kubectl("create", "priorityclass", "placing-high", "--value=1000")
    try:
        with space(cluster, NAMESPACE):
            yield Placing(cluster)
    finally:
        cluster.kubectl("delete", "priorityclass", "placing-high")


def test_a_second_scheduler_with_its_own_profiles(placed: Placing, tmp_path: Path) -> None:
    """Some profiles prefer the fuller node and some the emptier one.

    The balancing profile prefers the node with little free CPU for a pod that needs memory. Waiting pods are
    scheduled by priority.
    """
    file = tmp_path / "config.yaml"
    file.write_text(yaml.safe_dump(profiles(placed.cluster.kubeconfig)))
    both = on("worker-1", "worker-2")
    ballast = placed.free_cpu("worker-1")["worker-1"] * 2 // 3
    placed.apply([pod("ballast", requests={"cpu": f"{ballast}m"}, affinity=on("worker-1"))])
    placed.settle("ballast")
    assert placed.node("ballast") == "worker-1"
    placed.apply(contenders())
    argv = [sys.executable, "-m", "scheduler", f"--config={file}", "--secure-port=0"]
    second = subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        small = {"cpu": "10m"}
        names = {"packed": "packer", "level": "leveller", "shaped": "shaper"}
        memory = {"cpu": "10m", "memory": matching_memory(placed, ballast)}
        placed.apply([pod("balanced", requests=memory, affinity=both, schedulerName="balancer")])
        placed.apply(
            [pod(name, requests=small, affinity=both, schedulerName=each) for name, each in names.items()]
        )
        placed.settle(*names)
        assert (placed.node("packed"), placed.node("level")) == ("worker-1", "worker-2")
        placed.settle("balanced", "sooner", "later")
        assert (placed.node("shaped"), placed.node("balanced")) == ("worker-1", "worker-1")
        assert (placed.node("later"), placed.node("sooner")) == ("worker-2", "")
    finally:
        second.terminate()
        second.wait(30)
