"""Disks that are full, slow or failing, as a real program sees them."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deploy.bringup import pressure
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.faults.linux import disk, fsync, process
from tests.hardway.chaos.faults.linux.conftest import Host
from tests.robustness.pausing import paused

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]

SYNCS = """
import os, sys, time
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
for line in sys.stdin:
    began = time.monotonic()
    try: os.fsync(fd); said = "synced"
    except OSError as error: said = error.strerror
    print(said, "late" if time.monotonic() - began > 0.25 else "soon", flush=True)
"""


class Syncer:
    """A program that syncs a file on request. A rule file sets the faults."""

    def __init__(self, rule: Path, file: Path) -> None:
        argv = fsync.command(rule, [sys.executable, "-c", SYNCS, str(file)])
        self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def sync(self) -> str:
        assert self.process.stdin is not None and self.process.stdout is not None
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().strip()

    def end(self) -> None:
        self.process.kill()
        self.process.communicate()


def test_fsync_is_slow_then_fails_then_works_again(tmp_path: Path) -> None:
    rule = tmp_path / "rule"
    syncer = Syncer(rule, tmp_path / "file")
    try:
        assert syncer.sync().startswith("synced")
        with fsync.slow_fsync(rule, 0.3):
            assert syncer.sync() == "synced late"
        with fsync.failing_fsync(rule):
            assert syncer.sync().startswith("Input/output error")
        assert syncer.sync().startswith("synced")
        assert not rule.exists()
    finally:
        syncer.end()


def test_two_rules_can_be_applied_at_the_same_moment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rule, written, replace = tmp_path / "rule", threading.Barrier(2, timeout=30), Path.replace

    def replace_together(source: Path, target: Path) -> Path:
        written.wait()
        return replace(source, target)

    monkeypatch.setattr(Path, "replace", replace_together)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(Fault.apply, (fsync.slow_fsync(rule, 0.3), fsync.failing_fsync(rule, 5))))
    assert fsync.read_rule(rule) in (fsync.Rule(delay=0.3), fsync.Rule(error=5))
    assert list(tmp_path.iterdir()) == [rule]


def test_the_program_keeps_its_pid_and_has_no_strange_child(tmp_path: Path) -> None:
    script = "import os\nprint(os.getpid())\ntry: os.wait()\nexcept ChildProcessError: print('no child')"
    argv = fsync.command(tmp_path / "rule", [sys.executable, "-c", script])
    started = subprocess.Popen(argv, stdout=subprocess.PIPE, text=True)
    said, _ = started.communicate(timeout=60)
    assert said.split("\n")[:2] == [str(started.pid), "no child"]


def test_a_call_that_is_held_goes_on_when_its_rule_is_taken_away(tmp_path: Path) -> None:
    rule = tmp_path / "rule"
    syncer = Syncer(rule, tmp_path / "file")
    try:
        fault = fsync.slow_fsync(rule, 3600)
        fault.apply()
        assert syncer.process.stdin is not None and syncer.process.stdout is not None
        syncer.process.stdin.write("\n")
        syncer.process.stdin.flush()
        fault.undo()
        assert syncer.process.stdout.readline().startswith("synced")
    finally:
        syncer.end()


@pytest.mark.parametrize("text", ["", "{", "[]", '{"delay": "soon"}'])
def test_a_rule_that_is_not_whole_is_no_rule(tmp_path: Path, text: str) -> None:
    rule = tmp_path / "rule"
    rule.write_text(text)
    assert fsync.read_rule(rule) == fsync.Rule()


@pytest.mark.parametrize("propagation", ["private", "shared"])  # the cluster's hosts share /var/lib
def test_a_full_disk_refuses_until_it_is_not(
    hosts: tuple[Host, Host], tmp_path: Path, propagation: str
) -> None:
    host, _ = hosts
    script = f"mount --bind {tmp_path} {tmp_path} && mount --make-{propagation} {tmp_path}"
    subprocess.run(["nsenter", f"--mount=/proc/{host.pid}/ns/mnt", "sh", "-c", script], check=True)
    data = tmp_path / "data"
    data.mkdir()
    (data / "old").write_text("kept")
    inside = Path(f"/proc/{host.pid}/root{data}")
    with disk.small_disk(str(data), 4, pid=host.pid):
        assert (inside / "old").read_text() == "kept"
        with disk.full(data, pid=host.pid), pytest.raises(OSError, match="No space left"):
            (inside / "new").write_bytes(bytes(8192))
        (inside / "new").write_bytes(bytes(8192))
        assert not (data / "new").exists()
    assert (data / "new").read_bytes() == bytes(8192)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["data"]


def test_a_disk_of_the_user_is_neither_filled_nor_unmounted(hosts: tuple[Host, Host], tmp_path: Path) -> None:
    """A share can put etcd's data on any filesystem of the machine."""
    host, _ = hosts
    (data := tmp_path / "data").mkdir()
    assert host.run("mount", "-t", "tmpfs", "-o", "size=1m", "users-disk", str(data)).returncode == 0
    inside = Path(f"/proc/{host.pid}/root{data}")
    with pytest.raises(FaultError, match="is not on a small-disk"):
        disk.full(data, pid=host.pid).apply()
    with disk.small_disk(str(data), 4, pid=host.pid):
        assert disk.is_small(data, pid=host.pid)
        (inside / "new").write_text("kept")
    again = disk.small_disk(str(data), 4, pid=host.pid)
    again.adopt()
    again.undo()
    assert not disk.is_small(data, pid=host.pid)
    assert [path.name for path in inside.iterdir()] == ["new"]
    assert not list(data.iterdir())


def test_a_small_disk_is_not_filled_with_the_last_memory(
    hosts: tuple[Host, Host], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host, _ = hosts
    (data := tmp_path / "data").mkdir()
    monkeypatch.setattr(pressure, "available_memory", lambda: pressure.LOW_MEMORY + 2**20)
    with disk.small_disk(str(data), 4, pid=host.pid):
        with pytest.raises(FaultError, match="takes 4 MiB of memory"):
            disk.full(data, pid=host.pid).apply()
        assert not list(Path(f"/proc/{host.pid}/root{data}").iterdir())


def test_damage(tmp_path: Path) -> None:
    file = tmp_path / "wal"
    file.write_bytes(b"abcdef")
    disk.flip_byte(file, -1)
    disk.flip_byte(file, 0, mask=0x20)
    assert file.read_bytes() == b"Abcde\x99"
    with pytest.raises(FaultError, match="no byte at 9"):
        disk.flip_byte(file, 9)


def test_pause_and_kill() -> None:
    sleeper = subprocess.Popen(["sleep", "3600"])
    state = Path(f"/proc/{sleeper.pid}/stat")
    with paused(sleeper.pid):
        os.waitid(os.P_PID, sleeper.pid, os.WSTOPPED | os.WNOWAIT)
        assert state.read_text().split()[2] == "T"
    assert state.read_text().split()[2] != "T"
    process.kill(sleeper.pid)
    assert sleeper.wait() == -9
    process.kill(sleeper.pid)
