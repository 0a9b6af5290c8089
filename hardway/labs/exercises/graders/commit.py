"""Grades the exercise on Raft log replication and commit."""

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


def check_reached(values: list[int], nothing: int) -> None:
    """`quorum.reached` is called for voters 10, 20, ..., which have these values."""
    by_voter = {NodeId(10 * voter): value for voter, value in enumerate(values, 1)}
    found = quorum.reached(frozenset(by_voter), by_voter.__getitem__, nothing)
    expect("majority", "reached", found, max(_on_majority(values), default=nothing))


def check_append(
    log: list[int],
    committed: int,
    prev_index: int,
    prev_term: int,
    entries: list[int],
    commit: int,
    compacted: int = 0,
) -> None:
    """Member 1 has this `log` and `committed` index, and has applied only the first `compacted` entries.
    The other arguments describe an AppendRequest from member 2. Each entry is written as its term.
    """
    raft = make_member(log, committed=committed, compacted=compacted)
    before = [prev_term] * prev_index
    sent = members.make_entries(before + entries)[prev_index:]
    request = m.AppendRequest(PEER, SELF, TERM, *members.end_of(before), Index(commit), sent)
    replication.handle_append(raft, request)

    reply = raft.held[0] if len(raft.held) == 1 and not raft.outbox else None
    require("acknowledge", isinstance(reply, m.AppendReply), f"sent: {members.sent_by(raft)}")
    assert isinstance(reply, m.AppendReply)
    stored = log[:compacted] + [entry.term for entry in raft.log.slice(Index(compacted + 1), raft.log.last)]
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


def check_acknowledgement(member: int, leader: int, term: int, unsynced: int) -> None:
    """A member has two entries, of which `unsynced` are not on disk. Its leader resends both."""
    raft = make_member([term, term], member=member, term=term, unsynced=unsynced)
    entries = members.make_entries([term, term])
    request = m.AppendRequest(NodeId(leader), raft.id, raft.term, *members.end_of([]), Index(2), entries)
    replication.handle_append(raft, request)
    expect("follower-commit", "log.committed", raft.log.committed, 2)
    expect("acknowledge", "sent", raft.held, [m.AppendReply(raft.id, request.sender, raft.term, Index(2))])


def check_lost_write(log: list[int], match: list[int]) -> None:
    """Member 1 is the leader in term 3. It has just replicated entry 1, from term 1, to member 2, so a
    majority has that entry. But member 3 was the leader in term 2, and has a different entry 1.
    If member 1 crashes now, member 2 votes for member 3, whose log ends in a later term.
    Entry 1 is then overwritten, so it must not have been reported as committed.
    """
    check_commit(log, match)


def check_commit(
    log: list[int],
    match: list[int],
    term: int = TERM,
    committed: int = 0,
    applied: int = 0,
    pending_conf_index: int = 0,
    compacted: int = 0,
) -> None:
    """Member 1 is the leader in `term`, and calls `maybe_commit`. `log` lists the term of each entry.
    `match` is for voters 1, 2, ... and starts at 0 for a new leader's peers. Indexes not shown are 0.
    A learner has the whole log, and a read is waiting. The first `compacted` entries have been removed.
    """
    raft = make_member(
        log, term=term, voters=len(match), committed=committed, applied=applied, compacted=compacted
    )
    raft.enter_role(Role.LEADER, Term(term))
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
        if applied < pending_conf_index < index:
            return "membership"
        return "own-term" if log[index - 1] != term else None

    found = raft.log.committed
    rose = found > committed
    if rose and (rule := objection(found)):
        require(rule, False, f"entry {found} was committed")
    allowed = [index for index in range(committed + 1, len(log) + 1) if objection(index) is None]
    expect("progress", "log.committed", found, max(allowed, default=committed))
    expect("announce", "the result", returned, rose)
    expect("announce", "raft.append_wanted", raft.append_wanted, rose)
    expect("announce", "the read still waits", bool(raft.reads_before_first_commit), not rose)


def _shared(log: list[int], other: list[int]) -> int:
    """Return the length of the common prefix of two logs."""
    return max(length for length in range(len(log) + 1) if log[:length] == other[:length])


def _appends(logs: list[list[int]]) -> Iterator[Case]:
    """Yield cases that send each slice of a leader's log to each follower log that Raft can produce."""
    for log, leader_log in itertools.product(logs, repeat=2):
        shared = _shared(log, leader_log)
        if any(ours == theirs for ours, theirs in zip(log[shared:], leader_log[shared:], strict=False)):
            continue  # by the Log Matching property, logs that have diverged never match again
        for start, end in multisets(range(len(leader_log) + 1), 2, shortest=2):
            for committed, compacted in sorted({(0, 0), (shared, 0), (shared, shared)}):
                yield from combinations(
                    check_append,
                    log=[log],
                    committed=[committed],
                    compacted=[compacted],
                    prev_index=[start],
                    prev_term=[leader_log[start - 1] if start else 0],
                    entries=[leader_log[start:end]],
                    commit=range(len(leader_log) + 1),
                )


def _commits_after_compaction() -> Iterator[Case]:
    """Yield cases in which the majority's match index is before, at or after the last compacted entry."""
    for log, compacted in itertools.product(([3, 3, 3], [2, 2, 3], [1, 2, 2, 3]), (1, 2, 3)):
        yield from combinations(
            check_commit,
            log=[log],
            match=[[len(log), index, 0] for index in range(len(log) + 1)],
            committed=[compacted],
            applied=[compacted],
            compacted=[compacted],
        )


def plain_cases() -> Iterator[Case]:
    matches = sequences(range(3), 3, shortest=3)
    yield from combinations(check_reached, values=matches, nothing=[0])
    for log in ([], [1], [2]):
        yield case(check_append, log=log, committed=0, prev_index=1, prev_term=1, entries=[3], commit=1)
    yield from combinations(check_commit, log=[[3, 3]], match=matches, term=[3])


def edge_cases() -> Iterator[Case]:
    yield from combinations(check_reached, values=sequences(range(3), 5), nothing=[-1, 7])
    yield from _appends(multisets([1, 2], 3))
    yield from combinations(check_acknowledgement, member=[2], leader=[1, 3], term=[1, 5], unsynced=range(3))
    yield case(check_lost_write, log=[1, 3], match=[2, 1, 0])
    yield from _commits_after_compaction()
    matches = sequences(range(3), 4, shortest=1)
    for log in ([2, 3], [3, 3], [3, 5]):
        yield from combinations(check_commit, log=[log], match=matches, term=log[-1:], committed=range(3))
    for applied, committed in multisets(range(3), 2, shortest=2):
        yield from combinations(
            check_commit,
            log=[[3, 3, 3], [2, 3, 3], [2, 2, 3]],
            match=multisets(range(4), 3, shortest=3),
            term=[3],
            committed=[committed],
            applied=[applied],
            pending_conf_index=sorted({0, applied, *range(committed, 4)}),
        )
