"""A topology under construction, which remembers where in kind's file each setting came from. Pure."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from apimachinery.userfiles.nodes import Invalid, Node, below, located

type Document = dict[str, Any]


def problem_of(error: Invalid) -> str:
    """Return the message of an error without the path of its field."""
    return str(error).removeprefix(f"{error.where}: ")


@dataclass(frozen=True)
class Place:
    """A path in a document whose nodes have the line numbers of the user's file."""

    root: Node
    where: str = ""

    def __truediv__(self, part: str | int) -> Place:
        return Place(self.root, f"{self.where}[{part}]" if isinstance(part, int) else below(self.where, part))

    def or_else(self, other: Place) -> Place:
        """Return this place if a patch has set its value, and otherwise the field that supplied it."""
        return self if self.root.line_of(self.where) else other

    def flaw(self, problem: str) -> Invalid:
        return Invalid(self.where, problem, self.root.line_of(self.where))

    @contextlib.contextmanager
    def locating(self) -> Iterator[None]:
        """Add the line to an error that names a path in this document."""
        try:
            yield
        except Invalid as error:
            error.line = error.line or self.root.line_of(error.where)
            raise


@dataclass
class Draft:
    """The result of a translation so far. `origins` maps paths in the topology to their places."""

    topology: Document
    origins: dict[str, Place] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    def set(self, path: tuple[str | int, ...], value: object, origin: Place) -> None:
        """Set a value of the topology. A number in the path selects an existing item of a list."""
        parent: Any = self.topology
        where = Place(origin.root)
        for part in path[:-1]:
            parent = parent[part] if isinstance(part, int) else parent.setdefault(part, {})
            where /= part
        parent[path[-1]] = value
        self.origins[(where / path[-1]).where] = origin

    def append(self, key: str, item: Document, origin: Place, **names: str) -> None:
        """Add an item to a list of the topology. `names` has kind's names for the item's fields."""
        items = self.topology.setdefault(key, [])
        where = f"{key}[{len(items)}]"
        items.append(item)
        self.origins |= {where: origin} | {f"{where}.{ours}": origin / name for ours, name in names.items()}

    def warn(self, flaw: Invalid) -> None:
        if (text := located(flaw, "")) not in self.warnings:
            self.warnings.append(text)

    def traced(self, error: Invalid) -> Invalid:
        """Convert a flaw of the topology to the flaw of kind's file that has caused it."""
        known = [path for path in self.origins if f"{error.where}.".startswith((f"{path}.", f"{path}["))]
        if not known:
            return Invalid("", f"the resulting topology is not supported: {error}")
        path = max(known, key=len)
        origin = self.origins[path]
        return Place(origin.root, origin.where + error.where.removeprefix(path)).flaw(problem_of(error))
