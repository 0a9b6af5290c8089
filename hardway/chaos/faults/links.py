"""Network faults between hosts. Their rules and queues live in the target host's network namespace."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Literal, cast

from componentbase import wellknown
from deploy.access.control import HostDown
from deploy.access.host import HOST_ERRORS
from deploy.access.probes import Place
from deploy.plan import configs
from hardway.chaos.cluster import Cluster, Layout, hosts_of
from hardway.chaos.faults.fault import Fault, FaultError, NothingToBreak
from hardway.chaos.faults.linux import network, stall
from hardway.chaos.faults.linux.delay import delayed as delayed_link
from hardway.chaos.targets import Target

NOWHERE = "/nonexistent"  # placeholder for the namespace of a stopped host, where nothing needs undoing


def namespace(cluster: Cluster, host: str) -> str:
    """Return the path of the host's network namespace, or a nonexistent path if the host is down."""
    try:
        return cluster.network(host)
    except HostDown:
        return NOWHERE


def _place(cluster: Cluster, host: str) -> Place:
    """Return where a host's packet filter is: on a machine, or in a local host's network namespace."""
    return cluster.host(host) if cluster.topology.on_machines else namespace(cluster, host)


def table_name(key: str) -> str:
    """Return the name of a fault's nftables table."""
    return f"chaos_{key}"


def others(cluster: Layout, side: Iterable[str], wanted: str) -> tuple[str, ...]:
    """Return the hosts on the other side of a partition from the hosts in `side`.

    `wanted` is a comma-separated list of host names, plural roles such as `workers`, or `everyone`. Raises
    FaultError if no host is left, and TopologyError for an unknown host.
    """
    here = set(side)
    named = (cluster.topology.host(name).name for name in hosts_of(cluster).named(wanted))
    far = tuple(name for name in named if name not in here)
    if not far:
        raise NothingToBreak(f"partition: no host is left on the other side ({wanted})")
    return far


def addresses(cluster: Cluster, hosts: Iterable[str], *, router: bool) -> list[str]:
    """Return the IP addresses of these hosts and the CIDR ranges of their pods."""
    plan = cluster.topology.network
    found = list(plan.addresses_of(str(plan.router.ip))) if router else []
    for host in hosts:
        found += [*plan.addresses_of(cluster.address(host)), *_pod_ranges(cluster, host)]
    return found


def _pod_ranges(cluster: Cluster, host: str) -> list[str]:
    """Return a worker's pod CIDR in each IP family, read from its CNI configuration."""
    try:
        text = cluster.host(host).read_config(configs.CNI_CONF)
    except HOST_ERRORS:
        return []
    if text is None:
        return []
    return [ranges[0]["subnet"] for ranges in json.loads(text)["plugins"][0]["ipam"]["ranges"]]


def _peers(cluster: Cluster, side: Sequence[str], wanted: str) -> tuple[list[str], bool]:
    """Return the addresses that the hosts in `side` are cut off from, and False.

    Machines can have neighbours that the topology does not list, such as workers that joined with a token.
    For `everyone`, the result is therefore the side's own addresses and True, which means all others.
    """
    far = others(cluster, side, wanted)
    if wanted == "everyone" and cluster.topology.on_machines:
        return addresses(cluster, side, router=False), True
    return addresses(cluster, far, router=wanted == "everyone"), False


def partitioned(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Build a fault that cuts the targets off from the hosts in the `from` parameter.

    The `direction` parameter is from the targets' point of view.
    """
    side, wanted = [target.host for target in targets], str(values["from"])
    ports = (wellknown.ETCD_PEER_PORT,) if values["traffic"] == "store-peers" else ()
    direction = cast(Literal["both", "in", "out"], values["direction"])

    def cut(host: str, table: str) -> Fault:
        peers, invert = _peers(cluster, [host] if values["sides"] == "apart" else side, wanted)
        return network.partitioned(
            _place(cluster, host), peers=peers, invert=invert, ports=ports, direction=direction, table=table
        )

    return _tables(cluster, side, key, cut)


def _tables(cluster: Cluster, hosts: Sequence[str], key: str, make: Callable[[str, str], Fault]) -> Fault:
    """Build a fault that installs an nftables table on each host.

    Undoing it needs only the table's name, because the peers may be gone by then.
    """
    table = table_name(key)

    def apply() -> None:
        for fault in [make(host, table) for host in hosts]:
            fault.apply()

    def undo() -> None:
        for host in hosts:
            network.delete_table(_place(cluster, host), table)

    def is_repaired() -> bool:
        return not any(network.has_table(_place(cluster, host), table) for host in hosts)

    return Fault(apply, undo, is_repaired)


def delayed(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that delays all packets on the host's network interface."""
    wait, jitter = float(str(values["ms"])), float(str(values["jitter"]))
    return delayed_link(namespace(cluster, targets[0].host), wait, jitter, name=f"chaos-{key}")


def lossy(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that drops a percentage of the host's packets in both directions."""
    wanted, percent = str(values["from"]), float(str(values["percent"]))

    def drop(host: str, table: str) -> Fault:
        peers, invert = _peers(cluster, [host], wanted)
        return network.lossy(_place(cluster, host), percent, peers=peers, invert=invert, table=table)

    return _tables(cluster, [targets[0].host], key, drop)


def throttled(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that limits the host's outgoing bandwidth."""
    kilobits = int(float(str(values["kbit"])))
    return network.throttled(namespace(cluster, targets[0].host), kilobits)


def stalled(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that stalls a TCP connection of the unit, so that it stays open but receives no data."""
    target = targets[0]
    port = int(float(str(values["port"])))
    where = namespace(cluster, target.host)

    def find() -> Sequence[stall.Connection]:
        own = _open_files(cluster, target)
        candidates = [
            one
            for one in stall.connections(where)
            if one.peer_port == port and f"socket:[{one.inode}]" in own
        ]
        if not candidates:
            raise FaultError(f"stall: {target} has no connection to port {port}")
        return stall.choose(candidates, str(values["connection"]))

    return stall.stalled(where, find, table_name(key))


def _open_files(cluster: Cluster, target: Target) -> set[str]:
    """Return the link targets of a unit's file descriptors in /proc. Raises HostDown if the host is down."""
    pid = cluster.control(target.host).units()[str(target.unit)].pid
    names = set()
    for link in (cluster.root(target.host) / f"proc/{pid}/fd").glob("*"):
        with contextlib.suppress(FileNotFoundError):  # the descriptor has just been closed
            names.add(str(link.readlink()))
    return names
