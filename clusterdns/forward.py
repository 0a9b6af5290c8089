"""Forwards queries for other names to the upstream servers.

Every query uses a new socket and a new random id. A response is accepted only from that server, and only
with the same id and question (RFC 5452).
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import random
import secrets
import time
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.ipfamilies import host_port
from clusterdns import config, metrics, wire
from componentbase import listening, udp

log = logging.getLogger(__name__)

TIMEOUT = 2.0
MAX_IN_FLIGHT = 1000
PORT = 53

Upstream = tuple[str, int]


class Loop(NamedTuple):
    """The `name` of a probe that has come back, and the address of its last `sender`."""

    name: str
    sender: str


class NoUpstream(Exception):
    """No upstream server responded, or none is configured."""


class TooManyQueries(NoUpstream):
    """The limit of concurrent queries is reached."""


def parse_upstream(text: str) -> Upstream:
    """`1.2.3.4`, `1.2.3.4:5353` or `[::1]:53`. Raises ValueError."""
    host, _, port = text.rpartition(":") if text.count(":") == 1 or "]" in text else (text, "", "")
    host = host.strip("[]")
    ipaddress.ip_address(host)
    if port and not 0 < int(port) < 65536:
        raise ValueError(f"{port} is not a port")
    return host, int(port) if port else PORT


def from_resolv_conf(path: Path) -> list[Upstream]:
    """The name servers in a resolv.conf; none when the file does not exist."""
    try:
        lines = path.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError as error:
        log.warning("no upstream servers: %s", error)
        return []
    words = [line.split() for line in lines]
    return [(each[1].partition("%")[0], PORT) for each in words if len(each) >= 2 and each[0] == "nameserver"]


def upstreams_of(sources: Iterable[str]) -> list[Upstream]:
    """The servers for addresses, and for paths of files like resolv.conf. Raises ValueError."""
    upstreams = []
    for source in sources:
        upstreams += from_resolv_conf(Path(source)) if "/" in source else [parse_upstream(source)]
    return upstreams


class Exchange(asyncio.DatagramProtocol):
    """Completes `response` with the datagram that responds to `message`, or with NoUpstream."""

    def __init__(self, message: bytes, response: asyncio.Future[bytes]) -> None:
        self._question = _question(message)
        self._identity = message[:2]
        self._response = response

    def datagram_received(self, data: bytes, addr: object) -> None:
        # Any other message may be forged: keep waiting for the real response.
        if self._response.done() or len(data) < 12 or data[:2] != self._identity or not data[2] & 0x80:
            return
        if data[12 : 12 + len(self._question)].lower() == self._question.lower():
            self._response.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self._response.done():
            self._response.set_exception(NoUpstream(str(exc)))


class Forwarder:
    """Queries one upstream server after another, until one responds. Those that are down come last."""

    def __init__(self, upstreams: list[Upstream], options: config.Forward | None = None) -> None:
        self.options = options or config.Forward()
        self._upstreams = list(upstreams)
        self._slots = asyncio.Semaphore(self.options.max_concurrent or MAX_IN_FLIGHT)
        self._probe = ""
        self._loop: Loop | None = None
        self._failed_checks: Counter[Upstream] = Counter()
        self._suspects: set[Upstream] = set()
        self._has_suspects = asyncio.Event()

    @property
    def available(self) -> bool:
        return bool(self._upstreams)

    async def exchange(self, query: bytes, *, tcp: bool = False) -> bytes:
        """The upstream's response to `query`, with the query's own id. Raises NoUpstream."""
        if self._slots.locked():
            metrics.rejected.inc()
            raise TooManyQueries("concurrent queries exceeded maximum")
        if self.options.protocol:
            tcp = self.options.protocol == "tcp"
        async with self._slots:
            reason = "no upstream server is configured"
            for upstream in self._in_order():
                started = time.monotonic()
                try:
                    response = await self._ask(upstream, query, tcp)
                except NoUpstream as error:
                    reason = str(error)
                    self._suspect(upstream)
                    continue
                seconds = time.monotonic() - started
                metrics.count_forwarded(host_port(*upstream), wire.rcode_of(response), seconds)
                return query[:2] + response[2:]
        raise NoUpstream(reason)

    def _in_order(self) -> list[Upstream]:
        if self.options.policy == "random":
            random.shuffle(self._upstreams)
        elif self.options.policy == "round_robin":
            self._upstreams = self._upstreams[1:] + self._upstreams[:1]
        down = list(filter(self._is_down, self._upstreams))
        for upstream in down:
            self._suspect(upstream)
        if down and down == self._upstreams:
            metrics.all_upstreams_down.inc()
        return sorted(self._upstreams, key=self._is_down)

    async def _ask(self, upstream: Upstream, query: bytes, tcp: bool) -> bytes:
        """Raises NoUpstream, in Go's words, because people search for those."""
        try:
            async with asyncio.timeout(TIMEOUT):
                response = await self._exchange(upstream, query, tcp)
        except (NoUpstream, OSError, asyncio.IncompleteReadError) as error:
            cause = "i/o timeout" if isinstance(error, TimeoutError) else str(error).lower()
            raise NoUpstream(f"read {'tcp' if tcp else 'udp'} {host_port(*upstream)}: {cause}") from None
        del self._failed_checks[upstream]
        return response

    async def _exchange(self, upstream: Upstream, query: bytes, tcp: bool) -> bytes:
        message = secrets.token_bytes(2) + query[2:]
        if tcp:
            return await over_tcp(upstream, message)
        loop = asyncio.get_running_loop()
        future: asyncio.Future[bytes] = loop.create_future()
        transport = await udp.open_transport(Exchange(message, future), remote_addr=upstream)
        try:
            transport.sendto(message)
            response = await future
        finally:
            transport.close()
        return await over_tcp(upstream, message) if response[2] & 0x02 else response

    # -- health ----------------------------------------------------------------------------------------------

    def _is_down(self, upstream: Upstream) -> bool:
        return 0 < self.options.max_fails < self._failed_checks[upstream]

    def _suspect(self, upstream: Upstream) -> None:
        if self.options.max_fails:
            self._suspects.add(upstream)
            self._has_suspects.set()

    async def check_health(self) -> None:
        """Until cancelled, check each server that has failed a query, until it responds or counts as down.

        One that is down is checked only while queries arrive. So a cluster without a network is quiet at
        rest.
        """
        while True:
            await self._has_suspects.wait()
            self._has_suspects.clear()
            async with asyncio.TaskGroup() as group:
                while self._suspects:
                    group.create_task(self._check(self._suspects.pop()))
            await asyncio.sleep(self.options.health_check)

    async def _check(self, upstream: Upstream) -> None:
        """Any response shows that the server is up."""
        try:
            await self._ask(upstream, wire.question(".", "NS"), self.options.protocol == "tcp")
        except NoUpstream:
            self._failed_checks[upstream] += 1
            metrics.count_failed_check(host_port(*upstream))
            if not self._is_down(upstream):
                self._suspect(upstream)

    # -- loops -----------------------------------------------------------------------------------------------

    async def probe_loop(self, zone: str) -> Loop | None:
        """Send one query for a random name in the zone to the upstream servers.

        If `noticed` sees it, they forward to this server, and forwarding is switched off.
        """
        if not self._upstreams:
            return None
        self._probe = config.absolute(f"{secrets.randbits(60)}.{secrets.randbits(60)}.{zone}")
        try:
            await self.exchange(wire.question(self._probe, "HINFO"))
        except NoUpstream as error:
            log.warning("no upstream server responded: %s", error)
        return self._loop

    def noticed(self, name: str, sender: tuple[Any, ...]) -> bool:
        """True if a received query is our own probe."""
        if not self._probe or name.lower() != self._probe:
            return False
        if self._upstreams:
            log.error(
                "the upstream servers forward to this one: forwarding is off", extra={"to": self._upstreams}
            )
            self._loop = Loop(self._probe, host_port(*listening.host_and_port(sender)))
            self._upstreams = []
        return True


async def over_tcp(upstream: Upstream, message: bytes) -> bytes:
    """Send a query over a new connection, and return the response. The caller sets the timeout."""
    reader, writer = await asyncio.open_connection(*upstream)
    try:
        writer.write(len(message).to_bytes(2, "big") + message)
        size = int.from_bytes(await reader.readexactly(2), "big")
        response = await reader.readexactly(size)
    finally:
        writer.close()
    if len(response) < 12 or response[:2] != message[:2]:
        raise NoUpstream("the response is to another question")
    return response


def _question(query: bytes) -> bytes:
    """The encoded name, type and class of the first question."""
    position = 12
    while position < len(query) and query[position]:
        position += query[position] + 1
    return query[12 : position + 5]
