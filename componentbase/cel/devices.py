"""Checks expressions that select devices (KEP-4381)."""

from __future__ import annotations

from functools import lru_cache

from componentbase.cel.kubernetes import QUANTITY
from componentbase.cel.runtime import Program, Unusable, environment_of
from componentbase.cel.types import BOOL, DYN, STRING, Type, map_of


def _by_domain(kind: Type) -> Type:
    """The type of a map by domain, whose values are maps by name."""
    return map_of(STRING, map_of(STRING, kind))


_DEVICE = Type(
    "object",
    "kubernetes.DRADevice",
    fields={
        "driver": STRING,
        "attributes": _by_domain(DYN),
        "capacity": _by_domain(QUANTITY),
        "allowMultipleAllocations": BOOL,
    },
)


@lru_cache(1024)
def unusable(text: str) -> str:
    """The reason why the expression cannot select devices; "" if it can."""
    try:
        found = Program(text, environment_of({"device": _DEVICE})).returns
    except Unusable as error:
        return str(error)
    return "" if found in (BOOL, DYN) else f"must evaluate to bool or the unknown type, not {found}"
