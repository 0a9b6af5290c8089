"""Arguments of plugins in `pluginConfig` (kubescheduler.config.k8s.io/v1 `<Plugin>Args`).

Unknown arguments are refused by name. Upstream: apis/config/validation/validation_pluginargs.go.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import pairwise
from typing import Any, cast

from apimachinery import meta, selectors
from apimachinery.api import TopologySpreadConstraint
from apimachinery.kinds.pod.placement import validate_node_term
from componentbase import features
from componentbase.flags import parse_duration
from scheduler.constraints import Spread, compile_node_selector, compile_preferences, compile_spread
from scheduler.framework import Plugin
from scheduler.plugins.balanced_allocation import BalancedAllocation
from scheduler.plugins.default_preemption import DefaultPreemption
from scheduler.plugins.dynamic_resources import DynamicResources
from scheduler.plugins.inter_pod_affinity import InterPodAffinity
from scheduler.plugins.node_affinity import NodeAffinity
from scheduler.plugins.resources_fit import (
    RequestedToCapacityRatio,
    ResourcesFit,
    Strategy,
    least_allocated,
    most_allocated,
)
from scheduler.plugins.topology_spread import SYSTEM_DEFAULTS, TopologySpread
from scheduler.plugins.volume_binding import MOST_FREE, VolumeBinding

API_VERSION = "kubescheduler.config.k8s.io/v1"

Args = Mapping[str, Any]


class ConfigError(ValueError):
    """The configuration is unusable. The text names the field; that of a plugin is relative to `args`."""


def _only(args: Args, where: str, *allowed: str) -> None:
    for name in args:
        if name not in allowed:
            raise ConfigError(f"{where}{name}: not supported by this scheduler")


def integer(args: Args, name: str, default: int, low: int, high: int = 2**31 - 1, where: str = "") -> int:
    value = default if args.get(name) is None else args[name]
    if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
        raise ConfigError(f"{where}{name}: must be an integer from {low} to {high}")
    return value


def _texts(args: Args, name: str, where: str = "") -> list[str]:
    value = args.get(name) or []
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise ConfigError(f"{where}{name}: must be a list of texts")
    return value


def _seconds(args: Args, name: str, least: float) -> float | None:
    if args.get(name) is None:
        return None
    try:
        seconds = parse_duration(str(args[name]))
    except ValueError as error:
        raise ConfigError(f"{name}: {error}") from None
    if seconds < least:
        raise ConfigError(f"{name}: must be at least {least:g}s")
    return seconds


def _resources(items: Any, where: str) -> tuple[tuple[str, int], ...]:
    out = []
    for index, item in enumerate(items):
        here = f"{where}[{index}]."
        _only(item, here, "name", "weight")
        if not item.get("name"):
            raise ConfigError(f"{here}name: required")
        out.append((item["name"], integer(item, "weight", 0, 0, 100, here) or 1))
    return tuple(out)


def _ratio(args: Args) -> RequestedToCapacityRatio:
    where = "scoringStrategy.requestedToCapacityRatio."
    _only(args, where, "shape")
    return _shape(args, where)


def _shape(args: Args, where: str = "") -> RequestedToCapacityRatio:
    points = []
    for index, point in enumerate(args.get("shape") or ()):
        here = f"{where}shape[{index}]."
        _only(point, here, "utilization", "score")
        utilization = integer(point, "utilization", 0, 0, 100, here)
        points.append((utilization, integer(point, "score", 0, 0, 10, here)))
    if not points or any(a[0] >= b[0] for a, b in pairwise(points)):
        raise ConfigError(f"{where}shape: needs points of rising utilization")
    return RequestedToCapacityRatio(tuple(points))


def _fit(args: Args) -> Plugin:
    _only(args, "", "ignoredResources", "ignoredResourceGroups", "scoringStrategy")
    wanted = args.get("scoringStrategy") or {}
    _only(wanted, "scoringStrategy.", "type", "resources", "requestedToCapacityRatio")
    kind = wanted.get("type", "LeastAllocated")
    strategies: dict[str, Callable[[], Strategy]] = {
        "LeastAllocated": lambda: least_allocated,
        "MostAllocated": lambda: most_allocated,
        "RequestedToCapacityRatio": lambda: _ratio(wanted.get("requestedToCapacityRatio") or {}),
    }
    if kind not in strategies:
        raise ConfigError(f"scoringStrategy.type: unknown strategy {kind!r}")
    if kind != "RequestedToCapacityRatio" and wanted.get("requestedToCapacityRatio") is not None:
        raise ConfigError(f"scoringStrategy.requestedToCapacityRatio: cannot be set with the type {kind}")
    for field in ("ignoredResources", "ignoredResourceGroups"):
        for index, name in enumerate(_texts(args, field)):
            for problem in meta.qualified_name(name):
                raise ConfigError(f"{field}[{index}]: {problem}")
            if field == "ignoredResourceGroups" and "/" in name:
                raise ConfigError(f"{field}[{index}]: a group is only the part of a name before the '/'")
    default = [{"name": "cpu"}, {"name": "memory"}]
    return ResourcesFit(
        strategies[kind](),
        _resources(wanted.get("resources") or default, "scoringStrategy.resources"),
        frozenset(args.get("ignoredResources") or ()),
        frozenset(args.get("ignoredResourceGroups") or ()),
    )


def _balanced(args: Args) -> Plugin:
    _only(args, "", "resources")
    items = args.get("resources") or [{"name": "cpu"}, {"name": "memory"}]
    names: list[str] = []
    for index, (name, weight) in enumerate(_resources(items, "resources")):
        if name in names:
            raise ConfigError(f"resources[{index}].name: {name!r} is repeated")
        if weight != 1:
            raise ConfigError(f"resources[{index}].weight: must be 1")
        names.append(name)
    return BalancedAllocation(tuple(names))


def _node_affinity(args: Args) -> Plugin:
    _only(args, "", "addedAffinity")
    hard, soft = (
        "requiredDuringSchedulingIgnoredDuringExecution",
        "preferredDuringSchedulingIgnoredDuringExecution",
    )
    added = args.get("addedAffinity") or {}
    _only(added, "addedAffinity.", hard, soft)
    required = added.get(hard) or {}
    _only(required, f"addedAffinity.{hard}.", "nodeSelectorTerms")
    for index, term in enumerate(required.get("nodeSelectorTerms") or ()):
        _check_node_term(term, f"addedAffinity.{hard}.nodeSelectorTerms[{index}]")
    for index, weighted in enumerate(added.get(soft) or ()):
        where = f"addedAffinity.{soft}[{index}]."
        _only(weighted, where, "weight", "preference")
        integer(weighted, "weight", 0, -(2**31), 2**31 - 1, where)
        _check_node_term(weighted.get("preference") or {}, f"{where}preference")
    return NodeAffinity(compile_node_selector(added.get(hard)), compile_preferences(added.get(soft)))


def _check_node_term(term: Args, where: str) -> None:
    """A malformed term matches no node, so every pod of the profile would stay pending."""
    _only(term, f"{where}.", "matchExpressions", "matchFields")
    for kind, requirements in term.items():
        for index, requirement in enumerate(requirements or ()):
            here = f"{where}.{kind}[{index}]."
            _only(requirement, here, "key", "operator", "values")
            values = _texts(requirement, "values", here)
            compares = requirement.get("operator") in ("Gt", "Lt")
            if compares and any(selectors.parse_integer(value) is None for value in values):
                raise ConfigError(f"{here}values: the operators Gt and Lt need an integer")
    for cause in validate_node_term(term, where, strict=True):
        raise ConfigError(f"{cause.field}: {cause.message}")


def _inter_pod_affinity(args: Args) -> Plugin:
    _only(args, "", "hardPodAffinityWeight", "ignorePreferredTermsOfExistingPods")
    if not isinstance(args.get("ignorePreferredTermsOfExistingPods"), bool | None):
        raise ConfigError("ignorePreferredTermsOfExistingPods: must be true or false")
    return InterPodAffinity(
        integer(args, "hardPodAffinityWeight", 1, 0, 100),
        ignore_preferred=bool(args.get("ignorePreferredTermsOfExistingPods")),
    )


def _topology_spread(args: Args) -> Plugin:
    _only(args, "", "defaultConstraints", "defaultingType")
    kind = args.get("defaultingType") or "System"
    given = args.get("defaultConstraints") or ()
    if kind == "System" and given:
        raise ConfigError("defaultConstraints: cannot be set with defaultingType System")
    if kind not in ("System", "List"):
        raise ConfigError(f"defaultingType: unknown type {kind!r}")
    if kind == "System":
        return TopologySpread(SYSTEM_DEFAULTS)
    pairs = [(item.get("topologyKey"), item.get("whenUnsatisfiable")) for item in given]
    for index, pair in enumerate(pairs):
        if pair in pairs[:index]:
            raise ConfigError(f"defaultConstraints[{index}]: topologyKey and whenUnsatisfiable are repeated")
    return TopologySpread(tuple(_default(item, i) for i, item in enumerate(given)), system=False)


def _default(item: Args, index: int) -> Spread:
    where = f"defaultConstraints[{index}]."
    policies = ("nodeAffinityPolicy", "nodeTaintsPolicy")
    _only(item, where, "maxSkew", "topologyKey", "whenUnsatisfiable", "minDomains", *policies)
    if not item.get("topologyKey"):
        raise ConfigError(f"{where}topologyKey: required")
    for problem in meta.qualified_name(item["topologyKey"]):
        raise ConfigError(f"{where}topologyKey: {problem}")
    mode = item.get("whenUnsatisfiable")
    if mode not in ("DoNotSchedule", "ScheduleAnyway"):
        raise ConfigError(f"{where}whenUnsatisfiable: unknown value {mode!r}")
    integer(item, "maxSkew", 0, 1, 2**31 - 1, where)
    integer(item, "minDomains", 1, 1, 2**31 - 1, where)
    return compile_spread(cast("TopologySpreadConstraint", item), {})


def _preemption(args: Args) -> Plugin:
    _only(args, "", "minCandidateNodesPercentage", "minCandidateNodesAbsolute")
    usual = DefaultPreemption()
    percentage = integer(args, "minCandidateNodesPercentage", usual.percentage, 0, 100)
    absolute = integer(args, "minCandidateNodesAbsolute", usual.absolute, 0, 2**31 - 1)
    if percentage == absolute == 0:
        raise ConfigError("minCandidateNodesPercentage: cannot be 0 if minCandidateNodesAbsolute is 0 too")
    return DefaultPreemption(percentage, absolute)


def _volume_binding(args: Args) -> Plugin:
    _only(args, "", "bindTimeoutSeconds", "shape")
    if args.get("shape") and not features.enabled("StorageCapacityScoring"):
        raise ConfigError("shape: needs the feature gate StorageCapacityScoring")
    curve = _shape(args) if args.get("shape") else MOST_FREE
    return VolumeBinding(float(integer(args, "bindTimeoutSeconds", 600, 0, 2**31 - 1)), curve)


def _dynamic_resources(args: Args) -> Plugin:
    # The second is for devices with `bindingConditions`, which are refused by name.
    _only(args, "", "filterTimeout", "bindingTimeout")
    _seconds(args, "bindingTimeout", least=1)
    seconds = _seconds(args, "filterTimeout", least=0)
    return DynamicResources() if seconds is None else DynamicResources(seconds)


MAKERS: Mapping[str, Callable[[Args], Plugin]] = {
    "NodeResourcesFit": _fit,
    "NodeResourcesBalancedAllocation": _balanced,
    "NodeAffinity": _node_affinity,
    "InterPodAffinity": _inter_pod_affinity,
    "PodTopologySpread": _topology_spread,
    "DefaultPreemption": _preemption,
    "VolumeBinding": _volume_binding,
    "DynamicResources": _dynamic_resources,
}


def make(name: str, args: Args) -> Plugin:
    """A plugin with these arguments; raises ConfigError."""
    if name not in MAKERS:
        raise ConfigError("this plugin takes no arguments")
    expected = {"apiVersion": API_VERSION, "kind": f"{name}Args"}
    for field, value in expected.items():
        if args.get(field, value) != value:
            raise ConfigError(f"{field}: must be {value}")
    return MAKERS[name]({key: value for key, value in args.items() if key not in expected})
