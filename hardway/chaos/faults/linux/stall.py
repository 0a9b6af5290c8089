"""Stalls individual TCP connections, so that they stay open but receive no more data.

Bare acknowledgements still pass, so the kernel and TCP keepalive see a healthy connection, as with a frozen
server behind a load balancer. Only the program can detect the stall, with a timeout or a PING. New
connections still work.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import NamedTuple

from hardway.chaos.faults.fault import Fault
from hardway.chaos.faults.linux import network

LONGEST_ACKNOWLEDGEMENT = 80  # bytes: an IPv4 header plus a TCP header with all options
_SOCKET = re.compile(r"\d+\s+\d+\s+\S+:(?P<port>\d+)\s+\S+:(?P<peer_port>\d+)\s.*\bino:(?P<inode>\d+)")


class Connection(NamedTuple):
    """An established TCP connection. `idle` is the number of milliseconds since it last sent data."""

    port: int
    peer_port: int
    inode: int
    has_keepalive: bool
    idle: int
    received: int


def connections(namespace: str | Path) -> list[Connection]:
    """List the established TCP connections in a network namespace. Raises FaultError if ss(8) fails."""
    listed = network.run_inside(namespace, "ss", "-tnieHO", "state", "established")
    return [
        Connection(
            port=int(socket["port"]),
            peer_port=int(socket["peer_port"]),
            inode=int(socket["inode"]),
            has_keepalive="timer:(keepalive" in line,
            idle=_counter(line, "lastsnd"),
            received=_counter(line, "bytes_received"),
        )
        for line in listed.splitlines()
        if (socket := _SOCKET.match(line))
    ]


def _counter(line: str, name: str) -> int:
    """Parse a counter from a line of ss(8) output, which omits counters that are zero."""
    counter = re.search(rf"\b{name}:(\d+)", line)
    return int(counter[1]) if counter else 0


def choose(candidates: Sequence[Connection], which: str) -> Sequence[Connection]:
    """Select the TCP connections to stall: the client's connection for `watches`, for `requests`, or `all`.

    Hardway's watch connections use PINGs instead of TCP keepalive. A Go client uses one connection for
    everything.
    """
    if which == "all" or len(candidates) < 2:
        return candidates
    of_watches = max(candidates, key=lambda one: (not one.has_keepalive, one.idle > 0, one.received))
    if which == "watches":
        return [of_watches]
    return [min((one for one in candidates if one != of_watches), key=lambda one: one.idle)]


def ruleset(table: str, stalled: Collection[Connection]) -> str:
    """Return nftables rules that drop all incoming data on the given TCP connections.

    The peer's attempts to close the connections are dropped too.
    """
    rules = [
        f"tcp dport {connection.port} tcp sport {connection.peer_port} {packets} counter drop"
        for connection in stalled
        for packets in ("tcp flags & (psh | fin | rst) != 0", f"meta length > {LONGEST_ACKNOWLEDGEMENT}")
    ]
    hook = f"type filter hook input priority {network.PRIORITY}"
    return f"table inet {table} {{\nchain input {{ {'; '.join([hook, *rules])}; }}\n}}\n"


def stalled(namespace: str | Path, find: Callable[[], Collection[Connection]], table: str) -> Fault:
    """Build a fault that stalls the connections which `find` returns at the time it is applied."""

    def apply() -> None:
        network.run_inside(namespace, "nft", "-f", "-", feed=ruleset(table, find()))

    def undo() -> None:
        network.delete_table(namespace, table)

    return Fault(apply, undo, lambda: not network.has_table(namespace, table))
