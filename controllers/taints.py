"""The taints that Kubernetes itself knows. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery import objects
from apimachinery.api import Taint
from apimachinery.objects import AnyObject

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
MEMORY_PRESSURE = "node.kubernetes.io/memory-pressure"
DISK_PRESSURE = "node.kubernetes.io/disk-pressure"
PID_PRESSURE = "node.kubernetes.io/pid-pressure"
NETWORK_UNAVAILABLE = "node.kubernetes.io/network-unavailable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"

NO_SCHEDULE = "NoSchedule"
NO_EXECUTE = "NoExecute"


def taints(node: AnyObject) -> Sequence[Taint]:
    return objects.spec(node).get("taints") or ()
