"""Simulates the observable behaviour of a TCP socket, including while its process is paused or dead.

- Bytes arrive in order and at most once. A lost packet is retransmitted with exponential back-off, so a
  connection stays silent for a while after a long partition has healed.
- A sender that receives no acknowledgements stops sending and eventually times out. An idle connection
  notices nothing unless keepalive is enabled.
- A closed socket responds with a reset. A host without power does not respond.

The timeouts are the Linux defaults.
"""

from __future__ import annotations

import enum
import errno
import os
import socket
from collections import deque
from collections.abc import Callable
from typing import Final, Self

from componentbase import portable
from hardway.simulation.machine.network import ANY, LOOPBACK, Address, Network

FIRST_RETRANSMISSION: Final = 0.2
LONGEST_RETRANSMISSION: Final = 120.0
GIVE_UP: Final = 924.0
WINDOW: Final = 1 << 20  # the number of unread bytes at which a receiver stops accepting data
_EPHEMERAL_PORTS: Final = range(32768, 61000)
_DEFAULT_OPTIONS: Final = {
    (socket.IPPROTO_TCP, portable.TCP_KEEPIDLE): 7200,
    (socket.IPPROTO_TCP, portable.TCP_KEEPINTVL): 75,
    (socket.IPPROTO_TCP, portable.TCP_KEEPCNT): 9,
}


class Flag(enum.Enum):
    FIN = enum.auto()
    RST = enum.auto()


def os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def _ignore() -> None:
    """Do nothing. This is the callback for a socket that nobody is waiting on."""


class Socket:
    """A simulated TCP socket, with the methods of `socket.socket` that asyncio programs use."""

    family = socket.AF_INET
    type = socket.SOCK_STREAM

    def __init__(self, network: Network, host: str, unit: str, owned: dict[int, Socket]) -> None:
        """Create a socket and add it to `owned`, which holds the process's open sockets."""
        self._network = network
        self._timeline = network.timeline
        self._owned = owned
        self._descriptor = next(network.descriptors)
        network.sockets[self._descriptor] = owned[self._descriptor] = self
        self.host = host
        self.unit = unit
        self.server_port = 0
        self.stalls = 0
        self._address: Address = (ANY, 0)
        self._options = dict(_DEFAULT_OPTIONS)
        self._peer = self  # until it is connected
        self.is_server = False
        self.closed = False
        # Receiving.
        self._received: list[bytes] = []
        self._received_bytes = 0
        self._heard_at = self._timeline.now
        self.at_eof = False
        self.error = 0
        self.notify: Callable[[], None] = _ignore  # called when the socket becomes readable or writable
        # Sending.
        self._unsent: deque[bytes | Flag] = deque()
        self.unsent_bytes = 0
        self._last_arrival = 0.0
        self._unacknowledged_since: float | None = None
        self._lost_packet = False
        self.has_keepalive = False

    # -- the interface of socket.socket

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def fileno(self) -> int:
        return self._descriptor

    def dup(self) -> Self:
        return self

    def setblocking(self, blocking: bool) -> None:
        if blocking:
            raise NotImplementedError("a simulated socket cannot block")

    def getsockname(self) -> Address:
        return self._address

    def getpeername(self) -> Address:
        return self._peer._address

    def setsockopt(self, level: int, option: int, value: int) -> None:
        self._options[level, option] = value
        if (level, option) == (socket.SOL_SOCKET, socket.SO_KEEPALIVE) and not self.has_keepalive:
            self.has_keepalive = True
            self._timeline.call_later(0, self._keep_alive, 0)  # deferred until the other options are set

    def bind(self, address: Address) -> None:
        ip = ANY if address[0] in ("", "::") else self._network.resolve(address[0])
        port = address[1] or _EPHEMERAL_PORTS[self._descriptor % len(_EPHEMERAL_PORTS)]
        if ip != ANY and self._network.route(self.host, ip) != self.host:
            raise os_error(errno.EADDRNOTAVAIL)
        if (self.host, (ip, port)) in self._network.listeners:
            raise os_error(errno.EADDRINUSE)
        self._address = ip, port

    def listen(self, backlog: int = 0) -> None:
        """Do nothing, because the socket starts to accept connections in `create_server`."""

    def close(self) -> None:
        """Close the socket.

        Buffered data is still sent, and the peer gets a reset if received data was left unread.
        """
        if self.closed:
            return
        self.closed = True
        self.notify = _ignore
        del self._owned[self._descriptor]
        if self._peer is self:
            self._network.listeners.pop((self.host, self._address), None)
        else:
            self.send(Flag.RST if self._received else Flag.FIN)
            self.receive()
        self._forget_if_done()

    # -- for the event loop

    def connect_to(self, accepted: Socket, address: Address) -> None:
        self.bind((LOOPBACK if address[0] == LOOPBACK else self.host, 0))
        accepted._address = address
        accepted.is_server = True
        self.server_port = accepted.server_port = address[1]
        self._peer, accepted._peer = accepted, self

    @property
    def has_data(self) -> bool:
        return bool(self._received)

    def receive(self) -> bytes:
        """Return all data that has arrived, and empty the receive buffer."""
        data = b"".join(self._received)
        self._received.clear()
        self._received_bytes = 0
        if len(data) >= WINDOW:
            self._peer._resume_sending()
        return data

    def send(self, packet: bytes | Flag) -> None:
        if self.error:
            return
        self._unsent.append(packet)
        if isinstance(packet, bytes):
            self.unsent_bytes += len(packet)
        self._transmit()

    def loses_message(self) -> bool:
        """Reset the connection and return True if a fault drops the next request or response."""
        is_lost = self._network.loses_response if self.is_server else self._network.loses_request
        if not is_lost(self.host, self._peer.host, self.server_port):
            return False
        self.send(Flag.RST)
        self.fail(errno.ECONNRESET)
        return True

    def fail(self, number: int) -> None:
        """Fail the connection with an errno, without notifying the peer."""
        self.error = self.error or number
        self._unsent.clear()
        self.unsent_bytes = 0
        self.notify()
        self._forget_if_done()

    def _forget_if_done(self) -> None:
        if self.closed and not self._unsent:
            self._network.sockets.pop(self._descriptor, None)

    # -- the protocol

    def _reaches_peer(self) -> bool:
        peer = self._peer
        return not (self.stalls or peer.stalls) and self._network.passes(
            self.host, peer.host, self.server_port
        )

    def _transmit(self) -> None:
        peer = self._peer
        while self._unsent and not self._lost_packet and peer._received_bytes < WINDOW:
            if not self._reaches_peer():
                self._lost_packet = True
                self._await_acknowledgement()
                return
            packet = self._unsent.popleft()
            if isinstance(packet, bytes):
                self.unsent_bytes -= len(packet)
            self._put_on_wire(packet)
            if not peer._reaches_peer():
                self._await_acknowledgement()

    def _put_on_wire(self, packet: bytes | Flag) -> None:
        arrival = self._timeline.now + self._network.latency(self.host, self._peer.host, self.server_port)
        self._last_arrival = max(arrival, self._last_arrival)
        self._timeline.call_at(self._last_arrival, self._peer._arrive, packet)

    def _arrive(self, packet: bytes | Flag) -> None:
        self._heard_at = self._timeline.now
        if isinstance(packet, Flag):
            if packet is Flag.RST:
                self.fail(errno.ECONNRESET)
            self.at_eof = True
        elif self.host in self._network.powered_off:
            self._peer._await_acknowledgement()
        elif self.closed or self.error:
            if self._reaches_peer():
                self._put_on_wire(Flag.RST)
        else:
            self._network.record(self._descriptor, packet)
            self._received.append(packet)
            self._received_bytes += len(packet)
        self.notify()

    def _await_acknowledgement(self) -> None:
        if self._unacknowledged_since is None:
            self._unacknowledged_since = self._timeline.now
            self._timeline.call_later(FIRST_RETRANSMISSION, self._retransmit, FIRST_RETRANSMISSION)

    def _retransmit(self, waited: float) -> None:
        assert self._unacknowledged_since is not None
        if self.error:
            return
        limit = self._tcp_option(portable.TCP_USER_TIMEOUT) / 1000 or GIVE_UP
        deadline = self._unacknowledged_since + limit
        if self._timeline.now >= deadline:
            self.fail(errno.ETIMEDOUT)
        elif self._probe():
            self._unacknowledged_since = None
            self._lost_packet = False
            self._resume_sending()
        else:
            self._lost_packet = True  # the sender cannot tell a lost packet from a lost acknowledgement
            wait = min(2 * waited, LONGEST_RETRANSMISSION)
            self._timeline.call_at(min(self._timeline.now + wait, deadline), self._retransmit, wait)

    def _resume_sending(self) -> None:
        self._transmit()
        self.notify()
        self._forget_if_done()

    def _probe(self) -> bool:
        """Send a probe and return True if the peer's host responds.

        The response is a reset if the peer has lost the connection.
        """
        if not (self._reaches_peer() and self._peer._reaches_peer()):
            return False
        if self._peer.error:
            self._peer._put_on_wire(Flag.RST)
        return True

    def _keep_alive(self, failed_probes: int) -> None:
        if self.closed or self.error or not self._options[socket.SOL_SOCKET, socket.SO_KEEPALIVE]:
            self.has_keepalive = False
            return
        idle = self._tcp_option(portable.TCP_KEEPIDLE)
        if self._timeline.now < self._heard_at + idle:
            self._timeline.call_at(self._heard_at + idle, self._keep_alive, 0)
        elif failed_probes >= self._tcp_option(portable.TCP_KEEPCNT):
            self.fail(errno.ETIMEDOUT)
        elif self._probe():
            self._timeline.call_later(idle, self._keep_alive, 0)
        else:
            interval = self._tcp_option(portable.TCP_KEEPINTVL)
            self._timeline.call_later(interval, self._keep_alive, failed_probes + 1)

    def _tcp_option(self, option: int) -> int:
        return self._options.get((socket.IPPROTO_TCP, option), 0)
