"""Finds a member's ids before it takes part in the cluster: in its log, in its flags, or with its peers.

log exists        The log decides, whatever the `--initial-*` flags say.
"new", no log     It is an initial member, and both ids follow from the flags. If peers know that it has run
                  before, then its data is lost, and with it its vote: it must not start again.
"existing"        The member asks its peers, and finds itself among the members by its peer URLs.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from componentbase.backoff import Backoff
from componentbase.tasks import all_of
from etcdlite.consensus import transport, wire
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.engine import Engine
from etcdlite.consensus.errors import BadChange, ConfigurationError
from etcdlite.consensus.membership import Member, Membership, cluster_id, member_id, member_id_in_etcd
from etcdlite.consensus.peerport import NOT_RUNNING, PeerPort
from etcdlite.consensus.transport import Identity
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft.types import NodeId, Role
from etcdlite.wal.disk import PosixDisk
from etcdlite.wal.log import Wal

JOIN_SECONDS = 15.0  # for a joining member to find a peer that responds
LOOK_SECONDS = 1.0  # for an initial member to find out that the cluster exists already
READY_PERCENT = 90  # of the leader's log, for a learner to be promoted (etcd's readyPercent)
NO_DATA = "the member has no data yet"
NOT_READY = "can only promote a learner member which is in sync with leader"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Bootstrapped:
    """Ids of this member, and the members that flags or peers named (empty if there is a log)."""

    identity: Identity
    membership: Membership = field(default_factory=lambda: Membership({}))
    is_founder: bool = False


def from_flags(config: ConsensusConfig) -> Bootstrapped:
    """Ids and members that follow from the flags of a new cluster."""
    urls = config.initial_cluster.get(config.name)
    if not urls:
        raise ConfigurationError(
            f"couldn't find local name {config.name!r} in the initial cluster configuration"
        )
    token = config.initial_cluster_token
    identity = Identity(cluster_id(config.initial_cluster, token), member_id(urls, token))
    return Bootstrapped(identity, Membership.initial(config.initial_cluster, token), is_founder=True)


async def find(config: ConsensusConfig, port: PeerPort) -> Bootstrapped:
    """Ids of this member. It writes nothing. Raises ConfigurationError, WalCorrupt."""
    owner = Wal.owner(PosixDisk(config.data_dir), config.wal_folder)
    if owner is not None:
        return Bootstrapped(Identity(owner.cluster_id, NodeId(owner.member_id)))
    if config.force_new_cluster:
        raise ConfigurationError("--force-new-cluster needs the data directory of a member")
    if config.initial_cluster_state == "existing":
        return _among(await from_peers(config, JOIN_SECONDS), config)
    bootstrapped = from_flags(config)
    port.refusal = NO_DATA  # if all founders say so, the cluster is new, and none needs to look any longer
    await _refuse_lost_data(config, bootstrapped.identity)
    return bootstrapped


async def from_peers(config: ConsensusConfig, seconds: float, *, founding: bool = False) -> Bootstrapped:
    """Cluster id and members from the peer that has applied most. Raises ConfigurationError.

    A member that is `founding` gives up as soon as all peers have reported that they have no data.
    """
    urls = [u for name, each in config.initial_cluster.items() if name != config.name for u in each]
    if not urls:
        raise ConfigurationError("--initial-cluster names no member that could be asked about the cluster")
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    backoff = Backoff(0.025, 1.0)
    responses: dict[str, pb.Welcome] = {}
    reasons = dict.fromkeys(urls, "no response")

    async def ask(url: str) -> None:
        try:
            async with asyncio.timeout_at(deadline):
                response = await transport.query(url, pb.Hello(ask_members=True), config.peer_client_tls)
        except OSError as reason:  # includes TimeoutError and ssl.SSLError
            reasons[url] = str(reason) or reasons[url]
            return
        if response.membership.members:
            responses[url] = response
        else:
            reasons[url] = "it knows no members yet"

    while loop.time() < deadline:
        await all_of(ask(url) for url in urls)  # at once, so that a silent peer hides no other
        if responses:
            _warn_of_different_clusters(responses)
            newest = max(responses.values(), key=lambda response: response.applied)
            return Bootstrapped(
                Identity(newest.cluster_id, NodeId(0)), wire.from_membership(newest.membership)
            )
        if founding and set(reasons.values()) == {NO_DATA}:
            break
        await asyncio.sleep(min(backoff.next(), deadline - loop.time()))
    text = "; ".join(f"{url}: {reason}" for url, reason in reasons.items())
    raise ConfigurationError(f"cannot fetch cluster info from peer urls: {text}")


def _warn_of_different_clusters(responses: Mapping[str, pb.Welcome]) -> None:
    """Name the cluster of each peer if they differ, as they do after half a restore."""
    if len({response.cluster_id for response in responses.values()}) == 1:
        return
    peers = ", ".join(f"{url} is in {responses[url].cluster_id:x}" for url in sorted(responses))
    log.warning("the peers belong to different clusters, so this member may pick the wrong one: %s", peers)


async def members_at_start(config: ConsensusConfig, found: Bootstrapped, in_log: Membership) -> Membership:
    """Find the newest members that can be known without a leader."""
    own_id = found.identity.member_id
    if own_id in in_log.members or own_id in in_log.removed:
        return in_log
    if found.membership.members:
        return found.membership
    # Its first start has ended before it had joined. If no peer responds now, the leader will call it.
    with contextlib.suppress(ConfigurationError):
        asked = await from_peers(config, LOOK_SECONDS)
        if asked.identity.cluster_id == found.identity.cluster_id:
            return asked.membership
    return in_log


def _with_own_urls(membership: Membership, config: ConsensusConfig) -> Member | None:
    wanted = sorted(config.initial_cluster[config.name])
    return next((each for each in membership.members.values() if sorted(each.peer_urls) == wanted), None)


def _among(bootstrapped: Bootstrapped, config: ConsensusConfig) -> Bootstrapped:
    wanted = sorted(config.initial_cluster[config.name])
    members = bootstrapped.membership.members.values()
    own = _with_own_urls(bootstrapped.membership, config)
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
        found = await from_peers(config, LOOK_SECONDS, founding=True)
    except ConfigurationError as reason:
        log.debug("no cluster yet: %s", reason)
        return
    own_id = _initial_id(config, identity, found.membership)
    own = found.membership.members.get(own_id)
    if own is not None:
        _refuse_bootstrapped(own)
        return
    # A founder's log would be of no use here, and would stand in the way of a start with the right flags.
    successor = _with_own_urls(found.membership, config)
    if successor is not None and not successor.name:
        raise ConfigurationError(
            f"member {successor.id:x} was added to a running cluster:"
            " start it with --initial-cluster-state=existing"
        )
    if successor is not None:  # after a replacement or a restore, its id does not follow from the flags
        _refuse_bootstrapped(successor)
    if own_id in found.membership.removed:
        raise ConfigurationError(
            f"member {own_id:x} was removed from the cluster: add it anew (etcdctl member add),"
            " and start it with --initial-cluster-state=existing"
        )


def _initial_id(config: ConsensusConfig, identity: Identity, known: Membership) -> int:
    """Return the id that these flags gave to this member when the peers' cluster was created.

    A cluster that `etcdutl` has restored, or that the real etcd has created, has the ids of the real etcd.
    """
    in_etcd = member_id_in_etcd(config.initial_cluster[config.name], config.initial_cluster_token)
    return in_etcd if in_etcd in known.members or in_etcd in known.removed else identity.member_id


def _refuse_bootstrapped(own: Member) -> None:
    if own.client_urls:
        raise ConfigurationError(
            f"member {own.id:x} has already been bootstrapped, and its data is not here; a member that has"
            " lost its data must be removed from the cluster and added anew"
        )


def check_members(config: ConsensusConfig, own_id: NodeId, in_log: Membership) -> None:
    """Compare the flags with the members in the log. Raises ConfigurationError."""
    own = in_log.members.get(own_id)
    if own is None:
        if config.force_new_cluster:
            raise ConfigurationError(
                f"--force-new-cluster: member {own_id:x} is not, or no longer, in the cluster of its log"
            )
        return
    # With a copy of another member's directory, two processes would vote under one id.
    names = {member.name for member in in_log.members.values()}
    is_named_like_another = config.name in names and own.name not in ("", config.name)
    if is_named_like_another and not config.restored and not config.force_new_cluster:
        raise ConfigurationError(
            f"the data directory belongs to member {own.id:x} ({own.name}), not to {config.name}"
        )
    if len(in_log.members) == 1 and len(config.initial_cluster) > 1:
        log.warning("this member is a cluster of its own, although --initial-cluster names others")
    if _with_own_urls(in_log, config) is not own:
        log.warning(
            "the data directory was made with other flags; the member keeps its ID and peer URLs",
            extra={"member-id": f"{own.id:x}", "peer-urls": ",".join(own.peer_urls)},
        )


def respond(question: pb.Hello, engine: Engine | None, identity: Identity) -> pb.Welcome:
    """Make the response to a peer that asks for the members, or if a learner may be promoted."""
    if engine is None:
        return pb.Welcome(refused=NOT_RUNNING)
    if question.ask_members:
        membership = engine.membership if engine.membership.members else engine.membership_in_log
        return pb.Welcome(
            cluster_id=identity.cluster_id,
            membership=pb.Membership.FromString(wire.encode_membership(membership)),
            applied=engine.state_machine.applied_index,
        )
    if engine.node.raft.role is not Role.LEADER:
        return pb.Welcome(refused="not the leader")
    return pb.Welcome(refused="" if is_ready(engine, question.ask_ready) else NOT_READY)


def is_ready(engine: Engine, learner: int) -> bool:
    """Tell whether a learner's log has more than nine tenths of this leader's, so that it may be promoted."""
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
        except OSError, ConfigurationError:
            continue
        else:
            return
    raise BadChange(NOT_READY)  # no leader confirmed it
