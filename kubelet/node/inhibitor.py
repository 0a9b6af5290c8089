"""Graceful node shutdown: delays the shutdown of the machine until the pods have terminated."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from apimachinery.api import Pod
from componentbase.clock import Clock
from kubelet.config.graceperiods import GracePeriod
from kubelet.node.logind import HostInit, Logind
from kubelet.node.reserved import SYSTEMD_RUNS
from kubelet.node.shutdown import MESSAGE, Step, compute_steps
from kubelet.pods.lifecycle import NODE_SHUTDOWN

log = logging.getLogger(__name__)

INTERVAL = 0.1  # seconds between two checks of the pods that stop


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
    ) -> None:
        """`alive` returns true while a container of the pod with this uid runs.

        `report` writes the node's status.
        """
        self._periods, self._pods, self._alive, self._report = periods, pods, alive, report
        self._clock = clock
        self.shutting_down = False

    async def run(self) -> None:
        """Handle shutdowns until cancelled. Does nothing if no grace period is configured."""
        if not self._periods:
            return
        has_systemd = await asyncio.to_thread(SYSTEMD_RUNS.is_dir)
        machine = Logind(self._clock) if has_systemd else HostInit(self._clock)
        while True:
            async with machine.delaying(sum(period.seconds for period in self._periods)):
                await machine.until(shutting_down=True)
                log.warning("the machine is shutting down", extra={"pods": len(self._pods.active_pods())})
                self.shutting_down = True
                await self._publish()
                for step in compute_steps(self._pods.active_pods(), self._periods):
                    await self._take(step)
                log.info("pods have terminated: the shutdown may continue")
            await machine.until(shutting_down=False)
            log.info("the shutdown was called off")
            self.shutting_down = False
            await self._publish()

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
            await self._clock.sleep(INTERVAL)
