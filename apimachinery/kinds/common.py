"""Shared parts of the entries: access to specs, columns, and the usual steps of a strategy."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field, meta, quantity, selectors
from apimachinery.errors import Cause
from apimachinery.objects import Object, dig
from apimachinery.objects import spec as spec_of
from apimachinery.objects import status as status_of
from apimachinery.scheme import Column, OfKind
from apimachinery.selectors import scalar
from apimachinery.table import AGE, NAME, NONE, UNKNOWN, Since, labels_text

__all__ = ["AGE", "NAME", "NONE", "UNKNOWN", "Since", "dig", "labels_text", "spec_of", "status_of"]

ALL = ("all",)
USER_METADATA = ("labels", "annotations", "finalizers", "ownerReferences", "deletionTimestamp")
"""The metadata that the stricter subresources cannot change. Upstream: `ResetObjectMetaForStatus`."""


def spec_for(obj: Object) -> Object:
    """The spec, which is created if it is missing. For defaulting."""
    spec: Object = obj.setdefault("spec", {})
    return spec


def column(name: str, cell: Callable[[OfKind], Any], type: str = "string", *, wide: bool = False) -> Column:
    return Column(name, cell, type=type, priority=1 if wide else 0)


def number(*path: str) -> Callable[[Object], int]:
    """A cell with the integer at a path; 0 if it is missing."""

    def cell(obj: Object) -> int:
        return int(dig(obj, *path) or 0)

    return cell


def text(*path: str, absent: str = "") -> Callable[[Object], str]:
    def cell(obj: Object) -> str:
        value = dig(obj, *path)
        return str(value) if value not in (None, "") else absent

    return cell


def selector_text(selector: Mapping[str, Any] | None) -> str:
    """A LabelSelector in the format of kubectl."""
    if selector is None:
        return NONE
    return selectors.format_label_selector(selector) or NONE


def load_balancer_addresses(obj: Mapping[str, Any]) -> list[str]:
    """Those in the status of a Service or Ingress, sorted and each once."""
    entries = dig(obj, "status", "loadBalancer", "ingress") or ()
    return sorted({entry.get("ip") or entry.get("hostname", "") for entry in entries} - {""})


def containers_cell(*path: str) -> Callable[[Object], str]:
    """A cell with the names of the containers in the pod spec at a path."""
    return lambda obj: ",".join(item.get("name", "") for item in dig(obj, *path, "containers") or ())


def images_cell(*path: str) -> Callable[[Object], str]:
    return lambda obj: ",".join(item.get("image", "") for item in dig(obj, *path, "containers") or ())


TEMPLATE = ("spec", "template", "spec")
CONTAINERS = column("Containers", containers_cell(*TEMPLATE), wide=True)
IMAGES = column("Images", images_cell(*TEMPLATE), wide=True)
SELECTOR = column("Selector", lambda obj: selector_text(spec_of(obj).get("selector")), wide=True)


# -- steps of a strategy ------------------------------------------------------------------------------------


def drop_status(obj: Object) -> None:
    """A create cannot set the status."""
    obj["status"] = {}


def restore(new: Object, old: Mapping[str, Any], name: str) -> None:
    if name in old:
        new[name] = old[name]
    else:
        new.pop(name, None)


def revalidate(rule: Callable[[Object], Iterable[Cause]]) -> Callable[[Object, Object], Iterable[Cause]]:
    """Apply the rules for a create to an update."""
    return lambda new, _old: rule(new)


def status_fields(*paths: str) -> Callable[[Object], Mapping[str, str]]:
    """The selectable fields at these dotted paths. They may be in the spec too."""
    split = [(path, path.split(".")) for path in paths]

    def fields(obj: Object) -> Mapping[str, str]:
        return {path: scalar(dig(obj, *parts)) for path, parts in split}

    return fields


# -- rules --------------------------------------------------------------------------------------------------


def immutable(path: str, new: Any, old: Any) -> Iterator[Cause]:
    if new != old:
        yield field.immutable(path, new)


def required(path: str, value: Any, rule: Callable[[str, Any], Iterable[Cause]]) -> Iterable[Cause]:
    """Validate a value that cannot be empty, with a rule such as `label`."""
    return rule(path, value) if value else [field.required(path)]


def one_of(path: str, value: Any, allowed: Iterable[str]) -> Iterator[Cause]:
    """Validate a required string that must be one of the allowed values."""
    if not value:
        yield field.required(path)
    elif value not in allowed:
        yield field.not_supported(path, value, allowed)


def non_negative(path: str, value: int | None) -> Iterator[Cause]:
    if value is not None and value < 0:
        yield field.invalid(path, value, "must be greater than or equal to 0")


def subdomain(path: str, value: str) -> Iterator[Cause]:
    for problem in meta.dns1123_subdomain(value):
        yield field.invalid(path, value, problem)


def label(path: str, value: str) -> Iterator[Cause]:
    for problem in meta.dns1123_label(value):
        yield field.invalid(path, value, problem)


def path_segment(path: str, value: str) -> Iterator[Cause]:
    """A name that can be one segment of a URL."""
    for problem in meta.path_segment(value):
        yield field.invalid(path, value, problem)


def qualified(path: str, value: str) -> Iterator[Cause]:
    """Validate a name in the format of label keys, `[domain/]name`."""
    for problem in meta.qualified_name(value):
        yield field.invalid(path, value, problem)


def domain_path(path: str, value: str) -> Iterator[Cause]:
    """Validate a domain with a path, such as `example.com/some/path`."""
    host, slash, rest = value.partition("/")
    if not value:
        yield field.required(path)
    elif not slash or not host or not rest:
        yield field.invalid(path, value, 'must be a domain-prefixed path (such as "acme.io/foo")')
    else:
        yield from subdomain(path, host)
        if not re.fullmatch(_HTTP_PATH, rest):
            yield field.invalid(path, rest, _HTTP_PATH_TEXT)


_HTTP_PATH = r"[A-Za-z0-9/\-._~%!$&'()*+,;=:]+"
_HTTP_PATH_TEXT = f"Invalid path (regex used for validation is '{_HTTP_PATH}')"


def amount(path: str, value: str) -> Iterator[Cause]:
    """A quantity that is not negative."""
    if quantity.parse(value) < quantity.ZERO:
        yield field.invalid(path, quantity.canonical(value), "must be greater than or equal to 0")


def port_number(path: str, value: int) -> Iterator[Cause]:
    if not 1 <= value <= 65535:
        yield field.invalid(path, value, "must be between 1 and 65535, inclusive")


def unique(path: str, key: str, items: Iterable[Mapping[str, Any]]) -> Iterator[Cause]:
    """The values under `key` must be different."""
    seen: set[Any] = set()
    for at, item in enumerate(items):
        value = item.get(key)
        if value in seen:
            yield field.duplicate(f"{path}[{at}].{key}", value)
        seen.add(value)


_PERCENT = "%"
_PERCENTAGE = re.compile("[0-9]+%")


def int_or_percent(path: str, value: int | str) -> Iterator[Cause]:
    """A number or percentage that is not negative."""
    if isinstance(value, int):
        yield from non_negative(path, value)
    elif not _PERCENTAGE.fullmatch(value):
        yield field.invalid(
            path,
            value,
            "a valid percent string must be a numeric string followed by an ending '%' "
            "(e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')",
        )


def at_most_whole(path: str, value: int | str) -> Iterator[Cause]:
    if isinstance(value, str) and _PERCENTAGE.fullmatch(value) and float(value[:-1]) > 100:
        yield field.invalid(path, value, "must not be greater than 100%")


def is_zero(value: int | str | None) -> bool:
    """True if a number or percentage is zero or unset."""
    return value in (None, 0) or (isinstance(value, str) and value.rstrip(_PERCENT).strip("0") == "")
