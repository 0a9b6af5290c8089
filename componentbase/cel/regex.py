"""Regular expressions with Go's syntax (RE2). The time for a match grows only linearly with the text.

Errors have the same text as in Go's `regexp.Compile`. Texts are searched as UTF-8.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import re2

from apimachinery.memo import remembered

_OPTIONS = re2.Options()
_OPTIONS.log_errors = False
_WORDS = {
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "no argument for repetition operator": "missing argument to repetition operator",
    "bad repetition operator": "invalid nested repetition operator",
    "invalid repetition size": "invalid repeat count",
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "trailing \\": "trailing backslash at end of expression",
}


class BadPattern(ValueError):
    """The pattern is invalid. The message gives the reason."""


@remembered(4096)
def compiled(pattern: str) -> Any:
    """Compile a pattern. The result has `search` and `finditer`, as in `re`. Raises BadPattern."""
    try:
        return re2.compile(pattern, _OPTIONS)
    except re2.error as error:
        raise BadPattern(_reason(error)) from None


def _reason(error: Exception) -> str:
    given = error.args[0] if error.args else ""
    text = given.decode(errors="replace") if isinstance(given, bytes) else str(given)
    what, _, where = text.partition(": ")
    return f"error parsing regexp: {_WORDS.get(what, what)}" + (f": `{where}`" if where else "")


@remembered(4096)
def _searcher(pattern: str) -> Callable[[str], bool]:
    """A fast search that returns only true or false.

    The package's own `search` spends most of its time on computing positions.
    """
    expression = compiled(pattern)

    def search(text: str) -> bool:
        encoded = text.encode()
        found = expression._regexp.Match(re2._Anchor.UNANCHORED, encoded, 0, len(encoded))
        return bool(found[0][0] >= 0)

    try:
        search("")
    except AttributeError, TypeError, LookupError:  # a newer version has changed its private interface
        return lambda text: expression.search(text) is not None
    return search


def matches(text: str, pattern: str) -> bool:
    """True if the pattern matches anywhere in the text. Raises BadPattern."""
    return _searcher(pattern)(text)
