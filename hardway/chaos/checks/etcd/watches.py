"""Checks watches against etcd's guarantees (its "Watch APIs" page).

All guarantees reduce to one rule: each response is exactly the next part of the log for the watched keys. The
rest of this module determines which guarantee a difference violates. Suppose that revision 5 changes a,
revision 6 changes b and c, and a watch starts at revision 5. Each pair of brackets is one response:

    [a5] [b6 c6]            right
    [b6 c6 a5]              not ordered
    [a5] [a5]               not unique
    [a5] [b6] [c6]          not atomic: one revision is split
    [b6 c6]                 not reliable: an event is missing
    [a5] [bookmark 6]       not reliable: a bookmark promises that all earlier events were sent
    [a4] [a5]               not resumable: the watch delivers an event from before its start
    [a5] [b6 c6 d6]         not true: the log has no such change

This corresponds to etcd's tests/robustness/validate/watch.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter

from hardway.chaos.checks.etcd.history import Batch, Event, History, Watch
from hardway.chaos.checks.etcd.model import same_value
from hardway.chaos.checks.etcd.replay import Change, Replay
from hardway.chaos.checks.etcd.violation import Violation, format_value

# A key changes at most once in a revision, so these two identify a change.
_revision_and_key = attrgetter("revision", "key")


def check(history: History, replay: Replay) -> list[Violation]:
    """Check every watch of `history` against its log. Only the first violation of each watch is returned."""
    found = (_check_watch(watch, replay) for watch in history.watches)
    return [violation for violation in found if violation is not None]


def _check_watch(watch: Watch, replay: Replay) -> Violation | None:
    reached = watch.start - 1  # all revisions up to here were delivered
    for batch in watch.batches:
        violation = _check_batch(watch, batch, reached, replay)
        if violation is not None:
            return violation
        reached = max(reached, _last_revision(batch))
    if watch.complete > reached:
        missed = replay.events(watch.key, watch.end, reached, watch.complete)
        if missed:
            return _violation(
                watch, "reliable", f"never showed {_format_changes(missed[0])}, the first of {len(missed)}"
            )
    return None


def _last_revision(batch: Batch) -> int:
    """Return the revision up to which a watch response claims to have delivered all events.

    The revision in the header counts only if the response is a bookmark.
    """
    return batch.events[-1].revision if batch.events else batch.revision


def _check_batch(watch: Watch, batch: Batch, reached: int, replay: Replay) -> Violation | None:
    """Check one response of a watch that has already received all revisions up to `reached`."""
    until = _last_revision(batch)
    revisions = [event.revision for event in batch.events]
    if revisions != sorted(revisions):
        return _violation(watch, "ordered", f"sent a response with the unordered revisions {revisions}")
    if revisions and revisions[0] <= reached:
        return _event_from_the_past(watch, batch.events[0], reached)
    if batch.revision < until:
        return _violation(watch, "bookmarks", f"sent event {until} with the older header {batch.revision}")
    expected = replay.events(watch.key, watch.end, reached, until)
    shown = [Change(event.revision, event.key, event.value) for event in batch.events]
    shown.sort(key=_revision_and_key)  # events within a revision may be in any order
    return _compare_with_log(watch, shown, expected) or _check_previous_values(watch, batch.events, replay)


def _event_from_the_past(watch: Watch, event: Event, reached: int) -> Violation:
    """Return the violation for an event that arrived after the watch had already passed its revision."""
    name = f"{event.key} at {event.revision}"
    if event.revision < watch.start:
        return _violation(watch, "resumable", f"showed {name}, before its start revision")
    shown = [other for batch in watch.batches for other in batch.events if other.revision == event.revision]
    if sum(other.key == event.key for other in shown) > 1:
        return _violation(watch, "unique", f"showed {name} twice")
    if len(shown) > 1:
        return _violation(watch, "atomic", f"split revision {event.revision} over two responses")
    if any(not batch.events and batch.revision >= event.revision for batch in watch.batches):
        return _violation(watch, "bookmarks", f"showed {name} after a bookmark for revision {reached}")
    return _violation(watch, "ordered", f"showed {name} after {reached}")


def _compare_with_log(watch: Watch, shown: Sequence[Change], expected: Sequence[Change]) -> Violation | None:
    in_response = set(map(_revision_and_key, shown))
    in_log = set(map(_revision_and_key, expected))
    if len(in_response) < len(shown):
        return _violation(watch, "unique", f"one response shows {_format_changes(*shown)}")
    for change in expected:
        if _revision_and_key(change) not in in_response:
            return _missing_event(watch, change, shown)
    for change in shown:
        if _revision_and_key(change) not in in_log:
            return _violation(watch, "true", f"showed {_format_changes(change)}, which is not in the log")
    for change, logged in zip(shown, expected, strict=True):
        if not same_value(change.value, logged.value):
            what = f"showed {_format_changes(change)}, but the log has {_format_changes(logged)}"
            return _violation(watch, "true", what)
    return None


def _missing_event(watch: Watch, missing: Change, shown: Sequence[Change]) -> Violation:
    left_out = _format_changes(missing)
    if not shown:
        return _violation(watch, "reliable", f"skipped {left_out} and sent a later bookmark")
    last = shown[-1]
    if missing.revision == last.revision:
        return _violation(watch, "atomic", f"showed {_format_changes(last)} without {left_out}")
    return _violation(watch, "reliable", f"skipped {left_out} before {_format_changes(last)}")


def _check_previous_values(watch: Watch, events: Iterable[Event], replay: Replay) -> Violation | None:
    if not watch.previous:
        return None
    for event in events:
        logged = replay.value(event.key, event.revision - 1)
        if not same_value(event.previous, logged):
            subject = f"previous value of {event.key} at {event.revision}"
            what = f"{subject}: {format_value(event.previous)}, but the log has {format_value(logged)}"
            return _violation(watch, "true", what)
    return None


def _format_changes(*changes: Change) -> str:
    parts = (
        f"{key} deleted at {revision}" if value is None else f"{format_value(value)} at {revision}"
        for revision, key, value in changes
    )
    return ", ".join(parts)


def _violation(watch: Watch, rule: str, what: str) -> Violation:
    return Violation(f"watch: {rule}", f"{watch.name} (from revision {watch.start}) {what}")
