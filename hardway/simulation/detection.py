"""Pure functions that detect rare situations in logs, writes and CSI calls, and target user actions."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules import disks, leaders, nodes, scheduling
from hardway.simulation.judges.rules.common import POD_CONTROLLERS, claim_names, is_finished
from hardway.simulation.judges.rules.volumes import CLAIM, VOLUME
from hardway.simulation.situations import Situation
from hardway.simulation.user.actions import ADMITTED, ORIGIN, Action

_BY_LOG_MESSAGE = {
    "compacted etcd up to": Situation.COMPACTION,
    "etcd compacted what the cache had not seen": Situation.CACHE_RELOAD,
    "Watch expired": Situation.EXPIRED_WATCH,
}
_BY_EVENT = {"Liveness probe failed": Situation.FAILED_LIVENESS, "Waiting for detach": Situation.MULTI_ATTACH}
_BY_DELETER = {
    "scheduler": Situation.PREEMPTION,
    nodes.CONTROLLER: Situation.TAINT_EVICTION,
    nodes.POD_COLLECTOR: Situation.ORPHANED_POD,
}
BY_RESPONSE = {
    ("list", "", 410): Situation.EXPIRED_PAGE,
    ("create", "eviction", 429): Situation.BLOCKED_EVICTION,
}
"""The situation that an API response indicates, by verb, subresource and status code."""
BY_CSI_CALL = {"NodeStageVolume": Situation.STAGE, "NodeUnpublishVolume": Situation.UNPUBLISH}


def in_log_message(message: str) -> list[Situation]:
    return [situation for start, situation in _BY_LOG_MESSAGE.items() if message.startswith(start)]


def in_change(change: Change) -> Iterator[Situation]:
    old, new = change.old or {}, change.new or {}
    if change.kind == "Event":
        yield from (found for start, found in _BY_EVENT.items() if new.get("message", "").startswith(start))
        return
    reasons = [o.dig(o.condition(job, "Failed"), "reason") for job in (old, new) if change.kind == "Job"]
    phases = [o.dig(obj, "status", "phase") for obj in (old, new)]
    found = {
        Situation.LATE_WRITE: change.writer.has_failed and new,
        Situation.TAKEOVER: leaders.is_takeover(change),
        Situation.ADOPTION: change.is_update and not o.controller_of(old) and o.controller_of(new),
        Situation.UNREACHABLE: nodes.is_given_up(change),
        Situation.NEW_NODE: change.kind == "Node" and not old,
        Situation.FAILURE_POLICY: reasons == [None, "PodFailurePolicy"],
        Situation.AUTOSCALING: change.writer.path.endswith("/scale") and change.writer.unit == "controllers",
        Situation.RELEASED_VOLUME: phases == ["Bound", "Released"],
        Situation.ATTACH: change.kind == disks.ATTACHMENT and not old,
        Situation.DETACH: change.kind == disks.ATTACHMENT and change.begins_deletion,
        Situation.EXPANSION: change.kind == CLAIM and _waits_for_node(new) and not _waits_for_node(old),
    }
    if change.kind == "Pod":
        has_ended = is_finished(change.object) and not (change.old and is_finished(change.old))
        found |= {
            Situation.POD_CREATION: not old and change.writer.name in POD_CONTROLLERS.values(),
            Situation.WEBHOOK: not old and ADMITTED in o.annotations_of(new),
            Situation.BINDING: scheduling.is_binding(change),
            Situation.POD_START: phases == ["Pending", "Running"],
            Situation.POD_DELETION: change.begins_deletion,
            Situation.POD_END: has_ended,
            Situation.REJECTION: has_ended and "rejected" in o.status(new).get("message", ""),
        }
        if change.begins_deletion and change.writer.name in _BY_DELETER:
            yield _BY_DELETER[change.writer.name]
    yield from (situation for situation, is_reached in found.items() if is_reached)


def _waits_for_node(claim: Object) -> bool:
    return o.condition_status(claim, "FileSystemResizePending") == "True"


def aim(action: Action, changed: Object, history: History) -> Action | None:
    """Return the action with its target set to the pod or claim that `changed` refers to.

    Returns None if the changed object does not belong to the action's workload.
    """
    for pod in _related_pods(changed, history):
        if (o.namespace(pod), o.labels(pod).get(ORIGIN)) == (action.namespace, action.name):
            names = {"Pod": o.name(pod), CLAIM: next(iter(claim_names(pod)), action.name)}
            name = names.get(action.kind, action.name)
            return replace(action, name=name)
    return None


def _related_pods(obj: Any, history: History) -> list[Any]:
    """Return the pods that are related to an object.

    For a pod, this is the pod itself. For a claim or a VolumeAttachment, these are the pods that use its
    disk.
    """
    if obj["kind"] == "Pod":
        return [obj]
    claim = obj["metadata"]
    if obj["kind"] == disks.ATTACHMENT:
        volume = history.get(VOLUME, disks.volume_of(obj))
        claim = o.dig(volume, "spec", "claimRef") or {}
    return [
        pod for pod in history.all("Pod", claim.get("namespace")) if claim.get("name") in claim_names(pod)
    ]
