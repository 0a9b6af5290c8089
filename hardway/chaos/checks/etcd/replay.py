"""Reconstructs etcd's state at every revision from its change log.

No state is copied. Each key has a list of its changes, and a state is just a revision at which to look them
up.

The log comes from the etcd under test, so it cannot be trusted. This module only checks that the log is
consistent with itself. `revisions.py` then compares it with the clients' requests and responses.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from hardway.chaos.checks.etcd.history import Event
from hardway.chaos.checks.etcd.model import Changes, KeyValue, after_put, covers, same_value
from hardway.chaos.checks.etcd.violation import Violation, format_value


class Change(NamedTuple):
    """One change in etcd's log. A value of None means that the key was deleted."""

    revision: int
    key: str
    value: KeyValue | None


class Replay:
    """Gives access to etcd's state after each revision. `violations` lists contradictions within the log.

    Missing creation revisions and versions are computed, so a log of plain values is enough.
    """

    def __init__(self, base: int, initial: Iterable[KeyValue], log: Iterable[Event]) -> None:
        self.base = base
        self.violations: list[Violation] = []
        self._revisions: dict[str, list[int]] = {}
        self._values: dict[str, list[KeyValue | None]] = {}
        self._changes: dict[int, dict[str, KeyValue | None]] = {}
        for found in initial:
            self._append(base, found.key, found)
        for event in sorted(log, key=lambda event: event.revision):
            self._apply_event(event)
        self._keys = sorted(self._revisions)
        self.revisions: Sequence[int] = sorted(self._changes)  # the revisions that have changes

    def _append(self, revision: int, key: str, value: KeyValue | None) -> None:
        self._revisions.setdefault(key, []).append(revision)
        self._values.setdefault(key, []).append(value)

    def _apply_event(self, event: Event) -> None:
        changes = self._changes.setdefault(event.revision, {})
        if event.key in changes:
            self._reject(event, "the key changes twice in one revision")
            return
        earlier_values = self._values.get(event.key)
        old = earlier_values[-1] if earlier_values else None
        if event.previous is not None and not same_value(event.previous, old):
            self._reject(
                event, f"previous value {format_value(event.previous)}, but it was {format_value(old)}"
            )
        value = None if event.value is None else self._complete_value(event, event.value, old)
        if value is None and old is None:
            self._reject(event, "the deleted key does not exist")
        changes[event.key] = value
        self._append(event.revision, event.key, value)

    def _complete_value(self, event: Event, value: KeyValue, old: KeyValue | None) -> KeyValue:
        """Return a put's value with its revisions and version filled in from the key's previous value."""
        expected = after_put(old, event.key, value.value, value.lease, event.revision)
        if not value.agrees(expected):
            self._reject(event, f"{format_value(value)} must be {format_value(expected)}")
        if expected.version is None:
            return replace(expected, version=value.version)  # the initial state had no version
        return expected

    def _reject(self, event: Event, what: str) -> None:
        self.violations.append(Violation("log", f"revision {event.revision}, key {event.key}: {what}"))

    @property
    def last(self) -> int:
        return self.revisions[-1] if self.revisions else self.base

    def changes(self, revision: int) -> Changes:
        """Return the changes made at a revision. The result is empty if the revision is not in the log."""
        return self._changes.get(revision, {})

    def at(self, revision: int) -> State:
        """Return the state after a revision."""
        return State(self, revision)

    def value(self, key: str, revision: int) -> KeyValue | None:
        """Return the value of a key after a revision, or None if the key did not exist then."""
        revisions = self._revisions.get(key)
        position = bisect_right(revisions, revision) if revisions else 0
        return self._values[key][position - 1] if position else None

    def keys(self, key: str, end: str) -> list[str]:
        """Return all keys in a range that ever existed, sorted."""
        if not end:
            return [key]
        first = bisect_left(self._keys, key)
        last = len(self._keys) if end == "\0" else bisect_left(self._keys, end)
        return self._keys[first:last]

    def events(self, key: str, end: str, after: int, until: int) -> list[Change]:
        """Return the changes to a key range whose revisions are in (after, until], in order."""
        start = bisect_right(self.revisions, after)
        stop = bisect_right(self.revisions, until)
        return [
            Change(revision, changed_key, value)
            for revision in self.revisions[start:stop]
            for changed_key, value in sorted(self._changes[revision].items())
            if covers(key, end, changed_key)
        ]


class State:
    """A read-only `View` of etcd's keys after one revision."""

    def __init__(self, replay: Replay, revision: int) -> None:
        self._replay = replay
        self.revision = revision

    def lookup(self, key: str) -> KeyValue | None:
        return self._replay.value(key, self.revision)

    def within(self, key: str, end: str) -> list[KeyValue]:
        found = (self.lookup(one) for one in self._replay.keys(key, end))
        return [value for value in found if value is not None]

    def leased(self, lease: int) -> list[KeyValue]:
        return [value for value in self.within("", "\0") if value.lease == lease]

    def past(self, revision: int) -> State:
        return State(self._replay, revision)
