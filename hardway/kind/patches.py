"""Reads the patches that kind's file contains as text, and applies them by kind's rules. Pure.

Every node keeps the line of the user's file that has set it. The nodes of kind's defaults have the line 0.
"""

import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from apimachinery.errors import StatusError
from apimachinery.objects import MAX_DEPTH
from apimachinery.patch import json as jsonpatch
from apimachinery.userfiles import nodes
from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Text

MAX_LENGTH = 64 * 1024  # characters in one patch
MAX_OPERATIONS = 200  # in one JSON 6902 patch
TOO_DEEP = f"the document is nested deeper than {MAX_DEPTH} levels"
type Merger = Callable[[Node | None, Node], Node]


@dataclass(frozen=True)
class Patch:
    """The text of a patch, and its path in the file."""

    source: Node
    where: str

    def line(self, inner: int) -> int:
        """Return the line of the file that has this line of the patch."""
        return self.source.line + (inner if self.source.is_literal else 0)

    def flaw(self, problem: str, line: int = 0) -> Invalid:
        return Invalid(self.where, problem, line or self.source.line)

    def yaml(self) -> list[Node]:
        """Return the patch's documents. As in kind, the last value of a repeated key counts."""
        try:
            found = nodes.documents(self.source.text.encode(), repeated=[])
        except Invalid as error:
            raise self.flaw(str(error), self.line(error.line)) from None
        for node in (each for document in found for each in _walk(document)):
            node.line = self.line(node.line)
        return found

    def toml(self) -> Node:
        try:
            table = tomllib.loads(self.source.text)
        except tomllib.TOMLDecodeError as error:
            raise self.flaw(f"not TOML: {error.msg}", self.line(error.lineno)) from None
        except RecursionError:
            raise self.flaw(TOO_DEEP) from None
        except ValueError:
            raise self.flaw("not TOML: a number has too many digits") from None
        self.check_depth(table)
        return self._located(table, self.source.text, 0)

    def _located(self, value: object, text: str, start: int) -> Node:
        """Convert a TOML value. The parser tells no lines, so each key is searched after its parent's."""
        line = self.line(text.count("\n", 0, start) + 1)
        if not isinstance(value, dict):
            return _at_line(value, line)
        members = {}
        for key, member in value.items():
            found = re.compile(rf"""(?<![\w-]){re.escape(key)}["']?[ \t]*[=.\]]""").search(text, start)
            members[key] = self._located(member, text, found.start() if found else start)
        return Node(members, line)

    def check_depth(self, value: object) -> None:
        """Raise Invalid if a value is nested deeper than the outer file may be."""
        level = [value]
        for _ in range(MAX_DEPTH + 1):
            level = [each for parent in level for each in _children(parent)]
        if level:
            raise self.flaw(TOO_DEEP)


@dataclass(frozen=True)
class PatchText:
    """The shape of a field that holds a patch."""

    title: str = "text"

    def read(self, node: Node, where: str) -> Patch:
        if node.value not in (None, "") and len(Text().read(node, where)) > MAX_LENGTH:
            raise Invalid(where, f"a patch may have at most {MAX_LENGTH} characters")
        return Patch(node, where)


def _children(value: Any) -> Sequence[Any]:
    return list(value.values()) if isinstance(value, dict) else value if isinstance(value, list) else ()


def _walk(node: Node) -> Iterator[Node]:
    yield node
    for child in _children(node.value):
        yield from _walk(child)


def _at_line(value: object, line: int) -> Node:
    root = Node.of(value)
    for node in _walk(root):
        node.line = line
    return root


def merged(target: Node | None, patch: Node, special: Mapping[str, Merger]) -> Node:
    """Apply a merge patch (RFC 7386). `special` has the functions that merge members with certain names."""
    if not isinstance(patch.value, dict):
        return patch
    members = dict(target.value) if target and isinstance(target.value, dict) else {}
    for key, member in patch.value.items():
        if key in special:
            members[key] = special[key](members.get(key), member)
        elif member.value is None:
            members.pop(key, None)
        else:
            members[key] = merged(members.get(key), member, special)
    return replace(patch, value=members)


def operated(target: Node, patch: Patch) -> Node:
    """Apply a JSON 6902 patch. Raises Invalid."""
    for document in patch.yaml()[:1]:
        if not isinstance(document.value, list) or len(document.value) > MAX_OPERATIONS:
            raise patch.flaw(f"must be a list of at most {MAX_OPERATIONS} operations")
        for operation in document.value:
            try:
                result = jsonpatch.apply(target.plain(), [operation.plain()])
            except StatusError as error:
                raise patch.flaw(
                    f"cannot be applied: {str(error).rpartition('request: ')[2]}", operation.line
                ) from None
            patch.check_depth(result)
            if len(repr(result)) > 16 * MAX_LENGTH:  # each `copy` can double the document
                raise patch.flaw("the patched document is too large", operation.line)
            target = _updated(target, result, operation.line)
    return target


def _updated(old: Node | None, value: Any, line: int) -> Node:
    """Return the nodes for `value`. Those that differ from the nodes of `old` get this line."""
    if old is not None and repr(old.plain()) == repr(value):  # `==` would take 1 for true
        return old
    if isinstance(value, dict):
        before = old.value if old and isinstance(old.value, dict) else {}
        return Node({key: _updated(before.get(key), each, line) for key, each in value.items()}, line)
    if isinstance(value, list) and old and isinstance(old.value, list):
        kept = {repr(each.plain()): each for each in old.value}
        return Node([kept.get(repr(each)) or _at_line(each, line) for each in value], line)
    return _at_line(value, line)
