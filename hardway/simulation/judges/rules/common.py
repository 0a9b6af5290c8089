"""Helper functions for pods, selectors and pod templates that several rules share."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.api import Container, ContainerStatus, Pod
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History
from hardway.simulation.storage.objects import SIDECARS

Objections = Iterator[Case | str]
"""The output of a safety rule: its case, and then problem descriptions to append to the object's name."""
Findings = Iterator[tuple[AnyObject, str]]
"""The output of a liveness rule: pairs of an object and a problem description to append to its name."""

POD_CONTROLLERS = {
    "ReplicaSet": "replicaset-controller",
    "ReplicationController": "replication-controller",
    "StatefulSet": "statefulset-controller",
    "DaemonSet": "daemon-set-controller",
    "Job": "job-controller",
}
"""Maps each kind that owns pods to the service account of its controller."""
DAEMONS = ("apiserver", "controllers", "scheduler", "kubelet", "kubeproxy", SIDECARS)
REVISION_HASH = "controller-revision-hash"


def is_finished(pod: Pod) -> bool:
    return o.status(pod).get("phase") in ("Succeeded", "Failed")


def is_active(pod: Pod) -> bool:
    return not is_finished(pod) and not o.is_terminating(pod)


def is_ready(obj: AnyObject) -> bool:
    return o.condition_status(obj, "Ready") == "True"


def is_healthy(pod: Pod) -> bool:
    return is_active(pod) and is_ready(pod)


def node_of(pod: Pod) -> str:
    return o.spec(pod).get("nodeName", "")


def all_containers(pod: Pod) -> list[Container]:
    return [*pod["spec"].get("initContainers", []), *pod["spec"]["containers"]]


def container_statuses(pod: Pod) -> dict[str, ContainerStatus]:
    status = o.status(pod)
    reports = [*status.get("initContainerStatuses", []), *status.get("containerStatuses", [])]
    return {report["name"]: report for report in reports}


def disruption_reason(pod: Pod) -> str:
    condition = o.condition(pod, "DisruptionTarget")
    return condition.get("reason", "") if condition and condition["status"] == "True" else ""


def claim_names(pod: Pod) -> list[str]:
    names = []
    for volume in o.spec(pod).get("volumes", []):
        if "persistentVolumeClaim" in volume:
            names.append(volume["persistentVolumeClaim"]["claimName"])
        elif "ephemeral" in volume:
            names.append(f"{o.name(pod)}-{volume['name']}")
    return names


# -- selectors -----------------------------------------------------------------------------------------------


def has_labels(obj: AnyObject, labels: Mapping[str, str]) -> bool:
    return labels.items() <= o.labels(obj).items()


def _meets(requirement: AnyObject, labels: Mapping[str, str]) -> bool:
    value = labels.get(requirement["key"])
    values = requirement.get("values") or []
    match requirement["operator"]:
        case "In":
            return value in values
        case "NotIn":
            return value not in values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
    if value is None or not all(text.removeprefix("-").isdecimal() for text in (value, *values)):
        return False
    return int(value) > int(values[0]) if requirement["operator"] == "Gt" else int(value) < int(values[0])


def matches(selector: AnyObject | None, obj: AnyObject) -> bool:
    """Return True if a label selector matches an object.

    An empty selector matches everything, and None matches nothing.
    """
    if selector is None or not has_labels(obj, selector.get("matchLabels") or {}):
        return False
    return all(_meets(each, o.labels(obj)) for each in selector.get("matchExpressions") or [])


def matches_node(selector: AnyObject | None, node: AnyObject) -> bool:
    """Return True if any term of a node selector matches the node. A selector of None matches every node."""
    if selector is None:
        return True
    fields = {"metadata.name": o.name(node)}
    return any(
        term and matches(term, node) and all(_meets(each, fields) for each in term.get("matchFields", []))
        for term in selector["nodeSelectorTerms"]
    )


def selects(owner: AnyObject, obj: AnyObject) -> bool:
    """Return True if `obj` is in the namespace of `owner` and matches the selector in its spec."""
    if o.namespace(obj) != o.namespace(owner):
        return False
    selector = owner["spec"].get("selector")
    if owner["kind"] in ("Service", "ReplicationController"):
        return bool(selector) and has_labels(obj, selector)
    return matches(selector, obj)


# -- workloads -----------------------------------------------------------------------------------------------


def working(kind: str, history: History) -> Iterator[Any]:
    """Yield the workloads of a kind that are not being deleted and are not backing off after a rejected pod.

    A quota or a missing PriorityClass can cause such a rejection.
    """
    for workload in history.living(kind):
        if history.refused_until.get(o.uid(workload), 0.0) <= history.now:
            yield workload


def min_ready_seconds(workload: AnyObject, history: History) -> float:
    return float(o.spec(workload).get("minReadySeconds", 0))


def have_same_template(one: AnyObject, other: AnyObject) -> bool:
    def content(workload: AnyObject) -> tuple[object, ...]:
        template = workload["spec"]["template"]
        labels = {**o.labels(template), "pod-template-hash": ""}
        return template["spec"], labels, o.annotations_of(template)

    return content(one) == content(other)


def current_hashes(owner: AnyObject, history: History) -> set[str]:
    """Return the revision label values that mark the pods of a StatefulSet or DaemonSet as up to date.

    There can be more than one after a hash collision.
    """
    return {
        o.name(revision) if owner["kind"] == "StatefulSet" else o.labels(revision).get(REVISION_HASH, "")
        for revision in history.recent_objects("ControllerRevision")
        if o.is_controlled_by(revision, owner) and have_same_template(revision["data"], owner)
    }


def is_updated(pod: Pod, owner: AnyObject, history: History) -> bool:
    return o.labels(pod).get(REVISION_HASH) in current_hashes(owner, history)


def may_be_replaced(pod: Pod, owner: AnyObject, history: History) -> bool:
    """Return True if a rolling update of a StatefulSet or DaemonSet may delete this pod."""
    return is_rolling(owner) and current_hashes(owner, history) != {o.labels(pod).get(REVISION_HASH)}


def is_rolling(owner: AnyObject) -> bool:
    return bool(o.dig(owner, "spec", "updateStrategy", "type") != "OnDelete")


def compare_status(obj: AnyObject, **expected: int) -> Findings:
    """Yield a finding for each count in an object's status that differs from its expected value."""
    for field, count in expected.items():
        reported = o.status(obj).get(field, 0)
        if reported != count:
            yield obj, f"has status.{field} {reported} instead of {count}"


def is_by_user(change: Change) -> bool:
    """Return True if a change was made by any client other than the Kubernetes daemons."""
    return change.writer.unit not in DAEMONS


def scaling_owner(change: Change, history: History, *kinds: str) -> Any:
    """Return the owning workload if its controller made this change in order to scale, or else None.

    Scaling means creating a pod or deleting an active pod.
    """
    if change.old is not None and (not change.begins_deletion or is_finished(change.old)):
        return None
    owner = history.controller_of(change.object, *kinds)
    return owner if owner and change.writer.name == POD_CONTROLLERS[owner["kind"]] else None


def recent_pods(owner: AnyObject, history: History) -> list[Pod]:
    """Return all versions of a workload's pods that its controller may have seen."""
    return [pod for pod in history.recent_objects("Pod") if o.is_controlled_by(pod, owner)]


def counted_pods(owner: AnyObject, history: History) -> list[Pod]:
    """Return the active pods that a workload's controller has certainly counted (it saw or created them)."""

    def is_counted(pod: Pod) -> bool:
        return is_active(pod) and selects(owner, pod) and o.is_controlled_by(pod, owner)

    pods = history.controlled_by(owner)
    return [pod for pod in pods if all(map(is_counted, history.recent_versions(pod)))]


def countable_pods(owner: AnyObject, history: History) -> set[str]:
    """Return the UIDs of the pods that a workload's controller may have counted as active.

    Pods that the controller deleted itself are excluded.
    """
    controller = POD_CONTROLLERS[owner["kind"]]
    changes = history.recent_changes("Pod")
    deleted = {o.uid(each.old) for each in changes if each.begins_deletion and each.writer.name == controller}
    return {o.uid(pod) for pod in history.recent_objects("Pod") if _may_count(owner, pod)} - deleted


def _may_count(owner: AnyObject, pod: Pod) -> bool:
    may_own = o.controller_of(pod) is None or o.is_controlled_by(pod, owner)
    return may_own and is_active(pod) and selects(owner, pod)
