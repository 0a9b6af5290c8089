"""Checks for overly strict or missing PodDisruptionBudgets, and for workloads with too few ready pods."""

from __future__ import annotations

from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.application.verdict import advice, scope
from hardway.application.verdict.findings import Cause, Judgement, describe_chain
from hardway.chaos.checks.observed import Observed, Stall
from hardway.chaos.checks.record import Run
from hardway.chaos.objects import claims, pods
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref, count
from kubeclient.resources import PODDISRUPTIONBUDGETS

MAKE_ROOM = "Make room for the pods on other workers: add a worker, lower requests, or relax placement rules."
SMALLEST_QUORUM_GROUP = 3  # a smaller group loses its majority as soon as one member fails


class Readiness(NamedTuple):
    workload: Ref
    wanted: int
    fewest: int
    at: float


def readiness(run: Run) -> list[Readiness]:
    """Return the lowest number of ready pods that each workload had during the run.

    A workload is counted from when all its pods are ready until a release removes it.
    """
    observed = run.application
    found = []
    for ref in dict.fromkeys(pod.workload for pod in observed.pods) if run.start else ():
        having = [each for each in observed.snapshots if ref in each.objects]
        if not having or ref in observed.not_started:
            continue
        removals = (
            each.began for each in observed.snapshots if each not in having and each.began > having[0].began
        )
        until = min(removals, default=run.end)
        own = [pod for pod in observed.pods if pod.workload == ref]
        moments = [period.end for pod in own for period in pod.ready if run.start < period.end < until]
        fewest, at = min((sum(pod.was_ready(at) for pod in own), at) for at in (*moments, until))
        wanted = min(workloads.wanted_pods(each.objects[ref]) for each in having)
        found.append(Readiness(ref, wanted, fewest, at))
    return found


def judge(judgement: Judgement) -> None:
    for each in readiness(judgement.run):
        _judge_readiness(judgement, each)
    if "drain" in judgement.run.scenario.faults:
        for obj in judgement.observed.newest.objects.values():
            if workloads.is_a(obj, PODDISRUPTIONBUDGETS):
                _judge_selector(judgement, obj)
        _judge_missing_budgets(judgement)


def _judge_readiness(judgement: Judgement, ready: Readiness) -> None:
    strikes = [strike for strike in judgement.run.strikes if strike.asked <= ready.at]
    during = f" in `{strikes[-1]}`" if strikes else ""
    seen = f"The workload had only {ready.fewest} of {count(ready.wanted, 'pod')} ready{during}."
    demand = judgement.config.min_ready_of(ready.workload, judgement.run.scenario.name)
    if demand and ready.fewest < demand.pods:
        text = f"The configuration requires {count(demand.pods, 'ready pod')}."
        change = (
            "Set the workload's PodDisruptionBudget and `maxUnavailable` to keep that many pods ready, "
            "and spread them across workers and zones."
        )
        if ready.wanted == 1 and claims.writes_data(judgement.observed.objects[ready.workload]):
            change = (
                "A workload with a single writer cannot meet that minimum. "
                "Limit its outage under `outages` instead."
            )
        elif ready.wanted <= demand.pods:
            change = (
                "The workload has no pod to spare. "
                "Add one only if the program replicates its data or is stateless."
            )
        judgement.add(Cause("too-few-ready", ready.workload, text, change, "spec.replicas"), seen)
    if demand or ready.workload.kind != "StatefulSet":
        return
    if ready.wanted >= SMALLEST_QUORUM_GROUP and 2 * ready.fewest <= ready.wanted:
        text = (
            "That would break a quorum. "
            "Set the required number of pods under `minReady` in the `--config` file."
        )
        judgement.cannot_judge("quorum", ready.workload, f"{seen} {text}")
    if ready.wanted > 1 and o.spec(judgement.observed.objects[ready.workload]).get("volumeClaimTemplates"):
        text = "replicates its data itself. Each of its pods has its own disk, and any of them may serve."
        judgement.assumptions.append(f"{ready.workload} {text}")


def _judge_selector(judgement: Judgement, budget: Object) -> None:
    observed = judgement.observed
    objects = observed.newest.objects.values()
    templates = [pods.pod_of(obj) for obj in objects if pods.makes_pods(obj)]
    if any(workloads.selects(budget, pod) for pod in (*templates, *(each.pod for each in observed.pods))):
        return
    assumed = (
        "No operator creates pods that match the selector." if any(map(scope.may_make_pods, objects)) else ""
    )
    change = "Give the budget the same selector as its workload."
    cause = Cause(
        "budget-selects-nothing",
        Ref.to(budget),
        "The PodDisruptionBudget does not protect any pod.",
        change,
        "spec.selector",
        assumed,
    )
    judgement.add(cause, "None of the application's pods matched the budget's selector.")


def _judge_missing_budgets(judgement: Judgement) -> None:
    """Report replicated workloads without a PodDisruptionBudget as not judged.

    The run waits for evicted pods before its next drain, but `kubectl drain` waits only if there is a budget.
    """
    run, observed = judgement.run, judgement.observed
    if sum(strike.fault == "drain" for strike in run.strikes) < 2:
        return
    objects = observed.newest.objects
    budgets = [obj for obj in objects.values() if workloads.is_a(obj, PODDISRUPTIONBUDGETS)]
    # A budget with a wrong selector is already reported as a finding, which is more informative.
    misdirected = {
        cause.about.namespace
        for cause in judgement.evidence
        if cause.reason == "budget-selects-nothing" and not judgement.acceptance(cause)
    }
    serving = (pod.workload for port in observed.requests for pod in advice.pods_behind(port, observed))
    demanded = (ref for ref in objects if judgement.config.min_ready_of(ref, run.scenario.name))
    for ref in dict.fromkeys((*serving, *demanded)):
        workload = objects.get(ref)
        if not workload or not workloads.is_workload(workload) or ref.kind == "DaemonSet":
            continue
        is_known = ref.namespace in misdirected or judgement.known_cause(
            ref, "evicted-together", "shared-volume"
        )
        has_budget = any(workloads.selects(budget, pods.pod_of(workload)) for budget in budgets)
        if workloads.wanted_pods(workload) > 1 and not has_budget and not is_known:
            text = (
                "The run waited for the workload's pods after each drain. Without a budget, "
                "a real drain does not wait, "
                f"and can evict the last ready pod. Give the workload {advice.BUDGET}."
            )
            judgement.cannot_judge("no-budget", ref, text)


def blocking(stall: Stall, observed: Observed) -> Cause | None:
    """Return the reason why a PodDisruptionBudget blocked an eviction, or None if it is unclear."""
    budget = stall.budgets[0]
    if len(stall.budgets) > 1:
        names = " and ".join(map(o.name, stall.budgets))
        text = (
            f"The budgets {names} select the same pod, "
            "and the API server refuses to evict a pod that has several budgets."
        )
        change = "Make sure that only one budget selects each pod."
        return Cause("overlapping-budgets", Ref.to(budget), text, change, "spec.selector")
    if o.dig(o.condition(budget, "DisruptionAllowed"), "reason") == "SyncFailed":
        return _uncountable(budget, observed)
    expected = o.status(budget).get("expectedPods", 0)
    if o.status(budget).get("desiredHealthy", 0) < expected:
        if not stall.chain:  # the budget is waiting for another workload's pods
            return None
        text = (
            f"{Ref.to(budget)} is waiting for a pod that does not become ready. {describe_chain(stall.chain)}"
        )
        return Cause("no-replacement", stall.workload, text, MAKE_ROOM, "spec.template.spec")
    key = next((key for key in ("minAvailable", "maxUnavailable") if key in o.spec(budget)), "")
    if key and not expected:  # the disruption controller cannot count the pods
        return None
    setting = f"`{key}: {o.spec(budget)[key]}` and {count(expected, 'pod')}" if key else "no limit set"
    change = "Give the budget `maxUnavailable: 1` instead."
    if expected == 1:
        change += f" A drain will then stop {stall.workload} for a while."
        if more := advice.more_replicas(observed.objects[stall.workload], observed):
            change += f" {more}."
    text = f"With {setting}, the budget allows no eviction."
    return Cause("budget-allows-nothing", Ref.to(budget), text, change, f"spec.{key}")


def _uncountable(budget: Object, observed: Observed) -> Cause | None:
    """Return the cause if a budget cannot count its pods because it also selects a Job's pod.

    `maxUnavailable` and percentages need the `replicas` of each pod's controller, which a Job does not have.
    """
    jobs = dict.fromkeys(
        str(each.workload) for each in observed.job_pods if workloads.selects(budget, each.pod)
    )
    if not jobs:
        return None
    text = (
        f"The budget also selects a pod of {' and '.join(jobs)}, "
        "so it cannot count its pods and allows no eviction."
    )
    change = "Give the Job's pod labels that the budget does not select."
    return Cause("budget-selects-job", Ref.to(budget), text, change, "spec.selector")
