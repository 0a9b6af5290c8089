"""Runs the programs that write the parts of a backup."""

from __future__ import annotations

import math
import os
import re
import select
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from typing import IO

from deploy.access.host import ClusterHost, HostUnreachable
from deploy.system import external
from deploy.topology import Host

SILENCE = 120.0  # seconds without output after which a program is aborted
LOOK = 1.0
NO_FILE = 3  # an exit code that cat, sudo and ssh do not use

Access = Callable[[Host], ClusterHost]


class Failed(Exception):
    """A subprocess failed. The message is its last error line, and `host` is where it ran, if known."""

    def __init__(self, message: str, code: int | None = None, host: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.host = host


def append(
    command: Sequence[str],
    target: IO[bytes],
    exit_codes: Sequence[int] = (0,),
    on_progress: Callable[[], None] = lambda: None,
    *,
    given: IO[bytes] | None = None,
    harmless: re.Pattern[str] | None = None,
) -> int:
    """Append the output of a program to a file, and return its exit code. Raises Failed or OSError.

    `given` is its input. The exit codes 1 and 2 are accepted if all of its error messages match `harmless`.
    """
    with external.error_file() as errors:
        # The program writes to a pipe. If it had the file itself, a child process that outlived it could keep
        # writing to the file.
        process = subprocess.Popen(
            command, stdin=given or subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
        )
        assert process.stdout is not None
        try:
            _copy(process.stdout.fileno(), target, on_progress)
            code = process.wait(SILENCE)
        except subprocess.TimeoutExpired:
            raise Failed(f"the program did not exit within {SILENCE:g} s") from None
        finally:
            process.stdout.close()
            process.terminate()  # unlike SIGKILL, this lets its shell traps run
            external.finish(process, LOOK)
        errors.seek(0)
        lines = errors.read().decode(errors="replace").strip().splitlines()
    if code not in exit_codes:
        _raise_unless_harmless(code, lines, harmless)
    return code


def _raise_unless_harmless(code: int, lines: Sequence[str], harmless: re.Pattern[str] | None) -> None:
    causes = [line for line in lines if "Exiting with failure" not in line and "not recoverable" not in line]
    serious = [line for line in causes if harmless is None or not harmless.search(line)]
    if serious or not causes or code not in (1, 2):  # other codes come from ssh or from a signal
        raise Failed((serious or causes or [f"exit code {code}"])[-1], code)


def on_host(host: ClusterHost, script: str) -> list[str]:
    """Return the command line that runs a shell script on a host. Raises HostDown or Failed."""
    try:
        return host.command(["sh", "-c", script])
    except HostUnreachable as error:
        raise Failed(error.cause, host=host.host) from None


def read(host: ClusterHost, path: str) -> bytes | None:
    """Return the content of a file on a host, or None if it does not exist. Raises HostDown or Failed."""
    script = f"[ -f {shlex.quote(path)} ] || exit {NO_FILE}; cat {shlex.quote(path)}"
    with tempfile.TemporaryFile() as file:
        if append(on_host(host, script), file, exit_codes=(0, NO_FILE)) == NO_FILE:
            return None
        file.seek(0)
        return file.read()


def _copy(source: int, target: IO[bytes], on_progress: Callable[[], None]) -> None:
    """Copy a pipe to `target` until EOF, calling `on_progress` at most once every LOOK seconds."""
    reported = -math.inf
    while True:
        if not select.select([source], [], [], SILENCE)[0]:
            raise Failed(f"the program produced no output for {SILENCE:g} s")
        if not (piece := os.read(source, 1 << 20)):
            target.flush()
            return
        target.write(piece)
        if time.monotonic() > reported + LOOK:
            on_progress()
            reported = time.monotonic()
