"""The log on disk, with the real disk and one in memory: restarts, segments, markers, damage, crashes."""

from __future__ import annotations

import contextlib
import errno
import random
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdlite.raft.types import Entry, EntryKind, HardState, Index, NodeId, SnapshotMeta, Term
from etcdlite.wal.codec import Metadata, encode_metadata
from etcdlite.wal.disk import Disk, PosixDisk, PosixFile
from etcdlite.wal.log import OutOfSpace, Wal
from etcdlite.wal.memory import Crash, MemoryDisk, MemoryFile
from etcdlite.wal.records import RecordKind, WalCorrupt, put_record, read_records
from etcdlite.wal.replay import Recovered

FOLDER = "member/wal"
OWNER = Metadata(11, 22)


def entry(index: int, term: int = 1, data: bytes = b"data") -> Entry:
    return Entry(Term(term), Index(index), EntryKind.NORMAL, data)


def marker(index: int, term: int = 1) -> SnapshotMeta:
    return SnapshotMeta(Index(index), Term(term), context=b"members")


def hard(term: int = 1, commit: int = 0) -> HardState:
    return HardState(Term(term), NodeId(5), Index(commit))


def make(disk: Disk, segment_bytes: int = 1 << 20, entries: list[Entry] | None = None) -> Wal:
    assert not Wal.exists(disk, FOLDER)
    first = Recovered(OWNER, entries=entries or [])
    Wal.create(disk, FOLDER, OWNER, first=first, segment_bytes=segment_bytes)
    return reopen(disk, segment_bytes)[0]


def reopen(disk: Disk, segment_bytes: int = 1 << 20) -> tuple[Wal, Recovered]:
    assert Wal.exists(disk, FOLDER)
    return Wal.open(disk, FOLDER, segment_bytes=segment_bytes)


def indexes(recovered: Recovered) -> list[int]:
    return [e.index for e in recovered.entries]


@pytest.fixture(params=["memory", "posix"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Disk:
    return MemoryDisk() if request.param == "memory" else PosixDisk(tmp_path / "data")


def test_everything_survives_a_restart(disk: Disk) -> None:
    wal = make(disk, entries=[entry(1)])
    wal.append([entry(2), entry(3, 2, b"\x00\xff")], hard(2, 1), None)
    wal.close()
    _, recovered = reopen(disk)
    assert recovered.metadata == OWNER
    assert recovered.hard_state == hard(2, 1)
    assert recovered.entries == [entry(1), entry(2), entry(3, 2, b"\x00\xff")]


def test_a_later_entry_replaces_everything_from_its_index_on(disk: Disk) -> None:
    wal = make(disk)
    wal.append([entry(1), entry(2), entry(3)], hard(), None)
    wal.append([entry(2, 2)], hard(2), None)
    wal.close()
    assert reopen(disk)[1].entries == [entry(1), entry(2, 2)]


def test_a_marker_in_the_log_drops_what_it_covers(disk: Disk) -> None:
    wal = make(disk)
    wal.append([entry(i) for i in range(1, 6)], hard(), None)
    wal.append([], None, marker(3))
    wal.close()
    recovered = reopen(disk)[1]
    assert (recovered.snapshot, indexes(recovered)) == (marker(3), [4, 5])


@pytest.mark.parametrize("at", [marker(9), marker(3, 2)], ids=["beyond the log", "another history"])
def test_a_marker_that_the_log_does_not_contain_replaces_it(disk: Disk, at: SnapshotMeta) -> None:
    wal = make(disk)
    wal.append([entry(i) for i in range(1, 6)], hard(), None)
    wal.append([entry(at.index + 1, 3)], hard(3), at)
    wal.close()
    recovered = reopen(disk)[1]
    assert (recovered.snapshot, recovered.entries) == (at, [entry(at.index + 1, 3)])


def test_segments_are_cut_and_purged(disk: Disk) -> None:
    wal = make(disk, segment_bytes=300)
    for i in range(1, 41):
        wal.append([entry(i)], hard(1, i - 1), None)
    before = len(disk.list(FOLDER))
    assert before > 4
    wal.append([], None, marker(30))
    removed = wal.purge()
    assert removed > 0 and len(disk.list(FOLDER)) == before - removed
    wal.close()
    wal, recovered = reopen(disk, 300)
    assert indexes(recovered) == list(range(31, 41))
    assert recovered.hard_state == hard(1, 39)
    wal.append([entry(41)], hard(1, 40), None)
    wal.close()
    assert indexes(reopen(disk, 300)[1])[-1] == 41


def test_an_older_segment_may_go_while_its_entries_were_replaced(disk: Disk) -> None:
    wal = make(disk, segment_bytes=400)
    wal.append([entry(i) for i in range(1, 8)], hard(), None)
    wal.append([entry(i) for i in range(8, 12)], hard(), None)
    wal.append([entry(5, 2), entry(6, 2)], hard(2), None)
    wal.append([], None, marker(5, 2))
    wal.purge()
    wal.close()
    assert reopen(disk, 400)[1].entries == [entry(6, 2)]


@pytest.mark.parametrize(("segment", "message"), [(0, "are missing"), (1, "segment 1 is missing")])
def test_a_missing_segment_is_named(disk: Disk, segment: int, message: str) -> None:
    wal = make(disk, segment_bytes=200)
    for i in range(1, 20):
        wal.append([entry(i)], hard(), None)
    wal.close()
    disk.remove(f"{FOLDER}/{disk.list(FOLDER)[segment]}")
    with pytest.raises(WalCorrupt, match=message):
        reopen(disk)


def test_a_commit_index_beyond_the_log_is_damage(disk: Disk) -> None:
    wal = make(disk)
    wal.append([entry(1)], hard(1, 7), None)
    wal.close()
    with pytest.raises(WalCorrupt, match="commit index 7 is beyond the last entry 1"):
        reopen(disk)


def test_a_log_of_an_unfinished_creation_does_not_exist(disk: Disk) -> None:
    disk.make_folder(FOLDER)
    disk.create(f"{FOLDER}/{0:016x}.wal.tmp").close()
    assert not Wal.exists(disk, FOLDER)
    make(disk)


def three_segments() -> tuple[MemoryDisk, list[Entry]]:
    disk = MemoryDisk()
    wal = make(disk, segment_bytes=250)
    written = [entry(i, 1 + i // 6, b"v%d" % i) for i in range(1, 13)]
    for item in written:
        wal.append([item], hard(item.term), None)
    return disk, written


@settings(max_examples=300)
@given(st.data())
def test_damage_anywhere_is_cut_or_named_never_read(data: st.DataObject) -> None:
    disk, written = three_segments()
    names = disk.list(FOLDER)
    path = f"{FOLDER}/{data.draw(st.sampled_from(names))}"
    content = bytearray(disk.read(path))
    if data.draw(st.booleans()):
        del content[data.draw(st.integers(0, len(content) - 1)) :]
    else:
        content[data.draw(st.integers(0, len(content) - 1))] ^= data.draw(st.integers(1, 255))
    disk.put(path, bytes(content))
    try:
        _, recovered = reopen(disk)
    except WalCorrupt as error:
        assert error.path.startswith(FOLDER)
    else:
        assert recovered.entries == written[: len(recovered.entries)]
        assert path.endswith(names[-1]), "only the last segment can have a torn tail"


@settings(max_examples=200)
@given(st.integers(0, 200), st.integers(0, 2**32))
def test_a_crash_at_any_operation_keeps_what_was_acknowledged(crash_after: int, seed: int) -> None:
    rng, disk = random.Random(seed), MemoryDisk()
    wal = make(disk, segment_bytes=250)
    acknowledged, started = 0, 0
    disk.crash_after = crash_after
    try:
        for i in range(1, 30):
            started = i
            wal.append([entry(i, 1, rng.randbytes(rng.randrange(600)))], hard(1, i - 1), None)
            acknowledged = i
            if i % 10 == 0:
                wal.append([], None, marker(i - 5))
                wal.purge()
    except Crash:
        pass
    disk.crash(rng)
    _, recovered = reopen(disk, 250)
    last = recovered.snapshot.index + len(recovered.entries)
    assert acknowledged <= last <= started
    assert recovered.hard_state.commit <= last


@settings(max_examples=200)
@given(st.integers(0, 60), st.booleans(), st.integers(0, 2**32))
def test_what_a_start_has_read_survives_a_loss_of_power(crash_after: int, failing: bool, seed: int) -> None:
    """Also if the data comes from a process that died between a write and its sync, or whose sync failed."""
    disk = MemoryDisk()
    wal = make(disk, segment_bytes=250)
    disk.crash_after, disk.failing = crash_after, failing
    try:
        for i in range(1, 30):
            wal.append([entry(i, 1, b"x" * 50)], hard(1, i - 1), None)
    except Crash, OSError:
        pass
    disk.exit()
    if disk.failing:  # now it is the start whose sync fails
        with pytest.raises(OSError, match="Input/output"):
            reopen(disk, 250)
    before = reopen(disk, 250)[1]
    disk.crash(random.Random(seed))
    assert reopen(disk, 250)[1] == before


def test_a_full_disk_leaves_the_log_as_it_was(disk: Disk) -> None:
    wal = make(disk, segment_bytes=300)
    with pytest.MonkeyPatch.context() as patch:
        for i in range(1, 11):
            fill(patch, disk, i % 3)
            with pytest.raises(OutOfSpace):
                wal.append([entry(i, 9, b"never written")], hard(9), None)
            patch.undo()
            wal.append([entry(i)], hard(1, i - 1), None)
    wal.close()
    recovered = reopen(disk, 300)[1]
    assert (indexes(recovered), recovered.hard_state) == (list(range(1, 11)), hard(1, 9))


def fill(patch: pytest.MonkeyPatch, disk: Disk, written: int) -> None:
    """From now on, every write stops after this number of bytes."""
    kind = MemoryFile if isinstance(disk, MemoryDisk) else PosixFile
    original = kind.write

    def write(self: MemoryFile | PosixFile, data: bytes | bytearray) -> None:
        original(self, data[:written])  # type: ignore[arg-type]
        raise OSError(errno.ENOSPC, "No space left on device")

    patch.setattr(kind, "write", write)


@pytest.mark.parametrize("number", [errno.EDQUOT, errno.EMFILE])
def test_a_segment_grows_on_while_there_is_no_space_for_the_next(number: int) -> None:
    disk = MemoryDisk()
    wal = make(disk, segment_bytes=300)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(disk, "create", lambda path: (_ for _ in ()).throw(OSError(number, "no file")))
        for i in range(1, 11):
            wal.append([entry(i)], hard(1, i - 1), None)
        assert len(disk.list(FOLDER)) == 1
    wal.append([entry(11)], hard(1, 10), None)
    assert len(disk.list(FOLDER)) == 2
    assert indexes(reopen(disk, 300)[1]) == list(range(1, 12))


def test_a_crash_while_creating_leaves_a_whole_log_or_none() -> None:
    outcomes: set[bool] = set()
    for crash_after in range(12):
        for seed in range(5):
            disk = MemoryDisk()
            disk.crash_after = crash_after
            try:
                make(disk, entries=[entry(1), entry(2)])
            except Crash:
                disk.crash(random.Random(seed))
            disk.exit()
            exists = Wal.exists(disk, FOLDER)
            outcomes.add(exists)
            if exists:
                assert indexes(reopen(disk)[1]) == [1, 2]
    assert outcomes == {True, False}


def test_most_small_writes_do_not_grow_the_file(disk: Disk) -> None:
    wal, sizes = make(disk, segment_bytes=8000), set()
    for i in range(1, 401):
        wal.append([entry(i)], hard(1, i - 1), None)
        sizes.add(sum(len(disk.read(f"{FOLDER}/{name}")) for name in disk.list(FOLDER)))
        if i % 150 == 0:
            wal.close()
            wal = reopen(disk, 8000)[0]
    wal.close()
    assert len(sizes) < 150 and len(disk.list(FOLDER)) == 3
    assert indexes(reopen(disk, 8000)[1]) == list(range(1, 401))


@pytest.mark.parametrize("power", [True, False])
def test_a_crash_within_the_reserve_keeps_what_was_acknowledged(power: bool) -> None:
    for crash_after in range(300):
        disk, acknowledged = MemoryDisk(), 0
        wal = make(disk, segment_bytes=2500)
        disk.crash_after = crash_after
        with pytest.raises(Crash):
            while True:
                wal.append([entry(acknowledged + 1)], hard(1, acknowledged), None)
                acknowledged += 1
        if power:
            disk.crash(random.Random(crash_after))
        disk.exit()
        assert len(reopen(disk, 2500)[1].entries) - acknowledged in (0, 1)


def test_damage_before_the_reserve_is_named() -> None:
    disk = MemoryDisk()
    wal = make(disk)
    for i in range(1, 101):
        wal.append([entry(i)], hard(1, i), None)
    path = f"{FOLDER}/{disk.list(FOLDER)[0]}"
    content = bytearray(disk.read(path))
    assert content.endswith(bytes(100))
    content[len(content.rstrip(b"\0")) - 1] ^= 1
    disk.put(path, bytes(content))
    with pytest.raises(WalCorrupt, match="bad checksum"):
        reopen(disk)


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([entry(1), entry(2), marker(1)], [2]),
        ([entry(1), entry(2), marker(1, term=2)], []),
        ([entry(1), entry(2), marker(3)], []),
        ([entry(2), entry(3), marker(1, term=2)], [2, 3]),
        ([marker(2), entry(3), marker(1)], [3]),
        ([marker(2), entry(2), entry(3)], [3]),
        ([entry(1), entry(3)], "entry 3 does not follow entries 1 to 1"),
        ([marker(2), entry(6), entry(7), entry(8), entry(9)], "entries 3 to 5 are missing"),
    ],
)
def test_markers_beside_the_first_and_the_last_entry(records: list[Any], expected: Any) -> None:
    recovered = Recovered(OWNER)
    with pytest.raises(ValueError, match=expected) if isinstance(expected, str) else contextlib.nullcontext():
        for each in records:
            (recovered.take_entry if isinstance(each, Entry) else recovered.take_snapshot)(each)
        recovered.check()
        assert indexes(recovered) == expected


@pytest.mark.parametrize(("index", "removed"), [(1, 0), (2, 1)])
def test_after_a_restart_a_segment_goes_with_its_last_entry(index: int, removed: int) -> None:
    make(disk := MemoryDisk(), segment_bytes=1).append([entry(1), entry(2)], hard(), marker(0))
    disk.put(f"{FOLDER}/0-0.wal", b"in the format of etcd")
    wal, _ = reopen(disk)
    wal.append([], None, marker(index))
    assert wal.purge() == removed


@pytest.mark.parametrize(
    ("kind", "payload", "message"),
    [
        (None, b"", "has no header"),
        (RecordKind.HARD_STATE, b"", "metadata belongs at the header"),
        (RecordKind.METADATA, b"", "version 0 is not supported"),
        (RecordKind.METADATA, encode_metadata(Metadata(1, 2), 0), "another member"),
    ],
)
def test_a_second_segment_with_a_wrong_start(kind: RecordKind, payload: bytes, message: str) -> None:
    make(disk := MemoryDisk())
    *_, last = read_records("", disk.read(f"{FOLDER}/{0:016x}.wal"), 0, last=False)
    second = bytearray()
    if kind:
        put_record(second, kind, payload, last.chain)
    disk.put(f"{FOLDER}/{1:016x}.wal", bytes(second))
    with pytest.raises(WalCorrupt, match=message):
        reopen(disk)


def test_a_failing_disk_is_not_a_full_one(monkeypatch: pytest.MonkeyPatch) -> None:
    wal = make(MemoryDisk())
    monkeypatch.setattr(MemoryFile, "sync", Mock(side_effect=OSError(errno.EIO, "broken")))
    with pytest.raises(OSError, match="broken") as caught:
        wal.append([entry(1)], None, None)
    assert not isinstance(caught.value, OutOfSpace)


SEGMENT = f"{FOLDER}/{0:016x}.wal"


def files_of(disk: Disk) -> dict[str, bytes]:
    return {name: disk.read(f"{FOLDER}/{name}") for name in disk.list(FOLDER)}


def zero_out(disk: MemoryDisk, start: int, end: int) -> None:
    content = disk.read(SEGMENT)
    disk.put(SEGMENT, content[:start] + bytes(end - start) + content[end:])


@pytest.mark.parametrize("sectors", [1, 2, 8])
def test_zeros_before_a_later_batch_are_damage_and_nothing_is_cut(sectors: int) -> None:
    wal = make(disk := MemoryDisk())
    for index in range(1, 31):
        wal.append([entry(index, data=b"x" * 200)], hard(), None)
    last_batch = len(disk.read(SEGMENT).rstrip(b"\0"))
    wal.append([entry(31, data=b"x" * 5000)], hard(), None)
    whole = disk.read(SEGMENT)
    for start in range(0, last_batch, 512):
        disk.put(SEGMENT, whole)
        zero_out(disk, start, start + sectors * 512)
        before = files_of(disk)
        with pytest.raises(WalCorrupt):
            reopen(disk)
        assert files_of(disk) == before


def torn_in_the_middle() -> MemoryDisk:
    wal = make(disk := MemoryDisk(), entries=[entry(1)])
    wal.append([entry(index, data=b"x" * 600) for index in range(2, 6)], hard(), None)
    zero_out(disk, 512, 1024)
    return disk


def test_a_repair_keeps_a_copy_of_the_torn_batch() -> None:
    disk = torn_in_the_middle()
    torn = disk.read(SEGMENT)
    assert indexes(reopen(disk)[1]) == [1]
    disk.crash(random.Random(0))
    segment, copy = files_of(disk).values()
    assert copy and segment + copy == torn


def test_a_log_that_its_check_refuses_is_not_repaired() -> None:
    disk = torn_in_the_middle()
    disk.put(f"{FOLDER}/{1:016x}.wal.tmp", b"unfinished")
    before = files_of(disk)
    with pytest.raises(LookupError):
        Wal.open(disk, FOLDER, segment_bytes=1 << 20, check=Mock(side_effect=LookupError))
    assert files_of(disk) == before
