"""A reference model of etcd, which computes the expected effect of a request to compare responses with.

The state of etcd is a set of keys with their values, creation and modification revisions, versions and leases
(etcd's `mvccpb.KeyValue`). Every request is modelled as a transaction, which evaluates its comparisons and
then applies one of two lists of operations at a single revision. A put is a transaction with one operation,
and a lease expiry is a transaction that deletes the lease's keys.

For example, with a=1 (created 2, modified 2, version 1) and the next revision 5:

    request   if mod(a) = 2 then {put a=7; get a}
    effect    succeeded; results: none, a=7; changes: a=7 (created 2, modified 5, version 2)

The model shares no code with etcdlite, because a bug in shared code would go unnoticed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal, Protocol

Target = Literal["value", "version", "create", "mod"]
Relation = Literal["=", "!=", "<", ">"]


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key and its value. A field that is None is unknown and is not compared."""

    key: str
    value: str
    create: int | None = None
    mod: int | None = None
    version: int | None = None
    lease: int | None = None

    def agrees(self, truth: KeyValue) -> bool:
        """Return True if no known field of this key-value pair differs from `truth`."""
        if self.key != truth.key or self.value != truth.value:
            return False
        reported = (self.create, self.mod, self.version, self.lease)
        expected = (truth.create, truth.mod, truth.version, truth.lease)
        return all(a is None or b is None or a == b for a, b in zip(reported, expected, strict=True))


@dataclass(frozen=True, slots=True)
class Put:
    """An operation that sets a key. A `lease` of 0 means no lease."""

    key: str
    value: str
    lease: int = 0


@dataclass(frozen=True, slots=True)
class Get:
    """An operation that reads a key, or the range [key, end), at a revision. Revision 0 means the latest."""

    key: str
    end: str = ""
    revision: int = 0


@dataclass(frozen=True, slots=True)
class Delete:
    """An operation that deletes a key, or the range [key, end)."""

    key: str
    end: str = ""


@dataclass(frozen=True, slots=True)
class Revoke:
    """An operation that revokes a lease and deletes all keys that are attached to it."""

    lease: int


Op = Put | Get | Delete | Revoke
# The number of deleted keys for a Delete, the keys for a Get, and None for a Put or Revoke.
OpResult = int | tuple[KeyValue, ...] | None


@dataclass(frozen=True, slots=True)
class Compare:
    """One condition of a transaction.

    For a key that does not exist, version, create and mod are 0, and a comparison of its value is false
    (etcd's applyCompare).
    """

    key: str
    target: Target
    relation: Relation
    operand: int | str

    def holds(self, found: KeyValue | None) -> bool:
        """Return True if the condition holds for `found`, which is the key's current value or None."""
        if found is None and self.target == "value":
            return False
        actual = 0 if found is None else getattr(found, self.target)
        if self.relation == "=":
            return bool(actual == self.operand)
        if self.relation == "!=":
            return bool(actual != self.operand)
        operand: Any = self.operand
        return bool(actual < operand if self.relation == "<" else actual > operand)


@dataclass(frozen=True, slots=True)
class Request:
    """An etcd request, modelled as a transaction. A `serializable` read may be served from any past state."""

    success: tuple[Op, ...]
    compares: tuple[Compare, ...] = ()
    failure: tuple[Op, ...] = ()
    serializable: bool = False

    def operations(self) -> tuple[Op, ...]:
        """Return the operations of both the success branch and the failure branch."""
        return self.success + self.failure

    @property
    def revokes(self) -> bool:
        """Return True if the request revokes a lease.

        Its response may have a later revision than the deletion.
        """
        return any(isinstance(op, Revoke) for op in self.success)

    @property
    def may_write(self) -> bool:
        return any(not isinstance(op, Get) for op in self.operations())


@dataclass(frozen=True, slots=True)
class Response:
    """A response from etcd. `results` has one entry for each operation in the branch that was taken."""

    revision: int
    results: tuple[OpResult, ...] = ()
    succeeded: bool = True


class View(Protocol):
    """A read-only view of etcd's keys, against which a request is evaluated."""

    def lookup(self, key: str) -> KeyValue | None:
        """Return the key with its value, or None if it does not exist."""

    def within(self, key: str, end: str) -> list[KeyValue]:
        """Return the existing keys in a range, sorted."""

    def leased(self, lease: int) -> list[KeyValue]:
        """Return the keys that are attached to a lease."""

    def past(self, revision: int) -> View:
        """Return the state at an earlier revision."""


Changes = Mapping[str, KeyValue | None]  # None means that the key was deleted


@dataclass(frozen=True, slots=True)
class Effect:
    """The results that a correct etcd returns for a request, and the changes that the request makes."""

    results: tuple[OpResult, ...]
    succeeded: bool
    changes: Changes


def covers(key: str, end: str, candidate: str) -> bool:
    """Return True if `candidate` is in the key range.

    An empty `end` selects only `key`, and NUL means that there is no upper bound.
    """
    if not end:
        return candidate == key
    return candidate >= key and (end == "\0" or candidate < end)


def evaluate(request: Request, view: View, revision: int) -> Effect:
    """Compute the effect of `request` on the state `view`, assigning `revision` to its changes."""
    succeeded = all(compare.holds(view.lookup(compare.key)) for compare in request.compares)
    overlay = _Overlay(view)
    branch = request.success if succeeded else request.failure
    results = tuple(_apply_operation(op, overlay, revision) for op in branch)
    return Effect(results, succeeded, overlay.changes)


def _apply_operation(op: Op, state: _Overlay, revision: int) -> OpResult:
    match op:
        case Get():
            view = state.view.past(op.revision) if op.revision else state
            return tuple(view.within(op.key, op.end))
        case Put():
            state.changes[op.key] = after_put(state.lookup(op.key), op.key, op.value, op.lease, revision)
            return None
        case Delete():
            keys = state.within(op.key, op.end)
            state.delete(keys)
            return len(keys)
        case Revoke():
            state.delete(state.leased(op.lease))
            return None


def after_put(old: KeyValue | None, key: str, value: str, lease: int | None, revision: int) -> KeyValue:
    """Return the key's state after a put at `revision`. Fields that are unknown in `old` stay unknown."""
    if old is None:
        return KeyValue(key, value, create=revision, mod=revision, version=1, lease=lease)
    version = None if old.version is None else old.version + 1
    return KeyValue(key, value, create=old.create, mod=revision, version=version, lease=lease)


class _Overlay:
    """A state plus the changes of the current transaction, so that later operations see earlier ones."""

    def __init__(self, view: View) -> None:
        self.view = view
        self.changes: dict[str, KeyValue | None] = {}

    def lookup(self, key: str) -> KeyValue | None:
        return self.changes[key] if key in self.changes else self.view.lookup(key)

    def within(self, key: str, end: str) -> list[KeyValue]:
        if not end:
            found = self.lookup(key)
            return [] if found is None else [found]
        return self._merge(
            self.view.within(key, end),
            (new for new in self.changes.values() if new is not None and covers(key, end, new.key)),
        )

    def leased(self, lease: int) -> list[KeyValue]:
        return self._merge(
            self.view.leased(lease),
            (new for new in self.changes.values() if new is not None and new.lease == lease),
        )

    def delete(self, keys: Iterable[KeyValue]) -> None:
        for found in keys:
            self.changes[found.key] = None

    def _merge(self, old: Iterable[KeyValue], new: Iterable[KeyValue]) -> list[KeyValue]:
        kept = [one for one in old if one.key not in self.changes]
        return sorted([*kept, *new], key=lambda found: found.key)


def agrees(response: Response, effect: Effect) -> bool:
    """Return True if etcd's response matches the expected effect of the request."""
    if response.succeeded != effect.succeeded or len(response.results) != len(effect.results):
        return False
    return all(
        _same_result(got, wanted) for got, wanted in zip(response.results, effect.results, strict=True)
    )


def _same_result(reported: OpResult, expected: OpResult) -> bool:
    if isinstance(reported, tuple) and isinstance(expected, tuple):
        return len(reported) == len(expected) and all(
            a.agrees(b) for a, b in zip(reported, expected, strict=True)
        )
    return reported == expected


def same_changes(one: Changes, other: Changes) -> bool:
    """Return True if both sets of changes have the same keys and values, ignoring unknown fields."""
    if one.keys() != other.keys():
        return False
    return all(same_value(value, other[key]) for key, value in one.items())


def same_value(one: KeyValue | None, other: KeyValue | None) -> bool:
    """Return True if the key is missing in both, or if no known field differs."""
    if one is None or other is None:
        return one is other
    return one.agrees(other)
