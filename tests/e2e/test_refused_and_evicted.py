"""Pods that a node refuses or evicts: a host port in use, too little memory.

The status and the event have the reason of Kubernetes, and the node recovers afterwards.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml

from apimachinery.objects import Object
from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually

pytestmark = groups.NODES
NODE, CONFIG = "worker-1", "/etc/kubernetes/kubelet-config.yaml"
NAMESPACE = "e2e-pressure"


def pod(name: str, **container: object) -> str:
    """A pod with a `nodeName`, so that the scheduler is not involved."""
    main = {"name": "main", "image": "busybox:1.35", "command": ["sleep", "3600"], **container}
    spec = {"nodeName": NODE, "terminationGracePeriodSeconds": 0, "containers": [main]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


@pytest.fixture(scope="module")
def space(cluster: Cluster) -> Iterator[Cluster]:
    cluster.kubectl("create", "namespace", NAMESPACE)
    account = ("-n", NAMESPACE, "get", "serviceaccounts", "-o", "name")
    eventually("account", lambda: "default" in cluster.kubectl(*account))
    yield cluster
    cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=120s")


def status(cluster: Cluster, name: str) -> Object:
    found: Object = cluster.get("pod", name, "-n", NAMESPACE)["status"]
    return found


def reasons(cluster: Cluster, name: str) -> set[str]:
    events = cluster.get("events", "-n", NAMESPACE, "--field-selector", f"involvedObject.name={name}")
    return {event["reason"] for event in events["items"]}


def under_pressure(cluster: Cluster, kind: str = "MemoryPressure") -> bool:
    conditions = cluster.get("node", NODE)["status"]["conditions"]
    return any(each["type"] == kind and each["status"] == "True" for each in conditions)


def taints(cluster: Cluster) -> set[str]:
    return {taint["key"] for taint in cluster.get("node", NODE)["spec"].get("taints") or []}


def test_a_port_that_is_taken(space: Cluster) -> None:
    ports = [{"containerPort": 80, "hostPort": 31999}]
    space.kubectl("-n", NAMESPACE, "apply", "-f", "-", stdin=pod("first", ports=ports))
    space.kubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", "pod/first", "--timeout=120s")
    space.kubectl("-n", NAMESPACE, "apply", "-f", "-", stdin=pod("second", ports=ports))
    eventually("refused", lambda: status(space, "second").get("reason") == "NodePorts", 60)
    assert status(space, "second")["phase"] == "Failed"
    eventually("event", lambda: "NodePorts" in reasons(space, "second"), 60)
    space.kubectl("-n", NAMESPACE, "delete", "pod", "first", "second", "--now")
    space.kubectl("-n", NAMESPACE, "apply", "-f", "-", stdin=pod("third", ports=ports))
    space.kubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", "pod/third", "--timeout=120s")


@contextmanager
def starved(space: Cluster) -> Iterator[None]:
    """A node whose eviction thresholds for memory and process ids are higher than its free amount."""
    before = space.on_host(NODE, "cat", CONFIG)

    def put(text: str) -> None:
        space.on_host(NODE, "sh", "-c", f'printf %s "$1" > {CONFIG}', "sh", text)
        space.hardway("restart", NODE, "kubelet")

    wanted = {"memory.available": "1000Gi", "pid.available": "1G"}
    hungry = {"evictionHard": wanted, "evictionPressureTransitionPeriod": "2s"}
    hungry["protectKernelDefaults"] = True  # the kubelet must start with it, whatever the machine's sysctls
    space.kubectl("-n", NAMESPACE, "apply", "-f", "-", stdin=pod("victim"))
    space.kubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", "pod/victim", "--timeout=120s")
    put(yaml.safe_dump({**yaml.safe_load(before), **hungry}))
    try:
        yield
    finally:
        put(yaml.safe_dump({**yaml.safe_load(before), "evictionPressureTransitionPeriod": "2s"}))
        eventually("relieved", lambda: not under_pressure(space), 120)
        put(before)


def check_the_eviction(space: Cluster) -> None:
    eventually("pressure", lambda: under_pressure(space), 120)
    eventually("evicted", lambda: status(space, "victim").get("reason") == "Evicted", 120)
    found = status(space, "victim")
    assert found["phase"] == "Failed" and "low on resource: memory" in found["message"]
    eventually("event", lambda: "Evicted" in reasons(space, "victim"), 60)
    eventually("processes", lambda: under_pressure(space, "PIDPressure"), 60)
    wanted = {f"node.kubernetes.io/{what}-pressure" for what in ("memory", "pid")}
    eventually("taints", lambda: wanted <= taints(space), 60)


def check_that_the_node_takes_pods_again(space: Cluster) -> None:
    eventually("taints are gone", lambda: not any("pressure" in each for each in taints(space)), 120)
    space.kubectl("-n", NAMESPACE, "apply", "-f", "-", stdin=pod("after"))
    space.kubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", "pod/after", "--timeout=120s")


def test_memory_that_runs_out_evicts_who_asked_for_none_and_the_node_recovers(space: Cluster) -> None:
    with starved(space):
        check_the_eviction(space)
    check_that_the_node_takes_pods_again(space)
