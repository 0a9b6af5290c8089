"""Gives a configuration to the HAProxy that runs beside us, through its files and its master's socket.

A change of pods is a few commands to the running process. Any other change is a reload: a new process takes
over the listening sockets, and the old one exits with its last connection.

A request whose pod has exited retries for three seconds, in the process that took it. So processes that were
just replaced get the changes of pods too. HAProxy accepts these only during its `grace`, in which it would
also go on listening. So we close the frontends of a replaced process ourselves.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import time
from pathlib import Path

from apimachinery import atomicfile
from componentbase.backoff import Backoff
from componentbase.tasks import deadline
from controllers.ingress.config import FILE, GRACE, MASTER, Config
from controllers.ingress.syntax import SUFFIXES

START_TIMEOUT = 60.0  # seconds for HAProxy to start, or to load a configuration
COMMAND_TIMEOUT = 10.0  # seconds for one command
MOST_COMMANDS = 200  # a reload is faster than more
GOOD = ("", "New server registered.", "Already exists a server with the same name in backend.")
_PID = re.compile(r"^Pid: (\d+)", re.MULTILINE)
_FRONTEND = re.compile(r"^(\w+),FRONTEND,", re.MULTILINE)

log = logging.getLogger(__name__)


class Proxy:
    """One HAProxy in master-worker mode, whose files are in `folder`. `reloads` counts its reloads."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._running: Config | None = None
        self._replaced: dict[str, float] = {}  # the pids of old workers, with the end of their grace
        self.reloads = 0

    async def serve(self, config: Config) -> None:
        """Return once new requests follow this configuration. Raises OSError, TimeoutError."""
        old, self._running = self._running, None  # after an error, only a reload gives a known state
        if config != old:
            await asyncio.to_thread(self._write, config)
            commands = None if old is None else config.commands_after(old)
            if commands is None or len(commands) > MOST_COMMANDS or not await self._accepts(commands):
                await self._reload(START_TIMEOUT + config.hashing_seconds)
                await asyncio.to_thread(self._remove_unused, config)
            await self._update_replaced(config.server_commands(old or config)[:MOST_COMMANDS])
        self._running = config

    def _write(self, config: Config) -> None:
        """The file always has the present servers too, since HAProxy may be started again at any time."""
        new = {name: content for name, content in config.files.items() if not (self._folder / name).exists()}
        for name, content in (*new.items(), (FILE, config.text.encode())):
            atomicfile.write(self._folder / name, content, atomicfile.PRIVATE)

    def _remove_unused(self, config: Config) -> None:
        for path in self._folder.iterdir():
            if path.suffix in SUFFIXES and path.name not in config.files:
                path.unlink()

    async def _accepts(self, commands: list[str]) -> bool:
        for command in commands:
            if (reply := await self._command(f"@1 {command}")) not in GOOD:
                log.warning("a reload replaces a command that failed: %s", reply, extra={"command": command})
                return False
        return True

    async def _update_replaced(self, commands: list[str]) -> None:
        """A worker may have exited, or may lack a backend. Then it has no request that needs the command."""
        self._replaced = {pid: end for pid, end in self._replaced.items() if end > time.monotonic()}
        for pid in self._replaced:
            for command in commands:
                await self._command_to_old(pid, command)

    async def _command_to_old(self, pid: str, command: str) -> str:
        with contextlib.suppress(ConnectionError):
            return await self._command(f"@!{pid} {command}")
        return ""

    async def _reload(self, seconds: float) -> None:
        async with deadline(seconds, "a new process of HAProxy (its log may say why)"):
            old = await self._worker(other_than="")
            await self._command("reload")
            await self._worker(other_than=old)
            for name in _FRONTEND.findall(await self._command_to_old(old, "show stat -1 1 -1")):
                await self._command_to_old(old, f"shutdown frontend {name}")
        self._replaced[old] = time.monotonic() + GRACE
        self.reloads += 1
        log.info("reloaded")

    async def _worker(self, *, other_than: str) -> str:
        """Wait for a worker, and return its pid. The master does not respond while it starts or reloads."""
        backoff = Backoff(0.005, 0.2)
        while True:
            try:
                found = _PID.search(await self._command("@1 show info"))
            except OSError:
                found = None
            if found and found[1] != other_than:
                return found[1]
            await asyncio.sleep(backoff.next())

    async def _command(self, command: str) -> str:
        """One command to the master. With `@1` before it, the present worker gets it."""
        async with deadline(COMMAND_TIMEOUT, f"HAProxy's reply to `{command}`"):
            reader, writer = await asyncio.open_unix_connection(self._folder / MASTER)
            try:
                writer.write(f"{command}\n".encode())
                writer.write_eof()
                return (await reader.read()).decode(errors="replace").strip()
            except ConnectionResetError:
                if command != "reload":  # the master executes itself anew, and may reset the connection
                    raise
                return ""
            finally:
                writer.close()
