"""Reads the files of `fileKeyRef` (KEP-3721). Pure.

Each entry is `NAME='value'`, as a shell reads it. A value may have several lines. `#` begins a comment.
"""

from __future__ import annotations

import re

_SKIPPED = re.compile(r"(?:\s+|#[^\n]*)*+")
_ENTRY = re.compile(r"([^=\s][^=\n]*+)='([^']*+)'(?=\s|$)[ \t\r]*+(?=#|\n|$)")


def value_of(text: str, key: str) -> str | None:
    """The first value of a key; None if there is none. Raises ValueError for a wrong entry before it."""
    at = 0
    while (skipped := _SKIPPED.match(text, at)) and (at := skipped.end()) < len(text):
        entry = _ENTRY.match(text, at)
        if entry is None:  # the message has no part of the file, which may hold secrets
            raise ValueError(f"line {text.count(chr(10), 0, at) + 1} is not NAME='value'")
        if entry[1] == key:
            return entry[2]
        at = entry.end()
    return None
