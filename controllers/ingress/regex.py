r"""Parses a user's regular expression, and writes it anew. Pure.

The result means the same to PCRE2, which HAProxy uses, and to Python. Each literal that is not a letter, a
digit or a slash is written as `\xNN`, so the result has no space and no quote. Syntax that either engine
might refuse is refused here, since HAProxy would refuse its whole configuration.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from controllers.ingress.model import Unsupported

MAX_LENGTH = 1024
MAX_DEPTH = 20
MAX_COUNT = 1000
MAX_SIZE = 30_000  # an upper estimate of the compiled bytes. PCRE2 allows 64 KiB
SET_SIZE, GROUP_SIZE, ITEM_SIZE = 40, 12, 6
ANYWHERE = "^(?s:.*?)"  # before an expression, it lets a match begin at any place
_LITERAL = r"\\x[0-9a-fA-F]{2}|\\[^A-Za-z0-9]"
_TOKEN = re.compile(
    rf"""
      (?P<repeat>(?:[*+?]|\{{(?P<least>[0-9]+)(?:,(?P<most>[0-9]*))?\}})\??)
    | (?P<behind>\(\?<[=!](?:{_LITERAL}|[\w/-])+\))
    | (?P<open>\((?:\?[:=!]|\?P?<[A-Za-z_]\w*>|(?![?*])))
    | (?P<close>\))
    | (?P<anchor>[|^$]|\\[bB])
    | (?P<set>\[\^?+\]?+(?:\\.|(?!\[:)[^\]\\])*\])
    | (?P<type>\.|\\[dDwWsS])
    | (?P<literal>{_LITERAL}|[^\\(\[])
    """,
    re.VERBOSE | re.ASCII,
)
_CHARACTER = rf"{_LITERAL}|[^\\]"
_IN_SET = re.compile(rf"(\\[dDwWsS])|({_CHARACTER})(?:-({_CHARACTER}))?|(\\.)")
_SPECIAL = re.compile(r"[\\.^$|()\[\]{}*+?]")


def escape(text: str | bytes) -> str:
    """The expression that matches the UTF-8 bytes of a text."""
    return "".join(
        chr(byte) if bytes([byte]).isalnum() or byte == ord("/") else f"\\x{byte:02x}"
        for byte in (text.encode() if isinstance(text, str) else text)
    )


def literal_prefix(text: str) -> str:
    """The text with which each match of an expression begins, even if the expression is malformed."""
    outside = text
    for _ in range(MAX_DEPTH):
        outside = re.sub(r"\([^()]*\)", "", outside)
    found = _SPECIAL.search(text)
    if found is None or "|" in outside:
        return "" if found else text
    return text[: max(found.start() - (found[0] in "*?{"), 0)]


def translate(text: str, *, ignore_case: bool = False) -> str:
    """The expression as one group that captures nothing. Raises Unsupported."""
    try:
        if len(text) > MAX_LENGTH or not (text.isascii() and text.isprintable()):
            raise ValueError(f"it must have at most {MAX_LENGTH} printable characters of ASCII")
        flags = "i" if ignore_case or text.startswith("(?i)") else ""
        written = f"(?{flags}:{_Writer().write(text.replace('(?i)', '') if flags else text)})"
        re.compile(written)
    except (ValueError, re.error) as error:
        reason = error.msg if isinstance(error, re.error) else error
        raise Unsupported(f"the regular expression {text[:80]!r} cannot be used: {reason}") from None
    return written


def _tokens(text: str) -> Iterator[re.Match[str]]:
    position = 0
    while position < len(text):
        if (token := _TOKEN.match(text, position)) is None:
            raise ValueError(f"{text[position : position + 4]!r} is malformed or not supported")
        position = token.end()
        yield token


def _literal(token: str) -> str:
    return token if token.startswith("\\x") else escape(token[-1])


def _set(token: str) -> str:
    opening, items = "[^" if token.startswith("[^") else "[", []
    for kind, first, last, unknown in _IN_SET.findall(token[len(opening) : -1]):
        if unknown:
            raise ValueError(f"{unknown!r} is not supported")
        items.append(kind or _literal(first) + (f"-{_literal(last)}" if last else ""))
    return f"{opening}{''.join(items)}]"


@dataclass
class _Writer:
    """`sizes` has the size of each open group. `last` is that of the item that may be repeated now, or 0."""

    sizes: list[int] = field(default_factory=lambda: [0])
    repeatable: list[bool] = field(default_factory=list)
    last: int = 0

    def write(self, text: str) -> str:
        """Raises ValueError."""
        written = "".join(map(self._token, _tokens(text)))
        if len(self.sizes) > 1:
            raise ValueError("a parenthesis is not closed")
        if self.sizes[0] > MAX_SIZE:
            raise ValueError("it is too large")
        return written

    def _add(self, size: int, *, repeatable: bool = True) -> None:
        self.sizes[-1] += size
        self.last = size if repeatable else 0

    def _token(self, token: re.Match[str]) -> str:
        kind, text = token.lastgroup, token[0]
        if kind == "repeat":
            self._repeat(token)
        elif kind == "open":
            return self._open(text)
        elif kind == "close":
            if len(self.sizes) == 1:
                raise ValueError("a parenthesis is not opened")
            self._add(self.sizes.pop(), repeatable=self.repeatable.pop())
        elif kind == "behind":
            self._add(GROUP_SIZE + ITEM_SIZE * len(text), repeatable=False)
            return f"{text[:4]}{''.join(_literal(each[0]) for each in _tokens(text[4:-1]))})"
        elif kind == "set":
            self._add(SET_SIZE)
            return _set(text)
        else:
            self._add(ITEM_SIZE, repeatable=kind != "anchor")
        return _literal(text) if kind == "literal" else text

    def _open(self, text: str) -> str:
        if len(self.sizes) > MAX_DEPTH:
            raise ValueError(f"it has more than {MAX_DEPTH} levels of groups")
        self.sizes.append(GROUP_SIZE)
        self.repeatable.append(text not in ("(?=", "(?!"))
        self.last = 0
        return "(" if text.endswith(">") else text

    def _repeat(self, token: re.Match[str]) -> None:
        """PCRE2 compiles a group with a count to that many copies."""
        if not self.last:
            raise ValueError(f"{token[0]!r} has nothing to repeat")
        count = max(int(token["least"] or 0), int(token["most"] or 0))
        if count > MAX_COUNT:
            raise ValueError(f"a count is above {MAX_COUNT}")
        copies = count if token.string[token.start() - 1] == ")" else 0
        self._add(ITEM_SIZE + copies * (self.last + GROUP_SIZE), repeatable=False)
