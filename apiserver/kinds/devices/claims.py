"""Defaults and validation of what users ask for: ResourceClaims, their templates, and DeviceClasses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common, resourcenames
from apimachinery.kinds.claimrules import validate_template_metadata
from apimachinery.kinds.common import dig, spec_of
from apimachinery.objects import Object
from apiserver.kinds.devices import parts
from componentbase.cel.devices import unusable

MODES = ("All", "ExactCount")
MAX_SUBREQUESTS, MAX_SELECTORS, MAX_CONFIGS, MAX_CONSTRAINTS = 8, 32, 32, 32
MAX_EXPRESSION = 10 * 1024


def _default_devices(spec: Object) -> None:
    for request in (spec.get("devices") or {}).get("requests") or ():
        wanted = [request.get("exactly"), *(request.get("firstAvailable") or ())]
        for each in (item for item in wanted if item is not None):
            if each.setdefault("allocationMode", "ExactCount") == "ExactCount":
                each.setdefault("count", 1)
            for toleration in each.get("tolerations") or ():
                toleration.setdefault("operator", "Equal")


def default_claim(claim: Object) -> None:
    _default_devices(common.spec_for(claim))
    for result in dig(claim, "status", "allocation", "devices", "results") or ():
        for toleration in result.get("tolerations") or ():
            toleration.setdefault("operator", "Equal")


def default_template(template: Object) -> None:
    _default_devices(common.spec_for(template).setdefault("spec", {}))


def validate_claim(claim: Object) -> Iterator[Cause]:
    yield from _devices(spec_of(claim), "spec.devices")


def validate_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("spec", spec_of(new), spec_of(old))


def validate_template(template: Object) -> Iterator[Cause]:
    yield from validate_template_metadata(dig(template, "spec", "metadata") or {}, "spec.metadata")
    yield from _devices(dig(template, "spec", "spec") or {}, "spec.spec.devices")


def validate_class(kind: Object) -> Iterator[Cause]:
    spec = spec_of(kind)
    yield from _selectors(spec.get("selectors") or [], "spec.selectors")
    yield from parts.at_most("spec.config", spec.get("config") or (), MAX_CONFIGS)
    for at, config in enumerate(spec.get("config") or ()):
        yield from parts.opaque_config(config.get("opaque"), f"spec.config[{at}].opaque")
    name = spec.get("extendedResourceName")
    if name is not None and not resourcenames.is_extended(name):
        yield field.invalid("spec.extendedResourceName", name, "must be a valid extended resource name")


def _devices(spec: Mapping[str, Any], path: str) -> Iterator[Cause]:
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or []
    yield from parts.at_most(f"{path}.requests", requests, parts.MAX_REQUESTS)
    yield from field.duplicates(f"{path}.requests", [request.get("name") for request in requests])
    names = parts.request_names(spec)
    for at, request in enumerate(requests):
        where = f"{path}.requests[{at}]"
        yield from common.label(f"{where}.name", request.get("name") or "")
        yield from _request(request, where)
    for at, constraint in enumerate(devices.get("constraints") or ()):
        yield from parts.known_requests(constraint, names, f"{path}.constraints[{at}].requests")
        yield from _attribute(constraint, f"{path}.constraints[{at}]")
    for at, config in enumerate(devices.get("config") or ()):
        yield from parts.known_requests(config, names, f"{path}.config[{at}].requests")
        yield from parts.opaque_config(config.get("opaque"), f"{path}.config[{at}].opaque")
    yield from parts.at_most(f"{path}.constraints", devices.get("constraints") or (), MAX_CONSTRAINTS)
    yield from parts.at_most(f"{path}.config", devices.get("config") or (), MAX_CONFIGS)


def _attribute(constraint: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """An attribute that the devices of some requests must share, or in which they must differ."""
    for name in ("matchAttribute", "distinctAttribute"):
        if constraint.get(name) is not None:
            yield from parts.attribute_name(constraint[name], f"{path}.{name}")
            return
    detail = 'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set'
    yield field.required(path, detail)


def _request(request: Mapping[str, Any], path: str) -> Iterator[Cause]:
    exactly, first = request.get("exactly"), request.get("firstAvailable") or []
    if exactly is None and not first:
        yield field.required(path, "exactly one of `exactly` or `firstAvailable` is required")
    elif exactly is not None and first:
        detail = "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set"
        yield field.invalid(path, None, detail)
    elif exactly is not None:
        yield from _exactly(exactly, f"{path}.exactly")
    yield from parts.at_most(f"{path}.firstAvailable", first, MAX_SUBREQUESTS)
    yield from field.duplicates(f"{path}.firstAvailable", [sub.get("name") for sub in first])
    for at, sub in enumerate(first):
        yield from common.label(f"{path}.firstAvailable[{at}].name", sub.get("name") or "")
        yield from _exactly(sub, f"{path}.firstAvailable[{at}]")


def _exactly(wanted: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from common.required(f"{path}.deviceClassName", wanted.get("deviceClassName"), common.subdomain)
    mode, count = wanted.get("allocationMode"), wanted.get("count")
    yield from checks.supported(f"{path}.allocationMode", mode, MODES)
    if mode == "All" and count:
        detail = "must not be specified when allocationMode is 'All'"
        yield field.invalid(f"{path}.count", count, detail)
    if mode == "ExactCount" and (count or 0) <= 0:
        yield field.invalid(f"{path}.count", count, "must be greater than zero")
    yield from _selectors(wanted.get("selectors") or [], f"{path}.selectors")
    yield from parts.tolerations(wanted, path)


def _selectors(selectors: list[Object], path: str) -> Iterator[Cause]:
    yield from parts.at_most(path, selectors, MAX_SELECTORS)
    for at, selector in enumerate(selectors):
        if selector.get("cel") is None:
            yield field.required(f"{path}[{at}].cel")
            continue
        text, where = selector["cel"].get("expression") or "", f"{path}[{at}].cel.expression"
        if len(text.encode()) > MAX_EXPRESSION:
            yield field.too_long(where, MAX_EXPRESSION)
        elif wrong := unusable(text):
            yield field.invalid(where, text, wrong)
