"""Delays the fsync calls of one program, or makes them fail.

The kernel passes the program's fsync-like system calls to a helper first (seccomp user notification,
seccomp_unotify(2)). The helper lets each call continue, at once or after a delay, or fails it with an error.
This works for programs in any language. Neither the disk nor its other users are affected.

    python -m hardway.chaos.faults.linux.fsync RULE -- etcd --name a ...

starts the helper and then executes the program, which keeps the same PID. RULE is the path of a file that
specifies the delay or error, and is read on every intercepted call. If the file does not exist, calls proceed
normally. `slow_fsync` and `failing_fsync` write and remove the file. The helper exits when the last filtered
process has exited.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import heapq
import json
import os
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from apimachinery import atomicfile
from hardway.chaos.faults.fault import Fault

# <asm/unistd_64.h>: fsync, fdatasync, msync, sync_file_range, syncfs
X86_64, AARCH64 = 0xC000003E, 0xC00000B7
SYSCALLS = {X86_64: (74, 75, 26, 277, 306), AARCH64: (82, 83, 227, 84, 267)}
MACHINES = {"x86_64": (X86_64, 317), "aarch64": (AARCH64, 277)}  # audit architecture, number of seccomp(2)

PR_SET_NO_NEW_PRIVS = 38
SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER = 1, 8
SECCOMP_RET_ALLOW, SECCOMP_RET_USER_NOTIF = 0x7FFF0000, 0x7FC00000
SECCOMP_USER_NOTIF_FLAG_CONTINUE = 1
NOTIF = struct.Struct("=QII" + "iIQ6Q")  # id, pid, flags, seccomp_data{nr, arch, ip, args}
RESPONSE = struct.Struct("=QqiI")  # id, val, error, flags
NOTIF_RECV, NOTIF_SEND = 0xC0502100, 0xC0182101
BPF_LD_ABS, BPF_JEQ, BPF_RET = 0x20, 0x15, 0x06

MODULE = "hardway.chaos.faults.linux.fsync"
POLL_SECONDS = 0.05  # how soon a delayed call notices that its rule was removed


@dataclass(frozen=True, slots=True)
class Rule:
    """Describes how to handle an fsync call.

    The call waits `delay` seconds, and then fails with the errno `error` unless `error` is 0.
    """

    delay: float = 0.0
    error: int = 0


def read_rule(path: str | Path) -> Rule:
    """Read the current fsync rule from a file.

    If the file is missing or incomplete, return a rule that leaves fsync calls unaffected.
    """
    try:
        document = json.loads(Path(path).read_bytes())
        return Rule(float(document.get("delay", 0.0)), int(document.get("error", 0)))
    except FileNotFoundError, ValueError, AttributeError:
        return Rule()


def _rule_fault(path: str | Path, rule: dict[str, float | int]) -> Fault:
    target = Path(path)

    def apply() -> None:
        atomicfile.write(target, json.dumps(rule).encode(), durable=False)

    return Fault(apply, lambda: target.unlink(missing_ok=True))


def slow_fsync(rule: str | Path, seconds: float) -> Fault:
    """Build a fault that delays every fsync of the program that uses this rule file by `seconds`."""
    return _rule_fault(rule, {"delay": seconds})


def failing_fsync(rule: str | Path, error: int = errno.EIO) -> Fault:
    """Build a fault that fails every fsync of the program that uses this rule file with the errno `error`."""
    return _rule_fault(rule, {"error": error})


def command(rule: str | Path, argv: Sequence[str]) -> list[str]:
    """Return the command line that runs `argv` with its fsync calls controlled by a rule file."""
    return [sys.executable, "-m", MODULE, os.fspath(rule), "--", *argv]


# -- the program's side --------------------------------------------------------------------------------------


def _program(architecture: int) -> bytes:
    """Assemble the seccomp BPF filter, which notifies the helper of SYSCALLS and allows all other calls."""
    numbers = SYSCALLS[architecture]
    last = len(numbers) + 3  # index of the RET that notifies; the one before it allows
    lines = [(BPF_LD_ABS, 0, 0, 4), (BPF_JEQ, 0, last - 3, architecture), (BPF_LD_ABS, 0, 0, 0)]
    lines += [(BPF_JEQ, last + 1 - index - 4, 0, number) for index, number in enumerate(numbers)]
    lines += [(BPF_RET, 0, 0, SECCOMP_RET_ALLOW), (BPF_RET, 0, 0, SECCOMP_RET_USER_NOTIF)]
    return b"".join(struct.pack("=HBBI", *line) for line in lines)


def install() -> int:
    """Install the fsync seccomp filter for this process and its children, and return its listener fd.

    Raises OSError, or NotImplementedError if the system call numbers of this machine are not known.
    """
    machine = os.uname().machine
    if machine not in MACHINES:
        raise NotImplementedError(f"the system call numbers for the {machine} architecture are not known")
    architecture, seccomp = MACHINES[machine]
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    code = _program(architecture)
    buffer = ctypes.create_string_buffer(code, len(code))
    filters = struct.pack("=H6xQ", len(code) // 8, ctypes.addressof(buffer))
    flags = ctypes.c_ulong(SECCOMP_FILTER_FLAG_NEW_LISTENER)
    descriptor = libc.syscall(seccomp, SECCOMP_SET_MODE_FILTER, flags, filters)
    if descriptor < 0:
        code_number = ctypes.get_errno()
        raise OSError(code_number, f"seccomp: {os.strerror(code_number)}")
    return int(descriptor)


def attach(rule: str | Path) -> None:
    """Start the fsync helper process, and install the seccomp filter in this process.

    This must be called before any other thread is started.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
    child = os.fork()
    if child == 0:
        ours.close()
        _helper(os.fspath(Path(rule).absolute()), theirs)
    theirs.close()
    with ours:
        listener = install()
        socket.send_fds(ours, [b"listener"], [listener])
        os.close(listener)
        ours.recv(1)  # wait until the helper has the descriptor, so that no fsync can block forever
    os.waitpid(child, 0)


def main(argv: Sequence[str]) -> NoReturn:
    """Execute a program under the fsync filter. The arguments are `RULE -- PROGRAM ARGUMENTS...`."""
    if len(argv) < 3 or argv[1] != "--":
        print(
            "usage: python -m hardway.chaos.faults.linux.fsync RULE -- PROGRAM [ARGUMENT...]", file=sys.stderr
        )
        sys.exit(2)
    attach(argv[0])
    os.execvp(argv[2], list(argv[2:]))


# -- the helper's side ---------------------------------------------------------------------------------------


def _helper(rule: str, channel: socket.socket) -> NoReturn:
    """Run the helper process that handles the program's intercepted fsync calls.

    The helper detaches first, so that the program does not have an unexpected child process.
    """
    try:
        if os.fork() != 0:
            os._exit(0)
        os.setsid()
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.SIG_IGN)
        _, descriptors, _, _ = socket.recv_fds(channel, 16, 1)
        listener = descriptors[0]
        channel.send(b"k")
        channel.close()
        os.closerange(3, listener)
        os.closerange(listener + 1, 1 << 10)
        serve(listener, rule)
    finally:
        os._exit(0)


def serve(listener: int, rule: str | Path) -> None:
    """Answer each intercepted fsync call according to the rule, until no filtered process is left."""
    poll = select.poll()
    poll.register(listener, select.POLLIN)
    held: list[tuple[float, int]] = []  # a heap of (end of its delay, id)
    while True:
        events = poll.poll(POLL_SECONDS * 1000 if held else None)
        now = time.monotonic()
        current = read_rule(rule)
        for _, event in events:
            if not event & select.POLLIN:
                return
            call = _receive(listener)
            if call is not None:
                heapq.heappush(held, (now + current.delay, call))
        limit = now if current.delay else float("inf")
        while held and held[0][0] <= limit:
            _respond(listener, heapq.heappop(held)[1], current.error)


def _receive(listener: int) -> int | None:
    buffer = bytearray(NOTIF.size)
    try:
        fcntl.ioctl(listener, NOTIF_RECV, buffer)
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.EINTR):  # the calling process was killed
            return None
        raise
    return int(NOTIF.unpack(buffer)[0])


def _respond(listener: int, call: int, error: int) -> None:
    flags = 0 if error else SECCOMP_USER_NOTIF_FLAG_CONTINUE
    try:
        fcntl.ioctl(listener, NOTIF_SEND, RESPONSE.pack(call, 0, -error, flags))
    except OSError as failed:
        if failed.errno not in (errno.ENOENT, errno.EINPROGRESS):
            raise


if __name__ == "__main__":
    main(sys.argv[1:])
