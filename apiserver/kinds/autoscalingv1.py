"""HorizontalPodAutoscalers of autoscaling/v1, which are stored as autoscaling/v2.

v1 has only one metric, the utilization of the CPU. All other data are kept in annotations, so an object that
is read and written as v1 loses only the order of its metrics, and any second such target.

v1 has no rules of its own. Each step of a write converts the object, and applies the step of v2. So an
annotation that stands for a part of the spec cannot be changed through `status`.

Upstream: `pkg/apis/autoscaling/v1/conversion.go`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from apimachinery import objects
from apimachinery.kinds.common import restore
from apimachinery.objects import AnyObject, Object
from apimachinery.schema.encode import complete
from apimachinery.scheme import Strategy
from apiserver.kinds import autoscaling, autoscalingannotations
from apiserver.kinds.autoscalingannotations import DEFINITION, FIELDS, PREFIX, Side

_IN_BOTH_VERSIONS = {
    "spec": ("maxReplicas", "minReplicas", "scaleTargetRef"),
    "status": ("currentReplicas", "desiredReplicas", "lastScaleTime", "observedGeneration"),
}
(_V2,) = autoscaling.KINDS


def _copy_shared_fields(scaler: Object, api_version: str) -> Object:
    copy = {**scaler, "apiVersion": api_version, "metadata": dict(objects.meta(scaler))}
    autoscalingannotations.drop_reserved(copy)
    for part, names in _IN_BOTH_VERSIONS.items():
        copy[part] = {name: value for name, value in scaler.get(part, {}).items() if name in names}
    return copy


def _cpu_utilization(metric: AnyObject, side: Side) -> int | None:
    if metric.get("type") != "Resource" or objects.dig(metric, "resource", "name") != "cpu":
        return None
    percent: int | None = objects.dig(metric, "resource", side, "averageUtilization")
    return percent


def from_v2(scaler: Object) -> Object:
    converted = _copy_shared_fields(scaler, "autoscaling/v1")
    converted["status"] = {"currentReplicas": 0, "desiredReplicas": 0} | converted["status"]
    other_metrics = []
    for metric in objects.spec(scaler).get("metrics", ()):
        if (percent := _cpu_utilization(metric, "target")) is None:
            other_metrics.append(metric)
        else:
            converted["spec"].setdefault("targetCPUUtilizationPercentage", percent)
    for metric in objects.status(scaler).get("currentMetrics", ()):
        if (percent := _cpu_utilization(metric, "current")) is not None:
            converted["status"]["currentCPUUtilizationPercentage"] = percent
    for name, path in FIELDS.items():
        value = other_metrics if name == "metrics" else objects.dig(scaler, *path)
        if value:
            annotations = converted["metadata"].setdefault("annotations", {})
            annotations[PREFIX + name] = autoscalingannotations.write(name, value)
    return converted


def to_v2(scaler: Object) -> Object:
    converted = _copy_shared_fields(scaler, "autoscaling/v2")
    spec, status = converted["spec"], converted["status"]
    if status.get("currentReplicas") == 0:  # only v1 writes this zero
        del status["currentReplicas"]
    for name, (part, field_name) in FIELDS.items():
        if value := autoscalingannotations.read(objects.annotations_of(scaler), name):
            converted[part][field_name] = value
    if (percent := objects.spec(scaler).get("targetCPUUtilizationPercentage")) is not None:
        spec.setdefault("metrics", []).append(autoscaling.cpu_metric(percent))
    if (percent := objects.status(scaler).get("currentCPUUtilizationPercentage")) is not None:
        resource = {"name": "cpu", "current": {"averageUtilization": percent}}
        status.setdefault("currentMetrics", [{"type": "Resource", "resource": resource}])
    return complete(DEFINITION, converted)


def _reading_v2[Result](step: Callable[..., Result]) -> Callable[..., Result]:
    """A step of v2 that only reads, for objects of v1."""
    return lambda *scalers: step(*map(to_v2, scalers))


def _changing_v2(step: Callable[..., None]) -> Callable[..., None]:
    """A step of v2 that changes its first object, for objects of v1."""

    def change(scaler: Object, *others: Object) -> None:
        converted = to_v2(scaler)
        step(converted, *map(to_v2, others))
        scaler.update(from_v2(converted))

    return change


KINDS = (
    replace(
        _V2,
        version="v1",
        columns=tuple(replace(column, summary=to_v2) for column in _V2.columns),
        strategy=Strategy(
            default=_changing_v2(_V2.strategy.default),
            prepare_create=_changing_v2(_V2.strategy.prepare_create),
            # Annotations hold parts of spec and status, so the registry cannot keep the two apart.
            prepare_update=_changing_v2(lambda new, old: restore(new, old, "status")),
            validate=_reading_v2(_V2.strategy.validate),
            status_prepare_update=_changing_v2(lambda new, old: restore(new, old, "spec")),
            status_validate_update=_reading_v2(_V2.strategy.status_validate_update),
        ),
        to_storage=to_v2,
        from_storage=from_v2,
        conversion_changes_spec=True,
    ),
)
