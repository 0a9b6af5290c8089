"""Records the object changes, logs and user actions that the report and `--stop-at` need.

It only observes, so it does not affect a run's history.
"""

from __future__ import annotations

import logging
import time

import orjson

from apimachinery import objects as o
from apiserver.storage.interface import Stored
from componentbase.log import LineFormatter
from componentbase.virtualtime import EPOCH
from hardway.chaos.checks.journal import Journal, LogLine, UserAction, Write
from hardway.simulation.changes import Change
from hardway.simulation.cluster import LogEntry, SimulatedCluster
from hardway.simulation.commits import Restored
from hardway.simulation.frozen import FrozenStore
from hardway.simulation.supervisor import Exit
from hardway.simulation.user.actions import Action


class Recorder:
    def __init__(self, cluster: SimulatedCluster) -> None:
        self.journal = Journal({o.uid(obj): obj for obj in cluster.commits.objects.values()})
        self._cluster = cluster
        cluster.observe(Change, self._note_change)
        cluster.observe(Exit, self._note_exit)
        cluster.observe(
            Restored, lambda restored: self.note(f"etcd was restored at revision {restored.revision}")
        )

    def note(self, text: str) -> None:
        self.journal.notes.append((time.monotonic(), text))

    def note_action(self, action: Action) -> None:
        self.journal.actions.append(
            UserAction(time.monotonic(), str(action), action.kind, action.name, action.body)
        )

    def note_log(self, entry: LogEntry) -> str:
        """Add a log entry to the journal, and return it formatted as a line for the log file."""
        daemon = f"{entry.host}/{entry.unit}"
        line = LineFormatter(entry.unit).format(entry.record)
        _date, _, text = line.partition(" ")
        is_warning = entry.record.levelno >= logging.WARNING
        self.journal.logs.append(LogLine(time.monotonic(), daemon, text, is_warning))
        return f"{daemon} {line}"

    def _note_exit(self, exited: Exit) -> None:
        self.note(f"{exited.host}/{exited.unit} has exited: {exited.error or 'status 0'}")

    def _note_change(self, change: Change) -> None:
        writer = change.writer
        who = writer.daemon.removeprefix("user/") or writer.user or "unknown"
        if writer.name != writer.unit:  # the controllers share a daemon
            who += f" ({writer.name})"
        request = f"{writer.method} {writer.path}, as {writer.user}" if writer.method else ""
        self.journal.add_write(Write(time.monotonic(), change.revision, change.old, change.new, who, request))

    def freeze(self, start: float) -> FrozenStore:
        """Return a read-only store with everything that etcd has committed so far.

        `start` is the scenario's start time.
        """
        commits, now = self._cluster.commits, self._cluster.machine.timeline.now
        keys = {}
        for key, obj in commits.objects.items():
            metadata = {name: value for name, value in o.meta(obj).items() if name != "resourceVersion"}
            value = orjson.dumps({**obj, "metadata": metadata})
            keys[key.decode()] = Stored(key.decode(), value, o.revision_of(obj))
        return FrozenStore(keys, commits.revision, round(now - start, 3), EPOCH + now)
