"""Runs commands on machines through the system's `ssh`, with the user's configuration and keys."""

from __future__ import annotations

import contextlib
import shlex
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import IO, TypeVar

from deploy import ExpectedError
from deploy.topology import Host
from deploy.topology.fields import MACHINE

# A dead connection is detected after 15 s. Password prompts are disabled, because many hosts are contacted at
# once.
OPTIONS = ("BatchMode=yes", "ConnectTimeout=10", "ServerAliveInterval=5", "ServerAliveCountMax=3")
# Common error messages of ssh, sudo and tar, with an explanation for the user. The first match wins.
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
    ("No space left", "its disk is full"),
    ("python3: not found", "python3 is not installed"),
    ("python3: command not found", "python3 is not installed"),
    ("closed by remote host", "the connection broke; run the command again to continue"),
    ("Broken pipe", "the connection broke; run the command again to continue"),
    ("not responding", "the connection broke; run the command again to continue"),
)
Input = bytes | Callable[[IO[bytes]], object]
T = TypeVar("T")


class MachineError(ExpectedError):
    """A machine cannot be reached, or a command on it failed. The message gives the host and the cause."""


def explain(user: str, words: str) -> str:
    """Translate the error output of a failed remote command into a cause for the user."""
    for pattern, cause in CAUSES:
        if pattern in words:
            return cause.format(user=user or "your user")
    return (words.strip().splitlines() or ["the command failed without any output"])[-1]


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


def command_line(host: Host, command: str, *, terminal: bool = False) -> list[str]:
    """Return the `ssh` command line that runs a shell command on a host as root."""
    if user_of(host) != "root":
        command = f"sudo -n sh -c {shlex.quote(command)}"
    return [*_login(host, *(["-t"] if terminal else [])), command]


def forward_line(host: Host, port: int, address: str = "127.0.0.1") -> list[str]:
    """Return the `ssh` command line that forwards stdin and stdout to a port as seen from the host."""
    return _login(host, "-W", f"[{address}]:{port}" if ":" in address else f"{address}:{port}")


def each(hosts: Sequence[Host], work: Callable[[Host], T]) -> list[T]:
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


@dataclass(frozen=True)
class Remote:
    """Runs commands on one machine."""

    host: Host

    def run(
        self,
        command: str,
        give: Input = b"",
        on_line: Callable[[str], None] = lambda line: None,
        may_fail: Sequence[int] = (),
    ) -> tuple[int, str]:
        """Run a shell command as root, with `give` as its input. Returns the exit code and the output.

        Raises MachineError if it fails with a code that is not in `may_fail`.
        """
        with tempfile.TemporaryFile() as errors:
            process = subprocess.Popen(
                command_line(self.host, command), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
            )
            assert process.stdin is not None and process.stdout is not None
            try:
                broken = _give(process.stdin, give)
                lines = []
                for line in process.stdout:
                    lines.append(line.decode(errors="replace"))
                    on_line(lines[-1].rstrip("\n"))
                code = process.wait()
            finally:
                process.kill()
                process.wait()
                process.stdout.close()
            errors.seek(0)
            words = errors.read().decode(errors="replace")
        if broken or (code != 0 and code not in may_fail):
            raise MachineError(f"{self.host.name}: {explain(user_of(self.host), words)}")
        return code, "".join(lines)

    @contextlib.contextmanager
    def hold(self, program: Sequence[str], ready: str) -> Iterator[subprocess.Popen[str]]:
        """Run a remote program that exits when its stdin closes, and keep it running during the block.

        The block begins once the program prints the line `ready`. Raises MachineError if it exits before
        that.
        """
        command, pipe = command_line(self.host, shlex.join(program)), subprocess.PIPE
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


def _give(stdin: IO[bytes], give: Input) -> bool:
    """Write the input to the pipe and close it. Returns True if the reader closed the pipe first."""
    try:
        with stdin:
            stdin.write(give) if isinstance(give, bytes) else give(stdin)
    except BrokenPipeError:
        return True
    return False
