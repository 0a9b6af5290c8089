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
from collections.abc import Callable, Container, Mapping
from functools import partial
from pathlib import Path

from apimachinery import atomicfile
from componentbase import udp
from componentbase.backoff import Backoff
from componentbase.tasks import Background, wait_at_most
from deploy.gateway import datagrams, ports, relay
from deploy.gateway.services import PRIVILEGED, SHIFT, Front, PortForward, Row, Target, url
from deploy.gateway.sockets import ClusterNetwork
from deploy.system import namespaces

log = logging.getLogger(__name__)

CONNECT_TIMEOUT = 2.0  # seconds per target; then the next one is tried
PROGRAMMING_DELAY = 3.0  # seconds by which kube-proxy may lag behind the gateway in applying a change
RETRY = 5.0  # seconds between attempts to bind a port that is in use
SHIFTS = 4  # port 80 can become 8080, 16080, 24080 or 32080


def _bound(front: Front, port: int) -> socket.socket:
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM if front.protocol == "TCP" else socket.SOCK_DGRAM)
    sock.setblocking(False)
    return namespaces.bound(sock, front.address, port, reuse=front.protocol == "TCP")


def other_ports(front: Front, wanted: Container[Front]) -> list[int]:
    """Return the ports to try if a port below 1024 is forbidden or in use, except those that are wanted."""
    shifted = (front.port + SHIFT * step for step in range(1, SHIFTS + 1) if front.port < PRIVILEGED)
    return [port for port in shifted if front._replace(port=port) not in wanted]


def _reset(writer: asyncio.StreamWriter) -> None:
    """Reset the connection, so that the client does not see an empty response (SO_LINGER with 0 seconds)."""
    sock = writer.get_extra_info("socket")
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


class PortForwarder:
    """Keeps the machine's port forwards in sync with the desired set, which the `plan` callback returns.

    After each plan, the result is written to the file `report` and passed to `on_report`.
    """

    def __init__(
        self,
        cluster: ClusterNetwork,
        plan: Callable[[], Mapping[Front, PortForward]],
        report: Path,
        on_report: Callable[[list[Row]], None] = lambda _: None,
    ) -> None:
        self._cluster = cluster
        self._plan = plan
        self._report, self._on_report = report, on_report
        self._wanted: Mapping[Front, PortForward] = {}
        self._open: dict[tuple[Front, int], Callable[[], None]] = {}  # how to close each actual port
        self._conflicts: dict[Front, str] = {}  # why a port forward's own port does not lead to it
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
                    is_incomplete = any((front, front.port) not in self._open for front in self._wanted)
                    await wait_at_most(RETRY if is_incomplete else None, self.changed)
            finally:
                for close in self._open.values():
                    close()
                self._report.unlink(missing_ok=True)

    async def _follow(self, background: Background) -> None:
        self._wanted = wanted = self._plan()
        for front, port in list(self._open):
            if front not in wanted or port not in (front.port, *other_ports(front, wanted)):
                self._open.pop((front, port))()
                del self._turns[front]
                log.info("closed", extra={"listener": f"{front.address}:{port}"})
        self._conflicts = {}
        for front in wanted:
            if (front, front.port) not in self._open:
                try:
                    await self._enter(front, front.port, background)
                except OSError as error:
                    await self._fall_back(front, error, background)
        rows = self._rows()
        self._on_report(rows)
        atomicfile.write(self._report, json.dumps(rows).encode(), durable=False)
        self.followed.set()

    def _port_of(self, front: Front) -> int | None:
        """Return the port at which a port forward is open, preferring its own.

        A shifted port stays open after the own port has become free, because clients may have its URL.
        """
        candidates = (front.port, *other_ports(front, self._wanted))
        return next((port for port in candidates if (front, port) in self._open), None)

    async def _fall_back(self, front: Front, error: OSError, background: Background) -> None:
        """Open another port if possible, and record a conflict unless the own port is merely forbidden."""
        code = error.errno
        if code == errno.EACCES and await asyncio.to_thread(ports.has_listener, *front):
            code = errno.EADDRINUSE
        for port in other_ports(front, self._wanted):
            if self._port_of(front) is None:
                with contextlib.suppress(OSError):
                    await self._enter(front, port, background)
        if code != errno.EACCES or self._port_of(front) is None:
            self._conflicts[front] = ports.describe(front.address, front.port, code, error.strerror)

    async def _enter(self, front: Front, port: int, background: Background) -> None:
        with contextlib.ExitStack() as on_failure:
            sock = on_failure.enter_context(_bound(front, port))
            if front.protocol == "TCP":
                server = await asyncio.start_server(
                    lambda *pair: self._serve(front, pair), sock=sock, backlog=512
                )
                self._open[front, port] = server.close
            else:
                relays = datagrams.Relays(
                    partial(self._far_end, front), partial(self._is_serving, front), background
                )
                self._open[front, port] = (await udp.open_transport(relays, sock=sock)).close
            on_failure.pop_all()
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

    def _rows(self) -> list[Row]:
        """Return the report that `hardway status` and `hardway open` read."""
        rows = []
        for front, forward in self._wanted.items():
            rows.append(_row(front, forward, self._port_of(front), self._conflicts.get(front, "")))
            taken = f"{front.address}:{front.port} is forwarded to {forward.service}"
            rows += [_row(front, each, None, taken) for each in forward.displaced]
        return rows


def _row(front: Front, forward: PortForward, port: int | None, conflict: str) -> Row:
    """Describe a port forward. A `conflict` is also its `problem` unless it is open on another `port`."""
    return {
        "service": forward.service,
        "kind": forward.kind,
        "port": front.port,
        "url": url(front, port or front.port, forward.port_name),
        "socket": [front.protocol, front.address, port or front.port],
        "pods": forward.pods,
        "conflict": conflict,
        "problem": "" if port else conflict,
    }
