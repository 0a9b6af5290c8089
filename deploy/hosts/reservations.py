"""Changes of a host that last only as long as a client's connection. `hardway debug` makes them.

A client reserves a name, and keeps its connection open. The kernel closes it when the client exits, also
after `kill -9`. The supervisor then brings the unit of that name back as it was, and runs the client's
`undo` command. Meanwhile, nobody else can start that unit.
"""

from __future__ import annotations

import os
import select
import socket
from collections.abc import Sequence
from dataclasses import dataclass

from deploy.plan.units import Unit


@dataclass(frozen=True)
class Reservation:
    """What brings a host back. `unit` is the unit as it ran, or None if none of this name did."""

    unit: Unit | None
    undo: Sequence[str]

    def start_undo(self) -> None:
        """Start the command, without waiting: pid 1 collects it like any orphan. Raises OSError."""
        if self.undo:
            os.posix_spawnp(self.undo[0], list(self.undo), os.environ)


class Reservations:
    """The reservations of one host, by name. `poll` wakes the supervisor when a client has gone."""

    def __init__(self, poll: select.poll) -> None:
        self._poll = poll
        self._reservations: dict[str, Reservation] = {}
        self._connections: dict[str, socket.socket] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._reservations

    def add(self, name: str, reservation: Reservation, connection: socket.socket) -> None:
        kept = connection.dup()
        self._poll.register(kept, select.POLLIN)
        self._connections[name] = kept
        self._reservations[name] = reservation

    def hang_up(self, descriptor: int | None = None) -> None:
        """Close one connection, or all. A client sends nothing more, so any event means that it has gone."""
        for name, connection in list(self._connections.items()):
            if descriptor in (None, connection.fileno()):
                self._poll.unregister(connection)
                self._connections.pop(name).close()

    def abandoned(self) -> list[str]:
        """The names whose client has gone."""
        return [name for name in self._reservations if name not in self._connections]

    def remove(self, name: str) -> Reservation:
        return self._reservations.pop(name)
