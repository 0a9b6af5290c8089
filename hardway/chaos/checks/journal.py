"""The writes, user actions and log lines that a run records for its report. Times are monotonic seconds."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object

KEPT = 10_000  # entries of each kind; a long run keeps only the latest


class Write(NamedTuple):
    """One committed write to an API object. `old` is None for a creation, and `new` for a deletion."""

    at: float
    revision: int
    old: Object | None
    new: Object | None
    writer: str
    request: str = ""

    @property
    def object(self) -> Object:
        return self.new or self.old or {}


class UserAction(NamedTuple):
    at: float
    text: str
    kind: str
    name: str
    body: Object  # its manifest, patch or options


class LogLine(NamedTuple):
    at: float
    daemon: str  # host/unit
    text: str
    is_warning: bool  # or a higher level


@dataclass
class Journal:
    initial: dict[str, Object] = field(default_factory=dict)
    """The objects that existed before the oldest of `writes`, by their UIDs."""
    writes: deque[Write] = field(default_factory=lambda: deque(maxlen=KEPT))
    actions: deque[UserAction] = field(default_factory=lambda: deque(maxlen=KEPT))
    logs: deque[LogLine] = field(default_factory=lambda: deque(maxlen=KEPT))
    notes: deque[tuple[float, str]] = field(default_factory=lambda: deque(maxlen=KEPT))
    """Timestamped notes about the phases of the run and about daemons that exited."""

    def add_write(self, write: Write) -> None:
        """Append a write. If the journal is full, fold the oldest write into `initial`.

        That write's result must be kept, because its object may never change again.
        """
        if self.is_full:
            oldest = self.writes[0]
            self.initial.pop(o.uid(oldest.object), None)
            if oldest.new is not None:
                self.initial[o.uid(oldest.new)] = oldest.new
        self.writes.append(write)

    @property
    def is_full(self) -> bool:
        return len(self.writes) == KEPT
