"""Delays a pause until it cannot shorten the grace period of a terminating pod.

The container runtime's timer keeps running while a container is paused, and Kubernetes cannot extend it.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from pathlib import Path

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.podresources import is_sidecar
from deploy.access.api import try_to
from deploy.backup.archive import BackupError
from deploy.inventory.volumes import claims_of, format_names

POLL = 1.0
KILL_SECONDS = 5.0  # after its grace period, a container is killed within this time unless its node is down
PATIENCE = 120.0  # seconds to wait for the pods whose termination began during the wait


def is_affected(pod: Object, nodes: Collection[str], now: float) -> bool:
    """Return True if a pause on these nodes would take time from the pod's grace period.

    That is the case if its containers may be paused, or if the paused kubelet may still have to signal them.
    """
    spec, deadline = o.spec(pod), pod["metadata"].get("deletionTimestamp")
    if not deadline or spec.get("nodeName") not in nodes or o.parse_time(deadline) + KILL_SECONDS < now:
        return False
    statuses = (*o.status(pod).get("containerStatuses", ()), *o.status(pod).get("initContainerStatuses", ()))
    if not any("running" in each.get("state", {}) for each in statuses):
        return False
    has_volume = bool(claims_of(pod)) or any("hostPath" in each for each in spec.get("volumes") or ())
    has_hook = any(o.dig(each, "lifecycle", "preStop") for each in spec["containers"])
    return has_volume or has_hook or any(map(is_sidecar, spec.get("initContainers") or ()))


def _affected(kubeconfig: Path, nodes: Collection[str]) -> list[Object]:
    pods = try_to(lambda api: api.get("/api/v1/pods")["items"], kubeconfig) or ()  # a backup needs only etcd
    return [pod for pod in pods if is_affected(pod, nodes, time.time())]


def wait(
    kubeconfig: Path, nodes: Collection[str], say: Callable[[str], None], keep_alive: Callable[[], None]
) -> bool:
    """Wait until no pod on these nodes is affected. Returns True if there was one. Raises BackupError."""
    if not (pods := _affected(kubeconfig, nodes)):
        return False
    last = max(o.parse_time(pod["metadata"]["deletionTimestamp"]) for pod in pods)
    names = format_names([o.key(pod) for pod in pods])
    say(f"waiting for {names} to terminate, which can take {max(0.0, last - time.time()):.0f} s")
    while pods := _affected(kubeconfig, nodes):
        if time.time() > last + PATIENCE:
            raise BackupError(
                "new pods keep terminating, and a pause would shorten their grace period. "
                "Try again later, or use `--without volumes` to back up everything else"
            )
        keep_alive()
        time.sleep(POLL)
    return True
