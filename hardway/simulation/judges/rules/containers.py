"""Rules for kubelets, which must run their pods' containers undisturbed and report their status correctly."""

from __future__ import annotations

import itertools
import math
import re
from collections.abc import Sequence

from apimachinery import objects as o
from apimachinery.api import (
    Pod,
)
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses, placement
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    disruption_reason,
    is_by_user,
    is_finished,
    is_ready,
    node_of,
)
from hardway.simulation.judges.rules.nodes import POD_COLLECTOR
from hardway.simulation.judges.rules.programs import (
    Program,
    crashes_for_ever,
    has_missing_dependency,
    needed_objects,
    programs_of,
)

KILLED = 137  # the exit code after SIGKILL
LONG_RUN = 60.0  # seconds; the end of a run does not wait for a container that takes longer
OBJECT_LAG = 90.0  # seconds for which a kubelet may use a ConfigMap or Secret that it has read


def _running(pod: Pod, history: History) -> list[str]:
    return sorted(container.name for container in history.containers if container.pod_uid == o.uid(pod))


def _has_no_grace(pod: Pod | None) -> bool:
    return pod is None or o.meta(pod).get("deletionGracePeriodSeconds") == 0


def _is_forced(change: Change) -> bool:
    """Return True if a pod may be removed without waiting for its kubelet.

    That applies to forced deletions by the user or the pod garbage collector, and to pods that are finished
    or have no grace period.
    """
    if is_by_user(change) and re.search(rb'"gracePeriodSeconds": ?0', change.writer.body):
        return True
    has_grace = change.old["spec"]["terminationGracePeriodSeconds"] > 0 and not is_finished(change.old)
    return change.writer.name == POD_COLLECTOR or (not has_grace and change.writer.name != "kubelet")


def pod_outlives_its_containers(change: Change, history: History) -> Objections:
    """Check that a pod is removed only after its containers have stopped, unless the deletion is forced.

    This guarantee is why at most one pod runs for each ordinal of a StatefulSet.
    """
    if _has_no_grace(change.old) or not _has_no_grace(change.new) or _is_forced(change):
        return
    yield JUDGED
    for name in _running(change.old, history):
        yield f"was removed while its container {name} was running on {node_of(change.old)}"


def pod_runs_once(change: Change, history: History) -> Objections:
    """Check that a kubelet neither revives a finished pod nor runs a container twice or out of order.

    This must hold even after a kubelet restart.
    """
    if not change.is_update or change.writer.name != "kubelet":
        return
    pod: Pod = change.new
    # A status patch has no resourceVersion, so it may overwrite a phase that the pod collector set.
    was_collected = disruption_reason(change.old) == "DeletionByPodGC"
    yield Case("the pod's Node was deleted") if was_collected else excuses.unless_late(change)
    before, phase = o.status(change.old).get("phase"), o.status(pod).get("phase")
    if is_finished(change.old) and phase != before:
        yield f"went from {before} to {phase}"
    running = _running(pod, history)
    if len(running) > len(set(running)):
        yield f"runs the containers {' and '.join(running)} at once"
    if running and is_finished(pod):
        yield f"has {phase}, but its container {running[0]} is running"
    started = [program for program in programs_of(pod, history) if program.name in running]
    for first, second in itertools.pairwise(started):
        if first.behaviour.is_init:
            yield f"runs {second.name} before its init container {first.name} has finished"


def _is_report(change: Change) -> bool:
    """Return True if a change is a kubelet's update to a pod whose spec has never changed.

    Other pods are skipped, because a changed image restarts a container regardless of the restart policy.
    """
    if not change.is_update or change.writer.name != "kubelet":
        return False
    return o.generation(change.new) <= 1 + o.is_terminating(change.new)  # deletion also increments it


def pod_status_is_true(change: Change, history: History) -> Objections:
    if not _is_report(change):
        return
    yield excuses.first_excuse(excuses.unless_late(change), excuses.unless_restored(change.new, history))
    pod: Pod = change.new
    phase = o.status(pod).get("phase")
    for before, program in zip(programs_of(change.old, history), programs_of(pod, history), strict=True):
        if not is_finished(pod) and program.restarts < before.restarts:
            yield f"went back from {before.restarts} to {program.restarts} restarts"
        if o.is_terminating(pod) or program.spec not in pod["spec"]["containers"]:
            continue
        if is_ready(pod) and _age(program, history) < program.seconds_until_ready:
            yield f"is Ready, although the probe of {program.name} fails"
        if phase == "Succeeded" and (program.exit_code or pod["spec"]["restartPolicy"] == "Always"):
            yield "has Succeeded, although its container failed or must be restarted"
        if before.exit_code == 0 and program.restarts > before.restarts and not before.is_restarted:
            yield f"had {program.name} restarted after its success"
    if o.status(change.old).get("phase") == "Pending" and phase == "Running":
        for kind, name, _ in needed_objects(pod):
            seconds = history.now - history.created_at(pod) + history.lag + OBJECT_LAG
            is_on_record = history.restored_at < history.now - seconds
            if is_on_record and not any(
                history.recent_namesakes(kind, f"{o.namespace(pod)}/{name}", seconds)
            ):
                yield f"was started without its {kind} {name}"


def _age(program: Program, history: History) -> float:
    """Return the maximum number of seconds for which a container can have been running."""
    if excuses.unless_clocks_are_wrong(history, LONG_RUN).excuse:
        return history.now - history.created_at(program.pod)
    return history.now - o.parse_time(o.dig(program.status, "state", "running", "startedAt"))


def _unless_disturbed(change: Change, history: History) -> Case:
    return excuses.first_excuse(
        excuses.unless_late(change),
        excuses.unless_power_was_lost(change.new, history),
        excuses.unless_restored(change.new, history),
    )


def running_containers_stay(change: Change, history: History) -> Objections:
    """Check that no healthy container is stopped or restarted, even after a kubelet restart or API outage."""
    if not _is_report(change) or o.is_terminating(change.new) or is_finished(change.old):
        return
    pod: Pod = change.new
    earlier = programs_of(change.old, history)
    # A rejected, evicted or timed-out pod has a status reason. `rejection_has_a_cause` checks some of these.
    if o.status(pod).get("reason") or not any(program.is_running for program in earlier):
        return
    yield _unless_disturbed(change, history)
    may_finish = any(each.may_end for each in earlier) and pod["spec"]["restartPolicy"] != "Always"
    for before, program in zip(earlier, programs_of(pod, history), strict=True):
        if before.behaviour.is_init and before.exit_code == 0 and program.restarts > before.restarts:
            yield f"had its init container {program.name} run again"
        is_sidecar = before.spec not in pod["spec"]["containers"]
        if not before.is_running or (is_sidecar and may_finish):
            continue
        if program.restarts > before.restarts and not (before.may_end and before.is_restarted):
            yield f"had {program.name} restarted without a reason"
        elif not before.may_end and not program.is_running:
            yield f"had {program.name} stopped without a reason"
        elif not before.may_end and _has_lost_readiness(before, program):
            yield f"reports {program.name} as not ready, although its probe passes"
    addresses = [o.status(each).get("podIP") for each in (change.old, pod)]
    if all(addresses) and addresses[0] != addresses[1]:
        yield f"changed its address from {addresses[0]} to {addresses[1]}"


def _has_lost_readiness(before: Program, after: Program) -> bool:
    """Return True if a container in a Ready pod became unready without a simulated probe result.

    Pods that the node controller marked as not ready are excluded, because a restarted kubelet then waits for
    its own probe.
    """
    was_ready = is_ready(before.pod) and before.status.get("ready", False)
    return was_ready and not after.status.get("ready") and after.behaviour.ready is None


def grace_period_is_honoured(change: Change, history: History) -> Objections:
    grace = o.meta(change.object).get("deletionGracePeriodSeconds")
    if not grace or not _is_report(change):
        return
    deletions = [each for each in history.recent_changes_of(change.new, grace - 1) if each.begins_deletion]
    if not deletions:
        return
    yield _unless_disturbed(change, history)
    seconds = history.now - deletions[0].at
    earlier = programs_of(deletions[0].old, history)
    for before, program in zip(earlier, programs_of(change.new, history), strict=True):
        if not before.is_running or program.exit_code is None or before.may_end:
            continue
        if program.exit_code == KILLED:
            yield f"had {program.name} killed after {seconds:.1f} s of its grace period of {grace} s"
        elif seconds < program.seconds_of_hook("preStop"):
            yield f"had {program.name} stopped after {seconds:.1f} s, before the end of its preStop hook"


def rejection_has_a_cause(change: Change, history: History) -> Objections:
    """Check that a kubelet does not reject a pod that fits, which would mean that it miscounts resources."""
    if not change.is_update or change.writer.name != "kubelet" or is_finished(change.old):
        return
    pod: Pod = change.new
    reason = o.status(pod).get("reason", "")
    node = history.get("Node", node_of(pod))
    if node is None or not reason.startswith(("OutOf", "NodePorts")):
        return
    yield excuses.unless_restored(pod, history)
    lag = history.lag_of(f"{node_of(pod)}/kubelet")
    others = {o.uid(other): other for other in placement.pods_on(node, history.recent_objects("Pod", lag))}
    del others[o.uid(pod)]
    if not placement.room_objection(pod, node, list(others.values())):
        yield f"was rejected with {reason}, although it fits on {node_of(pod)}"


def former_pods_are_stopped(history: History) -> Findings:
    for container in history.containers:
        pod, node = history.by_uid(container.pod_uid), history.get("Node", container.node)
        if node is not None and (pod is None or is_finished(pod) or node_of(pod) != container.node):
            yield node, f"still runs a container of the former pod {container.pod_key}"


def longest_grace(node: AnyObject, history: History) -> float:
    """Return the longest grace period among the removed pods that still have containers on a node.

    After a forced deletion, the kubelet may still give a container its pod's full grace period.
    """
    running = {each.pod_uid for each in history.containers if each.node == o.name(node)}
    removed = [change.old for change in history.recent_changes("Pod", math.inf) if change.new is None]
    periods = [pod["spec"]["terminationGracePeriodSeconds"] for pod in removed if o.uid(pod) in running]
    return float(max(periods, default=0))


def containers_follow_pods(history: History) -> Findings:
    addresses: dict[str, Pod] = {}
    for pod in history.living("Pod"):
        # A kubelet that starts without its Node waits until it has registered again.
        if is_finished(pod) or history.get("Node", node_of(pod)) is None:
            continue
        programs = programs_of(pod, history)
        if problem := _pod_problem(pod, programs, history):
            if programs[0].behaviour.run and not (
                crashes_for_ever(pod, history) or has_missing_dependency(pod, history)
            ):
                yield pod, f"{problem}, after {sum(each.restarts for each in programs)} restarts"
        elif not pod["spec"].get("hostNetwork"):
            other = addresses.setdefault(pod["status"]["podIP"], pod)
            if other is not pod:
                yield pod, f"has the same IP address as {describe(other)}"


def _pod_problem(pod: Pod, programs: Sequence[Program], history: History) -> str:
    """Return why an active pod has not reached its expected state, or an empty string if it has."""
    lasting = [program for program in programs if not program.behaviour.is_init]
    ended = [each for each in lasting if each.exit_code is not None and not each.is_restarted]
    if len(ended) == len(pod["spec"]["containers"]):
        return "has no final phase, although all its containers have ended"
    for program in lasting:
        if program not in ended and (problem := _container_problem(program, history)):
            return problem
    status = o.status(pod)
    if status.get("phase") != "Running" or not status.get("podIP"):
        return f"is running, but has the phase {status.get('phase')} and the address {status.get('podIP')}"
    gates = [o.condition_status(pod, gate["conditionType"]) for gate in pod["spec"].get("readinessGates", [])]
    becomes_ready = all(program.seconds_until_ready < math.inf for program in lasting)
    if is_ready(pod) != (becomes_ready and not ended and set(gates) <= {"True"}):
        return f"has the condition Ready={is_ready(pod)}"
    return ""


def _container_problem(program: Program, history: History) -> str:
    if program.may_end and (program.behaviour.run_seconds or 0.0) <= LONG_RUN:
        return f"does not report the exit of {program.name}"
    uid, image = o.uid(program.pod), program.spec["image"]
    running = [each for each in history.containers if (each.pod_uid, each.name) == (uid, program.name)]
    # The runtime adds the registry and the tag `latest`, and drops a tag before a digest.
    if len(running) != 1 or re.split("[/@]", image)[-1] not in running[0].image:
        return f"runs {[container.image for container in running]} instead of {image}"
    if not program.status.get("containerID", "").endswith(running[0].id):
        return "reports a container ID that does not match the running container"
    return ""
