"""Finds the line of a field in a Helm chart's template, because Helm reports only the template's name.

An unrendered template is not valid YAML, so this follows the keys of a field path by indentation as far as it
can. The line matters because a pull request shows an alert only on the lines that it changes.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from apimachinery.userfiles import nodes
from apimachinery.userfiles.text import decoded
from hardway.why.chain import Ref

_KEY = re.compile(r"(?P<indent> *(- +)?)(?P<name>[\w./-]+):(\s+(?P<value>.*))?")


class _Key(NamedTuple):
    line: int
    indent: int
    name: str
    value: str


def path_of(template: str, config_folder: Path) -> Path:
    """Locate a template on disk, assuming that the configuration file is in the chart or next to it.

    The template path that Helm reports begins with the chart's name.
    """
    candidates = (config_folder / template, config_folder / template.partition("/")[2])
    return next(filter(os.path.isfile, candidates), Path(template))


def line_in(path: Path, about: Ref, field: str) -> int:
    """Return the line of an object's field in a template, or 1 if the file or the object is not found."""
    try:
        text = decoded(nodes.content_of(path)) if path.is_file() else ""
    except OSError:
        return 1
    return line_of(text, about, field)


def line_of(text: str, about: Ref, field: str) -> int:
    of_kind = [keys for keys in _documents(text) if _has(keys, "kind", about.kind)]
    if not of_kind:
        return 1
    # Most names are template expressions, so fall back to the first object of this kind.
    keys = next((keys for keys in of_kind if _has(keys, "metadata.name", about.name)), of_kind[0])
    found = _follow(keys, field) or _follow(keys, "kind")
    return found[-1].line


def _documents(text: str) -> list[list[_Key]]:
    documents: list[list[_Key]] = [[]]
    for number, line in enumerate(text.split("\n"), start=1):
        if line.startswith("---"):
            documents.append([])
        elif match := _KEY.fullmatch(line.rstrip()):
            value = (match["value"] or "").strip("\"'")
            documents[-1].append(_Key(number, len(match["indent"]), match["name"], value))
    return documents


def _has(keys: Sequence[_Key], path: str, value: str) -> bool:
    found = _follow(keys, path)
    return bool(found) and found[-1].value == value


def _follow(keys: Sequence[_Key], path: str) -> list[_Key]:
    """Return the keys along a field path, as far as the template has them.

    In a list, the first item that has the key is used.
    """
    found = []
    for name in re.sub(r"\[\d+\]", "", path).split("."):
        level = min((key.indent for key in keys), default=0)
        key = next((key for key in keys if (key.indent, key.name) == (level, name)), None)
        if key is None:
            break
        found.append(key)
        later = keys[keys.index(key) + 1 :]
        end = next((index for index, each in enumerate(later) if each.indent <= level), len(later))
        keys = later[:end]
    return found
