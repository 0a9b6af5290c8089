"""All functions for expressions, including those that call the server's authorizer."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from typing import Any

from componentbase.cel import kubernetes, lists, literals, operators, standard, texts, types
from componentbase.cel.functions import Failed, Functions, Overload, grouped
from componentbase.cel.timeouts import on_loop
from componentbase.cel.types import BOOL, STRING, Type

# -- authorizer ---------------------------------------------------------------------------------------------

CHECK, DECIDED = "@authorizer", "@decision"
Decide = Callable[[Mapping[str, str]], tuple[bool, str]]
AUTHORIZER: Mapping[str, Any] = {CHECK: "me"}
CHECK_COST = 350_000  # the cost limit of an expression is 1,000,000, so it can check twice

AUTHORIZATION = "kubernetes.authorization."
AUTHORIZERS, PATHS = Type("object", f"{AUTHORIZATION}Authorizer"), Type("object", f"{AUTHORIZATION}PathCheck")
GROUPS, RESOURCES = (
    Type("object", f"{AUTHORIZATION}GroupCheck"),
    Type("object", f"{AUTHORIZATION}ResourceCheck"),
)
DECISIONS = Type("object", f"{AUTHORIZATION}Decision")

_deciding: ContextVar[Decide | None] = ContextVar("deciding", default=None)


def mark_of(kind: Type) -> str:
    """The key that each value of one of these types has."""
    return DECIDED if kind == DECISIONS else CHECK


@contextlib.contextmanager
def deciding(decide: Decide) -> Iterator[None]:
    """Set the function that `authorizer` calls during this block.

    It maps attributes to (allowed, reason).
    """
    token = _deciding.set(decide)
    try:
        yield
    finally:
        _deciding.reset(token)


def _authorizer() -> Iterator[Overload]:
    table: tuple[tuple[str, Type, Type], ...] = (
        ("path", AUTHORIZERS, PATHS),
        ("group", AUTHORIZERS, GROUPS),
        ("resource", GROUPS, RESOURCES),
        *((name, RESOURCES, RESOURCES) for name in ("subresource", "namespace", "name")),
        *((name, RESOURCES, RESOURCES) for name in ("fieldSelector", "labelSelector")),
    )
    for name, held, result in table:
        yield Overload(name, (held, STRING), result, _with(name), member=True)
    account = (AUTHORIZERS, STRING, STRING)
    yield Overload("serviceAccount", account, AUTHORIZERS, _as_service_account, member=True)
    for held in (PATHS, RESOURCES):
        yield Overload("check", (held, STRING), DECISIONS, _check, member=True, price=lambda _: CHECK_COST)
    yield Overload("allowed", (DECISIONS,), BOOL, lambda decided: bool(decided[DECIDED]), member=True)
    yield Overload("reason", (DECISIONS,), STRING, lambda decided: str(decided["reason"]), member=True)
    yield Overload("errored", (DECISIONS,), BOOL, lambda decided: False, member=True)
    yield Overload("error", (DECISIONS,), STRING, lambda decided: "", member=True)


def _with(name: str) -> Callable[[Mapping[str, Any], str], Mapping[str, Any]]:
    return lambda check, value: {**check, name: value}


def _as_service_account(check: Mapping[str, Any], namespace: str, name: str) -> Mapping[str, Any]:
    return {**check, "serviceAccount": f"{namespace}:{name}"}


def _check(check: Mapping[str, Any], verb: str) -> Mapping[str, Any]:
    decide = _deciding.get()
    if decide is None:
        raise Failed("no authorizer")
    allowed, reason = on_loop(lambda: decide({**check, "verb": verb}))
    return {DECIDED: allowed, "reason": reason}


# -- JSON patches -------------------------------------------------------------------------------------------


def _escape(key: str) -> str:
    """Escape a key for a JSON pointer (RFC 6901)."""
    return key.replace("~", "~0").replace("/", "~1")


def _every() -> Iterator[Overload]:
    for library in (operators, standard, texts, lists, kubernetes):
        yield from library.overloads()
    yield from _authorizer()


FUNCTIONS: Functions = grouped(_every())
PATCHES: Functions = {
    **FUNCTIONS,
    **grouped([Overload("jsonpatch.escapeKey", (STRING,), STRING, _escape, price=texts.once)]),
}
_PLAIN = (
    *(types.BOOL, types.BYTES, types.DOUBLE, types.DURATION, types.INT, types.NULL, types.STRING),
    *(types.TIMESTAMP, types.TYPE, types.UINT),
)
NAMED: Mapping[str, Type] = {
    **{str(one): one for one in (*_PLAIN, *kubernetes.TYPES)},
    "list": types.list_of(types.DYN),
    "map": types.map_of(types.DYN, types.DYN),
    "optional_type": types.optional(types.DYN),
}

MADE: Mapping[str, Type] = {**NAMED, **literals.MADE}

__all__: Sequence[str] = ("AUTHORIZER", "FUNCTIONS", "MADE", "NAMED", "PATCHES", "deciding")
