"""The record of elections in a report, from members of Raft whose messages the test delivers."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from etcdlite.raft import messages as m
from etcdlite.raft.node import RawNode
from etcdlite.raft.state import RaftConfig
from etcdlite.raft.types import ConfState, SnapshotMeta
from hardway.chaos.checks import elections
from hardway.chaos.reports.report import draw_elections
from hardway.simulation.rafttrace import STEPS_AFTER_WIN, RaftTrace
from tests.support import virtualsleep

HOSTS = {1: "a", 2: "b", 3: "c"}


class Members:
    """Messages to and from the members in `cut_off` are lost."""

    def __init__(self, clock):
        self.clock, self.cut_off, self.down = clock, set(), set()
        self.machine = SimpleNamespace()
        self.trace = RaftTrace(self)
        conf = ConfState(frozenset(HOSTS))
        self.nodes = {
            number: RawNode(RaftConfig(id=number, random=lambda _: 0), conf=conf) for number in HOSTS
        }
        for number in (1, 2):
            self.call(number, "tick")
        self.trace.is_recording = True

    def is_running(self, host, unit):
        return host not in self.down

    def call(self, number, method, *arguments, alive=True):
        self.clock.advance(0.001)
        self.machine.current = SimpleNamespace(alive=alive, host=SimpleNamespace(name=HOSTS[number]))
        getattr(self.nodes[number], method)(*arguments)
        self.trace.note_input(self.nodes[number], method, arguments[0] if arguments else None)

    def settle(self):
        while ready := [(number, node.ready()) for number, node in self.nodes.items() if node.has_ready()]:
            for number, work in ready:
                if work.write:
                    self.call(number, "report_persisted", work.write)
                for message in work.messages:
                    if message.sender == message.to or self.cut_off.isdisjoint((message.sender, message.to)):
                        self.call(message.to, "step", message)

    def campaign(self, number):
        self.call(number, "campaign")
        self.settle()

    def let_time_pass(self, *numbers, ticks):
        for _ in range(ticks):
            for number in numbers:
                self.call(number, "tick")
            self.settle()

    def elect(self, number):
        for node in self.nodes.values():
            node.forget_promise()
            node.raft.become_follower(node.raft.term, 0)
        self.campaign(number)

    def titles(self):
        return [str(each) for each in self.trace.elections]


@pytest.fixture
def members():
    with virtualsleep.sleeping() as clock:
        yield Members(clock)


def rows(election):
    return [f"{step.sender}>{step.host} {step.name}: {step.detail}".strip(">: ") for step in election.steps]


def test_a_won_election_is_one_record_from_its_cause_to_the_first_commit(members):
    members.trace.note_fault("Fault", "kill leader")
    members.call(3, "tick", alive=False)
    members.call(3, "tick")
    members.elect(1)
    for _ in range(4):
        members.call(1, "propose", [b"x"])
        members.settle()
    (election,) = members.trace.elections
    assert str(election) == "a wins the election for term 1"
    shown = rows(election)
    assert shown[:4] == [
        "Fault: kill leader",
        "c Running: with the term and the log from its disk",
        "a Campaign: it has not heard from a leader, so it requests votes",
        "a>b PreVoteRequest: term 1, my last entry is 0 of term 0",
    ]
    assert set(shown) >= {
        "b>a PreVoteReply: term 1, granted",
        "b>a VoteReply: term 1, granted",
        "a>b AppendRequest: term 1, 1 entry after 0, commit 0",
        "b>a AppendReply: term 1, my log matches up to 1",
    }
    assert sum(step.members["a"].role == "leader" for step in election.steps) == 1 + STEPS_AFTER_WIN
    assert election.steps[-1].members["a"].log[0] == (1, 1)


@pytest.mark.parametrize("attempts", [1, 4])
@pytest.mark.parametrize("ending", ["the run ends first", "it goes down", "it follows a"])
def test_a_member_that_campaigns_in_vain_gets_a_record_of_its_own(members, attempts, ending):
    members.elect(1)
    members.trace.note_fault("Fault", "partition c")
    members.nodes[3].forget_promise()
    for _ in range(attempts):
        members.campaign(3)
        members.call(2, "step", m.VoteReply(1, 2, 1, rejected=True))
    if ending == "it goes down":
        members.down.add("c")
    members.trace.note_fault("Fault", "another")
    if ending == "it follows a":
        members.let_time_pass(1, ticks=3)
    _, failed = members.trace.elections
    times = "once" if attempts == 1 else "4 times"
    assert str(failed).startswith(f"c campaigns for term 2 and fails {times}; ")
    assert str(failed).endswith(ending)
    shown = rows(failed)
    ignored = "c>b PreVoteRequest: term 2, my last entry is 1 of term 1; ignored, because the receiver is"
    assert sum(each.startswith(ignored) for each in shown) == min(attempts, elections.SHOWN_ATTEMPTS)
    assert [each for each in shown if "c" not in each.partition(" ")[0]] == [
        "Fault: partition c",
        "Fault: another",
    ]
    assert ("c" in failed.steps[-1].members, "HeartbeatRequest" in shown[-1]) == (
        ending != "it goes down",
        ending == "it follows a",
    )


def test_a_winner_keeps_the_record_of_its_failed_attempts(members):
    members.cut_off = {1}
    members.elect(1)
    members.campaign(1)
    members.cut_off = set()
    members.campaign(1)
    assert members.titles() == [
        "a campaigns for term 1 and fails 2 times; after 0.0 s, it wins",
        "a wins the election for term 1",
    ]


def test_only_the_first_elections_are_recorded(members):
    members.trace.is_recording = False
    members.trace.note_fault("Fault", "set-up")
    members.elect(1)
    assert members.titles() == []
    members.trace.is_recording = True
    for _ in range(elections.MAX_ELECTIONS + 1):
        members.elect(1)
    assert members.titles() == [f"a wins the election for term {term}" for term in range(2, 12)]
    assert "Only the first 10" in draw_elections(members.trace.elections, "abc", 0)
    assert "Only the first" not in draw_elections(members.trace.elections[1:], "abc", 0)
    assert not any("set-up" in row for row in rows(members.trace.elections[0]))


def test_the_next_election_shows_why_the_leader_has_stepped_down(members):
    members.elect(1)
    members.trace.note_fault("Fault", "partition a")
    for _ in range(7):
        members.call(1, "propose", [b"x"])
    members.cut_off = {1}
    while members.nodes[1].raft.leader:
        members.let_time_pass(1, ticks=1)
    members.elect(2)
    election = members.trace.elections[-1]
    shown = rows(election)
    assert (shown[0], shown[6]) == ("Fault: partition a", "a Timeout: it lost the majority, so it steps down")
    assert (shown[1], shown[7][:10]) == ("a Client's write", "b Campaign")
    assert election.steps[-1].members["a"] == elections.Member(
        "follower", 1, 1, tuple((n, 1) for n in range(4, 9))
    )


@pytest.mark.parametrize(
    ("message", "detail"),
    [
        (m.VoteReply(2, 2, 0, rejected=False), "term 0, its own vote counts once it is on disk"),
        (m.VoteReply(1, 2, 0, rejected=True), "term 0, rejected"),
        (m.AppendReply(1, 2, 0, 7, True, 5), "term 0, rejected: no match at 7, try 5"),
        (m.AppendRequest(1, 2, 0, 3, 0, 2), "term 0, 0 entries after 3, commit 2"),
        (m.InstallSnapshot(1, 2, 0, SnapshotMeta(9)), "term 0, up to entry 9"),
        (m.HeartbeatReply(1, 2, 0, 0), None),
    ],
)
def test_each_message_but_a_routine_one_is_described(members, message, detail):
    members.trace.note_input(members.nodes[2], "step", message)
    members.elect(1)
    first = members.trace.elections[0].steps[0]
    assert (first.detail if first.sender else None) == detail


def test_a_row_marks_what_has_changed_and_who_is_down():
    before = elections.Member("follower", 1, 1, ((1, 1), (2, 1)))
    steps = [
        elections.RaftStep(11.0, "a", "", "Timeout", "", {"a": before, "b": before}),
        elections.RaftStep(
            12.0, "a", "b", "VoteReply", "", {"a": elections.Member("leader", 1, 1, before.log)}
        ),
    ]
    page = draw_elections([elections.Election(12.0, "a", 1, steps)] * 2, "ab", 10.0)
    assert (page.count('"election" open'), page.index('"election" open') < page.index('"election">')) == (
        1,
        True,
    )
    first, second = page.split("<tr>")[2:4]
    assert ("<mark>" in first, "&rarr;" in first, "b &rarr; a" in second) == (False, False, True)
    assert (
        '<td class="member acts"><mark>leader</mark>, term 1, commit 1<br><span class="entry committed'
        in second
    )
    assert (
        '<span class="entry term1">2<sub>1</sub></span></td><td class="member"><span class="violated">down'
        in second
    )
    assert "No member has campaigned" in draw_elections([], "ab", 0)
