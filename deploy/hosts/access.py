"""Implements `ClusterHost` for a simulated host."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal as signals
import socket
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase import interrupts
from deploy import systemd
from deploy.access import code, enter, logs
from deploy.access.control import Control, HostDown, NotResponding
from deploy.access.host import RUN_TIMEOUT, HostUnreachable, LocalHost
from deploy.access.logs import LogFiles
from deploy.access.unitstatus import UnitStatus
from deploy.hosts import allowlist, staticpods
from deploy.hosts.layers import is_below
from deploy.plan.state import State
from deploy.plan.units import ETC, Unit, unit_names
from deploy.system import namespaces
from deploy.systemd import services
from deploy.topology import ROUTER, Host, Topology


@dataclass
class SimulatedHost(LocalHost):
    """A host of a local cluster, or its router. Its logs can also be read while it is down."""

    topology: Topology
    state: State
    entry: Host  # in the topology

    runs_local_sources = True
    kubelet_config = f"{ETC}/kubelet-config.yaml"

    def __post_init__(self) -> None:
        self.host = self.entry.name

    @property
    def control(self) -> Control:
        """The connection to the host's supervisor, for operations that only a simulated host supports."""
        return Control(self.host, self.state.socket(self.host))

    @property
    def state_folder(self) -> Path:
        return self.state.host(self.host)

    @contextlib.contextmanager
    def _supervisor(self) -> Iterator[Control]:
        """Yield the supervisor connection. Raises HostUnreachable if it is frozen or access is denied."""
        try:
            yield self.control
        except NotResponding as error:
            raise HostUnreachable(self.host, "its supervisor does not respond") from error
        except PermissionError as error:
            raise HostUnreachable(self.host, "permission denied; run the command with sudo") from error

    def is_up(self) -> bool:
        return self.control.is_up()

    def init_pid(self) -> int:
        with self._supervisor() as control:
            return control.pid()

    @property
    def root(self) -> Path:
        return Path(f"/proc/{self.init_pid()}/root")

    def units(self) -> dict[str, UnitStatus]:
        with self._supervisor() as control:
            return control.units()

    def unit_name(self, name: str) -> str:
        return services.resolve(name, self.state.host(self.host) / "systemd")

    def signal(self, unit: str, number: int) -> None:
        staticpods.refuse(self.topology, self.entry, unit)
        with self._supervisor() as control:
            control.call("signal", unit=unit, signal=number)

    def stop_unit(self, unit: str, number: int = signals.SIGTERM) -> None:
        staticpods.refuse(self.topology, self.entry, unit)
        with self._supervisor() as control:
            control.stop(unit, number)

    def begin_stop(self, unit: str, number: int) -> None:
        with self._supervisor() as control:
            control.call("stop", unit=unit, signal=number)

    def resume_unit(self, unit: str) -> None:
        with self._supervisor() as control:
            wrap = Unit.from_json(control.call("describe", unit=unit)["unit"]).wrap
            control.call("start", unit=unit, **({"wrap": wrap} if wrap else {}))

    def start_unit(self, unit: str, *, fresh: bool = False) -> None:
        staticpods.refuse(self.topology, self.entry, unit)
        with self._supervisor() as control:
            control.call("start", unit=unit, fresh=fresh)

    def check_code(self, unit: str) -> None:
        staticpods.refuse(self.topology, self.entry, unit)
        with self._supervisor() as control:
            code.check_before_restart(control, unit)

    def enable_unit(self, unit: str) -> None:
        link = self.root / systemd.WANTS.lstrip("/") / f"{unit}.service"
        link.parent.mkdir(exist_ok=True)
        if not link.is_symlink():
            link.symlink_to(f"{systemd.DIRECTORY}/{unit}.service")

    def reload_units(self) -> None:
        with self._supervisor() as control:
            control.call("reload")

    def read_config(self, path: str) -> str | None:
        try:
            return (self.state.host(self.host) / path.lstrip("/")).read_text(errors="replace")
        except OSError:
            return None

    def log_names(self) -> list[str]:
        if self.host == ROUTER:
            return ["supervisor", "gateway"]
        topology, entry = self.topology, self.entry
        return ["supervisor", *unit_names(topology, entry), *staticpods.names(topology, entry)]

    def _log(self, unit: str) -> Path:
        is_pod = unit in staticpods.names(self.topology, self.entry)
        of_container = staticpods.log_of(self.state, self.entry, unit) if is_pod else None
        return of_container or self.state.log(self.host, unit)

    def log_sources(self, units: Sequence[str]) -> list[LogFiles]:
        return [LogFiles(self.host, {unit: str(self._log(unit)) for unit in units})] if units else []

    def log_tail(self, unit: str, lines: int) -> list[str]:
        return logs.last_lines(self._log(unit), lines)

    def command(self, command: Sequence[str]) -> list[str]:
        return namespaces.inside(self.init_pid(), command)

    def run(
        self, command: Sequence[str], stdin: str = "", timeout: float = RUN_TIMEOUT
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on the host. A timeout kills the whole process group, because nsenter forks."""
        words, pipe = self.command(command), subprocess.PIPE
        with contextlib.ExitStack() as cleanup:
            with interrupts.deferred():
                process = subprocess.Popen(
                    words, stdin=pipe, stdout=pipe, stderr=pipe, errors="replace", start_new_session=True
                )
                cleanup.enter_context(process)
                cleanup.callback(kill_group, process)
            output, errors = process.communicate(stdin, timeout)
        return subprocess.CompletedProcess(words, process.returncode, output, errors)

    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        """Start a command on the host without waiting for it. The caller must be single-threaded."""
        with self._supervisor() as control:
            return control.start(command, stdin)

    def execute(self, command: Sequence[str], *, is_shell: bool = False) -> int:
        """Run a command interactively on the host. For the router, use the outer network namespace."""
        if self.host == ROUTER:
            if not self.state.router_netns.exists():
                raise HostDown(f"host {ROUTER} is not up")
            return enter.on_router(self.state, command, is_shell=is_shell)
        return enter.on_host(self.state, self.host, command, is_shell=is_shell)

    def shell(self) -> int:
        program = os.environ.get("SHELL", "/bin/sh")
        if not is_below(Path(program), allowlist.SYSTEM):  # the host may not see the user's own shell
            program = shutil.which("bash", path=os.defpath) or "/bin/sh"
        words = ["env", f"PS1=[{self.host} \\W]\\$ ", f"SHELL={program}", program]
        return self.execute([*words, "--norc"] if program.endswith("bash") else words, is_shell=True)

    def inspect(self, argument: str, timeout: float) -> str:
        """Run `inspection.py` on the host through the supervisor, so that the caller needs no root."""
        try:
            with self._supervisor() as control:
                return control.inspect(argument, timeout)
        except TimeoutError:
            raise subprocess.TimeoutExpired("inspection", timeout) from None

    def dial(self, port: int, timeout: float, address: str = "127.0.0.1") -> socket.socket:
        with self._supervisor() as control:
            return control.dial(port, timeout, address)


def kill_group(leader: subprocess.Popen[str]) -> None:
    """Kill the process group of a child that has its own session, unless the child has exited."""
    if leader.returncode is None:
        os.killpg(leader.pid, signals.SIGKILL)
