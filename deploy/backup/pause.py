"""Pauses the containers that use volumes, on all hosts at once. `pauser.py` does the work on each host."""

from __future__ import annotations

import contextlib
import inspect
import json
import select
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

from apimachinery.objects import format_micro_time
from deploy.access.api import MERGE, try_to
from deploy.access.control import Control, HostDown, Refused
from deploy.access.host import ClusterHost
from deploy.backup import pauser, programs
from deploy.backup.pauser import Survey
from deploy.backup.programs import Failed
from deploy.plan.state import State
from deploy.system import external

RECORD = "/run/hardway-paused"
# A host ends its pause after this many seconds without progress. A silent node becomes NotReady after 50 s.
DEADLINE = 25.0
START_TIMEOUT, END_TIMEOUT = 60.0, 20.0
SETTLE_SECONDS = 0.1  # for containers to respond to the probes in flight, and to catch up after the pause
RENEWAL = 8.0  # seconds between two renewals of a node's Lease
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
# The lock keeps this command from ending a later pause.
RESUME = (
    f"flock {RECORD} sh -c 'tac $0 | while read -r each; do case $each in "
    '*/freezer.state) echo THAWED > "$each";; */cgroup.freeze) echo 0 > "$each";; *) kill -CONT "$each";; '
    f"esac; done; : > $0' {RECORD}"
)


class Interrupted(Failed):
    """A host resumed its containers too early, so the volume copies may be inconsistent."""


def script(folders: Sequence[str], record: str = RECORD, deadline: float = DEADLINE) -> str:
    """Return the shell command that pauses the containers that mount these folders."""
    return _script(record, str(deadline), *folders)


def _script(*arguments: str) -> str:
    return "exec " + shlex.join(["python3", "-I", "-S", "-c", inspect.getsource(pauser), *arguments])


def _parse(text: str | bytes) -> Survey:
    now, writable, mapped = json.loads(text)
    return Survey(now, writable, frozenset(mapped))


def survey(host: ClusterHost, folders: Sequence[str]) -> Survey:
    """Find out how a host's containers use these folders, without pausing them. Raises Failed."""
    try:
        command = programs.on_host(host, _script(pauser.SURVEY, *folders))
    except HostDown:  # nothing runs on a simulated host that is down
        return Survey(time.time())
    with tempfile.TemporaryFile() as output:
        programs.append(command, output)
        output.seek(0)
        try:
            return _parse(output.read())
        except ValueError:
            raise Failed("its containers could not be examined") from None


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
            if word != pauser.READY:
                raise self._interrupted()
            raise Failed(self._last_error() or "its containers could not be paused", host=self._host)
        return rest

    def send(self, command: str = "") -> None:
        """Send a command, or only report progress. Raises Interrupted."""
        try:
            self._input.write(f"{command}\n".encode())
        except BrokenPipeError:
            raise self._interrupted() from None

    def close(self) -> None:
        self._input.close()

    def wait(self) -> None:
        """Wait for the pauser to exit after `close`. A disconnected host resumes after DEADLINE."""
        external.finish(self._process, END_TIMEOUT)
        self._output.close()

    def check(self) -> None:
        """Raise Interrupted unless the pause has lasted until `close`."""
        if self._process.returncode != 0:
            raise self._interrupted()

    def _interrupted(self) -> Interrupted:
        return Interrupted(self._last_error() or "the pause ended too early", host=self._host)

    def _last_error(self) -> str:
        self._errors.seek(0)
        return self._errors.read().decode(errors="replace").strip().rpartition("\n")[2]


class Pause:
    """Pauses containers on several hosts.

    `surveys` describes each host at the beginning of its pause.
    """

    def __init__(self, pausers: Mapping[str, _Pauser], leases: Sequence[_Lease]) -> None:
        self._pausers, self._leases = pausers, leases
        self.surveys: dict[str, Survey] = {}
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
            each.send()

    def _step(self, command: str) -> dict[str, str]:
        """Execute a command on all hosts, and return their responses."""
        for each in self._pausers.values():
            each.send(command)
        return {host: each.expect(command, self.extend) for host, each in self._pausers.items()}

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Keep the hosts paused while the block runs. Raises Failed.

        A probe may depend on a container on any host, so no kubelet runs while any container is paused.
        """
        self._step(pauser.KUBELET)
        time.sleep(SETTLE_SECONDS)
        began = time.monotonic()
        try:
            self.surveys = {host: _parse(text) for host, text in self._step(pauser.PAUSE).items()}
            yield
        except Exception:
            with contextlib.suppress(Failed):  # the first error is the useful one
                self._step(pauser.RESUME)
            raise
        self._step(pauser.RESUME)
        self.seconds = time.monotonic() - began
        time.sleep(SETTLE_SECONDS)


@contextlib.contextmanager
def running(commands: Mapping[str, Sequence[str]], leases: Sequence[_Lease] = ()) -> Iterator[Pause]:
    """Run each host's pauser command during the block, which begins when all are ready. Raises Failed."""
    with contextlib.ExitStack() as stack:
        pausers = {}
        try:
            for host, command in commands.items():
                pausers[host] = _Pauser(host, command, stack.enter_context(tempfile.TemporaryFile()))
            for each in pausers.values():
                each.expect(pauser.READY)
            yield Pause(pausers, leases)
        finally:
            for each in pausers.values():
                each.close()
            for each in pausers.values():
                each.wait()
        for each in pausers.values():
            each.check()


@contextlib.contextmanager
def prepared(hosts: Sequence[tuple[ClusterHost, Sequence[str]]], state: State) -> Iterator[Pause]:
    """Prepare a pause of each host's kubelet, and of the containers that use its folders. Raises Failed."""
    commands = {}
    with contextlib.ExitStack() as stack:
        for host, folders in hosts:
            # Nothing runs on a simulated host that is down, and a machine does not have a Hardway supervisor.
            # A host without volumes does not have to be reachable.
            with contextlib.suppress(HostDown, Refused, *(() if folders else (Failed,))):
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
        # If this fails, the next renewal may succeed.
        try_to(lambda api: api.request("PATCH", f"{LEASES}/{self._node}", change, MERGE), self._kubeconfig)
        self.due = time.monotonic() + RENEWAL
