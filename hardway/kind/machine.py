"""Checks that this machine has the ports and folders that a configuration names.

`hardway up` goes on without a port, or opens another one. A script for kind relies on the exact port.
"""

from __future__ import annotations

import contextlib
import errno
import os
import socket
from collections.abc import Iterator

from componentbase import mountinfo
from deploy.gateway import urls
from deploy.plan.state import State
from deploy.system import namespaces
from deploy.topology import Topology
from hardway.kind.config import Translation

NEEDS_ROOT = "run the command with sudo, or lower the sysctl net.ipv4.ip_unprivileged_port_start"


def _listeners(translation: Translation, found: Topology) -> Iterator[tuple[str, str, str, int]]:
    """Yield the setting, the protocol, the address and the port of each listener in the file."""
    yield "networking", "TCP", *found.outside
    for each in found.host_ports:
        yield "extraPortMappings", each.protocol, each.listen_address, each.listen_port
    if isinstance(port := translation.topology.get("localRegistry"), int):
        yield "the cluster's own registry", "TCP", "127.0.0.1", port


def _port_problems(translation: Translation, found: Topology) -> Iterator[str]:
    with contextlib.ExitStack() as held:  # so that two settings cannot have one port either
        for setting, protocol, address, port in _listeners(translation, found):
            is_tcp = protocol == "TCP"
            sock = held.enter_context(socket.socket(type=socket.SOCK_STREAM if is_tcp else socket.SOCK_DGRAM))
            try:
                namespaces.bound(sock, address, port, reuse=is_tcp)
                if is_tcp:
                    sock.listen()
            except OSError as error:
                advice = f"; {NEEDS_ROOT}" if error.errno == errno.EACCES else ""
                yield f"{setting}: cannot listen on {address}:{port}/{protocol}: {error.strerror}{advice}"


def problems(translation: Translation, found: Topology) -> Iterator[str]:
    """Before anything starts, yield a message for each setting that would not have its effect here."""
    yield from _port_problems(translation, found)
    for share in found.shares:
        # A folder in its place would keep the program from creating its socket later.
        if share.folder.suffix == ".sock" and not os.path.lexists(share.folder):
            yield f"extraMounts: this machine has no socket {share.folder}"
    for folder in translation.propagated:
        if not mountinfo.propagates(folder):
            yield f"extraMounts: `propagation` needs a shared mount, but {folder} is on a private one"


def lost_ports(translation: Translation, state: State) -> Iterator[str]:
    """After the start, yield a message for each port that another program has taken in the meantime."""
    yield from (f"extraPortMappings: {text}" for text, _ in urls.conflicts(state))
    if isinstance(port := translation.topology.get("localRegistry"), int) and (
        problem := urls.registry_problem(state, f"localhost:{port}")
    ):
        yield f"the cluster's own registry: {problem}"
