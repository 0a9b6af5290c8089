"""Checks that a schema is structural (KEP-1152). Pure.

Every field must have exactly one type, outside of `allOf`, `anyOf`, `oneOf` and `not`. Schemas inside of
these can only restrict values.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apiserver.extensions.structural import (
    EMBEDDED,
    INT_OR_STRING,
    JUNCTORS,
    PRESERVE,
    RULES,
    Schema,
    is_plain,
)
from componentbase.cel import regex

ROOT, ITEM, FIELD = "at the root", "for specified array items", "for specified object fields"
# The form in which controller-gen writes int-or-string. Only here, schemas inside of anyOf may have types.
_EITHER = ({"type": "integer"}, {"type": "string"})
# Fields that a schema inside of allOf, anyOf, oneOf or not cannot have, and the word for the error message.
_FORBIDDEN = {
    "type": "empty",
    "additionalProperties": "undefined",
    "default": "undefined",
    "title": "empty",
    "description": "empty",
    "nullable": "false",
    PRESERVE: "false",
    EMBEDDED: "false",
    INT_OR_STRING: "false",
    "x-kubernetes-list-map-keys": "empty",
    "x-kubernetes-list-type": "undefined",
    "x-kubernetes-map-type": "undefined",
    RULES: "empty",
}
_PRESENT = ("additionalProperties", "default", "x-kubernetes-list-type", "x-kubernetes-map-type")
_METADATA = ("name", "generateName")


def causes(schema: Schema, path: str) -> Iterator[Cause]:
    """The reasons why a root schema is not structural."""
    yield from _invariants(schema, path, ROOT)
    yield from _described(schema, schema, path, path)


def _invariants(schema: Schema, path: str, level: str) -> Iterator[Cause]:
    if level != ROOT and is_plain(schema):
        return
    items, rest = schema.get("items"), schema.get("additionalProperties")
    if schema.get("type") == "array" and items is None:
        yield field.required(f"{path}.items", "must be specified")
    if isinstance(items, Mapping):
        yield from _invariants(items, f"{path}.items", ITEM)
    for name, member in (schema.get("properties") or {}).items():
        yield from _invariants(member, f"{path}.properties[{name}]", FIELD)
    if rest is not None and level == ROOT:
        yield field.forbidden(f"{path}.additionalProperties", "must not be used at the root")
    if isinstance(rest, Mapping):
        yield from _invariants(rest, f"{path}.additionalProperties", FIELD)
    if schema.get(INT_OR_STRING):
        for name in (PRESERVE, EMBEDDED):
            if schema.get(name):
                yield field.invalid(f"{path}.{name}", True, f"must be false if {INT_OR_STRING} is true")
    yield from _value_validations(
        schema, path, is_either=_is_either(schema), is_first=_first_is_either(schema)
    )
    yield from _type(schema, path, level)
    yield from _envelope(schema, path, level)


def _type(schema: Schema, path: str, level: str) -> Iterator[Cause]:
    kind, embedded = schema.get("type") or "", schema.get(EMBEDDED)
    if embedded and kind != "object":
        why = f"must be object if {EMBEDDED} is true"
        yield field.invalid(f"{path}.type", kind, why) if kind else field.required(f"{path}.type", why)
    elif not kind and not schema.get(INT_OR_STRING) and not schema.get(PRESERVE):
        yield field.required(f"{path}.type", f"must not be empty {level}")
    if embedded and schema.get("additionalProperties") is not None:
        yield field.forbidden(f"{path}.additionalProperties", f"must not be used if {EMBEDDED} is set")
    if level == ROOT and kind not in ("", "object"):
        yield field.invalid(f"{path}.type", kind, "must be object at the root")
    if embedded and not schema.get(PRESERVE) and not schema.get("properties"):
        yield field.required(
            f"{path}.properties", f"must not be empty if {EMBEDDED} is true without {PRESERVE}"
        )


def _envelope(schema: Schema, path: str, level: str) -> Iterator[Cause]:
    """A schema cannot restrict apiVersion, kind and metadata, except the metadata's name and generateName."""
    properties = schema.get("properties") or {}
    if level == ROOT or schema.get(EMBEDDED):
        for name, kind in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
            given = (properties.get(name) or {}).get("type") or ""
            if name in properties and given != kind:
                yield field.invalid(f"{path}.properties[{name}].type", given, f"must be {kind}")
    metadata = properties.get("metadata") or {}
    if level == ROOT and "metadata" in properties:
        inner = metadata.get("properties") or {}
        others = [name for name, value in metadata.items() if value and name not in ("type", "default")]
        if others not in ([], ["properties"]) or not set(inner) <= set(_METADATA):
            yield field.forbidden(
                f"{path}.properties[metadata]",
                "must not specify anything other than name and generateName, but metadata is implicitly "
                "specified",
            )


# -- below allOf, anyOf, oneOf and not ----------------------------------------------------------------------


def _is_either(schema: Schema) -> bool:
    given = schema.get("anyOf") or ()
    return len(given) == 2 and all(map(_has_only, given, _EITHER, strict=True))


def _first_is_either(schema: Schema) -> bool:
    given: Sequence[Schema] = schema.get("allOf") or ()
    return bool(given) and _is_either(given[0])


def _has_only(given: Schema, wanted: Mapping[str, Any]) -> bool:
    return {name: value for name, value in given.items() if value} == wanted


def below(schema: Schema, path: str) -> Iterator[tuple[str, Schema, str]]:
    """The schemas in allOf, anyOf, oneOf and not, with their paths and the name of the keyword."""
    for name in JUNCTORS:
        for at, member in enumerate(schema.get(name) or ()):
            yield f"{path}.{name}[{at}]", member, name
    if schema.get("not") is not None:
        yield f"{path}.not", schema["not"], "not"


def _value_validations(schema: Schema, path: str, *, is_either: bool, is_first: bool) -> Iterator[Cause]:
    for where, member, name in below(schema, path):
        if name == "anyOf" and is_either:
            continue
        first = name == "allOf" and is_first and where.endswith("[0]")
        yield from _nested(member, where, is_either=first)
    if schema.get("pattern"):
        try:
            regex.compiled(schema["pattern"])
        except regex.BadPattern as error:
            detail = f"must be a valid regular expression, but isn't: {error}"
            yield field.invalid(f"{path}.pattern", schema["pattern"], detail)


def _nested(schema: Schema, path: str, *, is_either: bool = False) -> Iterator[Cause]:
    yield from _value_validations(schema, path, is_either=is_either, is_first=False)
    if isinstance(schema.get("items"), Mapping):
        yield from _nested(schema["items"], f"{path}.items")
    for name, member in (schema.get("properties") or {}).items():
        yield from _nested(member, f"{path}.properties[{name}]")
    for name, state in _FORBIDDEN.items():
        if schema.get(name) or (name in _PRESENT and schema.get(name) is not None):
            yield field.forbidden(f"{path}.{name}", f"must be {state} to be structural")
    if "metadata" in (schema.get("properties") or {}):
        yield field.forbidden(f"{path}.properties[metadata]", "must not be specified in a nested context")


def _described(validation: Schema, schema: Schema, path: str, outside: str) -> Iterator[Cause]:
    """The errors for fields that have restrictions inside of allOf, anyOf, oneOf or not, but no declaration.

    The declaration must be at the path `outside`.
    """
    for where, member, _ in below(validation, path):
        yield from _described(member, schema, where, outside)
    if validation is schema:
        return
    if isinstance(validation.get("items"), Mapping):
        if isinstance(schema.get("items"), Mapping):
            yield from _described(validation["items"], schema["items"], f"{path}.items", f"{outside}.items")
        else:
            yield field.required(f"{outside}.items", f"because it is defined in {path}.items")
    properties = schema.get("properties") or {}
    for name, member in (validation.get("properties") or {}).items():
        where, place = f"{path}.properties[{name}]", f"{outside}.properties[{name}]"
        if name in properties:
            yield from _described(member, properties[name], where, place)
        else:
            yield field.required(place, f"because it is defined in {where}")
