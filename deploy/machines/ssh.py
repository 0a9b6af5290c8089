"""Runs commands on machines through the system's `ssh`, with the user's configuration and keys.

An exit code does not show whether ssh, sudo or the program has failed, because a program can also exit with
255, and print the same words as ssh. So the remote shell prints the line FAILED after a program that failed.
"""

from __future__ import annotations

import contextlib
import os
import selectors
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import IO

from deploy import ExpectedError
from deploy.system import external
from deploy.topology import Host
from deploy.topology.fields import MACHINE

# A dead connection is detected after 15 s. Password prompts are disabled, because many hosts are contacted at
# once.
OPTIONS = ("BatchMode=yes", "ConnectTimeout=10", "ServerAliveInterval=5", "ServerAliveCountMax=3")
FAILED = "hardway: the command has failed"
# Common error messages of ssh and sudo, with an explanation for the user. The first match wins.
CAUSES = (
    ("Permission denied", "ssh lets {user} in with none of your keys"),
    ("Host key verification failed", "its ssh host key is unknown; log in once by hand to verify it"),
    ("HOST IDENTIFICATION HAS CHANGED", "its ssh host key has changed, so ssh refuses to connect"),
    ("Could not resolve", "its host name cannot be resolved"),
    ("administratively prohibited", "its ssh server does not allow port forwarding (AllowTcpForwarding)"),
    ("open failed: connect failed", "nothing is listening on that port"),
    ("Connection refused", "it is reachable, but no ssh server responds"),
    ("No route to host", "it is not reachable"),
    ("timed out", "it does not respond"),
    ("Network is unreachable", "it is not reachable"),
    ("sudo: command not found", "{user} is not root, and sudo is not installed"),
    ("sudo: not found", "{user} is not root, and sudo is not installed"),
    ("a password is required", "{user} may not use sudo without a password"),
    ("not in the sudoers", "{user} may not use sudo"),
    ("closed by remote host", "the connection broke; run the command again to continue"),
    ("Broken pipe", "the connection broke; run the command again to continue"),
    ("not responding", "the connection broke; run the command again to continue"),
)
PROGRAM_CAUSES = (
    ("No space left", "its disk is full"),
    ("python3: not found", "python3 is not installed"),
    ("python3: command not found", "python3 is not installed"),
)
SUMMARIES = ("tar: Exiting with failure status", "tar: Error is not recoverable")  # they name no cause
Input = bytes | Callable[[IO[bytes]], object]


class MachineError(ExpectedError):
    """A machine cannot be reached, or a command on it failed. The message gives the host and the cause."""


class NoSession(MachineError):
    """ssh or sudo has failed, so the command did not run, or its result is unknown."""

    def __init__(self, host: Host, errors: str) -> None:
        self.cause = explain(user_of(host), errors)
        super().__init__(f"{host.name}: {self.cause}")


def explain(user: str, errors: str) -> str:
    """Translate the error output of a failed `reporting_line` into a cause for the user."""
    if FAILED in errors:
        return complaint(errors.partition(FAILED)[0])
    causes = (cause.format(user=user or "your user") for pattern, cause in CAUSES if pattern in errors)
    return next(causes, "") or complaint(errors)


def complaint(errors: str) -> str:
    """Return the cause that a remote program's error output gives, which is usually its last line."""
    lines = [line for line in errors.strip().splitlines() if not line.startswith(SUMMARIES)]
    causes = (cause for pattern, cause in PROGRAM_CAUSES if pattern in errors)
    return next(causes, lines[-1] if lines else "the command failed without any output")


def _login(host: Host, *options: str) -> list[str]:
    """Return the `ssh` command line that logs in to a host."""
    way = MACHINE.fullmatch(host.machine)
    if way is None:
        raise MachineError(f"{host.name}: the topology does not specify a machine for this host")
    user, address, port = way.groups()
    words = [word for option in OPTIONS for word in ("-o", option)]
    words += [*options, *(("-p", port) if port else ())]
    return ["ssh", *words, f"{user}@{address}" if user else address]


def user_of(host: Host) -> str:
    """Return the ssh user for a host, or "" to use the one from the ssh configuration."""
    way = MACHINE.fullmatch(host.machine)
    return (way[1] or "") if way else ""


def port_of(host: Host) -> int:
    """Return the ssh port that the topology gives for a host, or else the standard port."""
    way = MACHINE.fullmatch(host.machine)
    return int(way[3]) if way and way[3] else 22


def command_line(host: Host, command: str, *, terminal: bool = False) -> list[str]:
    """Return the `ssh` command line that runs a shell command on a host as root."""
    if user_of(host) != "root":
        command = f"sudo -n sh -c {shlex.quote(command)}"
    return [*_login(host, *(["-t"] if terminal else [])), command]


def reporting_line(host: Host, command: str) -> list[str]:
    """Return a `command_line` that prints FAILED to stderr if the command fails. It must not use `exec`."""
    return command_line(host, f"trap '[ $? = 0 ] || echo {FAILED} >&2' EXIT; {command}")


def forward_line(host: Host, port: int, address: str = "127.0.0.1") -> list[str]:
    """Return the `ssh` command line that forwards stdin and stdout to a port as seen from the host."""
    return _login(host, "-W", f"[{address}]:{port}" if ":" in address else f"{address}:{port}")


def each[T](hosts: Sequence[Host], work: Callable[[Host], T]) -> list[T]:
    """Call `work` for all hosts in parallel. Raises one MachineError that combines all their errors."""
    if not hosts:
        return []
    with ThreadPoolExecutor(len(hosts)) as pool:
        running = [pool.submit(work, host) for host in hosts]
    problems = [error for one in running if (error := one.exception()) is not None]
    for error in problems:
        if not isinstance(error, MachineError):
            raise error
    if problems:
        raise MachineError("\n         ".join(map(str, problems)))
    return [one.result() for one in running]


def run(
    host: Host,
    command: str,
    output: Callable[[bytes], object],
    give: Input = b"",
    timeout: float | None = None,
) -> tuple[int, str]:
    """Run a shell command as root with the input `give`, and pass each piece of its stdout to `output`.

    Returns the command's own exit code and stderr. Raises NoSession or TimeoutExpired.
    """
    words, pipe = reporting_line(host, command), subprocess.PIPE
    deadline = None if timeout is None else time.monotonic() + timeout
    with (
        external.error_file() as file,
        subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=file) as process,
        ThreadPoolExecutor(1) as pool,
    ):
        assert process.stdin is not None and process.stdout is not None
        try:
            given = pool.submit(_give, process.stdin, give, process.kill)
            while piece := _read(process.stdout, deadline):
                output(piece)
            code = process.wait(_left(deadline))
        except TimeoutError, subprocess.TimeoutExpired:
            raise subprocess.TimeoutExpired(words, timeout or 0) from None
        finally:
            process.kill()
        is_complete = given.result()
        file.seek(0)
        errors = file.read().decode(errors="replace")
    if code != 0 and FAILED not in errors:
        raise NoSession(host, errors)
    if code == 0 and not is_complete and callable(give):
        return 1, errors or "the command has not read all of its input"
    return code, errors.partition(FAILED)[0]


def _left(deadline: float | None) -> float | None:
    return None if deadline is None else max(0.0, deadline - time.monotonic())


def _read(pipe: IO[bytes], deadline: float | None) -> bytes:
    """Return the next piece from a pipe, or b"" at its end. Raises TimeoutError at the deadline."""
    with selectors.PollSelector() as selector:
        selector.register(pipe, selectors.EVENT_READ)
        if _left(deadline) == 0 or not selector.select(_left(deadline)):
            raise TimeoutError
    return os.read(pipe.fileno(), 1 << 16)


@dataclass(frozen=True)
class Remote:
    """Runs the commands that must succeed on one machine."""

    host: Host

    def run(
        self,
        command: str,
        give: Input = b"",
        on_line: Callable[[str], None] = lambda line: None,
        may_fail: Sequence[int] = (),
    ) -> tuple[int, str]:
        """Run a shell command as root, with `give` as its input. Returns the exit code and the output.

        Raises MachineError if it fails with a code that is not in `may_fail`, or if ssh or sudo fails.
        """
        lines: list[bytes] = [b""]

        def collect(piece: bytes) -> None:
            *complete, rest = (lines.pop() + piece).split(b"\n")
            lines.extend([*complete, rest])
            for line in complete:
                on_line(line.decode(errors="replace"))

        code, errors = run(self.host, command, collect, give)
        if lines[-1]:
            on_line(lines[-1].decode(errors="replace"))
        if code != 0 and code not in may_fail:
            raise MachineError(f"{self.host.name}: {complaint(errors)}")
        return code, b"\n".join(lines).decode(errors="replace")

    @contextlib.contextmanager
    def hold(self, program: Sequence[str], ready: str) -> Iterator[subprocess.Popen[str]]:
        """Run a remote program that exits when its stdin closes, and keep it running during the block.

        The block begins once the program prints the line `ready`. Raises MachineError if it exits before
        that.
        """
        command, pipe = reporting_line(self.host, shlex.join(program)), subprocess.PIPE
        # It gets its own session, because Ctrl-C must not close the connection before the program cleans up.
        process = subprocess.Popen(
            command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True, start_new_session=True
        )
        assert process.stdout is not None
        try:
            output = ""
            while (line := process.stdout.readline()).strip() != ready:
                if not line:
                    raise MachineError(f"{self.host.name}: {explain(user_of(self.host), output)}")
                output += line
            yield process
        finally:
            process.communicate()  # closes its input


def _give(stdin: IO[bytes], give: Input, abort: Callable[[], None]) -> bool:
    """Write the input to the pipe and close it. Returns False if the reader closed the pipe first."""
    try:
        with stdin:
            try:
                stdin.write(give) if isinstance(give, bytes) else give(stdin)
            except BrokenPipeError:
                raise
            except BaseException:
                abort()  # otherwise the command would take a part of the input for all of it
                raise
    except BrokenPipeError:
        return False
    return True
