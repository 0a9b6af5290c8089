"""The types of expressions, and the rules for assigning them (CEL specification). Pure.

A type parameter stands for any type, but for the same one in the whole signature. `Bound` stores the types of
the parameters during a check.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Type:
    """A type. `fields` are those of an object. If it is `open_`, it has every field, with any type."""

    kind: str
    name: str = ""
    parameters: tuple[Type, ...] = ()
    fields: Mapping[str, Type] = field(default_factory=dict, compare=False, repr=False)
    open_: bool = field(default=False, compare=False, repr=False)

    def __str__(self) -> str:
        """The name for results, with protobuf's names for its own types."""
        return _written(self, _LONG)

    def short(self) -> str:
        """The short name that the checker uses in errors."""
        return _written(self, _SHORT)


_LONG = {
    "error": "error",
    "null": "null_type",
    "duration": "google.protobuf.Duration",
    "timestamp": "google.protobuf.Timestamp",
}
_SHORT = {"error": "!error!"}


def _written(one: Type, names: Mapping[str, str]) -> str:
    text = one.name or names.get(one.kind, one.kind)
    inner = ", ".join(_written(each, names) for each in one.parameters)
    return f"{text}({inner})" if inner else text


BOOL, BYTES, DOUBLE, DURATION = Type("bool"), Type("bytes"), Type("double"), Type("duration")
DYN, ERROR, INT, NULL = Type("dyn"), Type("error"), Type("int"), Type("null")
STRING, TIMESTAMP, UINT, TYPE = Type("string"), Type("timestamp"), Type("uint"), Type("type")
A, B = Type("param", "A"), Type("param", "B")


def list_of(item: Type) -> Type:
    return Type("list", parameters=(item,))


def map_of(key: Type, value: Type) -> Type:
    return Type("map", parameters=(key, value))


def type_of(one: Type) -> Type:
    return Type("type", parameters=(one,))


def optional(one: Type) -> Type:
    return Type("opaque", "optional_type", (one,))


def opaque(name: str) -> Type:
    return Type("opaque", name)


def is_optional(one: Type) -> bool:
    return one.name == "optional_type"


def is_loose(one: Type) -> bool:
    """True if the type is unknown until the expression runs."""
    return one.kind in ("dyn", "error")


_ESCAPED = re.compile(r"__(underscores|dot|dash|slash|[a-z]+)__")
_SIGNS = {"underscores": "__", "dot": ".", "dash": "-", "slash": "/"}


def unescaped(name: str) -> str:
    """The field for an identifier. Reserved words and special characters are escaped in identifiers."""
    return _ESCAPED.sub(lambda found: _SIGNS.get(found[1], found[1]), name)


_MAY_BE_NULL = frozenset({"null", "object", "opaque", "duration", "timestamp"})


class Bound:
    """The types of the type parameters during one check."""

    def __init__(self) -> None:
        self._bound: dict[str, Type] = {}
        self._made = 0

    def fresh(self) -> Type:
        """Create a new type parameter."""
        self._made += 1
        return Type("param", f"_var{self._made}")

    def fits(self, given: Type, wanted: Type) -> bool:
        return self.all_fit((given,), (wanted,))

    def all_fit(self, given: Sequence[Type], wanted: Sequence[Type]) -> bool:
        """True if all types match. Only then the types of the parameters are stored."""
        if len(given) != len(wanted):
            return False
        before = dict(self._bound)
        if all(self._fits(one, other) for one, other in zip(given, wanted, strict=True)):
            return True
        self._bound = before
        return False

    def _fits(self, given: Type, wanted: Type) -> bool:
        if wanted.kind == "param":
            fitting, known = self._stands_for(given, wanted)
            if fitting or known:
                return fitting
        if given.kind == "param":
            return self._stands_for(wanted, given)[0]
        if is_loose(given) or is_loose(wanted):
            return True
        if given.kind == "null":
            return wanted.kind in _MAY_BE_NULL
        if given.kind != wanted.kind or given.name != wanted.name:
            return False
        if given.kind == "type":
            return True
        inner = zip(given.parameters, wanted.parameters, strict=True)
        return all(self._fits(one, other) for one, other in inner)

    def _stands_for(self, one: Type, parameter: Type) -> tuple[bool, bool]:
        """Assign a type to a parameter. Returns (it matches, the parameter had a type before)."""
        known = self._bound.get(parameter.name)
        if known is not None:
            if known == one:
                return True, True
            if self._fits(one, known):
                self._bound[parameter.name] = more_general(one, known)
                return True, True
            return False, True
        if self._is_in(parameter, one):
            return False, False
        self._bound[parameter.name] = one
        return True, False

    def _is_in(self, parameter: Type, one: Type) -> bool:
        if one == parameter:
            return True
        if one.kind == "param":
            known = self._bound.get(one.name)
            return known is not None and self._is_in(parameter, known)
        return any(self._is_in(parameter, each) for each in one.parameters)

    def resolved(self, one: Type, *, free: Type | None = None) -> Type:
        """Replace type parameters by their types, or by `free` if they have none."""
        if one.kind == "param":
            known = self._bound.get(one.name)
            if known is not None:
                return self.resolved(known, free=free)
            return one if free is None else free
        if not one.parameters:
            return one
        inner = tuple(self.resolved(each, free=free) for each in one.parameters)
        return Type(one.kind, one.name, inner, one.fields, one.open_)


def more_general(one: Type, other: Type) -> Type:
    """The more general of two types that match each other."""
    return one if _is_wider(one, other) else other


def _is_wider(one: Type, other: Type) -> bool:
    if one.kind in ("dyn", "param"):
        return True
    if other.kind in ("dyn", "param") or one.kind != other.kind or one.name != other.name:
        return False
    return one.kind == "type" or all(map(_is_wider, one.parameters, other.parameters, strict=False))


def renamed(signature: tuple[Type, ...], bound: Bound) -> tuple[Type, ...]:
    """A copy of the signature with new parameters, so that two calls do not share them."""
    fresh: dict[str, Type] = {}

    def walk(one: Type) -> Type:
        if one.kind == "param":
            if one.name not in fresh:
                fresh[one.name] = bound.fresh()
            return fresh[one.name]
        if not one.parameters:
            return one
        return Type(one.kind, one.name, tuple(map(walk, one.parameters)), one.fields, one.open_)

    return tuple(map(walk, signature))
