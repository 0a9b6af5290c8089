"""A process that runc starts and the shim adopts: a container's first one, or that of an exec.

runc exits as soon as the process runs. The shim is a subreaper (prctl(2)), so it becomes the parent and gets
the exit status. The working directory must be the bundle. Standard library only.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import stat
from collections.abc import Callable, Sequence

from componentbase import linux
from kubelet.embedded import runc
from kubelet.embedded.relay import Relay, Watches

SCRATCH = "scratch"  # a tmpfs in the bundle, so that exec works on a full disk

Start = Callable[[Sequence[str], Sequence[int]], None]
"""`Runc.run` or `Runc.exec`."""


def scratch_file(suffix: str) -> str:
    """A path for this process alone. It is relative, because paths of sockets are limited to 108 bytes."""
    return f"{SCRATCH}/{os.getpid()}.{suffix}"


class Child:
    """One process and its streams. `code` is None until it has exited."""

    def __init__(self, relay: Relay) -> None:
        self.relay = relay
        self.pid = 0
        self.code: int | None = None
        linux.control(linux.PR_SET_CHILD_SUBREAPER, 1)
        self._signals, writing = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda number, frame: None)

    def start(self, start: Start, options: Sequence[str], *, tty: bool, stdin: bool, owner: int) -> None:
        """Let runc start the process. `owner` is its user id on the host. Raises OSError."""
        pid_file = scratch_file("pid")
        options = [*options, f"--pid-file={pid_file}"]
        if tty:
            self._start_with_terminal(start, options)
        else:
            self._start_with_pipes(start, options, stdin=stdin, owner=owner)
        with open(pid_file) as file:
            self.pid = int(file.read())
        os.unlink(pid_file)

    def _start_with_pipes(self, start: Start, options: Sequence[str], *, stdin: bool, owner: int) -> None:
        theirs = self.relay.open_pipes(stdin=stdin)
        try:
            for descriptor in theirs:
                if stat.S_ISFIFO(os.fstat(descriptor).st_mode):
                    # Only its owner can open a pipe by a name such as /dev/stdout.
                    with contextlib.suppress(OSError):  # runc reports a user that this node lacks
                        os.fchown(descriptor, owner, -1)
            start(options, theirs)
        finally:
            for descriptor in theirs:
                os.close(descriptor)

    def _start_with_terminal(self, start: Start, options: Sequence[str]) -> None:
        """runc creates the terminal inside the container, and sends its master end to a socket."""
        path = scratch_file("console")
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(path)
            listener.listen()
            listener.settimeout(runc.TIMEOUT)
            try:
                start([*options, f"--console-socket={path}"], runc.NO_STREAMS)
            finally:
                os.unlink(path)
            connection, _ = listener.accept()
        with connection:
            connection.settimeout(runc.TIMEOUT)
            _, (master,), _, _ = socket.recv_fds(connection, 4096, 1)
        self.relay.use_terminal(master)

    def watches(self) -> Watches:
        """The events of the streams, and the exit."""
        return {**self.relay.watches(), self._signals: (select.POLLIN, self._reap)}

    def signal(self, number: int) -> None:
        """Signal the process. Until we have reaped it, its id cannot belong to another one."""
        if self.pid and self.code is None:
            os.kill(self.pid, number)

    def _reap(self) -> None:
        """Reap all exited children. In the host's PID namespace, the container's orphans are among them."""
        os.read(self._signals, 4096)
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            if pid == self.pid:
                code = os.waitstatus_to_exitcode(status)
                self.code = code if code >= 0 else 128 - code  # a signal counts as in a shell
