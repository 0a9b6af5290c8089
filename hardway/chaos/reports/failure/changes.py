"""Describes one API write as a summary line for the timeline, with details that expand below it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import yamldoc
from apimachinery.objects import Object
from hardway.chaos.checks.journal import Write
from hardway.why import story

FIELDS_IN_LINE = 3
VALUE_IN_LINE = 48  # characters
LONGEST_DETAILS = 8000  # characters
_BOOKKEEPING = ("managedFields", "resourceVersion")
_ITEM_KEYS = ("type", "name", "key", "ip", "addresses", "names")  # keys that identify list items
_CONDITION = re.compile(r"status\.conditions\[(.*)\]\.status")
_MAJOR = re.compile(
    r"status\.(phase|conditions\[Ready\]\.status)|.*(restartCount|deletionGracePeriodSeconds)"
)
# These fields usually change together with more informative fields.
_MINOR = re.compile(r"(Time|Timestamp|At|[gG]eneration|ID|message|reason)$|^metadata\.annotations")


class FieldChange(NamedTuple):
    path: str
    before: object  # None if the field was absent
    after: object

    def format(self, limit: int) -> str:
        before, after = (_shorten(_format_value(value), limit) for value in (self.before, self.after))
        return f"{self.path}: {before} → {after}"


def _format_value(value: object) -> str:
    if value is None:
        return "none"
    return value if value and isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _shorten(text: str, limit: int) -> str:
    return text if len(text) <= limit else text[: limit - 1] + "…"


def compare(before: object, after: object, path: str = "") -> Iterator[FieldChange]:
    """Yield the fields that differ. List items are identified by name, as in `conditions[Ready].status`."""
    if before == after:
        return
    old, new = _parts(before), _parts(after)
    if old is None or new is None or not (old or new):
        yield FieldChange(path.removeprefix("."), before, after)
        return
    for step in {**new, **old}:
        yield from compare(old.get(step), new.get(step), path + step)


def _parts(value: object) -> dict[str, object] | None:
    """Return a value's children keyed by path segment, or None if the value is compared as a whole."""
    if value is None:
        return {}
    if isinstance(value, dict):
        return {f".{name}": part for name, part in value.items()}
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        return None
    for key in _ITEM_KEYS:
        parts: dict[str, object] = {}
        for item in value:
            name = item.get(key)
            if name and isinstance(name, list):  # the addresses of an endpoint
                name = name[0]
            if isinstance(name, str):
                parts[f"[{name}]"] = {field: part for field, part in item.items() if field != key}
        if len(parts) == len(value):
            return parts
    return {f"[{number}]": item for number, item in enumerate(value)}


def _presentable(obj: Object, kind: str) -> Object:
    """Return a copy of an object without bookkeeping fields or Secret values, because reports get shared."""
    shown = dict(obj)
    left_out = (*_BOOKKEEPING, "annotations") if kind == "Secret" else _BOOKKEEPING  # may hold a copy of data
    if "metadata" in obj:
        shown["metadata"] = {name: value for name, value in o.meta(obj).items() if name not in left_out}
    for field in ("data", "stringData"):
        if kind == "Secret" and obj.get(field):
            shown[field] = dict.fromkeys(obj[field], "(hidden)")
    return shown


def as_yaml(obj: Object, kind: str) -> str:
    """Render an object or a patch as YAML, truncated and with Secret values hidden."""
    return _shorten(yamldoc.write(_presentable(obj, kind)).decode(), LONGEST_DETAILS)


def describe(write: Write) -> tuple[str, str]:
    """Return a one-line summary of a write, and its full details."""
    kind = write.object["kind"]
    if write.new is None:
        return "removed", as_yaml(write.object, kind)
    if write.old is None:
        owner = o.controller_of(write.new)
        line = f"created for {owner['kind']} {owner['name']}" if owner else "created"
        if (replicas := o.dig(write.new, "spec", "replicas")) is not None:
            line += f", with spec.replicas: {replicas}"
        return line, as_yaml(write.new, kind)
    fields = list(compare(_presentable(write.old, kind), _presentable(write.new, kind)))
    details = "\n".join(field.format(LONGEST_DETAILS) for field in fields)
    told = [moment.text for moment in story.of_change(write.old, write.new)]
    if told and kind == "Pod":  # each pod lifecycle event changes a dozen fields
        fields = [field for field in fields if _MAJOR.fullmatch(field.path)]
    line = "; ".join([*told, *_main_fields(fields)])
    return line or "no visible field has changed", _shorten(details, LONGEST_DETAILS)


def _main_fields(fields: list[FieldChange]) -> Iterator[str]:
    main = [field for field in fields if not _MINOR.search(field.path)] or fields
    main = sorted(main, key=lambda field: not _MAJOR.fullmatch(field.path))
    for field in main[:FIELDS_IN_LINE]:
        short_path = _CONDITION.sub(r"\1", field.path)
        yield field._replace(path=short_path).format(VALUE_IN_LINE)
    if len(main) > FIELDS_IN_LINE:
        yield f"and {len(main) - FIELDS_IN_LINE} more"
