"""Finds ports that a firewall blocks between two machines, for `hardway doctor`.

Every machine listens on the ports of its daemons that are not running yet. Then each machine tries the
connections that it needs.
"""

from __future__ import annotations

import contextlib
import json
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from componentbase import wellknown
from deploy.machines import sockets
from deploy.machines.ssh import Remote, each
from deploy.plan.units import METRICS_PORT
from deploy.topology import API_PORT, Host, Topology

SOURCE = Path(sockets.__file__).read_text()
# The TCP ports that the daemons of one role need on the machines of another role.
NEEDED = (
    ("controller", "controller", (wellknown.ETCD_PORT, wellknown.ETCD_PEER_PORT, METRICS_PORT)),
    ("controller", "worker", (wellknown.KUBELET_PORT,)),
    ("balancer", "controller", (API_PORT,)),
    ("controller", "balancer", (API_PORT,)),
    ("worker", "balancer", (API_PORT,)),
)


class Need(NamedTuple):
    """A connection that the cluster needs."""

    source: Host
    target: Host
    port: int


def needs(topology: Topology, only: str = "") -> list[Need]:
    """Return the connections that the cluster needs, or only those to and from the host named `only`."""
    return [
        Need(source, target, port)
        for role, other, ports in NEEDED
        for source in topology.by_role(role)
        for target in topology.by_role(other)
        for port in ports
        if source != target and only in ("", source.name, target.name)
    ]


def closed(wanted: Sequence[Need]) -> list[str]:
    """Try these connections, and return a message for each that fails. Raises MachineError."""
    with contextlib.ExitStack() as stack:
        for host in dict.fromkeys(need.target for need in wanted):
            ports = dict.fromkeys(str(need.port) for need in wanted if need.target == host)
            program = ["python3", "-c", SOURCE, "hold", host.address, *ports]
            stack.enter_context(Remote(host).hold(program, "ready"))
        sources = dict.fromkeys(need.source for need in wanted)
        found = each(list(sources), lambda host: _failures(host, [n for n in wanted if n.source == host]))
    return [sentence for sentences in found for sentence in sentences]


def _failures(host: Host, wanted: Sequence[Need]) -> list[str]:
    """Try connections from one machine, and return a message for each port that it cannot reach."""
    targets = {f"{need.target.address}:{need.port}": need for need in wanted}
    _, text = Remote(host).run(shlex.join(["python3", "-c", SOURCE, "reach", *targets]))
    return [
        f"{host.name} cannot reach port {targets[target].port} of {targets[target].target.name}: {why}"
        for target, why in json.loads(text).items()
    ]
