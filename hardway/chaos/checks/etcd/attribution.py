"""Finds the cause of each etcd revision that does not appear in any response.

A request that timed out may still have taken effect, even much later. It can explain any revision that
matches its effect and that no client saw before the request was sent, but it can explain only one revision.
For example:

    revision 5   a deleted      by "delete [a, c)" or by "delete a"
    revision 9   b deleted      only by "delete [a, c)"

Taking the first request that fits would leave revision 9 unexplained and raise a false alarm. This module
therefore computes a maximum matching between revisions and requests. An unmatched revision must be a lease
expiry, which needs no request. Otherwise it is a change that nobody requested, or a request applied twice.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from hardway.chaos.checks.etcd.history import Call, History
from hardway.chaos.checks.etcd.model import Changes, Delete, Put, Revoke, covers, evaluate, same_changes
from hardway.chaos.checks.etcd.replay import Replay
from hardway.chaos.checks.etcd.seen import Seen
from hardway.chaos.checks.etcd.violation import Violation, format_changes

_MOST_SHOWN = 2  # calls shown per violation


@dataclass(slots=True)
class Findings:
    """The violations found so far, and the request or lease expiry that caused each revision."""

    violations: list[Violation] = field(default_factory=list)
    writers: dict[int, Call] = field(default_factory=dict)  # revision -> the call that created it
    expired: dict[int, int] = field(default_factory=dict)  # revision -> the lease that expired


@dataclass(frozen=True, slots=True, eq=False)  # two equal calls are two candidates
class _Candidate:
    """A call that may have created one of the revisions in the range (after, until]."""

    call: Call
    after: int
    until: int


def attribute_remaining(history: History, replay: Replay, seen: Seen, findings: Findings) -> None:
    """Attribute each unexplained revision to a request or a lease expiry, or else report a violation."""
    remaining = [revision for revision in replay.revisions if revision not in findings.writers]
    ended_leases = {revision: _lease_ended_at(revision, replay) for revision in remaining}
    # Possible lease expiries are matched last, so that they do not use up a call that another revision needs.
    remaining.sort(key=lambda revision: ended_leases[revision] != 0)
    candidates = _find_candidates(history, seen, replay.last)
    options = {revision: _possible_writers(revision, candidates, replay) for revision in remaining}
    writers = _match_writers(options)
    for revision in remaining:
        changes = replay.changes(revision)
        if revision in writers:
            findings.writers[revision] = writers[revision]
        elif ended_leases[revision]:
            findings.expired[revision] = ended_leases[revision]
        # If other programs use this etcd too, a change counts only if it looks like one of our requests.
        elif history.whole or any(_asks_for_all(call, changes) for call in history.calls):
            findings.violations.append(_unexplained_change(revision, changes, history, seen))


def _find_candidates(history: History, seen: Seen, last_revision: int) -> list[_Candidate]:
    candidates = []
    for call in history.calls:
        if call.unknown and call.request.may_write:
            until = last_revision
        elif call.response is not None and call.request.revokes:
            until = call.response.revision
        else:
            continue
        highest_seen, _ = seen.before(call.invoked)
        candidates.append(_Candidate(call, after=highest_seen, until=until))
    return candidates


def _possible_writers(revision: int, candidates: Sequence[_Candidate], replay: Replay) -> list[_Candidate]:
    """Return the candidates whose request would have produced exactly this revision's changes."""
    changes = replay.changes(revision)
    state_before = replay.at(revision - 1)
    possible = []
    for candidate in candidates:
        is_in_time = candidate.after < revision <= candidate.until
        if is_in_time and _asks_for_all(candidate.call, changes):
            effect = evaluate(candidate.call.request, state_before, revision)
            if same_changes(effect.changes, changes):
                possible.append(candidate)
    return possible


def _match_writers(options: Mapping[int, Sequence[_Candidate]]) -> dict[int, Call]:
    """Match as many revisions as possible to distinct calls, using augmenting paths (Kuhn's algorithm).

    A matched revision may be reassigned to another call, but it never becomes unmatched. Earlier revisions
    therefore have priority.
    """
    revision_of: dict[_Candidate, int] = {}

    def assign(revision: int, tried: set[_Candidate]) -> bool:
        for candidate in options[revision]:
            if candidate in tried:
                continue
            tried.add(candidate)
            # Use an unmatched candidate, or one whose revision can be reassigned to another candidate.
            if candidate not in revision_of or assign(revision_of[candidate], tried):
                revision_of[candidate] = revision
                return True
        return False

    for revision in options:
        assign(revision, set())
    return {revision: candidate.call for candidate, revision in revision_of.items()}


def _lease_ended_at(revision: int, replay: Replay) -> int:
    """Return the ID of the lease whose keys are exactly the keys that this revision deletes, or else 0."""
    changes = replay.changes(revision)
    if any(value is not None for value in changes.values()):
        return 0
    state_before = replay.at(revision - 1)
    deleted = [state_before.lookup(key) for key in changes]
    leases = {found.lease for found in deleted if found is not None}
    if len(leases) != 1:
        return 0
    lease = leases.pop()
    if lease and len(state_before.leased(lease)) == len(changes):
        return lease
    return 0


def _asks_for_all(call: Call, changes: Changes) -> bool:
    """Return True if the call has an operation for every change. This is a fast, stateless first test."""
    operations = call.request.operations()
    if any(isinstance(op, Revoke) for op in operations):
        return all(value is None for value in changes.values())
    for key, new in changes.items():
        if new is None:
            asked = any(isinstance(op, Delete) and covers(op.key, op.end, key) for op in operations)
        else:
            asked = any(isinstance(op, Put) and op.key == key and op.value == new.value for op in operations)
        if not asked:
            return False
    return True


def _asks_for_some(call: Call, changes: Changes) -> bool:
    """Return True if at least one of the call's puts is among the changes."""
    for op in call.request.operations():
        if isinstance(op, Put):
            new = changes.get(op.key)
            if new is not None and new.value == op.value:
                return True
    return False


def _unexplained_change(revision: int, changes: Changes, history: History, seen: Seen) -> Violation:
    """Build the violation for a revision that no request explains, listing the most similar calls."""
    subject = f"revision {revision} ({format_changes(changes)})"
    similar = [call for call in history.calls if call.request.may_write and _asks_for_all(call, changes)]
    if not similar:
        partly_similar = [call for call in history.calls if _asks_for_some(call, changes)]
        what = f"{subject} does not match the complete effect of any request"
        return Violation("atomic or unknown change", what, tuple(partly_similar[:_MOST_SHOWN]))
    suspect = similar[0]
    highest_seen, _ = seen.before(suspect.invoked)
    if suspect.refused:
        reason = "which comes from a refused request"
    elif suspect.unknown and highest_seen >= revision:
        reason = "which was seen before its request was sent"
    else:
        reason = "which its request could not have made at this revision, or made only once"
    return Violation("unwritten change", f"{subject}, {reason}", tuple(similar[:_MOST_SHOWN]))
