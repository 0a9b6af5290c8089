"""Formats rows of text as aligned columns, for the output of commands."""

from __future__ import annotations

from collections.abc import Iterable, Sequence


def table(
    header: Sequence[str], rows: Iterable[Sequence[object]], *, gap: int = 3, min_width: int = 0
) -> str:
    """Format a header and rows as a table with at least `gap` spaces between the columns.

    `min_width` is the smallest width of a column, including its gap.
    """
    lines = [header, *([str(cell) for cell in row] for row in rows)]
    widths = [max(min_width, gap + max(map(len, column))) for column in zip(*lines, strict=True)]
    return "\n".join("".join(map(str.ljust, line, widths, strict=False)).rstrip() for line in lines)
