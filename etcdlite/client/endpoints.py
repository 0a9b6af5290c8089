"""The members that a client may use, with one connection each, and the choice between them.

A frozen member accepts connections and never responds. HTTP/2 pings do not help: etcd closes connections
that ping more often than every 5 s. So each member is probed with a call. A member that does not respond
within PROBE_TIMEOUT loses its connection, all calls on it fail, and the client uses the next member.
But it keeps the connection if no other member responds either. Then the whole machine is probably slow, and
new connections and watches would only add to its work.

A client can follow the leader. That saves each call the way from a follower to the leader and back. The
responses to the probes show who leads. The leader is probed half as often while no call waits for it.
"""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from componentbase import tlsutil
from componentbase.backoff import Backoff
from componentbase.clock import RealClock, until_beat
from componentbase.grpcwire.client import Channel, ClientStream
from componentbase.grpcwire.keepalive import Keepalive
from componentbase.grpcwire.status import Code, RpcError
from componentbase.log import Lasting
from componentbase.orderedset import OrderedSet
from componentbase.stalls import StallMeter
from componentbase.tasks import until_one_returns
from etcdlite.pb import rpc_pb2

log = logging.getLogger(__name__)

PROBE_INTERVAL = 1.0
IDLE_PROBE_INTERVAL = 2.0  # about the longest election, so a frozen leader is still left in time
PROBE_TIMEOUT = 2.0
_HELD_UP = 0.5  # seconds of a probe; if this process stood still for longer, the member is not to blame
_STALL_INTERVAL = 0.25
_SILENCE = 0.25  # seconds without a response to a probe, after which the others are asked if they lead
_MAX_BACKOFF = 30.0  # between two searches for a leader that cannot be reached
_LINGER = 30.0  # seconds for which a connection stays open after a search, since another may follow
_CONNECT_SECONDS = 2.0
_KEEPALIVE = Keepalive(interval=10.0, timeout=10.0)  # the probes find a silent member sooner
_USER_AGENT = "etcdlite-client"


def read_credentials(
    ca: str | Path | None, cert: str | Path | None, key: str | Path | None
) -> ssl.SSLContext | None:
    """A TLS context from PEM files; None (plain text) without a CA. Raises OSError."""
    if ca is None:
        return None
    renewable = [file for file in (cert, key) if file is not None]
    return tlsutil.ReloadingContext(lambda: tlsutil.client_context(ca, cert, key), *renewable)


def split_endpoint(endpoint: str) -> tuple[str, bool]:
    """Split `https://host:port` into (`host:port`, secure). Without a scheme it is plain text."""
    if "://" not in endpoint:
        return endpoint, False
    url = urlsplit(endpoint)
    if url.scheme not in ("http", "https"):
        raise ValueError(f"endpoint {endpoint!r}: scheme must be http or https")
    return url.netloc, url.scheme == "https"


class Endpoint:
    """Address of one member and the channel to it, which connects when it is first used."""

    def __init__(self, url: str, credentials: ssl.SSLContext | None) -> None:
        """Raises ValueError if the URL has no host and port, or is https and there is no CA."""
        self.url = url
        target, secure = split_endpoint(url)
        if secure and credentials is None:
            raise ValueError(f"endpoint {url!r} is https, but no CA was given")
        parts = urlsplit(f"//{target}")
        if not parts.hostname or not parts.port:
            raise ValueError(f"endpoint {url!r} is not host:port")
        self._channel = Channel(
            parts.hostname,
            parts.port,
            tls=credentials if secure else None,
            user_agent=_USER_AGENT,
            keepalive=_KEEPALIVE,
            connect_timeout=_CONNECT_SECONDS,
        )
        # Coroutine that sends and returns encoded messages. Raises RpcError.
        self.unary = self._channel.unary
        self.status = rpc_pb2.StatusResponse()  # the last response to a probe
        self.slow = False  # the last probe was sent, and timed out
        self.problem = ""  # why the member is not used, until it responds to a probe
        self.sought_at = -math.inf  # when it was last probed in search of another member, or left
        # These are called when the client changes to the leader.
        self.on_left: OrderedSet[Callable[[], None]] = OrderedSet()

    @property
    def leads(self) -> bool:
        """True if the member led when it last responded to a probe."""
        return 0 != self.status.leader == self.status.header.member_id

    @property
    def busy(self) -> bool:
        """True if a call is under way."""
        return self._channel.busy

    @property
    def awaits_response(self) -> bool:
        """True if a unary call is under way."""
        return self._channel.awaits_response

    @property
    def open(self) -> bool:
        """True if there is a connection."""
        return self._channel.connected

    async def stream(self, method: str, metadata: tuple[tuple[str, str], ...] = ()) -> ClientStream:
        """Begin a streaming call. Raises RpcError."""
        return await self._channel.stream(method, metadata=metadata)

    def close(self) -> None:
        """Close the connection. Calls that wait on it fail at once. The next call connects again."""
        self._channel.close()

    async def shut(self) -> None:
        """Close the connection and wait until it is closed."""
        await self._channel.aclose()

    async def probe(self) -> bool:
        """True if the member responds at all within PROBE_TIMEOUT."""
        try:
            with StallMeter(RealClock(), _STALL_INTERVAL) as stalled:
                response = await self.unary("/etcdserverpb.Maintenance/Status", b"", timeout=PROBE_TIMEOUT)
            self.status = rpc_pb2.StatusResponse.FromString(response)
            self.slow, self.problem = False, ""
        except RpcError as error:
            self.status = rpc_pb2.StatusResponse()
            self.slow = error.code is Code.DEADLINE_EXCEEDED
            responds = stalled.seconds > _HELD_UP if self.slow else error.code is not Code.UNAVAILABLE
            self.problem = "" if responds else error.text
            return responds
        return True


class EndpointSet:
    """The members of a cluster. It chooses one, and the next one when that fails."""

    def __init__(self, urls: Sequence[str], credentials: ssl.SSLContext | None) -> None:
        if not urls:
            raise ValueError("at least one endpoint is needed")
        self._endpoints = [Endpoint(url, credentials) for url in urls]
        self._favourite = 0
        self._follows_leader = False

    def __len__(self) -> int:
        return len(self._endpoints)

    def __iter__(self) -> Iterator[Endpoint]:
        return iter(self._endpoints)

    def current(self) -> Endpoint:
        """The member to use now."""
        return self._endpoints[self._favourite]

    def find(self, url: str) -> Endpoint:
        """The member with this URL. Raises KeyError if there is none."""
        for endpoint in self._endpoints:
            if endpoint.url == url:
                return endpoint
        raise KeyError(url)

    def failed(self, endpoint: Endpoint, *, timed_out: bool = False) -> None:
        """Change to the next member, unless another caller has already left `endpoint`.

        A call that timed out does not move a client that follows the leader. A follower would only pass the
        next call on to the same slow leader, and the probes find a new one.
        """
        if endpoint is self.current() and not (timed_out and self._follows_leader and endpoint.open):
            endpoint.sought_at = asyncio.get_running_loop().time()
            endpoint.problem = endpoint.problem or "a call has failed"
            self._favourite = (self._favourite + 1) % len(self._endpoints)
            if len(self._endpoints) > 1:
                log.info("etcd endpoint %s failed, now using %s", endpoint.url, self.current().url)

    def lack_a_leader(self) -> bool:
        """True if a connected member knew no leader at its last probe."""
        responses = [each.status for each in self._endpoints if each.open and each.status.HasField("header")]
        return any(not status.leader for status in responses)

    async def watch_over(self) -> None:
        """Probe every member with an open connection, until cancelled."""
        while True:
            await asyncio.sleep(PROBE_INTERVAL)
            await asyncio.gather(*(self._check(each) for each in self._endpoints if each.open))

    async def log_unreachable(self) -> None:
        """Probe the members that have failed, and log those that still do, until cancelled."""
        problems = Lasting(log)

        async def look(endpoint: Endpoint) -> None:
            if not await endpoint.probe():
                problems.warning("cannot reach an etcd member", endpoint=endpoint.url, err=endpoint.problem)

        while True:
            await asyncio.sleep(Lasting.PERIOD)
            await asyncio.gather(*(look(each) for each in self._endpoints if each.problem))

    async def _check(self, endpoint: Endpoint) -> None:
        if await endpoint.probe() or (endpoint.slow and not await self._another_responds(endpoint)):
            return
        self.failed(endpoint)
        endpoint.close()

    async def _another_responds(self, silent: Endpoint) -> bool:
        """True as soon as one of the other members has responded."""

        async def responds(other: Endpoint) -> bool:
            other.sought_at = asyncio.get_running_loop().time()
            return await other.probe() and not other.slow

        async with asyncio.TaskGroup() as group:
            probes = [group.create_task(responds(each)) for each in self._endpoints if each is not silent]
            for next_done in asyncio.as_completed(probes):
                if await next_done:
                    for probe in probes:
                        probe.cancel()
                    return True
        return False

    async def follow_leader(self) -> None:
        """Like `watch_over`, and change to the leader whenever another member is in use."""
        now = asyncio.get_running_loop().time
        self._follows_leader = True
        pauses, next_search, sought = Backoff(PROBE_INTERVAL, _MAX_BACKOFF), 0.0, 0
        while True:
            used = self.current()
            if used.open:
                await until_one_returns(self._check(used), self._replace_if_silent(used))
            if used.leads or used.status.leader != sought:
                pauses.reset()
                next_search, sought = 0.0, used.status.leader
            if used.open and not used.leads and now() >= next_search:
                next_search = now() + pauses.next()
                await self._search(used, stuck=not used.status.leader)
            await self._release_others()
            await self._wait_for_next_probe()

    async def _wait_for_next_probe(self) -> None:
        now = asyncio.get_running_loop().time
        idle_probe_at = now() + until_beat(now(), IDLE_PROBE_INTERVAL)
        await asyncio.sleep(until_beat(now(), PROBE_INTERVAL))
        used, left = self.current(), idle_probe_at - now()
        if used.leads and used.open and not used.awaits_response and left > PROBE_INTERVAL / 2:
            await asyncio.sleep(left)

    async def _replace_if_silent(self, used: Endpoint) -> None:
        """Leave a frozen leader as soon as there is a new one. This runs while a probe waits."""
        while True:
            await asyncio.sleep(_SILENCE)
            if used.leads:
                await self._search(used, stuck=True)

    async def _search(self, used: Endpoint, *, stuck: bool) -> None:
        """Change to the leader, if one responds. If `used` is `stuck`, its calls are aborted then."""

        async def probe(other: Endpoint) -> None:
            other.sought_at = asyncio.get_running_loop().time()
            await other.probe()
            if other.leads and other.status.raftTerm >= used.status.raftTerm and used is self.current():
                log.info("etcd endpoint %s leads, now using it", other.url)
                self._favourite = self._endpoints.index(other)
                for leave in list(used.on_left):
                    leave()
                if stuck:
                    used.close()

        await asyncio.gather(*(probe(other) for other in self._endpoints if other is not used))

    async def _release_others(self) -> None:
        """Close the connections to members that are not in use, once they are idle."""
        now = asyncio.get_running_loop().time()
        for endpoint in self._endpoints:
            if endpoint is self.current():
                continue
            if endpoint.busy:
                await self._check(endpoint)
            elif now - endpoint.sought_at > _LINGER:
                endpoint.close()

    async def close(self) -> None:
        """Close all connections."""
        for endpoint in self._endpoints:
            await endpoint.shut()
