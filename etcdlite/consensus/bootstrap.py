"""Finds a member's ids before it takes part in the cluster: in its log, in its flags, or with its peers.

log exists        The log decides. With "new", the flags must belong to the same cluster, unless a restore
                  has founded it.
"new", no log     It is an initial member, and both ids follow from the flags. If peers know that it has run
                  before, then its data is lost, and with it its vote: it must not start again.
"existing"        The member asks its peers, and finds itself among the members by its peer URLs.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass, field

from componentbase.backoff import Backoff
from etcdlite.consensus import newmember, transport, wire
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.engine import Engine
from etcdlite.consensus.errors import BadChange, ConfigurationError
from etcdlite.consensus.membership import Member, Membership, cluster_id, follows_from, member_id
from etcdlite.consensus.transport import Identity
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft.types import NodeId, Role
from etcdlite.wal.codec import Metadata

JOIN_SECONDS = 15.0  # for a joining member to find a peer that responds
LOOK_SECONDS = 1.0  # for an initial member to find out that the cluster exists already
READY_PERCENT = 90  # of the leader's log, for a learner to be promoted (etcd's readyPercent)
NOT_READY = "can only promote a learner member which is in sync with leader"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Bootstrapped:
    """Ids of this member, and the members that flags or peers named (empty if there is a log)."""

    identity: Identity
    membership: Membership = field(default_factory=lambda: Membership({}))


def from_flags(config: ConsensusConfig) -> Bootstrapped:
    """Ids and members that follow from the flags of a new cluster."""
    urls = config.initial_cluster.get(config.name)
    if not urls:
        raise ConfigurationError(
            f"couldn't find local name {config.name!r} in the initial cluster configuration"
        )
    token = config.initial_cluster_token
    identity = Identity(cluster_id(config.initial_cluster, token), member_id(urls, token))
    return Bootstrapped(identity, Membership.initial(config.initial_cluster, token))


async def find(config: ConsensusConfig, owner: Metadata | None) -> Bootstrapped:
    """Ids of this member. `owner` is read from its log, None without one. Raises ConfigurationError."""
    if config.initial_cluster_state not in ("new", "existing"):
        raise ConfigurationError(f"unknown --initial-cluster-state {config.initial_cluster_state!r}")
    if owner is not None:
        return Bootstrapped(Identity(owner.cluster_id, NodeId(owner.member_id)))
    if config.force_new_cluster:
        raise ConfigurationError("--force-new-cluster needs the data directory of a member")
    if config.initial_cluster_state == "existing":
        return _among(await from_peers(config, JOIN_SECONDS), config)
    bootstrapped = from_flags(config)
    await _refuse_lost_data(config, bootstrapped.identity)
    return bootstrapped


async def from_peers(config: ConsensusConfig, seconds: float, *, founding: bool = False) -> Bootstrapped:
    """Cluster id and members from the first peer that responds. Raises ConfigurationError.

    A member that is `founding` gives up as soon as all peers have reported that they have no data.
    """
    urls = [u for name, each in config.initial_cluster.items() if name != config.name for u in each]
    if not urls:
        raise ConfigurationError("--initial-cluster names no member that could be asked about the cluster")
    backoff, reasons = Backoff(0.025, 1.0), dict[str, str]()
    try:
        async with asyncio.timeout(seconds):
            while True:
                for url in urls:
                    try:
                        response = await transport.query(
                            url, pb.Hello(ask_members=True), config.peer_client_tls
                        )
                    except OSError as reason:  # includes TimeoutError and ssl.SSLError
                        reasons[url] = str(reason) or type(reason).__name__
                        continue
                    membership = wire.from_membership(response.membership)
                    if membership.members:
                        return Bootstrapped(Identity(response.cluster_id, NodeId(0)), membership)
                    reasons[url] = "it knows no members yet"
                if founding and set(reasons.values()) == {newmember.NO_DATA}:
                    raise ConfigurationError("no peer has data")
                await asyncio.sleep(backoff.next())
    except TimeoutError:
        text = "; ".join(f"{url}: {reason}" for url, reason in reasons.items()) or "no response"
        raise ConfigurationError(f"cannot fetch cluster info from peer urls: {text}") from None


def _among(bootstrapped: Bootstrapped, config: ConsensusConfig) -> Bootstrapped:
    wanted = sorted(config.initial_cluster[config.name])
    members = bootstrapped.membership.members.values()
    own = next((member for member in members if sorted(member.peer_urls) == wanted), None)
    if own is None:
        known = ", ".join(f"{member.name or member.id}={','.join(member.peer_urls)}" for member in members)
        raise ConfigurationError(
            f"no member with the peer URLs {','.join(wanted)} in the cluster ({known}): add it first"
            " (etcdctl member add)"
        )
    _refuse_bootstrapped(own)
    return Bootstrapped(Identity(bootstrapped.identity.cluster_id, NodeId(own.id)), bootstrapped.membership)


async def _refuse_lost_data(config: ConsensusConfig, identity: Identity) -> None:
    if len(config.initial_cluster) == 1:
        return
    try:
        async with newmember.announced(config):
            found = await from_peers(config, LOOK_SECONDS, founding=True)
    except ConfigurationError as reason:
        log.debug("no cluster yet: %s", reason)
        return
    own = found.membership.members.get(identity.member_id)
    if own is not None:
        _refuse_bootstrapped(own)


def _refuse_bootstrapped(own: Member) -> None:
    if own.client_urls:
        raise ConfigurationError(
            f"member {own.id:x} has already been bootstrapped, and its data is not here; a member that has"
            " lost its data must be removed from the cluster and added anew"
        )


def check_log(config: ConsensusConfig, engine: Engine, identity: Identity) -> None:
    """Refuse a log that belongs to another member or cluster than the flags of a new cluster.

    Membership changes make flags and log differ. Then two things must hold: some member in the log
    has an id that follows from this cluster's token, and this member has the name or a peer URL of
    the flags. A cluster of one is only warned: it cannot vote in another's place. Raises ConfigurationError.
    """
    if config.restored:
        if len(engine.membership_in_log.members) == 1 and len(config.initial_cluster) > 1:
            log.warning(
                "this restored member is a cluster of its own, although --initial-cluster names others"
            )
        return
    given = from_flags(config)
    if config.initial_cluster_state != "new" or given.identity == identity:
        return
    members = engine.membership_in_log.members
    own = members.get(identity.member_id)
    if own is not None and len(members) == 1 and len(config.initial_cluster) == 1:
        log.warning(
            "the data directory was made with other flags; its only member keeps its ID and peer URLs",
            extra={"member-id": f"{own.id:x}", "peer-urls": ",".join(own.peer_urls)},
        )
        return
    mine = own is not None and (
        own.name == config.name or bool(set(own.peer_urls) & set(config.initial_cluster[config.name]))
    )
    token = config.initial_cluster_token
    if not mine or not any(follows_from(member, token) for member in members.values()):
        raise ConfigurationError(
            f"the data directory belongs to member {identity.member_id:x} of cluster {identity.cluster_id:x},"
            f" not to member {given.identity.member_id:x} of cluster {given.identity.cluster_id:x};"
            " if it was restored with other flags, start it with --initial-cluster-state=existing"
        )


def respond(question: pb.Hello, engine: Engine | None, identity: Identity) -> pb.Welcome:
    """The response to a peer that asks for the members, or if a learner may be promoted."""
    if engine is None:
        return pb.Welcome(refused="the member is not running yet")
    if question.ask_members:
        membership = engine.membership if engine.membership.members else engine.membership_in_log
        return pb.Welcome(
            cluster_id=identity.cluster_id,
            membership=pb.Membership.FromString(wire.encode_membership(membership)),
        )
    if engine.node.raft.role is not Role.LEADER:
        return pb.Welcome(refused="not the leader")
    return pb.Welcome(refused="" if is_ready(engine, question.ask_ready) else NOT_READY)


def is_ready(engine: Engine, learner: int) -> bool:
    """True if a learner's log has more than nine tenths of this leader's, so that it may be promoted."""
    progress = engine.node.raft.progress
    own, theirs = progress.get(engine.config.raft.id), progress.get(NodeId(learner))
    return own is not None and theirs is not None and theirs.match * 100 > own.match * READY_PERCENT


async def check_ready(engine: Engine, learner: int, config: ConsensusConfig) -> None:
    """Ask the leader (maybe this member) if a learner is ready. Raises BadChange if it is not."""
    raft = engine.node.raft
    if raft.role is Role.LEADER:
        if not is_ready(engine, learner):
            raise BadChange(NOT_READY)
        return
    leader = engine.membership.members.get(raft.leader)
    urls: Sequence[str] = leader.peer_urls if leader is not None else ()
    for url in urls:
        try:
            await transport.query(url, pb.Hello(ask_ready=learner), config.peer_client_tls)
        except ConnectionRefusedError as reason:
            if str(reason) == NOT_READY:
                raise BadChange(NOT_READY) from None
        except (OSError, ConfigurationError):
            continue
        else:
            return
    raise BadChange(NOT_READY)  # no leader confirmed it
