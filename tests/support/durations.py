"""Records how long each test takes.

`python -m tests.support.durations [PREFIX]` lists the longest files and tests.

A test whose time is far above its CPU time waits, for a timer or for a daemon. The record is in pytest's
cache, and has the last run of each test, with its set-up.
"""

from __future__ import annotations

import collections
import contextlib
import fcntl
import json
import os
import sys
import time
from collections.abc import Generator, Mapping
from pathlib import Path
from typing import NamedTuple

import pytest

RECORD = Path(__file__).resolve().parents[2] / ".pytest_cache" / "durations.json"
LISTED = 30


class Duration(NamedTuple):
    seconds: float = 0.0
    cpu_seconds: float = 0.0  # of pytest, and of the programs that exited during the test


def _cpu_seconds() -> float:
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


def _parse(text: str) -> dict[str, Duration]:
    try:
        return {test: Duration(*numbers) for test, numbers in json.loads(text).items()}
    except ValueError:  # the file is new, or its writer was killed
        return {}


class Recorder:
    """A plugin. Each process that runs tests adds them to the record when it ends."""

    def __init__(self) -> None:
        self._measured: dict[str, Duration] = {}

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        began, cpu_before = time.perf_counter(), _cpu_seconds()
        result = yield
        self._measured[item.nodeid] = Duration(
            round(time.perf_counter() - began, 4), round(_cpu_seconds() - cpu_before, 4)
        )
        return result

    def pytest_sessionfinish(self) -> None:
        if self._measured:
            with contextlib.suppress(OSError):  # the checkout may be read-only, or another user's
                self._save()

    def _save(self) -> None:
        RECORD.parent.mkdir(exist_ok=True)
        with RECORD.open("a+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            recorded = _parse(file.read())
            file.truncate(0)
            file.write(json.dumps(recorded | self._measured))


def _by_file(tests: Mapping[str, Duration]) -> dict[str, Duration]:
    files: dict[str, Duration] = collections.defaultdict(Duration)
    for test, duration in tests.items():
        file = test.partition("::")[0]
        so_far = files[file]
        files[file] = Duration(so_far.seconds + duration.seconds, so_far.cpu_seconds + duration.cpu_seconds)
    return files


def _print_longest(title: str, durations: Mapping[str, Duration]) -> None:
    print(f"\n{'seconds':>8} {'CPU':>8}  {title}")
    for name in sorted(durations, key=durations.__getitem__, reverse=True)[:LISTED]:
        print(f"{durations[name].seconds:8.1f} {durations[name].cpu_seconds:8.1f}  {name}")


def main(prefix: str = "") -> None:
    recorded = _parse(RECORD.read_text()) if RECORD.exists() else {}
    tests = {test: duration for test, duration in recorded.items() if test.startswith(prefix)}
    seconds = sum(each.seconds for each in tests.values())
    cpu_seconds = sum(each.cpu_seconds for each in tests.values())
    print(f"{len(tests)} tests took {seconds:.0f} s, and {cpu_seconds:.0f} s of CPU time.")
    _print_longest("file", _by_file(tests))
    _print_longest("test", tests)


if __name__ == "__main__":
    main(*sys.argv[1:])
