"""Checks etcd leases: a key must exist for as long as its lease is renewed, and no longer.

Only the clients' clock is known, not etcd's. A renewal with a TTL of `ttl` seconds keeps the lease alive for
at least `ttl` seconds after it was sent. A revision existed at the latest when a client first saw it. An
expiry is therefore premature only if a client saw it before an acknowledged renewal could have run out.

For example, a renewal is sent at 10.0 and acknowledged at 10.4 with a TTL of 5 s. Seeing the keys deleted at
14.9 is a violation, but seeing that at 15.1 is not. An expiry is never too late, because a new leader resets
the TTL of every lease.
"""

from __future__ import annotations

from typing import NamedTuple

from hardway.chaos.checks.etcd.attribution import Findings
from hardway.chaos.checks.etcd.history import Call, History, Lease
from hardway.chaos.checks.etcd.model import Put, Revoke
from hardway.chaos.checks.etcd.replay import Replay
from hardway.chaos.checks.etcd.seen import Seen
from hardway.chaos.checks.etcd.violation import Violation


class _End(NamedTuple):
    """The revision by which a lease had ended. `calls` holds the revoke call, or is empty if it expired."""

    revision: int
    calls: tuple[Call, ...] = ()


def check(history: History, replay: Replay, findings: Findings) -> list[Violation]:
    """Check that no lease ended early and no key outlived its lease. `findings` is from `revisions.check`."""
    granted = {lease.id: lease for lease in history.leases}
    seen = Seen(history)
    violations: list[Violation] = []
    expiries: dict[int, _End] = {}
    for revision, lease_id in sorted(findings.expired.items()):
        first = expiries.setdefault(lease_id, _End(revision))
        if first.revision != revision:
            what = f"{lease_id:x} ended at revision {first.revision} and again at {revision}"
            violations.append(Violation("lease", what))
        if lease_id in granted:
            if violation := _check_not_early(granted[lease_id], revision, seen):
                violations.append(violation)
        elif history.whole:
            what = f"lease {lease_id:x} ended at revision {revision}, but was never granted"
            violations.append(Violation("lease", what))
    ends = _find_revocations(history) | expiries
    for lease_id, end in sorted(ends.items()):
        if violation := _check_keys_are_gone(lease_id, end, replay, findings):
            violations.append(violation)
    return violations


def _find_revocations(history: History) -> dict[int, _End]:
    """Return the first acknowledged revocation of each lease, by lease ID."""
    ends: dict[int, _End] = {}
    for call in history.calls:
        if call.response is None:
            continue
        for op in call.request.success:
            if isinstance(op, Revoke):
                ends.setdefault(op.lease, _End(call.response.revision, (call,)))
    return ends


def _check_not_early(lease: Lease, revision: int, seen: Seen) -> Violation | None:
    """Return a violation if the lease ended at `revision` while an acknowledged renewal was still valid."""
    seen_at = seen.when(revision)
    if seen_at is None:
        return None  # no client observed the revision, so its time is unknown
    if lease.revoking is not None and lease.revoking < seen_at:
        return None  # a client had requested the revocation
    for renewal in lease.renewals:
        promised_until = renewal.invoked + renewal.ttl
        if renewal.returned < seen_at < promised_until:
            return Violation(
                "lease ended early",
                f"{lease.id:x}: its expiry in revision {revision} was seen at {seen_at:.3f}; a renewal sent "
                f"at {renewal.invoked:.3f} and granted for {renewal.ttl:g} s at {renewal.returned:.3f} had "
                f"{promised_until - seen_at:.3f} s left",
            )
    return None


def _check_keys_are_gone(lease_id: int, end: _End, replay: Replay, findings: Findings) -> Violation | None:
    """Return a violation if a key is still attached to a lease when it ends, or is attached afterwards."""
    rule = "key outlives its lease"
    ended = f"{lease_id:x} ended by revision {end.revision}"
    surviving = replay.at(end.revision).leased(lease_id)
    if surviving:
        return Violation(rule, f"{ended}, but {surviving[0].key} still exists", end.calls)
    late_revisions = [
        revision
        for revision, writer in findings.writers.items()
        if revision > end.revision and _attaches_key(writer, revision, lease_id, replay)
    ]
    if not late_revisions:
        return None
    first = min(late_revisions)
    calls = (*end.calls, findings.writers[first])
    return Violation(rule, f"{ended}, but a key was attached to it at {first}", calls)


def _attaches_key(writer: Call, revision: int, lease_id: int, replay: Replay) -> bool:
    if not any(isinstance(op, Put) and op.lease == lease_id for op in writer.request.operations()):
        return False
    # The put may be in the branch that was not taken.
    return any(value is not None and value.lease == lease_id for value in replay.changes(revision).values())
