"""Preemption: selects a node and the less important pods to evict from it, so that a pod fits.

The rules are those of kube-scheduler's DefaultPreemption. On each candidate node all less important pods are
removed. If the pod fits then, they are put back one by one: first those whose eviction would violate a
disruption budget, and the most important first. Pods that no longer fit are the victims. The least harmful
candidate wins. The columns are changed during the search and restored afterwards.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import ClassVar

from scheduler.budgets import split_by_violation
from scheduler.columns import Columns
from scheduler.core import reasons_against_node
from scheduler.framework import Failures, Nominated, Outcome, Profile, Rng, fit_error
from scheduler.podinfo import PodInfo

_NOT_HELPFUL = "Preemption is not helpful for scheduling"
_NO_VICTIMS = "No preemption victims found for incoming pod"
_HIGHEST = 2**31  # added to each priority to make it positive, so that fewer victims have a smaller sum


@dataclass(frozen=True, slots=True)
class Candidate:
    """A node and its victims, the most important first."""

    node: str
    victims: tuple[PodInfo, ...]
    violations: int


def importance(pod: PodInfo) -> tuple[int, str]:
    """Sorts the most important pod first: higher priority, then earlier start. Pods not started come last."""
    return -pod.priority, pod.started or "9999"


def refuse(pod: PodInfo, nodes: Columns, failures: Failures) -> str:
    """The reason why the pod may not preempt at all; "" when it may."""
    if not pod.preempts:
        return "not eligible due to preemptionPolicy=Never."
    row = nodes.row_of.get(pod.nominated_node, -1)
    if row not in failures.curable:
        return ""  # it has no nominated node, or one that it will not get, whatever terminates there
    if any(each.preempted and each.priority < pod.priority for each in nodes.pods_on[row].values()):
        return "not eligible due to a terminating pod on the nominated node."
    return ""


def victims_on(
    profile: Profile, pod: PodInfo, nodes: Columns, row: int, nominated: Nominated
) -> Candidate | tuple[str, ...]:
    """The victims on one node, or the reasons why evictions do not help there."""
    name = nodes.names[row]
    lower = [each for each in nodes.pods_on[row].values() if each.priority < pod.priority]
    if not lower:
        return (_NO_VICTIMS,)
    for each in lower:
        nodes.remove_pod(each.key)
    away = {each.key: each for each in lower}
    try:
        reasons = reasons_against_node(profile, pod, nodes, row, nominated)
        if reasons:
            return reasons
        violating, harmless = split_by_violation(sorted(lower, key=importance), nodes.budgets.values())
        spared_none: list[PodInfo] = []
        violations = 0
        for each in (*violating, *harmless):
            nodes.add_pod(each, name)
            if reasons_against_node(profile, pod, nodes, row, nominated):
                nodes.remove_pod(each.key)
                spared_none.append(each)
                violations += each in violating
            else:
                del away[each.key]
        return Candidate(name, tuple(sorted(spared_none, key=importance)), violations)
    finally:
        for each in away.values():
            nodes.add_pod(each, name)


def candidates(
    profile: Profile, pod: PodInfo, nodes: Columns, rows: list[int], nominated: Nominated, wanted: int
) -> tuple[list[Candidate], Counter[str]]:
    """Check rows in order until there are enough candidates, one of them without a violated budget.

    Returns the candidates and the counted reasons of the other rows.
    """
    found: list[Candidate] = []
    reasons: Counter[str] = Counter()
    for row in rows:
        result = victims_on(profile, pod, nodes, row, nominated)
        if isinstance(result, Candidate):
            found.append(result)
            if len(found) >= wanted and any(not each.violations for each in found):
                break
        else:
            reasons.update(result)
    return found, reasons


def harm(candidate: Candidate) -> tuple[int, int, int, int, str]:
    """Sorts the least harmful candidate first (`pickOneNodeForPreemption`).

    The order is: fewest violated budgets, lowest top priority, lowest sum of priorities, fewest victims. The
    last value is the earliest start of the most important victims; there the caller prefers the latest.
    """
    victims = candidate.victims
    top = victims[0].priority
    earliest = min(each.started or "9999" for each in victims if each.priority == top)
    total = sum(each.priority + _HIGHEST for each in victims)
    return candidate.violations, top, total, len(victims), earliest


def least_harmful(found: list[Candidate]) -> Candidate:
    ranked = [(harm(each), each) for each in found]
    least = min(rank[:4] for rank, _ in ranked)
    equals = [(rank[4], each) for rank, each in ranked if rank[:4] == least]
    latest = max(start for start, _ in equals)
    return next(each for start, each in equals if start == latest)


@dataclass(frozen=True, slots=True)
class DefaultPreemption:
    """The PostFilter plugin, with the arguments of DefaultPreemptionArgs."""

    name: ClassVar[str] = "DefaultPreemption"
    percentage: int = 10  # minCandidateNodesPercentage
    absolute: int = 100  # minCandidateNodesAbsolute

    def post_filter(
        self,
        profile: Profile,
        pod: PodInfo,
        nodes: Columns,
        failures: Failures,
        nominated: Nominated,
        rng: Rng,
    ) -> Outcome:
        """A plan to free capacity, or a message with the reason why there is none."""
        refusal = refuse(pod, nodes, failures)
        if refusal:
            return Outcome(f"preemption: {refusal}", waits=True)
        total = nodes.node_count
        start = rng.randrange(len(failures.curable)) if failures.curable else 0
        rows = failures.curable[start:] + failures.curable[:start]
        wanted = min(max(total * self.percentage // 100, self.absolute), total)
        found, reasons = candidates(profile, pod, nodes, rows, nominated, wanted)
        if not found:
            unhelpful = total - len(rows)
            if unhelpful:
                reasons[_NOT_HELPFUL] += unhelpful
            return Outcome(f"preemption: {fit_error(total, reasons)}")
        best = least_harmful(found)
        lowered = tuple(
            other for other, node in nominated if node == best.node and other.priority < pod.priority
        )
        plan = (
            f"found a potential placement for pod on node {best.node}, preempting {len(best.victims)} victims"
        )
        return Outcome(f"preemption: {plan}", best.node, best.victims, lowered)
