"""Computes the status of one container of a pod. Pure.

The runtime never restarts a container: each restart is a new container with the same name. The API has one
status for each name. So a status is made from the newest two containers of that name:

    newest container     state                        lastState
    none                 waiting                      -
    running              running                      the exit of the one before
    exited               terminated                   the exit of the one before
    exited, in back-off  waiting (CrashLoopBackOff)   its own exit
    interrupted          waiting (ContainerCreating)  its own exit

A container is *outdated* if a rule with the action RestartAllContainers has matched since its creation.

Upstream: `convertToAPIContainerStatuses` in kubelet_pods.go.
"""

from __future__ import annotations

from dataclasses import replace
from typing import cast

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.api import (
    Container,
    ContainerState,
    ContainerStateTerminated,
    ContainerStateWaiting,
    ContainerStatus,
    ContainerUser,
    EphemeralContainer,
    LinuxContainerUser,
    Pod,
    ResourceRequirements,
    VolumeMount,
    VolumeMountStatus,
)
from apimachinery.podresources import is_sidecar
from kubelet.pods.facts import Facts, Waiting
from kubelet.pods.lifecycle import WorkerState
from kubelet.pods.observed import (
    CREATED,
    EXITED,
    IMAGE,
    RUNNING,
    SUBSTITUTE,
    ContainerView,
    PodView,
    User,
    hash_container,
)
from kubelet.pods.restarts import init_policy, should_restart

KILLED = 128 + 9  # the exit code after SIGKILL; it also stands for an exit that nobody saw
UNSEEN_EXIT = "The init container was removed. It has succeeded, because a regular container exists"
RESTARTING_ALL = Waiting(
    "RestartingAllContainers", "The container is removed because RestartAllContainers in place"
)


def compute_container_status(
    pod: Pod, container: Container, view: PodView, facts: Facts, *, init: bool
) -> ContainerStatus:
    """The status of a regular container, or with `init` of an init container or sidecar."""
    name = container["name"]
    current = view.latest(name)
    if current is None:
        status = _status_without_container(pod, container, facts)
        if init and "waiting" in status["state"] and _has_completed_unseen(pod, container, view, facts):
            status["state"] = {"terminated": {"exitCode": 0, "reason": "Completed", "message": UNSEEN_EXIT}}
            status["ready"] = True
        return status

    status = _initial_status(pod, container, facts)
    _add_runtime_details(status, container, current, facts)
    previous = view.previous(name)
    if previous is not None and previous.state == EXITED:
        status["lastState"] = _last_state(previous, facts)

    if current.state == RUNNING:
        _set_running(status, container, current, facts, init=init)
    elif current.state == EXITED:
        _set_exited(status, pod, container, current, facts, init=init)
    elif current.state == CREATED and name in facts.waiting:
        status["state"] = _waiting_state(facts.waiting[name])
    return status


def compute_ephemeral_status(
    pod: Pod, container: EphemeralContainer, view: PodView, facts: Facts
) -> ContainerStatus:
    """The status of a container of `kubectl debug`. It is never ready and never restarted."""
    # It has no part in the pod's result, so the end of the pod does not change why it waits.
    facts = replace(facts, state=WorkerState.SYNCING)
    status = compute_container_status(pod, cast(Container, container), view, facts, init=False)
    current = view.latest(container["name"])
    if current is not None and current.state == EXITED:
        status["state"] = _terminated_state(current, facts)
        status["lastState"] = {}
    del status["started"]
    status["ready"] = False
    status["restartCount"] = 0
    return status


def has_ever_run(status: ContainerStatus) -> bool:
    """False while a container waits for its very first start."""
    return "waiting" not in status["state"] or bool(status["lastState"])


def _initial_status(pod: Pod, container: Container, facts: Facts) -> ContainerStatus:
    """The status of a container that nobody has tried to start."""
    reason = "PodInitializing" if pod["spec"].get("initContainers") else "ContainerCreating"
    status: ContainerStatus = {
        "name": container["name"],
        "image": container.get("image", ""),
        "imageID": "",
        "ready": False,
        "started": False,
        "restartCount": 0,
        "lastState": {},
        "state": {"waiting": {"reason": reason}},
    }
    if mounts := container.get("volumeMounts"):
        status["volumeMounts"] = [_mount_status(mount, facts) for mount in mounts]
    return status


def _status_without_container(pod: Pod, container: Container, facts: Facts) -> ContainerStatus:
    """The status for a name of which the runtime has no container: not yet, or not any more."""
    name = container["name"]
    status = _initial_status(pod, container, facts)
    if facts.state is WorkerState.TERMINATED:
        # The containers of a terminated pod may be removed. Its result must not change with that.
        return _find_reported_exit(pod, name) or status
    if name in facts.waiting:
        status["state"] = _waiting_state(facts.waiting[name])
    return status


def _has_completed_unseen(pod: Pod, init: Container, view: PodView, facts: Facts) -> bool:
    """True if a regular container proves the success of an init container of which nothing is known."""
    if is_sidecar(init) or init["name"] in facts.waiting:
        return False
    return any(view.latest(regular["name"]) for regular in pod["spec"]["containers"])


def _find_reported_exit(pod: Pod, name: str) -> ContainerStatus | None:
    """The container's earlier status, if that shows it as terminated."""
    old = o.status(pod)
    for status in old.get("initContainerStatuses", []) + old.get("containerStatuses", []):
        if status["name"] == name and "terminated" in (status.get("state") or {}):
            return status.copy()
    return None


def _add_runtime_details(
    status: ContainerStatus, container: Container, current: ContainerView, facts: Facts
) -> None:
    """Add the fields that every created container has, whatever its state."""
    status["containerID"] = _api_container_id(current, facts)
    status["image"] = _image_name(container, current)
    status["imageID"] = current.image_ref
    if substitute := current.annotations.get(SUBSTITUTE):
        status["imageID"] = f"{substitute}@{current.image_ref.rpartition('@')[2]}"
    status["restartCount"] = current.attempt
    if current.user is not None:
        status["user"] = _api_user(current.user)

    # Clients follow a resize by these two: what the node has granted, and what is in force.
    allocated = container.get("resources") or {}
    if requests := allocated.get("requests"):
        status["allocatedResources"] = requests
    actuated = facts.actuated.containers.get(current.id, allocated)
    status["resources"] = cast(ResourceRequirements, dict(actuated))


def _image_name(container: Container, current: ContainerView) -> str:
    """The image from which `current` was made. Clients wait for it to change after they update the spec."""
    if IMAGE in current.annotations:
        return current.annotations[IMAGE]
    # Another kubelet has created it, or it is known only from the status.
    if current.image and current.hash != hash_container(container):
        return current.image
    return container.get("image", "")


def _set_running(
    status: ContainerStatus, container: Container, current: ContainerView, facts: Facts, *, init: bool
) -> None:
    """Fill in the state of a running container, and the results of its probes. No probe means success."""
    status["state"] = {"running": {"startedAt": o.format_time(current.started_at)}}
    if init and not is_sidecar(container):
        # It has no probes, and counts as ready only when it has succeeded.
        status["started"] = True
        return

    status["started"] = "startupProbe" not in container or facts.started.get(current.id, False)
    passes_readiness = facts.ready.get(current.id, "readinessProbe" not in container)
    # Services should stop sending traffic before the kubelet kills the container.
    will_be_killed = facts.failure is not None or current.outdated
    status["ready"] = status["started"] and passes_readiness and not will_be_killed


def _set_exited(
    status: ContainerStatus,
    pod: Pod,
    container: Container,
    current: ContainerView,
    facts: Facts,
    *,
    init: bool,
) -> None:
    """Fill in the state of a container that has exited: terminated, or waiting for its restart."""
    waiting = facts.waiting.get(current.name)
    if current.outdated:
        status["lastState"] = _last_state(current, facts)
        status["state"] = _waiting_state(waiting or RESTARTING_ALL)
        return

    status["state"] = _terminated_state(current, facts)
    if init and not is_sidecar(container) and current.exit_code == 0:
        status["ready"] = True
        return

    policy = pod["spec"].get("restartPolicy", "Always")
    if init:
        policy = init_policy(policy)
    will_restart = facts.state is WorkerState.SYNCING and should_restart(container, policy, current)
    if will_restart and waiting is not None:
        # The user needs both: why it does not run now, and how it ended.
        status["lastState"] = status["state"]
        status["state"] = _waiting_state(waiting)
    elif will_restart and current.interrupted:
        # Under the policy Never, the API would not let it run again after the state `terminated`.
        status["lastState"] = status["state"]
        status["state"] = {"waiting": interruptions.WAITING.copy()}


def _waiting_state(waiting: Waiting) -> ContainerState:
    details: ContainerStateWaiting = {"reason": waiting.reason}
    if waiting.message:
        details["message"] = waiting.message
    return {"waiting": details}


def _terminated_state(container: ContainerView, facts: Facts) -> ContainerState:
    default_reason = "Completed" if container.exit_code == 0 else "Error"
    details: ContainerStateTerminated = {
        "exitCode": container.exit_code,
        "reason": container.reason or default_reason,
        "containerID": _api_container_id(container, facts),
    }
    if container.created_at:
        # A container whose command was not found has exited without ever having started.
        details["startedAt"] = o.format_time(container.started_at or container.created_at)
    if container.finished_at:
        details["finishedAt"] = o.format_time(container.finished_at)
    if container.message:
        details["message"] = container.message
    return {"terminated": details}


def _last_state(container: ContainerView, facts: Facts) -> ContainerState:
    """The exit of a container that has, or will have, a successor."""
    if not container.outdated:
        return _terminated_state(container, facts)
    # Kubernetes removes the containers when it restarts all of them, so it has no real exit to show.
    return {
        "terminated": {"exitCode": KILLED, "reason": RESTARTING_ALL.reason, "message": RESTARTING_ALL.message}
    }


def _mount_status(mount: VolumeMount, facts: Facts) -> VolumeMountStatus:
    """A mount as it was made. The spec may say `IfPossible`; the status says whether it was possible."""
    status: VolumeMountStatus = {"name": mount["name"], "mountPath": mount["mountPath"]}
    if mount.get("readOnly"):
        requested = mount.get("recursiveReadOnly", "Disabled") != "Disabled"
        status["readOnly"] = True
        status["recursiveReadOnly"] = "Enabled" if requested and facts.recursive_read_only else "Disabled"
    return status


def _api_user(user: User) -> ContainerUser:
    linux: LinuxContainerUser = {"uid": user.uid, "gid": user.gid}
    if user.groups:
        linux["supplementalGroups"] = list(user.groups)
    return {"linux": linux}


def _api_container_id(container: ContainerView, facts: Facts) -> str:
    return f"{facts.runtime_name}://{container.id}"
