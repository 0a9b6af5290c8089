"""The rare situations that a search should reach. A fault can be aimed at the moment of one. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterator

from apimachinery import objects as o
from hardway.chaos.simulation.changes import Change
from hardway.chaos.simulation.judges.rules import leaders, nodes, scheduling
from hardway.chaos.simulation.judges.rules.common import POD_CONTROLLERS, is_finished
from hardway.chaos.simulation.user.actions import ADMITTED


class Situation(enum.StrEnum):
    VOTE = "an etcd member grants a vote"
    ELECTION = "etcd elects a leader"
    SNAPSHOT = "an etcd member gets a snapshot"
    TRUNCATION = "a leader replaces entries in a member's log"
    NEW_MEMBER = "a new member joins etcd"
    COMPACTION = "an API server compacts etcd"
    CACHE_RELOAD = "a compaction overtakes a watch cache"
    RESTORE = "etcd is restored"
    EXPIRED_WATCH = "an informer's watch expires"
    EXPIRED_PAGE = "a paged list expires"
    TAKEOVER = "a lease is taken over"
    LATE_WRITE = "a write takes effect after its sender gave up"
    POD_CREATION = "a controller creates a pod"
    BINDING = "a pod is bound"
    POD_DELETION = "a pod begins to terminate"
    POD_END = "a pod finishes"
    ADOPTION = "an orphan is adopted"
    PREEMPTION = "a pod is preempted"
    BLOCKED_EVICTION = "a budget refuses an eviction"
    UNREACHABLE = "a node becomes unreachable"
    TAINT_EVICTION = "a taint evicts a pod"
    NEW_NODE = "a deleted Node registers again"
    ORPHANED_POD = "a deleted Node's pod is collected"
    REJECTION = "a kubelet rejects a pod"
    FAILED_LIVENESS = "a liveness probe fails"
    FAILURE_POLICY = "a failure policy ends a Job"
    AUTOSCALING = "an autoscaler scales"
    WEBHOOK = "a webhook admits a pod"
    RELEASED_VOLUME = "a volume is released"


_BY_LOG_MESSAGE = {
    "compacted etcd up to": Situation.COMPACTION,
    "etcd compacted what the cache had not seen": Situation.CACHE_RELOAD,
    "Watch expired": Situation.EXPIRED_WATCH,
}
_BY_DELETER = {
    "scheduler": Situation.PREEMPTION,
    nodes.CONTROLLER: Situation.TAINT_EVICTION,
    nodes.POD_COLLECTOR: Situation.ORPHANED_POD,
}
BY_RESPONSE = {
    ("list", "", 410): Situation.EXPIRED_PAGE,
    ("create", "eviction", 429): Situation.BLOCKED_EVICTION,
}
"""By the verb, the subresource and the code."""


def in_log_message(message: str) -> list[Situation]:
    return [situation for start, situation in _BY_LOG_MESSAGE.items() if message.startswith(start)]


def in_change(change: Change) -> Iterator[Situation]:
    old, new = change.old or {}, change.new or {}
    if change.kind == "Event":
        if new.get("message", "").startswith("Liveness probe failed"):
            yield Situation.FAILED_LIVENESS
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
    }
    if change.kind == "Pod":
        has_ended = is_finished(change.object) and not (change.old and is_finished(change.old))
        found |= {
            Situation.POD_CREATION: not old and change.writer.name in POD_CONTROLLERS.values(),
            Situation.WEBHOOK: not old and ADMITTED in o.annotations_of(new),
            Situation.BINDING: scheduling.is_binding(change),
            Situation.POD_DELETION: change.begins_deletion,
            Situation.POD_END: has_ended,
            Situation.REJECTION: has_ended and "rejected" in o.status(new).get("message", ""),
        }
        if change.begins_deletion and change.writer.name in _BY_DELETER:
            yield _BY_DELETER[change.writer.name]
    yield from (situation for situation, is_reached in found.items() if is_reached)
