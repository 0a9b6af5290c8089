"""Rules for kubelets, and for what the control plane does about nodes."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import ContainerState, Node, Pod
from hardway.chaos.simulation.images import FAILS, behaviour_of
from hardway.chaos.simulation.judges.history import LAG, Change, History, describe
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    disruption_reason,
    image_of,
    is_active,
    is_finished,
    is_ready,
    node_of,
)
from hardway.chaos.simulation.judges.rules.scheduling import tolerations_of
from hardway.chaos.simulation.user.actions import ORIGIN
from kubelet.pods.behaviour import NEVER

HEARTBEAT = 10.0  # seconds between two renewals of a node's lease
NODE_GRACE = 50.0  # seconds without a heartbeat after which a node counts as unreachable
UNREACHABLE = "node.kubernetes.io/unreachable"
NOT_READY = "node.kubernetes.io/not-ready"
KILLED = 137  # the exit code after SIGKILL
LONG_TOLERATION = 60  # seconds; the judges do not wait for a longer one to end


def pod_stays_on_its_node(change: Change, history: History) -> Iterator[str]:
    if change.is_update and node_of(change.old) not in ("", node_of(change.new)):
        yield f"was moved from {node_of(change.old)} to {node_of(change.new) or 'no node'}"


def pod_outlives_its_containers(change: Change, history: History) -> Iterator[str]:
    """A pod's name is free only when its containers have ended, unless the user forces the deletion.

    This is why at most one pod runs for each ordinal of a StatefulSet.
    """
    if change.new is not None or change.old["spec"]["terminationGracePeriodSeconds"] == 0:
        return
    origin = o.labels(change.old).get(ORIGIN, "")
    # A finalizer may hold a pod long after its deletion was forced.
    was_held = o.meta(change.old).get("deletionGracePeriodSeconds") == 0 and o.finalizers(change.old)
    if was_held or history.was_asked("force", "Pod", o.namespace(change.old), origin):
        return
    for container in history.containers:
        if container.pod_uid == o.uid(change.old):
            yield f"was removed while its container {container.name} ran on {container.node}"


def _restarts(pod: Pod) -> int:
    return sum(status["restartCount"] for status in o.status(pod).get("containerStatuses", []))


def _container_states(pod: Pod) -> list[ContainerState]:
    return [status.get("state", {}) for status in o.status(pod).get("containerStatuses", [])]


def _was_killed(pod: Pod) -> bool:
    return any(o.dig(state, "terminated", "exitCode") == KILLED for state in _container_states(pod))


def _has_run(pod: Pod) -> bool:
    return any("running" in state for state in _container_states(pod))


def pod_runs_once(change: Change, history: History) -> Iterator[str]:
    """A kubelet that starts again must neither revive a pod, nor start a container beside the old one."""
    if not change.is_update:
        return
    before = o.status(change.old).get("phase")
    phase = o.status(change.new).get("phase")
    if is_finished(change.old) and phase != before:
        yield f"went from {before} to {phase}"
    running = [container.name for container in history.containers if container.pod_uid == o.uid(change.new)]
    if len(running) > 1:
        yield f"runs the containers {' and '.join(sorted(running))} at once"
    if running and is_finished(change.new):
        yield f"has {phase}, but its container {running[0]} runs"


def pod_status_is_true(change: Change, history: History) -> Iterator[str]:
    if not change.is_update:
        return
    pod: Pod = change.new
    phase = o.status(pod).get("phase")
    if not is_finished(pod) and _restarts(pod) < _restarts(change.old):
        yield f"went back from {_restarts(change.old)} to {_restarts(pod)} restarts"
    if o.meta(pod).get("deletionGracePeriodSeconds") and _was_killed(pod) and _has_run(change.old):
        yield "had its container killed before the end of its grace period"
    # The kubelet restarts a container whose image was changed, whatever the policy says.
    if o.generation(pod) > 1 or o.is_terminating(pod):
        return
    end = behaviour_of(pod, pod["spec"]["containers"][0]).exit
    fails = end is not None and end.code != 0
    if is_ready(pod) and not _should_be_ready(pod):
        yield "is Ready, although its readiness probe fails"
    if phase == "Succeeded" and (fails or pod["spec"]["restartPolicy"] == "Always"):
        yield "has Succeeded, although its container failed or must be restarted"
    may_restart = fails and pod["spec"]["restartPolicy"] != "Never"
    if _restarts(pod) > _restarts(change.old) and not may_restart:
        yield "had a container restarted without a reason"


def _should_be_ready(pod: Pod) -> bool:
    container = pod["spec"]["containers"][0]
    return behaviour_of(pod, container).start_seconds != NEVER or "readinessProbe" not in container


def crashes_for_ever(pod: Pod) -> bool:
    """True for the orphan of a failing Job. No backoffLimit ends its restarts."""
    restarts = pod["spec"]["restartPolicy"] != "Never"
    return restarts and image_of(pod) == FAILS and not o.owner_references(pod)


def containers_follow_pods(history: History) -> Findings:
    for container in history.containers:
        pod, node = history.by_uid(container.pod_uid), history.get("Node", container.node)
        if node is not None and (pod is None or is_finished(pod) or node_of(pod) != container.node):
            yield node, f"still runs a container of the former pod {container.pod_key}"
    addresses: dict[str, Pod] = {}
    for pod in history.all("Pod"):
        if not node_of(pod) or not is_active(pod) or crashes_for_ever(pod):
            continue
        if problem := _pod_problem(pod, history):
            yield pod, f"{problem}, after {_restarts(pod)} restarts"
        elif (other := addresses.setdefault(pod["status"]["podIP"], pod)) is not pod:
            yield pod, f"has the address of {describe(other)}"


def _pod_problem(pod: Pod, history: History) -> str:
    """Why an active pod is not in its final state, or the empty string."""
    if behaviour_of(pod, pod["spec"]["containers"][0]).in_run(_restarts(pod)).exit is not None:
        return "does not report the exit of its container"
    running = [container for container in history.containers if container.pod_uid == o.uid(pod)]
    if len(running) != 1 or not running[0].image.endswith(image_of(pod)):
        return f"runs {[container.image for container in running]} instead of {image_of(pod)}"
    status = o.status(pod)
    if status.get("phase") != "Running" or not status.get("podIP"):
        return f"runs, but has the phase {status.get('phase')} and the address {status.get('podIP')}"
    if not status["containerStatuses"][0].get("containerID", "").endswith(running[0].id):
        return "reports another container than the one that runs"
    if is_ready(pod) != _should_be_ready(pod):
        return f"has the condition Ready={is_ready(pod)}"
    return ""


def _silence(node: Node, history: History) -> float:
    """The seconds since a node renewed its lease."""
    lease = history.get("Lease", o.name(node), "kube-node-lease")
    return history.unchanged_for(lease or node)


def heartbeats_are_honoured(change: Change, history: History) -> Iterator[str]:
    if change.is_update and is_ready(change.old) and o.condition_status(change.new, "Ready") == "Unknown":
        silence = _silence(change.old, history)
        # A heartbeat from before the judges' first list is older than it seems to them.
        if LAG < silence < NODE_GRACE - HEARTBEAT - LAG:
            yield f"was given up {silence:.0f} s after its last heartbeat"


def nodes_are_ready(history: History) -> Findings:
    for node in history.all("Node"):
        if not is_ready(node):
            yield node, "is not Ready"
        if _silence(node, history) > HEARTBEAT + LAG:
            yield node, "does not renew its lease"


def node_failures_are_noticed(history: History) -> Findings:
    for node in history.all("Node"):
        taints = {taint["key"] for taint in o.spec(node).get("taints", [])}
        if _silence(node, history) > NODE_GRACE and (is_ready(node) or UNREACHABLE not in taints):
            yield node, "sends no heartbeats, but is not marked as unreachable"
        if is_ready(node) and taints & {UNREACHABLE, NOT_READY}:
            yield node, f"is Ready, but has the taints {sorted(taints)}"
        if ("node.kubernetes.io/unschedulable" in taints) != bool(o.spec(node).get("unschedulable")):
            yield node, "has a taint that does not agree with spec.unschedulable"
    for pod in history.living("Pod"):
        node = history.get("Node", node_of(pod))
        if node is not None and is_active(pod) and _tolerated_seconds(pod, node) < LONG_TOLERATION:
            yield pod, f"is not evicted from {o.name(node)}, which has a NoExecute taint"
        if node is not None and is_ready(pod) and o.condition_status(node, "Ready") == "Unknown":
            yield pod, f"is still Ready on the unreachable node {o.name(node)}"


def _tolerated_seconds(pod: Pod, node: Node) -> float:
    """How long a pod may stay on a node. For each taint, the first toleration that matches counts."""
    limits = [float("inf")]
    for taint in o.spec(node).get("taints", []):
        if taint["effect"] == "NoExecute":
            tolerations = tolerations_of(taint, pod["spec"])
            limits.append(tolerations[0].get("tolerationSeconds", float("inf")) if tolerations else 0)
    return min(limits)


def taint_eviction_has_a_cause(change: Change, history: History) -> Iterator[str]:
    if not change.is_update or disruption_reason(change.old):
        return
    if disruption_reason(change.new) != "DeletionByTaintManager":
        return
    # The eviction goes by name, so it may have been meant for an earlier pod.
    namesakes = [pod for pod in history.recent_objects("Pod") if o.key(pod) == o.key(change.new)]
    limits = [
        _tolerated_seconds(pod, node)
        for pod in namesakes
        for node in history.recent_objects("Node")
        if o.name(node) == node_of(pod)
    ]
    tolerated, name = min(limits, default=0), node_of(change.new)
    if tolerated == float("inf"):
        yield f"was evicted for a taint, although it tolerates all taints of {name}"
        return
    # Only the oldest version counts: the controller may miss that a taint was gone for a moment.
    earlier = [
        each.old for each in history.recent_changes("Node", tolerated - LAG) if o.name(each.object) == name
    ]
    if earlier and earlier[-1] and not o.spec(earlier[-1]).get("taints"):
        yield f"was evicted from {name} before the end of its toleration of {tolerated:g} s"
