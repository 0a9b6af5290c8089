"""Causes of `422 Invalid`, with the wording of `k8s.io/apimachinery/pkg/util/validation/field`.

Paths are plain strings that the caller builds: `spec.containers[0].name`, `metadata.labels[key]`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import orjson

from apimachinery.errors import Cause
from apimachinery.gotext import number_text

IMMUTABLE = "field is immutable"
TOLERATED = "Tolerated"  # the reason of a cause that does not refuse an update; it never reaches a client
_JSON_ESCAPES = str.maketrans({"<": r"\u003c", ">": r"\u003e", "&": r"\u0026"})  # those of Go's encoder


def quote(text: str) -> str:
    """`text` in double quotes, like %q in Go for printable text."""
    return orjson.dumps(text).decode()


def show(value: Any) -> str:
    """A value as error messages show it."""
    if isinstance(value, float):
        return number_text(value)
    text = orjson.dumps(value).decode()
    return text if isinstance(value, str) else text.translate(_JSON_ESCAPES)


def tolerated(cause: Cause) -> Cause:
    """Turn a cause of an update into a warning, whose text is the message."""
    return Cause(TOLERATED, f"{cause.field}: {cause.message}", cause.field)


def unless_gate(gate: str, cause: Cause) -> Cause:
    """Mark a cause that the API server leaves out while this feature gate is on."""
    return Cause(cause.reason, cause.message, cause.field, gate)


def while_gate(gate: str, cause: Cause) -> Cause:
    """Mark a cause that the API server leaves out while this feature gate is off."""
    return Cause(cause.reason, cause.message, cause.field, gate, allowed_when=False)


def required(path: str, detail: str = "") -> Cause:
    return Cause("FieldValueRequired", f"Required value: {detail}" if detail else "Required value", path)


def invalid(path: str, value: Any, detail: str) -> Cause:
    return Cause("FieldValueInvalid", f"Invalid value: {show(value)}: {detail}", path)


def invalid_without_value(path: str, detail: str) -> Cause:
    """An invalid field whose value is too large to show."""
    return Cause("FieldValueInvalid", f"Invalid value: {detail}", path)


def immutable(path: str, value: Any) -> Cause:
    return invalid(path, value, IMMUTABLE)


def not_supported(path: str, value: Any, supported: Iterable[str]) -> Cause:
    listed = ", ".join(quote(item) for item in supported)
    return Cause(
        "FieldValueNotSupported", f"Unsupported value: {show(value)}: supported values: {listed}", path
    )


def forbidden(path: str, detail: str) -> Cause:
    return Cause("FieldValueForbidden", f"Forbidden: {detail}", path)


def duplicate(path: str, value: Any) -> Cause:
    return Cause("FieldValueDuplicate", f"Duplicate value: {show(value)}", path)


def duplicate_indexes(items: Iterable[Any]) -> set[int]:
    """The indexes of the items that equal an earlier one. The items are any JSON values."""
    seen = set()
    indexes = set()
    for index, item in enumerate(items):
        # An object is not hashable, but its JSON text is.
        text = orjson.dumps(item, option=orjson.OPT_SORT_KEYS)
        if text in seen:
            indexes.add(index)
        seen.add(text)
    return indexes


def duplicates(path: str, items: Sequence[Any]) -> list[Cause]:
    """A cause for each item of a list that equals an earlier one."""
    return [duplicate(f"{path}[{at}]", items[at]) for at in sorted(duplicate_indexes(items))]


def not_found(path: str, value: Any, detail: str = "") -> Cause:
    rest = f": {detail}" if detail else ""
    return Cause("FieldValueNotFound", f"Not found: {show(value)}{rest}", path)


def too_long(path: str, limit: int) -> Cause:
    unit = "byte" if limit == 1 else "bytes"
    return Cause("FieldValueTooLong", f"Too long: may not be more than {limit} {unit}", path)


def too_many(path: str, count: int, limit: int) -> Cause:
    unit = "item" if limit == 1 else "items"
    return Cause("FieldValueTooMany", f"Too many: {count}: must have at most {limit} {unit}", path)


def at_least(path: str, value: int, least: int = 0) -> Iterable[Cause]:
    """A number cannot be smaller than `least`."""
    if value < least:
        yield invalid(path, value, f"must be greater than or equal to {least}")
