"""Merges the writes that etcd members apply into one sequence of changes, each linked to its API request.

The first member to apply a revision reports it, so a fault cannot delay or hide a change as it could on a
watch. A request is traced from the client to the API server by a number in a header, and from there to etcd's
store by the key, revision and value of its compare-and-swap. Tracing does not depend on the response.
"""

from __future__ import annotations

import contextvars
import itertools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, NamedTuple

import orjson

from apimachinery import objects as o
from apimachinery.objects import Object
from apiserver.request.message import Request
from apiserver.storage.transform import Transformer
from componentbase.virtualtime import EPOCH
from etcdlite.client import prefix_end
from etcdlite.mvcc.store import Changes, Store
from etcdlite.pb.kv_pb2 import KeyValue
from hardway.simulation.changes import Change, Writer
from hardway.simulation.machine.processes import Machine, Process
from kubeclient.http1 import message

PREFIX = b"/registry/"
SECRETS = PREFIX + b"secrets/"
HEADER = "simulated-request"
REMEMBERED = 3000  # requests, swaps and revisions

_serving: contextvars.ContextVar[tuple[Request, Writer] | None] = contextvars.ContextVar(
    "serving", default=None
)


class Restored(NamedTuple):
    """The event reported at the first write to etcd after a restore.

    `Commits.objects` then holds the restored state.
    """

    revision: int


class Diverged(NamedTuple):
    """The event reported when two etcd members apply different changes at the same revision."""

    host: str
    revision: int


class Finished(NamedTuple):
    """A finished request with its status and end time. `taps.WritePath` describes the status values."""

    request: Writer
    status: int
    at: float


@dataclass
class Traffic:
    """The pending and finished requests of one process.

    The judges consume the finished requests and keep `current_at` up to date.
    """

    current_at: float
    pending: list[Writer] = field(default_factory=list)
    finished: deque[Finished] = field(default_factory=lambda: deque(maxlen=REMEMBERED))


def _remember(table: dict[Any, Any], key: object, value: object) -> None:
    table[key] = value
    if len(table) > REMEMBERED:
        del table[next(iter(table))]


class Commits:
    """Traces each API write to its commit in etcd, and keeps a copy of all stored objects.

    It implements `taps.WritePath`. `secrets` is the transformer that decrypts Secrets.
    """

    def __init__(
        self, machine: Machine, secrets: Transformer, report: Callable[[Change | Restored | Diverged], None]
    ) -> None:
        self.revision = 0
        self.objects: dict[bytes, Object] = {}
        """All API objects at `revision`, by etcd key. Callers must not modify them."""
        self._machine = machine
        self._secrets = secrets
        self._report = report
        self._is_restored = False
        self._numbers = itertools.count()
        self._requests: dict[str, Writer] = {}
        self._swaps: dict[tuple[bytes, int, int], Writer] = {}
        self._hashes: dict[int, int] = {}

    @property
    def now(self) -> float:
        """Return the simulation's actual time, ignoring any clock skew of the current process."""
        return EPOCH + self._machine.timeline.now

    def note_restore(self) -> None:
        """Record that etcd is being restored from a snapshot. Call this while all members are down."""
        self._is_restored = True
        self._hashes.clear()

    def traffic_of(self, process: Process) -> Traffic:
        if Traffic not in process.state:
            process.state[Traffic] = Traffic(self.now)
        traffic: Traffic = process.state[Traffic]
        return traffic

    def _new_writer(self) -> Writer:
        process = self._machine.current
        has_caches = process is not self._machine.user
        current_at = self.traffic_of(process).current_at if has_caches else self.now
        return Writer(str(process), process.pid, sent_at=self.now, current_at=current_at)

    def note_failed_call(self, handle: str) -> None:
        """Record a failed CSI driver call, which delays the current process like a failed API request."""
        call = Writer(path=f"disk {handle}", sent_at=self.now, has_failed=True)
        finished = Finished(call, HTTPStatus.SERVICE_UNAVAILABLE, self.now)
        self.traffic_of(self._machine.current).finished.append(finished)

    # -- tracing a request -----------------------------------------------------------------------------------

    def on_send(self, request: message.Request) -> Callable[[int], None]:
        writer = self._new_writer()
        writer.method = request.method
        writer.path = request.path
        writer.body = request.body or b""
        if request.method != "GET":
            number = str(next(self._numbers))
            request.headers = [*request.headers, (HEADER.encode(), number.encode())]
            _remember(self._requests, number, writer)
        traffic = self.traffic_of(self._machine.current)
        traffic.pending.append(writer)

        def note_end(status: int) -> None:
            writer.has_failed = not HTTPStatus.OK <= status < HTTPStatus.BAD_REQUEST
            traffic.pending.remove(writer)
            traffic.finished.append(Finished(writer, status, self.now))

        return note_end

    def on_receive(self, request: Request) -> None:
        if request.method == "GET":
            _serving.set(None)
            return
        # A client that does not use kubeclient does not send the tracing header.
        writer = self._requests.get(request.headers.get(HEADER, ""))
        writer = writer or Writer(method=request.method, path=request.info.path)
        writer.current_at = min(writer.current_at, self.traffic_of(self._machine.current).current_at)
        writer.server = str(self._machine.current)
        _serving.set((request, writer))

    def on_swap(self, key: bytes, expected: int, value: bytes | None) -> None:
        if serving := _serving.get():
            request, writer = serving
            writer.user = request.user.name
            writer.body = request.content
        else:
            writer = self._new_writer()
        _remember(self._swaps, (key, expected, hash(value or b"")), writer)

    def on_apply(self, store: Store, changes: Changes) -> None:
        process = self._machine.current
        if not process.alive or process is self._machine.user:
            return
        if self._is_restored:
            self._list(store, changes.revision - 1)
        content = hash(tuple(change.encoded for change in changes.changes))
        if changes.revision > self.revision:
            _remember(self._hashes, changes.revision, content)
            self.revision = changes.revision
            for change in changes.changes:
                self._commit(KeyValue.FromString(change.encoded))
        elif self._hashes.get(changes.revision, content) != content:
            self._report(Diverged(process.host.name, changes.revision))

    # -- the objects -----------------------------------------------------------------------------------------

    def _list(self, store: Store, revision: int) -> None:
        view = store.view().at(revision)
        keys = view.scan(PREFIX, prefix_end(PREFIX))
        pairs = [KeyValue.FromString(view.value(found)) for found in keys if found]
        self.objects = {pair.key: obj for pair in pairs if (obj := self._decode(pair))}
        self.revision = revision
        self._is_restored = False
        self._report(Restored(revision))

    def _commit(self, pair: KeyValue) -> None:
        old, new = self.objects.pop(pair.key, None), self._decode(pair)
        if new is not None:
            self.objects[pair.key] = new
        if old or new:
            expected = o.revision_of(old) if old else 0
            writer = self._swaps.get((pair.key, expected, hash(pair.value))) or Writer()
            self._report(Change(self.now, pair.mod_revision, old, new, writer))

    def _decode(self, pair: KeyValue) -> Object | None:
        """Decode the API object in an etcd key-value pair.

        Returns None for deletions, for keys that other programs wrote, and for the API servers' internal
        records.
        """
        value = pair.value
        if value and pair.key.startswith(SECRETS):
            value = self._secrets.from_storage(pair.key.decode(), value)
        if not pair.key.startswith(PREFIX) or not value.startswith(b"{"):
            return None
        obj: Object = orjson.loads(value)
        if not o.uid(obj):
            return None
        obj["metadata"]["resourceVersion"] = str(pair.mod_revision)
        return obj
