"""The interface that the runner needs from the cluster under test.

`real/testbed.py` implements it for real processes, and `hardway/simulation/testbed.py` for a simulated
machine. Both testbeds share the same scenarios, loads, checks and report.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from hardway.chaos.checks.record import Backup, Run
from hardway.chaos.load.etcd import Plan
from hardway.chaos.scenarios.schema import Step
from hardway.chaos.targets import Target, View

READY_TIMEOUT = 90.0
STOP_TIMEOUT = 120.0
Undo = Callable[[], Awaitable[None]]


class NotReady(Exception):
    """Raised when the cluster is not ready for a scenario. The message says what is missing."""


class Hosts(Protocol):
    """The interface for observing a cluster and injecting faults into it."""

    def hosts(self, role: str) -> tuple[str, ...]:
        """Return the names of the hosts with this role."""

    async def view(self, *, leaders: bool) -> View:
        """Return the hosts, and optionally the leaders, from which targets are chosen."""

    async def inject(self, step: Step, targets: tuple[Target, ...]) -> Undo:
        """Inject the step's fault and return a function that undoes it.

        Raises FaultError or CatalogueError if the fault cannot be injected.
        """

    async def member_problem(self, host: str) -> str | None:
        """Explain why the etcd member on this host is unhealthy, or return None if it is healthy."""


class Testbed(Hosts, Protocol):
    """A cluster under test that can also run Hardway's built-in load."""

    async def service_responds(self, worker: str, address: str) -> bool:
        """Return True if a request from this worker to the Service's address reaches one of its pods."""

    def etcd_load(self, plan: Plan, run: Run) -> AbstractAsyncContextManager[None]:
        """Run the etcd test clients during the block, and then add their recorded history to `run`."""

    async def backup(self, namespace: str, during: str) -> Backup:
        """Back up the cluster, and read the test load's objects from the backup."""
