"""What a converged cluster may still write, and what a restart of all daemons may change. Pure.

A daemon that starts knows only what is stored. If it then acts, the one before it held something stale.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.simulation.judges.history import Change, Container, describe

PROBE = "judges"
"""The name of the ConfigMap that the judges write."""
_BOOKKEEPING = frozenset(
    {
        "resourceVersion",
        "managedFields",
        "lastHeartbeatTime",
        "lastTransitionTime",
        "lastUpdateTime",
        "message",
        "images",  # a node reports them with its next status
        "endpoints.kubernetes.io/last-change-trigger-time",
    }
)


def _is_routine(obj: Object) -> bool:
    """True for what is written without a change of the cluster, or whenever an API server starts."""
    if obj["kind"] in ("Endpoints", "EndpointSlice"):
        return o.key(obj) == "default/kubernetes"
    # A creation that fails leaves its address and its charge behind, until a periodic repair.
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


def breaks_quiet(change: Change) -> bool:
    if change.kind == "Node":
        return any(_differences(change.old, change.new))
    return not _is_routine(change.object)


def changes_by_restart(before: Sequence[Object], changes: Sequence[Change]) -> Iterator[str]:
    """A status may change for a moment. Only creations, deletions and lasting changes count."""
    latest = {}
    for change in filter(breaks_quiet, changes):
        if change.old is None or change.new is None or change.begins_deletion:
            yield f"{describe(change.object)} was {'created' if change.old is None else 'deleted'}"
        latest[o.uid(change.object)] = change.new
    for obj in before:
        for difference in _differences(obj, latest.get(o.uid(obj)) or obj):
            yield f"{describe(obj)} changed {difference}"


def containers_by_restart(before: Sequence[Container], after: Sequence[Container]) -> Iterator[str]:
    for container in sorted(set(before) ^ set(after)):
        verb = "stopped" if container in before else "started"
        yield f"{container.node} {verb} the container {container.name} of {container.pod_key}"
