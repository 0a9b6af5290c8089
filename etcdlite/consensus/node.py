"""`Consensus`: one member of the cluster, as the etcd server and the peer transport see it.

The server proposes writes here, and asks when a read is safe. Raft itself never waits, so this is where
callers do: for a leader, for a read index, for an applied entry. The work is done in three layers below:

    readyloop.ReadyLoop    clock, network and disk
    engine.Engine          the order of writing, applying and compacting
    raft.node.RawNode      the rules of Raft

Invariants:

* Whoever gives the engine an input also schedules a turn of the loop, which acts on it.
* When the member stops, every caller that waits gets an error.

Upstream: `EtcdServer` in etcdserver/server.go, and `raft.Node`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from componentbase import tracing
from componentbase.deadlines import Deadlines
from componentbase.tasks import finish, spawn, threads
from etcdlite.consensus import bootstrap, raftlog
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.diskwriter import DiskWriter
from etcdlite.consensus.engine import Engine, EngineConfig
from etcdlite.consensus.errors import (
    BadChange,
    ConsensusError,
    DeadlineExceeded,
    DiskFull,
    NoLeader,
    Removed,
    Stopped,
    TooLarge,
)
from etcdlite.consensus.hashkv import peer_hashes
from etcdlite.consensus.membership import ChangeKind, Fields, Member, MemberChange, Membership
from etcdlite.consensus.peerport import PeerPort
from etcdlite.consensus.readindex import PendingReads
from etcdlite.consensus.readyloop import FULL_DISK_RETRY_SECONDS, FullDisk, ReadyLoop
from etcdlite.consensus.statemachine import StateMachine
from etcdlite.consensus.status import ConsensusStatus
from etcdlite.consensus.transport import REMOVED, Identity, TcpTransport
from etcdlite.consensus.waiters import Waiters
from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft import messages as m
from etcdlite.raft.node import ProposalRefused
from etcdlite.raft.types import NO_TERM, NOBODY, NodeId, Role, Term
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import PosixDisk
from etcdlite.wal.log import FULL, OutOfSpace

# A change of members can be refused or lost without notice, so it is proposed again after this time.
_CHANGE_RETRY_SECONDS = 0.5
_JOIN_RETRY_SECONDS = 1.0

log = logging.getLogger(__name__)


class Leadership(NamedTuple):
    """Who leads in which term, and this member's role in it."""

    leader: NodeId
    role: Role
    term: Term


class Consensus:
    """One member. Construct and `open` it, then call everything else while `run()` runs in a task group."""

    def __init__(self, config: ConsensusConfig, state_machine: StateMachine) -> None:
        """Opens nothing yet."""
        self.config = config
        self._state_machine = state_machine
        self._identity = Identity(0, NOBODY)  # until `open`
        self._members_at_start = Membership({})  # may be newer than the applied ones
        self._turned_away: frozenset[int] = frozenset()
        self._disk = PosixDisk(config.data_dir)
        self._transport = TcpTransport(self._identity, config.peer_client_tls)
        self.hasher: Callable[[int], Awaitable[pb.Hash]] | None = None  # of the data up to a revision

        # A member's life: it opens the log, runs, joins, perhaps is removed, and stops. Each step sets one.
        self._engine: Engine | None = None
        self._ready_loop: ReadyLoop | None = None
        self.joined = asyncio.Event()  # it has all that was committed before its start
        self._leaving: asyncio.Task[None] | None = None
        self._stop_reason: ConsensusError | None = None

        # Those who wait for the member.
        self._reads = PendingReads()
        self._read_deadlines = Deadlines(TimeoutError)
        self._waiters = Waiters()
        self._listeners: list[Callable[[ConsensusStatus], None]] = []
        self._announced = Leadership(NOBODY, Role.FOLLOWER, NO_TERM)  # what they were last told
        self._saving_change = False  # the disk does not know yet that a change of members is committed

    @property
    def member_id(self) -> NodeId:
        """Id of this member, from `open` on."""
        return self._identity.member_id

    @property
    def cluster_id(self) -> int:
        """Id of the cluster, from `open` on."""
        return self._identity.cluster_id

    # -- running ---------------------------------------------------------------------------------------------

    async def run(self, port: PeerPort) -> None:
        """Take part in the cluster until cancelled.

        Raises the error that stops the member, in an exception group: Removed, OSError of the disk, or an
        error of the state machine.
        """
        engine = self._running_engine
        port.accept = self._transport.accept
        disk_thread = threads(1, "wal")
        try:
            async with asyncio.TaskGroup() as tasks:
                self._start_tasks(engine, tasks, DiskWriter(disk_thread))
        finally:
            if self._ready_loop is not None:
                self._ready_loop.stop()
            self._fail_waiters()
            await finish(disk_thread, engine.close)  # a write may still run, and the log must outlast it

    async def open(self, found: bootstrap.Bootstrapped) -> None:
        """Open or create the log. Raises WalCorrupt and ConfigurationError, before it has changed a file."""
        config = self.config
        self._identity = found.identity
        self._transport.identity = found.identity

        founders = found.membership if found.is_founder else None
        engine_config = config.of_engine(Metadata(self.cluster_id, self.member_id), founders)
        check_members = partial(bootstrap.check_members, config, self.member_id)
        engine = await self._open_engine(replace(engine_config, check_members=check_members))

        self._members_at_start = await bootstrap.members_at_start(config, found, engine.membership_in_log)
        self._engine = engine
        engine.on_membership = self._on_membership
        self._connect_peers(engine.membership)
        engine.node.campaign_soon()  # if the whole cluster starts now, there is no leader to wait for

    async def _open_engine(self, config: EngineConfig) -> Engine:
        """Open the log. If that takes space on a full disk, wait for it."""
        while True:
            try:
                return Engine(config, self._disk, self._state_machine)
            except OutOfSpace as reason:
                if reason.errno not in FULL:
                    raise
                log.error("the member cannot start, trying again: %s", reason)
                await asyncio.sleep(FULL_DISK_RETRY_SECONDS)

    def _start_tasks(self, engine: Engine, tasks: asyncio.TaskGroup, disk_writer: DiskWriter) -> None:
        """Start the loop and the transport. The first turn applies the log's committed entries."""
        self._ready_loop = ReadyLoop(
            engine,
            transport=self._transport,
            disk_writer=disk_writer,
            reads=self._reads,
            tasks=tasks,
            tick_seconds=self.config.heartbeat_interval,
            after_turn=self._announce_progress,
        )
        tasks.create_task(self._transport.run(self), name="peer transport")
        tasks.create_task(self._join(engine), name="join")
        self._schedule_turn()
        if self.member_id in engine.membership.removed:
            self._on_membership(engine.membership)  # it was removed before this start, and must leave again

    def _fail_waiters(self) -> None:
        """Give the reason of the stop to all callers that wait, and to those that come later."""
        if self._stop_reason is None:
            self._stop_reason = Stopped("the member is shutting down")
        waiting: list[asyncio.Future[Any]] = [*self._reads.waiting(), *self._waiters.waiting()]
        for future in waiting:
            if not future.done():
                future.set_exception(self._stop_reason)
                future.exception()  # marks it as retrieved, since its caller may be gone

    def _raise_if_stopped(self) -> None:
        """Refuse a call that nothing would ever complete."""
        if self._stop_reason is not None:
            raise self._stop_reason

    @property
    def _running_engine(self) -> Engine:
        """The engine. Raises Stopped before `open`, and after the end."""
        self._raise_if_stopped()
        if self._engine is None:
            raise Stopped("the member is not running yet")
        return self._engine

    @property
    def _full_disk(self) -> FullDisk | None:
        """Why the member cannot write now. None if it can."""
        return None if self._ready_loop is None else self._ready_loop.full_disk

    def _schedule_turn(self) -> None:
        """Have the loop act on a new input. One that comes before the start waits for the first turn."""
        if self._ready_loop is not None:
            self._ready_loop.schedule_turn()

    # -- news from the engine --------------------------------------------------------------------------------

    def _announce_progress(self, engine: Engine) -> None:
        """After each turn, wake the callers that wait for an applied index or for another leader."""
        if self._waiters.for_index:
            self._waiters.applied(self._state_machine.applied_index)
        if self._saving_change != engine.node.is_saving_commit():
            self._saving_change = not self._saving_change
            self._connect_peers(engine.membership)
            self._waiters.changed()
        raft = engine.node.raft
        if (raft.leader, raft.role, raft.term) == self._announced:
            return
        if raft.leader != self._announced.leader:
            raftlog.log_leader_change(raft.id, self._announced.leader, raft.leader, raft.term)
        self._announced = Leadership(raft.leader, raft.role, raft.term)
        if self._reads.abandon_round():
            self._schedule_turn()
        self._announce_change()

    def _announce_change(self) -> None:
        """Tell waiters and listeners that term, leader, role or membership has changed."""
        self._waiters.changed()
        status = self.status()
        for listener in self._listeners:
            listener(status)

    def _on_membership(self, membership: Membership) -> None:
        """Follow an applied change of members. If it has removed this one, begin to leave."""
        assert self._ready_loop is not None, "only the loop applies entries"
        self._connect_peers(membership)
        if self.member_id in membership.removed and self._leaving is None:
            self._leaving = spawn(
                self._ready_loop.tasks, self._leave_cluster(membership), "leave the cluster"
            )
        self._announce_change()

    async def _leave_cluster(self, membership: Membership) -> None:
        """Stop after two election timeouts: members that have not seen the removal may need this vote."""
        if self._last_voter_must_confirm(membership):
            log.warning("this member was removed, and stops when the last voter confirms that")
            return
        await asyncio.sleep(2 * self.config.election_timeout)
        self.on_removed()

    def _last_voter_must_confirm(self, membership: Membership) -> bool:
        """True if this member is removed, and one voter is left. That one may still need this vote."""
        return self.member_id in membership.removed and len(membership.conf_state().voters) == 1

    def _connect_peers(self, membership: Membership) -> None:
        """Tell the transport whom to connect to, and whom to turn away."""
        peer_urls = {NodeId(member.id): member.peer_urls for member in membership.members.values()}
        for member in self._members_at_start.members.values():
            # This member goes on listening where it began, also after `member update`.
            if not self.joined.is_set() or member.id == self.member_id:
                node = NodeId(member.id)
                peer_urls[node] = (*member.peer_urls, *peer_urls.get(node, ()))
        # A peer exits when it is turned away. So no restart of this member may need its vote any more.
        if self._engine is not None and not self._engine.node.is_saving_commit():
            self._turned_away = membership.removed
        self._transport.set_peers(peer_urls, self._turned_away)

    # -- joining ---------------------------------------------------------------------------------------------

    async def _join(self, engine: Engine) -> None:
        """Catch up with the leader, and publish this member's name and client URLs. Every start does it."""
        index: int | None = None
        while self._stop_reason is None:
            with contextlib.suppress(Stopped):
                await self.wait_leader()  # reads that nobody can serve would pile up
            deadline = asyncio.get_running_loop().time() + _JOIN_RETRY_SECONDS
            with contextlib.suppress(ConsensusError, ProposalRefused):
                if index is None:  # it is kept, since under writes a new one could always be ahead
                    index = await self.read_index(timeout=_JOIN_RETRY_SECONDS)
                await self.wait_applied(index, timeout=_JOIN_RETRY_SECONDS)
                index = None
                if self._publish_attributes(engine):
                    self.joined.set()
                    self._connect_peers(engine.membership)
                    return
            if self._full_disk is not None and self.member_id in engine.membership.members:
                self.joined.set()  # it cannot get further, and its operator needs to see why
            with contextlib.suppress(ConsensusError):
                await self._wait_change(deadline)

    def _publish_attributes(self, engine: Engine) -> bool:
        """True if the members know this one's name and client URLs. Otherwise propose them."""
        recorded = engine.membership.members.get(self.member_id)
        if recorded is None:
            return False
        wanted = replace(
            recorded, name=self.config.name, client_urls=tuple(self.config.advertise_client_urls)
        )
        if wanted != recorded:
            engine.propose_change(MemberChange(ChangeKind.UPDATE, wanted, Fields.ATTRIBUTES))
            self._schedule_turn()
        return wanted == recorded

    # -- calls from the transport (`transport.Receiver`) -----------------------------------------------------

    def on_messages(self, messages: list[m.Message]) -> None:
        """Act on messages from a peer."""
        if self._ready_loop is not None:
            self._ready_loop.receive(messages)

    def on_connect(self, node: NodeId) -> None:
        """Messages reach `node` again. Repeat soon what it has missed: a heartbeat, or a campaign."""
        if self._engine is None:
            return
        self._engine.node.send_heartbeats_now()
        if self._leader() == NOBODY:
            self._engine.node.campaign_soon()
        self._schedule_turn()

    def on_disconnect(self, node: NodeId) -> None:
        """The connection from `node` has closed. If it leads, its process has probably died."""
        if self._ready_loop is not None and node == self._leader():
            self._ready_loop.start_failover(node)

    def on_removed(self) -> None:
        """Stop `run`. The log may not show the removal, since peers send nothing to a removed member."""
        if self._ready_loop is not None and self._stop_reason is None:
            self._stop_reason = Removed(REMOVED)
            self._ready_loop.abort(self._stop_reason)

    def on_question(self, hello: pb.Hello) -> pb.Welcome:
        """Respond to a peer that asks for the members, or if a learner may be promoted."""
        return bootstrap.respond(hello, self._engine, self._identity)

    async def on_hash_question(self, hello: pb.Hello) -> pb.Welcome:
        """Respond to a peer that compares hashes with the hash of this member's data."""
        if self.hasher is None:
            return pb.Welcome(refused="the member is not running yet")
        try:
            digest = await self.hasher(hello.ask_hash)
        except Exception as reason:  # the peer gets a refusal; it cannot mend this member's data
            return pb.Welcome(refused=str(reason) or type(reason).__name__)
        return pb.Welcome(cluster_id=self.cluster_id, hash=digest)

    async def on_snapshot(self, header: m.InstallSnapshot, chunks: AsyncIterator[bytes]) -> None:
        """Store a leader's snapshot. Raft hears of it only when the file is complete. Raises OSError."""
        engine = self._running_engine
        full_disk = self._full_disk
        if full_disk is not None and full_disk.blocks_snapshot:
            raise OSError(f"an earlier snapshot waits for space: {full_disk.reason}")
        writer = await asyncio.to_thread(engine.snapshots.writer, header.snapshot)
        try:
            async for chunk in chunks:
                await asyncio.to_thread(writer.write, chunk)
        except BaseException:
            writer.abort()
            raise
        await asyncio.to_thread(writer.commit)
        if self._ready_loop is not None:
            await self._ready_loop.install_snapshot(header)

    # -- calls from the etcd server --------------------------------------------------------------------------

    def status(self) -> ConsensusStatus:
        """The state of this member now."""
        engine = self._engine
        if engine is None:
            return ConsensusStatus(self.cluster_id, self.member_id, 0, 0, 0, 0, 0, Role.FOLLOWER.value, {})
        raft = engine.node.raft
        own = engine.membership.members.get(self.member_id)
        return ConsensusStatus(
            cluster_id=self.cluster_id,
            member_id=self.member_id,
            leader_id=raft.leader,
            term=raft.term,
            commit_index=raft.log.committed,
            applied_index=self._state_machine.applied_index,
            last_index=raft.log.last,
            role=raft.role.value,
            members=engine.membership.members,
            is_learner=own is not None and own.is_learner,
            disk_full=self._full_disk is not None,
        )

    def rest(self, resting: bool) -> None:
        """Set if this member is without clients. Then its leader may defer messages (raft/deferral.py)."""
        if self._engine is not None:
            self._engine.node.set_resting(resting)

    def reachable(self) -> frozenset[int]:
        """Ids of the members that this one is connected to, and its own."""
        return self._transport.connected() | {self.member_id}

    def on_change(self, listener: Callable[[ConsensusStatus], None]) -> None:
        """Call `listener` whenever term, leader, role or membership changes."""
        self._listeners.append(listener)

    async def peer_hashes(self, revision: int) -> dict[int, pb.Hash]:
        """Hashes of the other members' data up to `revision`. A member that is down or behind is left out."""
        members = self._running_engine.membership.members.values()
        return await peer_hashes(self._identity, members, revision, self.config.peer_client_tls)

    async def wait_leader(self, timeout: float | None = None) -> int:
        """Wait until a leader is known; return its id. Raises NoLeader, Stopped."""
        loop = asyncio.get_running_loop()
        deadline = None if timeout is None else loop.time() + timeout
        while self._leader() == NOBODY:
            try:
                await self._wait_change(deadline)
            except DeadlineExceeded:
                raise NoLeader("etcdserver: no leader") from None
        return self._leader()

    async def propose(self, data: bytes, settled: Callable[[], bool], *, timeout: float = 5.0) -> None:
        """Propose `data`; a follower forwards it to the leader. Waits while there is no leader.

        When this returns, the entry is on its way, not committed: the state machine gets it in `apply`. If it
        is lost with a leader, it is proposed again, until `settled` returns True: its outcome is known, or
        nobody waits for it any more. Raises NoLeader, ProposalDropped, TooLarge, DiskFull, Stopped.
        """
        if self._full_disk is not None:
            raise DiskFull(self._full_disk.reason)
        if len(data) > self.config.max_request_bytes:
            raise TooLarge(f"request of {len(data)} bytes is over {self.config.max_request_bytes}")
        if self._leader() == NOBODY:
            await self.wait_leader(timeout)
        self._running_engine.propose(data, settled)
        traceparent = tracing.current()
        if traceparent and self._ready_loop is not None:
            self._ready_loop.disk_writer.trace(data, traceparent)
        self._schedule_turn()

    async def read_index(self, *, timeout: float = 5.0) -> int:
        """The index that must be applied before a read counts as linearizable.

        The caller then waits for that index with `wait_applied`. Callers share rounds: one is in flight, and
        all later callers wait for the next. Raises NoLeader, DeadlineExceeded, DiskFull, Stopped.
        """
        self._raise_if_stopped()
        full_disk = self._full_disk
        if full_disk is not None and full_disk.blocks_snapshot:
            raise DiskFull(full_disk.reason)
        future: asyncio.Future[int] = self._read_deadlines.loop.create_future()
        self._reads.add(future)
        self._schedule_turn()
        self._read_deadlines.add(future, timeout)
        try:
            return await future
        except TimeoutError:
            if self._leader() == NOBODY:
                raise NoLeader("etcdserver: no leader") from None
            raise DeadlineExceeded("etcdserver: request timed out") from None
        finally:
            self._read_deadlines.remove(future)

    def read_at_once(self) -> bool:
        """True if this member can serve a linearizable read now, without asking another one."""
        if self._engine is None or self._stop_reason is not None:
            return False
        index = self._engine.node.lease_read_index()
        return index is not None and self._state_machine.applied_index >= index

    async def wait_applied(self, index: int, *, timeout: float = 5.0) -> None:
        """Wait until the state machine has applied `index`. Raises DeadlineExceeded, Stopped."""
        if self._state_machine.applied_index >= index:
            return
        self._raise_if_stopped()
        await self._waiters.index(index, timeout)

    async def transfer_leadership(self, member: int, *, timeout: float = 5.0) -> None:
        """Hand leadership to `member` (thesis 3.10). Returns when it leads.

        Raises BadChange if `member` is no voter, NoLeader, DeadlineExceeded, Stopped.
        """
        deadline = asyncio.get_running_loop().time() + timeout
        await self.wait_leader(timeout)
        engine = self._running_engine
        if member not in engine.membership.conf_state().voters:
            raise BadChange("etcdserver: bad leader transferee")
        engine.node.transfer_leader(NodeId(member))
        self._schedule_turn()
        while self._leader() != member:
            await self._wait_change(deadline)

    async def propose_conf_change(
        self, change: MemberChange, *, timeout: float = 5.0
    ) -> Mapping[int, Member]:
        """Make one membership change. Returns the members once it is applied here.

        It is proposed again while another change is in progress. Raises BadChange, NoLeader, DeadlineExceeded
        (the change may still happen), Stopped.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        await self.wait_leader(timeout)
        # Check the change against the current members, not against older ones.
        current_index = await self.read_index(timeout=timeout)
        await self.wait_applied(current_index, timeout=timeout)
        self._running_engine.membership.check(change)
        if change.kind is ChangeKind.PROMOTE:
            # A voter that is far behind would hold up every commit that needs it (thesis 4.2.1).
            await bootstrap.check_ready(self._running_engine, change.member.id, self.config)
        while not self._running_engine.membership.shows(change):
            with contextlib.suppress(ProposalRefused):
                self._running_engine.propose_change(change)
                self._schedule_turn()
            with contextlib.suppress(DeadlineExceeded):
                await self._wait_change(min(deadline, loop.time() + _CHANGE_RETRY_SECONDS))
            if loop.time() >= deadline:
                raise DeadlineExceeded("the membership change was not applied in time")
        membership = self._running_engine.membership
        await self._wait_saved(membership, deadline)
        return membership.members

    async def _wait_saved(self, membership: Membership, deadline: float) -> None:
        """After the response, the operator may destroy a removed member. No restart may need it then."""
        with contextlib.suppress(Removed):  # this is a peer's confirmation
            while self._saving_change or self._last_voter_must_confirm(membership):
                await self._wait_change(deadline)

    # -- waiting ---------------------------------------------------------------------------------------------

    def _leader(self) -> NodeId:
        """The leader as far as this member knows, or NOBODY."""
        return self._engine.node.raft.leader if self._engine is not None else NOBODY

    async def _wait_change(self, deadline: float | None) -> None:
        """Wait for a change of leader, term, role or membership. Raises DeadlineExceeded at `deadline`."""
        self._raise_if_stopped()
        await self._waiters.change(deadline)
