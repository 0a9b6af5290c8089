"""The QoS class of a pod (`pkg/apis/core/v1/helper/qos`). Pure.

The API server computes the class once, when the pod is created, and stores it in the status. Everyone else
reads it there. So a pod keeps its class, and its cgroup, even if a later version changes the rule.
"""

from __future__ import annotations

from apimachinery.api import Container, PodSpec, PodStatus
from apimachinery.objects import AnyObject
from apimachinery.podresources import COMPUTE, Amounts, Part, add_to, pod_level, stated_by
from apimachinery.quantity import ZERO

GUARANTEED = "Guaranteed"
BURSTABLE = "Burstable"
BEST_EFFORT = "BestEffort"


def qos_class(pod: AnyObject) -> str:
    """The class in the status (`GetPodQOS`). A static pod has no status, so its class is computed."""
    status: PodStatus = pod.get("status") or {}
    return status.get("qosClass") or compute_qos_class(pod)


def compute_qos_class(pod: AnyObject, *, ignores_empty: bool = True) -> str:
    """The class that follows from the spec, which must have its defaults (`ComputePodQOS`).

    The pod's own resources hide those of its containers. Without `ignores_empty`, even `resources: {}` does.
    """
    spec: PodSpec = pod.get("spec") or {}
    holders: list[PodSpec | Container]
    has_own = spec.get("resources") is not None
    if has_own and (pod_level(spec, "requests") or pod_level(spec, "limits") or not ignores_empty):
        holders = [spec]
    else:
        holders = [*(spec.get("containers") or ()), *(spec.get("initContainers") or ())]

    requested: Amounts = {}
    limited: Amounts = {}
    all_have_both_limits = True
    for holder in holders:
        limits = _cpu_and_memory(holder, "limits")
        add_to(limited, limits)
        add_to(requested, _cpu_and_memory(holder, "requests"))
        if len(limits) < len(COMPUTE):
            all_have_both_limits = False

    if not requested and not limited:
        return BEST_EFFORT
    if all_have_both_limits and requested == limited:
        return GUARANTEED
    return BURSTABLE


def _cpu_and_memory(holder: PodSpec | Container, part: Part) -> Amounts:
    """Other resources do not affect the class, and zero is the same as no amount."""
    return {
        name: amount for name, amount in stated_by(holder, part).items() if name in COMPUTE and amount > ZERO
    }
