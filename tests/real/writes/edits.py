"""Changes of a JSON document, as data.

Each server has its own copy of an object, with its own UID and times. So a write is a list of edits, and not
a whole object. No function here changes its arguments.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from apimachinery.objects import Object

ABSENT = "<absent>"
Path = tuple[str | int, ...]


class Edit(NamedTuple):
    path: Path
    value: Any  # ABSENT removes the field or item


def get(document: Any, path: Path) -> Any:
    for step in path:
        has_item = isinstance(document, list) and isinstance(step, int) and step < len(document)
        if not has_item and not (isinstance(document, dict) and step in document):
            return ABSENT
        document = document[step]
    return document


def put(document: Any, path: Path, value: Any) -> Any:
    """Missing parents are created. An index beyond the end of a list appends."""
    if not path:
        return value
    step = path[0]
    child = put(get(document, (step,)), path[1:], value)
    if isinstance(step, int):
        items = list(document) if isinstance(document, list) else []
        items[step : step + 1] = [] if child == ABSENT else [child]
        return items
    fields = {**document, step: child} if isinstance(document, dict) else {step: child}
    if child == ABSENT:
        del fields[step]
    return fields


def apply(document: Object, edits: Iterable[Edit]) -> Object:
    for path, value in edits:
        document = put(document, path, value)
    return document


def between(old: Any, new: Any, path: Path = (), *, whole_lists: bool = False) -> Iterator[Edit]:
    """The edits that lead from one document to another."""
    steps: Iterable[str | int] = ()
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        steps = sorted({*old, *new})
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new) and not whole_lists:
        steps = range(len(old))
    else:
        yield Edit(path, new)
    for step in steps:
        yield from between(get(old, (step,)), get(new, (step,)), (*path, step), whole_lists=whole_lists)


def from_dotted(values: Object) -> list[Edit]:
    """Edits as the YAML files have them: `spec.ports.0.port: 80`. Null removes a field."""
    edits = []
    for text, value in values.items():
        path = tuple(int(step) if step.isdecimal() else step for step in text.split("."))
        edits.append(Edit(path, ABSENT if value is None else value))
    return edits


def dotted(path: Path) -> str:
    return ".".join(map(str, path))


def merge_patch(old: Object, new: Object) -> Object:
    patch: Object = {}
    for path, value in between(old, new, whole_lists=True):
        patch = put(patch, path, None if value == ABSENT else value)
    return patch


def json_patch(old: Object, new: Object) -> list[Object]:
    operations = []
    for path, value in between(old, new, whole_lists=True):
        pointer = "".join("/" + str(step).replace("~", "~0").replace("/", "~1") for step in path)
        operation = {"op": "remove"} if value == ABSENT else {"op": "add", "value": value}
        operations.append({"path": pointer, **operation})
    return operations
