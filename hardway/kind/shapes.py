"""Value types for the fields of kind's configuration. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NoReturn

from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Anything, Field


@dataclass(frozen=True)
class Unsupported:
    """A field that Hardway cannot honour. `instead` says what the user can do."""

    instead: str
    title: str = "not supported"

    def read(self, node: Node, where: str) -> NoReturn:
        raise Invalid(where, f"not supported; {self.instead}")


@dataclass(frozen=True)
class Only:
    """A field that Hardway honours only if it has one of these values."""

    values: Sequence[object]
    title: str = "a fixed value"

    def read(self, node: Node, where: str) -> Any:
        if node.plain() not in self.values:
            usual = self.values[0]
            raise Invalid(
                where, f"only {str(usual).lower() if isinstance(usual, bool) else usual} is supported"
            )
        return node.plain()


def unsupported(name: str, instead: str = "remove it") -> Field:
    """Declare a field that is refused unless it is empty."""
    return Field(name, Unsupported(instead), None, optional=True)


def only(name: str, *values: object) -> Field:
    """Declare a field that is refused unless it is empty or has one of these values."""
    return Field(name, Only(values), None, optional=True)


def moot(*names: str) -> list[Field]:
    """Declare fields that concern only how kubeadm builds a cluster, and not the resulting cluster."""
    return [Field(name, Anything(), None) for name in names]
