"""A state machine for the simulation: a list of all applied entries."""

from __future__ import annotations

import errno
import json
import random
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from etcdlite.consensus.statemachine import Entry, SnapshotSource
from etcdlite.steps import Steps
from etcdlite.wal.log import OutOfSpace


class SimMachine:
    """Keeps all entries, so that the machines of any two members can be compared.

    It behaves like a database that syncs sometimes: a crash removes some of the entries since the last sync.
    """

    def __init__(self, rng: random.Random, on_apply: Callable[[Entry], None]) -> None:
        self.history: list[tuple[int, int, bytes]] = []
        self.durable_index = self.installed = self.size = 0
        self._rng, self.on_apply = rng, on_apply
        self.pauses: Callable[[], int] = lambda: 0  # before the next entry is applied
        self.full = False  # the disk has no space for a whole state
        self.refused = 0  # snapshots for which the disk was too full

    @property
    def applied_index(self) -> int:
        """Index of the last entry."""
        return self.history[-1][0] if self.history else 0

    def apply(self, entries: Sequence[Entry]) -> Steps[None]:
        """Append new entries. Known ones are skipped."""
        for entry in entries:
            if entry.index <= self.applied_index:
                continue
            for _ in range(self.pauses()):
                yield
            assert entry.index == self.applied_index + 1, "a hole in what is applied"
            self.history.append((entry.index, entry.term, entry.data))
            self.on_apply(entry)
        if entries and self._rng.random() < 0.2:
            self.durable_index = self.applied_index

    def crash(self) -> None:
        """Lose a random number of the entries since the last sync."""
        del self.history[self._rng.randint(self.durable_index, self.applied_index) :]

    def snapshot_reader(self) -> SnapshotSource:
        """The history as JSON, in small chunks."""
        index, term, _ = self.history[-1]
        data = json.dumps([(i, t, d.decode("latin1")) for i, t, d in self.history]).encode()
        return SnapshotSource(index, term, (data[n : n + 1000] for n in range(0, len(data), 1000)))

    def prepare_snapshot(self, index: int, term: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        """Read the history of another state machine, if the disk has space for it."""
        if self.full:
            self.refused += 1
            raise OutOfSpace(errno.ENOSPC, "No space left on device")
        history = [(i, t, d.encode("latin1")) for i, t, d in json.loads(b"".join(chunks))]
        assert history[-1][:2] == (index, term)
        return partial(self._switch, history)

    def _switch(self, history: list[tuple[int, int, bytes]]) -> None:
        self.history = history
        self.durable_index = self.applied_index
        self.installed += 1
