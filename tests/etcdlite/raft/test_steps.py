"""Single steps of the Raft core: a state, one input, and the state after it.

Raft repairs most small mistakes by a retry, so the simulation passes with them. These tables do not.
A state is written as its differences from that of `Member`.
"""

from __future__ import annotations

import json
from collections import deque
from operator import attrgetter
from typing import Any

import pytest

from etcdlite.raft import deferral, lease, replication
from etcdlite.raft import messages as m
from etcdlite.raft.node import ProposalRefused, RawNode
from etcdlite.raft.state import Deferral, RaftConfig
from etcdlite.raft.tracker import ProgressState
from etcdlite.raft.types import EntryKind, HardState, Role, SnapshotMeta
from tests.etcdlite.raft.network import conf, entry

NAMES = {each.name: each for kind in (Role, ProgressState, EntryKind, Deferral) for each in kind}


def fields(text: str) -> dict[str, Any]:
    pairs = (word.split("=") for word in text.split())
    return {path: NAMES[value] if value.isupper() else json.loads(value) for path, value in pairs}


class Member:
    """Member 1 of three voters and a learner, in term 3, at the time 1000. It leads, or follows member 2.

    Its log has the entries 3 to 6, with the terms 1, 2, 2, 3. Entry 3 is applied. A leader has sent all
    entries, and knows that the others have entry 3. `peer` is its record of member 2.
    """

    def __init__(self, state: str, *, leads: bool) -> None:
        given = fields(state)
        options = {"lease": 100, "max_inflight": 2, "max_append_bytes": 1, "max_uncommitted_bytes": 9}
        options |= {path[7:]: given.pop(path) for path in list(given) if path.startswith("config.")}
        entries = [entry(index, term) for index, term in enumerate((1, 2, 2, 3), 3)]
        self.core = RawNode(
            RaftConfig(id=1, random=lambda n: n - 1, clock=lambda: 1000, **options),
            hard_state=HardState(3),
            snapshot=SnapshotMeta(2, 1),
            entries=entries,
            conf=conf(1, 2, 3, learners=(4,)),
            applied=3,
        )
        self.raft = raft = self.core.raft
        raft.promised_until, raft.leader, raft.entry3, raft.entry4 = 0, 2, *entries[:2]
        raft.events.clear()
        if leads:
            raft.leader, raft.role = 1, Role.LEADER
            raft.track_members()
            for number, each in raft.progress.items():
                each.state, each.match = ProgressState.REPLICATE, 6 if number == 1 else 3
            raft.own, raft.peer, raft.third, raft.learner = raft.progress.values()
        for path, value in given.items():
            owner, _, name = f"raft.{path}".rpartition(".")
            setattr(attrgetter(owner)(self), name, deque(value) if name == "inflight" else value)

    def check(self, step: Any, expected: str) -> None:
        """`sent` has the receivers of all messages, `first` is the first one, `result` that of the step."""
        raft = self.raft
        try:
            raft.result = self.core.step(step) if isinstance(step, m.Message) else step(self.core)
        except ProposalRefused:
            raft.result = "refused"
        messages = raft.outbox + raft.held
        raft.sent, raft.first = [each.to for each in messages], next(iter(messages), None)
        found = {path: attrgetter(path)(raft) for path in fields(expected)}
        assert {
            path: list(each) if isinstance(each, deque) else each for path, each in found.items()
        } == fields(expected)


def do(method: str, *arguments: Any, **options: Any) -> Any:
    return lambda core: getattr(core, method)(*arguments, **options)


def rule(function: Any, *arguments: Any, **options: Any) -> Any:
    return lambda core: function(core.raft, *arguments, **options)


def writes(core: RawNode) -> list[bool]:
    """Whether there is work before and during a write."""
    return [core.has_ready(), core.ready().write is not None, core.has_ready()]


ELECTIONS = [
    ("election_elapsed=18", do("tick"), "role=PRE_CANDIDATE"),
    (
        "leader=0",
        lambda core: core.apply_conf(conf(2, learners=(1,))) or core.step(m.VoteRequest(2, 1, 4, 5, 2)),
        "vote=0",
    ),
    ("", do("campaign"), "role=PRE_CANDIDATE sent=[2,3] first.term=4"),
    ("config.pre_vote=false", do("campaign"), "role=CANDIDATE term=4"),
    ("id=4", do("campaign"), "sent=[]"),
    ("pending_snapshot=1", do("campaign"), "sent=[]"),
    ("log.committed=4 entry4.kind=CONF_CHANGE", do("campaign"), "sent=[]"),
    ("entry3.kind=CONF_CHANGE entry4.kind=CONF_CHANGE", do("campaign"), "sent=[2,3]"),
    ("promised_until=1001", do("campaign"), "sent=[]"),
    ("promised_until=1000", do("campaign"), "sent=[2,3]"),
    ("promised_until=1001", do("promise_time_left"), "result=1"),
    ("promised_until=1001", m.TimeoutNow(2, 1, 3), "role=CANDIDATE"),
    ("", m.TimeoutNow(3, 1, 0), "sent=[]"),
    ("election_elapsed=9", m.VoteRequest(3, 1, 4, 6, 3), "sent=[] term=3"),
    ("election_elapsed=10", m.VoteRequest(3, 1, 4, 6, 3), "vote=3 leader=0"),
    ("leader=0 promised_until=1001", m.VoteRequest(3, 1, 4, 6, 3), "sent=[]"),
    ("leader=0 promised_until=1001", m.PreVoteRequest(3, 1, 4, 6, 3), "sent=[]"),
    ("promised_until=1001", m.VoteRequest(3, 1, 4, 6, 3, transfer=True), "vote=3"),
    ("", m.VoteRequest(3, 1, 3, 6, 3), "first.rejected=true vote=0"),
    ("vote=3", m.VoteRequest(3, 1, 3, 6, 3), "first.rejected=false"),
    ("leader=0 vote=2", m.VoteRequest(3, 1, 3, 6, 3), "first.rejected=true"),
    ("leader=0 vote=2", m.PreVoteRequest(3, 1, 3, 6, 3), "first.rejected=true"),
    ("leader=0 vote=3", m.PreVoteRequest(3, 1, 3, 6, 3), "first.rejected=false"),
    ("leader=0 vote=2", m.PreVoteRequest(3, 1, 4, 6, 3), "first.rejected=false first.term=4 term=3"),
    ("leader=0", m.PreVoteRequest(3, 1, 4, 5, 3), "first.rejected=true first.term=3"),
    ("leader=0 removed=true", m.PreVoteRequest(3, 1, 4, 5, 2), "first.rejected=true"),
    ("leader=0 removed=true", m.PreVoteRequest(3, 1, 4, 6, 3), "first.rejected=false"),
    ("", m.PreVoteRequest(3, 1, 2, 6, 3), "first.rejected=true"),
    ("", m.VoteRequest(3, 1, 2, 6, 3), "sent=[]"),
    ("", m.PreVoteReply(3, 1, 4, False), "votes={} term=3"),
    ("", m.VoteReply(3, 1, 3, False), "votes={}"),
    ("role=PRE_CANDIDATE", m.PreVoteReply(3, 1, 3, False), "votes={}"),
    ("role=PRE_CANDIDATE", m.PreVoteReply(3, 1, 4, True), "role=FOLLOWER term=4"),
    (
        "role=PRE_CANDIDATE",
        lambda core: [core.step(m.PreVoteReply(n, 1, 3, True)) for n in (2, 3)],
        "role=FOLLOWER",
    ),
    ("", do("report_leader_lost"), "election_elapsed=10 election_timeout=13"),
    ("leader=0", do("report_leader_lost"), "election_elapsed=0"),
    ("", do("transfer_leader", 3), "sent=[2]"),
    ("leader=0", do("transfer_leader", 3), "sent=[]"),
    ("", m.TransferRequest(2, 1, 0, 3), "transfer_target=0"),
    ("", do("send_heartbeats_now"), "heartbeat_wanted=false"),
]
FOLLOWING = [
    ("", m.HeartbeatRequest(9, 1, 4, 3, 0), "leader=9"),  # its addition is not applied here yet
    (
        "election_timeout=12",
        m.HeartbeatRequest(2, 1, 3, 3, 0),
        "held=[] promised_until=0 election_timeout=12",
    ),
    ("", m.HeartbeatRequest(2, 1, 4, 3, 0), "outbox=[] sent=[2]"),
    ("", m.HeartbeatRequest(2, 1, 3, 3, 0, lease=7), "first.lease=7 promised_until=1100"),
    ("config.lease=0", m.HeartbeatRequest(2, 1, 3, 3, 0, lease=7), "first.lease=0"),
    ("", m.HeartbeatRequest(2, 1, 3, 3, 0, quiet=True), "sent=[2]"),
    ("resting=true", m.HeartbeatRequest(2, 1, 3, 3, 0, quiet=True), "sent=[]"),
    ("", m.AppendRequest(2, 1, 3, 1, 1, 9), "first.index=3 first.rejected=false"),
    ("", m.AppendRequest(2, 1, 3, 4, 2, 9, quiet=True), "log.committed=4 sent=[]"),
    ("resting=true", m.AppendRequest(2, 1, 3, 6, 3, 6), "apply_later=false"),
    ("resting=true", m.AppendRequest(2, 1, 3, 6, 3, 6, [entry(7, 3)]), "apply_later=true"),
    ("", m.AppendRequest(2, 1, 3, 6, 3, 6, [entry(7, 3)]), "apply_later=false"),
    ("", m.InstallSnapshot(2, 1, 3, SnapshotMeta(1, 1)), "log.last=6 first.index=3"),
    ("", m.InstallSnapshot(2, 1, 3, SnapshotMeta(4, 2)), "log.last=6 first.index=4"),
    ("", m.InstallSnapshot(2, 1, 3, SnapshotMeta(4, 3)), "log.last=4 first.index=4"),
    ("", m.Proposal(2, 1, 3, EntryKind.NORMAL, [b"x"]), "log.last=6"),
    ("", m.AppendReply(2, 1, 3, 6), "sent=[]"),
    ("leader=0", do("propose", [b"x"]), 'result="refused"'),
    ("leader=0", do("read_index", 1), "result=false"),
    ("", do("report_unreachable", 2), "progress={}"),
    ("", do("report_snapshot", 2, ok=True), "progress={}"),
    ("", do("apply_conf", conf(1, 2)), "progress={}"),
    ("log.handed=4 pending_conf_index=4", do("report_applied", 4), "log.applied=4"),
]
WORK = [
    ("", do("has_ready"), "result=false"),
    *(
        (state, do("has_ready"), "result=true")
        for state in ("append_wanted=true", "heartbeat_wanted=true", "read_states=[1]", "log.committed=4")
    ),
    ("log.committed=4 apply_later=true", do("has_ready"), "result=false"),
    ("log.committed=4 apply_later=true", do("ready"), "result.committed=[]"),
    ("log.committed=4 log.stable=3", do("has_ready", may_write=False), "result=false"),
    ("log.stable=5", do("ready", may_write=False), "result.write=null"),
    *(
        (state, writes, "result=[true,true,false]")
        for state in ("log.stable=5", "term=4", "vote=2", "pending_snapshot=1")
    ),
    ("", lambda core: core.propose([b"x"]) or core.has_ready(), "result=true"),
    ("", lambda core: core.step(m.AppendRequest(2, 1, 3, 6, 3, 3)) or core.has_ready(), "result=true"),
    (
        "vote=2",
        lambda core: core.step(m.AppendRequest(2, 1, 3, 6, 3, 3)) or core.ready(may_write=False),
        "result.messages=[]",
    ),
    ("log.committed=5 uncommitted_bytes=3", do("ready"), "uncommitted_bytes=1"),
]


@pytest.mark.parametrize(("state", "step", "expected"), [*ELECTIONS, *FOLLOWING, *WORK])
def test_a_follower(state: str, step: Any, expected: str) -> None:
    Member(state, leads=False).check(step, expected)


def stored(index: int) -> m.Message:
    return m.AppendReply(2, 1, 3, index)


def refused(index: int, hint: int, term: int = 0) -> m.Message:
    return m.AppendReply(2, 1, 3, index, True, hint, term)


ALIVE, RESTS = m.HeartbeatReply(2, 1, 3, 0), m.HeartbeatReply(2, 1, 3, 0, resting=True)
APPEND, HEARTBEAT = rule(replication.broadcast_append), rule(replication.broadcast_heartbeat)
CHANGE = do("propose", [b"x"], EntryKind.CONF_CHANGE)
REPLIES = [
    ("", m.AppendReply(4, 1, 3, 6), "learner.match=6 log.committed=3"),
    ("", stored(5), "log.committed=3 append_wanted=false peer.next=7 peer.last_commit_decided=0"),
    ("", stored(6), "log.committed=6 peer.last_commit_decided=6 peer.next=7"),
    ("log.committed=6", stored(6), "append_wanted=false peer.last_commit_decided=0"),
    ("", stored(7), "peer.match=3"),
    ("pending_conf_index=5", stored(6), "log.committed=3"),
    ("pending_conf_index=3", stored(6), "log.committed=6"),
    ("peer.inflight=[4,6]", stored(4), "peer.inflight=[6] append_wanted=true"),
    ("peer.inflight=[4,6]", stored(3), "peer.inflight=[4,6] append_wanted=false"),
    ("peer.next=4", stored(5), "first.prev_index=5 sent=[2] peer.next=7"),
    ("peer.next=4 peer.resting=true deferral=DEFERRING", stored(5), "sent=[]"),
    ("peer.next=4 peer.resting=true", stored(5), "sent=[2]"),
    ("peer.next=4 deferral=DEFERRING", stored(5), "sent=[2]"),
    ("peer.state=PROBE", stored(3), "peer.state=REPLICATE first.prev_index=3 sent=[2,2]"),
    ("peer.state=PROBE", stored(4), "peer.state=REPLICATE"),
    ("peer.state=PROBE peer.next=5", stored(2), "peer.state=PROBE sent=[]"),
    ("peer.state=SNAPSHOT peer.match=0", stored(1), "peer.state=SNAPSHOT"),
    ("peer.state=SNAPSHOT peer.match=0", stored(2), "peer.state=REPLICATE"),
    ("", refused(3, 2), "peer.state=REPLICATE sent=[]"),
    ("", refused(4, 2), "peer.state=PROBE first.prev_index=3"),
    ("peer.state=SNAPSHOT", refused(6, 4), "peer.next=7"),
    ("peer.state=PROBE", refused(5, 4), "peer.next=7 sent=[]"),
    ("peer.state=PROBE", refused(6, 4), "peer.next=5 peer.probe_sent=true"),
    ("peer.state=PROBE", refused(6, 6), "peer.next=6"),
    ("peer.state=PROBE", refused(6, 1), "peer.next=4"),
    ("peer.state=PROBE", refused(6, 5, 1), "peer.next=4"),
    ("peer.match=6", ALIVE, "sent=[] peer.resting=false promises={}"),
    ("peer.inflight=[4,6]", ALIVE, "peer.inflight=[6] sent=[2] first.quiet=false"),
    ("peer.max_inflight=9 peer.is_far_behind=true peer.inflight=[4,4,5,5,6]", ALIVE, "peer.inflight=[5,5,6]"),
    ("peer.inflight=[6]", ALIVE, "peer.inflight=[6]"),
    ("peer.last_index_at_heartbeat=3", RESTS, "sent=[]"),
    ("peer.last_index_at_heartbeat=4", RESTS, "sent=[2]"),
    ("peer.state=PROBE", RESTS, "peer.resting=false"),
    ("", do("report_unreachable", 2), "peer.state=PROBE peer.next=4"),
    ("", do("report_unreachable", 1), "own.state=REPLICATE"),
    ("peer.state=SNAPSHOT", do("report_unreachable", 2), "peer.state=SNAPSHOT"),
    ("", do("report_snapshot", 2, ok=True), "peer.state=REPLICATE"),
]
SENDING = [
    ("peer.match=6", APPEND, "sent=[2,3,4] first.quiet=true"),
    ("peer.match=6 peer.state=PROBE", APPEND, "first.quiet=false"),
    ("peer.next=5", APPEND, "sent=[2,2,3,4]"),
    ("peer.state=SNAPSHOT third.state=PROBE third.probe_sent=true", APPEND, "sent=[4]"),
    ("peer.next=2", APPEND, "first.snapshot.index=3"),
    ("peer.next=2 peer.recent_active=false", APPEND, "sent=[3,4]"),
    ("peer.resting=true third.resting=true", APPEND, "sent=[4] deferral=DEFERRING"),
    ("peer.resting=true third.resting=true peer.next=6 third.next=6", APPEND, "sent=[2,4]"),
    ("peer.resting=true third.resting=true peer.next=6 log.committed=6", APPEND, "sent=[4]"),
    *(
        (f"peer.resting=true {state}", APPEND, "sent=[2,3,4]")
        for state in ("deferral=CATCHING_UP", "transfer_target=3", "pending_conf_index=4")
    ),
    ("peer.match=2", rule(deferral.needed), "result=[3]"),
    ("peer.resting=true peer.match=6", HEARTBEAT, "sent=[2,3,4] first.quiet=true first.commit=3"),
    *(
        (f"peer.resting=true peer.match=6 {state}", HEARTBEAT, "first.quiet=false first.lease=0")
        for state in (
            "peer.resting=false",
            "peer.match=5",
            "peer.recent_active=false",
            "unconfirmed_reads=[1]",
        )
    ),
    ("config.lease_reads=true", HEARTBEAT, "first.lease=0"),
    ("config.lease_reads=true unconfirmed_reads=[1]", HEARTBEAT, "first.lease=1000"),
    ("config.lease_reads=true unconfirmed_reads=[1] lease_given_up=true", HEARTBEAT, "first.lease=0"),
    ("", do("may_stall"), "result=false"),
    ("deferral=DEFERRING log.committed=6", do("may_stall"), "result=false"),
    (
        "deferral=DEFERRING",
        m.ReadIndexRequest(2, 1, 0, 1, resting=True),
        "peer.resting=false append_wanted=false",
    ),
    ("", m.ReadIndexRequest(9, 1, 0, 1), "unconfirmed_reads=[]"),
]
LEADING = [
    ("", do("campaign"), "role=LEADER"),
    ("", do("campaign_soon"), "election_elapsed=0"),
    ("", m.HeartbeatRequest(1, 1, 3, 3, 0), "role=LEADER"),
    ("", do("tick"), "heartbeat_wanted=true append_wanted=false"),
    ("config.heartbeat_ticks=2 election_elapsed=8", do("tick"), "heartbeat_wanted=false election_elapsed=9"),
    ("election_elapsed=9 peer.recent_active=false third.recent_active=false", do("tick"), "role=FOLLOWER"),
    ("uncommitted_bytes=9", do("propose", [b"x", b"y"]), "log.last=8 pending_conf_index=0"),
    ("uncommitted_bytes=10", do("propose", [b"x"]), 'result="refused"'),
    ("pending_conf_index=3", CHANGE, "pending_conf_index=7"),
    ("pending_conf_index=4", CHANGE, 'result="refused"'),
    ("", do("propose", [b"x", b"y"], EntryKind.CONF_CHANGE), 'result="refused"'),
    ("", m.Proposal(2, 1, 2, EntryKind.NORMAL, [b"x"]), "log.last=6"),
    ("peer.match=6 log.handed=4 pending_conf_index=4", do("report_applied", 4), "log.committed=6"),
    *(("", do("transfer_leader", target), "transfer_target=0") for target in (1, 4)),
    ("peer.state=SNAPSHOT", do("transfer_leader", 2), "append_wanted=false sent=[]"),
    ("third.match=5 learner.match=6", do("transfer_to_best_follower"), "transfer_target=3"),
    ("transfer_target=3", do("transfer_to_best_follower"), "transfer_target=3"),
    ("", lambda core: core.apply_conf(conf(1)) or core.transfer_to_best_follower(), "transfer_target=0"),
    ("transfer_target=3", do("apply_conf", conf(1, 3)), "transfer_target=3"),
    (
        "",
        lambda core: (
            core.apply_conf(conf(1, 2, 5)) or [each.match + each.next for each in core.raft.progress.values()]
        ),
        "result=[13,10,7]",
    ),
]


@pytest.mark.parametrize(("state", "step", "expected"), [*REPLIES, *SENDING, *LEADING])
def test_a_leader(state: str, step: Any, expected: str) -> None:
    Member(state, leads=True).check(step, expected)


@pytest.mark.parametrize(
    ("state", "asked", "index"),
    [
        ("", 921, 6),
        ("", 920, None),
        *(
            (state, 999, None)
            for state in (
                "log.committed=5",
                "lease_given_up=true",
                "config.lease_reads=false",
                "role=FOLLOWER",
            )
        ),
    ],
)
def test_a_lease_lasts_four_fifths_of_a_promise(state: str, asked: int, index: int | None) -> None:
    member = Member(f"config.lease_reads=true log.committed=6 {state}", leads=True)
    for time in (asked, 1):
        lease.record(member.raft, 2, time)
    assert member.core.lease_read_index() == index
    assert member.core.read_index(1) and [each.index for each in member.raft.read_states] == [index] * bool(
        index
    )


def test_an_acknowledgement_waits_for_the_write_that_is_under_way() -> None:
    core = Member("log.stable=5", leads=False).core
    write = core.ready().write
    core.step(m.AppendRequest(2, 1, 3, 6, 3, 3))
    assert not core.ready()
    core.report_persisted(write)
    assert core.ready().messages == [m.AppendReply(1, 2, 3, 6)]
