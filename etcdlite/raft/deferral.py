"""Deferral: a leader wakes only the followers that somebody waits for.

A follower without clients *rests*. The leader sends new entries at once to all followers that do
not rest, and to as many resting ones as a majority needs. Everything else waits for the next *catch-up*: the
entries for the other resting followers, and the commit index for all resting ones. A catch-up comes with
each tick's heartbeat, and when a client turns to a resting follower. The driver also starts one if an entry
is not committed within some milliseconds. So a follower that has stopped delays one write by that time. After
that it is behind, and another one is chosen.

The heartbeats that confirm a read likewise leave out the resting followers that the last read did not need.

Only messages are delayed, which Raft allows. An entry is still committed when a majority has it on disk.
"""

from __future__ import annotations

from etcdlite.raft import quorum
from etcdlite.raft.state import Deferral, Raft
from etcdlite.raft.types import NOBODY, NodeId


def allowed(raft: Raft) -> bool:
    """Leader: True if appends may wait. None waits during a change of members or of the leader."""
    return (
        raft.deferral is not Deferral.CATCHING_UP
        and raft.transfer_target == NOBODY
        and raft.log.applied >= raft.pending_conf_index
    )


def needed(raft: Raft) -> list[NodeId]:
    """Leader: the followers that form a majority with it.

    Those that have kept up come first. Of these, those with clients come first: they get entries anyway. Then
    comes the one that last completed a majority, so that a slow follower is not chosen again.
    """
    voters, committed = raft.conf.voters, raft.log.committed
    ranked = [
        (progress.match < committed, progress.resting, -progress.last_commit_decided, node)
        for node, progress in raft.progress.items()
        if node != raft.id and node in voters
    ]
    ranked.sort()
    return [rank[-1] for rank in ranked[: quorum.size(voters) - 1]]


def spared_by_reads(raft: Raft) -> list[NodeId]:
    """Leader: the followers that get no heartbeat for a read, as long as the others reply in time."""
    return [node for node in raft.slow_to_confirm if node in raft.progress and raft.progress[node].resting]


def catch_up(raft: Raft) -> None:
    """Leader: send everything that was deferred with the next `ready`."""
    if raft.deferral is not Deferral.NOTHING_DEFERRED:
        raft.deferral = Deferral.CATCHING_UP
        raft.append_wanted = True


def rouse(raft: Raft, node: NodeId, *, briefly: bool = False) -> None:
    """Leader: a client waits at `node`, so it catches up. It rests no more, unless it is roused `briefly`."""
    progress = raft.progress.get(node)
    if progress is not None and progress.resting:
        progress.resting = briefly
        catch_up(raft)
