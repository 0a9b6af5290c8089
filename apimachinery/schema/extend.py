"""Adds the entries of `additions.py` to the schema table. The build uses it too, so it needs no library.

A type is named by the end of its name in OpenAPI: `core.v1.PodSpec` is `io.k8s.api.core.v1.PodSpec`.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

RawTable = dict[str, Any]  # as `generate.build_table` makes it

SCALARS = ("string", "boolean", "int32", "int64", "number", "bytes", "quantity", "int-or-string", "date-time")
_PREFIX = "io.k8s.api."
_META = "io.k8s.apimachinery.pkg.apis.meta.v1."
_NEW_NAME = re.compile(r"[a-z][a-z0-9]*\.v[a-z0-9]+\.[A-Z][A-Za-z0-9]*")
_HIGHEST_NUMBER = 2**29 - 1


@dataclass(frozen=True)
class Field:
    """An optional field. Like a pointer in Go, it keeps a 0 or a false that the user has set."""

    owner: str  # the type that gets it
    name: str
    type: str  # one of SCALARS, the name of a type, `[]TYPE` or `map[string]TYPE`
    number: int  # in protobuf. In a type of Kubernetes, begin at 100: its next versions use the lower ones
    description: str = ""  # for `kubectl explain`
    merge_key: str = ""  # for a list of structs: patches merge its items by this field


@dataclass(frozen=True)
class Struct:
    """A type for a part of an object."""

    name: str
    description: str = ""


@dataclass(frozen=True)
class Kind:
    """The type of a whole object, and that of its list. It has `metadata` already, with the number 1."""

    name: str
    group: str
    description: str = ""


def extend(table: RawTable, additions: Sequence[Field | Struct | Kind]) -> RawTable:
    """Change the table, and return it. Raises ValueError, which names the entry."""
    # Types come first, so that a field may stand before the type that it names.
    for addition in sorted(additions, key=lambda each: isinstance(each, Field)):
        try:
            if isinstance(addition, Field):
                _add_field(table, addition)
            elif isinstance(addition, Kind):
                _add_kind(table, addition)
            else:
                _add_type(table, addition.name, addition.description)
        except ValueError as error:
            raise ValueError(f"apimachinery/schema/additions.py: {addition.name}: {error}") from None
    return table


def _add_type(table: RawTable, name: str, description: str) -> dict[str, Any]:
    if not _NEW_NAME.fullmatch(name):
        raise ValueError("the name must have the form example.v1.Widget")
    if name in map(_short_name, table):
        raise ValueError("this type exists already")
    entry = table[_PREFIX + name] = {"d": description, "f": {}}
    return entry


def _add_kind(table: RawTable, kind: Kind) -> None:
    list_name = f"{kind.name}List"
    types = ((kind.name, "ObjectMeta", kind.description), (list_name, "ListMeta", "A list of objects."))
    for name, metadata, description in types:
        entry = _add_type(table, name, description)
        _, version, short = name.split(".")
        entry["gvk"] = [kind.group, version, short]
        entry["f"] = {
            "apiVersion": {"t": "string", "d": "The group and version of this object."},
            "kind": {"t": "string", "d": "The kind of this object."},
            "metadata": {"t": ["ref", _META + metadata], "d": "Standard metadata.", "n": [1], "w": True},
        }
    _add_field(table, Field(list_name, "items", f"[]{kind.name}", 2, "The objects."))


def _add_field(table: RawTable, field: Field) -> None:
    fields = table[_full_name(table, field.owner)]["f"]
    if field.name in fields:
        raise ValueError(f"{field.owner} has this field already")
    if type(field.number) is not int or not 1 <= field.number <= _HIGHEST_NUMBER:
        raise ValueError(f"its number must be from 1 to {_HIGHEST_NUMBER}")
    for name, other in fields.items():
        if field.number in other.get("n", ())[:1]:
            raise ValueError(f"the field {name} has the number {field.number} already")
    entry = {"t": _parse_type(table, field.type), "d": field.description, "n": [field.number]}
    if field.merge_key:
        item = table[_full_name(table, field.type.removeprefix("[]"))]
        if not field.type.startswith("[]") or field.merge_key not in item["f"]:
            raise ValueError(f"merge_key needs a list whose items have got the field {field.merge_key} above")
        entry |= {"lt": "map", "lk": [field.merge_key], "ps": "merge", "mk": field.merge_key}
    elif field.type.startswith("[]"):
        entry["lt"] = "atomic"
    elif not field.type.startswith("map["):
        entry["z"] = True
    fields[field.name] = entry


def _parse_type(table: RawTable, text: str) -> Any:
    for prefix, shape in (("[]", "array"), ("map[string]", "map")):
        if text.startswith(prefix):
            return [shape, _parse_type(table, text.removeprefix(prefix))]
    return text if text in SCALARS else ["ref", _full_name(table, text)]


def _short_name(full_name: str) -> str:
    return ".".join(full_name.split(".")[-3:])


def _full_name(table: RawTable, name: str) -> str:
    full_names = {_short_name(full_name): full_name for full_name in table}
    if name in full_names:
        return full_names[name]
    similar = difflib.get_close_matches(name, [*SCALARS, *full_names], n=1)
    hint = f"; did you mean {similar[0]}?" if similar else ""
    raise ValueError(f"no type is called {name!r}{hint}")
