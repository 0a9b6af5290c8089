"""A container that writes to a volume stands still while it is copied, and goes on however the copy ends."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from componentbase import installed
from deploy.backup import pause, programs, volumes
from tests.e2e.cluster import eventually

# A host with a kubelet and a container. In its PID namespace, the pause sees no process of the machine.
HOST = """
mkdir -p root/data "all of them/pvc-1" && cp "$0" root/busybox && cp "$(command -v sleep)" kubelet
head -c 3000000 /dev/zero > "all of them/pvc-1/b"
./kubelet 600 &
unshare --mount sh -c 'mount --bind "all of them/pvc-1" root/data && exec chroot root /busybox sh -c "$0"' '
  echo >> /data/a; echo >> /data/c; echo started; while :; do echo >> /data/a; echo >> /data/c; done' &
wait
"""


@dataclass(frozen=True)
class Host:
    folder: Path
    pid: int

    def pausing(self, deadline: float = 600.0) -> list[str]:
        script = pause.script([str(self.folder / "all of them")], str(self.folder / "record"), deadline)
        return ["nsenter", f"--target={self.pid}", "--pid", "--mount", "sh", "-c", script]

    def stopped(self) -> set[str]:
        """The names of its processes that are stopped."""
        states = (
            file.read_text().split() for file in Path(f"/proc/{self.pid}/root/proc").glob("[0-9]*/stat")
        )
        with contextlib.suppress(OSError):  # the pause has just exited
            return {name.strip("()") for _, name, state, *_ in states if state == "T"}
        return self.stopped()


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    command = ["unshare", "--pid", "--kill-child", "--mount-proc", "sh", "-c", HOST, str(installed.busybox())]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None and process.stdout.readline() == b"started\n"
        pid = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        yield Host(tmp_path, pid)
        process.kill()


def copy(folder: Path) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["sh", "-c", volumes.copy_script(str(folder))], capture_output=True, check=False)


@pytest.mark.needs("root", "busybox", "unshare")
def test_the_copy_is_of_one_moment(host: Host) -> None:
    with pause.running(host.pausing()):
        assert host.stopped() == {"busybox", "kubelet"}, "a kubelet that runs would restart the container"
        done = copy(host.folder / "all of them")
    assert done.returncode == 0, done.stderr
    assert host.stopped() == set()
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as tar:
        assert tar.getmember("pvc-1/a").size - tar.getmember("pvc-1/c").size in (0, 1)


@pytest.mark.needs("root", "busybox", "unshare")
def test_the_host_ends_a_pause_that_nobody_extends(host: Host) -> None:
    with pytest.raises(pause.Expired), pause.running(host.pausing(deadline=0.01)):
        eventually("the pause ends", lambda: not (host.folder / "record").exists(), pause=0.01)
    assert host.stopped() == set()


def test_a_file_that_changes_after_tar_has_read_it_fails_the_copy(tmp_path: Path) -> None:
    (tmp_path / "pvc-1").mkdir()
    (tmp_path / "pvc-1/early").touch()
    (tmp_path / "pvc-2").write_bytes(os.urandom(1 << 20))
    script = volumes.copy_script(str(tmp_path))
    with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.read(1 << 17)
        (tmp_path / "pvc-1/early").write_text("of a new container")
        _, errors = process.communicate()
    assert (process.returncode, errors) == (volumes.CHANGED, b"pvc-1/early has changed during the copy\n")


def test_a_host_without_volumes_gives_nothing(tmp_path: Path) -> None:
    for directory in (tmp_path, tmp_path / "absent one"):
        assert (copy(directory).returncode, copy(directory).stdout) == (0, b"")


def test_the_child_of_a_program_that_was_given_up_cannot_write_to_the_backup(tmp_path: Path) -> None:
    def expire() -> None:
        raise pause.Expired("the host has ended the pause")

    os.mkfifo(tmp_path / "go")
    script = f"cd {tmp_path}; (trap '' PIPE; echo first; read word < go; echo late; echo > go) & wait"
    with (tmp_path / "file").open("wb") as file, pytest.raises(pause.Expired):
        programs.append(["sh", "-c", script], file, on_progress=expire)
    (tmp_path / "go").write_text("\n")
    (tmp_path / "go").read_text()
    assert (tmp_path / "file").read_text() == "first\n"
