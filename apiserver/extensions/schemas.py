"""Validates the OpenAPI schema of a CRD (apiextensions' validation.go). Pure.

`invariants.py` checks that it is structural. Expressions are checked only if the schema itself is valid.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from apimachinery import field
from apimachinery.errors import Cause
from apiserver.extensions import defaults, invariants, rules
from apiserver.extensions.structural import (
    EMBEDDED,
    LIST_TYPES,
    MAP_TYPES,
    PRESERVE,
    RULES,
    TYPES,
    Schema,
    is_plain,
)

_REFUSED = (
    *("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"),
    "$schema",
)
_ENVELOPE = ("metadata", "kind", "apiVersion")
# The fields that a root schema can have if the status subresource is enabled. Others, such as
# anyOf, could contain rules for the status that a check of the status alone would miss.
_AT_ROOT = frozenset(
    (
        *("description", "type", "format", "title", "maximum", "exclusiveMaximum", "minimum"),
        *("exclusiveMinimum", "maxLength", "minLength", "pattern", "maxItems", "minItems", "uniqueItems"),
        *("multipleOf", "required", "items", "properties", "externalDocs", "example", PRESERVE, RULES),
    )
)
_WITH_STATUS = "if the status subresource is enabled"
_MAP, _KEYS = "x-kubernetes-list-type", "x-kubernetes-list-map-keys"


@dataclass(frozen=True, slots=True)
class _Within:
    """The context of a schema. `no_default` is the reason why defaults are not allowed; "" if they are."""

    is_root: bool = False
    in_metadata: bool = False
    no_default: str = ""
    # None inside of allOf, anyOf, oneOf and not, where rules are not allowed.
    place: rules.Place | None = None

    def below(self, schema: Schema) -> _Within:
        return _Within(False, self.in_metadata, self.no_default, self.place and self.place.below(schema))


def causes(schema: Schema, path: str, *, has_status: bool) -> Iterator[Cause]:
    """The problems with a root schema."""
    yield from root_causes(schema, path, has_status=has_status)
    wrong = list(invariants.causes(schema, path)) if not _unreadable(schema) else []
    if not wrong:
        wrong = list(defaults.causes(schema, path))
    yield from wrong
    total = rules.Total()
    place = None if wrong else rules.Place(total)
    found, expressions = _checked(schema, path, _Within(is_root=True, place=place))
    yield from found
    yield from expressions
    yield from total.causes(path)


def root_causes(schema: Schema, path: str, *, has_status: bool) -> Iterator[Cause]:
    """The problems with fields that only the root of a schema cannot have."""
    if schema.get("nullable"):
        yield field.forbidden(f"{path}.nullable", "nullable cannot be true at the root")
    if not has_status:
        return
    if schema.get("type", "object") != "object":
        why = 'only "object" is allowed as the type at the root of the schema'
        yield field.invalid(f"{path}.type", schema["type"], f"{why} {_WITH_STATUS}")
    elif {name for name, value in schema.items() if value not in (None, False, "", [], {})} - _AT_ROOT:
        allowed = " ".join(sorted(_AT_ROOT))
        why = f"only [{allowed}] fields are allowed at the root of the schema {_WITH_STATUS}"
        yield field.invalid(path, dict(schema), why)


def _unreadable(schema: Schema) -> bool:
    """True if the schema has fields that no structural schema can have."""
    if is_plain(schema):
        return False
    if any(schema.get(name) for name in _REFUSED) or schema.get(PRESERVE) is False:
        return True
    return isinstance(schema.get("items"), list) or any(_unreadable(each) for _, each in _members(schema))


def _members(schema: Schema) -> Iterator[tuple[str, Schema]]:
    """All schemas directly inside of a schema, with their relative paths."""
    for name in ("additionalProperties", "items"):
        if isinstance(schema.get(name), Mapping):
            yield name, schema[name]
    for name, member in (schema.get("properties") or {}).items():
        yield f"properties[{name}]", member
    for where, member, _ in invariants.below(schema, ""):
        yield where[1:], member


Found = tuple[list[Cause], list[Cause]]  # problems with schemas, and problems with their expressions


def _checked(schema: Schema, path: str, within: _Within) -> Found:
    if is_plain(schema):
        return [], []
    wrong = [*_own(schema, path, within), *_extensions(schema, path)]
    expressions: list[Cause] = []
    for where, member, inner in _inner(schema, path, within):
        found, others = _checked(member, where, inner)
        wrong += found
        expressions += others
    if schema.get(RULES):
        wrong += rules.written_causes(schema, path)
        if not wrong and within.place is not None:
            expressions += rules.compiled_causes(schema, path, within.place)
    return wrong, expressions


def _inner(schema: Schema, path: str, within: _Within) -> Iterator[tuple[str, Schema, _Within]]:
    """All schemas directly inside of a schema, with their paths and contexts."""
    below = within.below(schema)
    if isinstance(schema.get("additionalProperties"), Mapping):
        why = "inside additionalProperties applying to object metadata" if within.in_metadata else ""
        inner = replace(below, no_default=within.no_default or why)
        yield f"{path}.additionalProperties", schema["additionalProperties"], inner
    for name, member in (schema.get("properties") or {}).items():
        inner = below
        if (within.is_root or schema.get(EMBEDDED)) and name in _ENVELOPE:
            why = f"in top-level {name}" if within.is_root else within.no_default
            inner = replace(inner, in_metadata=True, no_default=why)
        yield f"{path}.properties[{name}]", member, inner
    for where, member, _ in invariants.below(schema, path):
        yield where, member, replace(below, place=None)
    if isinstance(schema.get("items"), Mapping):
        inner = below if schema.get(_MAP) == "map" else _uncorrelated(below, path)
        yield f"{path}.items", schema["items"], inner


def _uncorrelated(within: _Within, path: str) -> _Within:
    """Set the path of the list whose items have no old value. The outermost one stays."""
    if within.place is None or within.place.uncorrelated:
        return within
    return replace(within, place=replace(within.place, uncorrelated=path))


# -- one schema ---------------------------------------------------------------------------------------------


def _own(schema: Schema, path: str, within: _Within) -> Iterator[Cause]:
    kind = schema.get("type") or ""
    if kind and kind not in TYPES:
        yield field.not_supported(f"{path}.type", kind, TYPES)
    if schema.get("default") is not None and within.no_default:
        yield field.forbidden(f"{path}.default", f"must not be set {within.no_default}")
    for name in _REFUSED:
        if name in schema:
            yield field.forbidden(f"{path}.{name}", f"{name} is not supported")
    if kind == "null":
        yield field.forbidden(f"{path}.type", "type cannot be set to null, use nullable as an alternative")
    if isinstance(schema.get("items"), list):
        yield field.forbidden(f"{path}.items", "items must be a schema object and not an array")
    if within.in_metadata and schema.get(EMBEDDED):
        yield field.forbidden(f"{path}.{EMBEDDED}", "must not be used inside of resource meta")
    if schema.get("uniqueItems"):
        why = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        yield field.forbidden(f"{path}.uniqueItems", why)
    if schema.get("properties") and schema.get("additionalProperties") not in (None, True):
        why = "additionalProperties and properties are mutual exclusive"
        yield field.forbidden(f"{path}.additionalProperties", why)


def _extensions(schema: Schema, path: str) -> Iterator[Cause]:
    kind, map_type, list_type = (schema.get(name) for name in ("type", "x-kubernetes-map-type", _MAP))
    if schema.get(PRESERVE) is False:
        yield field.invalid(f"{path}.{PRESERVE}", False, "must be true or undefined")
    if map_type is not None:
        yield from _typed(kind, "object", "x-kubernetes-map-type", path)
        if map_type not in MAP_TYPES:
            yield field.not_supported(f"{path}.x-kubernetes-map-type", map_type, MAP_TYPES)
    if list_type is not None:
        wrong = list(_typed(kind, "array", _MAP, path))
        yield from wrong or _set(schema, path)
        if list_type not in LIST_TYPES:
            yield field.not_supported(f"{path}.{_MAP}", list_type, LIST_TYPES)
    if schema.get(_KEYS) and list_type != "map":
        why = f"must be map if {_KEYS} is non-empty"
        where = f"{path}.{_MAP}"
        yield field.required(where, why) if list_type is None else field.invalid(where, list_type, why)
    if list_type == "map":
        yield from _keys(schema, path)
    if list_type in ("map", "set") and isinstance(schema.get("items"), Mapping):
        yield from _unnullable(schema, list_type, path)


def _typed(kind: str | None, wanted: str, name: str, path: str) -> Iterator[Cause]:
    why = f"must be {wanted} if {name} is specified"
    if not kind:
        yield field.required(f"{path}.type", why)
    elif kind != wanted:
        yield field.invalid(f"{path}.type", kind, why)


def _set(schema: Schema, path: str) -> Iterator[Cause]:
    """The items of a set must be atomic, because they are compared as a whole."""
    items = schema.get("items")
    if schema.get(_MAP) != "set" or not isinstance(items, Mapping):
        return
    why = f"must be atomic as item of a list with {_MAP}=set"
    if items.get("type") == "array" and items.get(_MAP) not in (None, "atomic"):
        yield field.invalid(f"{path}.items.{_MAP}", items[_MAP], why)
    if items.get("type") == "object" and items.get("x-kubernetes-map-type") != "atomic":
        yield field.invalid(f"{path}.items.x-kubernetes-map-type", items.get(_MAP), why)


def _keys(schema: Schema, path: str) -> Iterator[Cause]:
    keys, items = schema.get(_KEYS) or (), schema.get("items")
    if not keys:
        yield field.required(f"{path}.{_KEYS}", f"must not be empty if {_MAP} is map")
    if items is None:
        yield field.required(f"{path}.items", f"must have a schema if {_MAP} is map")
        return
    if not isinstance(items, Mapping):
        yield field.invalid(f"{path}.items", items, f"must only have a single schema if {_MAP} is map")
        return
    if items.get("type") != "object":
        why = f"must be object if parent array's {_MAP} is map"
        yield field.invalid(f"{path}.items.type", items.get("type") or "", why)
        return
    duplicates = field.duplicate_indexes(keys)
    for at, key in enumerate(keys):
        member = (items.get("properties") or {}).get(key)
        if member is None:
            yield field.invalid(f"{path}.{_KEYS}", list(keys), "entries must all be names of item properties")
        elif member.get("type") in ("array", "object"):
            why = f"must be a scalar type if parent array's {_MAP} is map"
            yield field.invalid(f"{path}.items.properties[{key}].type", items["type"], why)
        if at in duplicates:
            yield field.invalid(f"{path}.{_KEYS}", list(keys), "must not contain duplicate entries")


def _unnullable(schema: Schema, list_type: str, path: str) -> Iterator[Cause]:
    """The items of sets and list maps, and the keys of the latter, cannot be null."""
    items = schema["items"]
    if items.get("nullable"):
        yield field.forbidden(f"{path}.items.nullable", f"cannot be nullable when {_MAP} is {list_type}")
    keys: Iterable[str] = schema.get(_KEYS) or () if list_type == "map" else ()
    for key in keys:
        member = (items.get("properties") or {}).get(key)
        if member is None:
            continue
        where, why = f"{path}.items.properties[{key}]", f"this property is in {_KEYS}, so it"
        if key not in (items.get("required") or ()) and member.get("default") is None:
            yield field.required(f"{where}.default", f"{why} must have a default or be a required property")
        if member.get("nullable"):
            yield field.forbidden(f"{where}.nullable", f"{why} cannot be nullable")
