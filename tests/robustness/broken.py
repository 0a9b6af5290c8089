"""Members with one deliberate bug each. The checker must find all of them. etcdlite itself has none of this
code.

    python -m tests.robustness.broken NAME <etcdlite's flags>
"""

from __future__ import annotations

import random
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from etcdlite import app
from etcdlite.lease.lessor import Lease, Lessor
from etcdlite.mvcc.store import Changes, Write
from etcdlite.mvcc.watch import Event, Watcher, WatchHub
from etcdlite.server import statemachine
from etcdlite.server.requests import Requests
from etcdlite.wal.disk import PosixDisk, PosixFile

EVERY = 40  # events between two lies
LATE_SECONDS = 0.1
LONGEST_SYNC_SECONDS = 0.1


def stale_reads() -> None:
    """Serve linearizable reads at once, from the state that this member has applied.

    Such a read is wrong only on a member that lags, so each sync of the disk takes a random time.
    """
    sync = PosixFile.sync

    async def confirm(self: Requests) -> None:
        return

    def slow_sync(self: PosixFile) -> None:
        time.sleep(random.uniform(0, LONGEST_SYNC_SECONDS))
        sync(self)

    PosixFile.sync = slow_sync  # type: ignore[method-assign]
    Requests.confirm = confirm  # type: ignore[method-assign]


class HeldFile(PosixFile):
    """A file on a disk that keeps only synced data. Until a sync, the data is in this process."""

    __slots__ = ("_held", "_lock")

    def __init__(self, fd: int) -> None:
        super().__init__(fd)
        self._held = bytearray()
        self._lock = threading.Lock()

    def write(self, data: bytes | bytearray) -> None:
        with self._lock:
            self._held += data

    def sync(self) -> None:
        self.flush()
        super().sync()

    def flush(self) -> None:
        """Write the data to the real disk."""
        with self._lock:
            if self._held:
                super().write(self._held)
                self._held.clear()

    def close(self) -> None:
        self.flush()
        super().close()


class LateFile(HeldFile):
    """A file that reports a sync at once and does it later."""

    __slots__ = ("_end",)

    def __init__(self, fd: int) -> None:
        super().__init__(fd)
        self._end = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while not self._end.wait(LATE_SECONDS):
            self.flush()

    def sync(self) -> None:
        time.sleep(0)

    def close(self) -> None:
        self._end.set()
        super().close()


def _on_files(kind: type[HeldFile]) -> None:
    create, append = PosixDisk.create, PosixDisk.append_to

    def take(file: PosixFile) -> PosixFile:
        return kind(file._fd)

    PosixDisk.create = lambda self, path: take(create(self, path))  # type: ignore[method-assign]
    PosixDisk.append_to = lambda self, path: take(append(self, path))  # type: ignore[method-assign]


def volatile() -> None:
    """Not a bug: etcdlite is correct, and the disk loses data that was not synced.

    The checker must accept it.
    """
    _on_files(HeldFile)


def early_ack() -> None:
    """Entries count as durable before they are on the disk. A power failure loses them.

    The database is kept behind the log, since a member whose database is ahead of its log would notice it.
    """
    statemachine.FLUSH_INTERVAL = 3600.0  # type: ignore[misc]
    _on_files(LateFile)


def _deliver(times: Callable[[int], int]) -> None:
    deliver, count = WatchHub._deliver, 0

    def lie(self: WatchHub, watcher: Watcher, revision: int, events: list[Event]) -> None:
        nonlocal count
        count += 1
        for _ in range(times(count)):
            deliver(self, watcher, revision, events)

    WatchHub._deliver = lie  # type: ignore[method-assign]


def duplicate_event() -> None:
    """Send some events twice."""
    _deliver(lambda count: 2 if count % EVERY == 0 else 1)


def skipped_event() -> None:
    """Leave out some events."""
    _deliver(lambda count: 0 if count % EVERY == 0 else 1)


def split_txn() -> None:
    """Give each change of a transaction its own revision."""
    put, delete = Write.put, Write.delete

    def end_revision(self: Write) -> None:
        if self.changes:
            self._store.finish(Changes(self.main, tuple(self.changes)))
            self.main += 1
            self.changes = []

    def split_put(self: Write, key: bytes, value: bytes, lease: int) -> None:
        end_revision(self)
        put(self, key, value, lease)

    def split_delete(self: Write, found: Any) -> None:
        end_revision(self)
        delete(self, found)

    Write.put, Write.delete = split_put, split_delete  # type: ignore[method-assign]


def deaf_lease() -> None:
    """Acknowledge renewals of leases, but ignore them."""

    def renew(self: Lessor, id: int, now: float, index: int) -> Lease:
        return self.get(id)

    Lessor.renew = renew  # type: ignore[method-assign]


HONEST = {"volatile": volatile}
BROKEN = {
    "stale-reads": stale_reads,
    "early-ack": early_ack,
    "duplicate-event": duplicate_event,
    "skipped-event": skipped_event,
    "split-txn": split_txn,
    "deaf-lease": deaf_lease,
}
STORES = HONEST | BROKEN


def main() -> int:
    """Run a member with the named bug."""
    STORES[sys.argv[1]]()
    return app.main(sys.argv[2:])


if __name__ == "__main__":
    sys.exit(main())
