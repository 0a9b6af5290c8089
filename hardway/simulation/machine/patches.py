"""The monkey patches that redirect the daemons' use of the operating system to the simulated machine.

Most of what a daemon does goes through its event loop and needs no patch. This module covers the rest:
clocks, randomness, files, sockets, threads, and global variables that must be separate for each process.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import gc
import logging
import os
import random
import select
import signal
import socket
import ssl
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime, tzinfo
from pathlib import Path
from types import FunctionType
from typing import Any, Final, NoReturn, Self

import grpc.aio
import lmdb
from cryptography.hazmat.primitives.asymmetric import ec
from prometheus_client import Gauge
from prometheus_client.samples import Sample

from apiserver.request.message import Request
from apiserver.rest.metrics import RequestMetrics
from apiserver.storage.etcd import EtcdStore
from componentbase import (
    features,
    grpcio,
    linux,
    log,
    mountinfo,
    series,
    tasks,
    tlsutil,
    virtualtime,
)
from etcdlite.client import EtcdClient, Unavailable
from hardway.simulation.machine import internals
from hardway.simulation.machine.files import Database
from hardway.simulation.machine.processes import Machine, Process
from hardway.simulation.machine.tcp import Socket, os_error

STUCK_AFTER = 10.0
"""Seconds of CPU time between checks for an infinite loop. Waiting in a debugger uses no CPU time."""

_DAEMON_PACKAGES: Final = (
    *("apimachinery", "apiserver", "componentbase", "controllers", "etcdlite", "kubeclient", "kubelet"),
    *("kubeproxy", "pki", "scheduler", "hardway.chaos.load"),
)
_FILE_CALLS: Final = (
    *("open", "fdopen", "close", "write", "ftruncate", "fsync", "fdatasync"),
    *("replace", "rename", "unlink"),
)
# The Python audit events of operations that would escape the simulation.
_FORBIDDEN: Final = frozenset(
    {
        *("socket.__new__", "socket.getaddrinfo", "socket.gethostbyname", "socket.gethostbyaddr"),
        *("subprocess.Popen", "os.system", "os.posix_spawn", "os.fork"),
    }
)
_X509_V_FLAG_NO_CHECK_TIME: Final = 0x200000
_ABSENT: Final = object()


class NotSimulated(RuntimeError):
    """Raised when code tries to create a real socket, thread or process inside the simulation."""


class Started(BaseException):
    """Raised to exit a daemon's `main` at the point where it would start its event loop.

    `serve` is the coroutine function that the loop would have run.
    """

    def __init__(self, serve: Callable[[], Awaitable[int]]) -> None:
        self.serve = serve


class Patcher(contextlib.ExitStack):
    """A context manager that replaces attributes and restores the original values on exit."""

    def __init__(self) -> None:
        super().__init__()
        self._replacements: dict[int, object] = {}  # by the id of the original function

    def set(self, owner: object, name: str, value: object) -> None:
        original = getattr(owner, name, _ABSENT)
        if original is _ABSENT:
            self.callback(delattr, owner, name)
        else:
            self.callback(setattr, owner, name, original)
        if callable(original) and not isinstance(original, type):
            self._replacements[id(original)] = value
        setattr(owner, name, value)

    def update_copies(self, holder: object, seed: int) -> None:
        """Patch the references that a module or class captured at import time, and reseed its `Random`s.

        An example of such a reference is the default argument `clock=time.monotonic`.
        """
        for name, value in list(vars(holder).items()):
            if id(value) in self._replacements:
                self.set(holder, name, self._replacements[id(value)])
            elif isinstance(value, random.Random):
                value.seed(f"{seed}/{name}")
            elif isinstance(value, FunctionType):
                self._update_defaults(value)
            elif isinstance(value, log.Limited) or _is_class_of(value, holder):
                self.update_copies(value, seed)

    def _update_defaults(self, function: FunctionType) -> None:
        new = self._replacements
        positional, named = function.__defaults__ or (), function.__kwdefaults__ or {}
        if any(id(value) in new for value in (*positional, *named.values())):
            self.set(function, "__defaults__", tuple(new.get(id(value), value) for value in positional))
            self.set(
                function, "__kwdefaults__", {key: new.get(id(value), value) for key, value in named.items()}
            )


def _is_class_of(value: object, module: object) -> bool:
    return isinstance(value, type) and value.__module__ == getattr(module, "__name__", None)


@contextlib.contextmanager
def applied(machine: Machine) -> Iterator[None]:
    """Apply all patches, so that the code in the block runs on the simulated machine.

    Raises LibraryChanged if an installed library cannot be patched.
    """
    internals.check()
    with Patcher() as patcher:
        _control_garbage(patcher, machine)
        _patch_clocks(patcher, machine)
        _patch_chance(patcher, machine)
        _patch_cryptography(patcher)
        _patch_files(patcher, machine)
        _patch_sockets(patcher, machine)
        _patch_threads(patcher)
        _patch_start(patcher, machine)
        _patch_gates(patcher, machine)
        _patch_metrics(patcher, machine)
        for name, module in list(sys.modules.items()):
            if name.startswith(_DAEMON_PACKAGES) and module is not virtualtime:
                patcher.update_copies(module, machine.timeline.seed)
        _guard(patcher, machine)
        yield


class _VirtualDatetime(datetime):
    """A `datetime` whose `now` uses the simulated clock. The built-in `now` reads the real clock in C."""

    @classmethod
    def now(cls, tz: tzinfo | None = None) -> Self:
        return cls.fromtimestamp(time.time(), tz)


def _patch_clocks(patcher: Patcher, machine: Machine) -> None:
    def monotonic() -> float:
        return machine.current.clock.monotonic()

    for name in ("monotonic", "perf_counter", "thread_time"):
        patcher.set(time, name, monotonic)
    for name in ("monotonic_ns", "perf_counter_ns", "clock_gettime_ns"):
        patcher.set(time, name, lambda *_: int(monotonic() * 1e9))
    patcher.set(time, "time", lambda: machine.current.clock.now())
    patcher.set(time, "time_ns", lambda: int(machine.current.clock.now() * 1e9))
    patcher.set(time, "sleep", lambda seconds: machine.current.clock.advance(seconds))
    patcher.set(sys.modules["jwt.api_jwt"], "datetime", _VirtualDatetime)


def _patch_chance(patcher: Patcher, machine: Machine) -> None:
    seed_generator = random.Random.seed

    def urandom(size: int) -> bytes:
        return machine.current.entropy.randbytes(size)

    def seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
        seed_generator(generator, urandom(16) if a is None else a, version)

    patcher.set(os, "urandom", urandom)
    patcher.set(random, "_urandom", urandom)  # for `secrets`
    patcher.set(random.Random, "seed", seed)
    patcher.callback(random.setstate, random.getstate())
    random.seed(urandom(16))


def _patch_cryptography(patcher: Patcher) -> None:
    """Make keys and signatures deterministic, and skip certificate date checks.

    OpenSSL would otherwise use its own random numbers and the real date.
    """
    wrap_bio = ssl.SSLContext.wrap_bio

    def generate_private_key(curve: ec.EllipticCurve) -> ec.EllipticCurvePrivateKey:
        return ec.derive_private_key(1 + int.from_bytes(os.urandom(24)), curve)

    def wrap_without_dates(context: ssl.SSLContext, *arguments: Any, **options: Any) -> ssl.SSLObject:
        context.verify_flags |= _X509_V_FLAG_NO_CHECK_TIME
        return wrap_bio(context, *arguments, **options)

    patcher.set(ec, "generate_private_key", generate_private_key)
    patcher.set(ec.ECDSA, "deterministic_signing", True)  # RFC 6979
    patcher.set(ssl.SSLContext, "wrap_bio", wrap_without_dates)
    patcher.set(tlsutil, "client_context", _shared(tlsutil.client_context))
    patcher.set(tlsutil, "server_context", _shared(tlsutil.server_context))


def _shared(make_context: Callable[..., ssl.SSLContext]) -> Callable[..., ssl.SSLContext]:
    """Wrap an SSL context factory so that equal certificates and options share one context.

    Sessions can then be resumed, which avoids expensive handshakes.
    """
    cached = functools.lru_cache(maxsize=100)(make_context)

    def by_content(*sources: object, **options: object) -> ssl.SSLContext:
        contents = (Path(each).read_bytes() if isinstance(each, str | Path) else each for each in sources)
        return cached(*contents, **options)

    return by_content


def _patch_files(patcher: Patcher, machine: Machine) -> None:
    def living_process() -> Process:
        if not machine.current.alive:
            raise os_error(errno.ESRCH)
        return machine.current

    def by_process(name: str) -> Callable[..., object]:
        return lambda *arguments, **options: getattr(living_process().files, name)(*arguments, **options)

    for name in _FILE_CALLS:
        patcher.set(os, name, by_process(name))
    patcher.set(lmdb, "open", lambda path, **options: Database(living_process().files, path, **options))
    # Dropping a file from the real page cache would write it to the real disk.
    patcher.set(os, "posix_fadvise", lambda *_: None)


class _Poll:
    """A replacement for `select.poll` on simulated sockets.

    Clients poll an idle connection before reusing it, to see whether the server has closed it.
    """

    def __init__(self, sockets: dict[int, Socket]) -> None:
        self._sockets = sockets
        self._watched: dict[int, int] = {}

    def register(self, descriptor: int, events: int) -> None:
        self._watched[descriptor] = events

    def poll(self, timeout: float) -> list[tuple[int, int]]:
        return [watched for watched in self._watched.items() if self._has_happened(*watched)]

    def _has_happened(self, descriptor: int, events: int) -> bool:
        sock = self._sockets.get(descriptor)
        if sock is None or sock.at_eof or sock.error:
            return True
        return sock.has_data and bool(events & select.POLLIN)


def _patch_sockets(patcher: Patcher, machine: Machine) -> None:
    class NewSocket(socket.socket):
        """Creates simulated sockets. It is a class because libraries use `socket.socket` as a type."""

        def __new__(cls, family: int = socket.AF_INET, type: int = socket.SOCK_STREAM) -> Any:
            if family not in (socket.AF_INET, socket.AF_INET6) or type & 0xF != socket.SOCK_STREAM:
                raise NotSimulated("only TCP sockets are simulated")
            return machine.current.loop.new_socket()

    patcher.set(socket, "socket", NewSocket)
    patcher.set(socket, "gethostname", lambda: machine.current.host.name)
    patcher.set(select, "poll", lambda: _Poll(machine.current.loop.sockets))


def _patch_threads(patcher: Patcher) -> None:
    def submit(
        pool: ThreadPoolExecutor, function: Callable[..., object], *arguments: object
    ) -> Future[object]:
        future: Future[object] = Future()
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)
        return future

    patcher.set(ThreadPoolExecutor, "submit", submit)
    patcher.set(tasks, "threads", lambda count, name: ThreadPoolExecutor(count, name))


def _patch_start(patcher: Patcher, machine: Machine) -> None:
    """Patch process startup so that each daemon runs its real `main`.

    That includes flag validation and SIGTERM handling.
    """
    log_failure = tasks._log_failure

    def run(main: Callable[[], Awaitable[None]], *, shutdown_grace: float = tasks.SHUTDOWN_GRACE) -> NoReturn:
        raise Started(lambda: tasks._supervise(main, shutdown_grace))

    def note_failure(error: BaseException) -> None:
        if machine.current.failure is None and not isinstance(error, BaseExceptionGroup):
            machine.current.failure = error
        log_failure(error)

    def set_up_log(component: str, verbosity: int = 0, **_: object) -> None:
        machine.current.log_level = log.level_of(verbosity)
        if machine.current.log_level < logging.root.level:
            log.set_verbosity(verbosity)

    patcher.set(tasks, "run", run)
    patcher.set(tasks, "_log_failure", note_failure)
    patcher.set(log, "setup", set_up_log)
    patcher.set(os, "getpid", lambda: machine.current.pid)
    # Hide the environment, from which daemons would read proxies, flags and systemd's notification socket.
    kept = {name: value for name, value in os.environ.items() if name.startswith(("PYTHON", "TERM", "HOME"))}
    patcher.set(os, "environ", kept)


def _patch_gates(patcher: Patcher, machine: Machine) -> None:
    configure = features.configured
    defaults = features._enabled, features._minor

    @contextlib.contextmanager
    def configured(*flags: Any) -> Iterator[None]:
        with configure(*flags):
            machine.current.state[features] = features._enabled, features._minor
        yield

    patcher.set(features, "configured", configured)
    patcher.set(features, "enabled", lambda name: machine.current.state.get(features, defaults)[0][name])
    patcher.set(features, "emulated_minor", lambda: machine.current.state.get(features, defaults)[1])


def _patch_metrics(patcher: Patcher, machine: Machine) -> None:
    """Give each simulated process its own metric values, although metrics are declared once at import."""

    def store(key: object, value: object) -> None:
        machine.current.state[key] = value

    def gauge_samples(gauge: Any) -> tuple[Sample]:
        read = machine.current.state.get(gauge, gauge._value.get)
        return (Sample("", {}, float(read()), None, None),)

    def own_series(metric: object) -> Any:
        state = machine.current.state
        if metric not in state:
            state[metric] = vars(metric)["series"].copy()
        return state[metric]

    def declare_series(metric: object, empty: object) -> None:
        vars(metric)["series"] = empty

    def own_value(value: object) -> Any:
        return machine.current.state.get(value, 0.0)

    def set_value(value: object, number: float) -> None:
        vars(value).setdefault("_value", 0.0)  # keeps the metric usable after the simulation
        store(value, number)

    patcher.set(sys.modules["prometheus_client.values"].ValueClass, "_value", property(own_value, set_value))
    patcher.set(Gauge, "set_function", store)
    patcher.set(Gauge, "_child_samples", gauge_samples)
    for kind in (series.Counter, series.Histogram):
        patcher.set(kind, "series", property(own_series, declare_series))


def _control_garbage(patcher: Patcher, machine: Machine) -> None:
    """Disable automatic garbage collection, so that no finalizer runs in the middle of a daemon's turn.

    The machine runs the collector itself between turns.
    """
    gc.freeze()  # avoid scanning the imported modules in every collection
    patcher.callback(gc.unfreeze)
    if gc.isenabled():
        gc.disable()
        patcher.callback(gc.enable)
    for name in ("freeze", "enable", "set_threshold"):
        patcher.set(gc, name, lambda *_: None)
    patcher.set(linux, "release_free_memory", lambda: None)
    # FastAPI caches information about each handler, which would keep every dead API server in memory.
    modules = [module for name, module in sys.modules.items() if name.startswith("fastapi.dependencies.")]
    caches = [value for module in modules for value in vars(module).values()]
    machine.after_death += [cache.cache_clear for cache in caches if hasattr(cache, "cache_clear")]


_guarded: list[Machine] = []


def _refuse_escapes(event: str, arguments: tuple[object, ...]) -> None:
    if event in _FORBIDDEN and _guarded:
        _refuse(event)


def _refuse(what: str) -> NoReturn:
    raise NotSimulated(f"{_guarded[-1].current}: {what} is not possible in a simulation")


@functools.cache  # audit hooks cannot be removed, so add this one only once
def _add_audit_hook() -> None:
    sys.addaudithook(_refuse_escapes)


def _guard(patcher: Patcher, machine: Machine) -> None:
    _add_audit_hook()
    _guarded.append(machine)
    patcher.callback(_guarded.pop)
    # Some Python versions have no audit event for these two calls.
    patcher.set(threading.Thread, "start", lambda _: _refuse("a thread"))
    patcher.set(socket, "socketpair", lambda *_: _refuse("socket.socketpair"))
    handler = signal.signal(signal.SIGVTALRM, lambda _, frame: machine.check_progress(frame))
    patcher.callback(signal.signal, signal.SIGVTALRM, handler)
    signal.setitimer(signal.ITIMER_VIRTUAL, STUCK_AFTER, STUCK_AFTER)
    patcher.callback(signal.setitimer, signal.ITIMER_VIRTUAL, 0)


def observe(patcher: Patcher, logs: logging.Handler, on_request: Callable[[Request], None]) -> None:
    """Send every log record to `logs`, and call `on_request` whenever an API server finishes a request."""
    record = RequestMetrics.record

    def record_and_report(metrics: RequestMetrics, request: Request, *durations: float) -> None:
        record(metrics, request, *durations)
        on_request(request)

    patcher.set(RequestMetrics, "record", record_and_report)
    patcher.set(logging.root, "handlers", [logs])
    patcher.callback(logging.root.setLevel, logging.root.level)
    log.set_verbosity(0)


def fail_writes(patcher: Patcher, must_fail: Callable[[], bool]) -> None:
    """Make an API server's write fail as if etcd were unavailable whenever `must_fail` returns True."""
    swap = EtcdClient.swap

    def swap_or_fail(*arguments: Any, **options: Any) -> object:
        if must_fail():
            raise Unavailable("the fail-writes fault rejected this write")
        return swap(*arguments, **options)

    patcher.set(EtcdClient, "swap", swap_or_fail)


class _MountTable:
    """A stand-in for the file /proc/self/mountinfo that lists the given mount points."""

    def __init__(self, mount_points: Callable[[], Iterable[str]]) -> None:
        self._mount_points = mount_points

    def read_bytes(self) -> bytes:
        escapes = {ord(character): f"\\{ord(character):03o}" for character in " \t\n\\"}
        lines = [f"2 1 8:0 / {path.translate(escapes)} rw - ext4 disk rw\n" for path in self._mount_points()]
        return os.fsencode("".join(lines))


def connect_driver(
    patcher: Patcher, channel: Callable[[], object], mount_points: Callable[[], Iterable[str]]
) -> None:
    """Route every gRPC channel to the simulated CSI driver, and show only its mounts in the mount table."""
    patcher.set(grpcio, "_keep_running", lambda: None)
    patcher.set(grpc.aio, "insecure_channel", lambda *_, **__: channel())
    patcher.set(mountinfo, "MOUNTS", _MountTable(mount_points))


def limit_compaction(patcher: Patcher, limit: Callable[[], float]) -> None:
    """Prevent the API servers from compacting etcd beyond the revision that `limit` returns."""
    compact = EtcdStore.compact
    patcher.set(EtcdStore, "compact", lambda store, revision: compact(store, int(min(revision, limit()))))
