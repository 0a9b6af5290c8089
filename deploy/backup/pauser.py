"""Runs on a host, and pauses the containers that have certain folders mounted.

    python3 -c "<this text>" RECORD SECONDS FOLDER...

The script prints `ready` and waits for a byte on stdin, so that all hosts can pause at the same time. It then
pauses the containers, and prints `paused` and the host's time. Each further byte extends the pause by
SECONDS. It resumes the containers when stdin is closed or that time has passed, so neither a killed `hardway
backup` nor a lost connection leaves a container stopped. Its exit code is 0 if the pause lasted until stdin
was closed.

The kubelet is stopped first and resumed last. Otherwise a liveness probe would fail, and the kubelet would
start a new container, which could write to the volume. RECORD lists the stopped processes, and its lock
allows only one pause at a time. The program runs as two processes, and each resumes the listed processes if
the other is killed.

The script is sent as text, because a machine may run a different Hardway version. It therefore imports
nothing from Hardway.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import select
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import IO, NamedTuple

READY, PAUSED = "ready", "paused"
STOP_SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGTERM}
ROUNDS, ROUND_SECONDS = 250, 0.02  # a process stops only once its system call has ended
READY_SECONDS = 50.0  # for the other hosts to become ready; the next backup waits 60 s for the lock
SETTLE_SECONDS = 0.1  # for containers to respond to probes that were in flight


class Mount(NamedTuple):
    device: str
    root: PurePosixPath  # the folder within the file system that is mounted
    place: PurePosixPath
    is_writable: bool


def mounts_of(process: Path) -> Iterator[Mount]:
    for line in (process / "mountinfo").read_bytes().splitlines():
        fields = [re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), f) for f in line.split()]
        device, root, place, options = map(os.fsdecode, fields[2:6])
        yield Mount(device, PurePosixPath(root), PurePosixPath(place), options.startswith("rw"))


def identify(folder: str) -> tuple[str, PurePosixPath]:
    """Return a folder's device and its path on that device, which also identify mounts of the folder."""
    path = PurePosixPath(os.path.realpath(folder))
    above = [mount for mount in mounts_of(Path("/proc/self")) if path.is_relative_to(mount.place)]
    mount = max(reversed(above), key=lambda each: len(each.place.parts))
    return mount.device, mount.root / path.relative_to(mount.place)


def may_write(process: Path, folders: Sequence[tuple[str, PurePosixPath]]) -> bool:
    """Return True if the process is in a container with a writable mount of, or below, one of the folders."""
    if (process / "root").samefile("/"):
        return False
    return any(
        mount.device == device and mount.root.is_relative_to(folder)
        for mount in mounts_of(process)
        # A storage driver sees the kubelet's mounts for all pods, and writes to none of them.
        if mount.is_writable and "/var/lib/kubelet/" not in str(mount.place)
        for device, folder in folders
    )


def is_kubelet(process: Path) -> bool:
    words = (process / "cmdline").read_bytes().split(b"\0")
    has_the_name = (process / "comm").read_bytes() == b"kubelet\n" or words[1:3] == [b"-m", b"kubelet"]
    return has_the_name and (process / "ns/pid").samefile("/proc/self/ns/pid")


def runs(process: Path) -> bool:
    """Return True if any thread of the process is neither stopped nor dead."""
    states = (file.read_bytes().rpartition(b") ")[2][:1] for file in process.glob("task/*/stat"))
    return any(state not in b"TtZX" for state in states)


def stop(record: IO[str], folders: Sequence[tuple[str, PurePosixPath]] | None) -> None:
    """Send SIGSTOP to every process that can write to `folders`, or to the kubelet if `folders` is None.

    The scan is repeated to catch newly forked processes.
    """
    for _ in range(ROUNDS):
        running = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # it has exited
                is_meant = is_kubelet(process) if folders is None else may_write(process, folders)
                if is_meant and runs(process):
                    running.append(int(process.name))
        if not running:
            return
        print(*running, sep="\n", file=record, flush=True)
        send(running, signal.SIGSTOP)
        time.sleep(ROUND_SECONDS)


def resume(record: IO[str]) -> None:
    """Resume the recorded processes in reverse order, and empty the record."""
    record.seek(0)
    send([int(pid) for pid in reversed(record.read().split())], signal.SIGCONT)
    record.truncate(0)


def send(pids: Sequence[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def pause(record: IO[str], seconds: float, folders: Sequence[str]) -> int:
    """Pause the containers when the first byte arrives on stdin, and wait until stdin closes.

    Returns the exit code.
    """
    identified = [identify(folder) for folder in folders]
    print(READY, flush=True)
    # Nothing is paused yet, but after a lost connection the lock would keep the next backup waiting.
    if not select.select([0], [], [], READY_SECONDS)[0] or not os.read(0, 1):
        return 1
    stop(record, None)
    time.sleep(SETTLE_SECONDS)
    stop(record, identified)
    print(PAUSED, time.time(), flush=True)
    while select.select([0], [], [], seconds)[0]:
        if not os.read(0, 4096):
            return 0
    print(f"the copy has made no progress for {seconds:g} s", file=sys.stderr)
    return 1


def main(path: str, seconds: str, *folders: str) -> int:
    with Path(path).open("a+") as record:
        fcntl.flock(record, fcntl.LOCK_EX)
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)  # these signals terminate only the child
        try:
            if child := os.fork():
                return 1 if os.waitpid(child, 0)[1] else 0
            os.setsid()  # so that a signal to a process group cannot kill both
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            return pause(record, float(seconds), folders)
        finally:
            resume(record)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
