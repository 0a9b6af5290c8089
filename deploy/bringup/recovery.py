"""Checks whether the workloads that were ready before a command have become ready again."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from apimachinery import atomicfile, strictpath
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import Api, APIError, Unreachable, unless_gone
from deploy.inventory import workloads
from deploy.inventory.workloads import Workload
from deploy.plan.folder import RESTORED
from deploy.plan.state import State

FORMAT = 1
POLL = 1.0
STEADY_POLLS = 3  # a container without a probe is ready for a moment, even if it then fails at once
SCALED = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet")  # kinds in the `apps` API group


class Shortfall(NamedTuple):
    """A workload that has fewer ready pods than it had before the command."""

    workload: Workload
    ready: int
    expected: int
    is_final: bool = False  # a pod without a controller has failed or is gone, so waiting cannot help


@dataclass(frozen=True)
class Expected:
    """The expected number of ready pods per workload. The containers in `dead` are known to be gone."""

    counts: Mapping[Workload, int]
    dead: frozenset[str] = frozenset()

    def shortfalls(self, api: Api) -> list[Shortfall]:
        """Return the workloads that now have fewer ready pods than expected.

        Raises Unreachable or APIError.
        """
        pods = api.get("/api/v1/pods")["items"]
        ready = workloads.ready_counts(pods, self.dead)
        completed = {workloads.of(pod) for pod in pods if o.status(pod).get("phase") == "Succeeded"}
        alive = {workloads.of(pod) for pod in pods if not o.is_finished(pod)}
        found = []
        for workload, before in sorted(self.counts.items()):
            if ready[workload] >= before or (workload.kind == "Pod" and workload in completed):
                continue
            expected = min(before, _desired(api, workload, before))
            if ready[workload] < expected:
                is_final = workload.kind == "Pod" and workload not in alive
                found.append(Shortfall(workload, ready[workload], expected, is_final))
        return found

    def wait(self, api: Api, timeout: float) -> None:
        """Wait until every workload that can recover has its ready pods, for at most `timeout` seconds."""
        deadline, steady = time.monotonic() + timeout, 0
        while self.counts and time.monotonic() < deadline:
            try:
                steady = steady + 1 if all(each.is_final for each in self.shortfalls(api)) else 0
            except Unreachable, APIError:  # the caller's own check reports a persistent error
                steady = 0
            if steady == STEADY_POLLS:
                return
            time.sleep(POLL)


def _desired(api: Api, workload: Workload, otherwise: int) -> int:
    """Return the workload's current desired pod count, which drops if it is scaled down or loses a node."""
    if workload.api_version != "apps/v1" or workload.kind not in SCALED:
        return otherwise
    collection = f"/apis/apps/v1/namespaces/{workload.namespace}/{workload.kind.lower()}s"
    with unless_gone():
        found = api.get(f"{collection}/{workload.name}")
        if workload.kind == "DaemonSet":
            # A DaemonSet with no eligible node left still counts as an outage.
            return max(1, int(o.status(found).get("desiredNumberScheduled", otherwise)))
        return o.replicas(found)
    return 0


# -- from `restore` to the next `up` -----------------------------------------------------------------------


def _record(state: State) -> Path:
    return state.root / RESTORED


def expect_after_restore(state: State, pods: Sequence[Object]) -> None:
    """Record which workloads were ready in a backup, so that the next `up` can check that they recover.

    The old container IDs are recorded too, since restored pods look ready until their kubelets report again.
    """
    record = {
        "format": FORMAT,
        "ready": list(workloads.ready_counts(pods).items()),
        "dead": sorted(container for pod in pods for container in workloads.containers(pod)),
    }
    atomicfile.write(_record(state), json.dumps(record).encode())


def after_restore(state: State) -> Expected | None:
    """Return the workloads expected after a restore, or None if no check is pending.

    Raises ValueError or OSError.
    """
    if not strictpath.exists(_record(state)):
        return None
    record = json.loads(_record(state).read_bytes())
    if record["format"] != FORMAT:
        raise ValueError(f"{_record(state)} was written by a later version of Hardway")
    counts = {Workload(*names): count for names, count in record["ready"]}
    return Expected(counts, frozenset(record["dead"]))


def forget_restore(state: State) -> None:
    """Delete the record of restored workloads, after `up` has checked them."""
    _record(state).unlink(missing_ok=True)
