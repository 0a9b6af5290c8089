"""Pauses the containers that use volumes, on all hosts at once. `pauser.py` does the work on each host."""

from __future__ import annotations

import contextlib
import inspect
import select
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

from apimachinery.objects import format_micro_time
from deploy.access.api import MERGE, Api, APIError, Unreachable
from deploy.access.control import Control, HostDown, Refused
from deploy.access.host import ClusterHost
from deploy.backup import pauser, programs
from deploy.backup.programs import Failed
from deploy.plan.state import State
from pki.errors import PKIError

RECORD = "/run/hardway-paused"
# A host ends its pause after this many seconds without progress. A silent node becomes NotReady after 50 s.
DEADLINE = 25.0
START_TIMEOUT, END_TIMEOUT = 60.0, 20.0
RENEWAL = 8.0  # seconds between two renewals of a node's Lease
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
# The lock keeps this command from ending a later pause.
RESUME = f"flock {RECORD} sh -c '[ ! -s $0 ] || kill -CONT $(tac $0); : > $0' {RECORD}"


class Interrupted(Failed):
    """A host resumed its containers too early, so the volume copies may be inconsistent."""


def script(folders: Sequence[str], record: str = RECORD, deadline: float = DEADLINE) -> str:
    """Return the shell command that pauses the containers that mount these folders."""
    program = inspect.getsource(pauser)
    return "exec " + shlex.join(["python3", "-I", "-S", "-c", program, record, str(deadline), *folders])


class _Pauser:
    """The pauser process on one host, started from `script`. Its standard error goes to the file `errors`."""

    def __init__(self, host: str, command: Sequence[str], errors: IO[bytes]) -> None:
        self._host, self._errors = host, errors
        # A separate session keeps the pauser from receiving signals meant for this command's process group.
        self._process = subprocess.Popen(
            command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, start_new_session=True
        )
        assert self._process.stdin is not None and self._process.stdout is not None
        self._input, self._output = self._process.stdin, self._process.stdout

    def expect(self, word: str, while_waiting: Callable[[], None] = lambda: None) -> str:
        """Wait for a line that begins with this word, and return the rest of the line. Raises Failed."""
        deadline = time.monotonic() + START_TIMEOUT
        while not select.select([self._output], [], [], programs.LOOK)[0]:
            if time.monotonic() > deadline:
                raise Failed(f"its containers did not pause in {START_TIMEOUT:g} s", host=self._host)
            while_waiting()
        first, _, rest = self._output.readline().decode(errors="replace").strip().partition(" ")
        if first != word:
            raise Failed(self._last_error() or "its containers could not be paused", host=self._host)
        return rest

    def extend(self) -> None:
        """Begin the pause, or extend it. Raises Interrupted."""
        try:
            self._input.write(b"\n")
        except BrokenPipeError:
            raise self._interrupted() from None

    def resume(self) -> None:
        self._input.close()

    def wait(self) -> None:
        """Wait for the pauser to exit after `resume`. A disconnected host resumes after DEADLINE."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(END_TIMEOUT)
        self._process.kill()
        self._process.wait()
        self._output.close()

    def check(self) -> None:
        """Raise Interrupted unless the pause has lasted until `resume`."""
        if self._process.returncode != 0:
            raise self._interrupted()

    def _interrupted(self) -> Interrupted:
        return Interrupted(self._last_error() or "the pause ended too early", host=self._host)

    def _last_error(self) -> str:
        self._errors.seek(0)
        return self._errors.read().decode(errors="replace").strip().rpartition("\n")[2]


class Pause:
    """Pauses containers on several hosts.

    `since` maps each host to the time its pause began, according to that host's clock.
    """

    def __init__(self, pausers: Mapping[str, _Pauser], leases: Sequence[_Lease]) -> None:
        self._pausers, self._leases = pausers, leases
        self.since: dict[str, str] = {}
        self.seconds = 0.0  # the length of the pause, once it has ended

    def extend(self) -> None:
        """Report progress to all hosts, so that they stay paused. Raises Interrupted."""
        self._extend_on_hosts()
        for lease in self._leases:
            if time.monotonic() >= lease.due:
                lease.renew()
                # With a slow API, the renewals could take longer than DEADLINE in total.
                self._extend_on_hosts()

    def _extend_on_hosts(self) -> None:
        for each in self._pausers.values():
            each.extend()

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Keep the hosts paused while the block runs.

        No host is paused until all are ready. Raises Failed.
        """
        began = time.monotonic()
        try:
            for each in self._pausers.values():
                each.expect(pauser.READY)
            began = time.monotonic()
            self.extend()
            for host, each in self._pausers.items():
                self.since[host] = each.expect(pauser.PAUSED, self.extend)
            yield
        finally:
            for each in self._pausers.values():
                each.resume()
            for each in self._pausers.values():
                each.wait()
            self.seconds = time.monotonic() - began
        for each in self._pausers.values():
            each.check()


@contextlib.contextmanager
def running(commands: Mapping[str, Sequence[str]], leases: Sequence[_Lease] = ()) -> Iterator[Pause]:
    """Run each host's pauser command, keeping its containers paused during the block. Raises Failed."""
    with contextlib.ExitStack() as stack:
        pausers = {}
        for host, command in commands.items():
            pausers[host] = _Pauser(host, command, stack.enter_context(tempfile.TemporaryFile()))
        pause = Pause(pausers, leases)
        with pause.active():
            yield pause


@contextlib.contextmanager
def paused(hosts: Sequence[tuple[ClusterHost, Sequence[str]]], state: State) -> Iterator[Pause]:
    """Pause the containers that use the given folders on each host while the block runs. Raises Failed."""
    commands = {}
    with contextlib.ExitStack() as stack:
        for host, folders in hosts:
            # Nothing runs on a simulated host that is down, and a machine does not have a Hardway supervisor.
            with contextlib.suppress(HostDown, Refused):
                commands[host.host] = programs.on_host(host, script(folders))
                control = Control(host.host, state.socket(host.host))
                stack.enter_context(control.reserve("backup", ["sh", "-c", RESUME]))
        with running(commands, [_Lease(state.kubeconfig, name) for name in commands]) as pause:
            yield pause


class _Lease:
    """Renews a node's Lease while its kubelet is paused, so that its pods stay in their Services."""

    def __init__(self, kubeconfig: Path, node: str) -> None:
        self._kubeconfig = kubeconfig
        self._node = node
        self.due = time.monotonic() + RENEWAL

    def renew(self) -> None:
        change = {"spec": {"renewTime": format_micro_time(time.time())}}
        with (
            contextlib.suppress(Unreachable, APIError, PKIError, OSError),  # the next renewal may succeed
            contextlib.closing(Api.from_kubeconfig(self._kubeconfig)) as api,
        ):
            api.request("PATCH", f"{LEASES}/{self._node}", change, MERGE)
        self.due = time.monotonic() + RENEWAL
