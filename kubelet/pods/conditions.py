"""Computes the conditions of a pod from the statuses of its containers. Pure.

A starting pod gets them in this order: PodScheduled, PodReadyToStartContainers, Initialized, ContainersReady,
Ready. Services and Deployments look only at the last.

Invariants:
- The list has several writers. The kubelet computes `OWN_CONDITIONS`, and copies all others unchanged.
- `lastTransitionTime` changes only with the condition's status. `minReadySeconds` counts from it.

Upstream: status/generate.go.
"""

from __future__ import annotations

from collections.abc import Mapping

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.api import Pod, PodCondition, PodSpec, PodStatus
from apimachinery.podresources import is_sidecar
from kubelet.pods.containerstatus import has_ever_run
from kubelet.pods.facts import Facts
from kubelet.pods.lifecycle import PREEMPTING, TERMINAL_PHASES, Failure
from kubelet.pods.observed import PodView
from kubelet.pods.resize import IN_PROGRESS, PENDING, ResizeProgress
from kubelet.pods.restarts import can_restart_all, init_policy, is_restarting, should_restart

DISRUPTION_TARGET = "DisruptionTarget"
BY_KUBELET = "TerminationByKubelet"  # the reason of a DisruptionTarget that the kubelet has set
RESIZE_CONDITIONS = (PENDING, IN_PROGRESS)
OWN_CONDITIONS = (
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodScheduled",
    DISRUPTION_TARGET,
    "AllContainersRestarting",
    interruptions.RESTARTS,
    *RESIZE_CONDITIONS,
)


def compute_conditions(pod: Pod, view: PodView, status: PodStatus, facts: Facts) -> list[PodCondition]:
    """All conditions of the pod. `status` is the new status, complete but for them."""
    spec = pod["spec"]
    old = conditions_by_type(o.status(pod))
    containers_ready = _containers_ready_condition(spec, status)
    if status["phase"] in TERMINAL_PHASES and not _was_deleted_while_pending(pod, view, facts):
        containers_ready = _ended_condition("ContainersReady", status["phase"])
    conditions: list[PodCondition] = [
        _sandbox_condition(view, status),
        _initialized_condition(spec, status),
        _ready_condition(spec, containers_ready, old),
        containers_ready,
        # A static pod, or one that was created with a nodeName, has never met the scheduler.
        {"type": "PodScheduled", "status": "True"},
    ]
    if facts.failure is not None and facts.failure.is_disruption:
        conditions.append(_disruption_condition(facts.failure))
    if can_restart_all(spec):
        conditions.append(_all_restarting_condition(view, status["phase"]))
    # Only under this policy does a Job count restarts.
    if spec.get("restartPolicy") == "OnFailure" and (count := _new_restarts_after_interruption(pod, view)):
        conditions.append(interruptions.restarts_condition(interruptions.restarts(pod) + count))
    if status["phase"] not in TERMINAL_PHASES:
        conditions += _resize_conditions(facts.resize)

    generation = pod["metadata"].get("generation")
    for condition in conditions:
        condition["lastTransitionTime"] = _transition_time(condition, old.get(condition["type"]), facts.now)
        if generation:
            condition.setdefault("observedGeneration", generation)

    # The conditions of a resize never turn false. They disappear, so the old ones must not be copied.
    replaced = {condition["type"] for condition in conditions}.union(RESIZE_CONDITIONS)
    return conditions + [condition.copy() for kind, condition in old.items() if kind not in replaced]


def conditions_by_type(status: PodStatus) -> dict[str, PodCondition]:
    return {condition["type"]: condition for condition in status.get("conditions") or ()}


def conditions_of_kubelet(status: PodStatus) -> list[PodCondition]:
    return [condition for condition in status.get("conditions") or () if condition["type"] in OWN_CONDITIONS]


def conditions_of_others(status: PodStatus) -> list[PodCondition]:
    """The conditions that controllers have set, for example for a readiness gate."""
    conditions = status.get("conditions") or ()
    return [condition for condition in conditions if condition["type"] not in OWN_CONDITIONS]


def _new_restarts_after_interruption(pod: Pod, view: PodView) -> int:
    """Count the restarts that an interruption has caused, and that the pod's previous status lacks.

    They include those of init containers that had succeeded, and ran again in the new sandbox.
    """
    if not any(each.interrupted for each in view.containers + view.sandboxes):
        return 0
    old = o.status(pod)
    statuses = [*(old.get("initContainerStatuses") or ()), *(old.get("containerStatuses") or ())]
    reported = {status["name"]: status.get("restartCount", 0) for status in statuses}
    inits = {each["name"] for each in pod["spec"].get("initContainers", []) if not is_sidecar(each)}
    return sum(
        each.interrupted or (each.name in inits and each.exit_code == 0)
        for each in view.containers
        if each is not view.latest(each.name) and each.attempt >= reported.get(each.name, 0)
    )


def _transition_time(condition: PodCondition, old: PodCondition | None, now: float) -> str:
    if old is not None and old.get("status") == condition["status"] and old.get("lastTransitionTime"):
        return old["lastTransitionTime"]
    return o.format_time(now)


def _sandbox_condition(view: PodView, status: PodStatus) -> PodCondition:
    """Tells a pod that waits for its network or volumes from one that waits for an image."""
    if not view.sandboxes:
        problem = "no pod sandbox exists"
    elif sum(sandbox.ready for sandbox in view.sandboxes) > 1:
        problem = "multiple pod sandboxes are ready and need to be reconciled"
    elif view.sandbox is None:
        problem = "pod sandbox is not ready"
    elif not status.get("podIP"):
        problem = "pod sandbox has no IP address"
    else:
        return {"type": "PodReadyToStartContainers", "status": "True"}
    return _false_condition("PodReadyToStartContainers", "PodSandboxNotReady", problem)


def _initialized_condition(spec: PodSpec, status: PodStatus) -> PodCondition:
    condition: PodCondition = {"type": "Initialized", "status": "True"}
    if incomplete := _incomplete_init_containers(spec, status):
        message = f"containers with incomplete status: [{' '.join(incomplete)}]"
        condition = _false_condition("Initialized", "ContainersNotInitialized", message)
    if status["phase"] == "Succeeded":
        condition["reason"] = "PodCompleted"
    return condition


def _incomplete_init_containers(spec: PodSpec, status: PodStatus) -> list[str]:
    """The names of the init containers for which the regular containers still wait."""
    if any(has_ever_run(regular) for regular in status["containerStatuses"]):
        # A sidecar that crashes later does not make the pod uninitialized again.
        return []
    names = []
    statuses = status.get("initContainerStatuses", [])
    for container, container_status in zip(spec.get("initContainers", []), statuses, strict=True):
        # A sidecar only has to start. Any other is `ready` when it has succeeded.
        complete = container_status["started"] if is_sidecar(container) else container_status["ready"]
        if not complete:
            names.append(container["name"])
    return names


def _containers_ready_condition(spec: PodSpec, status: PodStatus) -> PodCondition:
    """True if all that should keep running is ready: the sidecars and the regular containers."""
    sidecar_names = {init["name"] for init in spec.get("initContainers", []) if is_sidecar(init)}
    sidecars = [init for init in status.get("initContainerStatuses", []) if init["name"] in sidecar_names]
    long_running = sidecars + status["containerStatuses"]
    unready = [container["name"] for container in long_running if not container["ready"]]
    if unready:
        message = f"containers with unready status: [{' '.join(unready)}]"
        return _false_condition("ContainersReady", "ContainersNotReady", message)
    return {"type": "ContainersReady", "status": "True"}


def _was_deleted_while_pending(pod: Pod, view: PodView, facts: Facts) -> bool:
    """True if only its deletion has failed the pod. Its conditions still say what it was waiting for."""
    if facts.failure is not None or not o.is_terminating(pod):
        return False
    spec = pod["spec"]
    policy = init_policy(spec.get("restartPolicy", "Always"))
    for init in spec.get("initContainers", []):
        last = view.latest(init["name"])
        if last is not None and last.exit_code != 0 and not should_restart(init, policy, last):
            return False
    return any(view.latest(container["name"]) is None for container in spec["containers"])


def _ready_condition(
    spec: PodSpec, containers_ready: PodCondition, old: Mapping[str, PodCondition]
) -> PodCondition:
    """ContainersReady and the readiness gates, with which a load balancer's controller holds a pod back."""
    if containers_ready["status"] != "True":
        return {**containers_ready, "type": "Ready"}
    problems = []
    for gate in spec.get("readinessGates") or []:
        kind = gate["conditionType"]
        if kind not in old:
            problems.append(f'corresponding condition of pod readiness gate "{kind}" does not exist.')
        elif (value := old[kind].get("status")) != "True":
            problems.append(f'the status of pod readiness gate "{kind}" is not "True", but {value}')
    if problems:
        return _false_condition("Ready", "ReadinessGatesNotReady", ", ".join(problems))
    return {"type": "Ready", "status": "True"}


def _disruption_condition(failure: Failure) -> PodCondition:
    message = failure.message
    if failure.reason == PREEMPTING:
        message = "Pod was preempted by Kubelet to accommodate a critical pod."
    return {"type": DISRUPTION_TARGET, "status": "True", "reason": BY_KUBELET, "message": message}


def _all_restarting_condition(view: PodView, phase: str) -> PodCondition:
    if phase in TERMINAL_PHASES:
        return _ended_condition("AllContainersRestarting", phase)
    if not is_restarting(view):
        return {"type": "AllContainersRestarting", "status": "False"}
    return {
        "type": "AllContainersRestarting",
        "status": "True",
        "reason": "RestartAllContainersStarted",
        "message": "container exited with restart policy rule",
    }


def _resize_conditions(resize: ResizeProgress) -> list[PodCondition]:
    """Clients take a new generation without either condition for a finished resize."""
    conditions: list[PodCondition] = []
    if refusal := resize.refusal:
        conditions.append(
            {"type": PENDING, "status": "True", "reason": refusal.reason, "message": refusal.message}
        )
    if resize.in_progress:
        in_progress: PodCondition = {"type": IN_PROGRESS, "status": "True"}
        if resize.generation:
            in_progress["observedGeneration"] = resize.generation
        if resize.error:
            in_progress["reason"] = "Error"
            in_progress["message"] = resize.error
        conditions.append(in_progress)
    return conditions


def _false_condition(kind: str, reason: str, message: str) -> PodCondition:
    return {"type": kind, "status": "False", "reason": reason, "message": message}


def _ended_condition(kind: str, phase: str) -> PodCondition:
    """A condition that is false because the pod has reached its terminal phase."""
    reason = "PodCompleted" if phase == "Succeeded" else "PodFailed"
    return {"type": kind, "status": "False", "reason": reason}
