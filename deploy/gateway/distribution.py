"""Runs the local registry, Debian's `docker-registry`, starting it on the first connection.

It listens on a Unix socket in the router's private /run, so only the gateway can reach it.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from componentbase import tasks
from componentbase.backoff import Backoff
from deploy.advice import hardway
from deploy.gateway.prepare import NotPrepared

START_TIMEOUT = 30.0
END_TIMEOUT = 2.0
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def configuration(socket: Path, storage: Path) -> dict[str, Any]:
    """Return the docker-registry configuration, with periodic health checks off so that it stays idle."""
    return {
        "version": "0.1",
        "log": {"level": "warn", "accesslog": {"disabled": True}},
        "storage": {"filesystem": {"rootdirectory": str(storage)}, "delete": {"enabled": True}},
        "http": {"net": "unix", "addr": str(socket), "relativeurls": True},
        "health": {"storagedriver": {"enabled": False}},
    }


class Distribution:
    """Manages the docker-registry process. `storage` holds its images, and `run` its socket and config."""

    def __init__(self, run: Path, storage: Path, program: Callable[[], Awaitable[Path]]) -> None:
        self.socket, self._settings = run / "registry.sock", run / "registry.json"
        self._storage, self._program = storage, program
        self._process: subprocess.Popen[bytes] | None = None
        self._turn = asyncio.Lock()

    async def connect(self) -> Streams:
        """Connect to the registry, starting it first if it is not running. Raises NotPrepared."""
        async with self._turn:
            try:
                return await self._connect() or await self._start()
            except OSError as error:
                raise NotPrepared(str(error)) from error

    async def _connect(self) -> Streams | None:
        """Connect to a running registry, even one left by a killed gateway.

        Returns None if none is listening.
        """
        try:
            return await asyncio.open_unix_connection(str(self.socket))
        except FileNotFoundError, ConnectionRefusedError:
            return None

    async def _start(self) -> Streams:
        await self.end()
        program = await self._program()
        self._settings.write_text(json.dumps(configuration(self.socket, self._storage)))
        # The registry reads REGISTRY_* variables as settings, and podman's variables use that prefix too.
        self._process = subprocess.Popen([program, "serve", self._settings], env={})  # noqa: ASYNC220
        pause = Backoff(0.01, 0.2)
        async with tasks.deadline(START_TIMEOUT, f"the start of {program.name}"):
            while (streams := await self._connect()) is None:
                if (code := self._process.poll()) is not None:
                    raise NotPrepared(
                        f"{program.name} exited with {code}: see `{hardway('logs router gateway')}`"
                    )
                await asyncio.sleep(pause.next())
        return streams

    async def end(self) -> None:
        """Kill the registry process. This is safe, because it writes each file with an atomic rename."""
        process, self._process = self._process, None
        if process is not None:
            process.kill()
            await asyncio.to_thread(process.wait, END_TIMEOUT)
