"""Manages units on a host that runs real systemd, that is, a machine or a bare host."""

from __future__ import annotations

import abc
import signal as signals
import subprocess
from collections.abc import Sequence

from deploy.access import unitstatus
from deploy.access.control import Refused
from deploy.access.host import RUN_TIMEOUT, ClusterHost, HostUnreachable
from deploy.access.unitstatus import UnitStatus

JOB_TIMEOUT = 200.0  # by default, systemd waits 90 s after SIGTERM, and as long again after SIGKILL
# `systemctl stop` and `restart` have no option for the signal. This script therefore signals the process
# first and gives it 5 s to exit. The script runs on the host, so a broken connection cannot interrupt it
# between the steps.
SIGNAL_AND_WAIT = """\
pid=$(systemctl show --property=MainPID --value "$1") || exit
if [ "$pid" != 0 ] && systemctl kill --kill-who=main "$2" "$1"; then
    n=0; while [ -e "/proc/$pid" ] && [ $((n += 1)) -le 100 ]; do sleep 0.05; done
fi
"""
# systemd refuses to start a unit that has failed too often.
RESET = 'systemctl reset-failed "$1" 2>/dev/null\n'


class SystemdHost(ClusterHost):
    """A host whose units are managed with `systemctl`."""

    @abc.abstractmethod
    def _output_and_time(self, command: Sequence[str]) -> tuple[str, float]:
        """Run a command that must succeed, and return its output and the host's monotonic time."""

    def _ask(self, command: Sequence[str], timeout: float = RUN_TIMEOUT) -> subprocess.CompletedProcess[str]:
        """Run a short command on the host. Raises HostUnreachable if it times out."""
        try:
            return self.run(command, timeout=timeout)
        except subprocess.TimeoutExpired:
            raise HostUnreachable(self.host, f"it did not respond within {timeout:g} s") from None

    def _output(self, command: Sequence[str], timeout: float = RUN_TIMEOUT) -> str:
        """Run a command that must succeed, and return its output."""
        done = self._ask(command, timeout)
        if done.returncode != 0:
            raise Refused(f"{self.host}: {done.stderr.strip() or f'exit code {done.returncode}'}")
        return done.stdout

    def services(self, names: Sequence[str]) -> dict[str, UnitStatus]:
        """Return the status of the named systemd services, omitting those that do not exist."""
        if not names:
            return {}
        try:
            return unitstatus.from_systemd(names, *self._output_and_time(unitstatus.show_command(names)))
        except ValueError as error:
            raise Refused(f"{self.host}: {error}") from error

    def signal(self, unit: str, number: int) -> None:
        self._output(["systemctl", "kill", "--kill-who=main", f"--signal={number:d}", unit])

    def stop_unit(self, unit: str, number: int = signals.SIGTERM) -> None:
        self._run_job('systemctl stop "$1"', unit, number)

    def start_unit(self, unit: str, *, fresh: bool = False) -> None:
        self._run_job(RESET + 'systemctl start "$1"', unit)

    def restart_unit(self, unit: str, number: int = signals.SIGTERM) -> None:
        """Restart a unit. Unlike a stop followed by a start, this also restarts the units that require it."""
        self._run_job(RESET + 'systemctl restart "$1"', unit, number)

    def _run_job(self, script: str, unit: str, number: int = signals.SIGTERM) -> None:
        arguments = [unit]
        if number != signals.SIGTERM:
            script, arguments = SIGNAL_AND_WAIT + script, [unit, f"--signal={number:d}"]
        self._output(["sh", "-c", script, "sh", *arguments], JOB_TIMEOUT)
