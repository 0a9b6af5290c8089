"""Graceful node shutdown: delays the shutdown of the machine until the pods have terminated.

The interface is systemd's, and pid 1 of a cluster's host provides it as well. The file
`/run/systemd/shutdown/scheduled` exists while a shutdown is planned. A lock on a file below
`/run/systemd/inhibit` delays it (a delay inhibitor).
"""

from __future__ import annotations

import contextlib
import fcntl
import logging
import os
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Protocol

from apimachinery.api import Pod
from componentbase.clock import Clock
from kubelet.config.graceperiods import GracePeriod
from kubelet.node.shutdown import MESSAGE, Step, compute_steps
from kubelet.pods.lifecycle import NODE_SHUTDOWN

log = logging.getLogger(__name__)

SCHEDULED = Path("/run/systemd/shutdown/scheduled")
INHIBITORS = Path("/run/systemd/inhibit")
INTERVAL = 0.5  # seconds between two checks


class Pods(Protocol):
    def active_pods(self) -> Sequence[Pod]: ...

    def evict_pod(self, pod: Pod, message: str, grace: float, reason: str) -> None: ...


class ShutdownManager:
    """Terminates pods before the machine shuts down.

    While `shutting_down` is true, no pod is admitted. The inhibitor lock is released only after every step.
    """

    def __init__(
        self,
        periods: Sequence[GracePeriod],
        pods: Pods,
        alive: Callable[[str], bool],
        report: Callable[[], Awaitable[None]],
        clock: Clock,
        *,
        scheduled: Path = SCHEDULED,
        inhibitors: Path = INHIBITORS,
    ) -> None:
        """`alive` returns true while a container of the pod with this uid runs.

        `report` writes the node's status.
        """
        self._periods, self._pods, self._alive, self._report = periods, pods, alive, report
        self._clock, self._scheduled, self._inhibitors = clock, scheduled, inhibitors
        self.shutting_down = False

    async def run(self) -> None:
        """Handle shutdowns until cancelled. Does nothing if no grace period is configured."""
        while self._periods:
            with self._inhibitor():
                await self._until(lambda: self._scheduled.exists())
                log.warning("the machine is shutting down", extra={"pods": len(self._pods.active_pods())})
                self.shutting_down = True
                await self._publish()
                for step in compute_steps(self._pods.active_pods(), self._periods):
                    await self._take(step)
                log.info("pods have terminated: the shutdown may continue")
            await self._until(lambda: not self._scheduled.exists())
            log.info("the shutdown was called off")
            self.shutting_down = False
            await self._publish()

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._clock.sleep(INTERVAL)

    async def _publish(self) -> None:
        """Write the node's status now, so that Ready changes at once.

        If this fails, the next report has it.
        """
        try:
            await self._report()
        except Exception as error:
            log.warning("node status not reported: %s", error)

    async def _take(self, step: Step) -> None:
        deadline = self._clock.monotonic() + step.seconds
        for pod in step.pods:
            self._pods.evict_pod(pod, MESSAGE, step.seconds, NODE_SHUTDOWN)
        uids = {pod["metadata"]["uid"] for pod in step.pods}
        while any(self._alive(uid) for uid in uids) and self._clock.monotonic() < deadline:
            await self._clock.sleep(INTERVAL / 5)

    @contextlib.contextmanager
    def _inhibitor(self) -> Iterator[None]:
        """Hold the lock that delays the shutdown.

        Without it, pods have only the time that the machine gives.
        """
        descriptor = -1
        try:
            self._inhibitors.mkdir(parents=True, exist_ok=True)
            descriptor = os.open(self._inhibitors / "kubelet", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            log.warning("shutdown cannot be held up: %s", error)
        try:
            yield
        finally:
            if descriptor >= 0:
                os.close(descriptor)
