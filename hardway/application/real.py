"""Tests an application on a real cluster with real requests, and cleans up no matter how the run ends."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import Awaitable, Callable, Hashable
from http import HTTPStatus

import h11

from apimachinery.ipfamilies import IPV6, family_of
from componentbase import tasks
from deploy.access.control import HostDown
from deploy.system import namespaces
from hardway.application.inputs.subject import Subject
from hardway.application.run import traffic
from hardway.application.run.runner import Execution
from hardway.chaos.checks.observed import Observed, Requests
from hardway.chaos.checks.record import Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.owned import Owned
from hardway.chaos.real import session
from hardway.chaos.real.testbed import RealTestbed
from hardway.chaos.running.schedule import Say
from hardway.chaos.scenarios.schema import Scenario

RATE = 30  # requests per second to each port
TOTAL_RATE = 150  # requests per second to all ports combined
LOOKUP_INTERVAL = 1.0
MAX_RESPONSE = 1 << 20  # maximum bytes read from a response
HTTP = b"HTTP/"
SYN_SENT_TIMEOUT = 120.0  # seconds for which conntrack keeps a connection whose SYN got no response
SOURCE_PORT_ATTEMPTS = 10
ASSUMPTIONS = (
    "Each request sends `GET /` on a new connection from a worker, "
    f"and times out after {traffic.TIMEOUT:g} s.",
    "A port that has answered with HTTP before must return a complete response with a status below 500. "
    "Other ports only need to accept the connection.",
    "A stopping pod races with kube-proxy, so another run may lose requests even if this run did not.",
)


class _Response:
    """An incremental parser for the HTTP response to `GET /`."""

    def __init__(self, host: str) -> None:
        self._parser = h11.Connection(h11.CLIENT)
        head = h11.Request(method="GET", target="/", headers=[("Host", host), ("Connection", "close")])
        self.request = self._parser.send(head) + self._parser.send(h11.EndOfMessage())
        self.is_whole = False
        self.status = 0
        self._start = b""
        self._size = 0

    @property
    def is_http(self) -> bool:
        return self._start == HTTP

    def feed(self, data: bytes) -> None:
        """Parse received bytes. Empty data means that the connection has closed.

        Raises h11.RemoteProtocolError if the response is malformed or truncated.
        """
        self._start = (self._start + data)[: len(HTTP)]
        self._size += len(data)
        self._parser.receive_data(data)
        while not self.is_whole and (event := self._parser.next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.Response):
                self.status = event.status_code
            self.is_whole = isinstance(event, h11.EndOfMessage) or self._size > MAX_RESPONSE


_Flow = tuple[str, int, tuple[str, int]]  # the worker, the source port and the destination


class _UnrepliedFlows:
    """Remembers connections whose SYN got no reply, because conntrack still maps them to the pod it chose.

    A new connection from the same source port would go to that pod regardless of kube-proxy's current rules,
    and would fail because of an outage that ended long ago.
    """

    def __init__(self) -> None:
        self._expiries: dict[_Flow, float] = {}  # ordered by expiry time

    def add(self, flow: _Flow) -> None:
        now = time.monotonic()
        self._expiries.pop(flow, None)
        self._expiries[flow] = now + SYN_SENT_TIMEOUT
        while self._expiries[oldest := next(iter(self._expiries))] < now:
            del self._expiries[oldest]

    def __contains__(self, flow: _Flow) -> bool:
        return self._expiries.get(flow, 0.0) > time.monotonic()


class RealSender:
    """A `traffic.Sender` that sends real requests from the workers.

    `open_socket` returns a socket in a worker's network namespace, or raises OSError.
    """

    def __init__(
        self,
        open_socket: Callable[[str, socket.AddressFamily], Awaitable[socket.socket]],
        background: tasks.Background,
    ) -> None:
        self._open_socket = open_socket
        self._background = background
        self._speaks_http: set[Hashable] = set()
        self._unreplied = _UnrepliedFlows()

    def interval(self, ports: int) -> float:
        return max(1 / RATE, ports / TOTAL_RATE)

    def send(self, request: traffic.Request, to: Requests, done: Callable[[bool], None]) -> None:
        async def send() -> None:
            port = to.ref, to.port
            is_served = await self.is_served(request.worker, (request.address, request.port), port)
            to.only_connects = port not in self._speaks_http
            done(is_served)

        self._background.spawn("request", send())

    async def is_served(self, worker: str, destination: tuple[str, int], port: Hashable = None) -> bool:
        """Send one request from a worker, and return True if it was served.

        `port` identifies the Service port, which has many destinations if the Service is headless.
        """
        loop = asyncio.get_running_loop()
        is_connected = False
        address = destination[0]
        is_ipv6 = family_of(address) == IPV6
        response = _Response(f"[{address}]" if is_ipv6 else address)
        with (
            contextlib.suppress(OSError, h11.RemoteProtocolError),
            await self._send_syn(worker, destination) as connection,
        ):
            async with asyncio.timeout(traffic.TIMEOUT):
                await self._wait_for_handshake(connection, worker, destination)
                is_connected = True
                await loop.sock_sendall(connection, response.request)
                while not response.is_whole:
                    response.feed(await loop.sock_recv(connection, MAX_RESPONSE // 16))
        if response.is_http:
            self._speaks_http.add(port)
        if port in self._speaks_http:
            return response.is_whole and HTTPStatus.OK <= response.status < HTTPStatus.INTERNAL_SERVER_ERROR
        return is_connected

    async def _send_syn(self, worker: str, destination: tuple[str, int]) -> socket.socket:
        """Start a TCP connection from a source port that has no stale conntrack entry.

        Raises OSError on failure.
        """
        family = socket.AF_INET6 if family_of(destination[0]) == IPV6 else socket.AF_INET
        attempts_left = SOURCE_PORT_ATTEMPTS
        while True:
            with contextlib.ExitStack() as unless_returned:
                connection = unless_returned.enter_context(await self._open_socket(worker, family))
                connection.setblocking(False)
                with contextlib.suppress(BlockingIOError):
                    connection.connect(destination)  # the kernel assigns the source port only on connect
                flow = (worker, connection.getsockname()[1], destination)
                attempts_left -= 1
                if flow not in self._unreplied or not attempts_left:
                    unless_returned.pop_all()
                    return connection
                self._unreplied.add(flow)  # this SYN has refreshed the conntrack entry

    async def _wait_for_handshake(
        self, connection: socket.socket, worker: str, destination: tuple[str, int]
    ) -> None:
        """Wait until a connection attempt has completed. Raises OSError if it fails."""
        flow = (worker, connection.getsockname()[1], destination)
        try:
            await asyncio.get_running_loop().sock_connect(connection, destination)
        except ConnectionRefusedError:
            raise  # a refused connection leaves no conntrack entry
        except OSError, asyncio.CancelledError:  # the request's timeout cancels the wait
            self._unreplied.add(flow)
            raise


class _WorkerNetworks:
    """Tracks each worker's network namespace, which changes when the worker restarts."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._paths: dict[str, str] = {}

    async def follow(self, worker: str) -> None:
        while True:
            try:
                self._paths[worker] = await asyncio.to_thread(self._cluster.network, worker)
            except HostDown, OSError:
                self._paths.pop(worker, None)
            await asyncio.sleep(LOOKUP_INTERVAL)

    async def open_socket(self, worker: str, family: socket.AddressFamily) -> socket.socket:
        if worker not in self._paths:
            raise OSError(f"{worker} is down")
        return await asyncio.to_thread(namespaces.socket_in, self._paths[worker], family, socket.SOCK_STREAM)


def run_scenario(cluster: Cluster, subject: Subject, scenario: Scenario, seed: int, say: Say) -> Run:
    """Run one scenario on a real cluster. After a stop signal, clean up and raise KeyboardInterrupt."""
    observed = Observed(notes=subject.notes, assumptions=list(ASSUMPTIONS))
    run = Run(scenario, seed, application=observed)
    networks = _WorkerNetworks(cluster)

    async def work(current: session.Session) -> Run:
        owned = Owned(current.client, current.file.id)
        owned.save = lambda entry: asyncio.to_thread(current.file.add, cluster, entry)
        testbed = RealTestbed(cluster, current.file.scratch)
        async with current.recording(run), tasks.Background("requests") as background:
            for worker in cluster.hosts("worker"):
                background.spawn(f"network of {worker}", networks.follow(worker))
            sender = RealSender(networks.open_socket, background)
            await Execution(owned, subject, testbed, run, say).execute(sender)
        return run

    return session.run(cluster, work)
