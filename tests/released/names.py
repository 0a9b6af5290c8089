"""A script that finds the Python names of a manual, and describes them. It runs on any version.

names.py find TREE          the names that the manual in TREE shows, and all that it takes to use them
names.py describe NAME...   a line for each name that exists, and for each of its arguments
"""

from __future__ import annotations

import dataclasses
import inspect
import pkgutil
import re
import sys
import typing
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

DOTTED = re.compile(r"(?:`|# )([a-z]+(?:\.\w+)+)")
IMPORT = re.compile(r"(?m)^ *from ([\w.]+) import ([\w, ]+)")
CALL = re.compile(r"\b(\w+\.\w+)\(")


def resolve(name: str) -> Any:
    """The object of this name, or None. For a field of a dataclass it is the field.

    A name that the version has deprecated counts as absent, because its manual only warns against it.
    """
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("error", ".* is deprecated: use ")
            return pkgutil.resolve_name(name)
    except (ImportError, AttributeError, ValueError, DeprecationWarning):
        owner, _, field = name.rpartition(".")
        return getattr(resolve(owner), "__dataclass_fields__", {}).get(field) if owner else None


def full_name(value: Any) -> str:
    return f"{value.__module__}.{value.__qualname__}"


class Manual:
    def __init__(self, tree: Path) -> None:
        self._tree = tree
        self._packages = {path.parent.name for path in tree.glob("*/__init__.py")} - {"tests", "bench"}

    def names(self) -> Iterator[str]:
        pages = [self._tree / "README.md", *self._tree.glob("docs/*.md")]
        for page in [*pages, *self._tree.glob("*/DESIGN.md")]:
            for module, imported in IMPORT.findall(page.read_text()):
                yield from filter(
                    self._exists, (f"{module}.{name.split()[0]}" for name in imported.split(","))
                )
        for page in pages:
            text = page.read_text()
            for name in filter(self._exists, DOTTED.findall(text)):
                yield name
                if inspect.ismodule(resolve(name)):
                    yield from self._of_module(name, text)

    def _exists(self, name: str) -> bool:
        return name.partition(".")[0] in self._packages and resolve(name) is not None

    def _of_module(self, module: str, page: str) -> Iterator[str]:
        """The functions of a module, and those of its neighbours that the page calls without an import."""
        for name, function in inspect.getmembers(resolve(module), inspect.isfunction):
            if function.__module__ == module and not name.startswith("_"):
                yield full_name(function)
        package = module.rpartition(".")[0]
        for name in filter(self._exists, (f"{package}.{call}" for call in CALL.findall(page))):
            yield name
            yield from self._needed_to_call(resolve(name))

    def _needed_to_call(self, function: Any) -> Iterator[str]:
        """The classes that a function takes, returns and raises, their members, and what builds them."""
        for owner in self._classes_in(*typing.get_type_hints(function).values()):
            yield full_name(owner)
            fields = typing.get_type_hints(owner) if dataclasses.is_dataclass(owner) else {}
            yield from (f"{full_name(owner)}.{name}" for name in [*vars(owner), *fields] if name[0] != "_")
            yield from map(full_name, self._classes_in(*fields.values()))
        raised = re.findall(r"\w+", (function.__doc__ or "").partition("Raises")[2])
        for module in list(sys.modules.values()):
            yield from map(full_name, self._classes_in(*(vars(module).get(name) for name in raised)))

    def _classes_in(self, *hints: Any) -> Iterator[type]:
        for hint in hints:
            yield from self._classes_in(*typing.get_args(hint))
            if inspect.isclass(hint) and self._exists(full_name(hint)):
                yield hint


def describe(name: str) -> Iterator[str]:
    value = resolve(name)
    if value is not None:
        yield name
    if inspect.isfunction(value):
        for position, parameter in enumerate(inspect.signature(value).parameters.values()):
            is_positional = parameter.kind is parameter.POSITIONAL_OR_KEYWORD
            if parameter.name != "self":
                yield f"{name} takes {parameter.name}" + (f" at {position}" if is_positional else "")


if __name__ == "__main__":
    if sys.argv[1] == "find":
        print(*sorted(set(Manual(Path(sys.argv[2])).names())), sep="\n")
    else:
        print(*(line for name in sys.argv[2:] for line in describe(name)), sep="\n")
