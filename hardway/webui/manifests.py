"""Reads the text of the page's editor with the project's reader of manifests. Does no I/O."""

from __future__ import annotations

import json
from typing import Any

from apimachinery.yamlnodes import Invalid, Node

PATH = "manifests"


def respond(body: bytes) -> bytes:
    """Return JSON with the objects in a posted JSON string, and the keys that the text repeats.

    If the text cannot be read, the JSON has `invalid` instead. Raises ValueError if the body is no string.
    """
    from apimachinery.userfiles import manifestfiles  # the add-on starts faster without YAML

    if not body.startswith(b'"'):
        raise ValueError("the body must be a JSON string")
    repeated: list[Invalid] = []
    try:
        found = list(manifestfiles.parse(json.loads(body).encode(errors="replace"), repeated))
    except Invalid as error:
        return json.dumps({"invalid": _place(error)}).encode()
    objects = [{"value": node.plain(), "lines": _lines(node)} for node in found]
    # Unlike orjson, this library writes integers of any size.
    return json.dumps({"objects": objects, "repeated": list(map(_place, repeated))}).encode()


def _place(error: Invalid) -> dict[str, object]:
    return {"line": error.line, "message": str(error)}


def _lines(node: Node) -> list[Any]:
    """Return a node's line, followed by the same for its members or items if it has any."""
    if isinstance(node.value, dict):
        return [node.line, {key: _lines(each) for key, each in node.value.items()}]
    return [node.line, list(map(_lines, node.value))] if isinstance(node.value, list) else [node.line]
