"""Drops or limits packets inside one network namespace.

Each fault has an nftables table of its own, so deleting the table undoes exactly this fault. Its chains run
before all others (priority -500), so they match packets as they are on the wire, before the host's rules
rewrite them. Packets are dropped silently, as by a pulled cable. Connections stay open on both sides and
continue afterwards.

A namespace is given by its path: `/proc/<pid>/ns/net` or a file on which it is mounted. Programs run inside
it with nsenter(1), so any thread may call these functions. The faults that drop packets also accept a remote
machine in place of a path, and then spare its ssh port.
"""

from __future__ import annotations

import itertools
import os
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Literal

from deploy.access.host import ClusterHost
from deploy.access.probes import Place
from hardway.chaos.faults.fault import Fault, FaultError, run_program

Direction = Literal["both", "in", "out"]
TIMEOUT = 20.0
PRIORITY = -500
# Neighbour discovery is never dropped, just like ARP. Without the router's MAC address, a host could not
# even reach the pods on its own side of a partition.
NEIGHBOUR_DISCOVERY = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert }"
_numbers = itertools.count()


def run_inside(namespace: Place, *command: str, feed: str = "") -> str:
    """Run a program in the network namespace and return its output. Raises FaultError if it fails."""
    if isinstance(namespace, ClusterHost):
        return _run_on(namespace, command, feed)
    refuse_own(namespace)
    argv = ["nsenter", f"--net={namespace}", "--", *command]
    return run_program(argv, TIMEOUT, f"{' '.join(command)} in {namespace}", stdin=feed)


def _run_on(machine: ClusterHost, command: Sequence[str], feed: str) -> str:
    try:
        done = machine.run(command, feed, TIMEOUT)
    except subprocess.TimeoutExpired:
        raise FaultError(f"{machine.host}: {command[0]} did not finish in {TIMEOUT:g} s") from None
    if done.returncode != 0:
        raise FaultError(f"{machine.host}: {' '.join(command)}: {done.stderr.strip()}")
    return done.stdout


def refuse_own(namespace: str | Path) -> None:
    """Raise FaultError if the path is the caller's own network namespace.

    This protects the machine's network from faults.
    """
    try:
        identity = Path(namespace).stat().st_ino
    except FileNotFoundError:
        raise FaultError(f"the network namespace {namespace} does not exist") from None
    if identity == Path("/proc/self/ns/net").stat().st_ino:
        raise FaultError(f"{namespace} is the machine's own network namespace")


def partitioned(
    namespace: Place,
    *,
    peers: Iterable[str] | None = None,
    invert: bool = False,
    ports: Iterable[int] = (),
    direction: Direction = "both",
    table: str | None = None,
) -> Fault:
    """Build a fault that drops packets between this namespace and `peers`.

    `peers` are addresses or networks, and None means all of them. With `invert`, the fault affects all
    addresses except these. With `ports`, only TCP traffic from or to these ports is dropped. For example,
    etcd's peer port (2380) blocks consensus but not clients.

    The direction `in` drops only incoming packets and `out` only outgoing packets, for a one-way link.
    Loopback traffic is never dropped, but packets forwarded for pods are. `table` is the name of the nftables
    table, with which another process can rebuild the fault and undo it.
    """
    return _filtered(namespace, _rules(peers, ports, direction, "drop", invert=invert), table)


def lossy(
    namespace: Place,
    percent: float,
    *,
    peers: Iterable[str] | None = None,
    invert: bool = False,
    direction: Direction = "both",
    table: str | None = None,
) -> Fault:
    """Build a fault that randomly drops `percent` of the packets in a network namespace.

    See `partitioned` for the other arguments.
    """
    if not 0 < percent < 100:
        raise ValueError(f"percent must be between 0 and 100, not {percent}")
    verdict = f"numgen random mod 10000 < {round(percent * 100)} drop"
    return _filtered(namespace, _rules(peers, (), direction, verdict, invert=invert), table)


def throttled(namespace: str | Path, kilobits: int, *, device: str = "eth0") -> Fault:
    """Build a fault that limits outgoing traffic to `kilobits` per second, using tc-tbf(8).

    Packets that wait for more than a second are dropped. Applying the fault raises FaultError if the device
    already has a queueing discipline.
    """
    burst = max(1600, kilobits * 1000 // 8 // 100)
    had_limit = False  # if another fault set the limit, rolling back a failed `apply` must keep it

    def has_limit() -> bool:
        return " tbf " in run_inside(namespace, "tc", "qdisc", "show", "dev", device)

    def apply() -> None:
        nonlocal had_limit
        had_limit = has_limit()
        shape = ["rate", f"{kilobits}kbit", "burst", str(burst), "latency", "1s"]
        run_inside(namespace, "tc", "qdisc", "add", "dev", device, "root", "tbf", *shape)

    def undo() -> None:
        if not had_limit and Path(namespace).exists() and has_limit():
            run_inside(namespace, "tc", "qdisc", "del", "dev", device, "root")

    return Fault(apply, undo, lambda: not has_limit())


def _rules(
    peers: Iterable[str] | None, ports: Iterable[int], direction: Direction, verdict: str, *, invert: bool
) -> dict[str, list[str]]:
    """Return the nftables rules for each hook, each ending in `verdict`.

    For incoming packets, the peer is matched as the source address.
    """
    by_header: dict[str, list[str]] = {}
    for peer in sorted(peers or ()):
        by_header.setdefault("ip6" if ":" in peer else "ip", []).append(peer)
    port_set = ", ".join(str(port) for port in sorted(ports))
    services = ["tcp dport", "tcp sport"] if port_set else [""]

    def lines(field: str) -> list[str]:
        field += " !=" if invert else ""
        of_peers = [f"{header} {field} {{ {', '.join(each)} }} " for header, each in by_header.items()]
        of_ports = [f"{service} {{ {port_set} }} " if service else "" for service in services]
        return [who + what + verdict for who in ([""] if peers is None else of_peers) for what in of_ports]

    rules: dict[str, list[str]] = {"input": [], "output": [], "forward": []}
    if direction in ("both", "in"):
        rules["input"] += lines("saddr")
        rules["forward"] += lines("saddr")
    if direction in ("both", "out"):
        rules["output"] += lines("daddr")
        rules["forward"] += lines("daddr")
    return rules


def ruleset(table: str, rules: dict[str, list[str]]) -> str:
    """Render the rules as a table in nft(8) syntax."""
    chains = [
        f"  chain {hook} {{\n    type filter hook {hook} priority {PRIORITY}; policy accept;\n"
        + '    iifname "lo" accept\n' * (hook != "output")
        + '    oifname "lo" accept\n' * (hook != "input")
        + f"    {NEIGHBOUR_DISCOVERY} accept\n"
        + "".join(f"    {line}\n" for line in lines)
        + "  }\n"
        for hook, lines in rules.items()
        if lines
    ]
    return f"table inet {table} {{\n" + "".join(chains) + "}\n"


def _filtered(namespace: Place, rules: dict[str, list[str]], table: str | None) -> Fault:
    table = table or f"fault_{os.getpid()}_{next(_numbers)}"
    if isinstance(namespace, ClusterHost) and namespace.ssh_port:
        rules["input"].insert(0, f"tcp dport {namespace.ssh_port} accept")
        rules["output"].insert(0, f"tcp sport {namespace.ssh_port} accept")

    def apply() -> None:
        run_inside(namespace, "nft", "-f", "-", feed=ruleset(table, rules))

    return Fault(apply, lambda: delete_table(namespace, table))


def has_table(namespace: Place, table: str, family: str = "inet") -> bool:
    """Return True if a network namespace has this nftables table. Raises FaultError."""
    return f"table {family} {table}" in run_inside(namespace, "nft", "list", "tables").splitlines()


def delete_table(namespace: Place, table: str, family: str = "inet") -> None:
    exists = isinstance(namespace, ClusterHost) or Path(namespace).exists()
    if exists and has_table(namespace, table, family):
        run_inside(namespace, "nft", "delete", "table", family, table)
