"""`pytest --progress TITLE`: a few lines of progress in place of a dot for each test.

The lines go to stderr. A terminal additionally has one line that changes in place.
Failed tests are named at once.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Generator

import pytest

from deploy.system import terminal
from tests.support import forks

STEPS = 8  # a run prints at most one line for each such share of its tests
PAUSE_SECONDS = 45  # the least time between two of these lines
NAMED_FAILURES = 5  # the report at the end has all of them


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--progress", metavar="TITLE", help="print a few lines of progress in place of dots")


def pytest_configure(config: pytest.Config) -> None:
    if title := config.getoption("progress"):
        config.pluginmanager.register(Progress(title))


class Progress:
    """A plugin. It prints only in the main process, which gets the reports of all forks."""

    def __init__(self, title: str, clock: Callable[[], float] = time.monotonic) -> None:
        self._title, self._clock = title, clock
        self._started = self._printed_at = self._shown_at = clock()
        self._total = self._done = self._failed = self._printed_step = 0

    def _line(self, text: str) -> str:
        return terminal.timed(self._clock() - self._started, f"{self._title}: {text}")

    def _print(self, text: str) -> None:
        erase = terminal.ERASE_LINE if sys.stderr.isatty() else ""
        print(erase + self._line(text), file=sys.stderr, flush=True)

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        session.config.pluginmanager.getplugin("terminalreporter")._show_progress_info = False  # `[100%]`
        terminal.show(self._line("collecting the tests ..."))

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._total = len(session.items)
        self._print(f"running {self._total} tests")

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self) -> Generator[None, tuple[str, str, object], tuple[str, str, object]]:
        """Take away the letter that pytest would print for each test."""
        category, _, word = yield
        return category, "", word

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if forks.worker_name():
            return
        if report.failed:
            self._failed += 1
            if self._failed <= NAMED_FAILURES:
                self._print(f"{report.nodeid} failed")
        if report.when == "teardown":
            self._done += 1
            self._report_count()

    def _report_count(self) -> None:
        now, step = self._clock(), self._done * STEPS // self._total
        text = f"{self._done} of {self._total} tests" + (f", {self._failed} failed" if self._failed else "")
        if self._printed_step < step < STEPS and now - self._printed_at >= PAUSE_SECONDS:
            self._printed_step, self._printed_at = step, now
            self._print(text)
        if now - self._shown_at >= terminal.TICK_SECONDS:
            self._shown_at = now
            terminal.show(self._line(f"{text} ..."))

    def pytest_sessionfinish(self) -> None:
        terminal.clear()
