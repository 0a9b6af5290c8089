"""Runs a program from an event loop.

uvloop would fork the whole daemon for it, which costs more than most programs. `subprocess` uses vfork.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence


async def run(
    argv: Sequence[str], stdin: bytes | None = None, env: Mapping[str, str] | None = None
) -> tuple[int, bytes, str]:
    """Run a program until it exits. Returns its exit status, stdout and stderr. Raises OSError.

    The caller sets the deadline. When it is cancelled, the program is killed, and has exited on return.
    """
    process = _start(argv, subprocess.DEVNULL if stdin is None else subprocess.PIPE, env)
    exited = asyncio.get_running_loop().run_in_executor(None, process.communicate, stdin)
    try:
        output, complaint = await asyncio.shield(exited)
    except BaseException:
        process.kill()
        await asyncio.to_thread(process.wait)
        raise
    return process.returncode, output, complaint.decode("utf-8", "replace").strip()


def _start(argv: Sequence[str], stdin: int, env: Mapping[str, str] | None) -> subprocess.Popen[bytes]:
    return subprocess.Popen(argv, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=env)


@contextlib.asynccontextmanager
async def running(*argv: str) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a program until the end of the block. Its errors are part of its output."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *argv, stdin=pipe, stdout=pipe, stderr=asyncio.subprocess.STDOUT
    )
    try:
        yield process
    finally:
        assert process.stdin is not None
        process.stdin.close()
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
