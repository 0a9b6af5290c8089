"""Records the Raft steps around each leader election for the report, without modifying the etcd members."""

from __future__ import annotations

import time
from collections import deque
from functools import partial

from etcdlite.raft import election
from etcdlite.raft import messages as m
from etcdlite.raft.node import RawNode
from etcdlite.raft.types import NOBODY, Index, NodeId, Role
from hardway.chaos.checks.elections import (
    MAX_ELECTIONS,
    SHOWN_ATTEMPTS,
    SHOWN_ENTRIES,
    Election,
    Member,
    RaftStep,
)
from hardway.simulation.cluster import SimulatedCluster
from hardway.simulation.machine import taps
from hardway.simulation.machine.patches import Patcher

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
"""The `RawNode` methods that change a member's state, with their labels in the report."""
_ROUTINE = (m.HeartbeatRequest, m.HeartbeatReply, m.ReadIndexRequest, m.ReadIndexReply)
_CAMPAIGNING = (Role.PRE_CANDIDATE.value, Role.CANDIDATE.value)


class RaftTrace:
    """Buffers the latest Raft steps, and saves them as an election record when a member becomes the leader.

    A member may also campaign unsuccessfully for a long time while another member is the leader. Such a
    campaign gets its own record, with only the steps that involve this member.
    """

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self.is_recording = False  # elections during set-up and the final checks are not of interest
        self._won: list[Election] = []
        self._won_at = 0.0
        self._failed: list[Election] = []
        self._campaigns: dict[str, Election] = {}  # the ongoing campaigns in `_failed`, by host
        self._hosts: dict[NodeId, str] = {}
        self._members: dict[str, Member] = {}
        self._recent: deque[RaftStep] = deque(maxlen=MAX_STEPS_BEFORE_WIN)
        self._last_fault: RaftStep | None = None
        self._steps_to_add = 0  # steps still to be appended to the last successful election

    @property
    def elections(self) -> list[Election]:
        return sorted([*self._failed, *self._won], key=lambda each: each.at)

    def start_observing(self, patcher: Patcher) -> None:
        def note(method: str, node: RawNode, _: object, argument: object = None, *others: object) -> None:
            self.note_input(node, method, argument)

        for method in INPUTS:
            taps.observe_results(patcher, RawNode, method, partial(note, method))

    def note_input(self, node: RawNode, method: str, argument: object) -> None:
        """Record that the current process has called one of the Raft methods in INPUTS."""
        process = self._cluster.machine.current
        if not process.alive:
            return
        host = process.host.name
        self._hosts[node.raft.id] = host
        before = self._members.get(host)
        after = before if before is not None and _is_current(before, node) else _state_of(node)
        self._members[host] = after
        if not self.is_recording:
            return
        if isinstance(argument, m.Message):
            if after is not before or not isinstance(argument, _ROUTINE):
                sender = self._hosts.get(argument.sender, "another member")
                self._add(
                    host, type(argument).__name__, _describe(argument) + _reaction(node, argument), sender
                )
        elif method in ("tick", "campaign") and after.role in _CAMPAIGNING and not node.raft.election_elapsed:
            self._note_attempt(host, after)
            self._add(host, INPUTS[method], "it has not heard from a leader, so it requests votes")
        elif before is None:
            self._add(host, "Running", "with the term and the log from its disk")
        elif after is not before:
            has_stepped_down = method == "tick" and before.role == Role.LEADER.value != after.role
            self._add(
                host, INPUTS[method], "it lost the majority, so it steps down" if has_stepped_down else ""
            )
        if before is not None and before.role != after.role == Role.LEADER.value:
            self._note_win(host, after.term)
        elif host in self._campaigns and node.raft.leader != NOBODY:
            self._end_campaign(host, f"it follows {self._hosts.get(node.raft.leader, 'the leader')}")

    def note_fault(self, name: str, fault: str) -> None:
        """Record the start or the end of a fault."""
        if self.is_recording:
            self._add("", name, fault)
            self._last_fault = self._recent[-1]

    def _add(self, host: str, name: str, detail: str, sender: str = "") -> None:
        down = [member for member in self._members if not self._cluster.is_running(member, "etcdlite")]
        for member in down:
            del self._members[member]
        step = RaftStep(time.monotonic(), host, sender, name, detail, dict(self._members))
        self._recent.append(step)
        if self._steps_to_add:
            self._steps_to_add -= 1
            self._won[-1].steps.append(step)
        for candidate, campaign in list(self._campaigns.items()):
            is_shown = candidate in (host, sender) and campaign.attempts <= SHOWN_ATTEMPTS
            if (is_shown or not host) and len(campaign.steps) < MAX_STEPS_BEFORE_WIN:
                campaign.steps.append(step)
            if candidate in down:
                self._end_campaign(candidate, "it goes down")

    def _note_attempt(self, host: str, member: Member) -> None:
        if host not in self._campaigns:
            if len(self._failed) == MAX_ELECTIONS:
                return
            term = member.term + (member.role == Role.PRE_CANDIDATE.value)
            cause = [self._last_fault] if self._last_fault else []
            self._campaigns[host] = Election(time.monotonic(), host, term, cause, is_won=False)
            self._failed.append(self._campaigns[host])
        self._campaigns[host].attempts += 1

    def _end_campaign(self, host: str, ending: str) -> None:
        campaign = self._campaigns.pop(host)
        if self._won_at >= campaign.at and campaign.attempts == 1:
            self._failed.remove(campaign)  # the winner's election record already shows this attempt
            return
        campaign.ending = f"after {time.monotonic() - campaign.at:.1f} s, {ending}"
        if self._recent and campaign.steps[-1] is not self._recent[-1]:
            campaign.steps.append(self._recent[-1])

    def _note_win(self, leader: str, term: int) -> None:
        steps = list(self._recent)
        self._recent.clear()
        campaign = next((index for index, step in enumerate(steps) if _is_campaigning(step)), 0)
        steps = steps[max(0, campaign - STEPS_BEFORE_CAMPAIGN) :]
        if self._last_fault and self._last_fault.at < steps[0].at:
            steps.insert(0, self._last_fault)
        self._won_at = time.monotonic()
        if len(self._won) < MAX_ELECTIONS:
            self._won.append(Election(self._won_at, leader, term, steps))
            self._steps_to_add = STEPS_AFTER_WIN
        if own := self._campaigns.get(leader):
            self._end_campaign(leader, "it wins")
            own.attempts -= 1  # the last attempt succeeded


def _reaction(node: RawNode, message: m.Message) -> str:
    """Return a note that explains why a vote request is ignored, or an empty string for any other message."""
    is_request = isinstance(message, m.PreVoteRequest | m.VoteRequest) and message.term > node.raft.term
    if is_request and election.heard_leader_recently(node.raft):
        return "; ignored, because the receiver is the leader or has recently heard from it"
    return ""


def _is_campaigning(step: RaftStep) -> bool:
    return any(member.role in _CAMPAIGNING for member in step.members.values())


def _is_current(member: Member, node: RawNode) -> bool:
    """Return True if a member's recorded state still matches its Raft node, as it does after most inputs.

    Comparing the last log entries is enough, because of Raft's Log Matching property.
    """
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
