"""The recorded history of etcd's clients: their requests, responses, watches and leases.

All times are in seconds on the same monotonic clock.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from hardway.chaos.checks.etcd.model import Delete, Get, KeyValue, Op, Put, Request, Response, Revoke


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """One request of one client.

    If `response` and `returned` are None, the outcome is unknown: the request may have taken effect at any
    time after `invoked`, or never. `refused` is the error of a request that certainly had no effect.
    """

    client: str
    request: Request
    invoked: float
    returned: float | None = None
    response: Response | None = None
    refused: str = ""

    @property
    def unknown(self) -> bool:
        return self.response is None and not self.refused


@dataclass(frozen=True, slots=True)
class Event:
    """A change to one key at a revision. `value` is None if the key was deleted.

    `previous` is the previous value as the watch reported it, or None.
    """

    revision: int
    key: str
    value: KeyValue | None
    previous: KeyValue | None = None


@dataclass(frozen=True, slots=True)
class Batch:
    """One response on a watch stream.

    A response without events is a bookmark, which means that all events up to `revision` have been sent.
    """

    at: float
    revision: int
    events: tuple[Event, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Watch:
    """One watcher of the key range [key, end) from revision `start`, possibly across several streams.

    `complete` is a revision that the watcher must have reached, or 0.
    """

    name: str
    key: str
    end: str
    start: int
    batches: tuple[Batch, ...] = ()
    previous: bool = False  # the watch requested previous values
    complete: int = 0


@dataclass(frozen=True, slots=True)
class Renewal:
    """A grant or keep-alive of a lease that was acknowledged with `ttl` seconds."""

    invoked: float
    returned: float
    ttl: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Lease:
    """An etcd lease and its renewals. `revoking` is the time of the first request to revoke it, or None."""

    id: int
    renewals: tuple[Renewal, ...]
    revoking: float | None = None


@dataclass(slots=True)
class History:
    """Everything that etcd's clients sent and received during one run, together with etcd's change log.

    `initial` is the state at revision `base`, and `log` holds every later change. The log's source does not
    matter, because a history is accepted only if all responses agree with it. If `whole` is set, only these
    clients wrote to etcd, so every revision must belong to one of them. Otherwise revisions may be missing,
    but `log` holds all changes to the keys that the calls use.
    """

    calls: list[Call] = field(default_factory=list)
    watches: list[Watch] = field(default_factory=list)
    leases: list[Lease] = field(default_factory=list)
    log: list[Event] = field(default_factory=list)
    initial: tuple[KeyValue, ...] = ()
    base: int = 0
    final: int = 0
    whole: bool = True


# -- JSON ----------------------------------------------------------------------------------------------------

_STORED_RESULTS = "answers"  # the key of `Response.results` in a history's file
_OPS: Mapping[str, type[Op]] = {"put": Put, "get": Get, "delete": Delete, "revoke": Revoke}


def to_json(history: History) -> dict[str, Any]:
    """Convert a history to a JSON document that `from_json` can read."""
    document = dataclasses.asdict(history, dict_factory=_stored)
    for call, entry in zip(history.calls, document["calls"], strict=True):
        for branch in ("success", "failure"):
            ops: Sequence[Op] = getattr(call.request, branch)
            for op, written in zip(ops, entry["request"][branch], strict=True):
                written["op"] = type(op).__name__.lower()
    return document


def from_json(document: Mapping[str, Any]) -> History:
    """Parse a history that `to_json` wrote. Raises KeyError, TypeError or ValueError if it is malformed."""
    from pydantic import TypeAdapter  # it loads slowly, and most commands never read a history

    return TypeAdapter(History).validate_python({**document, "calls": list(map(_call, document["calls"]))})


def _stored(fields: list[tuple[str, Any]]) -> dict[str, Any]:
    return {_STORED_RESULTS if name == "results" else name: value for name, value in fields}


def _op(entry: Mapping[str, Any]) -> Op:
    fields = dict(entry)
    return _OPS[fields.pop("op")](**fields)


def _call(entry: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the parts of a stored call that differ from the fields of `Call`: operations and results."""
    request, response = entry["request"], entry["response"]
    branches = {branch: list(map(_op, request[branch])) for branch in ("success", "failure")}
    if response is not None:
        response = {**response, "results": response[_STORED_RESULTS]}
    return {**entry, "request": {**request, **branches}, "response": response}
