"""A private view of this machine, for code that reads or changes the system's files and runs its programs.

During a test, the main thread has its own mounts, network and host name. Every file system of the machine is
read-only there, so nothing that the test or the code does can change the machine. The test needs root.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import socket
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from componentbase import linux, mountinfo, virtualtime
from deploy.hosts import followed, layers
from deploy.system import packages
from tests.mutation.sandbox import raise_loopback
from tests.support import elsewhere
from tests.support.needs import ROOT, require
from tests.support.polling import except_for_processes

NAMESPACES = {"mnt": linux.CLONE_NEWNS, "net": linux.CLONE_NEWNET, "uts": linux.CLONE_NEWUTS}


class PrivateMachine:
    """At first, only `folder`, the temporary folder and an empty /run are writable."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.folder, self._patch = folder, patch
        self._own, self._proc = Path("/run/private-machine"), Path("/proc")
        self.bin, self._journal = self._own / "bin", self._own / "journal"
        # For `as_user`, if the checkout is in a private folder such as a home.
        self.empty(*set(filter(None, map(elsewhere.closed_ancestor, elsewhere.interpreter()))))
        self.empty("/run")
        self.bin.mkdir(parents=True)
        self._journal.touch()
        self._journal.chmod(0o666)
        self._real_path = os.environ["PATH"]
        patch.setenv("PATH", f"{self.bin}:{self._real_path}")

    def empty(self, *places: str | Path, options: str = "mode=755") -> None:
        """Cover folders with empty, writable ones. Python, the checkout and the test's folder stay."""
        needed = sorted({ROOT, Path(sys.prefix), Path(sys.base_prefix), self.folder})
        for place in map(Path, filter(os.path.isdir, places)):
            kept = {path: os.open(path, os.O_PATH) for path in needed if place in path.parents}
            linux.mount("tmpfs", place, "tmpfs", data=options)
            for path, descriptor in kept.items():
                path.mkdir(parents=True, exist_ok=True)
                linux.bind(f"{self._proc}/self/fd/{descriptor}", path)
                os.close(descriptor)

    def hide_processes(self) -> None:
        """Let /proc list no process. The test can write the files of made-up processes there."""
        self._proc = self._own / "proc"
        self._proc.mkdir()
        linux.bind("/proc", self._proc)
        self.empty("/proc")
        for entry in self._proc.glob("[!0-9]*"):
            Path("/proc", entry.name).symlink_to(entry)

    def writable(self, *places: str | Path) -> None:
        """Let the test change these folders. The changes are lost at its end."""
        for place in places:
            upper, work = (tempfile.mkdtemp(dir=self._own) for _ in range(2))
            Path(upper).chmod(0o755)
            linux.mount("overlay", place, "overlay", data=f"lowerdir={place},upperdir={upper},workdir={work}")

    def show_process(self, pid: int) -> None:
        """Let /proc list a real process again."""
        Path(f"/proc/{pid}").symlink_to(self._proc / str(pid))

    def write(self, path: str | Path, text: str = "", mode: int = 0o644) -> Path:
        """Write a file and make the folders above it."""
        (file := Path(path)).parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.write_text(text)
        file.chmod(mode)
        return file

    def install(self, program: str | Path, script: str = "") -> Path:
        """Put a shell script first on the PATH, or at an absolute path. `commands` lists its runs."""
        record = f'echo {shlex.quote(Path(program).name)} "$@" >> {self._journal}'
        head = f"#!/bin/sh\nPATH={shlex.quote(self._real_path)}\n{record}\n"
        return self.write(self.bin / program, f"{head}{script}\n", 0o755)

    def uninstall(self, *programs: str) -> None:
        for program in programs:
            (self.bin / program).unlink()

    def hide_programs(self, *kept: str) -> None:
        """Leave only these programs of the machine on Hardway's search path, and those of `install`."""
        for program in kept:
            (self.bin / program).symlink_to(Path(str(shutil.which(program))).resolve())
        python = Path(sys.executable).resolve()
        self.empty(*packages.ADMINISTRATION, Path(sys.prefix, "bin"), Path(sys.prefix, "share"))
        Path(sys.executable).symlink_to(python)
        self._patch.setenv("PATH", str(self.bin))
        self._patch.setenv("XDG_CACHE_HOME", str(self.folder / "cache"))

    def commands(self, *programs: str) -> list[str]:
        """The command lines with which these installed programs, or all, have run."""
        lines = self._journal.read_text().splitlines()
        return [line for line in lines if not programs or line.split()[0] in programs]

    def forget_commands(self) -> None:
        self._journal.write_text("")

    @contextlib.contextmanager
    def as_user(self, uid: int) -> Iterator[None]:
        """Have only the privileges of an ordinary user during the block."""
        os.setresuid(uid, uid, 0)
        try:
            yield
        finally:
            os.setresuid(0, 0, 0)


@contextlib.contextmanager
def entered(folder: Path) -> Iterator[PrivateMachine]:
    require("root")
    with contextlib.ExitStack() as stack:
        stack.callback(os.chdir, Path.cwd())
        for kind in NAMESPACES:
            stack.callback(os.close, descriptor := os.open(f"/proc/self/ns/{kind}", os.O_RDONLY))
            stack.callback(linux.setns, descriptor)
        stack.callback(
            linux.unshare, linux.CLONE_FS
        )  # setns(2) refuses a thread that shares its root with others
        # After a change of its user, a process may no longer be inspected in /proc. Its forks inherit that.
        linux.control(linux.PR_SET_DUMPABLE, 1)
        stack.callback(linux.control, linux.PR_SET_DUMPABLE, 1)
        linux.unshare(sum(NAMESPACES.values()))
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
        _protect(folder)
        raise_loopback()
        socket.sethostname("private")
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        yield PrivateMachine(folder, patch)


def _protect(folder: Path) -> None:
    """Make all mounts read-only, except for the test's folder and the temporary folder."""
    mounts = list(layers.visible(mountinfo.read()))
    writable = {folder, Path(tempfile.gettempdir()), Path("/tmp")}
    for place in sorted(writable):
        linux.bind(place, place)
    for mount in mounts:
        if mount.place not in writable and not mount.place.is_relative_to("/proc"):
            with contextlib.suppress(FileNotFoundError):  # another test has removed its mount point meanwhile
                followed.make_read_only(mount.place)
    for path in (*Path("/proc/sys").iterdir(), Path("/proc/sysrq-trigger")):
        if path.name != "net" and path.exists():
            linux.bind(path, path)
            followed.make_read_only(path)


@contextlib.contextmanager
def skipped_sleeps(shortest: float = 0.0) -> Iterator[virtualtime.VirtualClock]:
    """Let `time.sleep` return at once. Only it moves the clock, by at least `shortest` seconds."""
    clock = virtualtime.VirtualClock(time.time())
    sleep = except_for_processes(lambda seconds: clock.advance(max(seconds, shortest)))
    with virtualtime.replace_time(clock), pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "sleep", sleep)
        yield clock
