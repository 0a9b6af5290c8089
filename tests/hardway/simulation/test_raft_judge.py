"""The judge of Raft, against members whose states are given."""

from __future__ import annotations

import pytest

from etcdlite.raft import messages as m
from etcdlite.raft.log import Log
from etcdlite.raft.node import Ready
from etcdlite.raft.state import Raft, RaftConfig, ReadState
from etcdlite.raft.types import ConfState, Entry, EntryKind, HardState, Role
from hardway.simulation.judges.raft import RaftJudge


class Members:
    """Three members in term 2. The logs are given by the terms of their entries."""

    def __init__(self, *logs):
        self.judge = RaftJudge()
        self.rafts = {}
        self.found = []
        self.is_ahead = False
        for number, terms in enumerate(logs, start=1):
            self.start(number, terms)

    def start(self, number, terms, term=2, vote=0):
        entries = [Entry(each, index, EntryKind.NORMAL, b"") for index, each in enumerate(terms, start=1)]
        config = RaftConfig(id=number, random=lambda _: 0)
        log = Log(0, 0, entries, 0, 0)
        self.rafts[number] = Raft(config, log, HardState(term, vote, 0), ConfState(frozenset({1, 2, 3})))
        return self.send(number)

    def send(self, number, *messages, reads=()):
        ready = Ready(list(messages), None, [], reads, [])
        problems = self.judge.judge_ready(self.rafts[number], ready, is_ahead=self.is_ahead)
        self.found += [text for _, text in problems]
        return self

    def lead(self, number, term=2):
        self.rafts[number].role, self.rafts[number].term = Role.LEADER, term
        return self.send(number)

    def commit(self, number, index):
        self.rafts[number].log.commit_to(index)
        return self.send(number)

    def vote(self, candidate, on_disk):
        self.rafts[3].durable = HardState(2, on_disk, 0)
        return self.send(3, m.VoteReply(3, candidate, 2, rejected=False))

    def read(self, index):
        self.judge.note_read(self.rafts[3], 7)
        return self.send(3, reads=[ReadState(7, index)])


def led():
    """Entry 2 is on a majority, and entry 3 only at the leader. Member 3 has another entry 2."""
    return Members([1, 2, 2], [1, 2], [1, 1]).lead(1)


def acknowledged(index=2):
    return led().send(2, m.AppendReply(2, 1, 2, index)).commit(1, 2)


# The problem: a story, the value that makes it wrong, and one that makes it right.
STORIES = {
    "a second leader": (lambda term: led().lead(2, term), 2, 3),
    "without the committed entry 2": (lambda number: acknowledged().lead(number, 3), 3, 2),
    "of an earlier term": (lambda index: led().commit(1, index), 1, 2),
    "but only 1 of 3 have synced": (lambda index: led().commit(1, index), 3, 2),
    "another has term 2": (lambda number: acknowledged().commit(number, 2), 3, 2),
    "log on disk ends at 2": (acknowledged, 3, 2),
    "its log ends at 1": (lambda terms: acknowledged().start(2, terms), [1], [1, 2]),
    "went back from term 2": (lambda term: led().start(3, [1], term), 1, 2),
    "votes twice": (lambda candidate: led().vote(1, 1).vote(candidate, candidate), 2, 1),
    "before the vote is on disk": (lambda on_disk: led().vote(1, on_disk), 0, 1),
    "forgot its vote": (lambda vote: led().vote(1, 1).start(3, [1], vote=vote), 0, 1),
    "read at entry 1": (lambda index: acknowledged().read(index), 1, 2),
}


@pytest.mark.parametrize("problem", STORIES)
def test_a_broken_rule_is_found_at_once(problem):
    story, wrong, right = STORIES[problem]
    (found,) = story(wrong).found
    assert problem in found
    assert story(right).found == []


def enter_term_3(members):
    members.rafts[3].durable = HardState(3, 0, 0)
    members.send(3)


@pytest.mark.parametrize("is_ahead", [False, True])
@pytest.mark.parametrize("dies_ahead", [False, True])
@pytest.mark.parametrize(
    ("number", "promise", "break_it"),
    [
        (3, enter_term_3, lambda members: members.start(3, [1])),
        (3, lambda members: members.vote(1, 1), lambda members: members.start(3, [1])),
        (1, lambda members: members.commit(1, 2), lambda members: members.lead(3, 3)),
    ],
    ids=["term", "vote", "commit"],
)
def test_only_a_promise_from_after_its_death_is_void(number, promise, break_it, is_ahead, dies_ahead):
    members = led()
    members.is_ahead = is_ahead
    promise(members)
    if dies_ahead:
        members.judge.note_death_while_ahead(number)
    assert len(break_it(members).found) == (0 if is_ahead and dies_ahead else 1)
