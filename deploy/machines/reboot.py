"""`hardway reboot`: restarts one machine while applications stay available.

A worker is drained first, and the pods that stay are stopped as by `down`. The command exits when everything
on the machine is healthy again.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from deploy.access.api import Api
from deploy.access.goals import Goal, Missed, Reporter, pursue
from deploy.access.readiness import node_problem
from deploy.bringup import drain
from deploy.bringup.drainrules import DEFAULTS, DrainOptions
from deploy.bringup.goals import now
from deploy.machines import grace
from deploy.machines.ssh import MachineError, NoSession, Remote
from deploy.machines.up import ask
from deploy.plan.state import State
from deploy.topology import Host, Topology

# A container that acts as a machine keeps the kernel's boot ID. Only its pid 1's start time changes.
BOOT = "cat /proc/sys/kernel/random/boot_id && cut -d ' ' -f 22 /proc/1/stat"


@dataclass
class Reboot:
    """Reboots one machine, draining it first if it is a worker."""

    topology: Topology
    state: State
    host: Host
    api: Api
    report: Reporter
    timeout: float
    options: DrainOptions = DEFAULTS

    def run(self) -> Sequence[Missed]:
        """Reboot the host and wait for it to recover. Returns the goals that were missed.

        Raises MachineError, DrainError, Unreachable or APIError.
        """
        if self.host.role != "worker":
            return self._restart()
        node = f"/api/v1/nodes/{self.host.name}"
        closed = bool(self.api.get(node)["spec"].get("unschedulable"))
        options = replace(self.options, ignore_daemonsets=True)  # their pods start again with the machine
        drain.Drain(self.api, self.host.name, self.timeout, self.report.step, options).run()
        missed = self._restart() or self._await(
            "node Ready", partial(node_problem, self.api, self.host.name, now())
        )
        if not missed and not closed:
            drain.uncordon(self.api, self.host.name)
        return missed

    def _restart(self) -> Sequence[Missed]:
        before = self._boot()
        limit = self.options.grace_period if self.options.grace_period >= 0 else None
        grace.stop_pods(self.state, self.topology, [self.host], limit, self.report.step)
        with contextlib.suppress(NoSession):  # the machine may close the connection before it replies
            Remote(self.host).run("systemctl reboot")
        return self._await("has started again", partial(self._boot_problem, before)) or self._await(
            "everything works", self._unhealthy_units
        )

    def _await(self, name: str, probe: Callable[[], str | None]) -> Sequence[Missed]:
        goal = Goal(f"{self.host.name}: {name}", probe)
        return pursue([goal], timeout=self.timeout, on_reached=lambda goal: self.report.step(goal.name))

    def _boot(self) -> str:
        return Remote(self.host).run(BOOT)[1]

    def _boot_problem(self, before: str) -> str | None:
        try:
            return "it has not shut down yet" if self._boot() == before else None
        except MachineError as error:
            return str(error)

    def _unhealthy_units(self) -> str | None:
        """Describe the units that are not healthy yet, or return None if all are."""
        try:
            units = json.loads(ask(self.host, "status"))
        except MachineError as error:
            return str(error)
        return ", ".join(f"{unit['name']} {unit['lacking']}" for unit in units if unit["lacking"]) or None
