"""`journalctl` on a simulated host. Shows the units' logs, merged with pid 1's messages about them."""

from __future__ import annotations

import argparse
import collections
import heapq
import os
import re
import signal
import socket
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple, NoReturn

from componentbase.logtimes import time_of
from deploy import systemd
from deploy.systemd import services, unitfile

LOGS = Path("/var/log")
SUPERVISOR = "supervisor"
POLL = 0.25
TIMELESS = 100  # lines at the end of a log
INFO = 6
STARTED = re.compile(rf"\S+ INFO {SUPERVISOR} (\S+): started as \d+, logs from byte (\d+)")
PRIORITIES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
LEVELS = (
    (2, re.compile(r"\S+ CRITICAL |\S+ level=fatal|F\d{4} ")),
    (3, re.compile(r"\S+ ERROR |\S+ level=error|E\d{4} |\[ALERT\]")),
    (4, re.compile(r"\S+ WARNING |\S+ level=warn|W\d{4} |\[WARNING\]")),
    (7, re.compile(r"\S+ DEBUG |\S+ level=debug")),
)
STAMPS = {"short": "%b %d %H:%M:%S", "short-iso": "%Y-%m-%dT%H:%M:%S%z", "short-precise": "%b %d %H:%M:%S.%f"}


@dataclass(frozen=True, slots=True)
class Entry:
    """One line of a log."""

    time: float
    unit: str
    priority: int
    text: str


def moment(text: str, now: datetime | None = None) -> float:
    """Parse a --since or --until value (systemd.time(7)) into a Unix timestamp. Raises ValueError."""
    now, text = now or datetime.now().astimezone(), text.strip()
    midnight = now.replace(hour=0, minute=0, second=0, microsecond=0)
    named = {"now": now, "today": midnight, "yesterday": midnight - timedelta(days=1)}
    if text in named:
        return named[text].timestamp()
    if text.startswith("-") or text.endswith(" ago"):
        span = re.sub("(sec|min|hr)s", r"\1", text.removeprefix("-").removesuffix(" ago"))
        if (seconds := unitfile.time_span(span.strip())) is None:
            raise ValueError(text)
        return now.timestamp() - seconds
    dated = f"{now.date()} {text}" if re.match(r"\d\d:", text) else text
    return datetime.fromisoformat(dated.replace(" UTC", "Z")).timestamp()


def priority(text: str) -> int:
    """Parse a syslog priority, given by name or number. Raises ValueError."""
    return int(text) if text in list("01234567") else PRIORITIES.index(text)


class Start(NamedTuple):
    """The offset in a unit's log at which a process began writing, and that process's start time."""

    offset: int
    time: float


def _starts(unit: str) -> list[Start]:
    entries = Log(SUPERVISOR).old() if unit != SUPERVISOR else iter(())
    matches = ((STARTED.match(entry.text), entry.time) for entry in entries)
    return [Start(int(found[2]), when) for found, when in matches if found and found[1] == unit]


@dataclass
class Log:
    """Reads the entries of a unit's log file, and then the entries appended to it later."""

    unit: str
    offset: int = 0
    time: float = 0.0
    priority: int = INFO

    def old(self) -> Iterator[Entry]:
        """Yield all existing entries, from the rotated log and then the current one."""
        starts, rotated = _starts(self.unit), LOGS / f"{self.unit}.log{systemd.ROTATED_SUFFIX}"
        rotation = rotated.stat().st_mtime if rotated.is_file() else 0.0
        yield from self._entries(rotated, [start for start in starts if start.time < rotation])
        self.offset = 0
        yield from self._entries(
            LOGS / f"{self.unit}.log", [start for start in starts if start.time >= rotation]
        )

    def new(self) -> Iterator[Entry]:
        """Yield the entries that were appended since the last read."""
        return self._entries(LOGS / f"{self.unit}.log")

    def _entries(self, path: Path, starts: Sequence[Start] = ()) -> Iterator[Entry]:
        """Yield the entries of a log file from the current offset, estimating missing timestamps.

        A line without a timestamp gets that of the previous line, or its process's start time if that is
        later. The trailing lines of the last process get the file's modification time.
        """
        if not path.is_file():
            return
        timeless: collections.deque[str] = collections.deque()
        ahead = collections.deque(sorted(starts))
        with path.open("rb") as file:
            about = os.fstat(file.fileno())
            self.offset = file.seek(self.offset if self.offset <= about.st_size else 0)
            while True:
                while ahead and ahead[0].offset <= self.offset:
                    started = ahead.popleft().time
                    while timeless:
                        yield self._entry(timeless.popleft(), self.time or started)
                    self.time = max(self.time, started)
                if not (raw := file.readline()).endswith(b"\n"):
                    break
                self.offset += len(raw)
                text = raw.decode(errors="replace").rstrip()
                when = time_of(text)
                while timeless and (when or len(timeless) > TIMELESS):
                    yield self._entry(timeless.popleft(), self.time or when or about.st_mtime)
                if when:
                    yield self._entry(text, when)
                else:
                    timeless.append(text)
        yield from (self._entry(text, max(self.time, about.st_mtime)) for text in timeless)

    def _entry(self, text: str, when: float) -> Entry:
        self.time = when
        if not text.startswith((" ", "\t")):  # an indented line continues the previous entry
            self.priority = next((number for number, start in LEVELS if start.match(text)), INFO)
        return Entry(when, self.unit, self.priority, text)


def units_for(patterns: Sequence[str]) -> list[str]:
    """Return the units that match any of these names or patterns, or all units if none is given."""
    wanted = [pattern.removesuffix(".service") for pattern in patterns] or ["*"]
    names = {
        *(path.stem for path in Path(systemd.DIRECTORY).glob("*.service")),
        *filter(systemd.is_name, wanted),
    }
    names |= {*systemd.REAL_NAMES, *systemd.REAL_NAMES.values(), "containerd", "haproxy", "kubelet"}
    return sorted({services.resolve(name) for name in names if any(fnmatch(name, each) for each in wanted)})


def merged(parts: Iterable[Iterator[Entry]], units: Sequence[str] | None) -> Iterator[Entry]:
    """Merge logs in time order. Supervisor entries are limited to those about `units`, unless it is None."""
    about = tuple(f" {SUPERVISOR} {unit}: " for unit in units or ())
    for entry in heapq.merge(*parts, key=lambda entry: entry.time):
        if entry.unit != SUPERVISOR or units is None or any(words in entry.text for words in about):
            yield entry


def line(entry: Entry, form: str = "short", *, utc: bool = False) -> str:
    """Format a log entry as journalctl prints it."""
    if form == "cat":
        return entry.text
    stamp = datetime.fromtimestamp(entry.time, UTC).astimezone(UTC if utc else None).strftime(STAMPS[form])
    return f"{stamp} {socket.gethostname()} {systemd.REAL_NAMES.get(entry.unit, entry.unit)}: {entry.text}"


def last(unit: str, count: int) -> list[str]:
    """Return the last `count` journal lines of a unit, including the supervisor's lines about it."""
    entries = merged([Log(SUPERVISOR).old(), Log(unit).old()], [unit])
    return [line(entry) for entry in collections.deque(entries, count)]


class Parser(argparse.ArgumentParser):
    """An argument parser that reports unknown journalctl options as unsupported."""

    def error(self, message: str) -> NoReturn:
        self.exit(
            1, f"{self.prog}: {message.replace('unrecognized arguments', 'not supported in the cluster')}\n"
        )


def parser() -> Parser:
    """Build the argument parser for the supported subset of journalctl's options."""
    made = Parser(prog="journalctl", description=__doc__)
    made.add_argument("-u", "--unit", "-t", "--identifier", action="append", default=[])
    made.add_argument(
        "-n", "--lines", nargs="?", const=10, type=lambda text: -1 if text == "all" else int(text)
    )
    made.add_argument("-S", "--since", type=moment, default=0.0)
    made.add_argument("-U", "--until", type=moment, default=float("inf"))
    made.add_argument("-p", "--priority", type=priority, default=7)
    made.add_argument("-g", "--grep", default="")
    made.add_argument("-o", "--output", choices=(*STAMPS, "cat"), default="short")
    for names in ("-f --follow", "-e --pager-end", "-r --reverse", "-b --boot", "-q --quiet", "--utc"):
        made.add_argument(*names.split(), action="store_true")
    for names in ("--no-pager", "-x --catalog", "-l --full", "-a --all", "--system"):
        made.add_argument(*names.split(), action="store_true", help="accepted, but ignored")
    return made


def _boot() -> float:
    starts = [entry.time for entry in Log(SUPERVISOR).old() if entry.text.endswith(" is up")]
    return starts[-1] if starts else 0.0


def _with_spans_attached(argv: Sequence[str]) -> list[str]:
    """Join --since and --until to their values, so that argparse does not mistake `-5min` for an option."""
    words: list[str] = []
    for word in argv:
        if words[-1:] in (["--since"], ["--until"], ["-S"], ["-U"]):
            words[-1] += f"={word}"
        else:
            words.append(word)
    return words


def run(argv: Sequence[str]) -> int:
    """Run journalctl with these arguments, and print the matching log entries."""
    asked = parser().parse_args(_with_spans_attached(argv))
    units, since = units_for(asked.unit), max(asked.since, _boot() if asked.boot else 0.0)
    logs = [Log(unit) for unit in (SUPERVISOR, *units) if units]
    pattern = re.compile(asked.grep, re.IGNORECASE if asked.grep.islower() else 0)

    def chosen(parts: Iterable[Iterator[Entry]]) -> Iterator[str]:
        for entry in merged(parts, units if asked.unit else None):
            if (
                since <= entry.time <= asked.until
                and entry.priority <= asked.priority
                and pattern.search(entry.text)
            ):
                yield line(entry, asked.output, utc=asked.utc)

    usual = 1000 if asked.pager_end else 10 if asked.follow and not asked.since else -1
    count = usual if asked.lines is None else asked.lines
    lines = collections.deque(chosen(log.old() for log in logs), None if count < 0 else count)
    if not lines and not asked.follow and not asked.quiet and count:
        print("-- No entries --")
    sys.stdout.writelines(f"{text}\n" for text in (reversed(lines) if asked.reverse else lines))
    while asked.follow:
        sys.stdout.flush()
        time.sleep(POLL)
        sys.stdout.writelines(f"{text}\n" for text in chosen(log.new() for log in logs))
    return 0


if __name__ == "__main__":
    for number in (signal.SIGPIPE, signal.SIGINT):
        signal.signal(number, signal.SIG_DFL)
    try:
        sys.exit(run(sys.argv[1:]))
    except (OSError, re.error) as error:
        sys.exit(f"journalctl: {error}")
