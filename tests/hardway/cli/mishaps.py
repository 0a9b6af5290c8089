"""Runs a `hardway` command in a forked child on fake hosts, and lets something go wrong meanwhile.

The state folder, the outputs, the temporary files and the home are on one small disk, which is restored
before each run. Use this only on a private machine, where no command can start a host or reach a network.
The command has a PID namespace of its own, because the fake hosts report made-up process IDs.
"""

from __future__ import annotations

import contextlib
import faulthandler
import io
import os
import shutil
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from componentbase import linux
from deploy import ROOT, hostkinds
from deploy.bringup import imagegoals
from deploy.images import standard
from deploy.machines import environment
from deploy.machines.packager import Packing
from deploy.system import browserlibs
from hardway.chaos import active
from hardway.cli import app
from hardway.develop import schema
from tests.deploy.backup.oldcluster import ShellHost
from tests.support import memoryapi
from tests.support.privatemachine import skipped_sleeps

# The audit events of a step: it changes a file, starts a program or contacts a server.
STEPS = ("os.mkdir", "os.rename", "os.link", "os.remove", "os.rmdir", "os.chmod", "subprocess.Popen")
STEPS += ("socket.connect", "os.fork")
PRODUCT = tuple(str(ROOT / package) for package in ("hardway", "deploy", "apimachinery", "pki", "etcdlite"))
SIZE = 64 << 20
TIMEOUT = 30
BROKEN = 124  # the exit code if a process has hung, or has raised an exception


@dataclass(frozen=True)
class Outcome:
    code: int
    text: str  # both stdout and stderr
    steps: list[str]  # the places in the product's code at which the command has made a step


class Disk:
    """A disk at `root` with the folders `state`, `out`, `tmp` and `home`."""

    def __init__(self, root: Path, state: Path) -> None:
        self.root, self._state = root, state
        self.state, self.out, self.tmp, self.home = (root / name for name in ("state", "out", "tmp", "home"))
        root.mkdir()
        linux.mount("tmpfs", root, "tmpfs", data=f"size={SIZE}")

    def reset(self) -> None:
        self._resize(SIZE)
        for path in self.root.iterdir():
            shutil.rmtree(path)
        shutil.copytree(self._state, self.state, symlinks=True)
        for path in (self.out, self.tmp, self.home):
            path.mkdir()

    def fill(self, free: int) -> None:
        self._resize(shutil.disk_usage(self.root).used + free)

    def _resize(self, size: int) -> None:
        linux.mount("tmpfs", self.root, "tmpfs", linux.MS_REMOUNT, f"size={size}")

    def files(self) -> dict[Path, tuple[int, int]]:
        """The mode and the modification time of everything on the disk."""
        return {path: (path.lstat().st_mode, path.lstat().st_mtime_ns) for path in self.root.rglob("*")}

    def outputs(self) -> set[frozenset[Path]]:
        """The paths of each output. Of a folder, there is one set with its whole content."""
        return {frozenset((path, *path.rglob("*"))) for path in self.out.iterdir()}

    def leftovers(self) -> Iterator[Path]:
        """The temporary files. A complete restore that waits for its renames is none."""
        yield from self.tmp.iterdir()
        for pattern in (".*.tmp", ".unfinished-*", "building-*", "saving"):
            yield from self.root.rglob(pattern)
        if not (self.state / "restoring/ready").exists():
            yield from self.state.glob("restoring/*")

    def files_to_clean_up(self) -> set[Path]:
        """The files of leftovers and outputs. A kill right after `mkdir` leaves an empty folder."""
        paths = (self.out, *self.leftovers())
        return {file for path in paths for file in (path, *path.rglob("*")) if file.is_file()}


class _Steps:
    """An audit hook that counts steps, and sends a signal just before the step with the index `at`."""

    def __init__(self, number: int, at: int) -> None:
        self.places: list[str] = []
        self._number, self._at, self._pid = number, at, os.getpid()

    def __call__(self, event: str, arguments: tuple[Any, ...]) -> None:
        is_write = event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR)
        if (event in STEPS or is_write) and os.getpid() == self._pid:
            lines = (
                f"{frame.f_code.co_filename}:{line}"
                for frame, line in traceback.walk_stack(sys._getframe())
                if frame.f_code.co_filename.startswith(PRODUCT)
            )
            if (place := f"{event} {next(lines, '')} {next(lines, '')}") not in self.places:
                self.places.append(place)
                if len(self.places) - 1 == self._at:
                    os.kill(self._pid, self._number)


def run(disk: Disk, hosts: dict[str, ShellHost], words: list[str], number: int = 0, at: int = -1) -> Outcome:
    """Run a command, and wait for all its processes. It gets the signal `number` before the step `at`."""

    def command() -> int:
        _isolate(disk, hosts, output.fileno())
        # Only the API knows all nodes of a cluster on machines.
        with skipped_sleeps(shortest=1.0) if hosts else memoryapi.serving():
            sys.addaudithook(steps := _Steps(number, at))
            code = app.main(words)
            record.write("\n".join(steps.places).encode())
            os._exit(code)

    with _memory_file() as output, _memory_file() as record:
        code = _in_pid_namespace(command)
        output.seek(0)
        record.seek(0)
        return Outcome(code, output.read().decode(), record.read().decode().splitlines())


def _memory_file() -> io.FileIO:
    return io.FileIO(linux.memory_file("mishaps"), "r+")


def _fork(work: Callable[[], int]) -> int:
    if (pid := os.fork()) == 0:
        try:
            os._exit(work())
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(BROKEN)
    return pid


def _in_pid_namespace(work: Callable[[], int]) -> int:
    """Return the exit code of `work` as a shell reports it, or BROKEN."""

    def init() -> int:
        signal.signal(signal.SIGALRM, lambda *_: os._exit(BROKEN))
        signal.alarm(TIMEOUT)
        linux.unshare(linux.CLONE_NEWNS)
        linux.mount("proc", "/proc", "proc", linux.MS_RDONLY)
        pid, codes = _fork(work), {}
        with contextlib.suppress(ChildProcessError):
            while True:
                ended, status = os.wait()
                codes[ended] = os.waitstatus_to_exitcode(status)
        return codes[pid] if codes[pid] >= 0 else 128 - codes[pid]

    with Path("/proc/self/ns/pid").open("rb") as own:
        linux.unshare(linux.CLONE_NEWPID)
        try:
            first = _fork(init)
        finally:
            linux.setns(own.fileno())
    return os.waitstatus_to_exitcode(os.waitpid(first, 0)[1])


def _isolate(disk: Disk, hosts: dict[str, ShellHost], output: int) -> None:
    os.setpgid(0, 0)
    faulthandler.disable()
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.SIG_DFL)
    for source, target in ((os.open(os.devnull, os.O_RDONLY), 0), (output, 1), (output, 2)):
        os.dup2(source, target)
    sys.stdin = io.TextIOWrapper(io.FileIO(0))
    sys.stdout = sys.stderr = io.TextIOWrapper(io.FileIO(1, "w"), write_through=True)
    os.chdir(disk.out)
    os.environ.update(HOME=str(disk.home), TMPDIR=str(disk.tmp), KUBECONFIG=str(disk.home / "config"))
    tempfile.tempdir = str(disk.tmp)
    patch = pytest.MonkeyPatch()
    patch.setattr(browserlibs, "provide", lambda tell: "")
    patch.setattr(schema, "refresh", lambda root: None)
    patch.setattr(schema, "refresh_checkout", lambda root: None)
    patch.setattr(active, "ensure_watchdog", lambda cluster: None)  # it outlives a command on purpose
    patch.setattr("hardway.chaos.faults.hosts.power_on", lambda cluster, names: None)  # it starts real hosts
    # Packing takes seconds. The archives are written like any other file.
    patch.setattr(environment, "_entries", lambda root: [])
    patch.setattr(Packing, "images", {})
    patch.setattr(standard, "build_basic", lambda directory: None)
    patch.setattr(imagegoals, "build_daemons_image", lambda plan: None)
    if hosts:
        patch.setattr(hostkinds, "local_access_to", lambda topology, state, host: hosts[host.name])
