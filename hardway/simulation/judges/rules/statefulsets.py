"""Rules for StatefulSets."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.api import (
    Pod,
    StatefulSet,
)
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    POD_CONTROLLERS,
    REVISION_HASH,
    Findings,
    Objections,
    claim_names,
    compare_status,
    counted_pods,
    is_finished,
    is_healthy,
    is_ready,
    is_rolling,
    is_updated,
    may_be_replaced,
    recent_pods,
    scaling_owner,
    working,
)


def _ordinal(pod: Pod) -> int:
    return int(o.name(pod).rpartition("-")[2])


def _is_ordered(stateful_set: StatefulSet) -> bool:
    return stateful_set["spec"]["podManagementPolicy"] == "OrderedReady"


def _wait_in_parallel(stateful_set: StatefulSet) -> int:
    """A Parallel set replaces an outdated pod out of turn until that pod has been ready for this long."""
    return 0 if _is_ordered(stateful_set) else stateful_set["spec"].get("minReadySeconds", 0)


def _ordinals(stateful_set: StatefulSet) -> range:
    start = o.dig(stateful_set, "spec", "ordinals", "start") or 0
    return range(start, start + o.replicas(stateful_set))


def _updated_ordinals(stateful_set: StatefulSet) -> range:
    partition = o.dig(stateful_set, "spec", "updateStrategy", "rollingUpdate", "partition") or 0
    return _ordinals(stateful_set)[partition:]


def order_is_kept(change: Change, history: History) -> Objections:
    """Check that a StatefulSet creates, updates and deletes its pods in the correct order.

    A change is correct if any version of the StatefulSet that the controller may have seen allows it.
    """
    owner: StatefulSet | None = scaling_owner(change, history, "StatefulSet")
    if owner is None:
        return
    clocks = excuses.unless_clocks_are_wrong(history, wait) if (wait := _wait_in_parallel(owner)) else JUDGED
    yield excuses.first_excuse(excuses.unless_siblings_are_unknown(change, history), clocks)
    find_objection = _objection_to_creation if change.old is None else _objection_to_deletion
    objections = [find_objection(change.object, each, history) for each in history.recent_versions(owner)]
    if all(objections):
        yield objections[0]


def _objection_to_creation(pod: Pod, owner: StatefulSet, history: History) -> str:
    ordinal = _ordinal(pod)
    if ordinal not in _ordinals(owner):
        return f"was created for a StatefulSet with {o.replicas(owner)} replicas"
    healthy = {_ordinal(other) for other in recent_pods(owner, history) if is_healthy(other)}
    if _is_ordered(owner) and not healthy.issuperset(range(_ordinals(owner).start, ordinal)):
        return "was created before all pods with a lower ordinal were ready"
    current = o.status(owner).get("currentRevision", "")
    versions = history.recent_namesakes("ControllerRevision", f"{o.namespace(owner)}/{current}")
    has_current = all(version and o.is_controlled_by(version, owner) for version in versions)
    if (
        has_current
        and ordinal not in _updated_ordinals(owner)
        and o.labels(pod).get(REVISION_HASH) != current
    ):
        return f"was created below the partition with a revision other than {current}"
    return ""


def revisions_in_use_stay(change: Change, history: History) -> Objections:
    owner = history.controller_of(change.object, "StatefulSet")
    if owner is None or not change.begins_deletion or change.writer.name != POD_CONTROLLERS["StatefulSet"]:
        return
    yield excuses.unless_late(change)
    for pod in counted_pods(owner, history):
        is_known = history.now - history.created_at(pod) > history.lag
        if is_known and o.labels(pod).get(REVISION_HASH) == o.name(change.old):
            yield f"was deleted while {describe(pod)} was using it"


def _objection_to_deletion(pod: Pod, owner: StatefulSet, history: History) -> str:
    ordinal = _ordinal(pod)
    if ordinal not in _ordinals(owner):
        surplus = {_ordinal(other) for other in history.controlled_by(owner)} - set(_ordinals(owner))
        if _is_ordered(owner) and max(surplus) > ordinal:
            return "was scaled down before all pods with a higher ordinal were gone"
        return ""
    # The controller deletes by name, so it may have meant an earlier pod of this ordinal.
    pods = recent_pods(owner, history)
    namesakes = [other for other in pods if _ordinal(other) == ordinal]
    if any(map(is_finished, namesakes)):
        return ""
    is_outdated = any(may_be_replaced(other, owner, history) for other in namesakes)
    if not is_outdated or ordinal not in _updated_ordinals(owner):
        return "was deleted, although its StatefulSet needs it and is not updating it"
    is_one_by_one = o.dig(owner, "spec", "updateStrategy", "rollingUpdate", "maxUnavailable") in (None, 1)
    # An outdated pod that was ready until recently does not count.
    updated = {_ordinal(other) for other in pods if is_healthy(other) and is_updated(other, owner, history)}
    higher = range(ordinal + 1, _ordinals(owner).stop)
    if wait := _wait_in_parallel(owner):
        namesakes += history.recent_versions(pod, history.lag + wait)
    if is_one_by_one and all(map(is_healthy, namesakes)) and not updated.issuperset(higher):
        return "was updated before all pods with a higher ordinal were updated and ready"
    return ""


def claims_are_retained(change: Change, history: History) -> Objections:
    """Check that a claim gets an owner reference only if the retention policy allows deleting the claim.

    The garbage collector deletes a claim together with its owner.
    """
    if change.new is None or change.writer.name != POD_CONTROLLERS["StatefulSet"]:
        return
    yield JUDGED
    for reference in o.owner_references(change.new):
        if reference in o.owner_references(change.old or {}):
            continue
        name, ordinal = reference["name"], None
        if reference["kind"] == "Pod":
            name, _, ordinal = name.rpartition("-")
        owners = history.recent_namesakes("StatefulSet", f"{o.namespace(change.new)}/{name}")
        if not any(owner and _may_give_up_claim(owner, ordinal) for owner in owners):
            yield f"was given to the {reference['kind']} {reference['name']}, against the retention policy"


def _may_give_up_claim(owner: StatefulSet, ordinal: str | None) -> bool:
    policy = owner["spec"].get("persistentVolumeClaimRetentionPolicy", {})
    if ordinal is None:
        return policy.get("whenDeleted") == "Delete"
    return policy.get("whenScaled") == "Delete" and int(ordinal) not in _ordinals(owner)


def stateful_sets_converge(history: History) -> Findings:
    for owner in working("StatefulSet", history):
        pods: dict[int, Pod] = {_ordinal(pod): pod for pod in history.controlled_by(owner)}
        wanted = _ordinals(owner)
        ready = sum(map(is_ready, pods.values()))
        yield from compare_status(owner, replicas=len(pods), readyReplicas=ready, availableReplicas=ready)
        yield from compare_status(owner, observedGeneration=o.generation(owner))
        if any(_is_blocked(owner, ordinal, history) for ordinal in wanted):
            continue
        for ordinal in wanted:
            if ordinal not in pods or (is_finished(pods[ordinal]) and not o.is_terminating(pods[ordinal])):
                yield owner, f"has no pod with the ordinal {ordinal}"
            if _is_ordered(owner) and not (ordinal in pods and is_healthy(pods[ordinal])):
                break
        all_healthy = all(map(is_healthy, pods.values()))
        for ordinal, pod in pods.items():
            if (
                ordinal not in wanted
                and not o.is_terminating(pod)
                and (all_healthy or not _is_ordered(owner))
            ):
                yield owner, f"still has the surplus pod {o.name(pod)}"
            must_update = all_healthy and is_rolling(owner) and ordinal in _updated_ordinals(owner)
            if must_update and not is_updated(pod, owner, history):
                yield owner, f"has not updated the pod {o.name(pod)}"


def _is_blocked(owner: StatefulSet, ordinal: int, history: History) -> bool:
    """Return True if every sync must fail for an ordinal.

    That happens if its claim is terminating, its pod name is taken, or its pod has different volumes.
    """
    name, namespace = f"{o.name(owner)}-{ordinal}", o.namespace(owner)
    claims = {f"{o.name(template)}-{name}" for template in owner["spec"].get("volumeClaimTemplates", [])}
    if any(
        o.is_terminating(history.get("PersistentVolumeClaim", claim, namespace) or {}) for claim in claims
    ):
        return True
    pod: Pod | None = history.get("Pod", name, namespace)
    if pod is None:
        return False
    return not o.is_controlled_by(pod, owner) or not claims.issubset(claim_names(pod))
