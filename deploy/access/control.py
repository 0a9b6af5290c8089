"""A client for a host's supervisor. Each request and response is one line of JSON over a Unix socket."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import struct
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deploy.access.unitstatus import UnitStatus, from_supervisor
from deploy.system import hostenvironment, namespaces, polling

ASKS_FOR_A_SOCKET = b'{"command": "socket"}\n'
FORKED = b"{}\n"
RESERVED = "is in use by `hardway debug`"
TIMEOUT = 5.0
REFRESH_TIMEOUT = 1.0
LIMIT = 1 << 20
QUEUE_POLL = 0.01
SEND_ATTEMPTS = 3
STOP_TIMEOUT = 30.0
STOP_POLL = 0.01


class HostDown(Exception):
    """The host is down: no supervisor is listening on its socket."""


class NotResponding(HostDown):
    """The supervisor exists, but does not respond. A `ClusterHost` reports this as HostUnreachable."""


class Refused(Exception):
    """The host refused a command; the message gives its reason."""


@dataclass(frozen=True)
class Control:
    """The control connection to one host."""

    host: str
    path: Path

    def _connect(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(TIMEOUT)
        try:
            self._connect_when_accepting(connection)
        except (FileNotFoundError, ConnectionRefusedError) as error:
            connection.close()
            raise HostDown(f"host {self.host} is not up") from error
        except TimeoutError as error:
            connection.close()
            raise NotResponding(f"the supervisor of host {self.host} is not accepting commands") from error
        except OSError:
            connection.close()
            raise
        return connection

    def _connect_when_accepting(self, connection: socket.socket) -> None:
        """Connect to the supervisor's socket, retrying while its listen queue is full.

        If the queue is full, connect(2) on a socket with a timeout fails immediately with EAGAIN instead of
        blocking.
        """
        try:
            polling.retry(
                lambda: connection.connect(os.fspath(self.path)), BlockingIOError, TIMEOUT, QUEUE_POLL
            )
        except BlockingIOError:
            raise TimeoutError from None

    def pid(self) -> int:
        """Return the PID of the host's init process in the caller's PID namespace.

        Raises HostDown, or Refused if the process is not visible there, as from a container.
        """
        with self._connect() as connection:
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        if not (pid := int(struct.unpack("3i", credentials)[0])):
            raise Refused(
                f"host {self.host} runs in a PID namespace that this command cannot see; "
                "run the command where the cluster was started"
            )
        return pid

    def refresh(self) -> None:
        """Ask the host to refresh its view of the machine's files.

        Does nothing if the host is down or frozen.
        """
        with contextlib.suppress(HostDown, OSError), self._connect() as connection:
            connection.settimeout(REFRESH_TIMEOUT)
            connection.sendall(b'{"command": "refresh"}\n')
            connection.recv(LIMIT)

    def is_up(self) -> bool:
        """Return True if the host's supervisor is listening."""
        try:
            self._connect().close()
        except HostDown:
            return False
        return True

    def is_shutting_down(self) -> bool:
        """Return True if the host has been asked to stop but has not exited yet."""
        try:
            return bool(self.call("status").get("shutting_down"))
        except HostDown:
            return False

    def units(self) -> dict[str, UnitStatus]:
        """List the host's units by name. Raises HostDown."""
        return {name: from_supervisor(name, entry) for name, entry in self.call("status")["units"].items()}

    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        """Start a program on the host. The calling process must be single-threaded. Raises HostDown."""
        pid = self.pid()
        return subprocess.Popen(
            command,
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=hostenvironment.for_command(os.environ),
            # Safe: this process has one thread.
            preexec_fn=lambda: namespaces.enter(pid, processes=False),
        )

    def dial(self, port: int, timeout: float, address: str = "127.0.0.1") -> socket.socket:
        """Connect to a port from inside the host. Raises HostDown or OSError."""
        if os.geteuid() == 0:
            return namespaces.dial(f"/proc/{self.pid()}/ns/net", address, port, timeout)
        return namespaces.connected(self.new_socket(), address, port, timeout)

    def new_socket(self) -> socket.socket:
        """Ask the supervisor for a TCP socket in the host's network namespace, which only root can enter."""
        with self._send(ASKS_FOR_A_SOCKET) as connection:
            descriptors = socket.recv_fds(connection, LIMIT, 1, socket.MSG_CMSG_CLOEXEC)[1]
        if not descriptors:
            raise HostDown(f"the supervisor of host {self.host} did not send a socket")
        return socket.socket(fileno=descriptors[0])

    def inspect(self, argument: str, timeout: float) -> str:
        """Run `deploy.hosts.inspection` on the host; return its output. Raises HostDown or OSError."""
        with self._send(_request("inspect", {"argument": argument})) as connection:
            connection.settimeout(timeout)
            with connection.makefile(errors="replace") as stream:
                return stream.read()

    def fork(self, module: str, arguments: Sequence[str]) -> socket.socket:
        """Run a module that the supervisor has imported, and return the connection to its input and output.

        Raises HostDown, Refused or OSError.
        """
        connection = self._send(_request("fork", {"module": module, "arguments": arguments}))
        with contextlib.ExitStack() as stack:
            stack.enter_context(connection)
            if connection.recv(len(FORKED), socket.MSG_WAITALL) != FORKED:
                raise Refused(f"{self.host}: the supervisor cannot run {module}")
            stack.pop_all()
        return connection

    def stop(self, unit: str, number: int = signal.SIGTERM) -> None:
        """Stop a unit and wait until it has exited. Raises HostDown or Refused."""
        self.call("stop", unit=unit, signal=number)
        if not polling.wait(lambda: self.units()[unit].is_stopped, STOP_TIMEOUT, STOP_POLL):
            raise Refused(f"{self.host}: {unit} did not stop in {STOP_TIMEOUT:.0f} s")

    def call(self, command: str, **arguments: Any) -> dict[str, Any]:
        """Send one command and return the response. Raises HostDown or Refused."""
        with self._send(_request(command, arguments)) as connection:
            return self._receive(connection, command)

    @contextlib.contextmanager
    def reserve(self, name: str, undo: Sequence[str] = ()) -> Iterator[None]:
        """Reserve a name on the host while the block runs.

        See `deploy.hosts.reservations`. Raises HostDown or Refused.
        """
        with self._send(_request("reserve", {"unit": name, "undo": undo})) as connection:
            self._receive(connection, "reserve")
            yield

    def _send(self, request: bytes) -> socket.socket:
        """Send a request on a new connection, and return the connection. Raises HostDown.

        The supervisor drops a client that is silent for a second, which happens on a busy machine. No command
        has been read in that case, so it is safe to retry.
        """
        for _ in range(SEND_ATTEMPTS):
            connection = self._connect()
            try:
                connection.sendall(request)
            except TimeoutError, ConnectionError:
                connection.close()
            else:
                return connection
        raise NotResponding(f"the supervisor of host {self.host} is not accepting commands")

    def _receive(self, connection: socket.socket, command: str) -> dict[str, Any]:
        with connection.makefile("rb") as stream:
            try:
                line = stream.readline(LIMIT)
            except (TimeoutError, ConnectionError) as error:
                kind = NotResponding if isinstance(error, TimeoutError) else HostDown
                raise kind(f"the supervisor of host {self.host} did not respond to {command!r}") from error
        if not line:
            raise HostDown(f"the supervisor of host {self.host} exited during {command!r}")
        response: dict[str, Any] = json.loads(line)
        if "error" in response:
            raise Refused(f"{self.host}: {response['error']}")
        return response


def _request(command: str, arguments: dict[str, Any]) -> bytes:
    return json.dumps({"command": command, **arguments}).encode() + b"\n"
