"""Rules for StatefulSets."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import Pod, StatefulSet
from hardway.chaos.simulation.judges.history import Change, History
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    claim_names,
    compare_status,
    image_of,
    is_deleted_by_controller,
    is_finished,
    is_healthy,
    is_ready,
    recent_pods,
    working,
)


def _ordinal(pod: Pod) -> int:
    return int(o.name(pod).rpartition("-")[2])


def _is_ordered(stateful_set: StatefulSet) -> bool:
    return stateful_set["spec"]["podManagementPolicy"] == "OrderedReady"


def _partition(stateful_set: StatefulSet) -> int:
    return o.dig(stateful_set, "spec", "updateStrategy", "rollingUpdate", "partition") or 0


def _is_outdated(pod: Pod, stateful_set: StatefulSet) -> bool:
    if _ordinal(pod) < _partition(stateful_set):
        return False
    has_image = image_of(pod) == image_of(stateful_set["spec"]["template"])
    revision = o.labels(pod).get("controller-revision-hash")
    return not has_image or revision != o.status(stateful_set).get("updateRevision")


def order_is_kept(change: Change, history: History) -> Iterator[str]:
    owner: StatefulSet | None = history.controller_of(change.object, "StatefulSet")
    if owner is None or (change.old is not None and not is_deleted_by_controller(change, history)):
        return
    ordinal, versions = _ordinal(change.object), history.recent_versions(owner)
    fewest, most = min(map(o.replicas, versions)), max(map(o.replicas, versions))
    pods = recent_pods(owner, history)
    healthy = {_ordinal(pod) for pod in pods if is_healthy(pod)}
    if change.old is None:
        if ordinal >= most:
            yield f"was created for a StatefulSet with {most} replicas"
        if _is_ordered(owner) and not healthy.issuperset(range(ordinal)):
            yield "was created before all pods with a lower ordinal were ready"
    elif ordinal >= most:
        if _is_ordered(owner) and any(_ordinal(pod) > ordinal for pod in history.controlled_by(owner)):
            yield "was scaled down before all pods with a higher ordinal were gone"
    elif ordinal < fewest:
        # The controller deletes by name, so it may have meant an earlier pod of this ordinal.
        namesakes = [pod for pod in pods if _ordinal(pod) == ordinal]
        if any(map(is_finished, namesakes)):
            return
        updates = [version for version in versions if any(_is_outdated(pod, version) for pod in namesakes)]
        higher = set(range(ordinal + 1, fewest))
        if not updates:
            yield "was deleted, although its StatefulSet needs it as it is"
        elif all(map(is_healthy, namesakes)) and not any(higher <= _updated(pods, each) for each in updates):
            yield "was updated before all pods with a higher ordinal were updated and ready"


def _updated(pods: list[Pod], stateful_set: StatefulSet) -> set[int]:
    """The ordinals that are ready with this template. An old pod that was just ready does not count."""
    image = image_of(stateful_set["spec"]["template"])
    return {_ordinal(pod) for pod in pods if is_healthy(pod) and image_of(pod) == image}


def stateful_sets_converge(history: History) -> Findings:
    for owner in working("StatefulSet", history):
        pods: dict[int, Pod] = {_ordinal(pod): pod for pod in history.controlled_by(owner)}
        wanted = range(o.replicas(owner))
        if any(_is_blocked(owner, ordinal, history) for ordinal in wanted):
            continue
        ready = sum(map(is_ready, pods.values()))
        yield from compare_status(owner, replicas=len(pods), readyReplicas=ready, availableReplicas=ready)
        yield from compare_status(owner, observedGeneration=o.generation(owner))
        for ordinal in wanted:
            if ordinal not in pods or is_finished(pods[ordinal]):
                yield owner, f"has no pod with the ordinal {ordinal}"
            if _is_ordered(owner) and not (ordinal in pods and is_healthy(pods[ordinal])):
                break
        all_healthy = all(map(is_healthy, pods.values()))
        for ordinal, pod in pods.items():
            if ordinal not in wanted and (all_healthy or not _is_ordered(owner)):
                yield owner, f"keeps the surplus pod {o.name(pod)}"
            if all_healthy and _is_outdated(pod, owner):
                yield owner, f"has not updated the pod {o.name(pod)}"


def _is_blocked(owner: StatefulSet, ordinal: int, history: History) -> bool:
    """True if every sync fails on an ordinal: a foreign pod has its name, or its pod has other volumes."""
    pod: Pod | None = history.get("Pod", f"{o.name(owner)}-{ordinal}", o.namespace(owner))
    if pod is None:
        return False
    claims = {
        f"{o.name(template)}-{o.name(pod)}" for template in owner["spec"].get("volumeClaimTemplates", [])
    }
    return not o.is_controlled_by(pod, owner) or not claims.issubset(claim_names(pod))
