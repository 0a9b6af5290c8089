"""Writes any text as data in HAProxy's configuration. Pure.

Text is written as it is only if it has no character with a meaning to HAProxy, and otherwise in hexadecimal.
Names of headers, cookies and certificates cannot be encoded, so `filters.py` and `model.py` have refused all
but harmless ones. Regular expressions come from `regex.py`.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass, field

SUFFIXES = (".pem", ".list", ".lua")
MAX_STEPS = 1_000_000  # an expression that backtracks gives up after a few milliseconds
_PLAIN = re.compile(r"[A-Za-z0-9/_.][A-Za-z0-9/_.~:=@+-]*")


@dataclass
class Files:
    """The files that a configuration names. Their names change with their content."""

    folder: str
    contents: dict[str, bytes] = field(default_factory=dict)

    def add(self, content: bytes, suffix: str) -> str:
        """Returns the path of the file."""
        self.contents[name := f"{digest(content)}.{suffix}"] = content
        return f"{self.folder}/{name}"

    def add_list(self, lines: Iterable[str]) -> str:
        return self.add("".join(f"{line}\n" for line in lines).encode(), "list")

    def add_lua(self, source: str) -> str:
        """Returns the section that loads it."""
        return f"\nglobal\n    lua-load {self.add(source.encode(), 'lua')}\n"


def indented(lines: Iterable[str]) -> str:
    return "".join(f"    {line}\n" for line in lines)


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]


def hexadecimal(text: str, encoding: str = "utf-8") -> str:
    """A text as the converter `hex` gives it."""
    return text.encode(encoding).hex().upper()


def compared(sample: str, how: str, text: str, encoding: str = "utf-8") -> str:
    """A test of a sample against any text. `how` is str, beg or end."""
    if _PLAIN.fullmatch(text):
        return f"{sample} -m {how} {text}"
    return f"{sample},hex -m {how} {hexadecimal(text, encoding)}"


def literal(text: str) -> str:
    """Any text as a word of a format string."""
    return text if _PLAIN.fullmatch(text) else f"%[bin({text.encode().hex()})]"


def word(text: str) -> str:
    """Any text without a NUL as one word of a line."""
    return "".join(f"\\x{byte:02x}" for byte in text.encode())


def expression(pattern: str) -> str:
    """A regular expression as one word. The engine takes one that gives up as one that does not match."""
    return f"'(*LIMIT_MATCH={MAX_STEPS}){pattern}'"
