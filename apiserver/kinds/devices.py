"""Dynamic resource allocation (resource.k8s.io/v1): DeviceClasses, ResourceClaims,
their templates, and ResourceSlices.
This server stores and validates them. The scheduler allocates devices, and drivers publish the slices.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import orjson

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common, resourcenames
from apimachinery.kinds.common import column, dig, spec_of, status_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from componentbase.cel.devices import unusable

GROUP = "resource.k8s.io"
MODES = ("All", "ExactCount")
EFFECTS = ("NoExecute", "NoSchedule", "None")
MAX_REQUESTS, MAX_SUBREQUESTS, MAX_SELECTORS, MAX_CONFIGS, MAX_CONSTRAINTS = 32, 8, 32, 32, 32
MAX_DEVICES, MAX_ATTRIBUTES, MAX_CONSUMERS, MAX_RESULTS = 128, 32, 256, 32
MAX_DOMAIN, MAX_IDENTIFIER, MAX_POOL_NAME = 63, 32, 253
MAX_EXPRESSION, MAX_PARAMETERS = 10 * 1024, 10 * 1024
_IDENTIFIER_TEXT = (
    "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric "
    "characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for validation is "
    "'[A-Za-z_][A-Za-z0-9_]*')"
)
_REQUEST_TEXT = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
)
NODE_CHOICES = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")


# -- claims -------------------------------------------------------------------------------------------------


def _default_devices(spec: Object) -> None:
    for request in (spec.get("devices") or {}).get("requests") or ():
        wanted = [request.get("exactly"), *(request.get("firstAvailable") or ())]
        for each in (item for item in wanted if item is not None):
            if each.setdefault("allocationMode", "ExactCount") == "ExactCount":
                each.setdefault("count", 1)


def _default_claim(claim: Object) -> None:
    _default_devices(common.spec_for(claim))


def _default_template(template: Object) -> None:
    _default_devices(common.spec_for(template).setdefault("spec", {}))


def _devices(spec: Mapping[str, Any], path: str) -> Iterator[Cause]:
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or []
    if len(requests) > MAX_REQUESTS:
        yield field.too_many(f"{path}.requests", len(requests), MAX_REQUESTS)
    yield from _distinct(f"{path}.requests", [request.get("name") for request in requests])
    names = _request_names(spec)
    for at, request in enumerate(requests):
        where = f"{path}.requests[{at}]"
        yield from common.label(f"{where}.name", request.get("name") or "")
        yield from _request(request, where)
    for at, constraint in enumerate(devices.get("constraints") or ()):
        yield from _known(constraint, names, f"{path}.constraints[{at}].requests")
        yield from _attribute(constraint, f"{path}.constraints[{at}]")
    for at, config in enumerate(devices.get("config") or ()):
        yield from _known(config, names, f"{path}.config[{at}].requests")
        yield from _opaque(config.get("opaque"), f"{path}.config[{at}].opaque")
    for name, most in (("constraints", MAX_CONSTRAINTS), ("config", MAX_CONFIGS)):
        if len(devices.get(name) or ()) > most:
            yield field.too_many(f"{path}.{name}", len(devices[name]), most)


def _distinct(path: str, keys: Sequence[Any]) -> Iterator[Cause]:
    for at, key in enumerate(keys):
        if key in keys[:at]:
            yield field.duplicate(f"{path}[{at}]", key)


def _attribute(constraint: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """An attribute that the devices of some requests must share, or in which they must differ."""
    for name in ("matchAttribute", "distinctAttribute"):
        if constraint.get(name) is not None:
            yield from _qualified(constraint[name], f"{path}.{name}")
            return
    detail = 'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set'
    yield field.required(path, detail)


def _qualified(name: str, path: str, *, whole: bool = True) -> Iterator[Cause]:
    """Validate `domain/identifier`. Unless `whole`, the domain may be missing; then it is the driver's."""
    domain, slash, identifier = name.rpartition("/")
    if not name:
        yield field.required(path)
    elif whole and not slash:
        detail = "a fully qualified name must be a domain and a name separated by a slash"
        yield field.invalid(path, name, detail)
    if slash and not domain:
        yield field.required(path, "the domain must not be empty")
    elif domain:
        yield from common.subdomain(path, domain)
    if len(domain) > MAX_DOMAIN:
        yield field.too_long(path, MAX_DOMAIN)
    if slash and not identifier:
        yield field.required(path, "the name must not be empty")
    elif identifier and not re.fullmatch("[A-Za-z_][A-Za-z0-9_]*", identifier):
        yield field.invalid(path, identifier, _IDENTIFIER_TEXT)
    if len(identifier) > MAX_IDENTIFIER:
        yield field.too_long(path, MAX_IDENTIFIER)


def _known(given: Mapping[str, Any], names: set[Any], path: str) -> Iterator[Cause]:
    yield from _distinct(path, given.get("requests") or [])
    for at, name in enumerate(given.get("requests") or ()):
        if name not in names:
            yield field.invalid(f"{path}[{at}]", name, _REQUEST_TEXT)


def _request(request: Mapping[str, Any], path: str) -> Iterator[Cause]:
    exactly, first = request.get("exactly"), request.get("firstAvailable") or []
    if exactly is None and not first:
        yield field.required(path, "exactly one of `exactly` or `firstAvailable` is required")
    elif exactly is not None and first:
        detail = "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set"
        yield field.invalid(path, None, detail)
    elif exactly is not None:
        yield from _exactly(exactly, f"{path}.exactly")
    if len(first) > MAX_SUBREQUESTS:
        yield field.too_many(f"{path}.firstAvailable", len(first), MAX_SUBREQUESTS)
    yield from _distinct(f"{path}.firstAvailable", [sub.get("name") for sub in first])
    for at, sub in enumerate(first):
        yield from common.label(f"{path}.firstAvailable[{at}].name", sub.get("name") or "")
        yield from _exactly(sub, f"{path}.firstAvailable[{at}]")


def _exactly(wanted: Mapping[str, Any], path: str) -> Iterator[Cause]:
    if not wanted.get("deviceClassName"):
        yield field.required(f"{path}.deviceClassName")
    else:
        yield from common.subdomain(f"{path}.deviceClassName", wanted["deviceClassName"])
    mode, count = wanted.get("allocationMode"), wanted.get("count")
    yield from checks.supported(f"{path}.allocationMode", mode, MODES)
    if mode == "All" and count:
        detail = "must not be specified when allocationMode is 'All'"
        yield field.invalid(f"{path}.count", count, detail)
    if mode == "ExactCount" and (count or 0) <= 0:
        yield field.invalid(f"{path}.count", count, "must be greater than zero")
    yield from _selectors(wanted.get("selectors") or [], f"{path}.selectors")
    for at, toleration in enumerate(wanted.get("tolerations") or ()):
        yield from _toleration(toleration, f"{path}.tolerations[{at}]")


def _toleration(toleration: Mapping[str, Any], path: str) -> Iterator[Cause]:
    operator, value = toleration.get("operator"), toleration.get("value") or ""
    if key := toleration.get("key"):
        yield from common.qualified(f"{path}.key", key)
    yield from common.one_of(f"{path}.operator", operator, ("Equal", "Exists"))
    if operator == "Exists" and value:
        yield field.invalid(f"{path}.value", value, "must be empty for operator `Exists`")
    elif operator == "Equal":
        yield from checks.each(f"{path}.value", value, meta.label_value)
    if effect := toleration.get("effect"):
        yield from checks.supported(f"{path}.effect", effect, EFFECTS)


def _selectors(selectors: list[Object], path: str) -> Iterator[Cause]:
    if len(selectors) > MAX_SELECTORS:
        yield field.too_many(path, len(selectors), MAX_SELECTORS)
    for at, selector in enumerate(selectors):
        if selector.get("cel") is None:
            yield field.required(f"{path}[{at}].cel")
            continue
        text, where = selector["cel"].get("expression") or "", f"{path}[{at}].cel.expression"
        if len(text.encode()) > MAX_EXPRESSION:
            yield field.too_long(where, MAX_EXPRESSION)
        elif wrong := unusable(text):
            yield field.invalid(where, text, wrong)


def _opaque(opaque: Mapping[str, Any] | None, path: str) -> Iterator[Cause]:
    if opaque is None:
        yield field.required(path)
        return
    yield from _driver(opaque.get("driver", ""), f"{path}.driver")
    parameters = opaque.get("parameters")
    if parameters is None:
        yield field.required(f"{path}.parameters")
    elif not isinstance(parameters, dict):
        yield field.invalid(f"{path}.parameters", "<value omitted>", "must be a valid JSON object")
    elif len(orjson.dumps(parameters)) > MAX_PARAMETERS:
        yield field.too_long(f"{path}.parameters", MAX_PARAMETERS)


def _driver(name: str, path: str) -> Iterator[Cause]:
    if not name:
        yield field.required(path)
        return
    if len(name) > 63:
        yield field.too_long(path, 63)
    yield from common.subdomain(path, name)


def _validate_claim(claim: Object) -> Iterator[Cause]:
    yield from _devices(spec_of(claim), "spec.devices")


def _update_claim(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("spec", spec_of(new), spec_of(old))


def _update_claim_status(new: Object, old: Object) -> Iterator[Cause]:
    status, before = status_of(new), status_of(old)
    reserved = status.get("reservedFor") or []
    if len(reserved) > MAX_CONSUMERS:
        yield field.too_many("status.reservedFor", len(reserved), MAX_CONSUMERS)
    yield from _distinct("status.reservedFor", [consumer.get("uid") for consumer in reserved])
    for at, consumer in enumerate(reserved):
        for name in ("resource", "name", "uid"):
            if not consumer.get(name):
                yield field.required(f"status.reservedFor[{at}].{name}")
    if reserved and not status.get("allocation"):
        yield field.forbidden("status.reservedFor", "may not be specified when `allocated` is not set")
    elif o.is_terminating(new) and any(item not in (before.get("reservedFor") or ()) for item in reserved):
        detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"
        yield field.forbidden("status.reservedFor", detail)
    if before.get("allocation") and status.get("allocation"):
        yield from common.immutable("status.allocation", status["allocation"], before["allocation"])
    elif results := dig(status, "allocation", "devices", "results"):
        yield from _results(results, _request_names(spec_of(new)), "status.allocation.devices.results")


def _request_names(spec: Mapping[str, Any]) -> set[str]:
    requests = (spec.get("devices") or {}).get("requests") or ()
    names = {request.get("name") or "" for request in requests}
    return names | {
        f"{request.get('name')}/{sub.get('name')}"
        for request in requests
        for sub in request.get("firstAvailable") or ()
    }


def _results(results: Sequence[Mapping[str, Any]], names: set[str], path: str) -> Iterator[Cause]:
    """Validate the allocated devices, each with its request."""
    if len(results) > MAX_RESULTS:
        yield field.too_many(path, len(results), MAX_RESULTS)
    for at, result in enumerate(results):
        here, request = f"{path}[{at}]", result.get("request") or ""
        if request not in names:
            yield field.invalid(f"{here}.request", request, _REQUEST_TEXT)
        yield from _driver(result.get("driver") or "", f"{here}.driver")
        yield from _pool_name(result.get("pool") or "", f"{here}.pool")
        yield from common.label(f"{here}.device", result.get("device") or "")


def _pool_name(name: str, path: str) -> Iterator[Cause]:
    if not name:
        yield field.required(path)
        return
    if len(name) > MAX_POOL_NAME:
        yield field.too_long(path, MAX_POOL_NAME)
    for part in name.split("/"):
        yield from common.subdomain(path, part)


def _state(claim: Object) -> str:
    status = status_of(claim)
    states = [name for name, shown in (("deleted", o.is_terminating(claim)),) if shown]
    if not status.get("allocation"):
        return ",".join([*states, "pending"])
    states.append("allocated")
    return ",".join([*states, "reserved"] if status.get("reservedFor") else states)


def _validate_template(template: Object) -> Iterator[Cause]:
    yield from _devices(dig(template, "spec", "spec") or {}, "spec.spec.devices")


# -- classes and slices -------------------------------------------------------------------------------------


def _validate_class(kind: Object) -> Iterator[Cause]:
    spec = spec_of(kind)
    yield from _selectors(spec.get("selectors") or [], "spec.selectors")
    if len(spec.get("config") or ()) > MAX_CONFIGS:
        yield field.too_many("spec.config", len(spec["config"]), MAX_CONFIGS)
    for at, config in enumerate(spec.get("config") or ()):
        yield from _opaque(config.get("opaque"), f"spec.config[{at}].opaque")
    name = spec.get("extendedResourceName")
    if name is not None and not resourcenames.is_extended(name):
        yield field.invalid("spec.extendedResourceName", name, "must be a valid extended resource name")


def _validate_slice(resource: Object) -> Iterator[Cause]:
    spec = spec_of(resource)
    yield from _driver(spec.get("driver", ""), "spec.driver")
    pool = spec.get("pool") or {}
    yield from _pool_name(pool.get("name") or "", "spec.pool.name")
    if (pool.get("resourceSliceCount") or 0) <= 0:
        detail = "must be greater than zero"
        yield field.invalid("spec.pool.resourceSliceCount", pool.get("resourceSliceCount"), detail)
    yield from common.non_negative("spec.pool.generation", pool.get("generation"))
    chosen = [name for name in NODE_CHOICES if spec.get(name)]
    if len(chosen) != 1:
        detail = f"exactly one of {', '.join(f'`{name}`' for name in NODE_CHOICES)} is required"
        yield (
            field.invalid("spec", f"{{{', '.join(chosen)}}}", detail)
            if chosen
            else field.required("spec", detail)
        )
    devices = spec.get("devices") or []
    if len(devices) > MAX_DEVICES:
        yield field.too_many("spec.devices", len(devices), MAX_DEVICES)
    yield from common.unique("spec.devices", "name", devices)
    for at, device in enumerate(devices):
        yield from _device(device, f"spec.devices[{at}]")


def _device(device: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from common.label(f"{path}.name", device.get("name") or "")
    attributes, capacity = device.get("attributes") or {}, device.get("capacity") or {}
    if len(attributes) + len(capacity) > MAX_ATTRIBUTES:
        detail = f"the total number of attributes and capacities must not exceed {MAX_ATTRIBUTES}"
        yield field.invalid(path, len(attributes) + len(capacity), detail)
    for part in ("attributes", "capacity"):
        for name in device.get(part) or {}:
            yield from _qualified(name, f"{path}.{part}[{name}]", whole=False)
    for name, value in attributes.items():
        if len([kind for kind in ("bool", "int", "string", "version") if value.get(kind) is not None]) != 1:
            yield field.required(f"{path}.attributes[{name}]", "exactly one value must be specified")
    for at, taint in enumerate(device.get("taints") or ()):
        for problem in meta.qualified_name(taint.get("key", "")):
            yield field.invalid(f"{path}.taints[{at}].key", taint.get("key", ""), problem)
        yield from common.one_of(f"{path}.taints[{at}].effect", taint.get("effect"), EFFECTS)


def _update_slice(new: Object, old: Object) -> Iterator[Cause]:
    yield from _validate_slice(new)
    for name in ("driver", "nodeName", "nodeSelector", "allNodes"):
        yield from common.immutable(f"spec.{name}", spec_of(new).get(name), spec_of(old).get(name))
    pool, before = spec_of(new).get("pool") or {}, spec_of(old).get("pool") or {}
    yield from common.immutable("spec.pool.name", pool.get("name"), before.get("name"))


SLICE_FIELDS = ("spec.nodeName", "spec.driver")

KINDS = (
    Kind(
        group=GROUP,
        version="v1",
        kind="DeviceClass",
        resource="deviceclasses",
        namespaced=False,
        columns=(common.NAME, common.AGE),
        strategy=Strategy(validate=_validate_class, validate_update=common.revalidate(_validate_class)),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ResourceClaim",
        resource="resourceclaims",
        namespaced=True,
        subresources=("status",),
        columns=(common.NAME, column("State", _state), common.AGE),
        strategy=Strategy(
            default=_default_claim,
            prepare_create=common.drop_status,
            prepare_update=common.keep_status,
            validate=_validate_claim,
            validate_update=_update_claim,
            status_prepare_update=common.keep_spec,
            status_validate_update=_update_claim_status,
            has_generation=False,
        ),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ResourceClaimTemplate",
        resource="resourceclaimtemplates",
        namespaced=True,
        columns=(common.NAME, common.AGE),
        strategy=Strategy(
            default=_default_template,
            validate=_validate_template,
            validate_update=_update_claim,
            has_generation=False,
        ),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ResourceSlice",
        resource="resourceslices",
        namespaced=False,
        columns=(
            common.NAME,
            column("Node", common.text("spec", "nodeName")),
            column("Driver", common.text("spec", "driver")),
            column("Pool", common.text("spec", "pool", "name")),
            common.AGE,
        ),
        strategy=Strategy(
            validate=_validate_slice,
            validate_update=_update_slice,
            fields=common.status_fields(*SLICE_FIELDS),
        ),
        selectable_fields=SLICE_FIELDS,
    ),
)
