"""Nodes without a kubelet, and pods on them. They show what controllers do, and no container starts."""

from __future__ import annotations

import datetime as dt
from typing import Any

from apimachinery.objects import Object
from tests.e2e.cluster import Cluster

# The cloud has not taken such a node up, so it does not miss its machine.
STRANGER = {"key": "node.cloudprovider.kubernetes.io/uninitialized", "value": "true", "effect": "NoSchedule"}
ROLE = "e2e-hollow"
UNMOVED = [{"operator": "Exists"}]  # pods that stay whatever becomes of their node


def node(name: str, *, ready: bool = True, **labels: str) -> Object:
    """A node that reports its status once and never again."""
    now = dt.datetime.now(dt.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    says = {"type": "Ready", "status": str(ready), "lastHeartbeatTime": now, "lastTransitionTime": now}
    capacity = {"cpu": "64", "memory": "64Gi", "pods": "110"}
    own = {ROLE: "", "kubernetes.io/hostname": name, **labels}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": own},
        "spec": {"taints": [STRANGER]},
        "status": {"conditions": [says], "capacity": capacity, "allocatable": capacity},
    }


def pod_spec(**more: Any) -> Object:
    container = {"name": "c", "image": "nowhere/nothing:1", "imagePullPolicy": "Never"}
    container |= more.pop("container", {})
    return {
        "terminationGracePeriodSeconds": 0,
        "tolerations": UNMOVED,
        "containers": [container],
        **more,
    }


def remove(cluster: Cluster) -> None:
    cluster.kubectl("delete", "nodes", "-l", ROLE, "--timeout=60s", code=None)
