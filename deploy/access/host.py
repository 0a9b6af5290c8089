"""The common interface for all kinds of host. `deploy.hostkinds.access_to` chooses the implementation."""

from __future__ import annotations

import abc
import signal as signals
import socket
import subprocess
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from deploy.access.control import HostDown, Refused
from deploy.access.logs import LogFiles
from deploy.access.unitstatus import UnitStatus

RUN_TIMEOUT = 60.0


class HostUnreachable(Exception):
    """The host could not be contacted, so its state is unknown. It may still be up and healthy."""

    def __init__(self, host: str, cause: str) -> None:
        super().__init__(f"{host}: {cause}")
        self.cause = cause


HOST_ERRORS = (HostDown, HostUnreachable, Refused)


class HostAccess(Protocol):
    """The subset of `ClusterHost` for code that only starts programs and opens connections."""

    @property
    def host(self) -> str: ...

    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]: ...

    def dial(self, port: int, timeout: float) -> AbstractContextManager[socket.socket]: ...


class ClusterHost(abc.ABC):
    """One host of a cluster. `host` is its name.

    All methods raise HOST_ERRORS: HostDown if the host is known to be stopped, HostUnreachable if it could
    not be contacted, and Refused if it responded with an error. Unit names are those returned by `units`.
    """

    host: str
    runs_local_sources = False  # whether its daemons run the code of this checkout, instead of a copy

    @property
    def ssh_port(self) -> int | None:
        """The port through which this object controls the host, or None if it needs no network."""
        return None

    @property
    def state_folder(self) -> Path | None:
        """The local folder that holds the host's files even while it is down. None for a separate machine."""
        return None

    @abc.abstractmethod
    def units(self) -> dict[str, UnitStatus]:
        """List the cluster's units that exist on the host, by name."""

    @abc.abstractmethod
    def unit_name(self, name: str) -> str:
        """Translate a daemon's Hardway or upstream name into its unit name on this host."""

    @abc.abstractmethod
    def signal(self, unit: str, number: int) -> None:
        """Send a signal to a unit's main process. Raises Refused if the unit has no process."""

    @abc.abstractmethod
    def stop_unit(self, unit: str, number: int = signals.SIGTERM) -> None:
        """Stop a unit with a signal, and wait until it has exited. The unit stays stopped."""

    def begin_stop(self, unit: str, number: int) -> None:
        """Like `stop_unit`, but may return before the unit has exited, so that several stop at once."""
        self.stop_unit(unit, number)

    @abc.abstractmethod
    def start_unit(self, unit: str, *, fresh: bool = False) -> None:
        """Start a unit unless it is running. With `fresh`, use a new interpreter instead of a fork."""

    def resume_unit(self, unit: str) -> None:
        """Start a unit unless it is running, behind the same wrapper program as before, if it had one."""
        self.start_unit(unit)

    def restart_unit(self, unit: str, number: int = signals.SIGTERM) -> None:
        """Stop a unit with a signal if it is running, and then start it."""
        self.stop_unit(unit, number)
        self.start_unit(unit)

    def check_code(self, unit: str) -> None:  # noqa: B027 - only local sources can have been edited
        """Check that a unit's code can still be imported after edits. Raises BrokenCode."""

    @abc.abstractmethod
    def read_config(self, path: str) -> str | None:
        """Read a cluster configuration file under the host's /etc. Returns None if it is missing."""

    @abc.abstractmethod
    def read_process(self, pid: int, pattern: str) -> str:
        """Read the files in the host's /proc/PID that match a glob pattern, one after another.

        Raises OSError or Refused if the process has exited.
        """

    @abc.abstractmethod
    def log_names(self) -> list[str]:
        """List the daemons that can have a log on this host, without contacting the host."""

    @abc.abstractmethod
    def log_sources(self, units: Sequence[str]) -> list[LogFiles]:
        """Find the logs of these daemons, which may be units or static pods."""

    @abc.abstractmethod
    def log_tail(self, unit: str, lines: int) -> list[str]:
        """Read the last lines of a daemon's log. The result is empty if there is no log."""

    @abc.abstractmethod
    def command(self, command: Sequence[str]) -> list[str]:
        """Build the local command line that runs a program as root on the host."""

    def run(
        self, command: Sequence[str], stdin: str = "", timeout: float = RUN_TIMEOUT
    ) -> subprocess.CompletedProcess[str]:
        """Run a program on the host and wait for it.

        A non-zero exit is not an error. Raises TimeoutExpired.
        """
        words = self.command(command)
        return subprocess.run(
            words, input=stdin, capture_output=True, errors="replace", timeout=timeout, check=False
        )

    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        """Start a program on the host, with its stderr merged into its stdout pipe."""
        words = self.command(command)
        return subprocess.Popen(
            words, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    @abc.abstractmethod
    def execute(self, command: Sequence[str]) -> int:
        """Run a user's command on the host, passing through standard I/O and signals.

        The command may replace this process.
        """

    @abc.abstractmethod
    def shell(self) -> int:
        """Run an interactive shell on the host, connected to this process's terminal."""

    @abc.abstractmethod
    def inspect(self, argument: str, timeout: float) -> str:
        """Run `deploy.hosts.inspection` on the host and return its output, or its errors if it has none.

        Raises TimeoutExpired.
        """

    @abc.abstractmethod
    def dial(
        self, port: int, timeout: float, address: str = "127.0.0.1"
    ) -> AbstractContextManager[socket.socket]:
        """Connect to a port from inside the host. Raises OSError as well as HOST_ERRORS."""


class LocalHost(ClusterHost):
    """A host whose processes run on this machine, so that its files can be used directly."""

    kubelet_config: str  # the path of the kubelet's configuration file
    kubeadm_paths: Sequence[str] = ()  # the settings that kubeadm keeps outside /etc

    @abc.abstractmethod
    def is_up(self) -> bool:
        """True if the host can run commands."""

    @abc.abstractmethod
    def init_pid(self) -> int:
        """Return the PID of the host's init process in our PID namespace. It changes on every host start."""

    @property
    @abc.abstractmethod
    def root(self) -> Path:
        """The host's root directory. Absolute symbolic links below it resolve to the machine's files."""

    def read_process(self, pid: int, pattern: str) -> str:
        if not (files := sorted((self.root / f"proc/{pid}").glob(pattern))):
            raise ProcessLookupError(f"{self.host} has no process {pid}")
        return "".join(file.read_text() for file in files)

    @abc.abstractmethod
    def enable_unit(self, unit: str) -> None:
        """Enable a unit, so that it starts whenever the host boots."""

    @abc.abstractmethod
    def reload_units(self) -> None:
        """Make the host reload its unit files."""
