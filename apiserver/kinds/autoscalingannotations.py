"""The annotations in which autoscaling/v1 keeps the data that it has no fields for, as JSON.

Metrics have the flat form of v1: `targetAverageValue` in place of `target.averageValue`. The behavior has the
field names of Kubernetes' internal type, which begin with capitals.

Anyone can write any text into an annotation. So each one is decoded by the schema of the field that it stands
for, and is ignored if it does not fit. Upstream: `pkg/apis/autoscaling/v1/conversion.go`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal

import orjson

from apimachinery import objects
from apimachinery.api import HPAScalingRules
from apimachinery.kinds.jsonannotations import decode_ignoring_case
from apimachinery.objects import AnyObject, Object
from apimachinery.schema.decode import Mismatch
from apimachinery.schema.table import Type, load

PREFIX = "autoscaling.alpha.kubernetes.io/"
DEFINITION = "io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler"
FIELDS = {
    "metrics": ("spec", "metrics"),
    "behavior": ("spec", "behavior"),
    "conditions": ("status", "conditions"),
    "current-metrics": ("status", "currentMetrics"),
}
"""The field of v2 that each annotation stands for."""
_RESERVED = {PREFIX + name for name in (*FIELDS, "scale-down-tolerance", "scale-up-tolerance")}

Side = Literal["target", "current"]
"""A metric of the spec has a target. One of the status has a current value in the same place."""
_SIDES: Mapping[str, Side] = {"metrics": "target", "current-metrics": "current"}

# For each source of a metric: the name of a field in v1, and its path in v2.
_NAME = {"metricName": "metric.name"}
_SELECTOR = {"selector": "metric.selector"}
_VALUE = {"{side}Value": "{side}.value"}
_AVERAGE = {"{side}AverageValue": "{side}.averageValue"}
_RESOURCE = {"name": "name", "{side}AverageUtilization": "{side}.averageUtilization", **_AVERAGE}
_SOURCES = {
    "object": {
        "target": "describedObject",
        **_NAME,
        **_VALUE,
        **_SELECTOR,
        "averageValue": "{side}.averageValue",
    },
    "pods": {**_NAME, **_AVERAGE, **_SELECTOR},
    "resource": _RESOURCE,
    "containerResource": {**_RESOURCE, "container": "container"},
    "external": {**_NAME, "metricSelector": "metric.selector", **_VALUE, **_AVERAGE},
}
# These quantities are no pointers in v1, so an absent one is zero.
_ZERO_IF_ABSENT = {
    "object": ("targetValue", "currentValue"),
    "pods": ("targetAverageValue", "currentAverageValue"),
    "resource": ("currentAverageValue",),
    "containerResource": ("currentAverageValue",),
    "external": ("currentValue",),
}


def _type_of(name: str) -> Type:
    """The type of the field that an annotation stands for."""
    field = load().field(DEFINITION, FIELDS[name])
    assert field is not None
    return field.type


def drop_reserved(scaler: AnyObject) -> None:
    """v2 never has these annotations. Upstream: `DropRoundTripHorizontalPodAutoscalerAnnotations`."""
    metadata = objects.meta(scaler)
    others = {key: text for key, text in metadata.pop("annotations", {}).items() if key not in _RESERVED}
    if others:
        metadata["annotations"] = others


# -- from v1 ------------------------------------------------------------------------------------------------


def read(annotations: Mapping[str, str], name: str) -> Any:
    """The field of v2 that an annotation holds. None if the annotation is absent or malformed."""
    try:
        value = orjson.loads(annotations.get(PREFIX + name, "null"))
        if name in _SIDES and isinstance(value, list):
            value = [_metric_to_v2(metric, _SIDES[name]) for metric in value]
        return decode_ignoring_case(value, _type_of(name))
    except ValueError:
        return None


def _by_lower_name(struct: object) -> Object:
    """The fields that are set. Raises Mismatch for a value that is no struct."""
    if struct is None:
        return {}
    if not isinstance(struct, dict):
        raise Mismatch("expected a JSON object")
    return {name.lower(): value for name, value in struct.items() if value is not None}


def _metric_to_v2(metric: object, side: Side) -> Object:
    given = _by_lower_name(metric)
    converted = {"type": given.get("type")}
    for source_name in _SOURCES:
        if source_name.lower() in given:
            source = _by_lower_name(given[source_name.lower()])
            converted[source_name] = _source_to_v2(source, source_name, side)
    return converted


def _source_to_v2(source: Object, source_name: str, side: Side) -> Object:
    converted: Object = {side: {}}
    for name, path in _paths_in_v2(source_name, side).items():
        value = source.get(name.lower(), "0" if name in _ZERO_IF_ABSENT[source_name] else None)
        if value is not None:
            parent = converted.setdefault(path[0], {}) if len(path) > 1 else converted
            parent[path[-1]] = value
    if side == "target":
        _set_target_type(converted["target"], source_name)
    return converted


def _set_target_type(target: Object, source_name: str) -> None:
    """v1 has no type of target. It follows from the values that are set."""
    if source_name == "object" and "averageValue" in target:
        target["type"] = "AverageValue"
        if target["value"] in ("0", 0):
            del target["value"]
    elif "averageUtilization" in target:
        target["type"] = "Utilization"
    else:
        target["type"] = "Value" if "value" in target else "AverageValue"


def _paths_in_v2(source_name: str, side: Side) -> dict[str, list[str]]:
    fields = _SOURCES[source_name].items()
    return {name.format(side=side): path.format(side=side).split(".") for name, path in fields}


# -- to v1 --------------------------------------------------------------------------------------------------


def write(name: str, value: Any) -> str:
    """The text of the annotation for a field of v2."""
    if name in _SIDES:
        value = [_metric_to_v1(metric, _SIDES[name]) for metric in value]
    elif name == "behavior":
        value = {
            "ScaleUp": _rules_to_v1(value.get("scaleUp")),
            "ScaleDown": _rules_to_v1(value.get("scaleDown")),
        }
    return orjson.dumps(value).decode()


def _metric_to_v1(metric: AnyObject, side: Side) -> Object:
    converted = {"type": metric.get("type", "")}
    for source_name in _SOURCES:
        if source_name not in metric:
            continue
        source = converted[source_name] = {}
        for name, path in _paths_in_v2(source_name, side).items():
            if (value := objects.dig(metric, source_name, *path)) is not None:
                source[name] = value
            elif name in _ZERO_IF_ABSENT[source_name]:
                source[name] = "0"
    return converted


def _rules_to_v1(rules: HPAScalingRules | None) -> Object | None:
    if rules is None:
        return None
    return {
        "StabilizationWindowSeconds": rules.get("stabilizationWindowSeconds"),
        "SelectPolicy": rules.get("selectPolicy"),
        "Policies": [
            {
                "Type": policy.get("type", ""),
                "Value": policy.get("value", 0),
                "PeriodSeconds": policy.get("periodSeconds", 0),
            }
            for policy in rules.get("policies", ())
        ],
        "Tolerance": rules.get("tolerance"),
    }
