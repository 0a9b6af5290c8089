"""The smallest history for each guarantee of etcd. The checker names the one that is broken, if any."""

from __future__ import annotations

from dataclasses import replace

import pytest

from hardway.chaos.checks.etcd.checks import check_history
from hardway.chaos.checks.etcd.history import (
    Batch,
    Call,
    Event,
    History,
    Lease,
    Renewal,
    Watch,
)
from hardway.chaos.checks.etcd.model import (
    Compare,
    Delete,
    Effect,
    Get,
    KeyValue,
    Put,
    Request,
    Response,
    Revoke,
    agrees,
    covers,
    evaluate,
    same_changes,
)
from hardway.chaos.checks.etcd.replay import Replay
from hardway.chaos.checks.etcd.violation import Violation, format_call
from tests.hardway.chaos.checks.etcd.etcd import delete, get, put
from tests.robustness.summary import explain


def event(text, value="1", lease=None):
    """`a5` is a change of the key a at revision 5, and `-a5` its deletion."""
    key, revision = text.lstrip("-")[0], int(text.lstrip("-")[1:])
    return Event(revision, key, None if text[0] == "-" else KeyValue(key, value, lease=lease))


def call(request, revision=0, *results, at=1.0, succeeded=True, **fields):
    """Without a revision, the outcome is unknown."""
    if revision:
        fields |= {"returned": at + 1, "response": Response(revision, results or (None,), succeeded)}
    return Call(client="c", request=request, invoked=at, **fields)


def found(history):
    return [f"{each.rule}: {each.what}" for each in check_history(history)]


# The log is a4, a5, b6 c6, a7, and the watch begins at 5. A number alone is a bookmark.
@pytest.mark.parametrize(
    ("responses", "complete", "expected"),
    [
        ("a5 | c6 b6 | 6 | a7", 7, ""),
        ("a5 | 4 | b6 c6", 6, ""),
        ("", 4, ""),
        ("", 5, "reliable: never showed a=1 (created 4 modified 5 version 2) at 5, the first of 1"),
        ("a4 | a5", 0, "resumable: showed a at 4, before its start revision"),
        ("a5 | a5", 0, "unique: showed a at 5 twice"),
        ("a5 a5", 0, "unique: one response shows a=1 at 5, a=1 at 5"),
        ("a5 | b6 c6 | d6", 0, "atomic: split revision 6 over two responses"),
        ("a5 | b6", 0, "atomic: showed b=1 at 6 without c=1 (created 6 modified 6 version 1) at 6"),
        ("b6 c6", 0, "reliable: skipped a=1 (created 4 modified 5 version 2) at 5 before c=1 at 6"),
        ("5", 0, "reliable: skipped a=1 (created 4 modified 5 version 2) at 5 and sent a later bookmark"),
        ("a5 b6 c6 a7 | 8 | a8", 0, "bookmarks: showed a at 8 after a bookmark for revision 8"),
        ("a5 b6 c6 a7 | 7 | a9 | a8", 0, "ordered: showed a at 8 after 9"),
        ("b6 c6 a5", 0, "ordered: sent a response with the unordered revisions [6, 6, 5]"),
        ("a5 | b6 c6 -d6", 0, "true: showed d deleted at 6, which is not in the log"),
    ],
)
def test_a_wrong_watch_gets_the_name_of_the_guarantee(responses, complete, expected):
    batches = []
    for text in filter(None, responses.split(" | ")):
        events = () if text.isdigit() else tuple(map(event, text.split()))
        batches.append(Batch(1.0, 9 if events else int(text), events))
    watch = Watch(name="w", key="a", end="z", start=5, batches=tuple(batches), complete=complete)
    history = History(
        watches=[watch], log=list(map(event, ("a4", "a5", "b6", "c6", "a7", "a9"))), whole=False
    )
    named = [each.removeprefix("watch: ").replace("w (from revision 5) ", "") for each in found(history)]
    assert named == ([expected] if expected else [])


def test_a_header_is_never_older_than_its_events():
    watch = Watch(name="w", key="a", end="", start=5, batches=(Batch(1.0, 4, (event("a5"),)),))
    history = History(watches=[watch], log=[event("a5")], whole=False)
    assert found(history) == ["watch: bookmarks: w (from revision 5) sent event 5 with the older header 4"]


LEASED = (KeyValue("a", "1", 1, 1, 1, 9), KeyValue("b", "1", 1, 1, 1, 9), KeyValue("c", "1", 1, 1, 1, 8))
GRANTED = Lease(id=9, renewals=(Renewal(10.0, 10.4, 5),))
EXPIRY = [event("-a2"), event("-b2")]


def leased(log, *calls, leases=(GRANTED,), whole=True):
    return History(list(calls), [], list(leases), log, LEASED, 1, log[-1].revision if log else 1, whole)


@pytest.mark.parametrize(
    ("seen_at", "revoking", "is_early"),
    [(14.9, None, True), (15.1, None, False), (10.3, None, False), (14.9, 14.0, False), (14.9, 15.0, True)],
)
def test_a_lease_ends_early_only_if_a_client_sees_that_during_a_renewal(seen_at, revoking, is_early):
    history = leased(
        EXPIRY, call(get("a"), 2, (), at=seen_at - 1), leases=[replace(GRANTED, revoking=revoking)]
    )
    assert [each.rule for each in check_history(history)] == ["lease ended early"] * is_early


REVOKE = Request((Revoke(9),))
NOT_TAKEN = Request((Put("d", "1", 9),), (Compare("d", "version", ">", 0),), (Put("d", "1"),))
BOTH = Request((Put("d", "1"), Put("e", "1")))
UNKNOWN = "atomic or unknown change: revision 2 ({}) does not match the complete effect of any request"
NOT_MADE = "which its request could not have made at this revision, or made only once"
CREATED = "d=1 (created 2 modified 2 version 1)"
HISTORIES = {
    "an expiry that nobody sees": (leased(EXPIRY), []),
    "a lease of another program": (leased(EXPIRY, leases=(), whole=False), []),
    "a lease from nowhere": (
        leased(EXPIRY, leases=()),
        ["lease: lease 9 ended at revision 2, but was never granted"],
    ),
    "half an expiry": (leased([event("-a2")]), [UNKNOWN.format("a deleted")]),
    "keys of two leases": (leased([event("-a2"), event("-c2")]), [UNKNOWN.format("a deleted, c deleted")]),
    "an expiry that writes": (
        leased([event("-a2"), event("b2", "2")]),
        [UNKNOWN.format("a deleted, b=2 (created 1 modified 2 version 2)")],
    ),
    "a revocation": (leased(EXPIRY, call(REVOKE, 2), leases=()), []),
    "a revocation of unknown outcome": (leased(EXPIRY, call(REVOKE), leases=()), []),
    "a revocation that leaves its keys": (
        leased([], call(REVOKE, 1)),
        ["key outlives its lease: 9 ended by revision 1, but a still exists"],
    ),
    "a key for an ended lease": (
        leased(
            [*EXPIRY, event("d3", lease=9), event("e4", lease=9), event("-d5"), event("-e5")],
            call(put("d", "1", 9), 3),
            call(put("e", "1", 9), 4),
        ),
        [
            "lease: 9 ended at revision 2 and again at 5",
            "key outlives its lease: 9 ended by revision 2, but a key was attached to it at 3",
        ],
    ),
    "a key for another lease": (leased([*EXPIRY, event("d3", lease=8)], call(put("d", "1", 8), 3)), []),
    "a lease in the branch that was not taken": (
        leased([*EXPIRY, event("d3", lease=0)], call(NOT_TAKEN, 3, succeeded=False)),
        [],
    ),
    "a write of another program": (
        leased(
            [event("d2")],
            call(put("d", "2")),
            call(put("e", "1")),
            call(delete("d")),
            call(REVOKE),
            whole=False,
        ),
        [],
    ),
    "a deletion of another program": (
        leased([event("-a2")], call(delete("b"), refused="no"), call(get("a"), refused="no"), whole=False),
        [],
    ),
    "a refused write": (
        leased([event("d2")], call(get("a")), call(put("d", "1"), refused="no"), whole=False),
        [f"unwritten change: revision 2 ({CREATED}), which comes from a refused request"],
    ),
    "a write that is applied twice": (
        leased([event("d2"), event("d3")], call(put("d", "1"))),
        [f"unwritten change: revision 3 (d=1 (created 2 modified 3 version 2)), {NOT_MADE}"],
    ),
    "an acknowledged write that is there earlier too": (
        leased([event("d2"), event("d3")], call(get("x"), 2, ()), call(put("d", "1"), 3, at=5)),
        [f"unwritten change: revision 2 ({CREATED}), {NOT_MADE}"],
    ),
    "half a transaction": (
        leased([event("d2")], call(BOTH)),
        [f"unwritten change: revision 2 ({CREATED}), {NOT_MADE}"],
    ),
    "a write at a revision that was seen before": (
        leased([event("d2")], call(get("x"), 2, ()), call(put("d", "1"), 2, at=5)),
        ["write in the past: made at revision 2; revision 2 was seen before it began"],
    ),
    "a stale read that the client allows": (
        leased(EXPIRY, call(get("x"), 2, ()), call(get("x", serializable=True), 1, (), at=5)),
        [],
    ),
    "the wrong branch": (
        leased([], call(NOT_TAKEN, 1)),
        ["response: does not match the state at revision 1"],
    ),
    "a wrong count of deleted keys": (
        leased([], call(delete("x"), 1, 1)),
        ["response: does not match the state at revision 1"],
    ),
    "a lost write": (
        leased([], call(put("d", "1"), 2)),
        ["acknowledged write: revision 2 should be this write, but is: no change at all"],
    ),
    "five gaps": (
        leased([event("d7")], call(put("d", "1"))),
        ["log: revisions 2, 3, 4, 5, 6 are missing from the log"],
    ),
    "six gaps": (
        leased([event("d8")], call(put("d", "1"))),
        ["log: revisions 2, 3, 4, 5, 6 and 1 more are missing from the log"],
    ),
    "a short log": (History(base=1, final=2), ["log: ends at 1; etcd is at revision 2"]),
    "the log of some keys": (History(base=1, final=2, whole=False), []),
    "two changes of a key": (
        leased([event("d2"), event("d2")], whole=False),
        ["log: revision 2, key d: the key changes twice in one revision"],
    ),
    "the deletion of nothing": (
        leased([event("-d2")], whole=False),
        ["log: revision 2, key d: the deleted key does not exist"],
    ),
    "a wrong previous value": (
        leased([replace(event("d2"), previous=KeyValue("d", "0"))], whole=False),
        ["log: revision 2, key d: previous value d=0, but it was nothing"],
    ),
    "a wrong version": (
        leased([Event(2, "d", KeyValue("d", "1", version=2))], whole=False),
        [f"log: revision 2, key d: d=1 (version 2) must be {CREATED}"],
    ),
}


@pytest.mark.parametrize("name", HISTORIES)
def test_each_revision_needs_a_cause(name):
    history, expected = HISTORIES[name]
    assert found(history) == expected


def test_an_unknown_change_shows_the_requests_that_asked_for_a_part_of_it():
    part, others = call(put("d", "1")), [call(put("d", "2")), call(put("x", "1")), call(get("d"))]
    (violation,) = check_history(leased([event("d2"), event("e2")], *others, part))
    assert violation.calls == (part,)


def test_a_stale_read_can_be_proved_by_a_watch():
    watch = Watch(name="w", key="a", end="z", start=2, batches=(Batch(0.5, 2, tuple(EXPIRY)),))
    history = replace(leased(EXPIRY, call(get("x"), 1, ())), watches=[watch])
    assert found(history) == [
        "stale read: made at revision 1; revision 2 was seen before it began, by a watch"
    ]


def test_the_summary_has_the_shortest_violation_of_each_rule():
    violations = [Violation("a", "longer"), Violation("b", "only"), Violation("a", "short")]
    assert explain(violations).splitlines() == ["a: short", "    and 1 more of this kind", "b: only"]


# -- the model -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("relation", "holds"),
    [
        ("=", [False, True, False]),
        ("!=", [True, False, True]),
        ("<", [False, False, True]),
        (">", [True, False, False]),
    ],
)
def test_comparisons(relation, holds):
    assert [Compare("a", "version", relation, operand).holds(LEASED[0]) for operand in (0, 1, 2)] == holds
    assert [Compare("a", "version", relation, operand).holds(None) for operand in (-1, 0, 1)] == holds
    assert not Compare("a", "value", relation, "1").holds(None)
    assert Compare("a", "value", relation, "1").holds(LEASED[0]) == holds[1]


@pytest.mark.parametrize(("end", "covered"), [("", "b"), ("d", "bc"), ("\0", "bcd")])
def test_ranges(end, covered):
    assert "".join(key for key in "abcd" if covers("b", end, key)) == covered
    state = Replay(1, [KeyValue(key, "1") for key in "abcd"], []).at(1)
    assert "".join(each.key for each in state.within("b", end)) == covered


def test_an_operation_sees_the_earlier_ones_of_its_transaction():
    operations = (
        Delete("a"),
        Put("x", "1", 9),
        Put("y", "1", 8),
        Get("a", "y"),
        Get("a", revision=1),
        Revoke(9),
        Get("", "\0"),
    )
    effect = evaluate(Request(operations), Replay(1, LEASED, []).at(1), 2)
    reads = ["".join(each.key for each in result) for result in effect.results if isinstance(result, tuple)]
    assert (effect.results[0], reads) == (1, ["bcx", "a", "cy"])


def test_a_response_must_agree_in_all_that_it_says():
    a, b, _ = LEASED
    effect = Effect(((a, b), 1), True, {})
    assert agrees(Response(1, ((KeyValue("a", "1"), b), 1)), effect)
    wrong = [
        ((a,), 1),
        ((a, a), 1),
        ((a, replace(b, mod=2)), 1),
        ((a, b), 2),
        ((a, b),),
        (1, 1),
        ((a, b), ()),
    ]
    assert not [results for results in wrong if agrees(Response(1, results), effect)]
    assert not agrees(Response(1, effect.results, succeeded=False), effect)
    assert not [other for other in ({"a": a}, {"a": a, "b": None}) if same_changes({"a": a, "b": b}, other)]


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        (call(put("a", "1", 255)), "...] c: put a=1 with lease ff -> outcome unknown"),
        (call(REVOKE, refused="full"), "...] c: revoke lease 9 -> refused (full)"),
        (call(delete("a", "z"), 3, 2), "2.000000] c: delete [a, 'z') -> revision 3 [2 deleted]"),
        (
            call(get("a", revision=2, serializable=True), 3, ()),
            "2.000000] c: get a at 2 (serializable) -> revision 3 [nothing]",
        ),
        (
            call(replace(NOT_TAKEN, failure=()), 3, succeeded=False),
            "2.000000] c: if version(d) > 0 then {put d=1 with lease 9} else {} "
            "-> revision 3 condition false [done]",
        ),
        (call(Request((), (), (Get("a"),))), "...] c: if  then {} else {get a} -> outcome unknown"),
    ],
)
def test_a_call_is_one_line(shown, expected):
    assert format_call(shown) == f"[1.000000 .. {expected}"
