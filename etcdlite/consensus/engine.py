"""One member without an event loop: it joins Raft with the log on disk, the membership and the state machine.

A write passes through here four times:

    propose          queues it
    advance          gives it to Raft; out come appends for the peers, and a job for the disk
    complete_job     tells Raft that this member's disk has it
    advance          applies it, once the replies of a majority have committed it

Nothing here waits or starts a thread. So `readyloop` and the tests' simulation drive the very same code.

Invariants:

* At most one disk job exists at a time, so the log's files need no lock.
* Committed entries are applied in order, each once. A membership change takes effect when it is applied.
* The log is never compacted beyond what the state machine has on disk.
* One `advance` takes one step of applying (`etcdlite/steps.py`). So no entry keeps Raft waiting for long.

Upstream: the handling of `Ready` in etcdserver/raft.go, and `applyAll` in etcdserver/server.go.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from etcdlite import defaults
from etcdlite.consensus import recovery, wire
from etcdlite.consensus.membership import ChangeKind, MemberChange, Membership
from etcdlite.consensus.proposals import Proposal, Proposals
from etcdlite.consensus.statemachine import Entry as CommittedEntry
from etcdlite.consensus.statemachine import SnapshotSource, StateMachine
from etcdlite.raft import messages as m
from etcdlite.raft.events import Event
from etcdlite.raft.node import ProposalRefused, RawNode, Write
from etcdlite.raft.state import RaftConfig, ReadState
from etcdlite.raft.types import NOBODY, Entry, EntryKind, Index, NodeId, SnapshotMeta, Term
from etcdlite.steps import Steps, take_step, without_pauses
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import Disk
from etcdlite.wal.log import Wal
from etcdlite.wal.replay import Recovered
from etcdlite.wal.snapshots import SnapshotStore

WAL_FOLDER = "member/wal"
SNAPSHOT_FOLDER = "member/snap"
_MOST_COMPACTED = 100_000  # entries at once, since it takes time to free them

Send = Callable[[list[m.Message]], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineConfig:
    """The settings of an engine."""

    metadata: Metadata  # the ids of cluster and member
    raft: RaftConfig
    bootstrap: Membership | None  # the founders of a new cluster; None for a member that joins
    wal_folder: str = WAL_FOLDER
    snapshot_count: int = defaults.SNAPSHOT_COUNT  # entries between two compactions
    catch_up_entries: int = defaults.CATCH_UP_ENTRIES  # stay, so that a slow follower needs no snapshot
    log_bytes: int = 32 << 20  # limit of the log in memory; a larger one is compacted early, to half of this
    least_log_bytes: int = 4 << 20  # above this, the limit is also the size of the state
    snapshot_log_bytes: int = 256 << 20  # the same while a follower needs the entries after its snapshot
    segment_bytes: int = defaults.SEGMENT_BYTES
    force_new: bool = False  # `--force-new-cluster`: be the only member, whatever the log says
    check_members: Callable[[Membership], None] = lambda membership: None  # of the log; it may refuse a start


@dataclass(slots=True)
class DiskJob:
    """Work for the disk: a write of Raft, a compaction, or work on a snapshot. It may run on any thread."""

    wal: Wal
    write: Write | None
    marker: SnapshotMeta | None  # a compaction: the state machine has everything up to here on disk
    then: Callable[[], None] | None = None  # work on a received snapshot, after the log is written
    is_logged: bool = False

    def run(self) -> None:
        """Write and sync. A second call repeats nothing that has succeeded.

        Raises OutOfSpace: run it again later. After any other OSError the member must stop.
        """
        if not self.is_logged:
            self._write_log()
            self.is_logged = True
        if self.then is not None:
            self.then()
            self.then = None

    def _write_log(self) -> None:
        # Old files are deleted only after the marker that replaces them is synced.
        if self.write is not None:
            self.wal.append(self.write.entries, self.write.hard_state, self.write.snapshot)
            if self.write.snapshot is not None:
                self.wal.purge()
        if self.marker is not None:
            self.wal.append((), None, self.marker)
            self.wal.purge()


@dataclass(slots=True)
class Effects:
    """What `advance` leaves to its caller."""

    messages: list[m.Message]  # to send
    job: DiskJob | None  # to run, and then to pass to `complete_job`
    reads: list[ReadState]  # to serve
    events: list[Event]  # to log
    has_more: bool = False  # entries wait to be applied: call `advance` again soon


class Engine:
    """One member. Ticks, messages and reads go straight to its `node`. It is not thread-safe."""

    def __init__(self, config: EngineConfig, disk: Disk, state_machine: StateMachine) -> None:
        """Open the log, or create it if there is none.

        Raises WalCorrupt, ConfigurationError, and OutOfSpace if that needs space on a full disk.
        """
        self.config = config
        self.state_machine = state_machine
        self.snapshots = SnapshotStore(disk, SNAPSHOT_FOLDER)
        self.wal, recovered = self._open_log(disk)
        self.on_membership: Callable[[Membership], None] = lambda membership: None

        history = recovery.membership_history(recovered)
        applied = state_machine.applied_index
        # A snapshot has to name the members at its own index, so older memberships are kept.
        self._membership_history = [(start, membership) for start, membership in history if start <= applied]
        self.membership = self._membership_at(applied)
        # At the end of the log that was read. It names the peers to contact before anything is applied.
        _, self.membership_in_log = history[-1]

        self.node = self._start_raft(recovered)
        self._pass_membership_to_raft()
        self._proposals = Proposals()
        self._committed: list[Entry] = []  # they wait for those in `_applying`
        self._applying: Steps[None] | None = None
        self._switch_to_snapshot: Callable[[], None] | None = None  # the result of the disk job
        self._installed_snapshot: Index | None = None  # until its file is deleted
        self._applied_term = 0  # of the last entry that was applied since the start
        self._disk_job: DiskJob | None = None  # handed out, and not completed yet
        self._compacted_index = recovered.snapshot.index
        self._durable_index_at_last_plan = 0

    def _open_log(self, disk: Disk) -> tuple[Wal, Recovered]:
        """Read the log, and make the state machine fit it (see `recovery`)."""
        config = self.config
        if not Wal.exists(disk, config.wal_folder):
            first = recovery.first_log(config.metadata, config.bootstrap)
            Wal.create(
                disk, config.wal_folder, config.metadata, first=first, segment_bytes=config.segment_bytes
            )
        wal, recovered = Wal.open(
            disk, config.wal_folder, segment_bytes=config.segment_bytes, check=self._check_log
        )
        try:
            if config.force_new:
                recovery.force_new_cluster(wal, recovered, config.raft.id)
            recovery.recover_state_machine(self.state_machine, self.snapshots, recovered)
        except BaseException:
            wal.close()
            raise
        return wal, recovered

    def _check_log(self, recovered: Recovered) -> None:
        """Find every reason to refuse the start, while the files are still as they were."""
        config = self.config
        recovery.check_owner(recovered, config.metadata)
        recovery.check_state_machine(self.state_machine, self.snapshots, recovered)
        _, membership = recovery.membership_history(recovered)[-1]
        config.check_members(membership)

    def _start_raft(self, recovered: Recovered) -> RawNode:
        """Create the Raft core. It hands out the committed entries again that the state machine has lost."""
        _drop_encodings(recovered.entries)
        node = RawNode(
            self.config.raft,
            hard_state=recovered.hard_state,
            snapshot=recovered.snapshot,
            entries=recovered.entries,
            conf=self.membership.conf_state(),
            applied=Index(self.state_machine.applied_index),
        )
        is_alone = set(self.membership_in_log.members) == {self.config.raft.id}
        if is_alone and not self.membership_in_log.removed:
            node.forget_promise()  # there never was another leader that could rely on one
        return node

    def close(self) -> None:
        """Close the log. The last disk job must have finished."""
        self.wal.close()

    # -- proposing -------------------------------------------------------------------------------------------

    def propose(self, data: bytes, settled: Callable[[], bool]) -> None:
        """Queue `data` for the log. It stays queued while there is no leader.

        A proposal that was lost with a leader is made again, until `settled` returns True: its outcome is
        known, or nobody waits for it any more. Raises ProposalDropped when too many bytes wait already.
        """
        self._proposals.add(Proposal(data, settled))

    def requeue_unsent(self, message: m.Proposal) -> None:
        """Queue the proposals of `message` again, since it could not be sent to the leader."""
        self._proposals.requeue_unsent(message.data)

    def propose_change(self, change: MemberChange) -> None:
        """Propose a membership change, once. Raises BadChange, ProposalRefused."""
        self.membership.check(change)
        # A new name or URL changes no majority, so it need not wait for other changes.
        kind = EntryKind.ATTRIBUTES if change.kind is ChangeKind.UPDATE else EntryKind.CONF_CHANGE
        self.node.propose([wire.encode_change(change)], kind)

    def _pass_proposals_to_raft(self) -> None:
        """Make the waiting proposals, if there is a leader that takes them."""
        raft = self.node.raft
        while self._proposals.waiting and raft.leader != NOBODY:
            payloads = [proposal.data for proposal in self._proposals.take_batch(raft.term)]
            if not payloads:
                return  # all their clients have given up
            try:
                self.node.propose(payloads)
            except ProposalRefused:
                self._proposals.requeue_unsent(payloads)  # the next `advance` tries again
                return

    # -- driving Raft ----------------------------------------------------------------------------------------

    def advance(self, send: Send | None = None) -> Effects:
        """Do what the inputs so far allow. Call it after inputs, and after `complete_job`.

        With `send`, messages are not returned but leave at once. So the peers work while this member applies.
        """
        effects = Effects([], None, [], [])
        if send is None:
            send = effects.messages.extend
        if self._installed_snapshot is not None:
            delete_file = partial(self.snapshots.purge, self._installed_snapshot)
            self._installed_snapshot = None
            self._disk_job = DiskJob(self.wal, write=None, marker=None, then=delete_file)
            effects.job = self._disk_job
        self._drive_raft(effects, send)
        if self._applying or self._committed:
            self._apply_some()
            # An entry that was just applied may show that proposals were lost with an earlier leader.
            self._proposals.requeue_lost(self._applied_term)
            self._drive_raft(effects, send)
            effects.has_more = bool(self._applying or self._committed)
        # Clients wait for writes, so a compaction gets the disk only when it is idle.
        if self._disk_job is None:
            marker = self._plan_compaction()
            if marker is not None:
                self._disk_job = DiskJob(self.wal, write=None, marker=marker)
                effects.job = self._disk_job
        return effects

    def _drive_raft(self, effects: Effects, send: Send) -> None:
        if self._proposals.waiting:
            self._pass_proposals_to_raft()
        while self.node.has_ready(may_write=self._disk_job is None):
            self._handle_ready(effects, send)

    def _handle_ready(self, effects: Effects, send: Send) -> None:
        """Take one `Ready` from Raft. Send now, keep the committed entries, and add the rest to `effects`."""
        ready = self.node.ready(may_write=self._disk_job is None)
        if ready.messages:
            send(ready.messages)
        effects.reads += ready.reads
        effects.events += ready.events
        if ready.write is not None:
            self._disk_job = DiskJob(self.wal, ready.write, marker=None)
            effects.job = self._disk_job
            if ready.write.snapshot is not None:
                self._disk_job.then = partial(self._prepare_snapshot, ready.write.snapshot)
        self._committed += ready.committed

    def complete_job(self, job: DiskJob) -> None:
        """Take the steps that had to wait until `job` was on disk."""
        assert job is self._disk_job, "jobs complete in order"
        if job.marker is not None:
            self._compact_memory(job.marker.index)
        if job.write is not None:
            if job.write.snapshot is not None:
                self._install_leaders_snapshot(job.write.snapshot)
            _drop_encodings(job.write.entries)
            self.node.report_persisted(job.write)
        self._disk_job = None

    # -- applying --------------------------------------------------------------------------------------------

    def _apply_some(self) -> None:
        if self._applying is None:
            self._applying = self._apply_entries(self._committed)
            self._committed = []
        if not take_step(self._applying):
            self._applying = None

    def _apply_entries(self, entries: Sequence[Entry]) -> Steps[None]:
        """Apply committed entries: changes of members here, and all others in the state machine.

        In any pause, Raft may take a leader's snapshot. That includes these entries, and has newer members.
        """
        log = self.node.raft.log
        for_state_machine: list[CommittedEntry] = []
        for entry in entries:
            data = entry.data
            if entry.kind is not EntryKind.NORMAL:
                yield from self.state_machine.apply(for_state_machine)
                for_state_machine = []
                if entry.index <= log.base:
                    return
                self._apply_membership_change(entry)
                data = b""  # the state machine only has to count the index as applied
            for_state_machine.append(CommittedEntry(entry.index, entry.term, data))
        yield from self.state_machine.apply(for_state_machine)
        last_entry = entries[-1]
        if last_entry.index > log.base:
            self.node.report_applied(last_entry.index)
            self._applied_term = last_entry.term

    def _apply_membership_change(self, entry: Entry) -> None:
        """Add, remove, promote or update a member, if the change is still valid."""
        changed = recovery.membership_after(self.membership, entry)
        if changed is None:
            return
        changes_voters = entry.kind is EntryKind.CONF_CHANGE
        if changes_voters:
            self.node.save_commit(entry.index)  # first, since the listener asks about it
        self._set_membership(entry.index, changed)
        if changes_voters:
            self._pass_membership_to_raft()

    def _set_membership(self, index: int, membership: Membership) -> None:
        """Record the membership that begins at `index`, and tell the listener, which connects the peers."""
        self.membership = membership
        self._membership_history.append((index, membership))
        self.on_membership(membership)

    def _pass_membership_to_raft(self) -> None:
        """Tell Raft whose votes count. It needs only the ids."""
        removed = self.config.raft.id in self.membership.removed
        self.node.apply_conf(self.membership.conf_state(), removed=removed)

    def _membership_at(self, index: int) -> Membership:
        """The members just after the entry at `index` was applied."""
        for start, membership in reversed(self._membership_history):
            if start <= index:
                return membership
        raise LookupError(f"entry {index} is compacted")

    # -- compaction and snapshots (§7) -----------------------------------------------------------------------

    def snapshot_meta(self, index: int, term: int) -> SnapshotMeta:
        """What stays of the entries up to `index` besides the state: the last term, and the members."""
        membership = self._membership_at(index)
        encoded_membership = wire.encode_membership(membership)
        return SnapshotMeta(Index(index), Term(term), membership.conf_state(), encoded_membership)

    def open_snapshot(self, follower: NodeId) -> tuple[SnapshotMeta, SnapshotSource]:
        """The state to send to a follower. The log keeps the entries after it until that one has them."""
        source = self.state_machine.snapshot_reader()
        # The reader's state need not be at the index that Raft named, so describe what is really sent.
        self.node.report_snapshot_index(follower, Index(source.index))
        return self.snapshot_meta(source.index, source.term), source

    def _plan_compaction(self) -> SnapshotMeta | None:
        """The marker up to which the log should be compacted now, or None.

        No copy of the state is made for it: the state machine's own database is the snapshot.
        """
        config = self.config
        log = self.node.raft.log
        too_long = log.applied - self._compacted_index >= config.snapshot_count + config.catch_up_entries
        # Entries that are larger than the state would not help a follower more than a snapshot does.
        limit = min(config.log_bytes, max(config.least_log_bytes, self.state_machine.size))
        too_large = log.bytes > limit
        if not too_long and not too_large:
            return None
        durable_index = self.state_machine.durable_index
        if too_large and durable_index == self._durable_index_at_last_plan:
            return None  # the search below walks the log, so it runs only once for each durable index
        self._durable_index_at_last_plan = durable_index

        wanted_index = Index(max(log.applied - config.catch_up_entries, log.base))
        if too_large:
            wanted_index = log.compaction_index_to_fit(wanted_index, limit // 2)
        # A crash takes the state machine back to its durable index. It then needs all later entries again.
        index = Index(min(wanted_index, log.applied, durable_index, log.base + _MOST_COMPACTED))
        term = log.term(index)
        if index <= self._compacted_index or term is None:
            return None
        # A follower that finds a gap after its snapshot needs another one, and so on while clients write.
        if log.bytes <= config.snapshot_log_bytes and self.node.is_needed_after_snapshot(index):
            return None
        return self.snapshot_meta(index, term)

    def _compact_memory(self, index: Index) -> None:
        """Forget the entries and memberships that the marker at `index` has replaced on disk."""
        self._compacted_index = index
        self.node.compact_log(index)
        later = [(start, membership) for start, membership in self._membership_history if start > index]
        self._membership_history = [(index, self._membership_at(index)), *later]

    @property
    def is_installing(self) -> bool:
        """True from when Raft takes a leader's snapshot until the state machine has it."""
        return self.state_machine.applied_index < self.node.raft.log.base

    def _prepare_snapshot(self, snapshot: SnapshotMeta) -> None:
        """The long part of an installation. It is part of the disk job, so Raft goes on meanwhile."""
        self._switch_to_snapshot = recovery.prepare_snapshot(self.state_machine, self.snapshots, snapshot)

    def _install_leaders_snapshot(self, snapshot: SnapshotMeta) -> None:
        """Replace state and membership by a received snapshot, whose marker the log has already."""
        assert self._switch_to_snapshot is not None
        if self._applying is not None:
            without_pauses(self._applying)  # no entry may be half applied; most ended during the disk job
            self._applying = None
        self._committed = []
        self._switch_to_snapshot()
        self._switch_to_snapshot = None
        self._proposals.forget_in_flight()
        self._installed_snapshot = snapshot.index
        self._compacted_index = snapshot.index
        self._membership_history.clear()
        self._set_membership(snapshot.index, wire.decode_membership(snapshot.context))


def _drop_encodings(entries: list[Entry]) -> None:
    """Free the cached bytes of entries that are on disk. Only a follower that is behind needs them again."""
    for entry in entries:
        entry.encoded = None
