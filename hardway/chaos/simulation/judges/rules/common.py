"""Facts about pods and selectors that several rules need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import AnyObject
from hardway.chaos.simulation.judges.history import Change, History
from hardway.chaos.simulation.user.actions import ORIGIN, PRUNED_KINDS

Findings = Iterator[tuple[AnyObject, str]]
"""What a liveness rule yields: an object, and the rest of a sentence about it."""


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


def image_of(pod_or_template: AnyObject) -> str:
    return str(pod_or_template["spec"]["containers"][0]["image"])


def disruption_reason(pod: Pod) -> str:
    condition = o.condition(pod, "DisruptionTarget")
    return condition.get("reason", "") if condition and condition["status"] == "True" else ""


def has_labels(obj: AnyObject, labels: Mapping[str, str]) -> bool:
    return labels.items() <= o.labels(obj).items()


def selects(owner: AnyObject, obj: AnyObject) -> bool:
    """True if the selector of `owner` matches. The user writes no selector with expressions."""
    selector = owner["spec"]["selector"]
    return o.namespace(obj) == o.namespace(owner) and has_labels(obj, selector.get("matchLabels", selector))


def claim_names(pod: Pod) -> list[str]:
    volumes = o.spec(pod).get("volumes", [])
    return [
        volume["persistentVolumeClaim"]["claimName"]
        for volume in volumes
        if "persistentVolumeClaim" in volume
    ]


def working(kind: str, history: History) -> Iterator[Any]:
    """The living workloads whose pods are admitted. A restore may have taken their PriorityClass away."""
    for workload in history.living(kind):
        priority_class = workload["spec"]["template"]["spec"].get("priorityClassName")
        if not priority_class or history.get("PriorityClass", priority_class):
            yield workload


def compare_status(obj: AnyObject, **expected: int) -> Findings:
    """Compare the counts in a status with the true ones."""
    for field, count in expected.items():
        reported = o.status(obj).get(field, 0)
        if reported != count:
            yield obj, f"has status.{field} {reported} instead of {count}"


def is_deleted_by_user(obj: AnyObject, history: History) -> bool:
    """True if the user has lately asked to delete this object or its namespace."""
    kind = obj["kind"]
    name = o.labels(obj).get(ORIGIN, "") if kind == "Pod" else o.name(obj)
    return (
        not history.is_living(obj)
        or history.was_asked("delete", kind, o.namespace(obj), name)
        or history.was_asked("delete", "Namespace", name=o.namespace(obj))
        or (kind in PRUNED_KINDS and history.was_asked("prune", "Pod"))
    )


def is_deleted_by_controller(change: Change, history: History) -> bool:
    """True if a change deletes an active pod, and neither the user nor a disruption explains that."""
    if not change.begins_deletion or is_finished(change.old):
        return False
    return not disruption_reason(change.old) and not is_deleted_by_user(change.old, history)


def recent_pods(owner: AnyObject, history: History) -> list[Pod]:
    """All versions of its pods that a controller may have seen."""
    return [pod for pod in history.recent_objects("Pod") if o.is_controlled_by(pod, owner)]
