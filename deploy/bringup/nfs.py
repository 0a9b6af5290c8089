"""Writes the workers' NFS data to its servers, before `down` stops the hosts or pods that may serve it."""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol

from deploy.access.control import HostDown
from deploy.hosts import nfsflush

POD_FOLDER = re.compile("/pods/([^/]+)/volumes/")


class Host(Protocol):
    """A running host of any kind. Its methods raise HostDown or OSError."""

    @property
    def name(self) -> str: ...

    def mounts(self) -> bytes:
        """Return the host's mount table, in the format of proc_pid_mountinfo(5)."""

    def module(self, name: str) -> list[str]:
        """Return the command line that runs one of our modules on the host."""


@dataclass(frozen=True)
class Client:
    """A host that can write to NFS, and the uids of the pods with such mounts."""

    host: Host
    pods: frozenset[str]


def clients(hosts: Iterable[Host]) -> list[Client]:
    """Return those of the hosts that have a writable NFS mount."""
    found = []
    for host in hosts:
        with contextlib.suppress(HostDown, OSError):
            if mounted := nfsflush.exports(host.mounts()):
                places = " ".join(str(place) for export in mounted for place in export.places)
                found.append(Client(host, frozenset(POD_FOLDER.findall(places))))
    return found


def flush(found: Sequence[Client], say: Callable[[str], None]) -> None:
    """Wait until the servers have accepted the hosts' data, and report each export for which that fails."""
    if not found:
        return
    say(f"writing the NFS data of {', '.join(client.host.name for client in found)}")
    with contextlib.ExitStack() as stack:
        programs = {
            client.host.name: stack.enter_context(
                subprocess.Popen(
                    client.host.module(nfsflush.__name__),
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    text=True,
                )
            )
            for client in found
        }
        for name, program in programs.items():
            for line in program.communicate()[0].splitlines():  # the program has its own deadlines
                say(f"warning: {name} loses any data that it has not yet written to {line}")
