"""LimitRanges and ResourceQuotas. Admission enforces them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field, meta, quantity
from apimachinery.errors import Cause
from apimachinery.kinds import common, resourcenames
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.quantity import Quantity
from apimachinery.scheme import Kind, Strategy
from apimachinery.table import CREATED_AT

_LIMIT_TYPES = ("Container", "PersistentVolumeClaim", "Pod")


def _default_limits(limit_range: Object) -> None:
    """Set missing defaults for containers.
    The default limit is the maximum. The default request is the default limit, otherwise the minimum.
    """
    for item in common.spec_for(limit_range).get("limits") or ():
        if item.get("type") != "Container":
            continue
        default = {**(item.get("max") or {}), **(item.get("default") or {})}
        request = {**(item.get("min") or {}), **default, **(item.get("defaultRequest") or {})}
        for name, value in (("default", default), ("defaultRequest", request)):
            if value:
                item[name] = value


def _validate_limits(limit_range: Object) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, item in enumerate(spec_of(limit_range).get("limits") or ()):
        path, kind = f"spec.limits[{at}]", item.get("type") or ""
        problems = meta.qualified_name(kind)
        for problem in problems:
            yield field.invalid(f"{path}.type", kind, problem)
        if not problems and "/" not in kind and kind not in _LIMIT_TYPES:
            yield field.invalid(f"{path}.type", kind, "must be a standard limit type or fully qualified")
        if kind in seen:
            yield field.duplicate(f"{path}.type", kind)
        seen.add(kind)
        yield from _limit_names(item, kind, path)
        yield from _limit_order(item, path)


def _limit_names(item: Mapping[str, Any], kind: str, path: str) -> Iterator[Cause]:
    rule = resourcenames.of_container if kind in ("Container", "Pod") else resourcenames.known
    for part in ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio"):
        values = item.get(part) or {}
        if kind == "Pod" and part.startswith("default"):
            if values:
                yield field.forbidden(f"{path}.{part}", "may not be specified when `type` is 'Pod'")
            continue
        for name in values:
            yield from rule(f"{path}.{part}[{name}]", name)
    if kind == "PersistentVolumeClaim" and not any(
        "storage" in (item.get(part) or {}) for part in ("min", "max")
    ):
        detail = "either minimum or maximum storage value is required, but neither was provided"
        yield field.required(f"{path}.limits", detail)


# Two values in ascending order, the one that is reported if they are not, and their names in the message.
_ORDER = (
    ("min", "max", "min", "min value", "max value"),
    ("min", "defaultRequest", "defaultRequest", "min value", "default request value"),
    ("defaultRequest", "max", "defaultRequest", "default request value", "max value"),
    ("defaultRequest", "default", "defaultRequest", "default request value", "default limit value"),
    ("min", "default", "default", "min value", "default value"),
    ("default", "max", "default", "default value", "max value"),
)


def _limit_order(item: Mapping[str, Any], path: str) -> Iterator[Cause]:
    parts = {part: item.get(part) or {} for part in ("min", "max", "default", "defaultRequest")}
    if item.get("type") == "Pod":
        parts["default"] = parts["defaultRequest"] = {}
    ratios = item.get("maxLimitRequestRatio") or {}
    for name in sorted({name for part in (*parts.values(), ratios) for name in part}):
        values = {part: quantity.parse(found[name]) for part, found in parts.items() if name in found}
        yield from _pairs(values, name, path)
        if name in ratios:
            yield from _ratio(quantity.parse(ratios[name]), values, f"{path}.maxLimitRequestRatio[{name}]")
        request, limit = values.get("defaultRequest"), values.get("default")
        differ = request is not None and limit is not None and request != limit
        if differ and not resourcenames.may_overcommit(name):
            detail = f"default value {limit} must equal to defaultRequest value {request} in {name}"
            yield field.invalid(f"{path}.defaultRequest[{name}]", str(request), detail)


def _pairs(values: Mapping[str, Quantity], name: str, path: str) -> Iterator[Cause]:
    for low, high, blamed, smaller, greater in _ORDER:
        if low not in values or high not in values or values[low] <= values[high]:
            continue
        # For a default limit, Kubernetes shows the other value.
        shown = values[blamed] if blamed != "default" else values[low if high == blamed else high]
        detail = f"{smaller} {values[low]} is greater than {greater} {values[high]}"
        yield field.invalid(f"{path}.{blamed}[{name}]", str(shown), detail)


def _ratio(ratio: Quantity, values: Mapping[str, Quantity], path: str) -> Iterator[Cause]:
    """Validate the maximum ratio of limit to request."""
    if ratio.amount < 1:
        yield field.invalid(path, str(ratio), f"ratio {ratio} is less than 1")
    least, most = values.get("min"), values.get("max")
    if least is None or most is None or not least.amount:
        return
    bound = float(most.amount / least.amount)
    if float(ratio.amount) > bound:
        yield field.invalid(path, str(ratio), f"ratio {ratio} is greater than max/min = {bound:f}")


LIMIT_RANGE = Kind(
    group="",
    version="v1",
    kind="LimitRange",
    resource="limitranges",
    namespaced=True,
    short_names=("limits",),
    columns=(common.NAME, CREATED_AT),
    strategy=Strategy(
        default=_default_limits,
        validate=_validate_limits,
        has_generation=False,
        allow_create_on_update=True,
    ),
)


# -- ResourceQuota ------------------------------------------------------------------------------------------

_PODS = ("cpu", "limits.cpu", "limits.memory", "memory", "pods", "requests.cpu", "requests.memory")
_CLAIMS = ("persistentvolumeclaims", "requests.storage")
# Scope -> the standard resources that can be used with it.
_SCOPES = {
    "BestEffort": ("pods",),
    "CrossNamespacePodAffinity": _PODS,
    "NotBestEffort": _PODS,
    "NotTerminating": _PODS,
    "PriorityClass": _PODS,
    "Terminating": _PODS,
    "VolumeAttributesClass": _CLAIMS,
}
_BY_EXISTENCE = ("BestEffort", "CrossNamespacePodAffinity", "NotBestEffort", "NotTerminating", "Terminating")
_EXISTENCE_TEXT = (
    "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, "
    "ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or "
    "ResourceQuotaScopeCrossNamespacePodAffinity"
)


def _validate_quota(quota: Object) -> Iterator[Cause]:
    spec = spec_of(quota)
    hard, scopes = spec.get("hard") or {}, spec.get("scopes") or []
    yield from _amounts("spec.hard", hard)
    for scope in scopes:
        yield from _scope(scope, hard, "spec.scopes", "spec.scopes", scopes, scopes)
    yield from _conflicts(scopes, "spec.scopes", scopes)
    selector = spec.get("scopeSelector")
    if selector is not None:
        path = "spec.scopeSelector.matchExpressions"
        expressions = selector.get("matchExpressions") or []
        for expression in expressions:
            name = expression.get("scopeName") or ""
            yield from _scope(name, hard, f"{path}.scopeName", path, name, selector)
            yield from _expression(expression, name, path)
        yield from _conflicts([item.get("scopeName") for item in expressions], path, scopes)


def _amounts(path: str, resources: Mapping[str, str]) -> Iterator[Cause]:
    for name, value in resources.items():
        yield from resourcenames.of_quota(f"{path}[{name}]", name)
        yield from resourcenames.amount(f"{path}[{name}]", name, value)


def _scope(
    scope: str, hard: Mapping[str, str], path: str, whole: str, shown: Any, all_shown: Any
) -> Iterator[Cause]:
    if scope not in _SCOPES:
        yield field.invalid(path, shown, "unsupported scope")
        return
    for name in sorted(hard):
        if resourcenames.is_quota(name) and name not in _SCOPES[scope]:
            yield field.invalid(whole, all_shown, "unsupported scope applied to resource")


def _conflicts(scopes: Iterable[Any], path: str, shown: Any) -> Iterator[Cause]:
    for pair in (("BestEffort", "NotBestEffort"), ("Terminating", "NotTerminating")):
        if set(pair) <= set(scopes):
            yield field.invalid(path, shown, "conflicting scopes")


def _expression(expression: Mapping[str, Any], scope: str, path: str) -> Iterator[Cause]:
    operator, values = expression.get("operator") or "", expression.get("values") or []
    if scope in _BY_EXISTENCE and operator != "Exists":
        yield field.invalid(f"{path}.operator", operator, _EXISTENCE_TEXT)
    if operator in ("In", "NotIn"):
        if not values:
            detail = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
            yield field.required(f"{path}.values", detail)
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            detail = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
            yield field.invalid(f"{path}.values", values, detail)
    else:
        yield field.invalid(f"{path}.operator", operator, "not a valid selector operator")


def _validate_quota_update(new: Object, old: Object) -> Iterator[Cause]:
    after, before = spec_of(new).get("scopes") or [], spec_of(old).get("scopes") or []
    if set(after) != set(before):
        yield field.immutable("spec.scopes", after)


def _validate_quota_status(new: Object, _old: Object) -> Iterator[Cause]:
    for name in ("hard", "used"):
        yield from _amounts(f"status.{name}", status_of(new).get(name) or {})


def _usage(*, limits: bool) -> Callable[[Object], str]:
    def cell(quota: Object) -> str:
        status = status_of(quota)
        hard, used = status.get("hard") or {}, status.get("used") or {}
        names = sorted(name for name in hard if name.startswith("limits.") is limits)
        return ", ".join(f"{name}: {used.get(name, '0')}/{hard[name]}" for name in names)

    return cell


RESOURCE_QUOTA = Kind(
    group="",
    version="v1",
    kind="ResourceQuota",
    resource="resourcequotas",
    namespaced=True,
    returns_deleted=True,
    short_names=("quota",),
    subresources=("status",),
    columns=(
        common.NAME,
        column("Request", _usage(limits=False)),
        column("Limit", _usage(limits=True)),
        common.AGE,
    ),
    strategy=Strategy(
        prepare_create=common.drop_status,
        validate=_validate_quota,
        validate_update=_validate_quota_update,
        status_validate_update=_validate_quota_status,
        has_generation=False,
    ),
)

KINDS = (LIMIT_RANGE, RESOURCE_QUOTA)
