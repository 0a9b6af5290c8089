"""Computes the status of a pod: phase, conditions and container states. Pure.

Phases and reasons are those of Kubernetes. A pod is Pending until its init containers are done and every
container has started. It is Running while a container runs or will be restarted. It is Succeeded or Failed
when none will run again.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from apimachinery import objects as o
from kubelet.base import defaults
from kubelet.pods.observed import CREATED, EXITED, RUNNING, ContainerView, PodView
from kubelet.pods.resize import IN_PROGRESS, NOTHING, PENDING, Actuated, pod_totals
from kubelet.pods.resources import qos_class
from kubelet.pods.restarts import can_restart_all, init_policy, is_restarting, restartable, restarts

OVER = ("Succeeded", "Failed")
PREEMPTING = "Preempting"
DISRUPTED = ("Evicted", "Terminated", PREEMPTING)
BY_KUBELET = "TerminationByKubelet"
RESIZE_CONDITIONS = (PENDING, IN_PROGRESS)
OF_A_REJECTED_POD = ("phase", "qosClass", "startTime", "observedGeneration", "reason", "message")
RESTARTING = {
    "reason": "RestartingAllContainers",
    "message": "The container is removed because RestartAllContainers in place",
}
OWN_CONDITIONS = (
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodScheduled",
    "DisruptionTarget",
    "AllContainersRestarting",
    *RESIZE_CONDITIONS,
)

Status = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Waiting:
    """The reason and message of a container that is not running."""

    reason: str
    message: str = ""


@dataclass(frozen=True, slots=True)
class Facts:
    """The input for the status, besides the spec and the state in the runtime."""

    now: float
    host_ips: tuple[str, ...]
    waiting: Mapping[str, Waiting] = field(default_factory=dict)
    """The result of the last failed start, by container name."""
    ready: Mapping[str, bool] = field(default_factory=dict)
    """The readiness result, by container id. Only for containers with a readiness probe."""
    started: Mapping[str, bool] = field(default_factory=dict)
    """The startup result, by container id. Only for containers with a startup probe."""
    failed: tuple[str, str] | None = None
    """The reason and message if the kubelet rejected or terminated the pod (Evicted, OutOfcpu, ...)."""
    over_limit: bool = False
    """True if the pod was evicted for exceeding a limit of its own. That is no disruption."""
    rejected: bool = False
    """True if the pod has failed without being admitted."""
    recursive_read_only: bool = False
    """True if the runtime can make mounts read-only with all that is mounted below them."""
    terminating: bool = False
    finished: bool = False
    """True if nothing of the pod runs any more and nothing will."""
    given: Actuated = NOTHING
    """The present resources of the pod and its containers."""
    runtime_name: str = defaults.RUNTIME_NAME
    resize_refused: tuple[str, str] | None = None
    """The reason and message if the node has not granted the resources that the API's pod requests."""
    resizing: bool = False
    """True if granted resources are not applied yet."""
    resize_error: str = ""


def pod_status(pod: Mapping[str, Any], view: PodView, facts: Facts) -> Status:
    """The complete status. Conditions of other writers are copied from the object."""
    spec, old = pod["spec"], pod.get("status") or {}
    init = [_container_status(pod, c, view, facts, init=True) for c in spec.get("initContainers", [])]
    main = [_container_status(pod, c, view, facts, init=False) for c in spec.get("containers", [])]
    if facts.finished:
        _account_for_lost(spec, init, main)
    status: Status = {
        "phase": old["phase"] if old.get("phase") in OVER else _phase(pod, view, init, main, facts),
        "qosClass": old.get("qosClass") or qos_class(spec),
        "startTime": old.get("startTime") or o.format_time(facts.now),
        "observedGeneration": pod["metadata"].get("generation"),
        "containerStatuses": main,
    }
    if facts.finished and status["phase"] not in OVER:
        status["phase"] = "Failed"  # it was terminated before all its containers had run
    if not status["observedGeneration"]:
        del status["observedGeneration"]
    if init:
        status["initContainerStatuses"] = init
    if spec.get("ephemeralContainers"):
        status["ephemeralContainerStatuses"] = [
            _ephemeral_status(pod, c, view, facts) for c in spec["ephemeralContainers"]
        ]
    status |= pod_totals(pod, view, facts.given)
    if facts.failed:
        status["reason"], status["message"] = facts.failed
    if facts.rejected:
        others = [dict(each) for each in old.get("conditions") or () if each["type"] not in OWN_CONDITIONS]
        return {name: status[name] for name in OF_A_REJECTED_POD if name in status} | {"conditions": others}
    _set_addresses(status, pod, view, facts)
    status["conditions"] = _conditions(pod, view, status, facts)
    return status


def held_back(status: Status, old: Mapping[str, Any], view: PodView) -> Status:
    """The status for the API. It has no final phase while a container may still run.

    Whoever waits for the final phase, such as a Job, would otherwise go on too early.
    """
    if status["phase"] not in OVER or old.get("phase") in OVER or not any(c.alive for c in view.containers):
        return status
    before = [each for each in old.get("conditions") or () if each["type"] == "DisruptionTarget"]
    conditions = [each for each in status["conditions"] if each["type"] != "DisruptionTarget"]
    rest = {name: value for name, value in status.items() if name not in ("reason", "message")}
    return {**rest, "phase": old.get("phase") or "Pending", "conditions": conditions + before}


def _set_addresses(status: Status, pod: Mapping[str, Any], view: PodView, facts: Facts) -> None:
    """Set the addresses of the node and of the pod."""
    old = pod.get("status") or {}
    if facts.host_ips:
        status["hostIP"] = facts.host_ips[0]
        status["hostIPs"] = [{"ip": ip} for ip in facts.host_ips]
    ips = pod_ips(pod["spec"], view, facts.host_ips)
    if ips:
        status["podIP"], status["podIPs"] = ips[0], [{"ip": ip} for ip in ips]
    elif old.get("podIP") and (facts.finished or facts.terminating or status["phase"] in OVER or view.alive):
        # The sandbox is gone, and its address with it. Keep it for readers of the terminating pod.
        status["podIP"], status["podIPs"] = old["podIP"], old.get("podIPs", [{"ip": old["podIP"]}])


def pod_ips(spec: Mapping[str, Any], view: PodView, host_ips: tuple[str, ...]) -> tuple[str, ...]:
    """The pod's addresses: the node's on the host network, otherwise those of the ready sandbox."""
    if spec.get("hostNetwork"):
        return host_ips
    return view.sandbox.ips if view.sandbox else ()


def _terminated(container: ContainerView, facts: Facts) -> Status:
    reason = container.reason or ("Completed" if container.exit_code == 0 else "Error")
    state: Status = {
        "exitCode": container.exit_code,
        "reason": reason,
        "startedAt": o.format_time(container.started_at or container.created_at)
        if container.created_at
        else None,
        "finishedAt": o.format_time(container.finished_at) if container.finished_at else None,
        "containerID": container_id(container, facts),
    }
    if container.message:
        state["message"] = container.message
    return {"terminated": state}


def _last_state(container: ContainerView, facts: Facts) -> Status:
    """The exit of an earlier container. Kubernetes does not keep it if all containers were restarted."""
    return (
        {"terminated": {"exitCode": 137, **RESTARTING}}
        if container.outdated
        else _terminated(container, facts)
    )


def container_id(container: ContainerView, facts: Facts) -> str:
    return f"{facts.runtime_name}://{container.id}"


def _container_status(
    pod: Mapping[str, Any], container: Mapping[str, Any], view: PodView, facts: Facts, *, init: bool
) -> Status:
    name = container["name"]
    current, previous = view.latest(name), view.previous(name)
    status: Status = {
        "name": name,
        "image": container.get("image", ""),
        "imageID": current.image_ref if current else "",
        "ready": False,
        "started": False,
        "restartCount": current.attempt if current else 0,
        "lastState": {},
        "state": {"waiting": _default_waiting(pod)},
    }
    if mounts := container.get("volumeMounts"):
        status["volumeMounts"] = [_mount_status(mount, facts) for mount in mounts]
    if current is None:
        old = _old_status(pod, name, init)
        if old and (old.get("state") or {}).get("terminated") and facts.finished:
            return old
        if name in facts.waiting and not facts.finished:
            status["state"] = {"waiting": _waiting(facts.waiting[name])}
        return status
    status["containerID"] = container_id(current, facts)
    if previous is not None and previous.state == EXITED:
        status["lastState"] = _last_state(previous, facts)
    status["resources"] = dict(facts.given.containers.get(current.id, container.get("resources") or {}))
    if requests := (container.get("resources") or {}).get("requests"):
        status["allocatedResources"] = requests
    if user := current.user:
        groups = {"supplementalGroups": list(user.groups)} if user.groups else {}
        status["user"] = {"linux": {"uid": user.uid, "gid": user.gid, **groups}}
    if current.state == RUNNING:
        _while_running(status, container, current, facts, init=init)
    elif current.state == EXITED:
        _after_exit(status, pod, container, current, facts, init=init)
    elif current.state == CREATED and name in facts.waiting:
        status["state"] = {"waiting": _waiting(facts.waiting[name])}
    return status


def _mount_status(mount: Mapping[str, Any], facts: Facts) -> Status:
    status = {"name": mount["name"], "mountPath": mount["mountPath"]}
    if not mount.get("readOnly"):
        return status
    recursive = facts.recursive_read_only and mount.get("recursiveReadOnly", "Disabled") != "Disabled"
    return status | {"readOnly": True, "recursiveReadOnly": "Enabled" if recursive else "Disabled"}


def _ephemeral_status(
    pod: Mapping[str, Any], container: Mapping[str, Any], view: PodView, facts: Facts
) -> Status:
    """The status of an ephemeral container. It is never ready and never restarted."""
    status = _container_status(pod, container, view, replace(facts, finished=False), init=False)
    current = view.latest(container["name"])
    if current is not None and current.state == EXITED:
        status |= {"state": _terminated(current, facts), "lastState": {}}
    del status["started"]
    return {**status, "ready": False, "restartCount": 0}


def _while_running(
    status: Status, container: Mapping[str, Any], current: ContainerView, facts: Facts, *, init: bool
) -> None:
    """Set the status of a running container.

    It has started when its startup probe succeeds, and is ready when its readiness probe does. Init
    containers are not ready while they run, except for sidecars.
    """
    status["state"] = {"running": {"startedAt": o.format_time(current.started_at)}}
    status["started"] = "startupProbe" not in container or facts.started.get(current.id, False)
    if init and not restartable(container):
        status["started"] = True
        return
    ready = facts.ready.get(current.id, "readinessProbe" not in container)
    status["ready"] = bool(status["started"] and ready and not facts.failed and not current.outdated)


def _after_exit(
    status: Status,
    pod: Mapping[str, Any],
    container: Mapping[str, Any],
    current: ContainerView,
    facts: Facts,
    *,
    init: bool,
) -> None:
    """Set the status of a container that has exited.

    If it waits for a restart, the state is the reason for waiting, and the exit is the last state.
    """
    status["state"] = _terminated(current, facts)
    if current.outdated:
        status["lastState"] = _last_state(current, facts)
        why = facts.waiting.get(current.name)
        status["state"] = {"waiting": _waiting(why) if why else dict(RESTARTING)}
        return
    if init and not restartable(container) and current.exit_code == 0:
        status["ready"] = True
        return
    waiting = facts.waiting.get(current.name)
    policy = pod["spec"].get("restartPolicy", "Always")
    policy = init_policy(policy) if init else policy
    if waiting and restarts(container, policy, current) and not facts.terminating and not facts.finished:
        status["lastState"] = status["state"]
        status["state"] = {"waiting": _waiting(waiting)}


def _default_waiting(pod: Mapping[str, Any]) -> Status:
    return {"reason": "PodInitializing" if pod["spec"].get("initContainers") else "ContainerCreating"}


def _waiting(waiting: Waiting) -> Status:
    state = {"reason": waiting.reason}
    if waiting.message:
        state["message"] = waiting.message
    return state


def _account_for_lost(spec: Mapping[str, Any], init: list[Status], main: list[Status]) -> None:
    """Mark containers as failed if they must have run but have no status left. Nothing of
    the pod runs any more.

    Containers that cannot have been started keep their waiting state.
    """
    message = "The container could not be located when the pod was terminated"
    lost = {"exitCode": 137, "reason": "ContainerStatusUnknown", "message": message}
    begun = max((number for number, status in enumerate(init) if _has_begun(status)), default=0)
    for status in [*init[: begun + 1], *(main if _was_initialized(spec, init, main) else [])]:
        if "terminated" not in status["state"]:
            status["state"] = {"terminated": dict(lost)}


def _has_begun(status: Status) -> bool:
    return "waiting" not in status["state"] or bool(status["lastState"])


def _was_initialized(spec: Mapping[str, Any], init: list[Status], main: list[Status]) -> bool:
    """True if the pod's regular containers may have been started, because all init containers were done."""
    if not init or any(_has_begun(status) for status in main):
        return True
    if restartable(spec["initContainers"][-1]):
        return bool(init[-1]["started"])
    exit_codes = [(init[-1][kind].get("terminated") or {}).get("exitCode") for kind in ("state", "lastState")]
    return 0 in exit_codes


def _old_status(pod: Mapping[str, Any], name: str, init: bool) -> Status | None:
    held = (pod.get("status") or {}).get("initContainerStatuses" if init else "containerStatuses") or []
    return next((dict(status) for status in held if status["name"] == name), None)


def _comes_back(container: Mapping[str, Any], policy: str, view: PodView, facts: Facts) -> bool:
    """True if a container that has exited will run again."""
    exited = view.latest(container["name"])
    return exited is not None and not facts.finished and restarts(container, policy, exited)


def _phase(
    pod: Mapping[str, Any], view: PodView, init: list[Status], main: list[Status], facts: Facts
) -> str:
    if facts.failed:
        return "Failed"
    spec = pod["spec"]
    policy = spec.get("restartPolicy", "Always")
    regular = [s for s, c in zip(init, spec.get("initContainers", []), strict=True) if not restartable(c)]
    for status, container in zip(init, spec.get("initContainers", []), strict=True):
        code = (status["state"].get("terminated") or {}).get("exitCode")
        if not code or restartable(container):
            continue
        if not _comes_back(container, init_policy(policy), view, facts):
            return "Failed"
    running = [s for s in main if "running" in s["state"]]
    exited = [s["state"]["terminated"] for s in main if "terminated" in s["state"]]
    resting = [s for s in main if "waiting" in s["state"] and s["lastState"]]
    if any(not s["ready"] for s in regular) and not (running or exited or resting):
        return "Pending"
    if len(exited) == len(main) and main:
        if any(_comes_back(container, policy, view, facts) for container in spec["containers"]):
            return "Running"
        return "Succeeded" if all(state["exitCode"] == 0 for state in exited) else "Failed"
    if len(running) + len(exited) + len(resting) < len(main):
        return "Pending"
    return "Running"


def _conditions(pod: Mapping[str, Any], view: PodView, status: Status, facts: Facts) -> list[Status]:
    spec = pod["spec"]
    old = {condition["type"]: condition for condition in (pod.get("status") or {}).get("conditions") or []}
    main, init = status["containerStatuses"], status.get("initContainerStatuses", [])
    over = status["phase"] in OVER
    pending_init = [] if any(_has_begun(s) for s in main) else _uninitialized(spec, init)
    sidecars = {c["name"] for c in spec.get("initContainers", []) if restartable(c)}
    unready = [s["name"] for s in (*(s for s in init if s["name"] in sidecars), *main) if not s["ready"]]
    made: list[Status] = [
        _condition("PodReadyToStartContainers", view.sandbox is not None and bool(status.get("podIP"))),
        _condition(
            "Initialized",
            not pending_init,
            "ContainersNotInitialized",
            f"containers with incomplete status: [{' '.join(pending_init)}]",
        ),
    ]
    if over:
        reason = "PodCompleted" if status["phase"] == "Succeeded" else "PodFailed"
        if reason == "PodCompleted":
            made[1]["reason"] = reason
        made += [{"type": kind, "status": "False", "reason": reason} for kind in ("Ready", "ContainersReady")]
    else:
        made += _readiness(spec, old, unready)
    made.append(_condition("PodScheduled", True))
    if facts.failed and facts.failed[0] in DISRUPTED and not facts.over_limit:
        preempted = "Pod was preempted by Kubelet to accommodate a critical pod."
        text = preempted if facts.failed[0] == PREEMPTING else facts.failed[1]
        made.append({"type": "DisruptionTarget", "status": "True", "reason": BY_KUBELET, "message": text})
    if can_restart_all(spec):
        made.append(_all_restarting(view, status["phase"]))
    if not over:
        made += _resize_conditions(facts)
    return _settle(made, old, facts.now, pod["metadata"].get("generation"))


def _all_restarting(view: PodView, phase: str) -> Status:
    condition = {"type": "AllContainersRestarting", "status": "False"}
    if phase in OVER:
        return condition | {"reason": "PodCompleted" if phase == "Succeeded" else "PodFailed"}
    if is_restarting(view):
        why = {
            "reason": "RestartAllContainersStarted",
            "message": "container exited with restart policy rule",
        }
        return condition | {"status": "True", **why}
    return condition


def _resize_conditions(facts: Facts) -> list[Status]:
    """Clients take a new generation without either condition for a finished resize."""
    made: list[Status] = []
    if facts.resize_refused:
        reason, message = facts.resize_refused
        made.append({"type": PENDING, "status": "True", "reason": reason, "message": message})
    if facts.resizing:
        error = {"reason": "Error", "message": facts.resize_error} if facts.resize_error else {}
        made.append({"type": IN_PROGRESS, "status": "True", **error})
    return made


def _uninitialized(spec: Mapping[str, Any], init: list[Status]) -> list[str]:
    """The names of the init containers that are not done.

    A sidecar is done when it has started, any other when it has succeeded.
    """
    pairs = zip(init, spec.get("initContainers") or [], strict=True) if init else ()
    return [s["name"] for s, c in pairs if not s["started" if restartable(c) else "ready"]]


def _readiness(spec: Mapping[str, Any], old: Mapping[str, Status], unready: list[str]) -> list[Status]:
    """The conditions Ready and ContainersReady of a pod that has not terminated.

    Ready also needs the readiness gates.
    """
    message = f"containers with unready status: [{' '.join(unready)}]"
    contained = _condition("ContainersReady", not unready, "ContainersNotReady", message)
    gates = [gate["conditionType"] for gate in spec.get("readinessGates") or []]
    shut = [_why_shut(gate, old.get(gate)) for gate in gates if old.get(gate, {}).get("status") != "True"]
    ready = {**contained, "type": "Ready"}
    if shut and not unready:
        ready = _condition("Ready", False, "ReadinessGatesNotReady", ", ".join(shut))
    return [ready, contained]


def _why_shut(gate: str, condition: Status | None) -> str:
    if condition is None:
        return f'corresponding condition of pod readiness gate "{gate}" does not exist.'
    return f'the status of pod readiness gate "{gate}" is not "True", but {condition.get("status")}'


def _condition(kind: str, true: bool, reason: str = "", message: str = "") -> Status:
    condition: Status = {"type": kind, "status": "True" if true else "False"}
    if not true and reason:
        condition |= {"reason": reason, "message": message}
    return condition


def _settle(
    made: list[Status], old: Mapping[str, Status], now: float, generation: int | None
) -> list[Status]:
    """Complete the conditions with their times, and add those of other writers.

    The transition time stays if the status has not changed. `observedGeneration` is the
    generation of the spec.
    """
    seen = {"observedGeneration": generation} if generation else {}
    out: list[Status] = []
    for condition in made:
        before = old.get(condition["type"])
        same = before is not None and before.get("status") == condition["status"]
        since = before.get("lastTransitionTime") if before is not None and same else None
        out.append(
            {**condition, **seen, "lastProbeTime": None, "lastTransitionTime": since or o.format_time(now)}
        )
    names = {condition["type"] for condition in made} | set(RESIZE_CONDITIONS)
    out += [dict(condition) for kind, condition in old.items() if kind not in names]
    return out
