"""What the runner needs from the cluster under test.

`real.py` has it for real processes, and `simulation/testbed.py` for a simulated machine. All else is the
same for both: scenarios, loads, checks and the report.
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
    """The cluster is not ready for a scenario; the message says what is lacking."""


class Hosts(Protocol):
    """A cluster that can be observed and broken."""

    def hosts(self, role: str) -> tuple[str, ...]:
        """The names of the hosts with this role."""

    async def view(self, *, leaders: bool) -> View:
        """The hosts, and on request the leaders, that targets are chosen from."""

    async def inject(self, step: Step, targets: tuple[Target, ...]) -> Undo:
        """Put the step's fault in force. Raises FaultError, CatalogueError."""

    async def member_lacking(self, host: str) -> str | None:
        """Why the etcd member of this host is not healthy, or None."""


class Testbed(Hosts, Protocol):
    """Such a cluster, with the means for Hardway's own load."""

    async def service_responds(self, worker: str, address: str) -> bool:
        """True if a request from this worker to the Service's address reaches one of its pods."""

    def etcd_load(self, plan: Plan, run: Run) -> AbstractAsyncContextManager[None]:
        """Run the etcd clients during the block, and then add what they saw to `run`."""

    async def backup(self, namespace: str, during: str) -> Backup:
        """Make a backup, and read the load's objects from it."""
