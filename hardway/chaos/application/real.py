"""Runs an application on a real cluster, with real requests. Whatever ends the run, it cleans up first."""

from __future__ import annotations

import asyncio
import contextlib
import re
import signal
import socket
import sys
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from componentbase import interrupts, tasks
from deploy.access.control import HostDown
from deploy.system import namespaces
from hardway.chaos import active
from hardway.chaos.application import traffic
from hardway.chaos.application.install import Installation
from hardway.chaos.application.manifests import Application
from hardway.chaos.application.runner import install_and_run
from hardway.chaos.checks.observed import Observed, Remark, Requests
from hardway.chaos.checks.record import Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.real.testbed import RealTestbed
from hardway.chaos.running.maintenance import api
from hardway.chaos.running.schedule import Say
from hardway.chaos.scenarios.schema import Scenario
from kubeclient.rest import RestClient

RATE = 30  # requests a second to each port
TOTAL_RATE = 150  # and to all together
LOOKUP_INTERVAL = 1.0
MAX_RESPONSE = 64 << 10  # bytes that are read
STATUS_LINE = re.compile(rb"HTTP/1\.[01] ([0-9]{3})")
ASSUMPTIONS = (
    f"Each request is a new connection from a worker, with `GET /`. It has {traffic.TIMEOUT:g} s.",
    "A port that has once given an HTTP status below 500 must always do so. Others must only accept.",
    "A stopping pod races with kube-proxy, so another run may lose requests where this one has not.",
)


class RealSender:
    """A `traffic.Sender`. `open_socket` gives a socket in the network of a worker, or raises OSError."""

    def __init__(
        self, open_socket: Callable[[str], Awaitable[socket.socket]], background: tasks.Background
    ) -> None:
        self._open_socket = open_socket
        self._background = background
        self._speaks_http: set[tuple[str, int]] = set()

    def interval(self, ports: int) -> float:
        return max(1 / RATE, ports / TOTAL_RATE)

    def send(self, worker: str, to: Requests, done: Callable[[bool], None]) -> None:
        async def request() -> None:
            done(await self.is_served(worker, (to.address, to.port)))

        self._background.spawn("request", request())

    async def is_served(self, worker: str, destination: tuple[str, int]) -> bool:
        loop = asyncio.get_running_loop()
        is_connected = False
        response = b""
        with contextlib.suppress(OSError), await self._open_socket(worker) as connection:
            connection.setblocking(False)
            async with asyncio.timeout(traffic.TIMEOUT):
                await loop.sock_connect(connection, destination)
                is_connected = True
                head = f"GET / HTTP/1.1\r\nHost: {destination[0]}\r\nConnection: close\r\n\r\n"
                await loop.sock_sendall(connection, head.encode())
                while len(response) < MAX_RESPONSE and (
                    data := await loop.sock_recv(connection, MAX_RESPONSE)
                ):
                    response += data
        status = STATUS_LINE.match(response)
        if status and int(status[1]) < HTTPStatus.INTERNAL_SERVER_ERROR:
            self._speaks_http.add(destination)
            return True
        return is_connected and destination not in self._speaks_http


class _WorkerNetworks:
    """The network namespaces of the workers. A worker that starts again has a new one."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._paths: dict[str, str] = {}

    async def follow(self, worker: str) -> None:
        while True:
            try:
                self._paths[worker] = await asyncio.to_thread(self._cluster.network, worker)
            except (HostDown, OSError):
                self._paths.pop(worker, None)
            await asyncio.sleep(LOOKUP_INTERVAL)

    async def open_socket(self, worker: str) -> socket.socket:
        if worker not in self._paths:
            raise OSError(f"{worker} is down")
        return await asyncio.to_thread(
            namespaces.socket_in, self._paths[worker], socket.AF_INET, socket.SOCK_STREAM
        )


def run_scenario(cluster: Cluster, application: Application, scenario: Scenario, seed: int, say: Say) -> Run:
    """Raises KeyboardInterrupt after a signal, once all is undone."""
    observed = Observed(notes=list(application.notes), assumptions=list(ASSUMPTIONS))
    run = Run(scenario, seed, application=observed)
    try:
        asyncio.run(_run(cluster, application, run, say))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None
    finally:
        active.sweep(cluster)
    return run


async def _run(cluster: Cluster, application: Application, run: Run, say: Say) -> None:
    _cancel_on_signals()
    networks = _WorkerNetworks(cluster)
    async with RestClient.from_kubeconfig(cluster.kubeconfig, user_agent="hardway-chaos") as client:
        installation = Installation(client, application, run.application)
        try:
            async with tasks.Background("requests") as background:
                for worker in cluster.hosts("worker"):
                    background.spawn(f"network of {worker}", networks.follow(worker))
                sender = RealSender(networks.open_socket, background)
                await install_and_run(installation, RealTestbed(cluster), sender, run, say)
        finally:
            await api.uninterrupted(_remove(installation, run))


async def _remove(installation: Installation, run: Run) -> None:
    for ref in await installation.remove():
        remark = Remark(ref, "The run has made it, but it is not gone yet.")
        run.application.notes.append(remark)
        print(f"warning: {remark}", file=sys.stderr)  # an interrupted run has no verdict


def _cancel_on_signals() -> None:
    """Only the first signal cancels the run. A second one would cancel the cleanup, which has a deadline."""
    task = asyncio.current_task()
    assert task is not None
    is_interrupted = False

    def interrupt() -> None:
        nonlocal is_interrupted
        if not is_interrupted:
            is_interrupted = True
            task.cancel()
        with contextlib.suppress(OSError):  # the terminal may be gone
            print("Undoing the faults, and removing the application.", file=sys.stderr)

    for number in interrupts.STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            asyncio.get_running_loop().add_signal_handler(number, interrupt)
