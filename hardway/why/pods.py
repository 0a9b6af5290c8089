"""Explains why a pod is not running, is not ready, or is stuck terminating."""

from __future__ import annotations

from dataclasses import replace

from apimachinery import objects as o
from apimachinery import publishing
from apimachinery.objects import Object
from deploy.advice import selected
from hardway.why import components as by
from hardway.why import (
    containers,
    devices,
    evictions,
    history,
    lifecycle,
    logends,
    logs,
    nodes,
    permissions,
    placement,
    policies,
    rollouts,
    startup,
    volumes,
)
from hardway.why.chain import Chain, Log, Ref, Step, shorten
from hardway.why.clusterstate import ClusterState, author, said
from kubeclient.resources import NODES

WAIT_TIMEOUT = 30.0  # seconds allowed for a kubelet to report a status change
ENDS_IN_ERROR = "has not logged a recovery from this error"
START_TIMEOUT = 300.0  # seconds without an event after which a pod no longer counts as starting


def pod(cluster: ClusterState, obj: Object) -> Chain:
    if "kubernetes.io/config.mirror" in o.annotations_of(obj):
        place = f"/etc/kubernetes/manifests on {o.spec(obj).get('nodeName')}"
        cluster.note(f"Pod {o.name(obj)} only mirrors a static pod. Change its file in {place}.")
    if failed := evictions.failure(cluster, obj):
        return failed
    if o.status(obj).get("phase") == "Succeeded":
        if cluster.is_subject(obj) and any(each.get("ports") for each in o.spec(obj)["containers"]):
            cluster.doubt(
                "It declares ports, but has completed with code 0. A container ends with its main process, "
                "so a server must stay in the foreground."
            )
        elif cluster.is_subject(obj):
            cluster.note("It has completed: all its containers have exited with code 0.")
        return []
    cause = _active(cluster, obj)
    return [*cause, *rollouts.outdated(cluster, obj, cause)]


def _active(cluster: ClusterState, obj: Object) -> Chain:
    if not o.spec(obj).get("nodeName"):
        return placement.unplaced(cluster, obj)
    if o.status(obj).get("phase") != "Failed" and (lost := _node_down(cluster, obj)):
        return lost
    # A container that has never started may break the others, such as one whose probe it serves.
    ordered = sorted(containers.in_pod(obj), key=lifecycle.cannot_start, reverse=True)
    for rule in (lifecycle.broken, lifecycle.unready):
        for each in ordered:
            if chain := rule(cluster, each):
                return chain
    if o.condition_status(obj, "Ready") == "True":
        policies.note_isolation(cluster, obj)
        return []
    return lifecycle.finished(cluster, obj) or _gated(obj) or _starting(cluster, obj)


def in_logs(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if a ready pod's log shows a forbidden API request.

    An error that the pod's spec explains, or from which the log shows no recovery, is a failed check. Any
    other recent error is a note.
    """
    for container in (each for each in containers.in_pod(obj) if each.is_running):
        log = Log(container.name, False)
        lines = cluster.log(obj, log)
        if cause := permissions.refused(cluster, obj, log, lines):
            return cause
        line, advice = logs.diagnose(cluster, container, lines)
        is_first = Ref.to(obj) == next(iter(cluster.pods))
        if not is_first and cluster.failed:  # other replicas would log the same
            continue
        subject = f"Container {container.name}" + ("" if is_first else f" of pod {o.name(obj)}")
        if advice:
            cluster.doubt(f"{subject} has logged: {shorten(line)} ({advice})")
        elif error := logends.last_error(lines):
            cluster.doubt(f"{subject} {ENDS_IN_ERROR}: {shorten(error)}")
        elif is_first and logends.is_error(line):
            cluster.note(f"{subject} has logged an error, and has continued since: {shorten(line)}")
    return []


def port_conflict(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if another program has the port at which the topology publishes a pod's host port."""
    for each in cluster.warnings(obj):
        is_conflict = each.get("reason") == publishing.CONFLICT and said([each]).startswith("Its host ")
        if is_conflict and cluster.age(each) < history.FRESH:
            setting = "`listenPort` in the topology's `hostPorts`"
            if selected().made_by == "kind":
                setting = "`hostPort` in kind's `extraPortMappings`, and create the cluster again"
            advice = f"Stop the other program, which `ss -ltunp` shows, or change {setting}."
            title = "Its host port has a conflict on this machine"
            return [Step(obj, title, author(each), said([each]), advice)]
    return []


def _node_down(cluster: ClusterState, obj: Object) -> Chain:
    name = o.spec(obj)["nodeName"]
    if cluster.lacks(NODES, "", name):
        advice = "No kubelet will run this pod. Correct or remove `nodeName`."
        return [Step(obj, f"Its node {name} does not exist", by.POD_WORKER, "", advice, "nodeName")]
    node = cluster.get(NODES, "", name)
    cause = nodes.down(cluster, node) if node else []
    return [Step(obj, f"Its node {name} is not working", by.NODE_HEALTH), *cause] if cause else []


def _gated(obj: Object) -> Chain:
    gates = (gate["conditionType"] for gate in o.spec(obj).get("readinessGates") or ())
    closed = ", ".join(gate for gate in gates if o.condition_status(obj, gate) != "True")
    if not closed or o.condition_status(obj, "ContainersReady") != "True":
        return []
    advice = "An external controller must set these conditions in the pod's status."
    return [Step(obj, "Its readiness gates are not met", by.POD_STATUS, closed, advice, "readinessGates")]


def _starting(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a scheduled pod whose containers have not started, using its volumes, claims and events."""
    if o.status(obj).get("phase") == "Failed":
        return [Step(obj, "It has failed", by.POD_STATUS, o.status(obj).get("message", ""))]
    if claims := volumes.claims_of(cluster, obj):
        return [Step(obj, "It is waiting for a volume", by.MOUNTING), *claims]
    if missing := devices.missing_claim(cluster, obj):
        return missing
    if o.status(obj).get("phase") != "Running" and (failed := startup.setup_failure(cluster, obj)):
        return failed
    placed = (o.condition(obj, "PodScheduled") or {}).get("lastTransitionTime")
    age = cluster.now - (o.parse_time(placed) or o.created_at(obj))
    advice = f"See `journalctl -u kubelet` on {o.spec(obj)['nodeName']}."
    if not o.status(obj).get("containerStatuses") and age > WAIT_TIMEOUT:
        return [Step(obj, "Its kubelet has not reported on it", by.POD_WORKER, advice=advice)]
    events = cluster.events(obj)
    silence = cluster.age(events[0]) if events else age
    if silence > START_TIMEOUT and o.status(obj).get("phase") == "Pending":
        return [
            Step(
                obj,
                f"Its startup has made no progress for {silence:.0f} s",
                by.STARTING,
                said(events),
                advice,
            )
        ]
    return [Step(obj, "It is starting", by.STARTING, said(events), passing=True)]


def terminating(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if the kubelet has not yet confirmed that a deleted pod has terminated."""
    if not o.spec(obj).get("nodeName") or not o.meta(obj).get("deletionGracePeriodSeconds"):
        return []
    if lost := _node_down(cluster, obj):
        cause = lost[1:] or [
            replace(lost[0], advice="The controller manager will soon remove this pod.", field="")
        ]
        return [
            Step(obj, "It is being deleted, and its kubelet must confirm its termination", by.POD_WORKER),
            *cause,
        ]
    left = -cluster.since(o.meta(obj)["deletionTimestamp"])
    if left > -WAIT_TIMEOUT:
        title = f"It is being deleted, and its containers have {max(left, 0):.0f} s left to terminate"
        advice = "A container that ignores SIGTERM uses all of `terminationGracePeriodSeconds`."
        if hooked := [
            container.name
            for container in containers.in_pod(obj)
            if o.dig(container.spec, "lifecycle", "preStop")
        ]:
            advice = f"Container {hooked[0]} gets SIGTERM only when its preStop hook has ended. {advice}"
        return [Step(obj, title, by.STOPPING, advice=advice, passing=left <= WAIT_TIMEOUT)]
    advice = f"See `journalctl -u kubelet` on {o.spec(obj)['nodeName']}."
    return [Step(obj, "Its kubelet cannot terminate it", by.STOPPING, said(cluster.warnings(obj)), advice)]
