"""JSON patch (RFC 6902) with JSON pointers (RFC 6901)."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import orjson

from apimachinery.errors import bad_request, too_large
from apimachinery.objects import Object
from apimachinery.patch import rejected

MAX_OPERATIONS = 10_000
MAX_COPIED = 3 * 1024 * 1024  # bytes, over all copies of a patch

_INDEX = re.compile(r"[-+]?[0-9]{1,9}")


def apply(original: Object, patch: Any) -> Object:
    """Apply the operations in order. If one fails, nothing is changed.

    Raises BadRequest for a malformed patch, RequestEntityTooLarge for more than 10,000 operations,
    and Invalid (422) if an operation cannot be applied: a path does not exist, a test fails, or
    the copies grow too large.
    """
    if not isinstance(patch, list) or not all(isinstance(item, dict) for item in patch):
        raise bad_request("error decoding patch: a JSON patch is a list of operations")
    if len(patch) > MAX_OPERATIONS:
        raise too_large(
            f"The allowed maximum operations in a JSON patch is {MAX_OPERATIONS}, got {len(patch)}"
        )
    document: Any = original
    copied = 0
    for operation in patch:
        if operation.get("op") == "copy":
            copied += len(orjson.dumps(_read(document, _pointer(operation, "from"))))
            if copied > MAX_COPIED:
                raise rejected(f"the copies of the patch are larger than {MAX_COPIED} bytes")
        document = _operate(document, operation)
    if not isinstance(document, dict):
        raise rejected("the patched document is not an object")
    return document


def _operate(document: Any, operation: dict[str, Any]) -> Any:
    name = operation.get("op")
    path = _pointer(operation, "path")
    if name == "remove":
        return _change(document, path, _remove)
    if name == "add":
        return _change(document, path, _adder(operation.get("value")))
    if name == "replace":
        return _change(document, path, _replacer(operation.get("value")))
    if name == "test":
        parent = _read(document, path[:-1])
        missing = path and isinstance(parent, dict) and path[-1] not in parent  # a missing member is null
        if not _same(None if missing else _read(document, path), operation.get("value")):
            raise rejected(f"testing path /{'/'.join(path)} failed")
        return document
    if name in ("move", "copy"):
        source = _pointer(operation, "from")
        value = _read(document, source)
        if name == "move":
            if source == path[: len(source)] and len(path) > len(source):
                raise rejected("a value cannot be moved into itself")
            document = _change(document, source, _remove)
        return _change(document, path, _adder(value))
    raise rejected(f"Unexpected kind: {name}")


def _same(left: Any, right: Any) -> bool:
    """True if two JSON values are equal: true is not 1, but 1 is 1.0."""
    if isinstance(left, bool) or isinstance(right, bool):
        return left is right
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(_same(item, right[key]) for key, item in left.items())
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(_same, left, right, strict=True))
    return bool(left == right)


def _pointer(operation: dict[str, Any], member: str) -> list[str]:
    """The parts of a path. Text before the first slash is ignored."""
    text = operation.get(member)
    if not isinstance(text, str):
        raise rejected(f"operation has no {member}")
    return [part.replace("~1", "/").replace("~0", "~") for part in text.split("/")[1:]]


Edit = Callable[[Any, str], Any]


def _change(document: Any, path: list[str], edit: Edit) -> Any:
    """A copy of `document` in which `edit` has changed the member at the end of `path`."""
    if not path:
        return edit({"": document}, "").get("")
    head, rest = path[0], path[1:]
    if not rest:
        return edit(document, head)
    child = _change(_member(document, head), rest, edit)
    if isinstance(document, list):
        copy: Any = list(document)
        copy[_index(head, len(document))] = child
        return copy
    return {**document, head: child}


def _read(document: Any, path: list[str]) -> Any:
    for part in path:
        document = _member(document, part)
    return document


def _member(document: Any, part: str) -> Any:
    if isinstance(document, dict) and part in document:
        return document[part]
    if isinstance(document, list):
        return document[_index(part, len(document))]
    raise rejected(f'the path has no member "{part}"')


def _adder(value: Any) -> Edit:
    def add(parent: Any, part: str) -> Any:
        if isinstance(parent, dict):
            return {**parent, part: value}
        if isinstance(parent, list):
            at = len(parent) if part == "-" else _index(part, len(parent) + 1)
            return [*parent[:at], value, *parent[at:]]
        raise rejected(f'nothing can be added at "{part}"')

    return add


def _replacer(value: Any) -> Edit:
    def replace(parent: Any, part: str) -> Any:
        if isinstance(parent, dict):
            return {**parent, part: value}
        _member(parent, part)
        copy = list(parent)
        copy[_index(part, len(parent))] = value
        return copy

    return replace


def _remove(parent: Any, part: str) -> Any:
    _member(parent, part)
    if isinstance(parent, dict):
        return {key: value for key, value in parent.items() if key != part}
    at = _index(part, len(parent))
    return [*parent[:at], *parent[at + 1 :]]


def _index(part: str, size: int) -> int:
    """The index for a part of a path, in a list of `size`. A negative one counts from the end."""
    if not _INDEX.fullmatch(part) or not -size <= int(part) < size:
        raise rejected(f'"{part}" is not an index into a list of {size}')
    return int(part) % size
