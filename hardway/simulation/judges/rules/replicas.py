"""Rules for ReplicaSets, ReplicationControllers and Deployments."""

from __future__ import annotations

import math

from apimachinery import objects as o
from apimachinery.api import (
    Deployment,
    Pod,
    ReplicaSet,
)
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    POD_CONTROLLERS,
    Findings,
    Objections,
    compare_status,
    countable_pods,
    counted_pods,
    have_same_template,
    is_active,
    is_finished,
    is_healthy,
    scaling_owner,
    selects,
    working,
)

REPLICA_KINDS = ("ReplicaSet", "ReplicationController")
ADOPTING_KINDS = (*REPLICA_KINDS, "StatefulSet", "DaemonSet", "Deployment")
DESIRED_REPLICAS = "deployment.kubernetes.io/desired-replicas"
NEW_GOAL = Case("the Deployment has just been scaled, or has overlapping rollouts")


def replicas_are_not_overshot(change: Change, history: History) -> Objections:
    """Check that a controller does not create or delete pods beyond the desired replica count.

    A stale cache is no excuse, because a controller tracks its own creations and deletions until they appear
    there.
    """
    owner = scaling_owner(change, history, *REPLICA_KINDS)
    if owner is None:
        return
    yield excuses.unless_siblings_are_unknown(change, history)
    wanted = [o.replicas(version) for version in history.recent_versions(owner)]
    if change.old is None:
        active = len(counted_pods(owner, history))
        if active >= max(wanted):
            yield f"was created, although {describe(owner)} has {active} of {max(wanted)} pods"
    else:
        active = len(countable_pods(owner, history))
        if active <= min(wanted):
            yield f"was deleted, although {describe(owner)} has only {active} of {min(wanted)} pods"


def adoption_is_allowed(change: Change, history: History) -> Objections:
    """Check that a workload adopts only objects that it selects, and releases only objects that it does not.

    Before it adopts, a controller must confirm with the API server that the workload is not being deleted.
    """
    if not change.is_update or change.writer.name not in (*POD_CONTROLLERS.values(), "deployment-controller"):
        return
    before, after = o.controller_of(change.old), o.controller_of(change.new)
    if before == after:
        return
    yield JUDGED
    versions = history.recent_versions(change.old)
    if after is None:
        owner = history.controller_of(change.old, *ADOPTING_KINDS)
        if owner and all(_belongs_to(owner, version) for version in versions):
            yield f"was released by {describe(owner)}, which selects it"
        return
    owners = [each for each in history.recent_objects(after["kind"]) if o.uid(each) == after["uid"]]
    living = [owner for owner in owners if not o.is_terminating(owner)]
    if not any(selects(owner, version) for owner in living for version in versions):
        yield f"was adopted by the {after['kind']} {after['name']}, which is deleted or does not select it"


def _belongs_to(owner: AnyObject, obj: AnyObject) -> bool:
    """Return True if a workload's selector matches an object.

    For a StatefulSet, the name must also be `<set>-<ordinal>`.
    """
    parent, _, ordinal = o.name(obj).rpartition("-")
    is_named_right = owner["kind"] != "StatefulSet" or (parent == o.name(owner) and ordinal.isdecimal())
    return is_named_right and selects(owner, obj)


def availability_takes_time(change: Change, history: History) -> Objections:
    if not change.is_update or _available(change.new) <= _available(change.old):
        return
    min_ready = change.new["spec"].get("minReadySeconds", 0)
    yield excuses.unless_clocks_are_wrong(history) if min_ready else JUDGED
    ready_by = history.now - min_ready if min_ready else math.inf
    available = {
        o.uid(pod)
        for pod in history.recent_objects("Pod")
        if selects(change.new, pod) and is_healthy(pod)
        if o.parse_time(o.dig(o.condition(pod, "Ready"), "lastTransitionTime")) <= ready_by
    }
    if _available(change.new) > len(available):
        yield f"reports {_available(change.new)} available pods, but has {len(available)}"


def selectors_decide_ownership(history: History) -> Findings:
    """Check that each workload adopts matching orphans and releases objects that no longer match."""
    for kind in ADOPTING_KINDS:
        for owner in history.living(kind):
            for obj in history.living("ReplicaSet" if kind == "Deployment" else "Pod"):
                if is_finished(obj):
                    continue
                if o.controller_of(obj) is None and _belongs_to(owner, obj):
                    yield owner, f"has not adopted {describe(obj)}"
                if o.is_controlled_by(obj, owner) and not selects(owner, obj):
                    yield owner, f"has not released {describe(obj)}"


def replica_sets_converge(history: History) -> Findings:
    for kind in REPLICA_KINDS:
        for owner in working(kind, history):
            pods = [pod for pod in history.controlled_by(owner) if is_active(pod)]
            if len(pods) != o.replicas(owner):
                yield owner, f"has {len(pods)} pods instead of {o.replicas(owner)}"
            yield from compare_status(owner, replicas=len(pods), readyReplicas=sum(map(is_healthy, pods)))
            yield from compare_status(owner, observedGeneration=o.generation(owner))


def ready_pods_become_available(history: History) -> Findings:
    for kind in REPLICA_KINDS:
        for owner in working(kind, history):
            yield from compare_status(owner, availableReplicas=o.status(owner).get("readyReplicas", 0))


def _available(replica_set: ReplicaSet) -> int:
    return o.status(replica_set).get("availableReplicas", 0)


def _rollout_bounds(deployment: Deployment) -> tuple[int, int]:
    """Return the minimum available replicas and the maximum total replicas during a rolling update."""
    replicas = o.replicas(deployment)
    limits = deployment["spec"]["strategy"]["rollingUpdate"]
    surge = o.scaled_value(limits["maxSurge"], replicas, round_up=True)
    unavailable = o.scaled_value(limits["maxUnavailable"], replicas, round_up=False)
    if not surge and not unavailable:
        unavailable = 1  # otherwise a percentage that rounds down to zero would block the rollout
    return max(replicas - unavailable, 0), replicas + surge


def _acting_deployment(change: Change, history: History) -> Deployment | None:
    """Return the owning Deployment if the Deployment controller made this ReplicaSet change, or else None."""
    deployment: Deployment | None = history.controller_of(change.object, "Deployment")
    return deployment if change.writer.name == "deployment-controller" else None


def replica_sets_are_kept(change: Change, history: History) -> Objections:
    """Check that a Deployment neither deletes a ReplicaSet that has replicas nor creates a duplicate one.

    A duplicate is a second ReplicaSet for the same template. Losing track of a ReplicaSet would replace all
    its pods.
    """
    deployment = _acting_deployment(change, history)
    if deployment is None:
        return
    if change.begins_deletion:
        yield JUDGED
        if all(map(o.replicas, history.recent_versions(change.old))):
            yield f"was deleted, although it has replicas and {describe(deployment)} still exists"
    elif change.old is None:
        yield excuses.unless_siblings_are_unknown(change, history)
        for other in history.controlled_by(deployment, "ReplicaSet"):
            is_known = all(o.is_controlled_by(each, deployment) for each in history.recent_versions(other))
            if is_known and have_same_template(other, change.new) and not o.is_terminating(other):
                yield f"was created, although {describe(other)} has the same template"


def rollout_stays_in_bounds(change: Change, history: History) -> Objections:
    deployment = _acting_deployment(change, history)
    if deployment is None or change.new is None:
        return
    step = o.replicas(change.new) - (o.replicas(change.old) if change.old else 0)
    replica_sets: list[ReplicaSet] = history.controlled_by(deployment, "ReplicaSet")
    others = [other for other in replica_sets if o.uid(other) != o.uid(change.new)]
    if not step:
        return
    has_new_goal = not _has_steady_goal(deployment, history) or _is_being_scaled(deployment, replica_sets)
    yield NEW_GOAL if has_new_goal else excuses.unless_siblings_are_unknown(change, history)
    if deployment["spec"]["strategy"]["type"] == "Recreate":
        for pod in (pod for other in others for pod in history.controlled_by(other)):
            if step > 0 and not is_finished(pod) and not _was_created_late(pod, history):
                yield f"was scaled up by a Recreate rollout while {describe(pod)} was still running"
        return
    fewest, most = _rollout_bounds(deployment)
    total = sum(map(o.replicas, replica_sets)) + step
    if step > 0 and total > most:
        yield f"was scaled up to a total of {total} replicas, but maxSurge allows {most}"
    if step < 0 and not have_same_template(change.new, deployment):
        # Old replicas count in full here, because their status may lag behind their spec.
        for current in (other for other in others if have_same_template(other, deployment)):
            total -= o.replicas(current) - max(map(_available, history.recent_versions(current)))
        if total < fewest:
            yield f"was scaled down to at most {total} available replicas, but maxUnavailable needs {fewest}"


def _was_created_late(pod: Pod, history: History) -> bool:
    return any(change.old is None and change.writer.has_failed for change in history.recent_changes_of(pod))


def _is_being_scaled(deployment: Deployment, replica_sets: list[ReplicaSet]) -> bool:
    """Return True if some active ReplicaSet does not reflect the Deployment's replica count yet.

    After a failed write, the controller may distribute the new replicas across the ReplicaSets much later.
    """
    wanted = str(o.replicas(deployment))
    active = filter(o.replicas, replica_sets)
    return any(o.annotations_of(each).get(DESIRED_REPLICAS, wanted) != wanted for each in active)


def _has_steady_goal(deployment: Deployment, history: History) -> bool:
    """Return True if a Deployment's target has been stable recently.

    It is not stable if the Deployment is paused, was recently created or scaled, has a new strategy, or has
    overlapping rollouts.
    """
    new_templates = 0
    for change in history.recent_changes_of(deployment):
        if change.old is None or o.replicas(change.old) != o.replicas(deployment):
            return False
        if (
            change.old["spec"].get("paused")
            or change.old["spec"]["strategy"] != deployment["spec"]["strategy"]
        ):
            return False
        if change.old["spec"]["template"] != change.new["spec"]["template"]:
            is_rolled_out = o.status(change.old).get("updatedReplicas") == o.status(change.old).get(
                "replicas"
            )
            new_templates += 1 if is_rolled_out else 2
    return new_templates < 2 and not deployment["spec"].get("paused")


def deployments_converge(history: History) -> Findings:
    for deployment in history.living("Deployment"):
        replica_sets: list[ReplicaSet] = history.controlled_by(deployment, "ReplicaSet")
        yield from compare_status(deployment, observedGeneration=o.generation(deployment))
        for field in ("replicas", "readyReplicas", "availableReplicas"):
            total = sum(o.dig(replica_set, "status", field) or 0 for replica_set in replica_sets)
            yield from compare_status(deployment, **{field: total})
        if not deployment["spec"].get("paused") and not _waits_for_old_pods(deployment, history):
            yield from _check_rollout_progress(deployment, replica_sets)


def _waits_for_old_pods(deployment: Deployment, history: History) -> bool:
    """Return True if a Recreate rollout is waiting for old pods to terminate, which has no time limit."""
    pods = [pod for pod in history.all("Pod") if selects(deployment, pod)]
    return deployment["spec"]["strategy"]["type"] == "Recreate" and any(map(o.is_terminating, pods))


def _revision(replica_set: ReplicaSet) -> int:
    return int(o.annotations_of(replica_set).get("deployment.kubernetes.io/revision", 0))


def _check_rollout_progress(deployment: Deployment, replica_sets: list[ReplicaSet]) -> Findings:
    current = [replica_set for replica_set in replica_sets if have_same_template(replica_set, deployment)]
    if not current:
        yield deployment, "has no ReplicaSet for its template"
        return
    if max(map(_revision, current)) < max(map(_revision, replica_sets)):
        yield deployment, "has an old ReplicaSet with a higher revision than the new one"
    wanted, updated = o.replicas(deployment), sum(map(o.replicas, current))
    total = sum(map(o.replicas, replica_sets))
    # A rolling update is expected to wait for new pods that do not become available.
    is_waiting = sum(map(_available, current)) < updated
    is_rolling_update = deployment["spec"]["strategy"]["type"] == "RollingUpdate"
    if total < wanted or (not (is_waiting and is_rolling_update) and not updated == total == wanted):
        yield (
            deployment,
            f"wants {wanted} replicas, but is stuck at {updated} new and {total - updated} old ones",
        )
    elif not is_waiting and len(replica_sets) - 1 > deployment["spec"]["revisionHistoryLimit"]:
        yield deployment, f"keeps {len(replica_sets) - 1} old ReplicaSets"
