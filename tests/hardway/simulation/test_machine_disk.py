"""What is left on a simulated disk after a power loss. Each case lists all outcomes of many attempts."""

import asyncio
import errno
import os
from functools import partial

import lmdb
import pytest

from apimachinery import atomicfile
from etcdlite.wal.disk import PosixDisk
from hardway.simulation.machine.disk import SECTOR
from tests.hardway.simulation.machines import run, spawn

pytestmark = pytest.mark.medium

OLD, NEW, ZEROS = b"o" * SECTOR, b"n" * SECTOR, bytes(SECTOR)


def read_file(folder):
    return (folder / "file").read_bytes() if (folder / "file").exists() else None


def outcomes(write, *, after=100.0, read=read_file, power_loss=True):
    """Each sync takes one second, and the writer ends `after` seconds."""

    async def main(machine):
        disk, found = machine.hosts["a"].disk, set()
        disk.slow = 1.0
        for attempt in range(80):
            folder = disk.root / str(attempt)
            folder.mkdir()
            process = spawn(machine, "a", partial(asyncio.to_thread, write, folder))
            await asyncio.sleep(after)
            if power_loss:
                machine.power_off("a")
                machine.power_on("a")
            process.kill()
            found.add(read(folder))
        return found

    return run(main)


def append(folder, sync=True):
    disk = PosixDisk(folder)
    file = disk.create("file")
    file.write(OLD)
    file.sync()
    disk.sync_dir(".")
    file.write(NEW + NEW)
    if sync:
        file.sync()


LOST_KEPT_OR_TORN = {OLD, *(OLD + first + second for first in (NEW, ZEROS) for second in (NEW, ZEROS))}


@pytest.mark.parametrize(
    ("after", "expected"), [(1.5, {None, OLD}), (2.5, LOST_KEPT_OR_TORN), (3.5, {OLD + NEW + NEW})]
)
def test_a_sync_counts_from_its_end(after, expected):
    assert outcomes(append, after=after) == expected


def test_only_a_power_loss_takes_unsynced_writes():
    assert outcomes(partial(append, sync=False)) == LOST_KEPT_OR_TORN
    assert outcomes(partial(append, sync=False), power_loss=False) == {OLD + NEW + NEW}


@pytest.mark.parametrize(("after", "expected"), [(2.5, {OLD}), (3.5, {OLD, NEW}), (4.5, {NEW})])
def test_a_rename_needs_the_sync_of_its_folder(after, expected):
    def replace(folder):
        for content in (OLD, NEW):
            atomicfile.write(folder / "file", content)

    assert outcomes(replace, after=after) == expected


def test_a_removed_file_may_return():
    def remove(folder):
        atomicfile.write(folder / "file", OLD)
        (folder / "file").unlink()

    assert outcomes(remove) == {OLD, None}


@pytest.mark.parametrize(
    ("sync", "after", "expected"),
    [(True, 2.5, {b"2", b"3"}), (True, 3.5, {b"3"}), (False, 100, {None, b"3"})],
)
def test_lmdb_loses_whole_commits(sync, after, expected):
    def commit(folder):
        environment = lmdb.open(str(folder / "db"), subdir=False, sync=sync)
        for value in (b"1", b"2", b"3"):
            with environment.begin(write=True) as transaction:
                transaction.put(b"key", value)

    def read(folder):
        with lmdb.open(str(folder / "db"), subdir=False) as environment, environment.begin() as transaction:
            return transaction.get(b"key")

    assert outcomes(commit, after=after, read=read) == expected


def test_what_follows_an_unfinished_sync_is_never_sent():
    async def main(machine):
        readers, disk = asyncio.Queue(), machine.hosts["a"].disk
        await asyncio.start_server(lambda *streams: readers.put_nowait(streams), port=80)

        async def program():
            transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, "user", 80)
            transport.write(b"before")
            atomicfile.write(disk.root / "file", NEW)
            transport.write(b"acknowledged")

        disk.slow = 5
        spawn(machine, "a", program)
        await asyncio.sleep(1)
        machine.power_off("a")
        await asyncio.sleep(60)
        reader, writer = await readers.get()
        writer.close()
        assert await reader.read() == b"before"

    run(main)


def test_a_full_disk_refuses_only_growth():
    async def main(machine):
        disk = machine.user.host.disk
        file = PosixDisk(disk.root).create("file")
        file.write(OLD)
        disk.full = True
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
            file.write(NEW)
        file.seek(0)
        file.write(NEW)
        assert read_file(disk.root) == NEW

    run(main)
