"""The loop that gives a member's `Engine` a real clock, network and disk.

It works in *turns*. A turn feeds the engine all inputs that have arrived, sends the resulting messages,
starts the next write, and wakes the callers whose wait is over. A client's request only asks for a turn. The
busier a member is, the more requests share one turn, one message to each peer and one fsync.

Invariants:

* A turn is a plain callback that never awaits. So no other code sees the engine in the middle of one.
* Only the event loop's thread uses the engine. Another thread runs nothing but `DiskJob.run`.
* No turn follows an error. The engine's state is unknown then, and a stopped member breaks no promise.

Upstream: `raftNode.start` in etcdserver/raft.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
import random
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from componentbase import linux
from componentbase.tasks import spawn
from etcdlite.consensus import failover, raftlog
from etcdlite.consensus.diskwriter import DiskWriter
from etcdlite.consensus.engine import DiskJob, Engine
from etcdlite.consensus.readindex import PendingReads
from etcdlite.consensus.timers import STALL, Ticker, Timer
from etcdlite.consensus.transport import TcpTransport
from etcdlite.raft import messages as m
from etcdlite.raft.types import NOBODY, EntryKind, NodeId, Role
from etcdlite.wal.log import OutOfSpace

FULL_DISK_RETRY_SECONDS = 1.0

log = logging.getLogger(__name__)


class LoopState(enum.Enum):
    """Whether a turn will come."""

    IDLE = enum.auto()  # the next input or tick causes one
    TURN_SCHEDULED = enum.auto()  # further inputs join it
    STOPPED = enum.auto()  # by an error or the shutdown, and for good


class FullDisk(NamedTuple):
    """A disk job waits for space. Meanwhile the member refuses writes."""

    reason: str
    blocks_snapshot: bool  # the state cannot catch up with the leader, so linearizable reads are refused too


class ReadyLoop:
    """Runs the turns of one member, from its construction until `stop`."""

    def __init__(
        self,
        engine: Engine,
        *,
        transport: TcpTransport,
        disk_writer: DiskWriter,
        reads: PendingReads,
        tasks: asyncio.TaskGroup,
        tick_seconds: float,
        after_turn: Callable[[Engine], None],
    ) -> None:
        """`tasks` owns the loop's slow work, and gets the error that stops it."""
        self._engine = engine
        self._node = engine.node
        self._transport = transport
        self.disk_writer = disk_writer
        self._reads = reads
        self.tasks = tasks
        self._tick_seconds = tick_seconds
        self._after_turn = after_turn

        self._state = LoopState.IDLE
        self.full_disk: FullDisk | None = None
        # The inputs of the next turn. Proposals wait in the engine, and reads in `reads`.
        self._inbox: list[m.Message] = []
        self._tick_due = False

        self._event_loop = asyncio.get_running_loop()
        self._ticker = Ticker(self._event_loop, tick_seconds, self._on_tick)
        self._stall_timer = Timer(self._event_loop, self._on_stall)

    def stop(self) -> None:
        """Run no more turns."""
        self._state = LoopState.STOPPED
        self._ticker.stop()
        self._stall_timer.stop()

    def abort(self, reason: Exception) -> None:
        """Stop the member with an error. A task raises it, because asyncio only logs that of a callback."""

        async def fail() -> None:
            raise reason

        self.stop()
        spawn(self.tasks, fail(), "failure")

    # -- inputs ----------------------------------------------------------------------------------------------

    def schedule_turn(self) -> None:
        """Run a turn after the callbacks that are due now. Those may bring more inputs for it."""
        if self._state is LoopState.IDLE:
            self._state = LoopState.TURN_SCHEDULED
            self._event_loop.call_soon(self._run_turn)

    def receive(self, messages: list[m.Message]) -> None:
        """Act on a peer's messages. The peer has batched them already, so they wait for no others."""
        self._inbox += messages
        self._run_turn_unless_scheduled()

    def _run_turn_unless_scheduled(self) -> None:
        if self._state is LoopState.IDLE:
            self._run_turn()

    async def install_snapshot(self, header: m.InstallSnapshot) -> None:
        """Give Raft a snapshot whose file is complete. Wait until it is installed, ignored, or out of space.

        The leader waits for this. Otherwise it would go on sending to a member that cannot acknowledge.
        """
        self.receive([header])
        await asyncio.sleep(0)  # its turn may be one that was scheduled before
        while self._engine.is_installing and self.full_disk is None:  # noqa: ASYNC110
            await asyncio.sleep(self._tick_seconds)

    def start_failover(self, lost_leader: NodeId) -> None:
        """Try to replace a leader whose connection has closed, without waiting for the election timeout."""
        campaigns = failover.campaign_in_order(
            self._node, lost_leader, self._tick_seconds, self.schedule_turn
        )
        if spawn(self.tasks, campaigns, "failover"):
            # Put off the next tick, which could start a campaign at the same time as another member's.
            self._ticker.restart(2 + random.random())

    def _on_tick(self) -> None:
        """Let Raft's time pass."""
        self._tick_due = True
        self._run_turn()

    def _on_stall(self) -> None:
        """The followers that were asked have not replied in time, so ask the others too."""
        self._node.send_deferred()
        self._run_turn()

    # -- a turn ----------------------------------------------------------------------------------------------

    def _run_turn(self) -> None:
        """Feed the engine, and carry out what it decides."""
        if self._state is LoopState.STOPPED:
            return
        self._state = LoopState.IDLE  # what arrives from now on needs another turn
        raft = self._node.raft
        try:
            self._feed_inputs()
            effects = self._engine.advance(self._send_messages)
            for event in effects.events:
                raftlog.log_event(raft.id, event)
            if effects.reads:
                self._reads.finish_round(effects.reads)
                if self._reads.has_queued():
                    self.schedule_turn()
            if effects.job is not None:
                self.disk_writer.start(effects.job, self._finish_disk_job, resting=raft.resting)
            if effects.has_more:
                self.schedule_turn()
            # A timer runs while a commit or a read depends on only some followers (raft/deferral.py).
            if self._node.may_stall():
                self._stall_timer.start(STALL)
            else:
                self._stall_timer.stop()
            self._after_turn(self._engine)
            if raft.leader == NOBODY:
                self._campaign_if_only_voter()
        except Exception as reason:
            self.abort(reason)

    def _feed_inputs(self) -> None:
        """Pass messages, time and reads to Raft. Messages are first: a heartbeat may prevent a timeout."""
        node = self._node
        messages = self._inbox
        self._inbox = []
        for message in messages:
            node.step(message)
            is_leaders_heartbeat = type(message) is m.HeartbeatRequest and message.sender == node.raft.leader
            if is_leaders_heartbeat and self._ticker.heard_leader():
                # This replaces the timer's tick, so that an idle follower wakes only once.
                self._tick_due = True
        if self._tick_due:
            self._tick_due = False
            node.tick()
            self._reads.tick()
        self._reads.maybe_start_round(node)

    def _campaign_if_only_voter(self) -> None:
        """Campaign at once if nobody else could lead.

        The log of a new cluster names its members, so the member knows this only after its first turn.
        """
        raft = self._node.raft
        voters = self._engine.membership.conf_state().voters
        if raft.role is Role.FOLLOWER and voters == {raft.id}:
            self._node.campaign()
            if self._node.raft.role is not Role.FOLLOWER:
                self.schedule_turn()

    # -- the network -----------------------------------------------------------------------------------------

    def _send_messages(self, messages: list[m.Message]) -> None:
        """Hand messages to the transport, which never waits. A snapshot takes long, and gets its own task."""
        small_messages = []
        for message in messages:
            if type(message) is m.InstallSnapshot:
                spawn(self.tasks, self._send_snapshot(message), f"snapshot to {message.to:x}")
            else:
                small_messages.append(message)
        unreachable_peers = self._transport.send(small_messages)
        if not unreachable_peers:
            return
        for peer in unreachable_peers:
            self._node.report_unreachable(peer)
        # Raft repeats its own messages, but not a forwarded proposal. This one has certainly not arrived.
        for message in small_messages:
            was_dropped = message.to in unreachable_peers
            if was_dropped and isinstance(message, m.Proposal) and message.kind is EntryKind.NORMAL:
                self._engine.requeue_unsent(message)

    async def _send_snapshot(self, message: m.InstallSnapshot) -> None:
        """Send the state to a follower, and tell Raft the outcome. After a failure, Raft asks again."""
        if self._node.raft.role is not Role.LEADER:
            return  # deposed before this task began
        snapshot, source = self._engine.open_snapshot(message.to)
        failure: Exception | None = None
        try:
            log.info("sending snapshot %d to member %x", snapshot.index, message.to)
            await self._transport.send_snapshot(replace(message, snapshot=snapshot), source.chunks)
        except Exception as reason:
            log.warning("snapshot to member %x failed: %s", message.to, str(reason) or type(reason).__name__)
            failure = reason
        finally:
            with contextlib.suppress(AttributeError):  # only a generator has something to release
                source.chunks.close()  # type: ignore[attr-defined]
        if isinstance(failure, ConnectionRefusedError):
            await asyncio.sleep(FULL_DISK_RETRY_SECONDS)  # the peer would refuse the next one too
        self._node.report_snapshot(message.to, ok=failure is None)
        self.schedule_turn()

    # -- the disk --------------------------------------------------------------------------------------------

    def _finish_disk_job(self, job: DiskJob, ensure_written: Callable[[], None]) -> None:
        """Tell the engine that a job is on disk. `ensure_written` raises the job's error, if there is one."""
        if self._state is LoopState.STOPPED:
            return
        try:
            ensure_written()
            self._engine.complete_job(job)
            self.full_disk = None
            if job.marker is not None:  # the log in memory has become shorter
                linux.release_free_memory()
        except OutOfSpace as reason:
            spawn(self.tasks, self._retry_on_full_disk(job, reason), "wait for space")
        except Exception as reason:
            self.abort(reason)  # after a failed fsync, nobody knows what the disk has
        self._run_turn_unless_scheduled()  # acknowledgements and commits have waited for this write

    async def _retry_on_full_disk(self, job: DiskJob, reason: OutOfSpace) -> None:
        """Hand leadership to a member that can write, and run the job again after a while."""
        # If the log has taken the job, the failure was in the step after it: installing the snapshot.
        self.full_disk = FullDisk(str(reason), blocks_snapshot=job.is_logged)
        problem = "a snapshot cannot be installed" if job.is_logged else "the log cannot grow"
        log.error("%s, trying again: %s", problem, reason)
        self._node.transfer_to_best_follower()
        self.schedule_turn()
        await asyncio.sleep(FULL_DISK_RETRY_SECONDS)
        self.disk_writer.start(job, self._finish_disk_job)
