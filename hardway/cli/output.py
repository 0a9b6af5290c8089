"""The `-o json` and `-o yaml` options, which print a command's result in machine-readable form."""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Iterable, Sequence

from apimachinery import yamldoc

NUMBERS = frozenset({"RESTARTS", "COUNT", "TERM", "REVISION", "OBJECTS", "HOSTS"})  # columns
KEYS = {
    "FOR": "uptime",
    "SIZE / PROBLEM": "size",
    "PROBLEM": "trouble",
    "PODS' RANGE": "podCIDR",
    "PODS": "phase",
    "ADD-ON": "name",
}


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-o", "--output", choices=("text", "json", "yaml"), default="text", help="format (default: text)"
    )


def show(arguments: argparse.Namespace, text: str, data: object) -> None:
    """Print `data` as JSON or YAML if `--output` asks for it, and otherwise print `text`."""
    if arguments.output == "json":
        print(json.dumps(data, indent=2))
    elif arguments.output == "yaml":
        print(yamldoc.text(data), end="")
    else:
        print(text)


def warn(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr)


def records(header: Sequence[str], rows: Iterable[Sequence[str]]) -> list[dict[str, object]]:
    """Convert table rows to dicts for JSON or YAML output.

    A column title such as `LAST EXIT` becomes the key `lastExit`, and an empty cell becomes None.
    """
    return [
        {_key(title): _value(title, cell) for title, cell in zip(header, row, strict=True)} for row in rows
    ]


def _key(title: str) -> str:
    first, *rest = re.findall("[a-z]+", title.lower())
    return KEYS.get(title) or "".join([first, *map(str.capitalize, rest)])


def _value(title: str, cell: str) -> object:
    if cell in ("", "-"):
        return None
    return int(cell) if title in NUMBERS and cell.isdecimal() else cell
