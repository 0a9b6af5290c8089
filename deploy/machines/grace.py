"""Stops the pods on machines gracefully before `down`, following the rules in `deploy.bringup.grace`."""

from __future__ import annotations

import contextlib
import shlex
import subprocess
from collections.abc import Callable, Sequence

from deploy.access.api import try_to
from deploy.bringup import grace
from deploy.inventory import objects
from deploy.machines import facts, plan, up
from deploy.machines.ssh import MachineError, command_line
from deploy.plan.state import State
from deploy.plan.units import CONTAINERD_SOCKET
from deploy.topology import Host

PROGRAM = shlex.join([f"{plan.PYTHON}/python", "-m", grace.PROGRAM, CONTAINERD_SOCKET])


def stop_pods(state: State, workers: Sequence[Host], limit: float | None, say: Callable[[str], None]) -> None:
    """Gracefully stop the pods on these workers.

    Does nothing if the API is down, in which case `down` kills the pods.
    """

    def start(host: Host) -> grace.Program | None:
        with contextlib.suppress(MachineError):  # the error is reported when the host's units are stopped
            if not facts.is_of_another_cluster(up.facts_of(host), up.authority(state)):
                command = command_line(host, f"systemctl stop kubelet && exec {PROGRAM}")
                return subprocess.Popen(
                    command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
                )
        return None

    if stored := try_to(objects.from_api, state.kubeconfig):
        grace.stop_pods(workers, stored, limit, say, start=start)
