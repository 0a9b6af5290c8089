"""Implements `ClusterHost` for bare hosts. Requires root."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy import ROOT, systemd
from deploy.access import logs
from deploy.access.control import Control, HostDown
from deploy.access.host import LocalHost
from deploy.access.logs import Journal, LogFiles
from deploy.access.systemdhost import SystemdHost
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.bare import installed, layout
from deploy.bringup import privileges
from deploy.hosts import inspection
from deploy.plan.state import State
from deploy.system import hostenvironment

LOGIN = {"PATH": layout.PATH, "HOME": "/root", "USER": "root", "SHELL": "/bin/bash", "TERM": "dumb"}
NAME_LENGTH = 15  # the kernel truncates process names to this length
STARTED = ("start-pre", "start", "running")


def python(module: str) -> list[str]:
    """Return a command line that runs a Hardway module from any working directory and environment."""
    return ["/usr/bin/env", f"PYTHONPATH={ROOT}", sys.executable, "-P", "-m", module]


@dataclass
class BareHost(SystemdHost, LocalHost):
    """Access to one bare host. Its methods raise HostDown unless the host's systemd is running."""

    state: State
    host: str
    static_pods: Sequence[str] = ()  # the daemons that its kubelet should run

    kubelet_config = layout.KUBELET_CONFIG
    kubeadm_paths = (
        layout.KUBELET_CONFIG,
        "/var/lib/kubelet/kubeadm-flags.env",
        f"{layout.UNITS}/kubelet.service.d",
    )

    @property
    def control(self) -> Control:
        """The client for this host's supervisor."""
        return Control(self.host, self.state.socket(self.host))

    def _systemd(self) -> Path:
        """Return the /proc directory of the host's systemd. Raises HostDown if the host has not booted."""
        outer = f"/proc/{self.control.pid()}/root"
        try:
            process = Path(outer, "proc", str(int(Path(f"{outer}{layout.PID_FILE}").read_text())))
            (process / "root/run/systemd/private").stat()
        except OSError, ValueError:
            raise HostDown(f"host {self.host} has not booted yet") from None
        return process

    @property
    def root(self) -> Path:
        return self._systemd() / "root"

    def running(self, programs: Sequence[str]) -> list[str]:
        """Return the programs from the list that are running on the host, including inside pods."""
        names = set()
        for process in self.root.glob("proc/[0-9]*"):
            with contextlib.suppress(OSError):  # it has just exited
                names.add(os.fsdecode((process / "comm").read_bytes().strip()))
        return [program for program in programs if program[:NAME_LENGTH] in names]

    def init_pid(self) -> int:
        return self.control.pid()

    def enable_unit(self, unit: str) -> None:
        self._output(["systemctl", "enable", unit])

    def reload_units(self) -> None:
        self._output(["systemctl", "daemon-reload"])

    def _output_and_time(self, command: Sequence[str]) -> tuple[str, float]:
        return self._output(command), time.monotonic()

    def units(self) -> dict[str, UnitStatus]:
        """List the host's services and static pods.

        Pods are detected by process, since the API may be down.
        """
        units = self.services(installed.DAEMONS)
        running = self.running(self.static_pods)
        for name in self.static_pods:
            log = installed.pod_log(self.state, self.host, name)
            phase = Phase.RUNNING if name in running else Phase.STOPPED
            restarts = int(log.stem) if log and log.stem.isdecimal() else None
            if name not in units or not units[name].is_running:  # etcd may run outside the cluster
                units[name] = UnitStatus(name, phase, phase.value, restarts=restarts, supervised=False)
        return units

    def unit_name(self, name: str) -> str:
        return systemd.REAL_NAMES.get(name, name)

    def read_config(self, path: str) -> str | None:
        file = installed.file_of(self.state, self.host, path)
        return file.read_text(errors="replace") if file else None

    def log_names(self) -> list[str]:
        return [*installed.DAEMONS, "coredns"]

    def log_sources(self, units: Sequence[str]) -> list[LogFiles]:
        """Find each daemon's journal or pod log. Journals are only available while the host is up."""
        services = installed.services(self.state, self.host) if self.is_up() else []
        found: list[LogFiles] = []
        for name in units:
            if name in services:
                found.append(Journal(self.host, {name: name}, self.command))
            elif log := installed.pod_log(self.state, self.host, name):
                found.append(LogFiles(self.host, {name: str(log)}))
        return found

    def log_tail(self, unit: str, lines: int) -> list[str]:
        is_service = unit in installed.services(self.state, self.host)
        if not is_service and (log := installed.pod_log(self.state, self.host, unit)):
            return logs.last_lines(log, lines)
        journalctl = ["journalctl", "--quiet", "--all", "--output=cat", f"--lines={lines}"]
        return self._output([*journalctl, f"_SYSTEMD_UNIT={unit}.service"]).splitlines()

    def is_up(self) -> bool:
        try:
            self._systemd()
        except HostDown:
            return False
        return True

    def command(self, command: Sequence[str]) -> list[str]:
        """Return a command line that runs `command` as root in the host's /root, in a clean environment."""
        place = (str(self._systemd()), layout.cgroup(self.state, self.host))
        variables = LOGIN | hostenvironment.for_host(os.environ, hostenvironment.TERMINAL)
        return [*python("deploy.bare.enter"), *place, *hostenvironment.as_prefix(variables), *command]

    def execute(self, command: Sequence[str]) -> int:
        self.control.refresh()
        privileges.share(self.state, starts=True)
        words = self.command(command)
        privileges.give_back()
        sys.stdout.flush()
        os.execv(words[0], words)

    def shell(self) -> int:
        return self.execute(["bash", "--login"])

    def inspect(self, argument: str, timeout: float) -> str:
        done = self.run([sys.executable, "-I", "-S", inspection.__file__, argument], timeout=timeout)
        return done.stdout or done.stderr

    def dial(self, port: int, timeout: float, address: str = "127.0.0.1") -> socket.socket:
        """Connect to a port from inside the host. Raises OSError."""
        return self.control.dial(port, timeout, address)


class _Node(BareHost):
    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        """Start a program with the downloads folder on PATH, because the tutorial does not install `ctr`."""
        return super().start(["env", f"PATH={layout.PATH}:{layout.DOWNLOADS}/worker", *command], stdin)


def with_containerd(state: State) -> list[BareHost]:
    """Return the nodes on which containerd is running or starting."""
    up = filter(BareHost.is_up, (_Node(state, host.name) for host in layout.NODES))
    return [node for node in up if any(u.state in STARTED for u in node.services(["containerd"]).values())]
