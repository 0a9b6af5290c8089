"""Defines a finding, and makes those for a rollout, drain or recovery that did not end. Pure.

`losses.py` has those for lost requests.
"""

from __future__ import annotations

from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.checks.observed import Observed, Stall
from hardway.chaos.running.maintenance import workloads
from hardway.why import components as by
from hardway.why.chain import Chain, Ref, count

NO_ROOM = (by.FIT, by.PORTS, by.POD_AFFINITY, by.SPREAD, by.QUOTA, by.VOLUME_BINDING)


class Cause(NamedTuple):
    """`reason` is a fixed word for scripts. `field` is the path of what should change in the object."""

    reason: str
    about: Ref
    text: str
    change: str
    field: str = ""


class Finding(NamedTuple):
    cause: Cause
    evidence: tuple[str, ...]  # what happened in the run


def describe_chain(chain: Chain, *, with_advice: bool = False) -> str:
    """The first cause that `why` has found, in sentences."""
    if not chain:
        return ""
    # Behind the scheduler's refusal, `why` goes on to the cordon, which is our own.
    step = next((step for step in reversed(chain) if step.obj["kind"] != "Node"), chain[-1])
    words = " ".join(step.words.partition(" preemption:")[0].split()).rstrip(".")
    text = f"{Ref.to(step.obj)}: {step.title}" + (f" ({words})." if words else ".")
    return f"{text} {step.advice}".strip() if with_advice else text


def more_replicas(workload: Ref, observed: Observed) -> str:
    if autoscaler := workloads.autoscaler_of(workload, observed.objects.values()):
        return f"Set `minReplicas: 2` in {Ref.to(autoscaler)}"
    return "Set `replicas: 2`"


def no_controller(pod: Ref) -> Cause:
    text = "It has no controller, so nothing replaces it, and `kubectl drain` refuses to evict it."
    return Cause("no-controller", pod, text, "Make it the template of a Deployment.")


def what_stalled(stall: Stall) -> str:
    if stall.step == "drain":
        return f"The drain of {stall.node} did not end, because of {stall.workload}."
    if stall.step == "rollout":
        return "Its rollout did not end."
    return "It did not come back after the last fault."


def cause_of_stall(stall: Stall, observed: Observed) -> Cause | None:
    """None if nothing shows that the application is to blame."""
    if any(step.silent for step in stall.chain):
        return None
    if stall.workload.kind == "Pod" and stall.step == "drain":
        return no_controller(stall.workload)
    if stall.refusal and stall.budgets:
        return _blocking_budget(stall, observed)
    if not stall.chain or stall.chain[-1].passing:
        return None
    if stall.step == "rollout" and any(step.by in NO_ROOM for step in stall.chain):
        workload = observed.objects[stall.workload]
        if workloads.max_unavailable(workload) == 0:
            return _no_room_for_surge(stall, workload)
    advice = stall.chain[-1].advice or "Remove that cause."
    return Cause(f"{stall.step}-stuck", stall.workload, describe_chain(stall.chain), advice)


def _no_room_for_surge(stall: Stall, workload: Object) -> Cause:
    text = "No old pod may go before a new one is ready, but there is no room for the surge. "
    change = "Make room for one more pod"
    if workloads.wanted_pods(workload) > 1:
        change += ", or set `maxSurge: 0` and `maxUnavailable: 1`"
    text += describe_chain(stall.chain)
    return Cause("no-room-for-surge", stall.workload, text, f"{change}.", workloads.strategy_field(workload))


def _blocking_budget(stall: Stall, observed: Observed) -> Cause | None:
    budget = stall.budgets[0]
    if len(stall.budgets) > 1:
        names = " and ".join(map(o.name, stall.budgets))
        text = f"The budgets {names} select the same pod, and the API evicts no such pod."
        change = "Keep one budget for each pod."
        return Cause("overlapping-budgets", Ref.to(budget), text, change, "spec.selector")
    expected = o.status(budget).get("expectedPods", 0)
    if o.status(budget).get("desiredHealthy", 0) < expected:
        if not stall.chain:  # it waits for the pods of another workload
            return None
        text = f"{Ref.to(budget)} waits for a pod that does not become ready. {describe_chain(stall.chain)}"
        change = (
            "Let its pods fit on the other workers: add a worker, request less, or relax their placement."
        )
        return Cause("no-replacement", stall.workload, text, change, "spec.template.spec")
    key = next((key for key in ("minAvailable", "maxUnavailable") if key in o.spec(budget)), "")
    if key and not expected:  # its controller cannot count the pods
        return None
    setting = f"`{key}: {o.spec(budget)[key]}` and {count(expected, 'pod')}" if key else "no limit set"
    change = "Give the budget `maxUnavailable: 1` instead."
    if expected == 1:
        change += f" {more_replicas(stall.workload, observed)} for {stall.workload}, so that one pod stays."
    text = f"With {setting}, the budget allows no eviction."
    return Cause("budget-allows-nothing", Ref.to(budget), text, change, f"spec.{key}")
