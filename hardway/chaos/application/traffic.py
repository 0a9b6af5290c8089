"""Sends requests to the Services of an application, from each worker in turn, and counts the lost ones.

Requests leave at a steady rate, whether or not earlier ones have a response. None is repeated.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import time
from collections.abc import Callable, Sequence
from typing import Protocol

from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import Requests
from hardway.chaos.checks.record import Run

TIMEOUT = 2.0  # seconds, after which a request is lost


class Sender(Protocol):
    """Makes real or simulated requests."""

    def interval(self, ports: int) -> float:
        """The seconds between two requests to each of so many ports."""

    def send(self, worker: str, to: Requests, done: Callable[[bool], None]) -> None:
        """Begin a request. Within TIMEOUT, `done` learns whether it was served."""


class Traffic:
    def __init__(self, sender: Sender, run: Run, ports: Sequence[Requests]) -> None:
        self._sender = sender
        self._run = run
        self._ports = ports
        # A client fails with its worker, which says nothing about the application. So the requests of a
        # struck worker count again only once one has been served after the fault.
        self._unreliable: set[str] = set()

    async def run(self) -> None:
        for worker in itertools.cycle(self._run.workers):
            struck = self._struck_workers()
            self._unreliable |= struck
            if worker in struck and self._has_reliable_worker():
                continue
            now = time.monotonic()
            for port in self._ports:
                self._sender.send(worker, port, functools.partial(self._count, worker, port, now))
            await asyncio.sleep(self._sender.interval(len(self._ports)))

    def _struck_workers(self) -> set[str]:
        in_force = (each for each in self._run.strikes if not each.ended and each.fault not in MAINTENANCE)
        return {target for strike in in_force for target in strike.targets if target in self._run.workers}

    def _has_reliable_worker(self) -> bool:
        return len(self._unreliable) < len(self._run.workers)

    def _count(self, worker: str, port: Requests, sent_at: float, is_served: bool) -> None:
        if is_served:
            self._unreliable.discard(worker)
        elif worker in self._unreliable and self._has_reliable_worker():
            return
        else:
            port.lost.append(sent_at)
        port.sent += 1
