"""Sends requests to an application's Services from each worker in turn, and counts the lost requests.

Requests are sent at a steady rate, without waiting for earlier responses, and are never retried.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import random
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, Protocol

from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import (
    BALANCER_DELAY,
    DNS_DELAY,
    HEALTH_CHECK_PERIOD,
    Period,
    PodHistory,
    Requests,
    Via,
    overlaps,
)
from hardway.chaos.checks.record import Run
from hardway.chaos.objects import services
from hardway.chaos.running.maintenance import workloads
from hardway.chaos.running.maintenance.observer import LONGEST_WAIT, POLL

TIMEOUT = 2.0  # seconds until a request counts as lost
STEADY = TIMEOUT + 2.0  # seconds without a lost request until a port counts as working
STEADY_TIMEOUT = 60.0
SHORTEST_LAG = 0.05  # seconds; shorter lags are normal timer jitter and are not recorded


class Request(NamedTuple):
    worker: str  # the worker whose kube-proxy routes the request
    address: str
    port: int


class Sender(Protocol):
    """The interface for sending real or simulated requests."""

    def interval(self, ports: int) -> float:
        """Return the seconds between two requests to the same port, given the total number of ports."""

    def send(self, request: Request, to: Requests, done: Callable[[bool], None]) -> None:
        """Start a request, and within TIMEOUT seconds call `done` with True if it was served, else False."""


class Traffic:
    def __init__(self, sender: Sender, run: Run) -> None:
        self._sender = sender
        self._run = run
        self._observed = run.application
        self._ports = self._observed.requests
        self._random = random.Random(run.seed)
        # A client on a failed worker fails too, which says nothing about the application. Requests from such
        # a worker therefore count again only after one of them has been served.
        self._unreliable: set[str] = set()

    async def run(self) -> None:
        for worker in itertools.cycle(self._run.workers):
            struck = self._struck_workers()
            self._unreliable |= struck
            if worker in struck and self._has_reliable_worker():
                continue
            now = time.monotonic()
            for port in self._ports:
                if not port.is_removed:
                    self._send(worker, port, now)
            await self._wait_for_next_turn()

    async def _wait_for_next_turn(self) -> None:
        """Sleep until the next request is due, and record the lag if the event loop wakes up late."""
        interval = self._sender.interval(len(self._ports))
        due = time.monotonic() + interval
        await asyncio.sleep(interval)
        lag = Period(due, time.monotonic())
        if lag.seconds > SHORTEST_LAG:
            self._observed.loop_lags.append(lag)

    @contextlib.contextmanager
    def uncounted(self) -> Iterator[None]:
        """Discard the counts of all requests that are sent during this block."""
        before = [(port, port.sent, len(port.lost)) for port in self._ports]
        yield
        for port, sent, lost in before:
            port.sent = sent
            del port.lost[lost:]

    async def wait_until_steady(self) -> Sequence[Requests]:
        """Wait until no port loses requests, and return the ports that still do after the timeout."""
        # Without a readiness probe, a pod is ready before it serves.
        starts = (workloads.start_seconds(each.pod, self._observed.objects) for each in self._observed.pods)
        give_up_at = time.monotonic() + STEADY_TIMEOUT + min(max(starts), LONGEST_WAIT)
        await asyncio.sleep(STEADY)
        while True:
            now = time.monotonic()
            failing = [port for port in self._observed.requests if port.lost and port.lost[-1] > now - STEADY]
            if not failing or now > give_up_at:
                return failing
            await asyncio.sleep(POLL)

    # -- one request

    def _send(self, worker: str, port: Requests, now: float) -> None:
        done = functools.partial(self._count, worker, port, now)
        if port.via == Via.DNS:
            choices = self._resolve(worker, port, now)
        elif port.via == Via.LOAD_BALANCER and (
            node_port := services.local_node_port(port.service, port.port)
        ):
            choices = self._healthy_workers(port, node_port, now)
        else:
            self._sender.send(Request(worker, port.address, port.port), port, done)
            return
        if choices:
            self._sender.send(self._random.choice(choices), port, done)
        else:
            done(False)

    def _ready_pods(self, port: Requests, start: float, end: float) -> Iterator[PodHistory]:
        """Yield the pods that were ready endpoints of the port's Service at any time in this interval."""
        service = port.ref
        for history in self._observed.pods:
            if service in history.services and overlaps(history.services[service].ready, start, end):
                yield history

    def _resolve(self, worker: str, port: Requests, now: float) -> list[Request]:
        """Return a request to each ready pod of a headless Service, as a DNS lookup would find them."""
        found = []
        for history in self._ready_pods(port, now - DNS_DELAY, now - DNS_DELAY):
            address = services.address_for(port.service, history.pod, "podIP")
            number = history.services[port.ref].ports.get(port.port_name)
            if address and number:
                found.append(Request(worker, address, number))
        return found

    def _healthy_workers(self, port: Requests, node_port: int, now: float) -> list[Request]:
        """Return a request to each worker that a load balancer's health checks would consider healthy."""
        ready = self._ready_pods(port, now - BALANCER_DELAY, now - HEALTH_CHECK_PERIOD)
        return [
            Request(each.node, services.address_for(port.service, each.pod, "hostIP"), node_port)
            for each in ready
        ]

    # -- counting

    def _struck_workers(self) -> set[str]:
        ongoing = (each for each in self._run.strikes if not each.ended and each.fault not in MAINTENANCE)
        return {target for strike in ongoing for target in strike.targets if target in self._run.workers}

    def _has_reliable_worker(self) -> bool:
        return len(self._unreliable) < len(self._run.workers)

    def _count(self, worker: str, port: Requests, sent_at: float, is_served: bool) -> None:
        if port.via == Via.LOAD_BALANCER:  # the client is external, so a failed worker does not affect it
            worker = ""
        if is_served:
            self._unreliable.discard(worker)
        elif worker in self._unreliable and self._has_reliable_worker():
            return
        else:
            port.lost.append(sent_at)
        port.sent += 1
