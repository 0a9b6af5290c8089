"""Records the steps of Raft around each election, for the report. It only reads the members' state."""

from __future__ import annotations

import time
from collections import deque

from etcdlite.raft import messages as m
from etcdlite.raft.node import RawNode
from etcdlite.raft.types import Index, NodeId, Role
from hardway.chaos.checks.elections import SHOWN_ENTRIES, Election, Member, RaftStep
from hardway.chaos.simulation.cluster import SimulatedCluster

MAX_ELECTIONS = 10
MAX_STEPS_BEFORE_WIN = 60
STEPS_BEFORE_CAMPAIGN = 6
STEPS_AFTER_WIN = 12

INPUTS = {
    "step": "Message",
    "tick": "Timeout",
    "campaign": "Campaign",
    "propose": "Client's write",
    "report_persisted": "Disk synced",
}
"""The methods of `RawNode` that change a member's state, and their names in the report."""
_ROUTINE = (m.HeartbeatRequest, m.HeartbeatReply, m.ReadIndexRequest, m.ReadIndexReply)
_CAMPAIGNING = (Role.PRE_CANDIDATE.value, Role.CANDIDATE.value)


class RaftTrace:
    """Keeps the latest steps. When a member becomes the leader, they become the record of an election."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self.elections: list[Election] = []
        self._hosts: dict[NodeId, str] = {}
        self._members: dict[str, Member] = {}
        self._recent: deque[RaftStep] = deque(maxlen=MAX_STEPS_BEFORE_WIN)
        self._steps_to_add = 0  # to the last election

    def note_input(self, node: RawNode, method: str, argument: object) -> None:
        """The current process has made a call of one of INPUTS."""
        process = self._cluster.machine.current
        if not process.alive:
            return
        host = process.host.name
        self._hosts[node.raft.id] = host
        before = self._members.get(host)
        after = before if before is not None and _is_current(before, node) else _state_of(node)
        self._members[host] = after
        if isinstance(argument, m.Message):
            if after is not before or not isinstance(argument, _ROUTINE):
                sender = self._hosts.get(argument.sender, "another member")
                self._add(host, type(argument).__name__, _describe(argument), sender)
        elif before is None:
            self._add(host, "Running", "with the term and the log from its disk")
        elif after is not before:
            self._add(host, INPUTS[method], "")
        if before is not None and before.role != after.role == Role.LEADER.value:
            self._begin_election(host, after.term)

    def note_fault(self, text: str) -> None:
        self._add("", "Fault", text)

    def _add(self, host: str, name: str, detail: str, sender: str = "") -> None:
        for member in list(self._members):
            if not self._cluster.is_running(member, "etcdlite"):
                del self._members[member]
        step = RaftStep(time.monotonic(), host, sender, name, detail, dict(self._members))
        self._recent.append(step)
        if self._steps_to_add:
            self._steps_to_add -= 1
            self.elections[-1].steps.append(step)

    def _begin_election(self, leader: str, term: int) -> None:
        if len(self.elections) == MAX_ELECTIONS:
            return
        steps = list(self._recent)
        self._recent.clear()
        campaign = next((index for index, step in enumerate(steps) if _is_campaigning(step)), 0)
        first = max(0, campaign - STEPS_BEFORE_CAMPAIGN)
        self.elections.append(Election(time.monotonic(), leader, term, steps[first:]))
        self._steps_to_add = STEPS_AFTER_WIN


def _is_campaigning(step: RaftStep) -> bool:
    return any(member.role in _CAMPAIGNING for member in step.members.values())


def _is_current(member: Member, node: RawNode) -> bool:
    """Most inputs change nothing. Two logs with the same last entry are equal (Log Matching)."""
    raft = node.raft
    log = raft.log
    has_same_log = member.log[-1] == (log.last, log.last_term) if member.log else log.last == log.base
    return has_same_log and (member.role, member.term, member.commit) == (
        raft.role.value,
        raft.term,
        log.committed,
    )


def _state_of(node: RawNode) -> Member:
    raft = node.raft
    log = raft.log
    first = max(log.base, log.last - SHOWN_ENTRIES) + 1
    entries = tuple((index, log.term(Index(index)) or 0) for index in range(first, log.last + 1))
    return Member(raft.role.value, raft.term, log.committed, entries)


def _describe(message: m.Message) -> str:
    term = f"term {message.term}"
    match message:
        case m.PreVoteRequest() | m.VoteRequest():
            return f"{term}, my last entry is {message.last_index} of term {message.last_term}"
        case m.VoteReply() if message.sender == message.to:
            return f"{term}, its own vote counts once it is on disk"
        case m.PreVoteReply() | m.VoteReply():
            return f"{term}, {'rejected' if message.rejected else 'granted'}"
        case m.AppendRequest():
            entries = "1 entry" if len(message.entries) == 1 else f"{len(message.entries)} entries"
            return f"{term}, {entries} after {message.prev_index}, commit {message.commit}"
        case m.AppendReply() if message.rejected:
            return f"{term}, rejected: no match at {message.index}, try {message.hint_index}"
        case m.AppendReply():
            return f"{term}, my log matches up to {message.index}"
        case m.HeartbeatRequest():
            return f"{term}, commit {message.commit}"
        case m.InstallSnapshot():
            return f"{term}, up to entry {message.snapshot.index}"
    return term
