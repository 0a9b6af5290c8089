"""Checks that a history is linearizable, using etcd's revisions to order the requests.

In general, a linearizability checker has to search for a valid order of the requests. However, every etcd
response contains a revision, and every write creates a new revision. The order is therefore known, and three
rules verify it:

1. The response to a read matches the state at its revision. The response to a write matches the state just
   before its revision, and the write transforms that state into the next one.
2. No two writes share a revision. Every change belongs to an acknowledged request, to a request whose outcome
   is unknown, or to a lease expiry (see `attribution`).
3. A request that began after another request had ended is not ordered before that request.

If all three rules hold, the order is a linearization. If one fails, no linearization agrees with the
revisions in the responses. In this example, time runs from left to right:

    A   |-- put x=new: revision 8 --|
    B               |-- get x: old, revision 7 --|
    C                                   |-- get x: old, revision 7 --|

Both reads satisfy rule 1. B overlaps the put, so it may be ordered first. C breaks rule 3, which makes it a
*stale read*.
"""

from __future__ import annotations

from hardway.chaos.checks.etcd.attribution import Findings, attribute_remaining
from hardway.chaos.checks.etcd.history import Call, History
from hardway.chaos.checks.etcd.model import Effect, Response, agrees, evaluate, same_changes
from hardway.chaos.checks.etcd.replay import Replay
from hardway.chaos.checks.etcd.seen import Seen
from hardway.chaos.checks.etcd.violation import Violation, format_changes
from hardway.why.chain import listed

_MOST_LISTED = 5  # revisions listed per message


def check(history: History, replay: Replay) -> Findings:
    """Check all calls of `history` against its log."""
    findings = Findings()
    seen = Seen(history)
    out_of_order: list[Violation] = []
    for call in history.calls:
        if call.response is None or call.request.revokes:
            continue  # no response identifies the revision that this call created
        wrote = _check_response(call, call.response, replay, findings)
        if call.request.serializable:
            continue  # the client has allowed a stale read
        if violation := _check_order(call, call.response, seen, wrote=wrote):
            out_of_order.append(violation)
    findings.violations += out_of_order
    attribute_remaining(history, replay, seen, findings)
    if history.whole and (violation := _check_no_gaps(history, replay)):
        findings.violations.append(violation)
    return findings


def _check_response(call: Call, response: Response, replay: Replay, findings: Findings) -> bool:
    """Check a response against the log (rule 1), and return True if the call created its revision."""
    revision = response.revision
    as_write: Effect | None = None
    if call.request.may_write:
        as_write = evaluate(call.request, replay.at(revision - 1), revision)
        is_in_log = bool(as_write.changes) and same_changes(as_write.changes, replay.changes(revision))
        if is_in_log and agrees(response, as_write):
            _record_writer(call, revision, findings)
            return True
    # A write that changes nothing counts as a read: a failed comparison, or the delete of a missing key.
    as_read = evaluate(call.request, replay.at(revision), revision + 1)
    if not as_read.changes and agrees(response, as_read):
        return False
    if as_write is not None and as_write.changes and response.succeeded == as_write.succeeded:
        findings.violations.append(_lost_write(call, revision, replay))
    else:
        findings.violations.append(_wrong_response(call, revision, as_read))
    return False


def _record_writer(call: Call, revision: int, findings: Findings) -> None:
    """Record the call that created a revision, and report a violation if another call did too (rule 2)."""
    first_writer = findings.writers.setdefault(revision, call)
    if first_writer is not call:
        what = f"revision {revision} was assigned to two writes"
        findings.violations.append(Violation("one writer", what, (first_writer, call)))


def _lost_write(call: Call, revision: int, replay: Replay) -> Violation:
    in_log = format_changes(replay.changes(revision))
    what = f"revision {revision} should be this write, but is: {in_log}"
    return Violation("acknowledged write", what, (call,))


def _wrong_response(call: Call, revision: int, expected: Effect) -> Violation:
    """Build the violation for a response that contradicts the log.

    The expected response is shown as a second call, so that a reader can compare the two lines.
    """
    response = Response(revision, expected.results, expected.succeeded)
    right_call = Call(client="the log", request=call.request, invoked=0.0, returned=0.0, response=response)
    return Violation("response", f"does not match the state at revision {revision}", (call, right_call))


def _check_order(call: Call, response: Response, seen: Seen, *, wrote: bool) -> Violation | None:
    """Check real-time order (rule 3): a call must come after every revision that was seen before it began."""
    highest_seen, witness = seen.before(call.invoked)
    lowest_allowed = highest_seen + 1 if wrote else highest_seen
    if response.revision >= lowest_allowed:
        return None
    rule = "write in the past" if wrote else "stale read"
    what = f"made at revision {response.revision}; revision {highest_seen} was seen before it began"
    if witness is None:
        return Violation(rule, f"{what}, by a watch", (call,))
    return Violation(rule, what, (witness, call))


def _check_no_gaps(history: History, replay: Replay) -> Violation | None:
    """Report revisions that are missing from the log.

    etcd creates a revision only for a change, so a log of all keys never skips a number.
    """
    expected = set(range(history.base + 1, replay.last + 1))
    missing = sorted(expected.difference(replay.revisions))
    if not missing:
        return None
    return Violation("log", f"revisions {listed(map(str, missing), _MOST_LISTED)} are missing from the log")
