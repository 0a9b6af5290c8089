"""Serves gRPC on a socket file of the kubelet."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

import grpc
import grpc.aio

from kubelet.base import safepaths


def _bind(server: grpc.aio.Server, directory: int, path: Path, mode: int | None) -> None:
    """The socket takes the place of an old one. Its path may be too long for an address."""
    path.unlink(missing_ok=True)
    try:
        server.add_insecure_port(f"unix:{safepaths.by_descriptor(directory)}/{path.name}")
    except RuntimeError as error:
        raise OSError(f"cannot listen on {path}") from error
    if mode is not None:
        path.chmod(mode)


async def serve(services: Sequence[grpc.GenericRpcHandler], path: Path, mode: int | None = None) -> None:
    """Serve until cancelled. Raises OSError."""
    await asyncio.to_thread(path.parent.mkdir, mode=0o750, parents=True, exist_ok=True)
    with safepaths.opened(path.parent, os.O_PATH | os.O_DIRECTORY) as directory:
        server = grpc.aio.server(handlers=services)
        _bind(server, directory, path, mode)
        await server.start()
        try:
            await asyncio.Event().wait()
        finally:
            await server.stop(None)
