"""Simulates the network between the hosts for `tcp.py`: addresses, listening ports and link faults.

Each link fault applies in one direction and returns a function that ends it.
"""

from __future__ import annotations

import hashlib
import itertools
import socket
import struct
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any, Final, Protocol

from hardway.simulation.machine.timeline import Timeline

Address = tuple[str, int]
Undo = Callable[[], None]

ANY: Final = "0.0.0.0"
LOOPBACK: Final = "127.0.0.1"
# The latency of one packet, in seconds.
MIN_LATENCY: Final = 100e-6
JITTER: Final = 400e-6
_PACKET_HEADER: Final = struct.Struct("!dQ")


class Endpoint(Protocol):
    """The attributes of a socket that the network needs."""

    host: str
    unit: str
    server_port: int
    stalls: int
    has_keepalive: bool


@dataclass(frozen=True, eq=False)
class _LinkFault:
    source: str
    destination: str
    ports: Collection[int]  # the server ports that the fault affects; empty for all
    loss: float = 0.0
    delay: float = 0.0
    jitter: float = 0.0
    lost_requests: float = 0.0
    lost_responses: float = 0.0


class Network:
    """The simulated network, which decides whether and when each packet arrives.

    Hosts are identified by name.
    """

    def __init__(self, timeline: Timeline) -> None:
        self.timeline = timeline
        self.addresses: dict[str, str] = {}  # by host
        self.powered_off: set[str] = set()
        self.sockets: dict[int, Endpoint] = {}  # by descriptor
        self.listeners: dict[tuple[str, Address], Any] = {}  # by host and bound address
        self.descriptors = itertools.count(1 << 20)  # no real file has such a number
        self.history = hashlib.sha256()
        self._chance = timeline.random("network")
        self._faults: list[_LinkFault] = []

    # -- faults

    def block(
        self, source: str, destination: str, *, ports: Collection[int] = (), share: float = 1.0
    ) -> Undo:
        """Drop all packets, or the fraction `share`, from `source` to `destination`.

        Traffic in the other direction is affected too, because its acknowledgements are lost.
        """
        return self._add(_LinkFault(source, destination, ports, loss=share))

    def delay(self, source: str, destination: str, seconds: float, *, jitter: float = 0.0) -> Undo:
        """Delay each packet from `source` to `destination` by `seconds`, plus up to `jitter` at random."""
        return self._add(_LinkFault(source, destination, (), delay=seconds, jitter=jitter))

    def lose_requests(
        self, source: str, destination: str, share: float = 1.0, *, ports: Collection[int] = ()
    ) -> Undo:
        """Reset the connection when a client on `source` sends a request, so that the request is lost."""
        return self._add(_LinkFault(source, destination, ports, lost_requests=share))

    def lose_responses(
        self, source: str, destination: str, share: float = 1.0, *, ports: Collection[int] = ()
    ) -> Undo:
        """Reset the connection when a server on `source` has processed a request and is about to respond."""
        return self._add(_LinkFault(source, destination, ports, lost_responses=share))

    def stall(
        self,
        host: str,
        unit: str | None = None,
        *,
        ports: Collection[int] = (),
        keepalive: bool | None = None,
    ) -> Undo:
        """Drop all packets of a host's open connections in both directions. New connections still work.

        `keepalive` selects only the connections with, or only those without, TCP keepalive.
        """
        owned = (each for each in self.sockets.values() if each.host == host and unit in (None, each.unit))
        stalled = [each for each in owned if not ports or each.server_port in ports]
        stalled = [each for each in stalled if keepalive in (None, each.has_keepalive)]
        for each in stalled:
            each.stalls += 1

        def undo() -> None:
            while stalled:
                stalled.pop().stalls -= 1

        return undo

    def _add(self, fault: _LinkFault) -> Undo:
        for host in (fault.source, fault.destination):
            if host not in self.addresses:
                raise ValueError(f"there is no host {host!r}")
        self._faults.append(fault)

        def undo() -> None:
            if fault in self._faults:
                self._faults.remove(fault)

        return undo

    # -- delivering a packet

    def _faults_of(self, source: str, destination: str, port: int) -> list[_LinkFault]:
        if not self._faults:
            return []
        on_link = (each for each in self._faults if each.source == source and each.destination == destination)
        return [each for each in on_link if not each.ports or port in each.ports]

    def passes(self, source: str, destination: str, port: int) -> bool:
        for fault in self._faults_of(source, destination, port):
            if self._chance.random() < fault.loss:
                return False
        return destination not in self.powered_off

    def latency(self, source: str, destination: str, port: int) -> float:
        seconds = MIN_LATENCY + self._chance.random() * JITTER
        for fault in self._faults_of(source, destination, port):
            seconds += fault.delay + self._chance.random() * fault.jitter
        return seconds

    def loses_request(self, source: str, destination: str, port: int) -> bool:
        faults = self._faults_of(source, destination, port)
        return bool(faults) and any(self._chance.random() < fault.lost_requests for fault in faults)

    def loses_response(self, source: str, destination: str, port: int) -> bool:
        faults = self._faults_of(source, destination, port)
        return bool(faults) and any(self._chance.random() < fault.lost_responses for fault in faults)

    def record(self, descriptor: int, data: bytes) -> None:
        """Add received data and its arrival time to the history hash.

        Daemons interact only over the network, so the hash captures all their observable behaviour.
        """
        self.history.update(_PACKET_HEADER.pack(self.timeline.now, descriptor))
        self.history.update(data)

    # -- addresses

    def resolve(self, name: str) -> str:
        """Resolve a host name as /etc/hosts would. Raises socket.gaierror if the name is unknown."""
        address = LOOPBACK if name == "localhost" else self.addresses.get(name, name)
        if not address.replace(".", "").isdigit():
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return address

    def route(self, source: str, address: str) -> str | None:
        """Return the host that receives packets sent from `source` to an address, or None if none does."""
        if address.startswith("127."):
            return source
        return next((host for host, own in self.addresses.items() if own == address), None)
