"""Finds the exceptions and event loop stalls in the logs of a local cluster's daemons.

A daemon survives an exception during a sync and stays healthy, so such a bug shows only in its log.
"""

from __future__ import annotations

import contextlib
import json
import math
import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from componentbase import stacks
from componentbase.log import one_line
from deploy import systemd
from deploy.access.host import HOST_ERRORS, ClusterHost
from deploy.access.logs import CONTAINER_PREFIX, last_lines
from deploy.hostkinds import Chooser, access_to
from deploy.hosts import staticpods
from deploy.plan.state import State
from deploy.topology import Host, Topology
from hardway.probes.placement import Instance

RECENT = 1200.0  # seconds; a key that keeps failing is retried at least every 1000 seconds
LONG_STALL = 15.0  # seconds; a shorter stall may just be a slow start
TAIL_LINES = 2000
SHOWN_LINES = 10
_RECORD = re.compile(r"(\d{4}-\S+Z) ([A-Z]+) (.*)")
_FRAME = re.compile(r'File "(.+)", line (\d+), in (\S+)')
_STANDARD_KEYS = ("ts", "v", "level", "caller", "msg", "stacktrace")
_INDENT = "    "


@dataclass
class Record:
    """A parsed log record, with the lines of its traceback if it has one."""

    time: float
    is_error: bool
    message: str
    traceback: list[str] = field(default_factory=list)

    @property
    def is_stall(self) -> bool:
        return self.message.endswith(stacks.STALLED)

    @property
    def place(self) -> str:
        """Return the file, line and function of the traceback's innermost frame."""
        frames = _FRAME.findall("\n".join(self.traceback))
        return "{}:{} in {}".format(*frames[-1]) if frames else "an unknown place"

    def mentions(self, keys: set[str]) -> bool:
        """Return True if the log record mentions any of these object keys, such as `namespace/name`."""
        return not keys.isdisjoint(re.findall(r"[\w./-]+", self.message))

    def lines(self) -> list[str]:
        return [one_line(line) for line in (self.message, *self.traceback[-SHOWN_LINES:])]


def parse(lines: Iterable[str]) -> list[Record]:
    """Parse log lines in any `componentbase.log` format into records, skipping unrecognized lines."""
    records: list[Record] = []
    for line in lines:
        text = CONTAINER_PREFIX.sub("", line)
        with contextlib.suppress(ValueError, KeyError, TypeError):
            if text.startswith("{"):
                records.append(_parse_json(text))
            elif found := _RECORD.fullmatch(text):
                records.append(Record(_seconds(found[1]), found[2] == "ERROR", found[3]))
            elif text.startswith(_INDENT) and records:
                records[-1].traceback.append(text.removeprefix(_INDENT))
    return records


def _parse_json(text: str) -> Record:
    entry = json.loads(text)
    seconds = _seconds(entry["ts"]) if isinstance(entry["ts"], str) else entry["ts"] / 1000
    is_error = "v" not in entry and entry.get("level", "error") == "error"
    fields = [f"{key}={value}" for key, value in entry.items() if key not in _STANDARD_KEYS]
    message = " ".join([entry["msg"], *fields])
    return Record(seconds, is_error, message, str(entry.get("stacktrace", "")).splitlines())


def _seconds(timestamp: str) -> float:
    return datetime.fromisoformat(timestamp).timestamp()


def find(lines: Iterable[str], since: float) -> list[Record]:
    """Return the error records with a Python traceback that were logged since `since`, oldest first.

    Event loop stalls that have already ended are omitted.
    """
    found: list[Record] = []
    for record in parse(lines):
        if record.message.endswith(stacks.RESUMED):
            found = [each for each in found if not each.is_stall]
        if record.is_error and record.time >= since and any(map(_FRAME.search, record.traceback)):
            found.append(record)
    return found


def lasting_stall(log: Path, since: float) -> Record | None:
    """Return the log record of an ongoing stall that has lasted more than LONG_STALL seconds, or None."""
    for record in find(last_lines(log, TAIL_LINES), since):
        if record.is_stall and record.time < time.time() - LONG_STALL:
            return record
    return None


def of_cluster(
    topology: Topology, state: State, only: str = "", chooser: Chooser = access_to
) -> Iterator[tuple[Instance, list[Record]]]:
    """Yield each daemon instance that has recently logged tracebacks, with its records since it started.

    `only` restricts the search to the daemon with that name.
    """
    now = time.time()
    for host in topology.hosts:
        access = chooser(topology, state, host)
        for instance, age in _running_daemons(topology, host, access) if access.runs_local_sources else ():
            if only and only not in (instance.name, systemd.REAL_NAMES.get(instance.name)):
                continue
            with contextlib.suppress(OSError):
                records = find(access.log_tail(instance.name, TAIL_LINES), now - age)
                if records and (records[-1].time > now - RECENT or records[-1].is_stall):
                    yield instance, records


def _running_daemons(topology: Topology, host: Host, access: ClusterHost) -> Iterator[tuple[Instance, float]]:
    """Yield each running daemon on a host, with its uptime in seconds."""
    try:
        units = access.units()
    except HOST_ERRORS:
        return
    for unit in units.values():
        if unit.is_running and unit.seconds is not None:
            yield Instance(host, unit.name), unit.seconds
    for name in staticpods.names(topology, host):
        yield Instance(host, name, is_static_pod=True), math.inf  # each start has its own log
