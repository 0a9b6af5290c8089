"""Applies the topology changes that do not require restarting a running host."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterable
from pathlib import Path

from deploy.access.control import Control, HostDown
from deploy.bringup import doctor, registries
from deploy.hosts import files
from deploy.hosts.edits import Edits, Files
from deploy.hosts.layers import is_below
from deploy.plan import configs
from deploy.plan.state import State
from deploy.plan.units import CLOUD_CONFIG
from deploy.topology import Host, Topology


def root(state: State, host: Host) -> Path:
    """Return the path of a running host's root file system, as seen by this process. Raises HostDown."""
    return Path(f"/proc/{Control(host.name, state.socket(host.name)).pid()}/root")


def _shared(topology: Topology, host: Host) -> list[str]:
    """Return the paths at which a running host's root leads to the user's own files."""
    return [share.at for share in topology.shares_of(host)]


def _write(topology: Topology, state: State, host: Host, given: Files) -> None:
    own = {path: file for path, file in given.items() if not is_below(Path(path), _shared(topology, host))}
    files.write_unedited(Edits(root(state, host), runs=True), own)


def update_hosts(topology: Topology, state: State, up: Iterable[Host]) -> None:
    """Rewrite /etc/hosts on the running hosts, and the cloud config on the controllers among them."""
    cloud = {CLOUD_CONFIG: (configs.cloud_config(topology).encode(), configs.mode(CLOUD_CONFIG))}
    for host in up:
        names = {"/etc/hosts": (configs.hosts_file(topology).encode(), 0o644)}
        with contextlib.suppress(HostDown):
            _write(topology, state, host, names | (cloud if host.role == "controller" else {}))


def update_registries(topology: Topology, state: State, up: Collection[Host]) -> None:
    """Update the registry configuration of all nodes, whether they are running or not."""
    roots = []
    for host in topology.nodes:
        shared = _shared(topology, host)
        with contextlib.suppress(HostDown):
            top = root(state, host) if host in up else state.host(host.name)
            registries.configure(top, topology, shared)
            if not is_below(Path(registries.CERTS_D), shared):
                roots.append(top)
    registries.share_former_names(roots, topology)


def update_egress(topology: Topology, state: State, up: Iterable[Host]) -> None:
    """Rewrite /etc/resolv.conf on the running hosts after the egress setting has changed."""
    text = configs.resolv_conf(topology, doctor.machine())
    for host in up:
        with contextlib.suppress(HostDown):
            _write(topology, state, host, {"/etc/resolv.conf": (text.encode(), 0o644)})
