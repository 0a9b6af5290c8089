"""HorizontalPodAutoscalers (autoscaling/v2)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import NONE, UNKNOWN, column, number, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import workloads
from apiserver.kinds.autoscalingvalidation import SOURCES, validate_spec

DEFAULT_CPU_PERCENT = 80
_TARGETS = {"AverageValue": "averageValue", "Utilization": "averageUtilization", "Value": "value"}
_SHOWN = 2


def _default(scaler: Object) -> None:
    spec = common.spec_for(scaler)
    spec.setdefault("minReplicas", 1)
    if not spec.get("metrics"):
        target = {"type": "Utilization", "averageUtilization": DEFAULT_CPU_PERCENT}
        spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    if (behavior := spec.get("behavior")) is not None:
        _default_rules(behavior.setdefault("scaleUp", {}), up=True)
        _default_rules(behavior.setdefault("scaleDown", {}), up=False)


def _default_rules(rules: Object, *, up: bool) -> None:
    rules.setdefault("selectPolicy", "Max")
    if up:
        rules.setdefault("stabilizationWindowSeconds", 0)
    if "policies" not in rules:
        whole = {"type": "Percent", "value": 100, "periodSeconds": 15}
        rules["policies"] = [{"type": "Pods", "value": 4, "periodSeconds": 15}, whole] if up else [whole]


def _prepare_create(scaler: Object) -> None:
    scaler["status"] = {"desiredReplicas": 0}


def _validate(scaler: Object) -> Iterator[Cause]:
    yield from validate_spec(spec_of(scaler))


def _validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    status = status_of(new)
    for at, condition in enumerate(status.get("conditions") or ()):
        path = f"status.conditions[{at}].observedGeneration"
        yield from common.non_negative(path, condition.get("observedGeneration"))
    for name in ("currentReplicas", "desiredReplicas"):
        yield from common.non_negative(f"status.{name}", status.get(name))


def _reference(scaler: Object) -> str:
    ref = spec_of(scaler).get("scaleTargetRef") or {}
    return f"{ref.get('kind', '')}/{ref.get('name', '')}"


def _targets(scaler: Object) -> str:
    metrics, current = spec_of(scaler).get("metrics") or (), status_of(scaler).get("currentMetrics") or ()
    shown = [_target(metric, current[at] if at < len(current) else {}) for at, metric in enumerate(metrics)]
    if not shown:
        return NONE
    more = f" + {len(shown) - _SHOWN} more..." if len(shown) > _SHOWN else ""
    return ", ".join(shown[:_SHOWN]) + more


def _target(metric: Mapping[str, Any], current: Mapping[str, Any]) -> str:
    kind = SOURCES.get(metric.get("type", ""), "")
    source, now = metric.get(kind) or {}, (current.get(kind) or {}).get("current") or {}
    target = source.get("target") or {}
    member = _TARGETS.get(target.get("type", ""), "value")
    percent = "%" if member == "averageUtilization" else ""
    have = f"{now[member]}{percent}" if now.get(member) is not None else UNKNOWN
    text = f"{have}/{target.get(member, '')}{percent}"
    return f"{source.get('name', '')}: {text}" if kind in ("resource", "containerResource") else text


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
            prepare_update=common.keep_status,
            validate=_validate,
            revalidate=workloads.on_change(_validate),
            status_prepare_update=workloads.keep_spec_only,
            status_validate_update=_validate_status,
            has_generation=False,
        ),
    ),
)
