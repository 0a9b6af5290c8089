"""Reads YAML documents as Kubernetes does: into JSON values, by the YAML 1.1 rules of Go's library.

libyaml's parser returns events, and this module builds nodes. `yes` is a boolean, `010` is eight, and a
date is a string. Aliases are copied, and the copies are limited.
"""

from __future__ import annotations

import base64
import binascii
import itertools
import math
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import yaml

from apimachinery.objects import MAX_DEPTH
from apimachinery.yamlnodes import Invalid, Node

MAX_COPIED = 3 * 1024 * 1024  # characters of text in copies for aliases
REPLACEMENT = "\ufffd"
_MERGE = "<<"
_TOO_DEEP = f"the document is nested deeper than {MAX_DEPTH} levels"

_TAG = "tag:yaml.org,2002:"
_STR, _INT, _FLOAT, _BOOL, _NULL = (_TAG + name for name in ("str", "int", "float", "bool", "null"))
_RESOLVED = ("", _STR, _INT, _FLOAT, _BOOL, _NULL)
_WORDS: Mapping[str, Any] = {
    **dict.fromkeys(["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"], True),
    **dict.fromkeys(["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"], False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
}
_INTEGER = re.compile(r"([-+]?)(?:0[xX]([0-9a-fA-F]+)|0[bB]([01]+)|0[oO]?([0-7]+)|(0|[1-9][0-9]*))")
_DECIMAL = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_HALF = re.compile("[\ud800-\udfff]")


class Duplicate(NamedTuple):
    """A key that is set again. `flaw` is None if a user's file may do that, as with a key from `<<`."""

    in_go: str
    flaw: Invalid | None


def build(
    content: str | bytes,
    limit: int | None = None,
    *,
    for_api: bool = True,
    undecoded: bool = False,
    max_values: float = math.inf,
) -> tuple[list[Node], list[Duplicate]]:
    """The documents, at most `limit`, and their duplicate keys. Raises Invalid and YAMLError.

    Keys stay as they are written, except `for_api`: kubectl sends the key `on` as `true`, and `010` as `8`.
    With `undecoded`, U+FFFD stands for bytes of another encoding, and is refused outside of comments.
    """
    parser = yaml.CSafeLoader(content)
    try:
        reader = _Reader(parser, for_api=for_api, undecoded=undecoded, max_values=max_values)
        return list(itertools.islice(reader.documents(), limit)), reader.duplicates
    except yaml.MarkedYAMLError as error:
        # libyaml reads ahead, so it can reach its own, higher limit first.
        if error.problem == "exceeded maximum nesting depth" and error.problem_mark:
            raise Invalid("", _TOO_DEEP, error.problem_mark.line + 1) from None
        raise
    finally:
        parser.dispose()


def read(content: bytes, limit: int | None) -> tuple[list[Any], tuple[str, ...]]:
    """The values of at most `limit` documents, and a text for each duplicate key. Raises ValueError."""
    try:
        documents, duplicates = build(content, limit)
    except yaml.YAMLError as error:
        raise ValueError(_explain(error)) from None
    except Invalid as error:
        raise ValueError(error.in_go) from None
    return [document.plain() for document in documents], tuple(each.in_go for each in duplicates)


def write(document: Any, *, sort_keys: bool) -> str:
    """A document as YAML. Strings that any YAML 1.1 parser would read as booleans or numbers are quoted."""
    return str(yaml.dump(document, Dumper=_Writer, allow_unicode=True, sort_keys=sort_keys))


class _Writer(yaml.CSafeDumper):
    """A YAML writer without aliases, because JSON has none. Repeated values are written in full."""

    def ignore_aliases(self, data: Any) -> bool:
        return True


_Writer.add_implicit_resolver(_BOOL, re.compile(r"[yYnN]\Z"), list("yYnN"))
_Writer.add_implicit_resolver(_INT, re.compile(rf"({_INTEGER.pattern})\Z"), list("-+0123456789"))
_Writer.add_implicit_resolver(_FLOAT, re.compile(rf"({_DECIMAL.pattern})\Z"), list("-+.0123456789"))


def _explain(error: yaml.YAMLError) -> str:
    """The message with the line number of Go's library. Only errors of the scanner count lines from one."""
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        return " ".join(str(error).split())
    line = error.problem_mark.line
    if line and isinstance(error, yaml.scanner.ScannerError):
        line += 1
    return f"line {line}: {error.problem}" if line else str(error.problem)


class _Reader:
    """Builds nodes from the events of a parser. Its methods raise Invalid."""

    def __init__(self, parser: Any, *, for_api: bool, undecoded: bool, max_values: float) -> None:
        self._next = parser.get_event
        self._for_api, self._undecoded, self._max_values = for_api, undecoded, max_values
        self._anchors: dict[str, Node] = {}
        self._path: list[str | int] = []
        self._nodes = self._copied_nodes = self._copied_text = 0
        self.duplicates: list[Duplicate] = []

    def documents(self) -> Iterator[Node]:
        self._next()  # the start of the stream
        while type(self._next()) is not yaml.StreamEndEvent:
            self._anchors.clear()
            yield self._node(self._next())
            self._next()  # the end of the document

    def _invalid(self, problem: str, line: int, in_go: str = "") -> Invalid:
        where = "".join(
            f"[{part}]" if isinstance(part, int) else f".{part}" for part in self._path[:20] if part != ""
        )
        return Invalid(where.removeprefix("."), problem, line, in_go)

    def _node(self, event: Any) -> Node:
        self._nodes += 1
        kind, line = type(event), event.start_mark.line + 1
        if self._nodes > self._max_values:
            raise Invalid("", f"the file has more than {self._max_values:,} keys and values", line)
        if kind is yaml.ScalarEvent:
            if self._undecoded and REPLACEMENT in event.value:
                raise self._invalid("the text is not UTF-8; save the file in that encoding", line)
            try:
                node = Node(scalar(event), line, event.value, False, event.style == "|")
            except (ValueError, OverflowError) as error:
                raise self._invalid(str(error), line) from None
        elif kind is yaml.AliasEvent:
            return self._alias(event.anchor, line)
        elif len(self._path) >= MAX_DEPTH:
            raise self._invalid(_TOO_DEEP, line)
        else:
            self._path.append(0)
            value = self._mapping() if kind is yaml.MappingStartEvent else self._list()
            self._path.pop()
            node = Node(value, line, "", bool(event.flow_style))
        if event.anchor:
            self._anchors[event.anchor] = node
        return node

    def _list(self) -> list[Node]:
        items: list[Node] = []
        while type(event := self._next()) is not yaml.SequenceEndEvent:
            self._path[-1] = len(items)
            items.append(self._node(event))
        return items

    def _mapping(self) -> dict[str, Node]:
        members: dict[str, Node] = {}
        merged: set[str] = set()  # the names whose current value comes from `<<`
        while type(event := self._next()) is not yaml.MappingEndEvent:
            self._path[-1] = ""
            key = self._node(event)
            self._path[-1] = name = key.text
            node = self._node(self._next())
            if type(key.value) is not str:
                name = self._name(key, node)
            if name == _MERGE and type(event) is yaml.ScalarEvent and event.implicit[0]:
                self._merge(members, merged, node)
                continue
            if name in members:
                self._note_duplicate(key, node.line, None if name in merged else members[name])
                merged.discard(name)
            node.line = key.line
            members[name] = node
        return members

    def _name(self, key: Node, member: Node) -> str:
        """The name of a member whose key is not a string."""
        if isinstance(key.value, bool):
            return str(key.value).lower() if self._for_api else key.text
        if isinstance(key.value, int | float):
            return (
                format(key.value, "g" if isinstance(key.value, float) else "d") if self._for_api else key.text
            )
        in_go = (
            f"unsupported map key: {'<nil>' if key.value is None else key.plain()}, value: {member.plain()}"
        )
        raise self._invalid("a key must be text; put text with { or [ in quotes", key.line, in_go)

    def _merge(self, members: dict[str, Node], merged: set[str], node: Node) -> None:
        """Add the members of one mapping or several, of which the first has precedence.

        As in Go's library, they replace earlier members, but only `for_api`.
        """
        mappings = node.value if isinstance(node.value, list) else [node]
        if not all(isinstance(each.value, dict) for each in mappings):
            in_go = "map merge requires map or sequence of maps as the value"
            raise self._invalid(f"{_MERGE} needs a mapping, or a list of them", node.line, in_go)
        for each in reversed(mappings) if self._for_api else mappings:
            for name, member in each.value.items():
                if name in members:
                    self._note_duplicate(Node(name), node.line, None)
                if self._for_api or name not in members:
                    members[name] = member
                    merged.add(name)

    def _note_duplicate(self, key: Node, value_line: int, first: Node | None) -> None:
        """In our own files, a key may follow its own `{}`, because users append to such files."""
        printed = f'"{key.value}"' if isinstance(key.value, str) else str(key.value).lower()
        flaw = None
        if first is not None and (self._for_api or first.value != {}):
            flaw = self._invalid(f"appears twice, first in line {first.line}", key.line)
        self.duplicates.append(Duplicate(f"line {value_line}: key {printed} already set in map", flaw))

    def _alias(self, anchor: str, line: int) -> Node:
        if anchor not in self._anchors:
            problem = f"no anchor is called {anchor!r}; put text with a * in quotes"
            raise self._invalid(problem, line, f"unknown anchor '{anchor}' referenced")
        try:
            node = self._copy(self._anchors[anchor], len(self._path))
        except OverflowError:
            in_go = "document contains excessive aliasing"
            raise self._invalid("the aliases make the document too large", line, in_go) from None
        node.line = line
        return node

    def _copy(self, node: Node, depth: int) -> Node:
        """A copy for an alias. Raises OverflowError if copies make up most of a large document."""
        self._nodes += 1
        self._copied_nodes += 1
        self._copied_text += len(node.text)
        few = self._copied_nodes <= 100 or self._nodes <= 1000
        is_in_proportion = few or self._copied_nodes <= self._nodes * _share(self._nodes)
        if self._copied_text > MAX_COPIED or depth > MAX_DEPTH or not is_in_proportion:
            raise OverflowError
        value = node.value
        if isinstance(value, dict):
            self._copied_text += sum(map(len, value))
            value = {name: self._copy(member, depth + 1) for name, member in value.items()}
        elif isinstance(value, list):
            value = [self._copy(item, depth + 1) for item in value]
        return Node(value, node.line, node.text, node.in_braces, node.is_literal)


def _share(nodes: int) -> float:
    """The allowed share of copies in a document. It is smaller for larger documents."""
    low, high = 400_000, 4_000_000
    return 0.99 - 0.89 * min(max(nodes - low, 0) / (high - low), 1)


def scalar(event: Any) -> Any:
    """The value of a scalar's event. Raises ValueError."""
    text, tag = event.value, event.tag or ""
    if not text.isascii() and _HALF.search(text):
        raise ValueError("found invalid Unicode character escape code")
    if tag == _TAG + "binary":
        return _binary(text)
    if tag == _STR or tag not in _RESOLVED or (not tag and not event.implicit[0]):
        return text
    value = _resolve(text)
    if tag == _FLOAT and type(value) is int:
        return value
    if tag and tag != _tag_of(value):
        found, wanted = _tag_of(value).removeprefix(_TAG), tag.removeprefix(_TAG)
        raise ValueError(f"cannot decode !!{found} `{text}` as a !!{wanted}")
    if type(value) is float:
        return _number(value)
    return value


def _resolve(text: str) -> Any:
    """The value of a plain scalar."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return text
    plain = text.replace("_", "")
    if found := _INTEGER.fullmatch(plain):
        sign, *digits = found.groups()
        value = next(int(part, base) for part, base in zip(digits, (16, 2, 8, 10), strict=True) if part)
        value = -value if sign == "-" else value
        return value if -(2**63) <= value < 2**64 else float(value)
    return float(plain) if _DECIMAL.fullmatch(plain) else text


def _tag_of(value: Any) -> str:
    return {bool: _BOOL, int: _INT, float: _FLOAT, type(None): _NULL}.get(type(value), _STR)


def _number(value: float) -> int | float:
    """A number in JSON. Raises ValueError for infinity and NaN."""
    if not math.isfinite(value):
        printed = "NaN" if math.isnan(value) else f"{value:+}".replace("inf", "Inf")
        raise ValueError(f"json: unsupported value: {printed}")
    return int(value) if value.is_integer() and abs(value) < 1e21 else value


def _binary(text: str) -> str:
    try:
        return base64.b64decode("".join(text.split()), validate=True).decode(errors="replace")
    except binascii.Error:
        raise ValueError("!!binary value contains invalid base64 data") from None
