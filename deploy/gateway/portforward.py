"""Opens the port forwards that the `services` module computes, relays their traffic, and closes them."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import logging
import os
import socket
import struct
import time
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from apimachinery import atomicfile
from componentbase import udp
from componentbase.backoff import Backoff
from componentbase.tasks import Background
from deploy.gateway import datagrams, relay
from deploy.gateway.services import PRIVILEGED, SHIFT, Front, PortForward, Target, url
from deploy.gateway.sockets import ClusterNetwork
from deploy.system import namespaces

log = logging.getLogger(__name__)

CONNECT_TIMEOUT = 2.0  # seconds per target; then the next one is tried
PROGRAMMING_DELAY = 3.0  # seconds by which kube-proxy may lag behind the gateway in applying a change
RETRY = 5.0  # seconds between attempts to bind a port that is in use


def _bound(front: Front, port: int) -> socket.socket:
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM if front.protocol == "TCP" else socket.SOCK_DGRAM)
    sock.setblocking(False)
    return namespaces.bound(sock, front.address, port, reuse=front.protocol == "TCP")


def listen(front: Front) -> tuple[socket.socket, int]:
    """Bind a port forward's port on the machine, and return the socket and the actual port. Raises OSError.

    If a port below 1024 is forbidden or in use, the port plus SHIFT is used instead.
    """
    try:
        return _bound(front, front.port), front.port
    except OSError as error:
        if front.port >= PRIVILEGED or error.errno not in (errno.EACCES, errno.EADDRINUSE):
            raise
    return _bound(front, front.port + SHIFT), front.port + SHIFT


def _reset(writer: asyncio.StreamWriter) -> None:
    """Reset the connection, so that the client does not see an empty response (SO_LINGER with 0 seconds)."""
    sock = writer.get_extra_info("socket")
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


class PortForwarder:
    """Keeps the machine's port forwards in sync with the desired set, which the `plan` callback returns."""

    def __init__(
        self, cluster: ClusterNetwork, plan: Callable[[], Mapping[Front, PortForward]], report: Path
    ) -> None:
        self._cluster = cluster
        self._plan = plan
        self._report = report
        self._wanted: Mapping[Front, PortForward] = {}
        self._open: dict[Front, tuple[int, Callable[[], None]]] = {}
        self._problems: dict[Front, str] = {}
        self._turns: Counter[Front] = Counter()
        self.changed = asyncio.Event()
        self.followed = asyncio.Event()  # set after each run of the plan

    async def run(self) -> None:
        """Open and close port forwards to match the plan, until cancelled."""
        async with Background("port forwards") as background:
            try:
                while True:
                    self.changed.clear()
                    await self._follow(background)
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(RETRY if self._problems else None):
                            await self.changed.wait()
            finally:
                for _, close in self._open.values():
                    close()
                self._report.unlink(missing_ok=True)

    async def _follow(self, background: Background) -> None:
        self._wanted = self._plan()
        for front in [front for front in self._open if front not in self._wanted]:
            self._open.pop(front)[1]()
            del self._turns[front]
            log.info("closed", extra={"listener": f"{front.address}:{front.port}"})
        self._problems = {}
        for front in self._wanted:
            if front not in self._open:
                try:
                    await self._enter(front, background)
                except OSError as error:
                    self._problems[front] = error.strerror or str(error)
        self._write()
        self.followed.set()

    async def _enter(self, front: Front, background: Background) -> None:
        sock, port = listen(front)
        if front.protocol == "TCP":
            server = await asyncio.start_server(
                lambda *pair: self._serve(front, pair), sock=sock, backlog=512
            )
            self._open[front] = port, server.close
        else:
            relays = datagrams.Relays(
                partial(self._far_end, front), partial(self._is_serving, front), background
            )
            transport = await udp.open_transport(relays, sock=sock)
            self._open[front] = port, transport.close
        log.info(
            "opened", extra={"listener": f"{front.address}:{port}", "service": self._wanted[front].service}
        )

    async def _serve(self, front: Front, near: tuple[asyncio.StreamReader, asyncio.StreamWriter]) -> None:
        forward = self._wanted.get(front)
        far = None
        if forward is not None and forward.admits(near[1].get_extra_info("peername")[0]):
            far = await self._dial(front, forward)
        if far is None:
            _reset(near[1])
            return
        await relay.join(near, await asyncio.open_connection(sock=far))

    def _next_order(self, front: Front) -> tuple[Target, ...]:
        forward = self._wanted.get(front)
        if forward is None:
            return ()
        self._turns[front] += 1
        return forward.order(self._turns[front])

    async def _dial(self, front: Front, forward: PortForward) -> socket.socket | None:
        """Connect to the first target that accepts, or return None.

        Retries briefly if the Service has pods.
        """
        deadline, backoff = time.monotonic() + PROGRAMMING_DELAY, Backoff(0.1, 0.5)
        failures = {}
        while True:
            for address, port, via in self._next_order(front):
                try:
                    return await self._cluster.dial(address, port, CONNECT_TIMEOUT, via)
                except OSError as error:  # includes TimeoutError
                    failures[f"{address}:{port}"] = os.strerror(error.errno or errno.ETIMEDOUT)
            if not forward.pods or time.monotonic() >= deadline:
                break
            await asyncio.sleep(backoff.next())
        causes = "; ".join(f"{target}: {cause}" for target, cause in failures.items())
        log.info("no connection: %s", causes or "no node can serve it", extra={"service": forward.service})
        return None

    async def _far_end(self, front: Front, client: str) -> tuple[socket.socket, Target] | None:
        """Return a connected socket and its target for a new UDP client, or None to reject the client."""
        forward = self._wanted.get(front)
        if forward is None or not forward.admits(client):
            return None
        for target in self._next_order(front):
            with contextlib.suppress(OSError):  # the router has no route to it
                made = await self._cluster.dial(
                    target.address, target.port, via=target.via, kind=socket.SOCK_DGRAM
                )
                return made, target
        return None

    def _is_serving(self, front: Front, target: Target) -> bool:
        forward = self._wanted.get(front)
        return forward is not None and target in (*forward.targets, *forward.fallbacks)

    def _write(self) -> None:
        """Write the file that `hardway status` and `hardway open` read."""
        rows = []
        for front, forward in self._wanted.items():
            port = self._open[front][0] if front in self._open else front.port
            rows.append(
                {
                    "service": forward.service,
                    "kind": forward.kind,
                    "port": front.port,
                    "url": url(front, port, forward.port_name),
                    "socket": [front.protocol, front.address, port],
                    "pods": forward.pods,
                    "problem": self._problems.get(front, ""),
                }
            )
        atomicfile.write(self._report, json.dumps(rows).encode(), durable=False)
