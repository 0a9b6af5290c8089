"""Matches command output against the expected-output patterns in the lab pages (text.py). Does no I/O.

Text matches literally, with these exceptions. A line `...` matches any number of lines. `<any>`, `<word>`,
`<number>`, `<hex>`, `<time>` and `<age>` match changing values. Any other `<...>` is literal. Consecutive
spaces count as one. Leading and trailing spaces and empty lines are ignored.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

GAP = "..."
KINDS = {
    "any": r".*",
    "word": r"\S+",
    "number": r"-?\d+(?:\.\d+)?",
    "hex": r"[0-9a-fA-F]+",
    "time": r"\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2}\S*",
    "age": r"(?:\d+[dhms])+|<unknown>",
}
TOKEN = re.compile(r"<(\w+)>")


@dataclass(frozen=True)
class Difference:
    """The first line at which the output differs from the pattern. A side that has ended is None."""

    expected: str | None
    found: str | None

    def __str__(self) -> str:
        if self.expected is None:
            return f"the output continues with {self.found!r}"
        if self.found is None:
            return f"the output ends before {self.expected!r}"
        return f"expected {self.expected!r}, found {self.found!r}"


def has_marks(text: str) -> bool:
    """Return True if the text contains a placeholder for a changing value, such as `<word>`."""
    return any(name in (*KINDS, "host", "address") for name in TOKEN.findall(text))


def lines_of(text: str) -> list[str]:
    """Return the non-empty lines of the text, with each run of whitespace collapsed to one space."""
    lines = (" ".join(line.split()) for line in text.splitlines())
    return [line for line in lines if line]


def line_matches(expected: str, found: str) -> bool:
    """Return True if an output line matches a pattern line. Both must be normalized with `lines_of`."""
    pieces: list[str] = []
    end = 0
    for token in TOKEN.finditer(expected):
        name = token[1]
        if name not in KINDS:
            continue
        pieces.append(re.escape(expected[end : token.start()]))
        pieces.append(f"(?:{KINDS[name]})")
        end = token.end()
    pieces.append(re.escape(expected[end:]))
    return re.fullmatch("".join(pieces), found) is not None


def compare(expected: str, found: str) -> Difference | None:
    """Return the first difference between the pattern and the output `found`, or None if they match."""
    aligned = _align(_runs(expected), lines_of(found))
    return aligned if isinstance(aligned, Difference) else None


def excerpt(expected: str, found: str) -> str:
    """Return the lines of `found` that the pattern matches, as printed, with `...` for the skipped lines.

    Raises ValueError if `found` does not match.
    """
    runs = _runs(expected)
    starts = _align(runs, lines_of(found))
    if isinstance(starts, Difference):
        raise ValueError(str(starts))  # noqa: TRY004 (the output is wrong, not its type)
    printed = [line.rstrip() + "\n" for line in found.splitlines() if line.strip()]
    pieces = ["".join(printed[start : start + len(run)]) for start, run in zip(starts, runs, strict=True)]
    return f"{GAP}\n".join(pieces)


def _runs(expected: str) -> list[list[str]]:
    """Split a pattern at its `...` lines into runs of lines. A `...` at either end adds an empty run."""
    runs: list[list[str]] = [[]]
    for line in lines_of(expected):
        if line == GAP:
            runs.append([])
        else:
            runs[-1].append(line)
    return runs


def _align(runs: Sequence[Sequence[str]], found: Sequence[str]) -> list[int] | Difference:
    """Return the index in `found` at which each run of pattern lines matches, or the first difference.

    The first run must match at the start of the output, and the last run at its end. The other runs may match
    anywhere, so their earliest match is used.
    """
    starts: list[int] = []
    position = 0
    for number, run in enumerate(runs):
        if number == 0:
            start = 0
        elif number == len(runs) - 1:
            start = max(position, len(found) - len(run))
        elif (place := _find(run, found, position)) is not None:
            start = place
        else:
            return Difference(run[0], None)
        if (difference := _run_differs(run, found, start)) is not None:
            return difference
        starts.append(start)
        position = start + len(run)
    if position < len(found):
        return Difference(None, found[position])
    return starts


def _run_differs(run: Sequence[str], found: Sequence[str], start: int) -> Difference | None:
    for offset, line in enumerate(run):
        if start + offset >= len(found):
            return Difference(line, None)
        if not line_matches(line, found[start + offset]):
            return Difference(line, found[start + offset])
    return None


def _find(run: Sequence[str], found: Sequence[str], start: int) -> int | None:
    places = range(start, len(found) - len(run) + 1)
    return next((place for place in places if _run_differs(run, found, place) is None), None)
