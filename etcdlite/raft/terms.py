"""The check of a message's term, which comes before any handler sees the message (§5.1).

Terms are Raft's logical clock. A member cannot know if it was cut off or frozen while the others elected a
new leader. It finds out by comparing its term with that of each message. Upstream: the start of `raft.Step`.

Invariant: a handler sees no message of an older term. It sees one of a newer term only in a pre-vote.
"""

from __future__ import annotations

from etcdlite.raft import election, lease
from etcdlite.raft import messages as m
from etcdlite.raft.events import NewerTermSeen
from etcdlite.raft.state import Raft
from etcdlite.raft.types import NO_INDEX, NO_TERM, NOBODY, Role

_SENT_ONLY_BY_LEADERS = (m.AppendRequest, m.HeartbeatRequest, m.InstallSnapshot, m.TimeoutNow)


def admit_message(raft: Raft, message: m.Message) -> bool:
    """Bring term, role and leader up to date with a message. True if its handler should run.

    Safety rule "newer term wins" (§5.1): a member rejects messages of an older term, and becomes a follower
    when it sees a newer one. A majority has moved to the new term to elect its leader. So the old leader can
    no longer get a majority for anything, whether or not it knows that it is deposed.
    """
    if message.term == NO_TERM:
        return True  # a request for whoever leads now
    if message.term < raft.term:
        _tell_sender_of_newer_term(raft, message)
        return False
    if lease.forbids(raft, message):
        return False  # it asks for a vote, and a leader serves reads on the promise to give none yet
    if message.term > raft.term:
        return _admit_newer_term(raft, message)
    if isinstance(message, _SENT_ONLY_BY_LEADERS):
        return _recognize_leader(raft, message)
    return True


def _recognize_leader(raft: Raft, message: m.Message) -> bool:
    """Follow the sender, which leads this term, and put off the next election. False if that cannot be."""
    if raft.role is Role.LEADER:
        return False  # a term has only one leader, so this is the member's own message
    if raft.role is not Role.FOLLOWER:
        raft.become_follower(message.term, message.sender)  # another candidate has won (§5.2)
    raft.leader = message.sender
    raft.election_elapsed = 0
    return True


def _admit_newer_term(raft: Raft, message: m.Message) -> bool:
    """Become a follower in the message's term, with two exceptions. False if the message is ignored."""
    if _would_disrupt_live_leader(raft, message):
        return False
    if _term_is_only_proposed(message):
        return True
    raft.events.append(NewerTermSeen(raft.term, message))
    leader = message.sender if isinstance(message, _SENT_ONLY_BY_LEADERS) else NOBODY
    raft.become_follower(message.term, leader)
    return True


def _would_disrupt_live_leader(raft: Raft, message: m.Message) -> bool:
    """True if the message asks for a vote although this member hears a leader (§6, last paragraph).

    The candidate has a bad link, or was removed. Neither is a reason to depose a leader that works.
    """
    if not isinstance(message, m.PreVoteRequest | m.VoteRequest):
        return False
    if isinstance(message, m.VoteRequest) and message.transfer:
        return False  # the leader itself has ordered this election
    return election.heard_leader_recently(raft)


def _term_is_only_proposed(message: m.Message) -> bool:
    """True if nobody has entered the message's term: a pre-vote names the term of a future election."""
    if isinstance(message, m.PreVoteReply):
        return not message.rejected  # a rejection carries the real term of the voter
    return isinstance(message, m.PreVoteRequest)


def _tell_sender_of_newer_term(raft: Raft, message: m.Message) -> None:
    """Reply to a leader or pre-candidate of an older term, only so that it sees this member's term.

    Pre-votes do not spread terms. Without these replies, a member with a higher term than the leader's would
    ignore that leader for ever, and the only member with a complete log might never ask for a term that the
    others accept.
    """
    if isinstance(message, m.AppendRequest | m.HeartbeatRequest):
        raft.send(m.AppendReply(raft.id, message.sender, raft.term, NO_INDEX))
    elif isinstance(message, m.PreVoteRequest):
        raft.send(m.PreVoteReply(raft.id, message.sender, raft.term, rejected=True))
