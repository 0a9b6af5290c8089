"""Manages temporary changes to a host that are undone when the client disconnects, for `hardway debug`.

A client reserves a name and keeps its connection open. The kernel closes the connection when the client
exits, even after `kill -9`. The supervisor then restores the unit with that name, and runs the client's
`undo` command. While the reservation lasts, no other client can start that unit.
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
    """Describes how to undo a client's changes: the `unit` to restore, if any, and an `undo` command."""

    unit: Unit | None
    undo: Sequence[str]

    def start_undo(self) -> None:
        """Start the undo command without waiting, since pid 1 reaps it. Raises OSError."""
        if self.undo:
            os.posix_spawnp(self.undo[0], list(self.undo), os.environ)


class Reservations:
    """The reservations of one host, by name. `poll` wakes the supervisor when a client disconnects."""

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
        """Close the client connection with this descriptor, or all of them if it is None.

        A client sends nothing after its request, so any event on its connection means that it has
        disconnected.
        """
        for name, connection in list(self._connections.items()):
            if descriptor in (None, connection.fileno()):
                self._poll.unregister(connection)
                self._connections.pop(name).close()

    def abandoned(self) -> list[str]:
        """Return the names of the reservations whose client has disconnected."""
        return [name for name in self._reservations if name not in self._connections]

    def remove(self, name: str) -> Reservation:
        return self._reservations.pop(name)
