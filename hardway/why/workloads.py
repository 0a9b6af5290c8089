"""Explains why a Deployment, ReplicaSet, StatefulSet or DaemonSet has fewer ready pods than desired."""

from __future__ import annotations

import json

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from deploy.advice import kubectl
from hardway.why import components as by
from hardway.why import daemons, evictions, placement, references, refusals, rollouts
from hardway.why.chain import Chain, Step, count, listed, pairs
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import NODES, PODS, REPLICASETS, SERVICES

MAX_PODS = 10  # the maximum number of pods examined, starting with those most likely to be broken
REVISION = "deployment.kubernetes.io/revision"


def selector_of(obj: Object) -> str:
    selector = o.spec(obj).get("selector") or {}
    plain = obj["kind"] in ("ReplicationController", "Service")
    return str(selectors.from_set(selector) if plain else selectors.label_selector_from(selector))


def worst_pod(cluster: ClusterState, pods: list[Object]) -> Chain:
    def suspicion(pod: Object) -> tuple[bool, bool, bool, int]:
        restarts = sum(each.get("restartCount", 0) for each in o.status(pod).get("containerStatuses") or ())
        # Members of a StatefulSet often are not ready only because one of their peers has no node.
        is_member = (o.controller_of(pod) or {}).get("kind") == "StatefulSet"
        has_place = not is_member or bool(o.spec(pod).get("nodeName"))
        return o.condition_status(pod, "Ready") == "True", o.is_terminating(pod), has_place, -restarts

    return cluster.worst(sorted(pods, key=suspicion)[:MAX_PODS])


def _unseen(cluster: ClusterState, obj: Object) -> Chain:
    if o.status(obj).get("observedGeneration", 0) >= o.generation(obj):
        return []
    return daemons.awaited(cluster, obj, "Its controller has not seen its last change", by.KINDS[obj["kind"]])


def _scaled_to_zero(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a workload that is scaled to zero. This is a fault only for objects that need its pods."""
    if cluster.is_subject(obj):
        cluster.note("It is scaled to 0 replicas.")
        return []
    advice = "If this is not intended, scale it up with `kubectl scale`."
    return [Step(obj, "It is scaled to 0 replicas", by.KINDS[obj["kind"]], advice=advice, may_be_meant=True)]


def deployment(cluster: ClusterState, obj: Object) -> Chain:
    if unseen := _unseen(cluster, obj):
        return unseen
    status, wanted = o.status(obj), o.replicas(obj)
    ready, updated = status.get("readyReplicas", 0), status.get("updatedReplicas", 0)
    if wanted == 0:
        return _scaled_to_zero(cluster, obj)
    if o.spec(obj).get("paused"):
        advice = f"Run `{kubectl('rollout resume', f'deployment/{o.name(obj)}')}` to continue."
        if updated < wanted:
            return [Step(obj, "Its rollout is paused", by.DEPLOYMENT, advice=advice)]
        cluster.note(f"Deployment {o.name(obj)} is paused. {advice}")
    sets = cluster.children(obj, REPLICASETS, selector_of(obj))
    sets.sort(key=lambda each: o.annotations_of(each).get(REVISION, "").zfill(20), reverse=True)
    cause = cluster.worst(each for each in sets if o.replicas(each))
    if not cause and ready == updated == status.get("replicas") == wanted:
        return []
    title = f"{ready} of {wanted} pods ready"
    title += f", {updated} with the latest template" if updated < status.get("replicas", 0) else ""
    progress = o.condition(obj, "Progressing") or {}
    if cause:
        words = (
            f"{progress.get('reason')}: {progress.get('message')}"
            if progress.get("status") == "False"
            else ""
        )
        return [Step(obj, title, by.DEPLOYMENT, words), *rollouts.blocked_by_old_pods(obj, sets, cause)]
    if settling := _settling(obj, title):
        return settling
    if progress.get("reason") == "ReplicaSetCreateError":
        return refusals.refused(cluster, obj, progress.get("message", ""), "ReplicaSet")
    old = [pod for each in sets[1:] for pod in cluster.children(each, PODS, selector_of(obj))]
    waiting = daemons.awaited(cluster, obj, title, by.DEPLOYMENT, sets)
    return waiting if len(waiting) > 1 else [*waiting, *worst_pod(cluster, old)]


def _settling(obj: Object, title: str) -> Chain:
    """Return the cause if a workload is waiting for `minReadySeconds` before its pods count as available."""
    seconds, status = o.spec(obj).get("minReadySeconds"), o.status(obj)
    if not seconds or status.get("availableReplicas", 0) >= status.get("readyReplicas", 0):
        return []
    words = f"A pod counts as available when it has been ready for {seconds} s (`minReadySeconds`)."
    return [Step(obj, title, by.KINDS[obj["kind"]], words, passing=True)]


def replicated(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose the replicas of a ReplicaSet, ReplicationController or StatefulSet."""
    if o.replicas(obj) == 0:
        return [] if o.controller_of(obj) else _scaled_to_zero(cluster, obj)
    return _unseen(cluster, obj) or _pods(cluster, obj, o.replicas(obj))


def stateful_set(cluster: ClusterState, obj: Object) -> Chain:
    _note_held_update(cluster, obj, o.replicas(obj) - o.status(obj).get("updatedReplicas", 0))
    chain = replicated(cluster, obj)
    is_ordered = o.spec(obj).get("podManagementPolicy", "OrderedReady") == "OrderedReady"
    if (
        chain
        and (chain[-1].by == by.PROBES or chain[-1].log)
        and is_ordered
        and o.status(obj).get("replicas", 0) < o.replicas(obj)
    ):
        cluster.note(
            f"StatefulSet {o.name(obj)} creates its next pod only when this one is ready. "
            "If its pods wait for each other, it needs `podManagementPolicy: Parallel`."
        )
    names = _pod_names(cluster, obj) if o.replicas(obj) else []
    if names and (chain or not cluster.is_subject(obj)):
        cluster.note(f"StatefulSet {o.name(obj)}: {names[0].title}. {names[0].advice}")
        return chain
    return chain or names


def _note_held_update(cluster: ClusterState, obj: Object, outdated: int) -> None:
    strategy = o.spec(obj).get("updateStrategy") or {}
    text = f"{obj['kind']} {o.name(obj)} still has {count(outdated, 'pod')} with an old template"
    if outdated > 0 and strategy.get("type") == "OnDelete":
        cluster.doubt(f"{text}. With the update strategy OnDelete, only a pod that you delete is updated.")
    elif outdated > 0 and (partition := o.dig(strategy, "rollingUpdate", "partition")):
        cluster.doubt(f"{text}. With `partition: {partition}`, pods with a lower ordinal are not updated.")


def _pod_names(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if a StatefulSet's pods have no DNS names.

    If the pods do not appear to need DNS names, only a note is added.
    """
    name, namespace = o.spec(obj).get("serviceName"), o.namespace(obj)
    if not name:
        return []
    labels = o.dig(obj, "spec", "template", "metadata", "labels") or {}
    services = cluster.all(SERVICES, namespace)
    selecting = [each for each in services if _selects(each, labels)]
    headless = [o.name(each) for each in selecting if o.spec(each).get("clusterIP") == "None"]
    selector = o.spec(cluster.get(SERVICES, namespace, name) or {}).get("selector")
    if cluster.lacks(SERVICES, namespace, name):
        title = f"Its serviceName {name} does not match any Service, so its pods have no DNS names"
        hint = (
            f"The headless Service {listed(headless)} selects its pods, but has another name."
            if headless
            else ""
        )
        hint = hint or references.lookalike(cluster, SERVICES, namespace, name)
        advice = (
            f"Create a headless Service {name} (`clusterIP: None`) that selects its pods. {hint}".rstrip()
        )
    elif selector and name not in map(o.name, selecting):
        title = f"Its Service {name} does not select its pods, so they have no DNS names"
        advice = f"The selector is {pairs(selector)}, and the pods have the labels {pairs(labels)}."
    else:
        return []
    specs = json.dumps([o.spec(pod).get("containers") for pod in cluster.all(PODS, namespace)])
    if o.replicas(obj) > 1 or headless or f"{o.name(obj)}-0." in specs:
        return [Step(obj, title, by.DNS, advice=advice)]
    cluster.note(f"StatefulSet {o.name(obj)}: {title}. If you need them: {advice}")
    return []


def _selects(service: Object, labels: dict[str, str]) -> bool:
    selector = o.spec(service).get("selector") or {}
    return bool(selector) and selectors.from_set(selector).matches(labels)


def daemon_set(cluster: ClusterState, obj: Object) -> Chain:
    if unseen := _unseen(cluster, obj):
        return unseen
    wanted = o.status(obj).get("desiredNumberScheduled", 0)
    _note_held_update(cluster, obj, wanted - o.status(obj).get("updatedNumberScheduled", 0))
    words = ""
    if wanted < len(cluster.all(NODES)):
        words = placement.excluded_nodes(cluster, o.dig(obj, "spec", "template", "spec") or {})
    if not wanted and not cluster.is_subject(obj):
        return [Step(obj, "No node is eligible to run its pod", by.DAEMON_SET, words, may_be_meant=True)]
    if (words or not wanted) and cluster.is_subject(obj):
        nodes = f"only {count(wanted, 'node')}" if wanted else "no node"
        report = cluster.note if wanted and "does not tolerate" not in words else cluster.doubt
        report(f"DaemonSet {o.name(obj)} targets {nodes}. {words}".rstrip())
    return _pods(cluster, obj, wanted) if wanted else []


def _pods(cluster: ClusterState, obj: Object, wanted: int) -> Chain:
    """Return the cause if a workload has fewer than `wanted` working pods."""
    owned = cluster.children(obj, PODS, selector_of(obj))
    pods = [pod for pod in owned if not o.is_finished(pod)]
    ready = sum(o.condition_status(p, "Ready") == "True" and not o.is_terminating(p) for p in pods)
    title, decider = f"{ready} of {wanted} pods ready", by.KINDS[obj["kind"]]
    if len(pods) < wanted and (words := refusals.last_refusal(cluster, obj)):
        return refusals.refused(cluster, obj, words)
    staying = [pod for pod in pods if not o.is_terminating(pod)]
    cause = worst_pod(cluster, staying if ready >= wanted else pods)
    if (not cause or cause[-1].passing) and (evicted := evictions.repeated(cluster, obj, owned)):
        return evicted
    if cause:
        return [Step(obj, title, decider), *cause]
    if ready >= wanted:
        return []
    if obj["kind"] == "StatefulSet" and (settling := _settling(obj, title)):
        return settling
    waiting = daemons.awaited(cluster, obj, title, decider, owned)
    return waiting if len(waiting) > 1 else [*waiting, *worst_pod(cluster, owned)]
