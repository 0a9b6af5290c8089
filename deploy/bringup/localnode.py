"""A node of a local cluster, as `deploy.bringup.grace` needs it."""

import contextlib
import signal
import socket
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from componentbase import wellknown
from deploy.access.control import Control, Refused
from deploy.bringup import grace
from deploy.inventory import keys
from deploy.plan.state import State
from deploy.plan.units import CONTAINERD_SOCKET
from deploy.system import cgroups, namespaces
from deploy.topology import Host, Topology

FLAGS = {"container-runtime-endpoint": CONTAINERD_SOCKET, "root-dir": wellknown.KUBELET_ROOT}
KUBELET_SIGNAL = signal.SIGKILL  # it has nothing to save, and the pods would have to wait for its exit


def program_arguments(topology: Topology, state: State, host: Host) -> list[str]:
    """Return the arguments of `grace.PROGRAM`, from the command line of the host's kubelet."""
    line = next(keys.command_lines(topology, state, host, "kubelet"), ())
    return [[default, *keys.flag_values(line, flag)][-1] for flag, default in FLAGS.items()]


@dataclass(frozen=True)
class LocalNode:
    """Its methods raise HostDown, Refused or OSError. The caller must be single-threaded."""

    topology: Topology
    state: State
    host: Host

    @property
    def name(self) -> str:
        return self.host.name

    @property
    def control(self) -> Control:
        return Control(self.name, self.state.socket(self.name))

    def module(self, name: str) -> list[str]:
        return namespaces.inside(self.control.pid(), [sys.executable, "-m", name])

    def mounts(self) -> bytes:
        return Path(f"/proc/{self.control.pid()}/mountinfo").read_bytes()

    @contextlib.contextmanager
    def start_program(self) -> Iterator[socket.socket]:
        arguments = program_arguments(self.topology, self.state, self.host)
        kubelet = self.control.units().get("kubelet")
        if kubelet is None or not kubelet.is_stopped:
            self.control.stop("kubelet", KUBELET_SIGNAL)
        try:
            connection = contextlib.closing(self.control.fork(grace.PROGRAM, arguments))
        except Refused:  # the supervisor has not imported it
            with self._spawned(arguments) as spawned:
                yield spawned
        else:
            with connection as forked:
                yield forked

    def _spawned(self, arguments: Sequence[str]) -> contextlib.AbstractContextManager[socket.socket]:
        # The embedded runtime cannot run hooks from outside the host's cgroup.
        join = partial(cgroups.join, cgroups.find(), self.state.host_cgroup(self.name))
        has_cgroups = namespaces.has_own_cgroups(self.control.pid())
        return grace.spawned([*self.module(grace.PROGRAM), *arguments], join if has_cgroups else None)
