"""Why a Deployment, ReplicaSet, StatefulSet, DaemonSet, Job or CronJob lacks the pods that it wants."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import daemons, refusals
from hardway.why.chain import Chain, Step, count, pairs
from hardway.why.clusterstate import ClusterState, said, seen_at
from kubeclient.resources import JOBS, PODS, REPLICASETS

MAX_PODS = 10  # the most suspicious ones are examined
REVISION = "deployment.kubernetes.io/revision"


def selector_of(obj: Object) -> str:
    selector = o.spec(obj).get("selector") or {}
    plain = obj["kind"] in ("ReplicationController", "Service")
    return str(selectors.from_set(selector) if plain else selectors.label_selector_from(selector))


def worst_pod(cluster: ClusterState, pods: list[Object]) -> Chain:
    def suspicion(pod: Object) -> tuple[bool, bool, int]:
        restarts = sum(each.get("restartCount", 0) for each in o.status(pod).get("containerStatuses") or ())
        return o.condition_status(pod, "Ready") == "True", o.is_terminating(pod), -restarts

    return cluster.worst(sorted(pods, key=suspicion)[:MAX_PODS])


def _unseen(cluster: ClusterState, obj: Object) -> Chain:
    if o.status(obj).get("observedGeneration", 0) >= o.generation(obj):
        return []
    return daemons.awaited(cluster, obj, "Its controller has not seen its last change", by.KINDS[obj["kind"]])


def _scaled_to_zero(cluster: ClusterState, obj: Object) -> Chain:
    """It has what it wants. That is a cause only for those who need its pods."""
    if cluster.is_subject(obj):
        cluster.note("It is scaled to 0 replicas.")
        return []
    advice = "If that is not meant, `kubectl scale` it."
    return [Step(obj, "It is scaled to 0 replicas", by.KINDS[obj["kind"]], advice=advice)]


def deployment(cluster: ClusterState, obj: Object) -> Chain:
    if unseen := _unseen(cluster, obj):
        return unseen
    status, wanted = o.status(obj), o.replicas(obj)
    ready, updated = status.get("readyReplicas", 0), status.get("updatedReplicas", 0)
    if wanted == 0:
        return _scaled_to_zero(cluster, obj)
    if o.spec(obj).get("paused"):
        advice = f"`kubectl rollout resume deployment/{o.name(obj)}` goes on."
        if updated < wanted:
            return [Step(obj, "Its rollout is paused", by.DEPLOYMENT, advice=advice)]
        cluster.note(f"Deployment {o.name(obj)} is paused. {advice}")
    sets = cluster.children(obj, REPLICASETS, selector_of(obj))
    sets.sort(key=lambda each: o.annotations_of(each).get(REVISION, "").zfill(20), reverse=True)
    cause = cluster.worst(each for each in sets if o.replicas(each))
    if not cause and ready == updated == status.get("replicas") == wanted:
        return []
    title = f"{ready} of {count(wanted, 'pod')} ready"
    title += f", {updated} of the newest template" if updated < status.get("replicas", 0) else ""
    if cause:
        return [Step(obj, title, by.DEPLOYMENT), *cause]
    progress = o.condition(obj, "Progressing") or {}
    if progress.get("reason") == "ReplicaSetCreateError":
        return refusals.refused(cluster, obj, progress.get("message", ""), "ReplicaSet")
    old = [pod for each in sets[1:] for pod in cluster.children(each, PODS, selector_of(obj))]
    waiting = daemons.awaited(cluster, obj, title, by.DEPLOYMENT, sets)
    return waiting if len(waiting) > 1 else [*waiting, *worst_pod(cluster, old)]


def replicated(cluster: ClusterState, obj: Object) -> Chain:
    """The rule of ReplicaSets, ReplicationControllers and StatefulSets."""
    if o.replicas(obj) == 0:
        return [] if o.controller_of(obj) else _scaled_to_zero(cluster, obj)
    strategy, status = o.spec(obj).get("updateStrategy") or {}, o.status(obj)
    held = strategy.get("type") == "OnDelete" or o.dig(strategy, "rollingUpdate", "partition")
    if held and status.get("updatedReplicas", 0) < o.replicas(obj):
        cluster.note(f"The update strategy of {o.name(obj)} leaves pods with an old template.")
    return _unseen(cluster, obj) or _pods(cluster, obj, o.replicas(obj))


def daemon_set(cluster: ClusterState, obj: Object) -> Chain:
    if unseen := _unseen(cluster, obj):
        return unseen
    if wanted := o.status(obj).get("desiredNumberScheduled", 0):
        return _pods(cluster, obj, wanted)
    selector = o.dig(obj, "spec", "template", "spec", "nodeSelector")
    words = f"Its nodeSelector is {pairs(selector)}." if selector else ""
    advice = "Compare its nodeSelector, affinity and tolerations with the labels and taints of the nodes."
    return [Step(obj, "No node is meant to run its pod", by.DAEMON_SET, words, advice)]


def _pods(cluster: ClusterState, obj: Object, wanted: int) -> Chain:
    """The cause if fewer than `wanted` pods of a workload work."""
    owned = cluster.children(obj, PODS, selector_of(obj))
    pods = [pod for pod in owned if o.status(pod).get("phase") not in ("Succeeded", "Failed")]
    ready = sum(o.condition_status(p, "Ready") == "True" and not o.is_terminating(p) for p in pods)
    title, decider = f"{ready} of {count(wanted, 'pod')} ready", by.KINDS[obj["kind"]]
    if len(pods) < wanted and (words := _refusal(cluster, obj)):
        return refusals.refused(cluster, obj, words)
    staying = [pod for pod in pods if not o.is_terminating(pod)]
    if cause := worst_pod(cluster, staying if ready >= wanted else pods):
        return [Step(obj, title, decider), *cause]
    if ready >= wanted:
        return []
    waiting = daemons.awaited(cluster, obj, title, decider, owned)
    return waiting if len(waiting) > 1 else [*waiting, *worst_pod(cluster, owned)]


def _refusal(cluster: ClusterState, obj: Object) -> str:
    """The API's words, if the last attempt to create a child failed."""
    if failure := o.condition(obj, "ReplicaFailure"):
        return str(failure.get("message", ""))
    failed, made = cluster.events(obj, "FailedCreate"), cluster.events(obj, "SuccessfulCreate")
    return said(failed) if failed and (not made or seen_at(failed[0]) >= seen_at(made[0])) else ""


def job(cluster: ClusterState, obj: Object) -> Chain:
    if o.condition_status(obj, "Complete") == "True":
        return []
    if o.spec(obj).get("suspend"):
        return [_suspended(obj)]
    pods = cluster.children(obj, PODS, selector_of(obj))
    for kind in ("Failed", "FailureTarget"):
        if (end := o.condition(obj, kind)) and end["status"] == "True":
            advice = "A failed Job does not run again. Create it again when the cause is gone."
            step = Step(obj, f"It has failed: {end.get('reason')}", by.JOB, end.get("message", ""), advice)
            return [step, *worst_pod(cluster, [pod for pod in pods if not o.is_terminating(pod)])]
    active = [pod for pod in pods if o.status(pod).get("phase") not in ("Succeeded", "Failed")]
    if not active and (words := _refusal(cluster, obj)):
        return refusals.refused(cluster, obj, words)
    if cause := worst_pod(cluster, active or pods):
        return [Step(obj, "It has not completed", by.JOB), *cause]
    return [] if active else daemons.awaited(cluster, obj, "It waits for its controller", by.JOB, pods)


def cron_job(cluster: ClusterState, obj: Object) -> Chain:
    if o.spec(obj).get("suspend"):
        return [_suspended(obj)]
    if manager := daemons.leader(cluster, by.MANAGER):
        return [Step(obj, "Nobody starts its Jobs", by.CRON_JOB), *manager]
    if words := _refusal(cluster, obj):
        return refusals.refused(cluster, obj, words, "Jobs")
    jobs = cluster.children(obj, JOBS)
    if piled_up := _piled_up(cluster, obj, jobs):
        return piled_up
    if cause := cluster.worst(jobs[:1]):
        return [Step(obj, "Its last Job has not succeeded", by.CRON_JOB), *cause]
    last = o.status(obj).get("lastScheduleTime")
    problems = cluster.events(
        obj, "UnparseableSchedule", "UnknownTimeZone", "MissSchedule", "JobAlreadyActive"
    )
    if problems and seen_at(problems[0]) > max(map(o.created_at, [obj, *jobs])):
        return [Step(obj, "It has skipped a run", by.CRON_JOB, said(problems))]
    ran = f"ran last at {last}" if last else "has not run yet"
    cluster.note(f"CronJob {o.name(obj)} has the schedule {o.spec(obj).get('schedule')}, and {ran}.")
    return []


def _piled_up(cluster: ClusterState, obj: Object, jobs: list[Object]) -> Chain:
    """Two runs may overlap by chance. With more, Jobs start faster than they end."""
    ends = ("Complete", "Failed")
    active = [each for each in jobs if all(o.condition_status(each, end) != "True" for end in ends)]
    policy = o.spec(obj).get("concurrencyPolicy", "Allow")
    if len(active) <= 2 or policy != "Allow":
        return []
    oldest = active[-1]
    words = (
        f"The oldest, {o.name(oldest)}, began {cluster.now - o.created_at(oldest):.0f} s ago. "
        "With `concurrencyPolicy: Allow`, each run starts whether or not the last has ended."
    )
    advice = "Set `concurrencyPolicy` to Forbid or Replace, or give the Jobs `activeDeadlineSeconds`."
    step = Step(obj, f"{len(active)} of its Jobs have piled up", by.CRON_JOB, words, advice)
    # The newest may only lack the room that the others take.
    cause = cluster.why(oldest)
    return [step] if not cause or cause[-1].passing else [step, *cause]


def _suspended(obj: Object) -> Step:
    return Step(obj, "It is suspended", by.KINDS[obj["kind"]], advice="Set `spec.suspend` to false.")
