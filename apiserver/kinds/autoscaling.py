"""HorizontalPodAutoscalers (autoscaling/v2)."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects
from apimachinery.api import (
    HorizontalPodAutoscaler,
    HPAScalingPolicy,
    HPAScalingRules,
    MetricSpec,
    MetricStatus,
)
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import NONE, UNKNOWN, column, number, spec_of, status_of
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import autoscalingannotations
from apiserver.kinds.autoscalingvalidation import SOURCES, validate_spec

DEFAULT_CPU_PERCENT = 80
_SHOWN = 2


def cpu_metric(percent: int) -> MetricSpec:
    return {
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}},
    }


def _default(scaler: HorizontalPodAutoscaler) -> None:
    """Upstream: `SetDefaults_HorizontalPodAutoscaler`."""
    autoscalingannotations.drop_reserved(scaler)
    spec = scaler.setdefault("spec", {})
    spec.setdefault("minReplicas", 1)
    if not spec.get("metrics"):
        spec["metrics"] = [cpu_metric(DEFAULT_CPU_PERCENT)]
    if (behavior := spec.get("behavior")) is not None:
        _default_rules(behavior.setdefault("scaleUp", {}), up=True)
        _default_rules(behavior.setdefault("scaleDown", {}), up=False)


def _default_rules(rules: HPAScalingRules, *, up: bool) -> None:
    rules.setdefault("selectPolicy", "Max")
    if up:
        rules.setdefault("stabilizationWindowSeconds", 0)
    if "policies" not in rules:
        whole: HPAScalingPolicy = {"type": "Percent", "value": 100, "periodSeconds": 15}
        rules["policies"] = [{"type": "Pods", "value": 4, "periodSeconds": 15}, whole] if up else [whole]


def _prepare_create(scaler: HorizontalPodAutoscaler) -> None:
    scaler["status"] = {"desiredReplicas": 0}


def _validate(scaler: HorizontalPodAutoscaler) -> Iterator[Cause]:
    yield from validate_spec(spec_of(scaler))


def _validate_status(new: HorizontalPodAutoscaler, _old: HorizontalPodAutoscaler) -> Iterator[Cause]:
    """Upstream: `ValidateHorizontalPodAutoscalerStatusUpdate`."""
    for at, condition in enumerate(status_of(new).get("conditions") or ()):
        path = f"status.conditions[{at}].observedGeneration"
        yield from common.non_negative(path, condition.get("observedGeneration"))
    yield from common.non_negative("status.currentReplicas", status_of(new).get("currentReplicas"))
    yield from common.non_negative("status.desiredReplicas", status_of(new).get("desiredReplicas"))


def _reference(scaler: HorizontalPodAutoscaler) -> str:
    ref = spec_of(scaler).get("scaleTargetRef") or {}
    return f"{ref.get('kind', '')}/{ref.get('name', '')}"


def _targets(scaler: HorizontalPodAutoscaler) -> str:
    """Upstream: `formatHPAMetrics`."""
    metrics, current = spec_of(scaler).get("metrics") or (), status_of(scaler).get("currentMetrics") or ()
    shown = [_target(metric, current[at] if at < len(current) else {}) for at, metric in enumerate(metrics)]
    if not shown:
        return NONE
    more = f" + {len(shown) - _SHOWN} more..." if len(shown) > _SHOWN else ""
    return ", ".join(shown[:_SHOWN]) + more


def _target(metric: MetricSpec, status: MetricStatus) -> str:
    """`current/target` of one metric. The values that are set choose the form, not the target's type."""
    source = SOURCES.get(metric.get("type", ""))
    if source is None:
        return "<unknown type>"
    target = objects.dig(metric, source, "target") or {}
    current = objects.dig(status, source, "current") or {}
    is_resource = source in ("resource", "containerResource")
    if "averageValue" in target:
        name, unit = "averageValue", ""
    else:
        name, unit = ("averageUtilization", "%") if is_resource else ("value", "")
    measured = f"{current[name]}{unit}" if name in current else UNKNOWN
    text = f"{measured}/{target.get(name, '')}{unit}"
    if is_resource:
        return f"{objects.dig(metric, source, 'name')}: {text}"
    return f"{text} (avg)" if name == "averageValue" and source != "pods" else text


KINDS = (
    Kind(
        group="autoscaling",
        version="v2",
        kind="HorizontalPodAutoscaler",
        resource="horizontalpodautoscalers",
        namespaced=True,
        short_names=("hpa",),
        categories=common.ALL,
        subresources=("status",),
        columns=(
            common.NAME,
            column("Reference", _reference),
            column("Targets", _targets),
            column("MinPods", lambda scaler: str(spec_of(scaler).get("minReplicas", "<unset>"))),
            column("MaxPods", number("spec", "maxReplicas")),
            column("Replicas", number("status", "currentReplicas")),
            common.AGE,
        ),
        strategy=Strategy(
            default=_default,
            prepare_create=_prepare_create,
            validate=_validate,
            status_validate_update=_validate_status,
        ),
    ),
)
