"""Runs the labs' systemctl against a fake."""

from __future__ import annotations

import socket
from typing import Any

from deploy.access.control import Refused
from deploy.hosts.supervisor import Supervisor
from deploy.plan.units import Unit
from deploy.systemd import systemctl


class Quiet(Supervisor):
    """Starts no process, and decides like the real supervisor.

    `started` has the units that it would have started.
    """

    def __init__(self, units: list[Unit], listener: socket.socket, **options: Any) -> None:
        super().__init__("h", units, listener, **options)
        self.started: list[Unit] = []

    def start(self, name: str) -> None:
        self.started.append(self.units[name])
        self.lives[name].mark_running(1000 + len(self.started), 0.0)

    def send(self, name: str, number: int) -> None:
        """Stop the process at once."""
        self.lives[name].mark_exited(0, 0.0)


class Direct:
    """The client of a control socket, without the socket."""

    def __init__(self, supervisor: Supervisor) -> None:
        self.supervisor = supervisor

    def call(self, command: str, **arguments: Any) -> dict[str, Any]:
        response = self.supervisor.command({"command": command, **arguments})
        if "error" in response:
            raise Refused(response["error"])
        return response


def run(host: Quiet, *argv: str) -> int:
    return systemctl.run(Direct(host), argv)  # type: ignore[arg-type]
