"""Decodes the configuration files of the daemons, as strictly as Kubernetes does.

A file that works here must mean the same to the real daemon. So nothing is converted: `"false"` is no
boolean, and a word is no list. A value of the wrong type is always refused. An unknown or repeated field
is refused too, except where the real daemon falls back to lenient decoding. There it is a warning.

A schema looks like the document that it describes:

    {"name": str, "keys": [{"size": int}], "gates": {ANY_KEY: bool}, "args": object}

Messages about types never show the value, because it may be a key.
"""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery.userfiles import nodes, shapes
from apimachinery.userfiles.nodes import Invalid, Node, below

log = logging.getLogger(__name__)

Schema = Mapping[str, Any]

ANY_KEY = "*"
TYPE_FIELDS: Schema = {"apiVersion": str, "kind": str}
CLIENT_CONNECTION: Schema = {
    "kubeconfig": str,
    "qps": float,
    "burst": int,
    "acceptContentTypes": str,
    "contentType": str,
}
_TYPE_NAMES: Mapping[type, str] = {
    str: "text",
    bool: "true or false",
    int: "a whole number",
    float: "a number",
    list: "a list",
    dict: "a mapping",
}
_FIELD_PATH = re.compile(r"[\w.\[\]-]*")


@dataclass(frozen=True, slots=True)
class ConfigFile:
    """The document of a file, or a part of it that is a configuration of its own."""

    path: Path
    root: Node
    lenient: bool = False

    def check_type(self, kind: str, versions: Sequence[str]) -> None:
        """Raises ValueError for another kind or version. The message names the first of `versions`."""
        if self.text_of("kind") != kind:
            raise ValueError(f"kind must be {kind}")
        if self.text_of("apiVersion") not in versions:
            raise ValueError(f"apiVersion must be {versions[0]}")

    def text_of(self, name: str) -> str:
        """A field at the top of the document, or "" if it is absent."""
        members = self.root.value if isinstance(self.root.value, dict) else {}
        return members[name].text if name in members else ""

    def decode(self, schema: Schema, *, keep_nulls: bool = False) -> dict[str, Any]:
        """The known fields. As in Go, null is the same as an absent field. Raises Invalid."""
        document: dict[str, Any] = self._decode(self.root, {**TYPE_FIELDS, **schema}, "", keep_nulls)
        return document

    def _decode(self, node: Node, schema: Any, where: str, keep_nulls: bool) -> Any:
        if schema is object:
            return node.plain()
        expected = schema if isinstance(schema, type) else type(schema)
        if node.value is None:
            return expected()  # an empty item of a list has its type's zero value
        _check_value_type(node, expected, where)
        if isinstance(schema, list):
            items = enumerate(node.value)
            return [self._decode(item, schema[0], f"{where}[{index}]", keep_nulls) for index, item in items]
        if not isinstance(schema, dict):
            return node.plain()
        fields = {}
        for name, member in node.value.items():
            member_schema = schema.get(name, schema.get(ANY_KEY))
            if member_schema is None:
                self.report(_unknown_field(node, where, name, schema))
            elif member.value is not None:
                fields[name] = self._decode(member, member_schema, below(where, name), keep_nulls)
            elif keep_nulls:
                fields[name] = None
        return fields

    def report(self, flaw: Invalid) -> None:
        """Raise a flaw that only strict decoding objects to, or log it if the file is lenient."""
        if not self.lenient:
            raise flaw
        log.warning("Using lenient decoding as strict decoding failed: %s", self.locate(flaw))

    def locate(self, error: Exception) -> str:
        """`file:line: message`, for an error whose message begins with the path of a field."""
        if not isinstance(error, Invalid):
            error = Invalid("", str(error), self.root.line_of(field_of(error)))
        return nodes.located(error, self.path, self.root)

    @contextlib.contextmanager
    def locating(self, refusal: Callable[[str], Exception] = ValueError) -> Iterator[None]:
        """A ValueError leaves the block as `refusal`, with the file and the line."""
        try:
            yield
        except ValueError as error:
            raise refusal(self.locate(error)) from None


def field_of(error: Exception) -> str:
    """The path with which the message of an error begins."""
    return str(_FIELD_PATH.findall(str(error))[0])


def _check_value_type(node: Node, expected: type, where: str) -> None:
    found = type(node.value)
    if found is expected or (found is int and expected is float):
        return
    problem = f"must be {_TYPE_NAMES[expected]}, not {_TYPE_NAMES[found]}"
    if expected is str and found not in (list, dict):
        problem += "; put it in quotes"
    elif expected in (bool, int, float) and found is str:
        problem += "; it takes no quotes"
    elif expected is list:
        problem += '; each item begins with "- "'
    raise Invalid(where, problem, node.line)


def _unknown_field(parent: Node, where: str, name: str, schema: Schema) -> Invalid:
    field, colon, _value = name.partition(":")
    if colon:  # in `{secret:abc}`, the value is a part of the name
        return Invalid(below(where, field), "a colon needs a space after it", parent.value[name].line)
    return shapes.unknown(parent, where, name, schema)


def load(
    path: str | Path, refusal: Callable[[str], Exception] = ValueError, *, lenient: bool = False
) -> ConfigFile:
    """The first document of a file. An empty file has no fields. Raises `refusal` and OSError."""
    path = Path(path)
    repeated: list[Invalid] = []
    try:
        documents = nodes.documents(nodes.content_of(path), for_api=True, repeated=repeated)
    except Invalid as error:
        raise refusal(nodes.located(error, path)) from None
    file = ConfigFile(path, documents[0] if documents else Node({}), lenient)
    with file.locating(refusal):
        for flaw in repeated:
            file.report(flaw)
    if len(documents) > 1:
        log.warning("%s:%d: a second document begins here; only the first is read", path, documents[1].line)
    return file
