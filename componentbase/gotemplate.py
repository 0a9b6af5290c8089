"""The part of Go's text/template that people give to `crictl --template`, or write in a Corefile. Pure.

It has fields, literals, pipes, `range`, `if`, `with` and `else`, and the functions of `FUNCTIONS`.
Variables and parentheses are refused by name. Every error is a ValueError.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

MAX_LENGTH = 2000  # characters; it also bounds the depth of blocks
_ACTION = re.compile(r"\{\{(.*?)\}\}", re.DOTALL)
_TRIMMED = re.compile(r"\s*(\{\{)-\s|\s-(\}\})\s*")
_WORD = re.compile(r'"(?:[^"\\]|\\.)*"|\||[^\s|]+')


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else value[key]
    return value


def _parse_int(text: str, base: int, bits: int) -> int:
    number = int(text, base)
    if number < 0 or number.bit_length() > (bits or 64):
        raise ValueError(f"template: error calling parseInt: {text} is out of range")
    return number


def _format(value: Any) -> str:
    """A value as Go prints it."""
    if value is None:
        return "<no value>"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list):
        return f"[{' '.join(map(_format, value))}]"
    if isinstance(value, dict):
        pairs = [f"{key}:{_format(value[key])}" for key in sorted(value)]
        return f"map[{' '.join(pairs)}]"
    return str(value)


FUNCTIONS: dict[str, Callable[..., Any]] = {
    "eq": lambda first, *others: first in others,
    "index": _index,
    "json": lambda value: json.dumps(value, sort_keys=True, separators=(",", ":")),
    "len": len,
    "lower": str.lower,
    "ne": lambda first, second: first != second,
    "not": lambda value: not value,
    "parseInt": _parse_int,
    "println": lambda *values: " ".join(map(_format, values)) + "\n",
    "title": str.title,
    "upper": str.upper,
}


@dataclass
class _Action:
    """What stands between braces. Without a keyword, its value is printed."""

    keyword: str
    words: list[str]
    body: list[str | _Action] = field(default_factory=list)
    otherwise: list[str | _Action] = field(default_factory=list)


def render(template: str, document: Any) -> str:
    return "".join(_execute(_nodes_of(template), document))


def names_in(template: str) -> set[str]:
    """Check the syntax of a template, and return the fields and functions that it uses."""
    words: set[str] = set()
    nodes = _nodes_of(template)
    while nodes:
        node = nodes.pop()
        if isinstance(node, _Action):
            words.update(node.words)
            nodes += [*node.body, *node.otherwise]
    return {word for word in words if word != "|" and not _is_literal(word)}


def _is_literal(word: str) -> bool:
    return word.startswith('"') or word.isdecimal() or word in ("true", "false")


def _nodes_of(template: str) -> list[str | _Action]:
    if len(template) > MAX_LENGTH:
        raise ValueError(f"template: longer than {MAX_LENGTH} characters")
    # The pieces are text and actions in turns.
    pieces = enumerate(_ACTION.split(_TRIMMED.sub(r"\1\2", template)))
    nodes, closing = _parse(pieces)
    if closing:
        raise ValueError(f"template: unexpected {closing!r}")
    return nodes


def _parse(pieces: Iterator[tuple[int, str]]) -> tuple[list[str | _Action], str]:
    """The nodes up to the next `else` or `end`, and that word; "" at the end of the template."""
    nodes: list[str | _Action] = []
    for number, piece in pieces:
        if number % 2 == 0:
            if "{{" in piece:
                raise ValueError("template: unclosed action")
            nodes.append(piece)
            continue
        words = _WORD.findall(piece)
        if words in (["else"], ["end"]):
            return nodes, words[0]
        if not words or words[0] not in ("range", "if", "with"):
            nodes.append(_Action("", words))
            continue
        block = _Action(words[0], words[1:])
        block.body, closing = _parse(pieces)
        if closing == "else":
            block.otherwise, closing = _parse(pieces)
        if closing != "end":
            raise ValueError(f"template: {block.keyword} has no end")
        nodes.append(block)
    return nodes, ""


def _execute(nodes: list[str | _Action], dot: Any) -> Iterator[str]:
    for node in nodes:
        if isinstance(node, str):
            yield node
            continue
        value = _evaluate_pipeline(node.words, dot)
        if not node.keyword:
            yield _format(value)
        elif not value:
            yield from _execute(node.otherwise, dot)
        elif node.keyword == "range":
            for item in _items(value):
                yield from _execute(node.body, item)
        else:
            yield from _execute(node.body, value if node.keyword == "with" else dot)


def _items(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return [value[key] for key in sorted(value)]
    if isinstance(value, list):
        return value
    raise ValueError(f"template: range can't iterate over {_format(value)}")


def _evaluate_pipeline(words: list[str], dot: Any) -> Any:
    """The result of each command is the last argument of the next."""
    piped: list[Any] = []
    while "|" in words:
        bar = words.index("|")
        piped = [_evaluate_command(words[:bar], piped, dot)]
        words = words[bar + 1 :]
    return _evaluate_command(words, piped, dot)


def _evaluate_command(words: list[str], piped: list[Any], dot: Any) -> Any:
    if not words:
        raise ValueError("template: missing value for command")
    name, *operands = words
    if name not in FUNCTIONS:
        if operands or piped:
            raise ValueError(f"template: not supported here: {name}")
        return _evaluate_operand(name, dot)
    arguments = [_evaluate_operand(word, dot) for word in operands]
    try:
        return FUNCTIONS[name](*arguments, *piped)
    except (TypeError, IndexError) as error:
        raise ValueError(f"template: error calling {name}: {error}") from error


def _evaluate_operand(word: str, dot: Any) -> Any:
    if _is_literal(word):
        return json.loads(word)
    if not word.startswith("."):
        raise ValueError(f"template: not supported here: {word}")
    value = dot
    for name in filter(None, word.split(".")):
        if not isinstance(value, dict) or name not in value:
            raise ValueError(f'template: map has no entry for key "{name}"')
        value = value[name]
    return value
