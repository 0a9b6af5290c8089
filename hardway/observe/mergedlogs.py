"""Merges the logs of many daemons into one stream, sorted by time.

One `tail` process per host prints all of that host's logs, with a header line whenever it switches files, so
simulated hosts and machines are read in the same way. Existing lines are read completely and then sorted.
When following, new lines are sorted only within a short window, because an earlier line may always arrive
later.
"""

from __future__ import annotations

import contextlib
import os
import re
import selectors
import subprocess
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Generator, Iterator, Sequence
from datetime import UTC
from operator import attrgetter
from typing import NamedTuple

from componentbase.logtimes import time_of
from deploy.access.logs import CONTAINER_PREFIX, LogFiles, with_rotated

WINDOW = 0.25  # seconds
OVERLAP = 200  # lines that `follow` reads again, so that no line is lost between `past` and `follow`
MAX_LINE = 1 << 20
SSH_FAILED = 255
# Suffixes that controllers append to an owner's name: random characters, an ordinal or a timestamp.
GENERATED_SUFFIX = r"-(?:[bcdfghjklmnpqrstvwxz2456789]{5,10}|[0-9]+)"

Filter = Callable[[str], bool]


class Line(NamedTuple):
    time: float
    host: str
    unit: str
    text: str


def naming(name: str, namespace: str = "") -> Filter:
    """Return a filter for log lines that mention an object, or an object whose name was generated from it."""
    whole_name = rf"{re.escape(name)}(?:{GENERATED_SUFFIX}){{0,3}}(?![A-Za-z0-9-])"
    before = rf"{re.escape(namespace)}/(?:[a-z]+/)?" if namespace else ""  # URLs add the resource type
    pattern = re.compile(rf"(?<![A-Za-z0-9.-]){before}{whole_name}")
    return lambda text: name in text and pattern.search(text) is not None


class _Parser:
    """Parses the output of one host's `tail` process into log lines."""

    def __init__(self, logs: LogFiles, wanted: Filter | None) -> None:
        self._host = logs.host
        self._wanted = wanted
        self._unit_by_title = {
            f"==> {file} <==": unit for unit, path in logs.paths.items() for file in with_rotated(path)
        }
        self._unit = ""
        self._unfinished = b""
        self._last_time: dict[str, float] = {}
        self._in_wanted_record = wanted is None

    def feed(self, data: bytes) -> Iterator[Line]:
        *complete, unfinished = (self._unfinished + data).split(b"\n")
        self._unfinished = unfinished[:MAX_LINE]
        for raw in complete:
            text = raw.decode(errors="replace")
            if text in self._unit_by_title:
                self._unit = self._unit_by_title[text]
            elif text and (line := self._parse(text)):
                yield line

    def _parse(self, text: str) -> Line | None:
        text = CONTAINER_PREFIX.sub("", text)
        continues_record = text.startswith((" ", "\t"))  # such as a line of a traceback
        if self._wanted is not None and not continues_record:
            self._in_wanted_record = self._wanted(text)
        if not self._in_wanted_record:
            return None
        # A line without a timestamp takes that of the previous line.
        # klog's times have no offset, and they are in the hosts' zone, which may not be the user's.
        moment = time_of(text, UTC) or self._last_time.get(self._unit, 0.0)
        self._last_time[self._unit] = moment
        return Line(moment, self._host, self._unit, text)


class MergedLogs:
    """Reads and merges the logs of several hosts. Calls `warn` for each host that is unreachable."""

    def __init__(self, hosts: Sequence[LogFiles], wanted: Filter | None, warn: Callable[[str], None]) -> None:
        self._hosts = hosts
        self._wanted = wanted
        self._warn = warn
        self._already_read: Counter[tuple[str, str, str]] = Counter()

    def past(self, count: int) -> list[Line]:
        """Return the last `count` log lines. With a filter, each log is searched from the beginning."""
        kept = max(count, OVERLAP)
        ends: dict[tuple[str, str], deque[Line]] = defaultdict(lambda: deque(maxlen=kept))
        for batch in self._tail(None if self._wanted else kept, follow=False):
            for line in batch:
                ends[line.host, line.unit].append(line)
        for end in ends.values():
            self._already_read.update(line[1:] for line in list(end)[-OVERLAP:])
        lines = sorted((line for end in ends.values() for line in end), key=attrgetter("time"))
        return lines[-count:] if count else []

    def follow(self) -> Generator[Line]:
        """Yield new log lines as they are written, skipping the lines that `past` has already read."""
        with contextlib.closing(self._tail(OVERLAP, follow=True)) as batches:
            for batch in batches:
                for line in sorted(batch, key=attrgetter("time")):
                    if self._already_read[line[1:]]:
                        self._already_read[line[1:]] -= 1
                    else:
                        yield line

    def _tail(self, lines: int | None, *, follow: bool) -> Generator[list[Line]]:
        """Run `tail` on all hosts in parallel, and yield one batch of lines per time window."""
        with contextlib.ExitStack() as stack:
            selector = stack.enter_context(selectors.DefaultSelector())
            for logs in self._hosts:
                # `tail` complains about each absent file, and most logs were never rotated.
                process = subprocess.Popen(
                    logs.tail(lines, follow=follow),
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.DEVNULL,
                )
                stack.enter_context(process)
                stack.callback(process.kill)
                assert process.stdout is not None
                reader = (logs.host, process, _Parser(logs, self._wanted))
                selector.register(process.stdout, selectors.EVENT_READ, reader)
            while selector.get_map():
                yield self._read_window(selector)

    def _read_window(self, selector: selectors.BaseSelector) -> list[Line]:
        lines: list[Line] = []
        end = time.monotonic() + WINDOW
        while selector.get_map() and (left := end - time.monotonic()) > 0:
            for key, _ in selector.select(left):
                host, process, parser = key.data
                data = os.read(key.fd, 1 << 16)
                lines += parser.feed(data or b"\n")
                if not data:
                    selector.unregister(key.fd)
                    if process.wait() == SSH_FAILED:
                        self._warn(f"cannot reach {host} over ssh, so its logs are missing")
        return lines
