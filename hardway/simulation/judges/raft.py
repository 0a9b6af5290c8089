"""Checks Raft's safety properties each time a member produces a `Ready`, without modifying the member.

A violated property loses a write only if more faults follow at just the right moments, but these checks
detect it immediately.

A member that blocks in fsync runs ahead of the timeline. If it dies before the timeline catches up, its last
steps never happened and their messages were never sent, so the judge discards those votes and
acknowledgements.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from etcdlite.raft import messages as m
from etcdlite.raft.node import Ready
from etcdlite.raft.state import Raft
from etcdlite.raft.types import Index, NodeId, Role

KEPT = 5000  # entries, terms, votes and reads

Problems = Iterator[tuple[str, str]]
"""Pairs of a rule name and a problem description. The description is appended to the member's name."""


@dataclass
class _BeforeBlocking:
    """A member's term, acknowledgements and commit index from before it ran ahead of the timeline."""

    term: int
    acknowledged: int
    commit: tuple[int, int]  # the cluster's commit index, and the term in which it became known
    later_votes: list[int] = field(default_factory=list)  # the terms of the votes cast while running ahead


@dataclass
class _Member:
    """The tracked state of one etcd member process.

    It is kept after the process dies, because its disk survives.
    """

    raft: Raft
    checked: int  # the commit index at the last check
    term: int = 0  # the term that the member believes to be on disk
    before_blocking: _BeforeBlocking | None = None
    acknowledged: int = 0  # the last entry that it has acknowledged to a leader
    reads: dict[int, int] = field(default_factory=dict)  # commit index at each read's start


def _has_entry(raft: Raft, index: int, term: int | None) -> bool:
    """Return True if the log has an entry with this index and term.

    A compacted entry counts, because it was committed.
    """
    return index < raft.log.base or raft.log.term(Index(index)) == term


class RaftJudge:
    """Checks Raft's safety properties across all etcd members.

    `count` is called with the rule name for each case that is checked. Create a new judge after an etcd
    restore.
    """

    def __init__(self, count: Callable[[str], None] = lambda rule: None) -> None:
        self._count = count
        self.leaders: dict[int, NodeId] = {}
        """The leader of each term."""
        self._members: dict[NodeId, _Member] = {}
        self._votes: dict[int, dict[NodeId, NodeId]] = {}  # by term and voter
        self._terms: dict[int, int | None] = {}  # of the committed entries, by index
        self._committed = 0
        self._committed_in = 0  # the term of the member that first learned of that commit

    def judge_ready(self, raft: Raft, ready: Ready, *, is_ahead: bool = False) -> Problems:
        member = self._members.get(raft.id)
        if member is None or member.raft is not raft:
            if member is not None:
                yield from self._case("Raft restarts", self._judge_restart(member, raft))
            member = self._members[raft.id] = _Member(raft, checked=raft.log.committed)
        if not is_ahead:
            member.before_blocking = None
        elif member.before_blocking is None:
            commit = (self._committed, self._committed_in)
            member.before_blocking = _BeforeBlocking(member.term, member.acknowledged, commit)
        member.term = raft.durable.term
        if raft.role is Role.LEADER and self.leaders.get(raft.term) != raft.id:
            yield from self._case("Raft elections", self._judge_election(raft))
        if raft.log.committed > member.checked:
            yield from self._case("Raft commits", self._judge_commit(member))
        for message in ready.messages:
            if isinstance(message, m.AppendReply) and not message.rejected and message.term == raft.term:
                yield from self._case("Raft appends", self._judge_acknowledgement(member, message))
            elif isinstance(message, m.VoteRequest) or (
                isinstance(message, m.VoteReply) and not message.rejected
            ):
                yield from self._case("Raft votes", self._judge_vote(member, message))
        for read in ready.reads:
            yield from self.judge_read(read.index, member.reads.pop(read.context, 0))

    def _case(self, rule: str, problems: Iterable[str]) -> Problems:
        self._count(rule)
        return ((rule, problem) for problem in problems)

    def note_death_while_ahead(self, node: NodeId) -> None:
        member = self._members.get(node)
        if member is None or (before := member.before_blocking) is None:
            return
        member.before_blocking = None
        member.term, member.acknowledged = before.term, before.acknowledged
        for term in before.later_votes:
            del self._votes[term][node]
        known_to_others = max(
            (each.checked for each in self._members.values() if each is not member), default=0
        )
        if known_to_others <= before.commit[0]:
            for index in range(before.commit[0] + 1, self._committed + 1):
                self._terms.pop(index, None)
            self._committed, self._committed_in = before.commit

    def note_read(self, raft: Raft, context: int) -> None:
        member = self._members.get(raft.id)
        if member is not None and len(member.reads) < KEPT:
            member.reads.setdefault(context, self._committed)

    def judge_read(self, index: int, committed: int | None = None) -> Problems:
        """Yield a problem if a linearizable read at `index` misses an entry committed before it began.

        `committed` is the cluster's commit index at the start of the read, and defaults to the current one.
        """
        committed = self._committed if committed is None else committed
        self._count("Raft reads")
        if index < committed:
            problem = f"serves a linearizable read at entry {index}, after entry {committed} was committed"
            yield "Raft reads", problem

    def _judge_restart(self, member: _Member, raft: Raft) -> Iterator[str]:
        before = member.raft
        if raft.term < member.term:
            yield f"went back from term {member.term} to {raft.term} after a restart"
        if self._votes.get(raft.term, {}).get(raft.id, raft.vote) != raft.vote:
            yield f"forgot its vote for term {raft.term} after a restart"
        # A later leader may have replaced an entry that was not committed.
        promised = min(member.acknowledged, before.log.stable, self._committed)
        if raft.log.last < promised:
            yield f"had acknowledged entry {promised}, but its log ends at {raft.log.last} after a restart"

    def _judge_election(self, raft: Raft) -> Iterator[str]:
        if self.leaders.setdefault(raft.term, raft.id) != raft.id:
            yield f"is a second leader of term {raft.term}"
        is_complete = _has_entry(raft, self._committed, self._terms.get(self._committed))
        if self._committed and raft.term > self._committed_in and not is_complete:
            yield f"became leader of term {raft.term} without the committed entry {self._committed}"
        for by_term in (self.leaders, self._votes):
            by_term.pop(raft.term - KEPT, None)

    def _judge_commit(self, member: _Member) -> Iterator[str]:
        raft, log = member.raft, member.raft.log
        for index in range(max(member.checked + 1, log.base), log.committed + 1):
            term = log.term(Index(index))
            if self._terms.setdefault(index, term) != term:
                yield f"commits entry {index} with term {term}, but another has term {self._terms[index]}"
            self._terms.pop(index - KEPT, None)
        member.checked = log.committed
        if log.committed <= self._committed:
            return
        self._committed, self._committed_in = log.committed, raft.term
        if raft.role is Role.LEADER and log.term(log.committed) != raft.term:
            yield f"commits entry {log.committed} of an earlier term by counting its copies"
        copies = sum(self._may_have_on_disk(voter, log.committed) for voter in raft.conf.voters)
        # A follower may not have applied the latest membership change.
        if raft.role is Role.LEADER and copies <= len(raft.conf.voters) // 2:
            yield f"commits entry {log.committed}, but only {copies} of {len(raft.conf.voters)} have synced"

    def _may_have_on_disk(self, voter: NodeId, index: int) -> bool:
        if voter not in self._members:
            return True
        raft = self._members[voter].raft
        return index <= raft.log.stable and _has_entry(raft, index, self._terms[index])

    def _judge_acknowledgement(self, member: _Member, reply: m.AppendReply) -> Iterator[str]:
        raft = member.raft
        member.acknowledged = reply.index
        if reply.index > raft.log.stable:
            yield f"acknowledges entry {reply.index}, but its log on disk ends at {raft.log.stable}"

    def _judge_vote(self, member: _Member, message: m.VoteRequest | m.VoteReply) -> Iterator[str]:
        raft = member.raft
        if member.before_blocking and raft.id not in self._votes.get(message.term, {}):
            member.before_blocking.later_votes.append(message.term)
        candidate = message.to if isinstance(message, m.VoteReply) else raft.id
        if self._votes.setdefault(message.term, {}).setdefault(raft.id, candidate) != candidate:
            yield f"votes twice in term {message.term}"
        durable = raft.durable
        if durable.term <= message.term and (durable.term, durable.vote) != (message.term, candidate):
            yield f"votes in term {message.term} before the vote is on disk"
