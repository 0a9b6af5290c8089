"""Validation of the names, lists and settings that several kinds of this group have."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sized
from typing import Any

import orjson

from apimachinery import field, meta
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod import volumes

EFFECTS = ("NoExecute", "NoSchedule", "None")
MAX_IDENTIFIER, MAX_POOL_NAME = 32, 253
MAX_BINDING_CONDITIONS, MAX_REQUESTS = 4, 32
MAX_JSON = 10 * 1024
_IDENTIFIER_TEXT = (
    "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric "
    "characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for validation is "
    "'[A-Za-z_][A-Za-z0-9_]*')"
)
UNKNOWN_REQUEST = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
)


def at_most(path: str, items: Sized, limit: int) -> Iterator[Cause]:
    if len(items) > limit:
        yield field.too_many(path, len(items), limit)


def attribute_name(name: str, path: str, *, whole: bool = True) -> Iterator[Cause]:
    """Validate `domain/identifier`. Unless `whole`, the domain may be missing; then it is the driver's."""
    domain, slash, identifier = name.rpartition("/")
    if not name:
        yield field.required(path)
    elif whole and not slash:
        detail = "a fully qualified name must be a domain and a name separated by a slash"
        yield field.invalid(path, name, detail)
    if slash and not domain:
        yield field.invalid(path, "", "the domain must not be empty")
    elif domain:
        yield from driver_name(domain, path)
    if slash and not identifier:
        yield field.invalid(path, "", "the name must not be empty")
    elif identifier and not re.fullmatch("[A-Za-z_][A-Za-z0-9_]*", identifier):
        yield field.invalid(path, identifier, _IDENTIFIER_TEXT)
    if len(identifier) > MAX_IDENTIFIER:
        yield field.too_long(path, MAX_IDENTIFIER)


def driver_name(name: str, path: str) -> Iterator[Cause]:
    """The rule is that for CSI drivers, which allows upper case."""
    yield from volumes.driver_name(name, path)


def pool_name(name: str, path: str) -> Iterator[Cause]:
    if not name:
        yield field.required(path)
        return
    if len(name) > MAX_POOL_NAME:
        yield field.too_long(path, MAX_POOL_NAME)
    for part in name.split("/"):
        yield from common.subdomain(path, part)


def taint(given: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from common.qualified(f"{path}.key", given.get("key", ""))
    yield from checks.each(f"{path}.value", given.get("value", ""), meta.label_value)
    yield from common.one_of(f"{path}.effect", given.get("effect"), EFFECTS)


def tolerations(owner: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """The tolerations of a request, or their copy in an allocation."""
    for at, toleration in enumerate(owner.get("tolerations") or ()):
        here = f"{path}.tolerations[{at}]"
        operator, value = toleration.get("operator"), toleration.get("value") or ""
        if key := toleration.get("key"):
            yield from common.qualified(f"{here}.key", key)
        yield from common.one_of(f"{here}.operator", operator, ("Equal", "Exists"))
        if operator == "Exists" and value:
            yield field.invalid(f"{here}.value", value, "must be empty for operator `Exists`")
        elif operator == "Equal":
            yield from checks.each(f"{here}.value", value, meta.label_value)
        if effect := toleration.get("effect"):
            yield from checks.supported(f"{here}.effect", effect, EFFECTS)


def binding_conditions(device: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """The conditions that a pod waits for before it is bound, and those that end the wait with a failure."""
    names = ("bindingConditions", "bindingFailureConditions")
    for name, other in (names, names[::-1]):
        conditions = device.get(name) or []
        if device.get(other) and not conditions:
            yield field.invalid(f"{path}.{name}", None, f"{name} are required to use {other}")
        yield from at_most(f"{path}.{name}", conditions, MAX_BINDING_CONDITIONS)
        yield from field.duplicates(f"{path}.{name}", conditions)
        for at, condition in enumerate(conditions):
            yield from common.qualified(f"{path}.{name}[{at}]", condition)
    awaited = set(device.get("bindingConditions") or ())
    for at, condition in enumerate(device.get("bindingFailureConditions") or ()):
        if condition in awaited:
            detail = "must not be one of the bindingConditions"
            yield field.invalid(f"{path}.bindingFailureConditions[{at}]", condition, detail)


def request_names(spec: Mapping[str, Any]) -> set[str]:
    requests = (spec.get("devices") or {}).get("requests") or ()
    names = {request.get("name") or "" for request in requests}
    return names | {
        f"{request.get('name')}/{sub.get('name')}"
        for request in requests
        for sub in request.get("firstAvailable") or ()
    }


def known_requests(given: Mapping[str, Any], names: set[Any], path: str) -> Iterator[Cause]:
    yield from at_most(path, given.get("requests") or [], MAX_REQUESTS)
    yield from field.duplicates(path, given.get("requests") or [])
    for at, name in enumerate(given.get("requests") or ()):
        if name not in names:
            yield field.invalid(f"{path}[{at}]", name, UNKNOWN_REQUEST)


def opaque_config(opaque: Mapping[str, Any] | None, path: str) -> Iterator[Cause]:
    if opaque is None:
        yield field.required(path)
        return
    yield from driver_name(opaque.get("driver", ""), f"{path}.driver")
    yield from json_object(opaque.get("parameters"), f"{path}.parameters")


def json_object(value: Any, path: str) -> Iterator[Cause]:
    """Data that only a driver understands."""
    if value is None:
        yield field.required(path)
    elif not isinstance(value, dict):
        yield field.invalid(path, "<value omitted>", "must be a valid JSON object")
    elif len(orjson.dumps(value)) > MAX_JSON:
        yield field.too_long(path, MAX_JSON)
