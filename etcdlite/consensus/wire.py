"""Encoding of memberships and of messages between members. Decoding raises DecodeError or ValueError."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from google.protobuf.message import DecodeError

from etcdlite.consensus.membership import ChangeKind, Fields, Member, MemberChange, Membership
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft import messages as m
from etcdlite.raft.types import EntryKind, Index, NodeId, SnapshotMeta, Term
from etcdlite.wal.codec import decode_entry, encode_entry

__all__ = ["DecodeError"]

# -- messages ------------------------------------------------------------------------------------------------


def _vote(body: pb.VoteRequest, x: m.PreVoteRequest | m.VoteRequest) -> None:
    body.last_index, body.last_term, body.transfer = x.last_index, x.last_term, getattr(x, "transfer", False)


def _append(body: pb.AppendRequest, x: m.AppendRequest) -> None:
    body.prev_index, body.prev_term, body.commit = x.prev_index, x.prev_term, x.commit
    body.quiet = x.quiet
    if x.entries:
        body.entries.extend(map(encode_entry, x.entries))


def _append_reply(body: pb.AppendReply, x: m.AppendReply) -> None:
    body.index = x.index
    if x.rejected:
        body.rejected, body.hint_index, body.hint_term = True, x.hint_index, x.hint_term


def _snapshot(body: pb.Snapshot, x: m.InstallSnapshot) -> None:
    body.index, body.term, body.membership = x.snapshot.index, x.snapshot.term, x.snapshot.context


def _proposal(body: pb.Proposal, x: m.Proposal) -> None:
    body.kind = x.kind
    body.data.extend(x.data)


def _fields(*names: str) -> Callable[[Any, Any], None]:
    """An encoder that copies these fields."""

    def copy(body: Any, x: m.Message) -> None:
        for name in names:
            setattr(body, name, getattr(x, name))

    return copy


# The body of each kind of message is filled in place: protobuf would copy a message that is put into another.
_ENCODERS: dict[type[m.Message], tuple[str, Callable[[Any, Any], None]]] = {
    m.PreVoteRequest: ("pre_vote_request", _vote),
    m.PreVoteReply: ("pre_vote_reply", _fields("rejected")),
    m.VoteRequest: ("vote_request", _vote),
    m.VoteReply: ("vote_reply", _fields("rejected")),
    m.AppendRequest: ("append_request", _append),
    m.AppendReply: ("append_reply", _append_reply),
    m.HeartbeatRequest: ("heartbeat_request", _fields("commit", "read_round", "lease", "quiet")),
    m.HeartbeatReply: ("heartbeat_reply", _fields("read_round", "lease", "resting")),
    m.InstallSnapshot: ("install_snapshot", _snapshot),
    m.TimeoutNow: ("timeout_now", lambda body, x: body.SetInParent()),
    m.Proposal: ("proposal", _proposal),
    m.ReadIndexRequest: ("read_index_request", _fields("context", "resting")),
    m.ReadIndexReply: ("read_index_reply", _fields("context", "index")),
    m.TransferRequest: ("transfer_request", _fields("target")),
}


def encode_message(message: m.Message) -> bytes:
    field, encode = _ENCODERS[type(message)]
    raw = pb.Message()
    raw.sender, raw.to, raw.term = message.sender, message.to, message.term
    encode(getattr(raw, field), message)
    return raw.SerializeToString()


Head = tuple[NodeId, NodeId, Term]

_DECODERS: dict[str, Callable[[Head, Any], m.Message]] = {
    "pre_vote_request": lambda h, x: m.PreVoteRequest(*h, x.last_index, x.last_term),
    "pre_vote_reply": lambda h, x: m.PreVoteReply(*h, x.rejected),
    "vote_request": lambda h, x: m.VoteRequest(*h, x.last_index, x.last_term, x.transfer),
    "vote_reply": lambda h, x: m.VoteReply(*h, x.rejected),
    "append_request": lambda h, x: m.AppendRequest(
        *h,
        x.prev_index,
        x.prev_term,
        x.commit,
        list(map(decode_entry, x.entries[:])),
        x.quiet,
    ),
    "append_reply": lambda h, x: m.AppendReply(*h, x.index, x.rejected, x.hint_index, x.hint_term),
    "heartbeat_request": lambda h, x: m.HeartbeatRequest(*h, x.commit, x.read_round, x.lease, x.quiet),
    "heartbeat_reply": lambda h, x: m.HeartbeatReply(*h, x.read_round, x.lease, x.resting),
    "install_snapshot": lambda h, x: m.InstallSnapshot(*h, _snapshot_meta(x)),
    "timeout_now": lambda h, x: m.TimeoutNow(*h),
    "proposal": lambda h, x: m.Proposal(*h, EntryKind(x.kind), list(x.data)),
    "read_index_request": lambda h, x: m.ReadIndexRequest(*h, x.context, x.resting),
    "read_index_reply": lambda h, x: m.ReadIndexReply(*h, x.context, x.index),
    "transfer_request": lambda h, x: m.TransferRequest(*h, x.target),
}


def decode_message(encoded: bytes) -> m.Message:
    """Decode one message. Raises DecodeError or ValueError if `encode_message` did not make it."""
    raw = pb.Message.FromString(encoded)
    field = raw.WhichOneof("body")
    if field is None:
        raise ValueError("a message of a kind this member does not know")
    message = _DECODERS[field]((NodeId(raw.sender), NodeId(raw.to), Term(raw.term)), getattr(raw, field))
    if isinstance(message, m.AppendRequest):
        for position, entry in enumerate(message.entries, message.prev_index + 1):
            if entry.index != position:
                raise ValueError(f"entry {entry.index} where {position} belongs")
    return message


def _snapshot_meta(raw: Any) -> SnapshotMeta:
    conf = decode_membership(raw.membership).conf_state()
    return SnapshotMeta(Index(raw.index), Term(raw.term), conf, raw.membership)


# -- memberships ---------------------------------------------------------------------------------------------


def _member(member: Member) -> pb.Member:
    return pb.Member(
        id=member.id,
        name=member.name,
        peer_urls=member.peer_urls,
        client_urls=member.client_urls,
        is_learner=member.is_learner,
    )


def _from_member(raw: pb.Member) -> Member:
    return Member(raw.id, raw.name, tuple(raw.peer_urls), tuple(raw.client_urls), raw.is_learner)


def encode_membership(membership: Membership) -> bytes:
    """Encode the members by id, so that equal memberships have equal bytes."""
    members = [_member(membership.members[i]) for i in sorted(membership.members)]
    return pb.Membership(members=members, removed=sorted(membership.removed)).SerializeToString()


def decode_membership(encoded: bytes) -> Membership:
    return from_membership(pb.Membership.FromString(encoded))


def from_membership(raw: pb.Membership) -> Membership:
    return Membership({x.id: _from_member(x) for x in raw.members}, frozenset(raw.removed))


def encode_change(change: MemberChange) -> bytes:
    return pb.MemberChange(
        kind=change.kind, member=_member(change.member), fields=change.fields
    ).SerializeToString()


def decode_change(encoded: bytes) -> MemberChange:
    raw = pb.MemberChange.FromString(encoded)
    return MemberChange(ChangeKind(raw.kind), _from_member(raw.member), Fields(raw.fields))
