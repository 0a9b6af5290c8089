"""Finds the plugins of this node, and passes each to the handler of its type: CSI, DRA or device plugin.

A plugin creates a socket in `<root>/plugins_registry`. The kubelet asks there for the plugin's type, name and
endpoint, and reports whether it was registered. When the socket disappears, the plugin is gone. A new socket
in its place is a restarted plugin.

Upstream: pluginmanager.
"""

from __future__ import annotations

import asyncio
import logging
import stat
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure, invoke
from componentbase.csi.pb import registration_pb2 as pb
from componentbase.csi.pb import registration_pb2_grpc as stubs
from componentbase.grpcio import connect
from componentbase.tasks import forever
from kubelet.base.directories import holds_nothing
from kubelet.base.supervisor import reason

log = logging.getLogger(__name__)

SCAN = 1.0  # seconds between two scans of the directory
CALL_TIMEOUT = 15.0

Identity = tuple[int, int]  # inode and time of creation of a socket


class PluginHandler(Protocol):
    """Takes the plugins of one type. During an update two have the same name, so the socket is the key."""

    async def register(self, about: pb.PluginInfo, socket: Path) -> None:
        """The text of an exception goes to the plugin."""

    async def deregister(self, socket: Path) -> None: ...


@dataclass(slots=True)
class _Plugin:
    identity: Identity
    backoff: Backoff
    handler: PluginHandler | None = None  # None until it is registered
    retry_at: float | None = 0.0  # None once it has been told of its registration


class PluginManager:
    """`handlers` are by the plugin's type. They may need the Node, so nothing happens before `has_node`."""

    def __init__(
        self, root: Path, handlers: Mapping[str, PluginHandler], has_node: Callable[[], bool], clock: Clock
    ) -> None:
        self._directory = root / "plugins_registry"
        self._drivers = root / "plugins"
        self._handlers = handlers
        self._has_node = has_node
        self._clock = clock
        self._plugins: dict[Path, _Plugin] = {}

    async def run(self) -> None:
        """Scan for plugins until cancelled."""
        # The manifests of CSI drivers mount this folder with `type: Directory`.
        await asyncio.to_thread(self._drivers.mkdir, mode=0o750, parents=True, exist_ok=True)
        try:
            await forever("plugin registration", self._scan, SCAN, on_beat=True, clock=self._clock)
        finally:
            for socket in list(self._plugins):
                await self._deregister(socket)

    async def _scan(self) -> None:
        if not self._has_node():
            return
        unused = holds_nothing(self._directory) and self._directory.is_dir()
        found = {} if unused else await asyncio.to_thread(_find_sockets, self._directory)
        for socket, plugin in list(self._plugins.items()):
            if found.get(socket) != plugin.identity:
                await self._deregister(socket)
        attempts = []
        for socket, identity in found.items():
            plugin = self._plugins.setdefault(socket, _Plugin(identity, Backoff(0.5, 60.0)))
            if plugin.retry_at is not None and plugin.retry_at <= self._clock.monotonic():
                attempts.append(self._register_and_notify(socket, plugin))
        await asyncio.gather(*attempts)

    async def _deregister(self, socket: Path) -> None:
        handler = self._plugins.pop(socket).handler
        if handler is not None:
            await handler.deregister(socket)

    async def _register_and_notify(self, socket: Path, plugin: _Plugin) -> None:
        """A later scan repeats whichever of the two steps has failed."""
        generated: Any = stubs  # the generated stubs have no types
        status = pb.RegistrationStatus(plugin_registered=True)
        async with connect(str(socket)) as channel:
            stub = generated.RegistrationStub(channel)
            try:
                if plugin.handler is None:
                    about = await invoke(stub, "GetInfo", pb.InfoRequest(), CALL_TIMEOUT)
                    plugin.handler = await self._register(about, socket)
            except Exception as error:
                log.warning("plugin not registered: %s", reason(error), extra={"socket": str(socket)})
                status = pb.RegistrationStatus(error=str(error))
            plugin.retry_at = self._clock.monotonic() + plugin.backoff.next()
            try:
                await invoke(stub, "NotifyRegistrationStatus", status, CALL_TIMEOUT)
            except DriverFailure as error:
                log.debug("plugin not notified: %s", error, extra={"socket": str(socket)})
                return
        if status.plugin_registered:
            plugin.retry_at = None

    async def _register(self, about: pb.PluginInfo, socket: Path) -> PluginHandler:
        handler = self._handlers.get(about.type)
        if handler is None:
            known = ", ".join(self._handlers)
            raise ValueError(f"plugins of type {about.type!r} are not supported, only {known}")
        await handler.register(about, socket)
        return handler


def _find_sockets(directory: Path) -> dict[Path, Identity]:
    """The sockets below a directory, which is created if necessary."""
    directory.mkdir(mode=0o750, parents=True, exist_ok=True)
    found = {}
    for path in sorted(directory.rglob("*")):
        try:
            about = path.lstat()
        except FileNotFoundError:
            continue
        if stat.S_ISSOCK(about.st_mode) and not path.name.startswith("."):
            found[path] = (about.st_ino, about.st_ctime_ns)
    return found
