"""Checks that each flag of a daemon reaches the code that uses it.

A test describes one or more `Start`s. Each is a command line, as a table with one `Row` for each flag.
`check` calls the daemon's real `main` with that command line, in this process, beside a fake API server. It
records the calls of the functions that the rows name, waits until every row holds, and then sends SIGTERM. So
a row fails if the wiring drops a call or passes a wrong argument. `unchecked` finds flags that have no row.

Only functions that would change the machine, or wait for another program, are replaced by a `Stub`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import inspect
import opcode
import operator
import signal
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePath
from types import CodeType, FrameType, SimpleNamespace
from typing import Any, NamedTuple

import pytest
import yaml

from componentbase import listening, tasks, tlsutil
from componentbase.flags import Flags
from componentbase.http.server import serve
from pki.layout import ClusterNames, generate
from tests.support.fakeapi.api import FakeApi
from tests.support.polling import poll_async
from tests.support.ports import free_port

TIMEOUT = 30.0  # seconds that a start waits for its rows; only a failing test needs them
FLAG_VALUE = object()  # the default for what a row expects: the parsed value of its flag

Getter = str | Callable[[Any], object]
"""Takes a value from the arguments of a call: a dotted path such as "self.workers", or a function."""


class Place:
    """The surroundings of a daemon: a folder, certificates, and the address of the fake API server."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.api_port = free_port()
        self.server = f"http://127.0.0.1:{self.api_port}"
        hosts = {"controllers": {"controller-0": "127.0.0.1"}, "workers": {"worker-0": "127.0.0.1"}}
        servers = {"server": self.server, "outside_server": self.server}
        generate(folder, ClusterNames(name="test", service_ip="10.32.0.1", **hosts, **servers))

    def pem(self, stem: str) -> Path:
        """Return the path of a certificate or key, such as "ca" or "admin-key"."""
        return self.folder / "pki" / f"{stem}.pem"

    def file(self, name: str, content: str | Mapping[str, Any]) -> Path:
        """Write a text or a YAML document, and return its path."""
        (self.folder / name).write_text(content if isinstance(content, str) else yaml.safe_dump(content))
        return self.folder / name

    def kubeconfig(self, name: str = "kubeconfig", server: str = "") -> Path:
        """Write a kubeconfig without credentials, by default for the fake API server."""
        return self.file(
            name,
            {
                "apiVersion": "v1",
                "kind": "Config",
                "clusters": [{"name": "c", "cluster": {"server": server or self.server}}],
                "contexts": [{"name": "c", "context": {"cluster": "c"}}],
                "current-context": "c",
            },
        )


class Observed:
    """What one start of a daemon has done so far."""

    def __init__(self, log: Path) -> None:
        self.log = log
        self.calls: defaultdict[int, list[SimpleNamespace]] = defaultdict(list)  # by the id of the code
        self._frames: set[FrameType] = set()

    def record(self, frame: FrameType, event: str, _: object) -> None:
        """The profile function. Python also reports a call each time that a coroutine resumes."""
        if event == "call" and id(frame.f_code) in self.calls and frame not in self._frames:
            if opcode.opname[frame.f_code.co_code[frame.f_lasti]] == "RETURN_GENERATOR":
                return  # a coroutine is closed before it has started
            self._frames.add(frame)
            self.calls[id(frame.f_code)].append(SimpleNamespace(**frame.f_locals))


class Row(NamedTuple):
    """A flag with its value, and where it must arrive. The row holds if `find` yields the expected value."""

    argument: str
    where: str
    find: Callable[[Observed], Iterable[object]]
    expected: object
    watched: CodeType | None = None


class Stub(NamedTuple):
    """Replaces the function `owner.name` for one start. Rows can still name the original function."""

    owner: object
    name: str
    replacement: Callable[..., object] = lambda *_, **__: None


async def returns_at_once(*_: object, **__: object) -> None:
    """A replacement for a coroutine function."""


async def runs_forever(*_: object, **__: object) -> None:
    """A replacement for the loop of a task."""
    await asyncio.Event().wait()


@dataclass
class Start:
    """One command line: `others` and the arguments of the rows. `status` is the expected exit status."""

    rows: Sequence[Row]
    others: Sequence[str] = ()
    stubs: Sequence[Stub] = ()
    objects: Mapping[str, dict[str, Any]] = field(default_factory=dict)  # in the fake API, by their paths
    status: int = 0
    needs_request: bool = False  # to the secure port, for flags that are applied only for a request

    @property
    def argv(self) -> list[str]:
        return [*self.others, *dict.fromkeys(row.argument for row in self.rows if row.argument)]


def _code(function: Any) -> CodeType:
    if isinstance(function, type):
        function = function.__new__ if issubclass(function, tuple) else function.__init__
    return inspect.unwrap(function).__code__


def _names_in(code: CodeType) -> set[str]:
    inner = [_names_in(each) for each in code.co_consts if isinstance(each, CodeType)]
    return set(code.co_names).union(*inner)


def _row(argument: str, target: Any, entry: Any, owner: type = object) -> Row:
    getter, expected, reader = (*entry, None)[:3] if isinstance(entry, tuple) else (entry, FLAG_VALUE, None)
    code, get = _code(target), operator.attrgetter(getter) if isinstance(getter, str) else getter

    def find(observed: Observed) -> Iterator[object]:
        if reader and getter.rpartition(".")[2] not in _names_in(_code(reader)):
            yield f"{reader.__qualname__} does not read it"
            return
        for call in observed.calls[id(code)]:
            if isinstance(getattr(call, "self", None), owner):
                with contextlib.suppress(AttributeError, LookupError):  # such as a path through None
                    yield get(call)

    name = target.__qualname__ if owner is object else f"{owner.__name__}.{target.__name__}"
    return Row(argument, f"{name}: {getter}" if isinstance(getter, str) else name, find, expected, code)


def passed_to(target: Any, table: Mapping[str, Any]) -> list[Row]:
    """Return rows for flags that must reach the arguments of a function or a constructor.

    Each key is a flag with its value. Its entry is a `Getter`, which must find the flag's parsed value in at
    least one call. It can also be a pair of a `Getter` and the expected value, or the result of `read_by`.
    """
    return [_row(argument, target, entry) for argument, entry in table.items()]


def running(part: Any, table: Mapping[str, Any]) -> list[Row]:
    """Like `passed_to`, for the method `run` of one class. The paths begin with "self"."""
    return [_row(argument, part.run, entry, part) for argument, entry in table.items()]


def read_by(function: Any, path: str, expected: object = FLAG_VALUE) -> tuple[str, object, Any]:
    """Return an entry for a setting that is read only later, such as for each request.

    The setting must be at `path`, and `function` must read an attribute with the last name of that path.
    """
    return path, expected, function


def called(argument: str, function: Any) -> Row:
    """Return a row for a flag that makes the daemon call a function. An empty `argument` means always."""
    return _row(argument, function, (lambda _: "called", "called"))


def state(argument: str, read: Callable[[], object], expected: object = FLAG_VALUE) -> Row:
    """Return a row for a flag that changes the state of the process, such as the level of its log."""
    return Row(argument, "the state of the process", lambda _: [read()], expected)


def task_names() -> set[str]:
    """Return the names of the daemon's tasks. There are none after it has stopped."""
    try:
        return {task.get_name() for task in asyncio.all_tasks()}
    except RuntimeError:
        return set()


def tasks_named(names: str) -> Row:
    """Return a row without a flag. It requires a running task for each of the space-separated names."""
    wanted = set(names.split())
    return Row("", "the running tasks", lambda _: [task_names() & wanted], wanted)


def logged(argument: str, text: str) -> Row:
    """Return a row for a flag that the daemon refuses, or reports as having no effect."""

    def find(observed: Observed) -> list[str]:
        output = observed.log.read_text()
        return [text if text in output else output[-500:]]

    return Row(argument, "the log", find, text)


def _flag_name(argument: str) -> str:
    return argument.removeprefix("--").partition("=")[0]


def unchecked(flags: Flags, starts: Iterable[Start], reasons: Mapping[str, str] | None = None) -> set[str]:
    """Return the working flags that have neither a row nor a reason, and the reasons that are outdated.

    Flags that are declared as ignored or refused are handled by the parser, and need no row.
    """
    working = {flag.name for flag in flags._all() if not flag.ignored and not flag.refused}
    with_rows = {_flag_name(row.argument) for start in starts for row in start.rows}
    return (working - with_rows) ^ set(reasons or ())


def _plain(value: Any) -> Any:
    """Make values comparable that differ only in their types: paths and strings, tuples and lists."""
    if isinstance(value, list | tuple):
        return [_plain(each) for each in value]
    if isinstance(value, set | frozenset):
        return sorted(map(_plain, value))
    return str(value) if isinstance(value, PurePath) else value


def _failures(flags: Flags, rows: Iterable[Row], observed: Observed) -> list[str]:
    failures = []
    for row in rows:
        expected = row.expected
        if expected is FLAG_VALUE:
            expected = flags.parse_or_raise([row.argument]).as_dict()[
                _flag_name(row.argument).replace("-", "_")
            ]
        if _plain(expected) not in (found := [_plain(each) for each in row.find(observed)]):
            failures.append(
                f"{row.argument} does not reach {row.where}: expected {expected!r}, found {found}"
            )
    return failures


async def _request_health(argv: Sequence[str]) -> bool:
    """Send one request to the daemon's secure port. Return False if the daemon does not listen yet."""
    port = next(int(word.partition("=")[2]) for word in argv if word.startswith("--secure-port="))
    try:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", port, ssl=tlsutil.client_context(None, insecure=True)
        )
    except ConnectionRefusedError:
        return False
    with contextlib.closing(writer):
        writer.write(b"GET /healthz HTTP/1.0\r\n\r\n")
        return bool(await reader.readline())


def _install(stub: Stub, observed: Observed, patch: pytest.MonkeyPatch) -> None:
    original = getattr(stub.owner, stub.name)

    @functools.wraps(original)
    def replacement(*arguments: Any, **options: Any) -> object:
        if not inspect.isbuiltin(original):
            bound = inspect.signature(original).bind(*arguments, **options)
            observed.calls[id(_code(original))].append(SimpleNamespace(**bound.arguments))
        return stub.replacement(*arguments, **options)

    patch.setattr(stub.owner, stub.name, replacement)


@contextlib.contextmanager
def _observing(start: Start, log: Path) -> Iterator[Observed]:
    """Record calls and stderr, and afterwards undo what a daemon does to the garbage collector."""
    observed, thresholds = Observed(log), gc.get_threshold()
    observed.calls.update({id(row.watched): [] for row in start.rows if row.watched})
    with pytest.MonkeyPatch.context() as patch, log.open("w", buffering=1) as stream:
        for stub in start.stubs:
            _install(stub, observed, patch)
        patch.setattr(sys, "stderr", stream)
        patch.setattr(gc, "freeze", lambda: None)
        threading.setprofile(observed.record)
        sys.setprofile(observed.record)
        try:
            yield observed
        finally:
            sys.setprofile(None)
            threading.setprofile(None)
            gc.set_threshold(*thresholds)


async def _wait_for_rows(flags: Flags, start: Start, observed: Observed) -> list[str]:
    """Wait until all rows hold. Return the failures that remain after `TIMEOUT`."""
    loop = asyncio.get_running_loop()
    until = loop.time() + TIMEOUT
    if start.needs_request:
        await poll_async(lambda: _request_health(start.argv), TIMEOUT, pause=0.03)
    while True:
        await asyncio.sleep(0.03)
        if not (failures := _failures(flags, start.rows, observed)) or loop.time() > until:
            return failures


def check(main: Callable[[list[str]], int], flags: Flags, place: Place, start: Start) -> None:
    """Run a daemon until all rows hold. Fail with the rows that do not hold, and with the daemon's log."""
    own_tasks: list[asyncio.Task[Any]] = []  # closing the daemon's event loop cancels them
    make_loop = tasks.loop_factory

    async def watch() -> list[str]:
        try:
            return await _wait_for_rows(flags, start, observed)
        finally:
            if callable(signal.getsignal(signal.SIGTERM)):  # otherwise the daemon has stopped by itself
                signal.raise_signal(signal.SIGTERM)

    def loop_with_api() -> asyncio.AbstractEventLoop:
        api, loop = FakeApi(), make_loop()
        for path, obj in start.objects.items():
            api.record(path, obj)
        serving = serve(api, sock=listening.listen("127.0.0.1", place.api_port), shutdown_grace=0)
        own_tasks.extend(map(loop.create_task, (serving, watch())))
        return loop

    with _observing(start, place.folder / "stderr") as observed, pytest.MonkeyPatch.context() as patch:
        patch.setattr(tasks, "loop_factory", loop_with_api)
        status = main(start.argv)
    was_stopped = own_tasks and not own_tasks[-1].cancelled()
    failures = own_tasks[-1].result() if was_stopped else _failures(flags, start.rows, observed)
    assert (failures, status) == ([], start.status), "\n".join([*failures, observed.log.read_text()[-3000:]])
