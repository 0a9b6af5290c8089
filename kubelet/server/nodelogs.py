"""`/logs/`: files below /var/log, and the logs of services by name (KEP-2258).

A query names services or one file. The logs of a service come from the journal if it has them, otherwise from
a file: `<service>`, `<service>.log` or `<service>/<service>.log`.
"""

from __future__ import annotations

import asyncio
import contextlib
import html
import os
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from apimachinery.objects import parse_time
from componentbase import programs
from componentbase.logtimes import time_of
from kubelet.base import safepaths
from kubelet.runtime.logs import BLOCK, tail_offset
from kubelet.server.refusal import Refused

ROOT = Path("/var/log")
MOST_LINES, MOST_SERVICES, LONGEST_NAME = 100_000, 4, 256
SERVICE = re.compile(r"[a-zA-Z0-9_@.-]+")
TIME_LIMIT = 30.0  # the maximum time in seconds for reading the journal
OPTIONS = ("sinceTime", "untilTime", "tailLines", "pattern", "boot")
NO_OPTIONS = "\noptions present and query resolved to log files for [{}]\ntry without specifying options\n"


@dataclass(frozen=True, slots=True)
class Query:
    services: tuple[str, ...] = ()
    file: str = ""
    since: float | None = None
    until: float | None = None
    tail: int | None = None
    pattern: str = ""
    boot: int | None = None


def parse_query(query: Mapping[str, Sequence[str]]) -> Query | None:
    """Parse the query of a request; None if it has none. Raises `Refused`."""
    if not any(name in query for name in ("query", *OPTIONS)):
        return None
    names = [name for name in query.get("query", ()) if name.strip()]
    files = [name for name in names if "/" in name or "\\" in name]
    services = [name for name in names if name not in files]
    one = {name: query[name][0] for name in OPTIONS if query.get(name, [""])[0]}
    if not names:
        message = "cannot be empty with options" if one else "query cannot be empty"
        raise Refused(400, f"query: Required value: {message}")
    _check_names(files, services, one)
    try:
        made = Query(
            tuple(services),
            files[0].replace("\\", "/") if files else "",
            parse_time(one["sinceTime"]) if "sinceTime" in one else None,
            parse_time(one["untilTime"]) if "untilTime" in one else None,
            int(one["tailLines"]) if "tailLines" in one else None,
            one.get("pattern", ""),
            int(one["boot"]) if "boot" in one else None,
        )
    except ValueError as error:
        raise Refused(400, str(error)) from error
    _check_values(made)
    return made


def _check_names(files: list[str], services: list[str], options: Mapping[str, str]) -> None:
    if files and services:
        raise Refused(406, "query: Invalid value: cannot specify a file and service")
    if len(files) > 1:
        raise Refused(406, "query: Invalid value: cannot specify more than one file")
    if files and options:
        raise Refused(406, "query: Invalid value: cannot specify file with options")
    if len(services) > MOST_SERVICES:
        raise Refused(406, f"query: Too many: {len(services)}: must have at most {MOST_SERVICES} items")
    for name in services:
        if len(name) > LONGEST_NAME or not SERVICE.fullmatch(name) or name.startswith("."):
            raise Refused(406, f'query: Invalid value: "{name}": input contains unsupported characters')


def _check_values(query: Query) -> None:
    if query.since is not None and query.until is not None and query.since > query.until:
        raise Refused(406, "untilTime: Invalid value: must be after `sinceTime`")
    if query.tail is not None and not 0 <= query.tail <= MOST_LINES:
        raise Refused(406, f"tailLines: Invalid value: must be between 0 and {MOST_LINES}, inclusive")
    if query.boot is not None and query.boot > 0:
        raise Refused(406, "boot: Invalid value: must be less than 1")


async def service_logs(query: Query, root: Path = ROOT) -> AsyncIterator[bytes]:
    """The logs of the services, one after another.

    An error message replaces the log of a service that has none.
    """
    known = await journal_units()
    journaled = [name for name in query.services if f"{name.removesuffix('.service')}.service" in known]
    if journaled:
        async for piece in _journal(query, journaled):
            yield piece
    files = [name for name in query.services if name not in journaled]
    if files and (query.pattern or query.boot is not None):
        yield NO_OPTIONS.format(" ".join(files)).encode()
        return
    for name in files:
        descriptor = await asyncio.to_thread(_find, root, name)
        if descriptor is None:
            yield f"\nlog not found for {name}\n".encode()
            continue
        try:
            async for piece in _lines(descriptor, query):
                yield piece
        finally:
            os.close(descriptor)


async def journal_units() -> frozenset[str]:
    """The units in the machine's journal; empty if there is no journal."""
    try:
        _, out, _ = await programs.run(["journalctl", "--field", "_SYSTEMD_UNIT"])
    except OSError:
        return frozenset()
    return frozenset(out.decode(errors="replace").split())


def journal_command(query: Query, services: Sequence[str]) -> list[str]:
    """The journalctl command for a query."""
    command = ["journalctl", "--utc", "--no-pager", "--output=short-precise"]
    if query.since is not None:
        command.append(f"--since=@{query.since:.6f}")
    if query.until is not None:
        command.append(f"--until=@{query.until:.6f}")
    if query.tail is not None:
        command += ["--pager-end", f"--lines={query.tail}"]
    command += [f"--unit={service}" for service in services]
    if query.pattern:
        command.append(f"--grep={query.pattern}")
    return [*command, *([f"--boot={query.boot}"] if query.boot is not None else [])]


async def _journal(query: Query, services: Sequence[str]) -> AsyncIterator[bytes]:
    async with programs.running(*journal_command(query, services)) as process, asyncio.timeout(TIME_LIMIT):
        assert process.stdout is not None
        while piece := await process.stdout.read(BLOCK):
            yield piece


def _find(root: Path, service: str) -> int | None:
    """Open the log file of a service; None if it has none. Links must stay below `root`. Blocking."""
    for name in (service, f"{service}.log", f"{service}/{service}.log"):
        with contextlib.suppress(OSError), safepaths.resolved(root, name) as file:
            if file.is_file():
                return os.open(file, os.O_RDONLY | os.O_CLOEXEC)
    return None


async def _blocks(file: int, tail: int | None) -> AsyncIterator[bytes]:
    """The present content of a file, or its last `tail` lines. What is written meanwhile is left out."""
    if tail == 0:
        return
    end = (await asyncio.to_thread(os.fstat, file)).st_size
    # The last byte belongs to the last line, whether it is a newline or not.
    position = 0 if tail is None else await asyncio.to_thread(tail_offset, file, tail - 1, end - 1)
    while block := await asyncio.to_thread(os.pread, file, min(BLOCK, end - position), position):
        position += len(block)
        yield block


async def _lines(file: int, query: Query) -> AsyncIterator[bytes]:
    """The lines of a file in the requested time range. Lines without a time belong to the line before."""
    rest, wanted = b"", query.since is None
    async for block in _blocks(file, query.tail):
        if query.since is None and query.until is None:
            yield block
            continue
        *lines, rest = (rest + block).split(b"\n")
        out = []
        for line in lines:
            wanted = _within(line, query, wanted)
            if wanted:
                out.append(line + b"\n")
        yield b"".join(out)
    if rest and _within(rest, query, wanted):
        yield rest


def _within(line: bytes, query: Query, before: bool) -> bool:
    """True if the line's time is in the requested range. Lines without a time return `before`."""
    moment = time_of(line.decode(errors="replace"))
    if moment is None:
        return before
    return (query.since or 0.0) <= moment and (query.until is None or moment <= query.until)


@dataclass(frozen=True, slots=True)
class Served:
    """The result for a path: a directory listing, or an open file that the caller reads and closes."""

    listing: str = ""
    file: int = -1


def at(path: str, root: Path = ROOT) -> Served:
    """Open a file or list a directory below `root`. Links must stay there. Raises OSError. Blocking."""
    with safepaths.resolved(root, path) as found:
        if found.is_file():
            return Served(file=os.open(found, os.O_RDONLY | os.O_CLOEXEC))
        if not found.is_dir():
            raise FileNotFoundError(2, "not a file", path)
        names = sorted(entry.name + "/" * entry.is_dir() for entry in os.scandir(found))
    links = "".join(f'<a href="{quote(name)}">{html.escape(name)}</a>\n' for name in names)
    return Served(listing=f"<!doctype html>\n<pre>\n{links}</pre>\n")


async def content(file: int) -> AsyncIterator[bytes]:
    """Read an open file in chunks, then close it."""
    try:
        while block := await asyncio.to_thread(os.read, file, BLOCK):
            yield block
    finally:
        os.close(file)
