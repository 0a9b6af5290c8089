"""The kubelet's side of the shim: starts it, and sends it requests."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

from componentbase import installed
from kubelet.cri.interface import RuntimeFailure
from kubelet.embedded import detach
from kubelet.embedded.relay import HEAD, RESULT
from kubelet.embedded.shim import OK, SOCKET

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT = 60.0


def find_runc() -> str:
    """The path of runc. Raises `RuntimeFailure`."""
    found = installed.runc()
    if found is None:
        raise RuntimeFailure(installed.NO_RUNC)
    return str(found)


async def start_shim(bundle: Path) -> None:
    """Start a shim and wait until its container runs. Raises `RuntimeFailure` with the reason."""
    code = f"import sys; sys.path.insert(0, {str(ROOT)!r}); from kubelet.embedded.shim import main; main()"
    command = [sys.executable, "-I", "-S", "-B", "-c", code, str(bundle)]  # -S: site packages take long
    with (bundle / "errors").open("ab") as errors:
        process = await asyncio.create_subprocess_exec(
            *command,
            env={name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=errors,
        )
    assert process.stdout is not None
    try:
        async with asyncio.timeout(TIMEOUT):
            report = await process.stdout.read()
    except TimeoutError as error:
        raise RuntimeFailure(f"the shim sent no report within {TIMEOUT:.0f}s") from error
    finally:
        await process.wait()
    if report != detach.STARTED_LINE:
        last_error = (bundle / "errors").read_text().strip().rpartition("\n")[2]
        raise RuntimeFailure(report.decode(errors="replace").strip() or f"the shim died: {last_error}")


class ShimGone(RuntimeFailure):
    """The container's shim does not respond, because the container has exited."""


async def connect_shim(
    directory: Path, request: dict[str, object]
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Send a request to a shim and wait until it agrees. Raises `ShimGone`.

    The connection stays open until the shim exits.
    """
    try:
        parent_dir = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    except FileNotFoundError as error:
        raise ShimGone(str(error)) from error
    try:
        # Socket paths are limited to 108 bytes. The path through a descriptor is always short enough.
        path = f"/proc/self/fd/{parent_dir}/{SOCKET}"
        reader, writer = await asyncio.open_unix_connection(path)
    except (FileNotFoundError, ConnectionRefusedError) as error:
        raise ShimGone(str(error)) from error
    finally:
        os.close(parent_dir)
    try:
        writer.write(json.dumps(request).encode() + b"\n")
        async with asyncio.timeout(TIMEOUT):
            response = await reader.readline()
    except (ConnectionError, TimeoutError) as error:
        writer.close()
        raise ShimGone(str(error)) from error
    except asyncio.CancelledError:
        writer.close()
        raise
    if response != OK:
        writer.close()
        raise ShimGone("the shim exited")
    return reader, writer


async def send_to_shim(directory: Path, request: dict[str, object]) -> None:
    """Send a request to a shim and close the connection. Raises `ShimGone`."""
    _, writer = await connect_shim(directory, request)
    writer.close()


async def read_output(reader: asyncio.StreamReader, deliver: Callable[[int, bytes], Awaitable[None]]) -> int:
    """Pass on each channel's data of an exec or attach. Returns the exit code. Raises `RuntimeFailure`."""
    while True:
        try:
            channel, length = HEAD.unpack(await reader.readexactly(HEAD.size))
            data = await reader.readexactly(length)
        except (asyncio.IncompleteReadError, ConnectionError) as error:
            raise ShimGone("the shim closed the connection before the end of the output") from error
        if channel == RESULT:
            result = json.loads(data)
            if "error" in result:
                raise RuntimeFailure(result["error"])
            return int(result["code"])
        await deliver(channel, data)
