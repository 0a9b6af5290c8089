"""`pytest --forks N`: collects the tests once, and then runs them in N forks.

Each worker of pytest-xdist would collect all tests again, which costs more than half a minute of CPU time.
A fork takes one file after another from a queue, and sends its reports to the main process. Tests with
the same mark `fork_group` are taken together instead, whatever their files are.

The forks share what an import has computed. So a helper must not choose a port or a unique name then.
"""

from __future__ import annotations

import itertools
import multiprocessing.connection
import os
import sys
import warnings
from collections.abc import Iterator, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

import pytest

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
    """A fork asks to end the run early, as `session.shouldfail` does without forks."""

    reason: str


def worker_name() -> str:
    """The name of this fork, such as `f0`; "" outside of forks."""
    return _worker_name


def worker_pid() -> int:
    """The process that runs the current test. It is the same in a child that the test forks."""
    return _worker_pid


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "fork_group(name): one fork runs all tests with this name")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--forks", type=int, default=0, help="run the files of tests in this many processes")
    parser.addoption(
        "--clusters", type=int, default=0, help="how many more processes run tests with a cluster"
    )


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    forks = session.config.getoption("forks")
    has_collection_errors = bool(session.testsfailed)
    if not forks or has_collection_errors or session.config.getoption("collectonly"):
        return None  # pytest's own loop
    files: dict[object, list[pytest.Item]] = {}
    for item in session.items:
        group = item.get_closest_marker("fork_group")
        files.setdefault(group.args[0] if group else item.path, []).append(item)
    queue = _queue_of_numbers(len(files))
    children: dict[Connection, int] = {}
    sys.stdout.flush()
    temporary = session.config._tmp_path_factory.getbasetemp()  # the first call empties it
    for number in range(forks):
        receiving, sending = multiprocessing.Pipe(duplex=False)
        if (pid := os.fork()) == 0:
            for connection in (receiving, *children):
                connection.close()
            _work(session, _taken(queue, list(files.values())), sending, temporary / f"f{number}")
            return True  # the fork ends as any run of pytest does
        sending.close()
        children[receiving] = pid
    try:
        _report(session, list(children), queue)
    finally:
        os.close(queue)
        for connection, pid in children.items():
            connection.close()
            os.waitpid(pid, 0)
    return True


def _queue_of_numbers(count: int) -> int:
    """A pipe from which each number can be read once. It has room for 16,384."""
    reading, writing = os.pipe()
    os.write(writing, b"".join(number.to_bytes(NUMBER_BYTES) for number in range(count)))
    os.close(writing)
    return reading


def _taken(queue: int, files: Sequence[list[pytest.Item]]) -> Iterator[pytest.Item]:
    while number := os.read(queue, NUMBER_BYTES):
        yield from files[int.from_bytes(number)]


class _Sender:
    """A plugin in a fork."""

    def __init__(self, config: pytest.Config, connection: Connection) -> None:
        self._config = config
        self._connection = connection

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._connection.send(nodeid)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        config = self._config
        self._connection.send(config.hook.pytest_report_to_serializable(config=config, report=report))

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


def _report(session: pytest.Session, connections: list[Connection], queue: int) -> None:
    """Pass on the reports, until all forks have finished or died."""
    config = session.config
    running = dict.fromkeys(connections, "")  # the current test of each fork
    while running:
        for connection in multiprocessing.connection.wait(list(running)):
            try:
                message = connection.recv()
            except EOFError:
                config.hook.pytest_runtest_logreport(report=_death(running.pop(connection)))
                continue
            if message == FINISHED:
                del running[connection]
            elif isinstance(message, str):
                running[connection] = message
            elif isinstance(message, _Stop):
                session.shouldfail = message.reason
            elif isinstance(message, _Warning):
                _record_warning(config, message)
            else:
                report = config.hook.pytest_report_from_serializable(config=config, data=message)
                config.hook.pytest_runtest_logreport(report=report)
        if session.shouldfail:  # as with -x: no further file begins
            os.read(queue, 1 << 16)


def _record_warning(config: pytest.Config, message: _Warning) -> None:
    warning = warnings.WarningMessage(message.text, Warning, message.file, message.line)
    about = {"warning_message": warning, "when": "runtest", "nodeid": message.test, "location": None}
    config.hook.pytest_warning_recorded.call_historic(kwargs=about)


def _death(test: str) -> pytest.TestReport:
    reason = "The process of this test has died. The later tests of its file did not run."
    return pytest.TestReport(test, (test.partition("::")[0], None, test), {}, "failed", reason, "call")
