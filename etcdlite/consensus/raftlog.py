"""The log lines about votes, terms and leaders. They have etcd's words, because people search for those.

A healthy cluster logs none of them: heartbeats and appends cause no events.
"""

from __future__ import annotations

import logging

from etcdlite.raft import events
from etcdlite.raft import messages as m
from etcdlite.raft.types import NOBODY, NodeId, Role, Term

log = logging.getLogger("etcdlite.raft")

_ETCD_NAMES: dict[type[m.Message], str] = {
    m.PreVoteRequest: "MsgPreVote",
    m.PreVoteReply: "MsgPreVoteResp",
    m.VoteRequest: "MsgVote",
    m.VoteReply: "MsgVoteResp",
    m.AppendRequest: "MsgApp",
    m.AppendReply: "MsgAppResp",
    m.HeartbeatRequest: "MsgHeartbeat",
    m.HeartbeatReply: "MsgHeartbeatResp",
    m.InstallSnapshot: "MsgSnap",
    m.TimeoutNow: "MsgTimeoutNow",
    m.Proposal: "MsgProp",
    m.ReadIndexRequest: "MsgReadIndex",
    m.ReadIndexReply: "MsgReadIndexResp",
    m.TransferRequest: "MsgTransferLeader",
}


def log_event(member: NodeId, event: events.Event) -> None:
    """Log what the Raft core of `member` did or saw."""
    match event:
        case events.CampaignStarted():
            log.info("%x is starting a new election at term %d", member, event.term)
        case events.RoleChanged():
            log.info("%x became %s at term %d", member, event.role.value, event.term)
        case events.NewerTermSeen():
            _log_newer_term(member, event)
        case events.VoteDecided():
            _log_decided_vote(member, event)
        case events.VoteCounted():
            _log_counted_vote(member, event)
        case events.QuorumLost():
            log.warning("%x stepped down to follower since quorum is not active", member)
        case events.TransferStarted():
            log.info("%x [term %d] starts to transfer leadership to %x", member, event.term, event.target)


def log_leader_change(member: NodeId, old_leader: NodeId, new_leader: NodeId, term: Term) -> None:
    """Log that `member` now knows another leader, or none."""
    if new_leader == NOBODY:
        log.info("raft.node: %x lost leader %x at term %d", member, old_leader, term)
    elif old_leader == NOBODY:
        log.info("raft.node: %x elected leader %x at term %d", member, new_leader, term)
    else:
        log.info(
            "raft.node: %x changed leader from %x to %x at term %d", member, old_leader, new_leader, term
        )


def _log_newer_term(member: NodeId, event: events.NewerTermSeen) -> None:
    message = event.message
    receiver = f"{member:x} [term: {event.term}]"
    sender = f"{message.sender:x} [term: {message.term}]"
    log.info(
        "%s received a %s message with higher term from %s", receiver, _ETCD_NAMES[type(message)], sender
    )


def _log_decided_vote(member: NodeId, event: events.VoteDecided) -> None:
    request = event.request
    request_name = _ETCD_NAMES[type(request)]
    voter = (
        f"{member:x} [logterm: {event.last_term}, index: {event.last_index}, vote: {event.earlier_vote:x}]"
    )
    candidate = f"{request.sender:x} [logterm: {request.last_term}, index: {request.last_index}]"
    if event.granted:
        log.info("%s cast %s for %s at term %d", voter, request_name, candidate, event.term)
    else:
        log.info("%s rejected %s from %s at term %d", voter, request_name, candidate, event.term)


def _log_counted_vote(member: NodeId, event: events.VoteCounted) -> None:
    reply_type = m.PreVoteReply if event.role is Role.PRE_CANDIDATE else m.VoteReply
    reply_name = _ETCD_NAMES[reply_type]
    if event.granted:
        log.info("%x received %s from %x at term %d", member, reply_name, event.voter, event.term)
    else:
        log.info("%x received %s rejection from %x at term %d", member, reply_name, event.voter, event.term)
