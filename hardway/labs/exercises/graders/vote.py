"""Grades the exercise on Raft leader election."""

from __future__ import annotations

from collections.abc import Iterator

from etcdlite.raft import election, quorum
from etcdlite.raft import messages as m
from etcdlite.raft.types import NOBODY, NodeId, Role, Term
from hardway.labs.exercises.cases import Case, as_received, case, combinations, expect, multisets, sequences
from hardway.labs.exercises.graders.members import PEER, SELF, TERM, end_of, make_member, sent_by

LOGS = multisets([1, 2], 3)
ELAPSED = 5


def _is_behind(candidate_log: list[int], log: list[int]) -> bool:
    return (candidate_log[-1:], len(candidate_log)) < (log[-1:], len(log))


def check_logs(log: list[int], candidate_log: list[int]) -> None:
    """A voter compares two logs. Each number is the term of one entry."""
    found = make_member(log).log.is_up_to_date(*end_of(candidate_log))
    expect("election-restriction", "is_up_to_date", found, not _is_behind(candidate_log, log))


def check_stored_logs(log: list[int], candidate_log: list[int], compacted: int, unsynced: int) -> None:
    """A voter compares two logs. Its first entries may be compacted, and its last ones not yet on disk."""
    own = make_member(log, compacted=compacted, unsynced=unsynced).log
    found = own.is_up_to_date(*end_of(candidate_log))
    expect("election-restriction", "is_up_to_date", found, not _is_behind(candidate_log, log))


def _outcome(voters: int, votes: dict[NodeId, bool]) -> quorum.VoteResult:
    counted = [granted for voter, granted in votes.items() if voter <= voters]
    if 2 * counted.count(True) > voters:
        return quorum.VoteResult.WON
    return quorum.VoteResult.LOST if 2 * counted.count(False) >= voters else quorum.VoteResult.PENDING


def check_majority(voters: int, replies: list[bool]) -> None:
    """Members 1, 2, ... have replied, with True for a vote. Only members 1 to `voters` are voters."""
    votes = {NodeId(member): granted for member, granted in enumerate(replies, 1)}
    wanted = _outcome(voters, votes)
    found = quorum.vote_result(make_member([], voters=voters).conf.voters, votes)
    expect("majority", "vote_result", found, wanted)


def check_vote(log: list[int], candidate_log: list[int], vote: int = NOBODY, leader: int = NOBODY) -> None:
    """Member 2 asks member 1 for its vote. Both are in term 3. Logs list terms, and 0 means NOBODY."""
    raft = make_member(log)
    raft.vote, raft.leader, raft.election_elapsed = NodeId(vote), NodeId(leader), ELAPSED
    is_free = vote == PEER or vote == leader == NOBODY
    expect("one-vote", "is_free_to_vote_for", election.is_free_to_vote_for(raft, PEER), is_free)

    election.handle_vote(raft, m.VoteRequest(PEER, SELF, TERM, *end_of(candidate_log)))
    granted = is_free and not _is_behind(candidate_log, log)
    expect("reply", "messages that do not wait for the disk", raft.outbox, [])
    for reply in raft.held:
        if isinstance(reply, m.VoteReply):
            expect("election-restriction" if is_free else "one-vote", "rejected", reply.rejected, not granted)
    expect("reply", "sent", raft.held, [m.VoteReply(SELF, PEER, TERM, rejected=not granted)])
    expect("remember", "raft.vote", raft.vote, PEER if granted else vote)
    expect("remember", "raft.election_elapsed", raft.election_elapsed, 0 if granted else ELAPSED)
    expect("remember", "raft.term", raft.term, TERM)


def check_pre_vote(
    log: list[int], candidate_log: list[int], term: int, vote: int = NOBODY, leader: int = NOBODY
) -> None:
    """Member 1 is in term 3. Member 2 asks for a pre-vote for `term`. A log lists terms, and 0 is NOBODY."""
    raft = make_member(log)
    raft.vote, raft.leader, raft.election_elapsed = NodeId(vote), NodeId(leader), ELAPSED
    election.handle_pre_vote(raft, m.PreVoteRequest(PEER, SELF, Term(term), *end_of(candidate_log)))
    state = (raft.term, raft.vote, raft.election_elapsed)
    expect("only-a-poll", "term, vote and election_elapsed", state, (TERM, vote, ELAPSED))
    rejected = _is_behind(candidate_log, log) or (term == TERM and vote not in (NOBODY, PEER))
    reply = m.PreVoteReply(SELF, PEER, TERM if rejected else Term(term), rejected)
    expect("pre-vote", "sent", sent_by(raft), [reply])


def check_other_members(member: int, candidate: int, term: int) -> None:
    """A candidate asks a member for a pre-vote, and then twice for its vote. Both logs are empty."""
    raft = make_member([], member=member, term=term)
    grant = (raft.id, NodeId(candidate), Term(term), False)
    election.handle_pre_vote(raft, m.PreVoteRequest(NodeId(candidate), raft.id, Term(term), *end_of([])))
    expect("pre-vote", "sent", sent_by(raft), [m.PreVoteReply(*grant)])
    for rule in ("reply", "one-vote"):
        sender, its_term = as_received([candidate, term])
        election.handle_vote(raft, m.VoteRequest(NodeId(sender), raft.id, Term(its_term), *end_of([])))
        expect(rule, "the last message", raft.held[-1:], [m.VoteReply(*grant)])


def check_campaign(
    member: int, voters: int, log: list[int], transfer: bool, unsynced: int = 0, compacted: int = 0
) -> None:
    """A member is in term 3, and becomes a candidate. Member 9 is a learner."""
    raft = make_member(log, member=member, voters=voters, unsynced=unsynced, compacted=compacted)
    election._become_candidate(raft, transfer=transfer)
    own, term = NodeId(member), Term(TERM + 1)
    expect("own-vote", "votes that are counted at once", raft.votes, {})
    expect("campaign", "role, term and vote", (raft.role, raft.term, raft.vote), (Role.CANDIDATE, term, own))
    to_itself = [message for message in raft.held if message.to == own]
    expect("own-vote", "sent to itself", to_itself, [m.VoteReply(own, own, term, rejected=False)])
    others = sorted(raft.conf.voters - {own})
    requests = [m.VoteRequest(own, other, term, *end_of(log), transfer) for other in others]
    expect("campaign", "sent to others", [each for each in sent_by(raft) if each not in to_itself], requests)


def check_count(role: str, voters: int, replies: list[tuple[int, bool]]) -> None:
    """Member 1 is in term 3. `_count_vote` is called with each (voter, granted) until the role changes."""
    raft = make_member([], voters=voters)
    raft.enter_role(Role(role), TERM)
    raft.vote = SELF
    after = {
        quorum.VoteResult.PENDING: (role, TERM),
        quorum.VoteResult.LOST: ("follower", TERM),
        quorum.VoteResult.WON: ("leader", TERM) if role == "candidate" else ("candidate", TERM + 1),
    }
    votes: dict[NodeId, bool] = {}
    for voter, granted in replies:
        rule = "first-reply" if voter in votes else "next-role"
        votes.setdefault(NodeId(voter), granted)
        election._count_vote(raft, NodeId(voter), granted=granted)
        expect(rule, "role and term", (raft.role.value, raft.term), after[_outcome(voters, votes)])
        expect("one-vote", "raft.vote", raft.vote, SELF)
        expect("next-role", "raft.leader", raft.leader, SELF if raft.role is Role.LEADER else NOBODY)
        requests = [each for each in sent_by(raft) if isinstance(each, m.VoteRequest)]
        expect("next-role", "requests with `transfer`", [each for each in requests if each.transfer], [])
        if raft.role.value != role:
            return
        for each in sorted(raft.conf.voters):  # replies of others may be kept or dropped
            expect("first-reply", f"raft.votes.get({each})", raft.votes.get(each), votes.get(each))


def plain_cases() -> Iterator[Case]:
    logs = multisets([1], 2)
    yield from combinations(check_logs, log=logs, candidate_log=logs)
    yield from combinations(check_majority, voters=[3], replies=sequences([True, False], 3))
    yield from combinations(check_vote, log=logs, candidate_log=logs, vote=[0, 3])
    yield from combinations(check_pre_vote, log=logs, candidate_log=logs, term=[4])
    yield from combinations(check_campaign, member=[1], voters=[3], log=logs, transfer=[False])
    yield from combinations(
        check_count, role=["pre-candidate", "candidate"], voters=[3], replies=[[(1, True), (2, True)]]
    )


def edge_cases() -> Iterator[Case]:
    logs = multisets([1, 3], 2)
    yield from combinations(check_logs, log=LOGS, candidate_log=LOGS)
    # The sum or product of term and index would order short logs correctly, but not these logs.
    long_or_late = [[1] * 12, [2]]
    yield from combinations(check_logs, log=long_or_late, candidate_log=long_or_late)
    for compacted, unsynced in ((0, 1), (0, 2), (1, 1), (2, 0)):
        yield from combinations(
            check_stored_logs,
            log=[[1, 1], [1, 2]],
            candidate_log=LOGS,
            compacted=[compacted],
            unsynced=[unsynced],
        )
    yield from combinations(check_majority, voters=range(1, 6), replies=sequences([True, False], 5))
    yield from combinations(check_vote, log=logs, candidate_log=logs, vote=range(4), leader=[0, 2, 3])
    yield from combinations(
        check_pre_vote, log=logs, candidate_log=logs, term=[3, 4, 6], vote=range(4), leader=[0, 3]
    )
    yield from combinations(check_other_members, member=[2], candidate=[1, 3, 3000], term=[1, 5, 500])
    yield from combinations(check_campaign, member=[1], voters=[1, 2, 5], log=logs, transfer=[False, True])
    yield case(check_campaign, member=2, voters=3, log=[1, 2], transfer=False, unsynced=1)
    for compacted in (1, 2):
        yield case(check_campaign, member=2, voters=3, log=[1, 2], transfer=False, compacted=compacted)
    replies = sequences([(1, True), (2, True), (2, False), (3, True), (3, False)], 3)
    yield from combinations(
        check_count, role=["pre-candidate", "candidate"], voters=[1, 3, 4], replies=replies
    )
