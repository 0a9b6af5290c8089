"""No rule breaks in the simulation of the real core. Broken cores are found."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable

import pytest

from etcdlite.consensus.engine import Effects, Engine
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.proposals import Proposals
from etcdlite.raft import lease, node, quorum, reads, replication, state
from etcdlite.raft import messages as m
from etcdlite.raft.log import Log, LogInvariant
from etcdlite.raft.node import RawNode, Write
from etcdlite.raft.state import Raft, ReadState
from etcdlite.raft.types import Entry, HardState, Index, NodeId, Role, Term
from etcdlite.simulation.leases import LeaseScenario
from etcdlite.simulation.rules import Violation
from etcdlite.simulation.scenario import Scenario
from etcdlite.wal.memory import MemoryDisk, MemoryFile
from etcdlite.wal.records import WalCorrupt
from tests.etcdlite.simulation import lostwrite
from tests.etcdlite.simulation.__main__ import run as run_seed
from tests.support.needs import ROOT
from tests.support.seeds import seeds

pytestmark = pytest.mark.medium

BLOCK = 25


@pytest.mark.parametrize("block", seeds(12, quick=2))
def test_no_rule_breaks_under_faults(block: int) -> None:
    """Runs 300 seeds, and `make simulate` 10,000.

    The message of a failure names the seed, which reproduces it.
    """
    for seed in range(block * BLOCK, (block + 1) * BLOCK):
        try:
            outcome = Scenario(seed).run()
        except Exception as reason:
            raise AssertionError(
                f"seed {seed}: python -m tests.etcdlite.simulation --seeds 1 --start {seed}"
            ) from reason
        assert outcome.acknowledged and outcome.reads, f"seed {seed} proves nothing"


@pytest.mark.parametrize("seed", seeds(30, quick=10))
def test_leases_hold_under_early_elections(seed: int) -> None:
    outcome = LeaseScenario(seed).run()
    assert outcome.acknowledged and outcome.reads, "the seed proves nothing"


def test_a_seed_replays_exactly() -> None:
    assert Scenario(3).run() == Scenario(3).run()


# -- broken cores: each must be caught -----------------------------------------------------------------------


def half_is_a_majority(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(quorum, "size", lambda voters: max(1, len(voters) // 2))


def vote_is_not_written(patch: pytest.MonkeyPatch) -> None:
    def forgetful(raft: Raft) -> HardState:
        return HardState(raft.term, NodeId(0), raft.log.committed)

    patch.setattr(Raft, "hard_state", forgetful)


def acknowledged_before_the_disk(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(state, "IMMEDIATE", state.IMMEDIATE | {m.AppendReply})


def disk_does_not_sync(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MemoryFile, "sync", lambda self: None)


def the_page_cache_is_taken_for_the_disk(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MemoryDisk, "settle", lambda self, path: None)


def leader_counts_itself_too_early(patch: pytest.MonkeyPatch) -> None:
    def append(raft: Raft, kind: object, data: list[bytes]) -> None:
        original(raft, kind, data)  # type: ignore[arg-type]
        raft.progress[raft.id].maybe_raise_match(raft.log.last)
        replication.maybe_commit(raft)

    original = replication.append_entries
    patch.setattr(replication, "append_entries", append)


def reads_without_a_round(patch: pytest.MonkeyPatch) -> None:
    def request(raft: Raft, requester: NodeId, context: int) -> bool:
        if raft.role is Role.LEADER and requester == raft.id:
            raft.read_states.append(ReadState(context, raft.log.committed))
            return True
        return original(raft, requester, context)

    original = reads.request_read_index
    patch.setattr(reads, "request_read_index", request)


def promises_are_not_kept(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(lease, "bound", lambda raft: False)


def a_restart_forgets_promises(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(lease, "begin", lambda raft: None)


def leases_outlast_promises(patch: pytest.MonkeyPatch) -> None:
    def record(raft: Raft, node: NodeId, requested: int) -> None:
        original(raft, node, requested + raft.config.lease if requested else 0)

    original = lease.record
    patch.setattr(lease, "record", record)


def a_leader_hands_over_and_keeps_its_lease(patch: pytest.MonkeyPatch) -> None:
    never = property(lambda self: False, lambda self, value: None)
    patch.setattr(Raft, "lease_given_up", never, raising=False)


def logs_are_not_compared(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Log, prev_index: Index, prev_term: Term, entries: list[Entry]) -> Index | None:
        if prev_index > self.last:
            return None
        for position, entry in enumerate(entries):
            if self.term(entry.index) != entry.term:
                self.append(entries[position:])
                break
        return Index(prev_index + len(entries))

    patch.setattr(Log, "maybe_append", careless)


def anyone_may_lead(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Log, "is_up_to_date", lambda self, index, term: True)


def entries_are_not_written(patch: pytest.MonkeyPatch) -> None:
    original = RawNode._begin_write

    def without_entries(self: RawNode) -> Write | None:
        write = original(self)
        if write is not None and len(write.entries) > 1:
            self._write_in_progress = write = Write(write.entries[:-1], write.hard_state, write.snapshot)
            self.raft.log.stable_to(self.raft.log.last, self.raft.log.last_term)
        return write

    patch.setattr(node.RawNode, "_begin_write", without_entries)


def proposals_of_another_term_are_taken(patch: pytest.MonkeyPatch) -> None:
    def step(self: RawNode, message: m.Proposal) -> None:
        message.term = self.raft.term
        original(self, message)

    original = RawNode._step_proposal
    patch.setattr(RawNode, "_step_proposal", step)


def a_new_leader_is_taken_for_a_loss(patch: pytest.MonkeyPatch) -> None:
    def advance(self: Engine) -> Effects:
        self._proposals.requeue_lost(self.node.raft.term)
        return original(self)

    original = Engine.advance
    patch.setattr(Engine, "advance", advance)


def a_snapshot_is_taken_for_a_loss(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Proposals, "forget_in_flight", lambda self: None)


# Each with the seed to begin at and whether the nervous scenario finds it. Committing entries of older terms
# (Figure 3.7) takes a coincidence that random faults have not found; a dialogue in the core's tests plays it.
BROKEN = [
    (half_is_a_majority, 0, False),
    (vote_is_not_written, 0, True),
    (acknowledged_before_the_disk, 2, False),
    (disk_does_not_sync, 0, False),
    (the_page_cache_is_taken_for_the_disk, 0, False),
    (leader_counts_itself_too_early, 599, False),
    (reads_without_a_round, 61, False),
    (logs_are_not_compared, 100, False),
    (anyone_may_lead, 5, False),
    (entries_are_not_written, 0, False),
    (proposals_of_another_term_are_taken, 162, False),
    (a_new_leader_is_taken_for_a_loss, 0, False),
    (a_snapshot_is_taken_for_a_loss, 9, False),
]


BROKEN_LEASES = [
    promises_are_not_kept,
    a_restart_forgets_promises,
    leases_outlast_promises,
    a_leader_hands_over_and_keeps_its_lease,
]


@pytest.mark.slow
@pytest.mark.parametrize(("breakage", "start", "nervous"), BROKEN, ids=[case[0].__name__ for case in BROKEN])
def test_a_broken_core_is_caught(
    breakage: Callable[[pytest.MonkeyPatch], None], start: int, nervous: bool
) -> None:
    """Tests the simulation itself: it must find each of these bugs."""
    with pytest.MonkeyPatch.context() as patch:
        breakage(patch)
        for seed in range(start, start + 60):
            try:
                Scenario(seed, nervous=nervous).run()
            except (Violation, LogInvariant, WalCorrupt, ConfigurationError) as caught:
                if "calm" not in str(caught):  # a cluster that merely stops is not what is looked for
                    return
    pytest.fail("not caught")


@pytest.mark.parametrize("breakage", BROKEN_LEASES)
def test_a_broken_lease_is_caught(breakage: Callable[[pytest.MonkeyPatch], None]) -> None:
    """Each bug makes a leader respond with old data after the others have written without it."""
    with pytest.MonkeyPatch.context() as patch:
        breakage(patch)
        with pytest.raises(Violation, match="acknowledged was"):
            for seed in range(30):
                LeaseScenario(seed).run()


@pytest.mark.parametrize("seed", range(10))
def test_only_the_election_restriction_saves_a_write(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A lab prints these stories, so they must not depend on the seed."""
    assert list(lostwrite.tell(seed))[-2:] == ["member 2 has: p1 p2", "member 3 has: p1 p2"]
    anyone_may_lead(monkeypatch)
    assert list(lostwrite.tell(seed))[-2:] == ["member 2 has: p2", "member 3 has: p2"]


def test_a_failed_seed_shows_messages_and_members(monkeypatch: pytest.MonkeyPatch) -> None:
    half_is_a_majority(monkeypatch)
    report = next(result for result in map(run_seed, range(BLOCK)) if isinstance(result, str))
    history, _, traceback = report.partition("\n\n")
    assert "sender=" in history and ": leader in term " in history
    assert traceback.startswith("Traceback")


def test_the_command_of_make_simulate_and_of_the_lab_runs_its_seeds() -> None:
    command = [sys.executable, "-m", "tests.etcdlite.simulation", "--seeds", "2"]
    summary = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()[0]
    assert summary.startswith("2 seeds in ") and summary.endswith(", 0 violations")
