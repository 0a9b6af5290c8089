"""The columns of `kubectl get pods` (`pkg/printers/internalversion`, printPod)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery.kinds import common
from apimachinery.kinds.common import NONE, column, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Column


class _Summary:
    """The values in the columns of one pod."""

    def __init__(self, pod: Object) -> None:
        self.spec, self.status = spec_of(pod), status_of(pod)
        self.sidecars = {
            item.get("name")
            for item in self.spec.get("initContainers") or ()
            if item.get("restartPolicy") == "Always"
        }
        self.ready = self.restarts = 0
        self.last_restart = ""
        self.reason = self.status.get("reason") or self.status.get("phase", "")
        for condition in self.status.get("conditions") or ():
            if condition.get("type") == "PodScheduled" and condition.get("reason") == "SchedulingGated":
                self.reason = "SchedulingGated"
        initializing = self._init_containers()
        if not initializing or self._condition("Initialized"):
            self._containers()
        metadata = pod.get("metadata") or {}
        if metadata.get("deletionTimestamp"):
            if self.status.get("reason") == "NodeLost":
                self.reason = "Unknown"
            elif self.status.get("phase") not in ("Succeeded", "Failed"):
                self.reason = "Terminating"

    @property
    def total(self) -> int:
        return len(self.spec.get("containers") or ()) + len(self.sidecars)

    def _condition(self, name: str) -> bool:
        conditions = self.status.get("conditions") or ()
        return any(item.get("type") == name and item.get("status") == "True" for item in conditions)

    def _count(self, container: Mapping[str, Any]) -> None:
        self.restarts += container.get("restartCount", 0)
        finished = common.dig(container, "lastState", "terminated", "finishedAt") or ""
        self.last_restart = max(self.last_restart, finished)

    def _init_containers(self) -> bool:
        """Count the init containers. True if the pod is still initializing."""
        sidecar_restarts, sidecar_last = 0, ""
        statuses = self.status.get("initContainerStatuses") or ()
        for at, container in enumerate(statuses):
            self._count(container)
            sidecar = container.get("name") in self.sidecars
            if sidecar:
                sidecar_restarts += container.get("restartCount", 0)
                sidecar_last = max(
                    sidecar_last, common.dig(container, "lastState", "terminated", "finishedAt") or ""
                )
            state = container.get("state") or {}
            terminated, waiting = state.get("terminated"), state.get("waiting") or {}
            if terminated is not None and not terminated.get("exitCode"):
                continue
            if sidecar and container.get("started"):
                self.ready += bool(container.get("ready"))
                continue
            if terminated is not None:
                self.reason = "Init:" + (terminated.get("reason") or _exit(terminated))
            elif waiting.get("reason") and waiting["reason"] != "PodInitializing":
                self.reason = "Init:" + waiting["reason"]
            else:
                self.reason = f"Init:{at}/{len(self.spec.get('initContainers') or ())}"
            if self._condition("Initialized"):
                break
            return True
        self.restarts, self.last_restart = sidecar_restarts, sidecar_last
        return False

    def _containers(self) -> None:
        running = False
        for container in reversed(self.status.get("containerStatuses") or ()):
            self._count(container)
            state = container.get("state") or {}
            terminated, waiting = state.get("terminated"), state.get("waiting") or {}
            if waiting.get("reason"):
                self.reason = waiting["reason"]
            elif terminated is not None:
                self.reason = terminated.get("reason") or _exit(terminated)
            elif container.get("ready") and "running" in state:
                running = True
                self.ready += 1
        if self.reason == "Completed" and running:
            self.reason = "Running" if self._condition("Ready") else "NotReady"


def _exit(terminated: Mapping[str, Any]) -> str:
    if terminated.get("signal"):
        return f"Signal:{terminated['signal']}"
    return f"ExitCode:{terminated.get('exitCode', 0)}"


def _ready(summary: _Summary) -> str:
    return f"{summary.ready}/{summary.total}"


def _restarts(summary: _Summary) -> common.Since | str:
    if summary.restarts and summary.last_restart:
        return common.Since(summary.last_restart, f"{summary.restarts} ({{}} ago)")
    return str(summary.restarts)


def _ip(pod: Object) -> str:
    ips = status_of(pod).get("podIPs") or ()
    return (ips[0].get("ip") if ips else status_of(pod).get("podIP")) or NONE


def _gates(pod: Object) -> str:
    gates = spec_of(pod).get("readinessGates") or ()
    if not gates:
        return NONE
    true = {
        item.get("type") for item in status_of(pod).get("conditions") or () if item.get("status") == "True"
    }
    return f"{sum(gate.get('conditionType') in true for gate in gates)}/{len(gates)}"


_ENDED = {
    "Succeeded": "The pod has completed successfully.",
    "Failed": "The pod failed.",
}


def row_conditions(pod: Object) -> list[Object] | None:
    phase = status_of(pod).get("phase", "")
    if phase not in _ENDED:
        return None
    return [{"type": "Completed", "status": "True", "reason": phase, "message": _ENDED[phase]}]


COLUMNS = (
    common.NAME,
    Column("Ready", _ready, summary=_Summary),
    Column("Status", lambda summary: summary.reason, summary=_Summary),
    Column("Restarts", _restarts, summary=_Summary),
    common.AGE,
    column("IP", _ip, wide=True),
    column("Node", common.text("spec", "nodeName", absent=NONE), wide=True),
    column("Nominated Node", common.text("status", "nominatedNodeName", absent=NONE), wide=True),
    column("Readiness Gates", _gates, wide=True),
)
