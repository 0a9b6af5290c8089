"""Stores a cluster's topology in a backup, and adapts it for a restored cluster."""

from __future__ import annotations

import ipaddress
import os
import zlib
from collections.abc import Iterator, Mapping
from pathlib import Path

from apimachinery import yamldoc
from deploy import topology
from deploy.bringup import clusters
from deploy.hosts import named
from deploy.plan import sizes
from deploy.plan.sizes import Document
from deploy.topology import Topology, loopback_of

PORTS_OF_COPIES = range(16000, 19000)


def encoded(file: Path) -> bytes:
    """Serialize a topology file with its shared folders as absolute paths.

    Raises TopologyError or OSError.
    """
    document = clusters.read(file)
    if entries := document.get("shares"):
        for entry, share in zip(entries, topology.load(file).shares, strict=True):
            entry["folder"] = str(share.folder)
    return yamldoc.text(document).encode()


def with_addresses(document: Document, addresses: Mapping[str, str]) -> Document:
    """Return the topology with the network settings of a backup that has no topology of its own."""
    network = dict(document["network"])
    for name in ("pods", "services", "clusterDNS", "clusterDomain"):
        network[name] = addresses.get(name, network[name])
    if "ipv6.pods" in addresses:
        ranges = {name: addresses.get(f"ipv6.{name}") for name in ("pods", "services")}
        network |= {"ipFamily": "dual", "ipv6": ranges}
    return document | {"network": network}


def renamed(document: Document, name: str) -> Document:
    """Return the topology for a renamed copy of a cluster, with ports that differ from the original's."""
    if name == document["name"]:
        return document
    original, copy = topology.parse(document), sizes.named(document, name)
    if any("tls-cert-file" in original.change_of(host, "apiserver").flags for host in original.hosts):
        # The user's own certificate covers only the original's address, so the port must differ.
        port = PORTS_OF_COPIES[zlib.crc32(name.encode()) % len(PORTS_OF_COPIES)]
        copy["outside"] = f"{original.outside[0]}:{port}"
    if original.local_registry:
        copy["localRegistry"] = "auto"
    if original.host_ports:
        copy["hostPorts"] = [each | {"listenAddress": f"{loopback_of(name)}.1"} for each in copy["hostPorts"]]
    return copy


def machine_access(found: Topology) -> Iterator[str]:
    """Describe each setting that gives the cluster access to this machine's files, programs or services."""
    for share in found.shares:
        yield f"shares: {str(share.folder)!r} at {share.at!r}" + (", writable" if share.writable else "")
    places = {"units": found.units} | {f"hosts[{host.name}].units": host.units for host in found.hosts}
    for where, units in places.items():
        yield from (f"{where}.{name}.exec: {unit.exec!r}" for name, unit in units.items() if unit.exec)
    paths = {path for host in found.hosts for path in named.in_settings(found, host) if os.path.lexists(path)}
    yield from (f"a daemon's setting names {str(path)!r}" for path in sorted(paths))
    for name, handler in found.handlers.items():
        yield f"runtimeClasses.{name}: {[handler.program or handler.shim, *handler.flags]!r}"
    yield from (f"registries.{name}.ca: {each.ca!r}" for name, each in found.registries.items() if each.ca)
    yield from (f"machineRegistries: {port}" for port in found.machine_registries)
    yield from (f"network.outsideAllow: {name}" for name in found.network.outside_allow)
    for port in found.host_ports:
        if not ipaddress.ip_address(port.listen_address).is_loopback:
            yield f"hostPorts: {port.listen_address}:{port.listen_port}"
    if not ipaddress.ip_address(found.outside[0]).is_loopback:
        yield f"outside: {found.outside[0]}:{found.outside[1]}"
