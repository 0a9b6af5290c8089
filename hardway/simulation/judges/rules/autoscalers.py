"""Rules for HorizontalPodAutoscalers.

The only metric that has a value in a simulation is the simulated user's external metric.
"""

from __future__ import annotations

import math

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import (
    HorizontalPodAutoscaler,
)
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
)
from hardway.simulation.user.actions import METRICS

AUTOSCALER = "HorizontalPodAutoscaler"
TOLERANCE = 0.1
DEFAULT_WINDOW = 300.0  # seconds for which a higher recommendation prevents a scale-down


def _target_of(autoscaler: HorizontalPodAutoscaler) -> str:
    reference = autoscaler["spec"]["scaleTargetRef"]
    return f"{reference['kind']} {o.namespace(autoscaler)}/{reference['name']}"


def _within_limits(autoscaler: HorizontalPodAutoscaler, replicas: int) -> int:
    spec = autoscaler["spec"]
    return min(max(replicas, spec.get("minReplicas", 1)), spec["maxReplicas"])


def _recommendation(autoscaler: HorizontalPodAutoscaler, metric: AnyObject) -> int | None:
    """Return the replica count that the metric calls for, or None if the autoscaler uses another metric."""
    metrics = [each.get("external") for each in autoscaler["spec"].get("metrics", [])]
    if len(metrics) != 1 or o.dig(metrics[0], "metric", "name") != METRICS.resource:
        return None
    for_each_pod = quantity.parse(o.dig(metrics[0], "target", "averageValue")).milli() / 1000
    return _within_limits(autoscaler, math.ceil(int(metric["value"]) / for_each_pod))


def stabilization_window(autoscaler: AnyObject, history: History) -> float:
    seconds = o.dig(autoscaler, "spec", "behavior", "scaleDown", "stabilizationWindowSeconds")
    return DEFAULT_WINDOW if seconds is None else float(seconds)


def scaling_follows_the_metric(change: Change, history: History) -> Objections:
    if not change.is_update or change.writer.name != "horizontal-pod-autoscaler":
        return
    yield JUDGED
    after = o.replicas(change.new)
    autoscalers = [
        each for each in history.recent_objects(AUTOSCALER) if _target_of(each) == describe(change.new)
    ]
    # After a conflict, the autoscaler writes the same number again.
    seen = [o.replicas(each) for each in history.recent_namesakes(change.kind, o.key(change.new)) if each]
    if not any(
        _may_scale(autoscaler, before, after, history) for autoscaler in autoscalers for before in seen
    ):
        yield f"was scaled from {o.replicas(change.old)} to {after}, which no autoscaler recommends"


def _may_scale(autoscaler: HorizontalPodAutoscaler, before: int, after: int, history: History) -> bool:
    if before == 0:
        return False  # scaling to zero disables the autoscaler
    if before != _within_limits(autoscaler, before):
        return after == _within_limits(autoscaler, before)
    # The stabilization window and the scaling policies may allow only part of the recommended change.
    metrics = history.recent_objects(METRICS.kind)
    recommendations = filter(None, (_recommendation(autoscaler, metric) for metric in metrics))
    return any(min(before, wanted) <= after <= max(before, wanted) for wanted in recommendations)


def autoscalers_converge(history: History) -> Findings:
    for autoscaler in history.living(AUTOSCALER):
        target = history.get(*_target_of(autoscaler).split())
        if target is None or not o.replicas(target):
            continue
        replicas = o.replicas(target)
        wanted = _within_limits(autoscaler, replicas)
        for metric in history.all(METRICS.kind, o.namespace(autoscaler)):
            wanted = _recommendation(autoscaler, metric) or wanted
        if abs(wanted - replicas) > TOLERANCE * replicas:
            at_generation = f"{describe(target)} of generation {o.generation(target)}"
            yield autoscaler, f"leaves {at_generation} at {replicas} replicas instead of {wanted}"
