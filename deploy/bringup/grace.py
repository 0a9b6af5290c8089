"""Stops the pods of a cluster gracefully before its hosts are stopped, on every kind of host.

The kubelets are stopped first, because they would restart the containers. Then `kubelet.stoppods` runs on
each node. No pod gets a signal before all nodes have recorded their containers as interrupted, because a
container may exit as soon as a pod on another node has gone. `stoporder` decides on the order.
"""

import contextlib
import json
import math
import select
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Protocol

from apimachinery.objects import Object
from deploy.access.api import try_to
from deploy.access.control import HostDown, Refused
from deploy.bringup import nfs, stoporder
from deploy.bringup.stoporder import RunningPod, Stage
from deploy.inventory import objects
from deploy.inventory.volumes import format_names
from deploy.plan.state import State

PROGRAM = "kubelet.stoppods"
START = 60.0  # seconds for a kubelet to stop, and for the program to make its first report
SLACK = 20.0  # seconds for the runtime to kill the containers that have used up their grace period
EXIT = 5.0  # seconds for the program to exit after its input has ended
QUIET = 1.0  # seconds to wait before printing a progress message
Say = Callable[[str], None]


class Node(nfs.Host, Protocol):
    """A running host with a kubelet."""

    def start_program(self) -> AbstractContextManager[socket.socket]:
        """Stop the kubelet, and connect to a new PROGRAM. Raises HostDown, Refused or OSError."""


@dataclass(frozen=True)
class SystemdNode:
    """A machine or a bare host. `command` returns the command line that runs a program there."""

    name: str
    command: Callable[[Sequence[str]], list[str]]
    python: Sequence[str]
    arguments: Sequence[str]

    def module(self, name: str) -> list[str]:
        return self.command([*self.python, name])

    def mounts(self) -> bytes:
        command = self.command(["cat", "/proc/1/mountinfo"])
        with contextlib.suppress(subprocess.TimeoutExpired):
            return subprocess.run(
                command, stdin=subprocess.DEVNULL, capture_output=True, timeout=START, check=False
            ).stdout
        return b""

    def start_program(self) -> AbstractContextManager[socket.socket]:
        script = '{ systemctl stop kubelet || ! systemctl is-active --quiet kubelet; } >&2 && exec "$@"'
        return spawned(self.command(["sh", "-c", script, "sh", *self.python, PROGRAM, *self.arguments]))


@contextlib.contextmanager
def spawned(command: Sequence[str], prepare: Callable[[], None] | None = None) -> Iterator[socket.socket]:
    """Start a program whose input and output are the returned socket. Raises OSError.

    It gets time to exit. If it were killed together with its nsenter, it would become a zombie child of the
    machine's pid 1. If that process does not reap orphans, as in many containers, its host could never exit.
    """
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            program = subprocess.Popen(
                command,
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=subprocess.DEVNULL,
                preexec_fn=prepare,
            )
        try:
            yield ours
            ours.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                program.wait(EXIT)
        finally:
            program.kill()
            program.wait()


@dataclass
class _Programs:
    """The connections to the programs that are still running, by the name of their node."""

    sockets: dict[str, socket.socket] = field(default_factory=dict)
    _partial: dict[str, bytes] = field(default_factory=dict)

    def send(self, node: str, request: Object) -> None:
        with contextlib.suppress(KeyError, OSError):  # `receive` finds that the program has exited
            self.sockets[node].settimeout(SLACK)
            self.sockets[node].sendall(json.dumps(request).encode() + b"\n")

    def receive(self) -> Iterator[tuple[str, dict[str, Any]]]:
        """Wait for a moment, and yield the reports that have arrived, each with its node."""
        readable = select.select(list(self.sockets.values()), [], [], QUIET / 4)[0]
        for node in [node for node, each in self.sockets.items() if each in readable]:
            more = b""
            with contextlib.suppress(OSError):
                more = self.sockets[node].recv(1 << 16)
            if not more:
                del self.sockets[node]
            *lines, self._partial[node] = (self._partial.get(node, b"") + more).split(b"\n")
            # The login script of a machine may print other lines.
            yield from ((node, json.loads(line)) for line in lines if line.startswith(b'{"'))


@contextlib.contextmanager
def best_effort(say: Say) -> Iterator[None]:
    """Turn an error into a warning, because the hosts must stop after any error, even a broken import."""
    try:
        yield
    except Exception as error:
        say(f"warning: the pods could not be stopped gracefully: {type(error).__name__}: {error}")


def objects_from_api(state: State) -> Mapping[str, Object]:
    """Return the objects that decide on the order of the pods, or none if the API is down."""
    return try_to(lambda api: objects.from_api(api, stoporder.COLLECTIONS), state.kubeconfig) or {}


def stop_pods(
    nodes: Sequence[Node], read_objects: Callable[[], Mapping[str, Object]], limit: float | None, say: Say
) -> None:
    """Stop the pods on these nodes. `limit` is for all stages together; with 0, pods end with their hosts.

    `read_objects` is like `objects_from_api`, and is called only if the objects are needed.
    """
    with contextlib.ExitStack() as stack:
        stored = read_objects() if nodes and limit != 0 else {}
        programs = _Programs()
        for node in nodes:
            try:
                programs.sockets[node.name] = stack.enter_context(node.start_program())
            except (HostDown, Refused, OSError) as error:
                say(f"warning: the pods on {node.name} could not be stopped gracefully: {error}")
        pods = _running_pods(programs, START if limit is None else min(START, limit + SLACK), say)
        clients = nfs.clients(nodes)
        writers = {uid for client in clients for uid in client.pods}
        end = time.monotonic() + (math.inf if limit is None else limit)
        for stage, together in stoporder.in_stages(pods, stored, writers).items():
            if limit != 0:
                seconds = max(end - time.monotonic(), 0)
                _request(programs, together, stored, seconds, must_exit=stage is Stage.NFS_CLIENT)
                _wait(programs, together, seconds, say)
            if stage is Stage.NFS_CLIENT:
                nfs.flush(clients, say)


def _running_pods(programs: _Programs, seconds: float, say: Say) -> list[RunningPod]:
    """Wait for the first report of each program."""
    problems = dict.fromkeys(programs.sockets, "the program that stops them has failed or does not respond")
    silent, pods = set(programs.sockets), []
    deadline = time.monotonic() + seconds
    while silent & programs.sockets.keys() and time.monotonic() < deadline:
        for node, report in programs.receive():
            silent.discard(node)
            problems[node] = report.get("error", "")
            pods += [RunningPod(node, **each) for each in report.get("pods", ())]
    for node, problem in problems.items():
        if problem:
            programs.sockets.pop(node, None)
            say(f"warning: the pods on {node} could not be stopped gracefully: {problem}")
    return pods


def _request(
    programs: _Programs,
    pods: Sequence[RunningPod],
    stored: Mapping[str, Object],
    seconds: float,
    *,
    must_exit: bool,
) -> None:
    for node in {pod.node for pod in pods}:
        requests = [
            {
                "uid": pod.uid,
                "grace": min(pod.grace, seconds),
                "object": pod.object_in(stored),
                "must_exit": must_exit,
            }
            for pod in pods
            if pod.node == node
        ]
        programs.send(node, {"pods": requests})


def _wait(programs: _Programs, pods: Sequence[RunningPod], seconds: float, say: Say) -> None:
    """Wait for the reports on these pods, and say what takes long or has gone wrong."""
    waiting = {(pod.node, pod.uid): pod for pod in pods}

    def longest() -> float:
        return min(max((pod.grace for pod in waiting.values()), default=0), seconds)

    def names() -> str:
        return format_names([pod.key for pod in waiting.values()])

    speak_at, deadline = time.monotonic() + QUIET, time.monotonic() + longest() + SLACK
    while any(node in programs.sockets for node, _ in waiting) and time.monotonic() < deadline:
        for node, report in programs.receive():
            if (pod := waiting.pop((node, report.get("uid", "")), None)) and report["problem"]:
                say(f"warning: {pod.key} {report['problem']}")
        if waiting and time.monotonic() > speak_at:
            speak_at = math.inf
            say(f"waiting up to {longest():.0f} s for pods to stop: {names()}")
    if waiting:
        say(f"warning: {names()} could not be stopped gracefully")
    for node, _ in waiting:  # a program that hangs would delay each later stage too
        programs.sockets.pop(node, None)
