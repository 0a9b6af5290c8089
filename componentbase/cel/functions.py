"""Declarations of functions: signatures, implementation and cost."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from componentbase.cel.types import Type


class Failed(Exception):
    """The expression returned an error."""


Price = Callable[[tuple[Any, ...]], int]


@dataclass(frozen=True, slots=True)
class Overload:
    """One signature of a function. `price` computes the cost of a call from its arguments; None means 1."""

    function: str
    arguments: tuple[Type, ...]
    result: Type
    run: Callable[..., Any]
    member: bool = False  # called as `first.function(others)`
    price: Price | None = None


Functions = Mapping[str, tuple[Overload, ...]]


def grouped(overloads: Iterable[Overload]) -> dict[str, tuple[Overload, ...]]:
    """Group the overloads by function name."""
    found: dict[str, tuple[Overload, ...]] = {}
    for overload in overloads:
        found[overload.function] = (*found.get(overload.function, ()), overload)
    return found
