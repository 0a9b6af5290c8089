"""Validation of HorizontalPodAutoscalers (`pkg/apis/autoscaling/validation`)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field, quantity
from apimachinery.api import (
    ContainerResourceMetricSource,
    CrossVersionObjectReference,
    ExternalMetricSource,
    HorizontalPodAutoscalerSpec,
    HPAScalingPolicy,
    HPAScalingRules,
    MetricSpec,
    MetricTarget,
    ObjectMetricSource,
    PodsMetricSource,
    ResourceMetricSource,
)
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common, resourcenames
from componentbase import features

Source = ObjectMetricSource | ExternalMetricSource | PodsMetricSource | ResourceMetricSource

_LONGEST_WINDOW, _LONGEST_PERIOD = 3600, 1800
_SELECTIONS = ("Disabled", "Max", "Min")
_POLICIES = ("Percent", "Pods")
_TARGETS = ("Utilization", "Value", "AverageValue")


def validate_spec(spec: HorizontalPodAutoscalerSpec) -> Iterator[Cause]:
    """Upstream: `validateHorizontalPodAutoscalerSpec`."""
    least, most = spec.get("minReplicas"), spec.get("maxReplicas", 0)
    if least is not None and least < 1:
        bound = 0 if features.enabled("HPAScaleToZero") else 1
        too_few = field.invalid("spec.minReplicas", least, f"must be greater than or equal to {bound}")
        yield field.unless_gate("HPAScaleToZero", too_few) if least == 0 else too_few
    if most == 0:
        yield field.required("spec.maxReplicas", "must be set and greater than 0")
    elif most < 0:
        yield field.invalid("spec.maxReplicas", most, "must be greater than or equal to 1")
    if least is not None and most < least:
        yield field.invalid("spec.maxReplicas", most, "must be greater than or equal to `minReplicas`")
    target = spec.get("scaleTargetRef") or {}
    # No other kind of the core group can be scaled.
    yield from _reference(
        target, "spec.scaleTargetRef", grouped=target.get("kind") != "ReplicationController"
    )
    metrics = spec.get("metrics") or ()
    for at, metric in enumerate(metrics):
        yield from _metric(metric, f"spec.metrics[{at}]")
    if least == 0 and not any(metric.get("type") in ("Object", "External") for metric in metrics):
        detail = "must specify at least one Object or External metric to support scaling to zero replicas"
        yield field.forbidden("spec.metrics", detail)
    for direction in ("scaleUp", "scaleDown"):
        if (rules := common.dig(spec, "behavior", direction)) is not None:
            yield from _scaling(rules, f"spec.behavior.{direction}")


def _reference(reference: CrossVersionObjectReference, path: str, *, grouped: bool) -> Iterator[Cause]:
    """A reference to another object. With `grouped`, its apiVersion must name a group.

    Upstream: `ValidateCrossVersionObjectReference`.
    """
    for name in ("kind", "name"):
        yield from common.required(f"{path}.{name}", reference.get(name), common.path_segment)
    version = reference.get("apiVersion", "")
    if version.count("/") > 1:
        detail = f"unexpected GroupVersion string: {version}"
        yield field.invalid(f"{path}.apiVersion", version, detail)
    elif grouped and not version.rpartition("/")[0]:
        yield field.invalid(f"{path}.apiVersion", version, "apiVersion must specify API group")


# -- behavior -----------------------------------------------------------------------------------------------


def _scaling(rules: HPAScalingRules, path: str) -> Iterator[Cause]:
    """Upstream: `validateScalingRules`."""
    window, here = rules.get("stabilizationWindowSeconds"), f"{path}.stabilizationWindowSeconds"
    if window is not None and window < 0:
        yield field.invalid(here, window, "must be greater than or equal to zero")
    elif window is not None and window > _LONGEST_WINDOW:
        yield field.invalid(here, window, f"must be less than or equal to {_LONGEST_WINDOW}")
    yield from checks.supported(f"{path}.selectPolicy", rules.get("selectPolicy"), _SELECTIONS)
    policies = rules.get("policies") or ()
    if not policies:
        yield field.required(f"{path}.policies", "must specify at least one Policy")
    for at, policy in enumerate(policies):
        yield from _policy(policy, f"{path}.policies[{at}]")
    if (tolerance := rules.get("tolerance")) is not None and quantity.parse(tolerance) < quantity.ZERO:
        yield field.invalid(f"{path}.tolerance", tolerance, "must be greater than or equal to 0")


def _policy(policy: HPAScalingPolicy, path: str) -> Iterator[Cause]:
    """Upstream: `validateScalingPolicy`."""
    if policy.get("type") not in _POLICIES:
        yield field.not_supported(f"{path}.type", policy.get("type", ""), _POLICIES)
    for name in ("value", "periodSeconds"):
        yield from checks.positive(f"{path}.{name}", common.dig(policy, name) or 0)
    if policy.get("periodSeconds", 0) > _LONGEST_PERIOD:
        detail = f"must be less than or equal to {_LONGEST_PERIOD}"
        yield field.invalid(f"{path}.periodSeconds", policy["periodSeconds"], detail)


# -- metrics ------------------------------------------------------------------------------------------------


def _metric(metric: MetricSpec, path: str) -> Iterator[Cause]:
    """Validate a metric. It needs exactly the source that its type names; if there are several,
    only the first is checked.

    Upstream: `validateMetricSpec`.
    """
    kind = metric.get("type", "")
    if not kind:
        yield field.required(f"{path}.type", "must specify a metric source type")
    if kind not in SOURCES:
        yield field.not_supported(f"{path}.type", kind, sorted(SOURCES))
    given = [member for member in _CHECKS if metric.get(member) is not None]
    for member in given[:1]:
        source, here = common.dig(metric, member), f"{path}.{member}"
        yield from _target(source.get("target", {}), f"{here}.target")
        yield from _CHECKS[member](source, here)
    expected = SOURCES.get(kind, "")
    if expected and expected not in given:
        yield field.required(f"{path}.{expected}", "must populate information for the given metric source")
    for member in given if len(given) != 1 else ():
        if member != expected:
            yield field.forbidden(f"{path}.{member}", "must populate the given metric source only")


def _target(target: MetricTarget, path: str) -> Iterator[Cause]:
    """Upstream: `validateMetricTarget`."""
    kind = target.get("type", "")
    if not kind:
        yield field.required(f"{path}.type", "must specify a metric target type")
    if kind not in _TARGETS:
        yield field.invalid(f"{path}.type", kind, "must be either Utilization, Value, or AverageValue")
    for name in ("value", "averageValue"):
        if (amount := common.dig(target, name)) is not None and quantity.parse(amount) <= quantity.ZERO:
            yield field.invalid(f"{path}.{name}", amount, "must be positive")
    utilization = target.get("averageUtilization")
    if utilization is not None and utilization < 1:
        yield field.invalid(f"{path}.averageUtilization", utilization, "must be greater than 0")


def _one_of(source: Source, path: str, names: Sequence[str], needed: str, both: str = "") -> Iterator[Cause]:
    """Check the target. It needs one of `names`. With `both` as message, several are refused."""
    target = source.get("target") or {}
    given = [name for name in names if target.get(name) is not None]
    if not given:
        yield field.required(f"{path}.target.{names[0]}", needed)
    if both and len(given) > 1:
        yield field.forbidden(f"{path}.target.{names[1]}", both)


def _named(
    source: ObjectMetricSource | ExternalMetricSource | PodsMetricSource, path: str
) -> Iterator[Cause]:
    """Upstream: `validateMetricIdentifier`."""
    name = (source.get("metric") or {}).get("name")
    if not name:
        yield field.required(f"{path}.metric.name", "must specify a metric name")
    else:
        yield from common.path_segment(f"{path}.metric.name", name)


def _object(source: ObjectMetricSource, path: str) -> Iterator[Cause]:
    """Upstream: `validateObjectSource`."""
    yield from _reference(source.get("describedObject") or {}, f"{path}.describedObject", grouped=False)
    yield from _named(source, path)
    yield from _one_of(
        source, path, ("averageValue", "value"), "must set either a target value or averageValue"
    )


def _external(source: ExternalMetricSource, path: str) -> Iterator[Cause]:
    """Upstream: `validateExternalSource`."""
    yield from _named(source, path)
    needed = "must set either a target value for metric or a per-pod target"
    both = "may not set both a target value for metric and a per-pod target"
    yield from _one_of(source, path, ("averageValue", "value"), needed, both)


def _pods(source: PodsMetricSource, path: str) -> Iterator[Cause]:
    """Upstream: `validatePodsSource`."""
    yield from _named(source, path)
    yield from _one_of(source, path, ("averageValue",), "must specify a positive target averageValue")


def _resource(source: ResourceMetricSource, path: str) -> Iterator[Cause]:
    """Upstream: `validateResourceSource`."""
    if not source.get("name"):
        yield field.required(f"{path}.name", "must specify a resource name")
    needed = "must set either a target raw value or a target utilization"
    both = "may not set both a target raw value and a target utilization"
    yield from _one_of(source, path, ("averageUtilization", "averageValue"), needed, both)


def _container(source: ContainerResourceMetricSource, path: str) -> Iterator[Cause]:
    """Upstream: `validateContainerResourceSource`."""
    yield from _resource(source, path)
    if source.get("name"):
        yield from resourcenames.of_container(f"{path}.name", source["name"])
    if not source.get("container"):
        yield field.required(f"{path}.container", "must specify a container")
    else:
        yield from common.label(f"{path}.container", source["container"])


_CHECKS: Mapping[str, Callable[[Any, str], Iterator[Cause]]] = {
    "object": _object,
    "external": _external,
    "pods": _pods,
    "resource": _resource,
    "containerResource": _container,
}
SOURCES = {
    "ContainerResource": "containerResource",
    "External": "external",
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
}
