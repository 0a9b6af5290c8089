"""Validates Kubernetes' schema extensions: embedded resources, and lists of type set or map. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import orjson

from apimachinery import field, meta
from apimachinery.errors import Cause, StatusError
from apimachinery.objects import Object
from apimachinery.schema.decode import META, decode
from apiserver.extensions.structural import EMBEDDED, Schema

# -- embedded resources -------------------------------------------------------------------------------------


def resources(value: Any, schema: Schema, path: str = "", *, is_root: bool = False) -> Iterator[Cause]:
    """The problems with apiVersion, kind and metadata of embedded resources.

    With `is_root`, the value itself is a resource.
    """
    for resource, where in find(value, schema, path, is_root=is_root):
        yield from _resource(resource, where)


def find(
    value: Any, schema: Schema, path: str = "", *, is_root: bool = False
) -> Iterator[tuple[Object, str]]:
    """The embedded resources in a value, each with its path."""
    if isinstance(value, list):
        for at, item in enumerate(value):
            yield from find(item, schema.get("items") or {}, f"{path}[{at}]")
    if not isinstance(value, dict):
        return
    if is_root or schema.get(EMBEDDED):
        yield value, path
    properties, rest = schema.get("properties") or {}, schema.get("additionalProperties")
    for name, item in value.items():
        if name in properties:
            yield from find(item, properties[name], _child(path, name))
        elif isinstance(rest, Mapping):
            yield from find(item, rest, f"{path}[{name}]")


def _child(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


def _resource(value: Object, path: str) -> Iterator[Cause]:
    for name in ("apiVersion", "kind"):
        where = _child(path, name)
        if name not in value:
            yield field.required(where)
        elif not isinstance(value[name], str):
            yield field.invalid(where, value[name], "must be a string")
        elif not value[name]:
            yield field.invalid(where, "", "must not be empty")
        elif name == "apiVersion" and value[name].count("/") > 1:
            yield field.invalid(where, value[name], f"unexpected GroupVersion string: {value[name]}")
        elif name == "kind" and (problems := meta.dns1035_label(value[name].lower())):
            why = f"may have mixed case, but should otherwise match: {','.join(problems)}"
            yield field.invalid(where, value[name], why)
    if "metadata" in value:
        yield from _metadata(value["metadata"], _child(path, "metadata"))


def _metadata(given: Any, path: str) -> Iterator[Cause]:
    try:
        known, _ = decode(META, given, strict="Ignore")
    except StatusError as error:
        yield field.invalid(path, given, error.message.partition(": ")[2])
        return
    for problem in meta.path_segment(known.get("name") or "fakename"):
        yield field.invalid(f"{path}.name", known["name"], problem)
    for problem in meta.dns1123_label(known["namespace"]) if known.get("namespace") else ():
        yield field.invalid(f"{path}.namespace", known["namespace"], problem)
    yield from meta.validate_labels(known.get("labels") or {}, f"{path}.labels")
    yield from meta.validate_annotations(known.get("annotations") or {}, f"{path}.annotations")
    yield from meta.validate_finalizers(known.get("finalizers") or (), f"{path}.finalizers")
    yield from meta.validate_owner_references(known.get("ownerReferences") or (), f"{path}.ownerReferences")


# -- lists of type set or map -------------------------------------------------------------------------------


def repeated(value: Any, schema: Schema, path: str = "") -> Iterator[Cause]:
    """The duplicate items in lists of type set or map."""
    if isinstance(value, list):
        yield from _repeated(value, schema, path)
        for at, item in enumerate(value):
            yield from repeated(item, schema.get("items") or {}, f"{path}[{at}]")
    elif isinstance(value, dict):
        properties, rest = schema.get("properties") or {}, schema.get("additionalProperties")
        for name, item in value.items():
            if name in properties:
                yield from repeated(item, properties[name], _child(path, name))
            elif isinstance(rest, Mapping):
                yield from repeated(item, rest, f"{path}[{name}]")


def _repeated(value: list[Any], schema: Schema, path: str) -> Iterator[Cause]:
    kind, keys = schema.get("x-kubernetes-list-type"), schema.get("x-kubernetes-list-map-keys") or ()
    if kind not in ("map", "set"):
        return
    if kind == "map":
        for at, item in enumerate(value):
            if item is not None and not isinstance(item, dict):
                yield field.invalid(f"{path}[{at}]", item, "must be an object for an array of list-type map")
                return
        value = [{key: item[key] for key in keys if key in item} if item else {} for item in value]
    counts: dict[bytes, int] = {}
    for at, item in enumerate(value):
        shown = orjson.dumps(item, option=orjson.OPT_SORT_KEYS)
        counts[shown] = counts.get(shown, 0) + 1
        if counts[shown] == 2:  # report each duplicate only once
            yield field.duplicate(f"{path}[{at}]", orjson.loads(shown))
