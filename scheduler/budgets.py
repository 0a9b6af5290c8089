"""PodDisruptionBudgets in the form that preemption needs."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from apimachinery.api import PodDisruptionBudget
from apimachinery.selectors import LabelSelector, label_selector_from
from scheduler.podinfo import PodInfo


@dataclass(frozen=True, slots=True)
class Budget:
    """The number of selected pods that may still be disrupted. `disrupted` pods are already counted."""

    namespace: str
    selector: LabelSelector
    allowed: int
    disrupted: frozenset[str]

    def concerns(self, pod: PodInfo) -> bool:
        if pod.namespace != self.namespace or not pod.labels or not self.selector.requirements:
            return False  # a budget without a selector protects nothing
        return pod.name not in self.disrupted and self.selector.matches(pod.labels)


def compile_budget(budget: PodDisruptionBudget) -> Budget:
    """The fields of a policy/v1 PodDisruptionBudget that preemption needs."""
    spec, status = budget.get("spec") or {}, budget.get("status") or {}
    return Budget(
        budget["metadata"]["namespace"],
        label_selector_from(spec.get("selector")),
        int(status.get("disruptionsAllowed") or 0),
        frozenset(status.get("disruptedPods") or ()),
    )


def split_by_violation(
    pods: Iterable[PodInfo], budgets: Iterable[Budget]
) -> tuple[list[PodInfo], list[PodInfo]]:
    """Pods whose eviction would violate a budget, and the others.

    The pods use up the budgets in order. Example: with one disruption allowed and three pods, the second and
    third violate it.
    """
    budgets = tuple(budgets)
    left = [budget.allowed for budget in budgets]
    violating: list[PodInfo] = []
    harmless: list[PodInfo] = []
    for pod in pods:
        broken = False
        for index, budget in enumerate(budgets):
            if budget.concerns(pod):
                left[index] -= 1
                broken = broken or left[index] < 0
        (violating if broken else harmless).append(pod)
    return violating, harmless
