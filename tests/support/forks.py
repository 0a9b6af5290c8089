"""`pytest --forks N --clusters M`: collects the tests once, and runs them from one queue (units.py).

- N forks run the tests that compute. Each takes one unit after another.
- Beside them, M units with a cluster run at a time. Each gets a new fork, whose fixtures end with it.
- The serial units run last, one at a time.

The forks send their reports to the main process. They share what an import has computed, so a helper must
not choose a port or a unique name then.

pytest-xdist cannot do this job: each of its workers collects all tests again, which costs more than half a
minute of CPU time, and it has one limit for all kinds of tests.
"""

from __future__ import annotations

import collections
import contextlib
import copy
import itertools
import multiprocessing.connection
import os
import signal
import sys
import warnings
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support import units
from tests.support.journal import Journal, Report
from tests.support.units import Lane, Unit

NUMBER_BYTES = 4
FINISHED = "finished"  # the last message of a fork
_worker_pid = os.getpid()
_worker_name = ""


class _Warning(NamedTuple):
    """A warning of a test, as text. Its class may not exist in the main process."""

    test: str
    text: str
    file: str
    line: int


class _Stop(NamedTuple):
    """A fork ends early, because a test has set `session.shouldfail`."""

    reason: str


def worker_name() -> str:
    """The name of this fork, such as `f0`; "" outside of forks."""
    return _worker_name


def worker_pid() -> int:
    """The process that runs the current test. It is the same in a child that the test forks."""
    return _worker_pid


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "fork_group(name): one fork runs all tests with this name")
    config.addinivalue_line("markers", "minutes(n): about how long the file takes; the longest start first")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--forks", type=int, default=0, help="how many processes run the tests that compute")
    parser.addoption(
        "--clusters", type=int, default=0, help="how many run tests with a cluster (default: forks)"
    )
    parser.addoption("--resume", action="store_true", help="with --forks: continue an interrupted run")


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    has_collection_errors = bool(session.testsfailed)
    if (
        not session.config.getoption("forks")
        or has_collection_errors
        or session.config.getoption("collectonly")
    ):
        return None  # pytest's own loop
    with contextlib.suppress(_EndOfFork):  # a fork then ends as any run of pytest does
        _Run(session).run()
    return True


class _EndOfFork(Exception):
    pass


@dataclass
class _Fork:
    pid: int
    lane: Lane
    test: str = ""
    reports: list[Report] = field(default_factory=list)  # of its current unit


class _Run:
    """The main process: it starts the forks, and passes on their reports."""

    def __init__(self, session: pytest.Session) -> None:
        self._session, self._config = session, session.config
        self._journal = Journal(self._config) if self._config.getoption("resume") else None
        self._units: dict[Lane, collections.deque[Unit]] = {lane: collections.deque() for lane in Lane}
        self._ending_with: dict[str, Unit] = {}  # by their last test
        self._forks: dict[Connection, _Fork] = {}
        self._names = (f"f{number}" for number in itertools.count())
        self._temporary = self._config._tmp_path_factory.getbasetemp()  # the first call empties it

    def run(self) -> None:
        self._queue_units()
        computing = self._units[Lane.COMPUTING]
        queue = _queue_of_numbers(len(computing))
        try:
            for _ in range(min(self._config.getoption("forks"), len(computing))):
                self._start(Lane.COMPUTING, _taken(queue, list(computing)))
            while self._fill_lanes():
                for connection in multiprocessing.connection.wait(list(self._forks)):
                    self._receive(connection)
                if self._session.shouldfail:  # as with -x: no further unit begins
                    os.read(queue, 1 << 16)
        finally:
            os.close(queue)
            for connection in self._forks:
                connection.close()
            for fork in self._forks.values():
                os.waitpid(fork.pid, 0)
        if self._journal and not self._session.shouldfail:
            self._journal.remove()

    def _queue_units(self) -> None:
        resumed = 0
        for unit in units.divide(self._session.items):
            if self._journal and (reports := self._journal.reports_of(unit.tests)):
                resumed += len(unit.items)
                for report in reports:
                    self._pass_on(report)
            else:
                self._units[unit.lane].append(unit)
                self._ending_with[unit.items[-1].nodeid] = unit
        if resumed:
            self._say(f"The results of {resumed} tests are those of an interrupted run.")

    def _say(self, line: str) -> None:
        self._config.pluginmanager.getplugin("terminalreporter").write_line(line)

    def _fill_lanes(self) -> bool:
        """Start the units that may run now. Returns False when nothing runs any more."""
        if not self._session.shouldfail:
            waiting, alone = self._units[Lane.WAITING], self._units[Lane.ALONE]
            limit = self._config.getoption("clusters") or self._config.getoption("forks")
            while waiting and sum(fork.lane is Lane.WAITING for fork in self._forks.values()) < limit:
                self._start(Lane.WAITING, iter(waiting.popleft().items))
            if alone and not self._forks:
                self._start(Lane.ALONE, iter(alone.popleft().items))
        return bool(self._forks)

    def _start(self, lane: Lane, items: Iterator[pytest.Item]) -> None:
        sys.stdout.flush()
        receiving, sending = multiprocessing.Pipe(duplex=False)
        temporary = self._temporary / next(self._names)
        # Python would drop a KeyboardInterrupt in one of the callbacks that it runs at a fork.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
        if (pid := os.fork()) == 0:
            for connection in (receiving, *self._forks):
                connection.close()
            self._forks.clear()
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            _work(self._session, items, sending, temporary)
            raise _EndOfFork
        sending.close()
        self._forks[receiving] = _Fork(pid, lane)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _receive(self, connection: Connection) -> None:
        fork = self._forks[connection]
        try:
            message = connection.recv()
        except EOFError:
            self._config.hook.pytest_runtest_logreport(report=_death(fork.test))
            message = FINISHED
        match message:
            case str() if message == FINISHED:
                del self._forks[connection]
                connection.close()
                os.waitpid(fork.pid, 0)
            case str():
                fork.test = message
            case _Stop(reason) if fork.lane is Lane.COMPUTING:
                self._session.shouldfail = reason
            case _Stop(reason):  # this fork has only one unit, and the others do not depend on it
                self._say(reason)
            case _Warning():
                _record_warning(self._config, message)
            case _:
                self._pass_on(message)
                self._note(fork, message)

    def _pass_on(self, report: Report) -> None:
        hook = self._config.hook
        # pytest changes the traceback in the dict that it is given.
        data = copy.deepcopy(report) if report["longrepr"] else report
        restored = hook.pytest_report_from_serializable(config=self._config, data=data)
        hook.pytest_runtest_logreport(report=restored)

    def _note(self, fork: _Fork, report: Report) -> None:
        if self._journal is None:
            return
        fork.reports.append(report)
        if report["when"] == "teardown" and (unit := self._ending_with.get(report["nodeid"])):
            self._journal.add(unit.tests, fork.reports)
            fork.reports = []


def _queue_of_numbers(count: int) -> int:
    """A pipe from which each number can be read once. It has room for 16,384."""
    reading, writing = os.pipe()
    os.write(writing, b"".join(number.to_bytes(NUMBER_BYTES) for number in range(count)))
    os.close(writing)
    return reading


def _taken(queue: int, listed: Sequence[Unit]) -> Iterator[pytest.Item]:
    while number := os.read(queue, NUMBER_BYTES):
        yield from listed[int.from_bytes(number)].items


class _Sender:
    """A plugin in a fork."""

    def __init__(self, config: pytest.Config, connection: Connection) -> None:
        self._config = config
        self._connection = connection

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._connection.send(nodeid)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "setup" and report.passed:
            return
        config = self._config
        data = config.hook.pytest_report_to_serializable(config=config, report=report)
        # The main process keeps all reports, and shows no output of a test that has passed.
        self._connection.send(data if report.failed else data | {"sections": [], "keywords": {}})

    def pytest_warning_recorded(
        self, warning_message: warnings.WarningMessage, when: str, nodeid: str
    ) -> None:
        if when == "runtest":  # the main process has seen those of the collection
            text = f"{warning_message.category.__name__}: {warning_message.message}"
            self._connection.send(_Warning(nodeid, text, warning_message.filename, warning_message.lineno))


def _work(
    session: pytest.Session, items: Iterator[pytest.Item], connection: Connection, temporary: Path
) -> None:
    """Run tests in a fork, whose `tmp_path`s are below `temporary`."""
    global _worker_pid, _worker_name
    _worker_pid, _worker_name = os.getpid(), temporary.name
    config = session.config
    temporary.mkdir(mode=0o700)
    config._tmp_path_factory._basetemp = temporary
    _leave_the_terminal(config)
    config.pluginmanager.register(_Sender(config, connection))
    with connection:
        for item, following in itertools.pairwise(itertools.chain(items, [None])):
            config.hook.pytest_runtest_protocol(item=item, nextitem=following)
            if session.shouldfail:
                connection.send(_Stop(str(session.shouldfail)))
                break
        connection.send(FINISHED)


def _leave_the_terminal(config: pytest.Config) -> None:
    """Only the main process prints. A fork captures the output of its tests in files of its own."""
    capture = config.pluginmanager.getplugin("capturemanager")
    capture.stop_global_capturing()
    with Path(os.devnull).open("wb") as nowhere:
        os.dup2(nowhere.fileno(), sys.stdout.fileno())
    capture.start_global_capturing()
    capture.suspend_global_capture()


def _record_warning(config: pytest.Config, message: _Warning) -> None:
    warning = warnings.WarningMessage(message.text, Warning, message.file, message.line)
    about = {"warning_message": warning, "when": "runtest", "nodeid": message.test, "location": None}
    config.hook.pytest_warning_recorded.call_historic(kwargs=about)


def _death(test: str) -> pytest.TestReport:
    reason = "The process of this test has died. The later tests of its unit did not run."
    return pytest.TestReport(test, (test.partition("::")[0], None, test), {}, "failed", reason, "call")
