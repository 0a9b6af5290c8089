"""Validation of ResourceSlices, in which drivers publish their devices."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import dig, spec_of
from apimachinery.kinds.pod.placement import validate_node_selector
from apimachinery.objects import Object
from apiserver.kinds.devices import parts, sharing
from componentbase.cel.kubernetes import SEMVER_PATTERN

MAX_DEVICES, MAX_DEVICES_WITH_TAINTS_OR_COUNTERS = 128, 64
MAX_ATTRIBUTES, MAX_VALUE, MAX_TAINTS = 32, 64, 16
_NODES_OF_DEVICE = ("nodeName", "nodeSelector", "allNodes")
_NODES_OF_SLICE = (*_NODES_OF_DEVICE, "perDeviceNodeSelection")
_PER_DEVICE = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec"


def stamp_taints(new: Object, _old: Object | None, now: str) -> None:
    for device in spec_of(new).get("devices") or ():
        for taint in device.get("taints") or ():
            taint.setdefault("timeAdded", now)


def validate(resource: Object) -> Iterator[Cause]:
    spec = spec_of(resource)
    yield from parts.driver_name(spec.get("driver", ""), "spec.driver")
    pool = spec.get("pool") or {}
    yield from parts.pool_name(pool.get("name") or "", "spec.pool.name")
    if (pool.get("resourceSliceCount") or 0) <= 0:
        detail = "must be greater than zero"
        yield field.invalid("spec.pool.resourceSliceCount", pool.get("resourceSliceCount"), detail)
    yield from common.non_negative("spec.pool.generation", pool.get("generation"))
    yield from _nodes(spec, _NODES_OF_SLICE, "spec")
    terms = dig(spec, "nodeSelector", "nodeSelectorTerms") or []
    if spec.get("nodeSelector") is not None and len(terms) != 1:
        # The scheduler joins the selectors of several slices, which works only for single terms.
        detail = "must have exactly one node selector term"
        yield field.invalid("spec.nodeSelector.nodeSelectorTerms", terms, detail)
    yield from _devices(spec)
    yield from sharing.validate_counter_sets(spec.get("sharedCounters") or (), "spec.sharedCounters")


def revalidate(new: Object, old: Object) -> Iterator[Cause]:
    """A capacity that has not changed stays valid, even if the rules have become stricter."""
    before = {device.get("name"): device.get("capacity") for device in spec_of(old).get("devices") or ()}
    unchanged = tuple(
        f"spec.devices[{at}].capacity["
        for at, device in enumerate(spec_of(new).get("devices") or ())
        if before.get(device.get("name")) == device.get("capacity")
    )
    return (cause for cause in validate(new) if not cause.field.startswith(unchanged))


def validate_update(new: Object, old: Object) -> Iterator[Cause]:
    """A driver may change `nodeSelector` and `allNodes`, as when more nodes reach its devices."""
    for path in ("spec.pool.name", "spec.driver", "spec.nodeName"):
        yield from common.immutable(path, dig(new, *path.split(".")), dig(old, *path.split(".")))


def _nodes(owner: Mapping[str, Any], choices: Sequence[str], path: str) -> Iterator[Cause]:
    """Exactly one of these fields says which nodes reach the devices."""
    chosen = []
    for name in choices:
        value = owner.get(name)
        if value in ("", False):
            wanted = "true" if value is False else "a non-empty string"
            yield field.invalid(f"{path}.{name}", value, f"must be either unset or set to {wanted}")
        elif value is not None:
            chosen.append(name)
    if "nodeName" in chosen:
        yield from common.subdomain(f"{path}.nodeName", owner["nodeName"])
    if "nodeSelector" in chosen:
        yield from validate_node_selector(owner["nodeSelector"], f"{path}.nodeSelector")
    detail = f"exactly one of {_quoted(choices)} is required"
    if not chosen:
        yield field.required(path, detail)
    elif len(chosen) > 1:
        yield field.invalid(path, f"{{{_quoted(chosen)}}}", f"{detail}, but multiple fields are set")


def _quoted(names: Sequence[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _devices(spec: Mapping[str, Any]) -> Iterator[Cause]:
    devices = spec.get("devices") or []
    if devices and spec.get("sharedCounters"):
        yield field.invalid("spec", "", "only one of `sharedCounters` or `devices` is allowed")
    is_large = any(device.get("taints") or device.get("consumesCounters") for device in devices)
    limit = MAX_DEVICES_WITH_TAINTS_OR_COUNTERS if is_large else MAX_DEVICES
    yield from parts.at_most("spec.devices", devices, limit)
    yield from field.duplicates("spec.devices", [device.get("name") for device in devices])
    for at, device in enumerate(devices):
        here = f"spec.devices[{at}]"
        yield from _device(device, here)
        yield from sharing.validate_device(device, here)
        yield from parts.binding_conditions(device, here)
        if spec.get("perDeviceNodeSelection"):
            yield from _nodes(device, _NODES_OF_DEVICE, here)
        elif any(device.get(name) is not None for name in _NODES_OF_DEVICE):
            detail = f"`nodeName`, `nodeSelector` and `allNodes` can only be set if {_PER_DEVICE}"
            yield field.invalid(here, None, detail)


def _device(device: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from common.label(f"{path}.name", device.get("name") or "")
    attributes, capacity = device.get("attributes") or {}, device.get("capacity") or {}
    if len(attributes) + len(capacity) > MAX_ATTRIBUTES:
        detail = f"the total number of attributes and capacities must not exceed {MAX_ATTRIBUTES}"
        yield field.invalid(path, len(attributes) + len(capacity), detail)
    for part in ("attributes", "capacity"):
        for name in device.get(part) or {}:
            yield from parts.attribute_name(name, f"{path}.{part}[{name}]", whole=False)
    for name, value in attributes.items():
        yield from _attribute(value, f"{path}.attributes[{name}]")
    taints = device.get("taints") or []
    yield from parts.at_most(f"{path}.taints", taints, MAX_TAINTS)
    for at, taint in enumerate(taints):
        yield from parts.taint(taint, f"{path}.taints[{at}]")


def _attribute(value: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """A malformed version would make every selector fail on this device."""
    given = [kind for kind in ("bool", "int", "string", "version") if value.get(kind) is not None]
    if len(given) != 1:
        yield field.invalid(path, value or "", "exactly one value must be specified")
    for kind in ("string", "version"):
        if kind in given and len(value[kind].encode()) > MAX_VALUE:
            yield field.too_long(f"{path}.{kind}", MAX_VALUE)
            return
    if "version" in given and not SEMVER_PATTERN.fullmatch(value["version"]):
        detail = "must be a string compatible with semver.org spec 2.0.0"
        yield field.invalid(f"{path}.version", value["version"], detail)


def warnings(new: Object, _old: Object | None) -> Iterator[str]:
    driver = spec_of(new).get("driver", "")
    if driver != driver.lower():
        detail = f"{field.quote(driver)} contains uppercase characters"
        yield f"spec.driver: driver names should be lowercase; {detail}"
