"""The log lines that an ordinary election does not show. `server/test_election_log.py` has the others."""

from __future__ import annotations

import logging

import pytest

from etcdlite.consensus import raftlog
from etcdlite.raft import messages as m
from etcdlite.raft.node import RawNode
from tests.etcdlite.raft.network import conf, entry, node, trio


def lines_of(core: RawNode, caplog: pytest.LogCaptureFixture) -> list[str]:
    caplog.clear()
    with caplog.at_level(logging.INFO):
        for event in core.ready().events:
            raftlog.log_event(core.raft.id, event)
    return caplog.messages


def test_a_rejected_vote_shows_both_logs(caplog: pytest.LogCaptureFixture) -> None:
    voter = node(10, conf(10, 11, 12), log=[entry(1, 1), entry(2, 2)], term=2)
    voter.step(m.VoteRequest(11, 10, 3, last_index=5, last_term=1))
    assert lines_of(voter, caplog) == [
        "a became follower at term 2",
        "a [term: 2] received a MsgVote message with higher term from b [term: 3]",
        "a became follower at term 3",
        "a [logterm: 2, index: 2, vote: 0] rejected MsgVote from b [logterm: 1, index: 5] at term 3",
    ]


def test_a_candidate_logs_a_rejection(caplog: pytest.LogCaptureFixture) -> None:
    candidate = node(1, conf(1, 2, 3), term=2)
    candidate.campaign()
    candidate.step(m.PreVoteReply(2, 1, 2, rejected=True))
    assert lines_of(candidate, caplog)[-1] == "1 received MsgPreVoteResp rejection from 2 at term 2"


def test_a_leader_is_silent_until_it_hands_over(caplog: pytest.LogCaptureFixture) -> None:
    leader = trio().elect(1)
    leader.propose([b"a"])
    leader.tick()
    assert lines_of(leader, caplog) == []
    leader.transfer_leader(2)
    assert lines_of(leader, caplog) == ["1 [term 1] starts to transfer leadership to 2"]


def test_every_message_has_its_name_in_etcd() -> None:
    named = {message_type.__name__ for message_type in raftlog._ETCD_NAMES}
    assert named == {message_type.__name__ for message_type in m.Message.__subclasses__()}
