"""Lab 32: Raft's log and its commit."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from etcdlite.raft import messages as m
from etcdlite.raft import quorum, replication
from etcdlite.raft.types import Index, NodeId, Role, Term
from hardway.labs.exercises.cases import Case, case, combinations, expect, multisets, require, sequences
from hardway.labs.exercises.graders import members
from hardway.labs.exercises.graders.members import LEARNER, PEER, SELF, TERM, make_member


def _on_majority(values: list[int]) -> list[int]:
    return [value for value in values if 2 * sum(other >= value for other in values) > len(values)]


def check_reached(values: list[int]) -> None:
    """Voters 1, 2, ... have these values. `nothing` is -1."""
    by_voter = {NodeId(voter): value for voter, value in enumerate(values, 1)}
    found = quorum.reached(frozenset(by_voter), by_voter.__getitem__, -1)
    expect("majority", "reached", found, max(_on_majority(values), default=-1))


def check_append(
    log: list[int], committed: int, prev_index: int, prev_term: int, entries: list[int], commit: int
) -> None:
    """Member 1 has `log` and `committed`. The rest is an AppendRequest of member 2. An entry is its term."""
    raft = make_member(log, committed=committed)
    before = [prev_term] * prev_index
    sent = members.make_entries(before + entries)[prev_index:]
    request = m.AppendRequest(PEER, SELF, TERM, *members.end_of(before), Index(commit), sent)
    replication.handle_append(raft, request)

    reply = raft.held[0] if len(raft.held) == 1 and not raft.outbox else None
    require("acknowledge", isinstance(reply, m.AppendReply), f"sent: {members.sent_by(raft)}")
    assert isinstance(reply, m.AppendReply)
    stored = [raft.log.term(Index(index)) for index in range(1, raft.log.last + 1)]
    if prev_index < committed:
        expect("already-committed", "the log and its commit", (stored, raft.log.committed), (log, committed))
        expect("already-committed", "the reply", reply, m.AppendReply(SELF, PEER, TERM, Index(committed)))
        return
    continues = members.end_of(log[:prev_index]) == (prev_index, prev_term)
    expect("consistency-check", "rejected", reply.rejected, not continues)
    if not continues:
        expect("consistency-check", "the log and its commit", (stored, raft.log.committed), (log, committed))
        expect("consistency-check", "the reply's index", reply.index, prev_index)
        return
    last_sent = Index(prev_index + len(entries))
    if log[prev_index:last_sent] == entries:
        expect("keep-matching", "the log", stored, log)
    else:
        expect("replace-conflicts", "the log", stored, log[:prev_index] + entries)
    expect("keep-matching", "log.stable, the entries not rewritten", raft.log.stable, _shared(log, stored))
    expect("follower-commit", "log.committed", raft.log.committed, max(committed, min(commit, last_sent)))
    expect("acknowledge", "the reply", reply, m.AppendReply(SELF, PEER, TERM, last_sent))


def check_commit(log: list[int], match: list[int], committed: int = 0, pending_conf_index: int = 0) -> None:
    """Member 1 leads term 3, and calls `maybe_commit`. `log` has the term of each entry.
    `match` is for voters 1, 2, ... A learner has the whole log, a read waits, and `applied` is `committed`.
    """
    raft = make_member(log, voters=len(match), committed=committed)
    raft.enter_role(Role.LEADER, TERM)
    raft.leader = SELF
    raft.track_members()
    for member, index in [*enumerate(match, 1), (LEARNER, len(log))]:
        raft.progress[NodeId(member)].match = Index(index)
    raft.pending_conf_index = Index(pending_conf_index)
    raft.reads_before_first_commit = [(SELF, 1)]
    returned = replication.maybe_commit(raft)

    def objection(index: int) -> str | None:
        if index > max(_on_majority(match)):
            return "majority"
        if committed < pending_conf_index < index:
            return "membership"
        return "own-term" if log[index - 1] != TERM else None

    found = raft.log.committed
    rose = found > committed
    if rose and (rule := objection(found)):
        require(rule, False, f"entry {found} was committed")
    allowed = [index for index in range(committed + 1, len(log) + 1) if objection(index) is None]
    expect("progress", "log.committed", found, max(allowed, default=committed))
    expect("announce", "the result", returned, rose)
    expect("announce", "raft.append_wanted", raft.append_wanted, rose)
    expect("announce", "the read still waits", bool(raft.reads_before_first_commit), not rose)


def _shared(log: list[int], other: list[int] | list[Term | None]) -> int:
    """The number of entries with which both logs begin."""
    return max(length for length in range(len(log) + 1) if log[:length] == other[:length])


def _appends(logs: list[list[int]]) -> Iterator[Case]:
    """Each part of a leader's log, sent to each follower that Raft can bring about."""
    for log, leader_log in itertools.product(logs, repeat=2):
        shared = _shared(log, leader_log)
        if any(ours == theirs for ours, theirs in zip(log[shared:], leader_log[shared:], strict=False)):
            continue  # by Log Matching, logs that have parted never agree again
        for start, end in multisets(range(len(leader_log) + 1), 2, shortest=2):
            yield from combinations(
                check_append,
                log=[log],
                committed={0, shared},
                prev_index=[start],
                prev_term=[leader_log[start - 1] if start else 0],
                entries=[leader_log[start:end]],
                commit={0, len(leader_log)},
            )


def plain_cases() -> Iterator[Case]:
    matches = sequences(range(3), 3, shortest=3)
    yield from combinations(check_reached, values=matches)
    for log in ([], [1], [2]):
        yield case(check_append, log=log, committed=0, prev_index=1, prev_term=1, entries=[3], commit=1)
    yield from combinations(check_commit, log=[[3, 3]], match=matches)


def edge_cases() -> Iterator[Case]:
    yield from combinations(check_reached, values=sequences(range(3), 5))
    yield from _appends(multisets([1, 2], 3))
    matches = sequences(range(3), 4, shortest=1)
    yield from combinations(check_commit, log=[[2, 3], [3, 3]], match=matches, committed=range(3))
    matches = multisets(range(4), 3, shortest=3)
    yield from combinations(
        check_commit, log=[[3, 3, 3], [2, 3, 3]], match=matches, committed=range(3), pending_conf_index=[2]
    )
