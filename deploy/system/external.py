"""Runs an external program that must succeed, and reports its failure in one line."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO, Any

from componentbase import linux

SHOWN = 300  # characters of the program's error output


def error_file() -> IO[bytes]:
    """Return a file for a program's error output. It is in memory, because the error may be a full disk."""
    return os.fdopen(linux.memory_file("errors"), "r+b")


def all_lines(errors: str) -> str:
    return " ".join(errors.split())[-SHOWN:]


def first_line(errors: str) -> str:
    return errors.partition("\n")[0]


def last_line(errors: str) -> str:
    """Return the last line, which is the exception if a Python program has failed."""
    return errors.rpartition("\n")[2]


def run(
    command: Sequence[str | Path],
    timeout: float | None,
    error: Callable[[str], Exception] = OSError,
    name: str = "",
    *,
    stdin: str = "",
    shorten: Callable[[str], str] = all_lines,
    **options: Any,
) -> str:
    """Run a program and return its output. `options` are passed to `subprocess.run`.

    If the program fails or times out, `error` is raised. The message contains `name` (by default the
    program's name) and the error output as shortened by `shorten`. OSError is raised if the program cannot be
    started.
    """
    name = name or Path(command[0]).name
    try:
        done = subprocess.run(
            command, input=stdin, capture_output=True, errors="replace", timeout=timeout, **options
        )
    except subprocess.TimeoutExpired:
        raise error(f"{name}: did not exit within {timeout:g} s") from None
    if done.returncode != 0:
        cause = shorten(done.stderr.strip()).removeprefix(f"{name}: ")
        raise error(f"{name}: {cause or f'exit code {done.returncode}'}")
    return str(done.stdout)


def python_environment() -> dict[str, str]:
    """Return an environment in which a child process can import the same packages as this process."""
    return {**os.environ, "PYTHONPATH": os.pathsep.join(entry for entry in sys.path if entry)}


def finish(process: subprocess.Popen[bytes], timeout: float) -> None:
    """Wait for a process to exit, and kill it after `timeout` seconds."""
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(timeout)
    process.kill()
    process.wait()
