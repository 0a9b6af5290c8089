"""Damaged files of every layer are refused by name, or their content is read correctly."""

from __future__ import annotations

import random
import subprocess
import sys
from pathlib import Path

import pytest

from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.raft.types import Entry, EntryKind, HardState, Index, NodeId, SnapshotMeta, Term
from etcdlite.wal.codec import Metadata
from etcdlite.wal.log import Wal
from etcdlite.wal.memory import MemoryDisk
from etcdlite.wal.records import WalCorrupt
from etcdlite.wal.replay import Recovered
from etcdlite.wal.snapshots import SnapshotStore
from tests.etcdlite.fuzz.damage import damaged
from tests.etcdlite.fuzz.database import everything, make, open_machine

pytestmark = pytest.mark.medium

ROOT = Path(__file__).parents[3]
OWNER, FOLDER = Metadata(11, 22), "member/wal"


def log_of(entries: list[Entry]) -> MemoryDisk:
    disk = MemoryDisk()
    disk.make_folder(FOLDER)
    Wal.create(disk, FOLDER, OWNER, first=Recovered(OWNER), segment_bytes=700)
    wal, _ = Wal.open(disk, FOLDER, segment_bytes=700)
    for entry in entries:
        wal.append([entry], HardState(entry.term, NodeId(5), Index(entry.index - 1)), None)
    wal.close()
    return disk


def test_a_damaged_log_is_refused_or_a_prefix() -> None:
    written = [Entry(Term(1 + i // 9), Index(i), EntryKind.NORMAL, b"data %d" % i * 9) for i in range(1, 40)]
    refused = 0
    for seed in range(1500):
        chance = random.Random(seed)
        disk = log_of(written)
        path = f"{FOLDER}/{chance.choice(disk.list(FOLDER))}"
        disk.put(path, damaged(disk.read(path), chance))
        try:
            _, recovered = Wal.open(disk, FOLDER, segment_bytes=700)
        except WalCorrupt:
            refused += 1
        else:
            assert recovered.entries == written[: len(recovered.entries)], seed
            assert recovered.metadata == OWNER
    assert refused > 500


def test_a_damaged_snapshot_file_is_refused() -> None:
    meta = SnapshotMeta(Index(7), Term(3), context=b"members")
    disk = MemoryDisk()
    store = SnapshotStore(disk, "snap")
    writer = store.writer(meta)
    for number in range(20):
        writer.write(b"chunk %d " % number * 50)
    writer.commit()
    path = f"snap/{disk.list('snap')[0]}"
    good = disk.read(path)
    for seed in range(1500):
        bad = damaged(good, random.Random(seed))
        if bad != good:
            disk.put(path, bad)
            with pytest.raises(WalCorrupt):
                store.verify(meta.index, meta.term)


@pytest.mark.slow
def test_a_damaged_snapshot_leaves_the_old_state(tmp_path: Path) -> None:
    make(tmp_path / "source")
    source = open_machine(tmp_path / "source")
    _, chunks = source.backend.snapshot()
    good = b"".join(chunks)
    source.backend.close()
    target = open_machine(tmp_path / "target")
    before = everything(target)
    for seed in range(300):
        bad = damaged(good, random.Random(seed))
        if bad == good:
            continue
        pieces = [bad[at : at + 1000] for at in range(0, len(bad), 1000)]
        with pytest.raises(DatabaseDamaged):
            target.prepare_snapshot(500, 1, iter(pieces))()
        assert everything(target) == before
    target.backend.close()


@pytest.mark.slow
def test_a_damaged_database_is_refused_or_the_truth(tmp_path: Path) -> None:
    argv = [sys.executable, "-m", "tests.etcdlite.fuzz.database", str(tmp_path), "1", "300"]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, timeout=110, check=False)
    outcomes = dict(line.rsplit(": ", 1) for line in done.stdout.splitlines())
    assert int(outcomes["refused by name"]) > 50, done.stdout + done.stderr
    # LMDB itself aborts on a few damaged pages that look intact: see "known limitations" in DESIGN.md.
    stopped = {"signal 6", "signal 7", "signal 11"}
    assert set(outcomes) <= {"refused by name", "the truth"} | stopped, done.stdout + done.stderr
    assert sum(int(outcomes.get(one, 0)) for one in stopped) < 15
