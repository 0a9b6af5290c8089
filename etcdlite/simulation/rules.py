"""The rules that are checked after every step: Figure 3.2 of Ongaro's thesis, and guarantees for clients."""

from __future__ import annotations

from typing import Protocol

from etcdlite.consensus.engine import WAL_FOLDER, Engine
from etcdlite.consensus.statemachine import Entry as Applied
from etcdlite.raft import messages as m
from etcdlite.raft.node import Write
from etcdlite.raft.types import Entry, NodeId, Role
from etcdlite.simulation.statemachine import SimMachine
from etcdlite.wal.memory import MemoryDisk


class Member(Protocol):
    """What the rules read of a simulated member."""

    id: NodeId
    disk: MemoryDisk
    state_machine: SimMachine
    engine: Engine | None


class Violation(AssertionError):
    """The error for a broken rule."""


class Rules:
    """Checks the rules with the state of all members."""

    def __init__(self) -> None:
        self.leaders: dict[int, int] = {}  # term -> member
        self.votes: dict[tuple[int, int], int] = {}  # (member, term) -> its vote on disk
        self.entries: dict[tuple[int, int], tuple[bytes, int | None]] = {}  # by index, term
        self.committed: dict[int, tuple[int, bytes]] = {}  # index -> term, data of what some member applied
        self.known_in: dict[int, int] = {}  # index -> term of the member that applied it first
        self.places: dict[bytes, int] = {}  # what was proposed once -> its only index
        self.acknowledged: dict[bytes, int] = {}
        self.acknowledged_index = 0
        self.reads = 0

    def check(self, member: Member) -> None:
        """Check the state of `member` after a step."""
        assert member.engine is not None
        raft = member.engine.node.raft
        log = raft.log
        marks = log.base <= log.applied <= log.handed <= log.committed <= log.last
        if not (marks and log.base <= log.stable <= log.last and log.handed <= log.stable):
            raise Violation(f"marks of member {member.id} are out of order")
        if raft.role is Role.LEADER and self.leaders.get(raft.term) != member.id:
            self._new_leader(member)

    def _new_leader(self, member: Member) -> None:
        """Check Election Safety and Leader Completeness."""
        assert member.engine is not None
        raft = member.engine.node.raft
        if raft.term in self.leaders:
            raise Violation(f"{self.leaders[raft.term]} and {member.id} both lead term {raft.term}")
        self.leaders[raft.term] = member.id
        for index, (term, _) in self.committed.items():
            if self.known_in[index] > raft.term:
                continue  # a frozen candidate may learn late that it was elected, and is none in a newer term
            if index >= raft.log.base and raft.log.term(index) != term:  # type: ignore[arg-type]
                raise Violation(f"leader {member.id} of term {raft.term} lacks committed entry {index}")

    def written(self, member: Member, write: Write) -> None:
        """Check Log Matching for everything that is written to disk."""
        assert member.engine is not None
        log = member.engine.node.raft.log
        for entry in write.entries:
            before = log.term(entry.index - 1)  # type: ignore[arg-type]
            self._match(entry, before)

    def synced(self, member: Member, write: Write) -> None:
        """Check that a member votes once in a term. A vote that was lost before its sync does not count."""
        hard = write.hard_state
        if hard.vote and self.votes.setdefault((member.id, hard.term), hard.vote) != hard.vote:
            raise Violation(f"member {member.id} votes twice in term {hard.term}")

    def sent(self, member: Member, message: m.Message) -> None:
        """Check that a vote leaves only when the disk rules out a second one in its term."""
        assert member.engine is not None
        if type(message) is m.VoteReply and not message.rejected:
            durable = member.engine.node.raft.durable
            if durable.term <= message.term and (durable.term, durable.vote) != (message.term, message.to):
                raise Violation(f"member {member.id} sends a vote of term {message.term} that it may forget")

    def _match(self, entry: Entry, before: int | None) -> None:
        known = self.entries.setdefault((entry.index, entry.term), (entry.data, before))
        if known[0] != entry.data or (None not in (known[1], before) and known[1] != before):
            raise Violation(f"two logs differ at or before index {entry.index} of term {entry.term}")

    def opened(self, member: Member) -> None:
        """Check the log that a member has read at its start. It must be correct, and it must be synced.

        The member acknowledges these entries without writing them again.
        """
        assert member.engine is not None
        if not member.disk.is_synced(WAL_FOLDER):
            raise Violation(f"member {member.id} believes a log that is in the page cache only")
        log = member.engine.node.raft.log
        for entry in log.slice(log.base + 1, log.last):  # type: ignore[arg-type]
            self._match(entry, log.term(entry.index - 1))  # type: ignore[arg-type]

    def applied(self, member: Member, entry: Applied, *, acknowledged: bool) -> None:
        """Check State Machine Safety, and that no proposal is applied twice. Record acknowledged writes."""
        assert member.engine is not None
        self.known_in.setdefault(entry.index, member.engine.node.raft.term)
        known = self.committed.setdefault(entry.index, (entry.term, entry.data))
        if known != (entry.term, entry.data):
            raise Violation(f"member {member.id} applies another entry {entry.index} than was applied before")
        if entry.data and self.places.setdefault(entry.data, entry.index) != entry.index:
            raise Violation(
                f"{entry.data!r} is carried out twice, at {self.places[entry.data]}, {entry.index}"
            )
        if acknowledged:
            self.acknowledged[entry.data] = entry.index
            self.acknowledged_index = max(self.acknowledged_index, entry.index)

    def read_returned(self, member: Member, context: int, index: int, required: int) -> None:
        """Check that a read sees every write that was acknowledged before the read began."""
        self.reads += 1
        if index < required:
            raise Violation(
                f"read {context} at member {member.id}: index {index}, acknowledged was {required}"
            )

    def complete(self, member: Member) -> None:
        """Check at the end that no acknowledged write is missing."""
        present = {data: index for index, _, data in member.state_machine.history}
        for data, index in self.acknowledged.items():
            if present.get(data) != index:
                raise Violation(f"member {member.id} lost acknowledged {data!r} at {index}")
