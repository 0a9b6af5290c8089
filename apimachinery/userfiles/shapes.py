"""Declares what a file may hold. A shape checks a node, returns its value, and describes itself. Pure."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from apimachinery.userfiles.nodes import Invalid, Node, below

REQUIRED: Any = object()
MAX_QUOTED = 60  # characters of a wrong value in a message
LISTED = 15  # known fields in a message
COMMA = 'inside { }, a comma ends a value: write "a,b" or [a, b]'


class Shape(Protocol):
    """The type of a field."""

    @property
    def title(self) -> str:
        """The rule for a value in words, for messages and for the reference."""

    def read(self, node: Node, where: str) -> Any:
        """The value of the node whose path is `where`. Raises Invalid."""


def wrong(node: Node, where: str, title: str, form: str = "must be {title}, not {value}") -> Invalid:
    """The error for a node that does not have the shape `title`."""
    if node.value is None or node.value == "":
        return Invalid(where, f"has no value; it must be {title}")
    if isinstance(node.value, dict | list):
        return Invalid(
            where, f"must be {title}, not a {'list' if isinstance(node.value, list) else 'mapping'}"
        )
    value = node.text if len(node.text) <= MAX_QUOTED else node.text[:MAX_QUOTED] + "..."
    return Invalid(where, form.format(title=title, value=repr(value)))


def suggestion(word: str, known: Iterable[str]) -> str:
    """The end of a message that names the most similar known word, or nothing."""
    spellings = {each.lower(): each for each in known}
    close = difflib.get_close_matches(word[:MAX_QUOTED].lower(), spellings, n=1, cutoff=0.7)
    return f"; did you mean {spellings[close[0]]}?" if close else ""


@dataclass(frozen=True)
class Text:
    """Text that is not empty, and matches `pattern`."""

    title: str = "text"
    pattern: re.Pattern[str] | None = None

    def read(self, node: Node, where: str) -> str:
        # `no` and `on` are names too, although YAML 1.1 takes them for booleans.
        is_word = isinstance(node.value, bool) and node.text.lower() not in ("true", "false")
        text = node.text if is_word else node.value
        if isinstance(text, str) and text and (self.pattern is None or self.pattern.fullmatch(text)):
            return text
        if isinstance(text, int | float) and self.pattern is None:
            raise Invalid(where, f"must be {self.title}; put it in quotes")
        raise wrong(node, where, self.title)


@dataclass(frozen=True)
class Parsed:
    """A scalar whose text `parse` converts. It raises ValueError for a wrong one."""

    title: str
    parse: Callable[[str], Any]

    def read(self, node: Node, where: str) -> Any:
        if node.value is None or isinstance(node.value, dict | list):
            raise wrong(node, where, self.title)
        try:
            return self.parse(node.text.strip())
        except ValueError, OverflowError:
            raise wrong(node, where, self.title, "{value} is not {title}") from None


@dataclass(frozen=True)
class Choice:
    """One of some words, in any case."""

    words: Sequence[str]

    @property
    def title(self) -> str:
        return f"one of {', '.join(self.words)}"

    def read(self, node: Node, where: str) -> str:
        for word in self.words:
            if node.text.strip().lower() == word.lower():
                return word
        raise wrong(node, where, self.title)


@dataclass(frozen=True)
class Whole:
    """A whole number, also in quotes or after `prefix`."""

    least: int
    most: int
    prefix: str = ""

    @property
    def title(self) -> str:
        return f"a whole number from {self.least} to {self.most}"

    def read(self, node: Node, where: str) -> int:
        value = node.value
        if isinstance(value, str) and re.fullmatch(r"[0-9]{1,20}", value.strip().removeprefix(self.prefix)):
            value = int(value.strip().removeprefix(self.prefix))
        if type(value) is not int or not self.least <= value <= self.most:
            raise wrong(node, where, self.title)
        return value


@dataclass(frozen=True)
class Switch:
    """A boolean, also in quotes."""

    title: str = "true or false"

    def read(self, node: Node, where: str) -> bool:
        if isinstance(node.value, bool):
            return node.value
        if node.text.lower() not in ("true", "false"):
            raise wrong(node, where, self.title)
        return node.text.lower() == "true"


@dataclass(frozen=True)
class Anything:
    """Any value. Its reader checks it."""

    title: str = "any value"

    def read(self, node: Node, where: str) -> Any:
        return node.plain()


@dataclass(frozen=True)
class ListOf:
    """A list, as a tuple. A single scalar is a list of one."""

    item: Shape

    @property
    def title(self) -> str:
        return "a list" if isinstance(self.item, Record) else f"a list; each is {self.item.title}"

    def read(self, node: Node, where: str) -> tuple[Any, ...]:
        if isinstance(node.value, list):
            return tuple(self.item.read(each, f"{where}[{at}]") for at, each in enumerate(node.value))
        if isinstance(node.value, dict) or node.value is None or isinstance(self.item, Record):
            raise wrong(node, where, "a list")
        return (self.item.read(node, where),)


@dataclass(frozen=True)
class EvenIfEmpty:
    """A list for which an empty value differs from a missing one, which is None."""

    shape: ListOf

    @property
    def title(self) -> str:
        return self.shape.title

    def read(self, node: Node, where: str) -> tuple[Any, ...] | None:
        return None if node.value is None else self.shape.read(node, where)


def members(node: Node, where: str) -> Mapping[str, Node]:
    """The members of a mapping. Raises Invalid for any other node."""
    if not isinstance(node.value, dict):
        raise wrong(node, where, "a mapping")
    return node.value


def is_blank(node: Node) -> bool:
    """True if nothing at all is written, not even `null`."""
    return node.value is None and not node.text


def unknown(parent: Node, where: str, key: str, known: Collection[str]) -> Invalid:
    """The refusal of a member that is not among `known`, with its likely cause."""
    member = parent.value[key]
    if is_blank(member) and parent.in_braces:
        hint = "; a colon needs a space after it" if ":" in key else f"; {COMMA}"
    elif "\xa0" in key:
        hint = "; it has a no-break space"
    else:
        hint = suggestion(key, known) or (f" (there are {', '.join(known)})" if len(known) <= LISTED else "")
    return Invalid(below(where, key[:MAX_QUOTED]), f"unknown field{hint}", member.line)


@dataclass(frozen=True)
class MapOf:
    """A mapping whose keys the user chooses. `placeholder` stands for them in the reference."""

    value: Shape
    key: Shape
    placeholder: str
    title: str = "a mapping"

    def read(self, node: Node, where: str) -> dict[str, Any]:
        found = {}
        for written, member in members(node, where).items():
            here = below(where, written)
            if is_blank(member):
                raise Invalid(
                    here, f"has no value; {COMMA if node.in_braces else f'it must be {self.value.title}'}"
                )
            key = self.key.read(Node.of(written), here)
            if key in found:
                raise Invalid(here, f"appears twice, also as {key}")
            found[key] = self.value.read(member, here)
        return found


@dataclass(frozen=True)
class Field:
    """One field of a record.

    A list or mapping that is left empty has its default. So has a scalar that is `optional`.
    `usually` describes a default that depends on other fields.
    """

    name: str
    shape: Shape
    default: Any = REQUIRED
    meaning: str = ""
    optional: bool = False
    usually: str = ""

    def read(self, node: Node | None, where: str) -> Any:
        may_be_empty = self.optional or isinstance(self.shape, Record | MapOf | ListOf)
        if node is not None and not (may_be_empty and node.value in (None, "", [], {})):
            return self.shape.read(node, where)
        if self.default is REQUIRED:
            raise Invalid(where, "required" if node is None else "must not be empty")
        return self.shape.read(Node({}), where) if isinstance(self.shape, Record) else self.default


class Record:
    """A mapping with known fields, as a dict that has all of them."""

    title = "a mapping"

    def __init__(self, *fields: Field) -> None:
        self.fields = {field.name: field for field in fields}

    def read(self, node: Node, where: str) -> dict[str, Any]:
        given = members(node, where)
        for key in given:
            if key not in self.fields:
                raise unknown(node, where, key, self.fields)
        return {name: field.read(given.get(name), below(where, name)) for name, field in self.fields.items()}


def walk(shape: Shape, where: str = "") -> Iterator[tuple[str, Field]]:
    """All fields below a shape with their paths, for a reference."""
    if isinstance(shape, ListOf):
        yield from walk(shape.item, f"{where}[]")
    elif isinstance(shape, MapOf):
        yield from walk(shape.value, below(where, shape.placeholder))
    elif isinstance(shape, Record):
        for name, field in shape.fields.items():
            yield below(where, name), field
            yield from walk(field.shape, below(where, name))
