"""Pure checks of what a converged cluster may still write, and of what restarting all daemons may change.

A freshly started daemon knows only the stored state. If it then changes something, the previous process must
have had stale state in memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import Container, History
from hardway.simulation.judges.rules import budgets, programs
from hardway.simulation.judges.rules.lifecycle import PROBE

DELETION_TIMEOUT = 120.0  # seconds after which a disruption without a deletion is forgotten
_BOOKKEEPING = frozenset(
    {
        "resourceVersion",
        "managedFields",
        "generation",
        "lastHeartbeatTime",
        "lastTransitionTime",
        "lastUpdateTime",
        "message",
        "images",  # a node reports them with its next status
        "zone",  # a Node's new zone label reaches an endpoint only when the Service next changes
        "endpoints.kubernetes.io/last-change-trigger-time",
    }
)


def _is_routine(obj: Object) -> bool:
    """Return True for objects that are written even in an idle cluster, or when an API server starts."""
    if obj["kind"] in ("Endpoints", "EndpointSlice"):
        return o.key(obj) == "default/kubernetes"
    if obj["kind"] == "HorizontalPodAutoscaler":
        return True  # its status is updated every 15 seconds and depends on in-memory recommendations
    # A failed creation leaves its IP address and its quota charge behind until a periodic repair.
    return obj["kind"] in ("Lease", "IPAddress", "ResourceQuota") or o.name(obj) == PROBE


def _differences(old: Any, new: Any, path: str = "") -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key in sorted((old.keys() | new.keys()) - _BOOKKEEPING):
            yield from _differences(old.get(key), new.get(key), f"{path}.{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from _differences(before, after, f"{path}[{index}]")
    elif old != new:
        yield f"{path} from {old!r:.200} to {new!r:.200}"


def crash_looping_pods(history: History) -> list[Object]:
    """Return the pods whose containers are in a permanent crash loop."""
    return [pod for pod in history.all("Pod") if programs.crashes_for_ever(pod, history)]


def _depends_on_pods(obj: Object, pods: Sequence[Object]) -> bool:
    """Return True if an object's status may change whenever the status of these pods changes."""
    if obj["kind"] == "Pod":
        return o.uid(obj) in map(o.uid, pods)
    counts_pods = obj["kind"] in ("Endpoints", "EndpointSlice") or "selector" in o.spec(obj)
    return counts_pods and o.namespace(obj) in map(o.namespace, pods)


def breaks_quiet(change: Change, crash_looping: Sequence[Object] = ()) -> bool:
    if change.kind in ("Node", "EndpointSlice") and not any(_differences(change.old, change.new)):
        return False
    return not _is_routine(change.object) and not (
        change.is_update and _depends_on_pods(change.new, crash_looping)
    )


def _has_expired_timer(before: Object, after: Object, history: History) -> bool:
    """Return True if a timeout in the object has expired, which explains a status change at the restart."""
    starts = []
    if before["kind"] == budgets.BUDGET:
        starts = [(stamp, DELETION_TIMEOUT) for stamp in o.status(before).get("disruptedPods", {}).values()]
    elif before["kind"] == "Pod" and o.condition_status(before, "DisruptionTarget") == "True":
        starts = [(o.dig(o.condition(before, "DisruptionTarget"), "lastTransitionTime"), DELETION_TIMEOUT)]
    elif before["kind"] == "Deployment" and o.condition_status(after, "Progressing") == "False":
        progressed = o.dig(o.condition(before, "Progressing"), "lastUpdateTime")
        starts = [(progressed, before["spec"]["progressDeadlineSeconds"])]
    return any(o.parse_time(start) + seconds <= history.now for start, seconds in starts)


def unless_backoff_ended(changes: Sequence[Change], refused: Set[str]) -> Case:
    """Return an excused case if the restart ended a workload's back-off, and JUDGED otherwise.

    `refused` holds the UIDs of workloads that were backing off after a rejected pod. A restarted controller
    retries them immediately.
    """
    owners = [
        o.controller_of(change.new) for change in changes if change.old is None and change.kind == "Pod"
    ]
    is_admitted = any(owner and owner["uid"] in refused for owner in owners)
    return Case("the restart ended a workload's back-off") if is_admitted else JUDGED


def changes_by_restart(
    before: Sequence[Object], changes: Sequence[Change], history: History
) -> Iterator[tuple[Object, str]]:
    """Yield each object that the restart created, deleted or permanently changed, with a description.

    A status that changes only temporarily is ignored.
    """
    crash_looping = crash_looping_pods(history)
    latest = {}
    for change in changes:
        if not breaks_quiet(change, crash_looping):
            continue
        if change.old is None or change.new is None or change.begins_deletion:
            yield change.object, f"was {'created' if change.old is None else 'deleted'}"
        latest[o.uid(change.object)] = change.new
    for obj in before:
        after = latest.get(o.uid(obj))
        if after is None:
            continue
        if _has_expired_timer(obj, after, history):
            after = {**after, "status": obj["status"]}
        for difference in _differences(obj, after):
            yield obj, f"changed {difference}"


def containers_by_restart(before: Sequence[Container], history: History) -> Iterator[tuple[str, str]]:
    """Yield the node and a description for each container that was stopped or started across the restart."""
    crash_looping = set(map(o.uid, crash_looping_pods(history)))
    for container in sorted(set(before) ^ set(history.containers)):
        if container.pod_uid not in crash_looping:
            verb = "stopped" if container in before else "started"
            yield container.node, f"{verb} the container {container.name} of {container.pod_key}"
