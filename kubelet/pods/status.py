"""Computes the status of a pod from its spec, its state in the runtime and the kubelet's facts. Pure.

The status is computed anew each time, from the bottom up: first each container (`containerstatus.py`), from
those the phase, and from both the conditions (`conditions.py`).

    Pending     until the init containers are done and every container has run once, and again while init
                containers run anew, as after a reboot
    Running     while a container runs or will be restarted, so also during a crash loop
    Succeeded   no container will run again, and all have exited with 0
    Failed      no container will run again, and one has failed; or the kubelet has ended the pod

Invariants:
- A terminal phase never changes. Neither do `startTime` and `qosClass`.
- A pod that has terminated has a terminal phase, even if it never ran.

Upstream: `generateAPIPodStatus` and `getPhase` in kubelet_pods.go.
"""

from __future__ import annotations

from typing import cast

from apimachinery import objects as o
from apimachinery.api import Container, ContainerStatus, Pod, PodSpec, PodStatus
from apimachinery.podresources import is_sidecar
from apimachinery.qos import qos_class
from kubelet.pods.conditions import (
    DISRUPTION_TARGET,
    compute_conditions,
    conditions_by_type,
    conditions_of_others,
)
from kubelet.pods.containerstatus import (
    KILLED,
    compute_container_status,
    compute_ephemeral_status,
    has_ever_run,
)
from kubelet.pods.facts import Facts
from kubelet.pods.lifecycle import TERMINAL_PHASES, Admission, WorkerState
from kubelet.pods.observed import PodView
from kubelet.pods.resize import pod_totals
from kubelet.pods.restarts import init_policy, should_restart


def compute_pod_status(pod: Pod, view: PodView, facts: Facts) -> PodStatus:
    """The complete new status. `pod["status"]` must be the previous one."""
    old = o.status(pod)
    status: PodStatus = {
        "qosClass": qos_class(pod),
        "startTime": old.get("startTime") or o.format_time(facts.now),
    }
    if generation := pod["metadata"].get("generation"):
        status["observedGeneration"] = generation
    if facts.failure is not None:
        status["reason"] = facts.failure.reason
        status["message"] = facts.failure.message
    if facts.admission is Admission.REJECTED:
        # It never had containers or an address to report.
        status["phase"] = "Failed"
        status["conditions"] = conditions_of_others(old)
        return status

    _add_container_statuses(status, pod, view, facts)
    status["phase"] = _compute_phase(pod, view, status, facts)
    # The requests and limits of the pod as a whole: those granted, and those in force.
    status.update(cast(PodStatus, pod_totals(pod, view, facts.actuated)))
    _add_addresses(status, pod, view, facts)
    status["conditions"] = compute_conditions(pod, view, status, facts)
    # As upstream, only init containers are reported in the order of the spec.
    for statuses in (status["containerStatuses"], status.get("ephemeralContainerStatuses", [])):
        statuses.sort(key=lambda container_status: container_status["name"])
    return status


def delay_terminal_phase(status: PodStatus, old: PodStatus) -> PodStatus:
    """The status as the API may see it while the pod still uses resources: without a terminal phase.

    With that phase the scheduler gives the pod's resources away, and a Job starts a replacement.
    Upstream: `mergePodStatus`.
    """
    becomes_terminal = status["phase"] in TERMINAL_PHASES and old.get("phase") not in TERMINAL_PHASES
    if not becomes_terminal:
        return status

    delayed = status.copy()
    delayed["phase"] = old.get("phase") or "Pending"
    # Reason, message and the kubelet's DisruptionTarget explain the phase, so they wait with it.
    delayed.pop("reason", None)
    delayed.pop("message", None)
    conditions = [condition for condition in status["conditions"] if condition["type"] != DISRUPTION_TARGET]
    if earlier_disruption := conditions_by_type(old).get(DISRUPTION_TARGET):
        conditions.append(earlier_disruption)
    delayed["conditions"] = conditions
    return delayed


# -- containers ----------------------------------------------------------------------------------------------


def _add_container_statuses(status: PodStatus, pod: Pod, view: PodView, facts: Facts) -> None:
    """Add one status for each container, in the order of the spec."""
    spec = pod["spec"]
    init = [
        compute_container_status(pod, container, view, facts, init=True)
        for container in spec.get("initContainers", [])
    ]
    regular = [
        compute_container_status(pod, container, view, facts, init=False)
        for container in spec.get("containers", [])
    ]
    if facts.state is WorkerState.TERMINATED:
        _mark_unknown_exits(spec, init, regular)
    status["containerStatuses"] = regular
    if init:
        status["initContainerStatuses"] = init
    if ephemeral := spec.get("ephemeralContainers"):
        status["ephemeralContainerStatuses"] = [
            compute_ephemeral_status(pod, container, view, facts) for container in ephemeral
        ]


def _mark_unknown_exits(spec: PodSpec, init: list[ContainerStatus], regular: list[ContainerStatus]) -> None:
    """In a terminated pod, mark as failed each container that may have run but has no exit on record.

    It may have run unseen and had effects, so "waiting" could be untrue. A container whose turn never came
    keeps waiting. Upstream: `TerminatePod`.
    """
    # Init containers run in order, and the first one may start at any time.
    last_reached = max((index for index, status in enumerate(init) if has_ever_run(status)), default=0)
    may_have_run = init[: last_reached + 1]
    if _was_initialized(spec, init, regular):
        may_have_run += regular
    message = "The container could not be located when the pod was terminated"
    for status in may_have_run:
        if "terminated" not in status["state"]:
            status["state"] = {
                "terminated": {"exitCode": KILLED, "reason": "ContainerStatusUnknown", "message": message}
            }


def _was_initialized(spec: PodSpec, init: list[ContainerStatus], regular: list[ContainerStatus]) -> bool:
    """True if the turn of the regular containers has come at some time."""
    if not init or any(has_ever_run(status) for status in regular):
        return True
    last = init[-1]
    if is_sidecar(spec["initContainers"][-1]):
        return last["started"]
    exits = [state["terminated"] for state in (last["state"], last["lastState"]) if "terminated" in state]
    return any(terminated["exitCode"] == 0 for terminated in exits)


# -- the phase -----------------------------------------------------------------------------------------------


def _compute_phase(pod: Pod, view: PodView, status: PodStatus, facts: Facts) -> str:
    old_phase = o.status(pod).get("phase", "")
    if old_phase in TERMINAL_PHASES:
        return old_phase
    if facts.failure is not None or _initialization_has_failed(pod["spec"], view, status, facts):
        return "Failed"
    phase = _phase_of_regular_containers(pod["spec"], view, status["containerStatuses"], facts)
    if facts.state is WorkerState.TERMINATED and phase not in TERMINAL_PHASES:
        # It was stopped before all its containers had run.
        return "Failed"
    if phase == "Running" and _is_initializing_again(pod["spec"], view, status):
        return "Pending"
    return phase


def _is_initializing_again(spec: PodSpec, view: PodView, status: PodStatus) -> bool:
    """True if regular containers that have run before wait for an init container that is running."""
    statuses = status.get("initContainerStatuses", [])
    for container, container_status in zip(spec.get("initContainers", []), statuses, strict=True):
        has_had_its_turn = is_sidecar(container) and container_status["started"]
        if "running" in container_status["state"] and not has_had_its_turn:
            return not any(view.current(regular["name"]) for regular in spec["containers"])
    return False


def _initialization_has_failed(spec: PodSpec, view: PodView, status: PodStatus, facts: Facts) -> bool:
    """True if an init container has failed for good. The exit of a sidecar never decides the phase."""
    policy = init_policy(spec.get("restartPolicy", "Always"))
    statuses = status.get("initContainerStatuses", [])
    for container, container_status in zip(spec.get("initContainers", []), statuses, strict=True):
        terminated = container_status["state"].get("terminated")
        if is_sidecar(container) or terminated is None or terminated["exitCode"] == 0:
            continue
        if not _will_run_again(container, policy, view, facts):
            return True
    return False


def _phase_of_regular_containers(
    spec: PodSpec, view: PodView, statuses: list[ContainerStatus], facts: Facts
) -> str:
    # This covers the time of the init containers too, because no regular container has run by then.
    if not all(has_ever_run(status) for status in statuses):
        return "Pending"
    if not all("terminated" in status["state"] for status in statuses):
        return "Running"
    policy = spec.get("restartPolicy", "Always")
    if any(_will_run_again(container, policy, view, facts) for container in spec["containers"]):
        return "Running"
    if all(status["state"]["terminated"]["exitCode"] == 0 for status in statuses):
        return "Succeeded"
    return "Failed"


def _will_run_again(container: Container, policy: str, view: PodView, facts: Facts) -> bool:
    """True if a container that has exited is restarted. In a terminated pod, none is."""
    exited = view.latest(container["name"])
    if exited is None or facts.state is WorkerState.TERMINATED:
        return False
    return should_restart(container, policy, exited)


# -- addresses -----------------------------------------------------------------------------------------------


def pod_ips(spec: PodSpec, view: PodView, host_ips: tuple[str, ...]) -> tuple[str, ...]:
    """The pod's addresses: the node's on the host network, otherwise those of the ready sandbox."""
    if spec.get("hostNetwork"):
        return host_ips
    if view.sandbox is None:
        return ()
    return view.sandbox.ips


def primary_pod_ip(spec: PodSpec, view: PodView, host_ips: tuple[str, ...]) -> str:
    """The address to which probes and hooks connect; "" if the pod has none."""
    ips = pod_ips(spec, view, host_ips)
    return ips[0] if ips else ""


def _add_addresses(status: PodStatus, pod: Pod, view: PodView, facts: Facts) -> None:
    if facts.host_ips:
        status["hostIP"] = facts.host_ips[0]
        status["hostIPs"] = [{"ip": ip} for ip in facts.host_ips]
    if ips := pod_ips(pod["spec"], view, facts.host_ips):
        status["podIP"] = ips[0]
        status["podIPs"] = [{"ip": ip} for ip in ips]
        return

    # A stopped sandbox has no address. The old one stays on record, unless the pod is about to get another.
    old = o.status(pod)
    is_ending = facts.state is not WorkerState.SYNCING or status["phase"] in TERMINAL_PHASES
    if old.get("podIP") and (is_ending or view.alive):
        status["podIP"] = old["podIP"]
        status["podIPs"] = old.get("podIPs") or [{"ip": old["podIP"]}]
