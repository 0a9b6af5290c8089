"""The storage interface.

Values are encoded objects *without* `metadata.resourceVersion`, as Kubernetes stores them. The revision of
the key's last write is returned with the value and becomes the resourceVersion.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

PREFIX = "/registry/"


class StorageError(Exception):
    """The base of storage errors. The registry maps each one to an API status."""


class KeyExists(StorageError):
    """The error of create() for a key that already exists."""


class RevisionMismatch(StorageError):
    """The error for a compare-and-swap on a key that has changed since it was read.
    `current` is its state now.
    """

    def __init__(self, current: Stored | None) -> None:
        super().__init__("revision mismatch")
        self.current = current


class Compacted(StorageError):
    """The error for a requested revision that has been compacted."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision {revision} has been compacted")
        self.revision = revision


class FutureRevision(StorageError):
    """The error for a requested revision that does not exist yet."""


class Unavailable(StorageError):
    """The error if no member responded in time. Nothing was changed."""


class TimedOut(Unavailable):
    """The error if etcd was silent. It may only be slow, so a read is worth another attempt."""


class Refused(StorageError):
    """The error for a request that etcd has refused, as when it is over its quota. The text is etcd's."""


class WriteOutcomeUnknown(StorageError):
    """The error for a write without a response. It may have taken effect, and it still can."""


class Undecodable(StorageError):
    """The error for a value that cannot be decrypted with the configured keys."""


@dataclass(slots=True)
class Stored:
    """The state of one key. `revision` is etcd's revision of its last write."""

    key: str
    value: bytes
    revision: int
    fault: str = ""  # in a list: why the value cannot be decrypted; `value` is then empty


@dataclass(frozen=True, slots=True)
class Page:
    """A part of a range, read at `revision`.
    `count` is the number of keys from the start of this page to the end of the range.
    """

    items: Sequence[Stored]
    revision: int
    count: int
    cluster_id: int = 0

    @property
    def more(self) -> bool:
        return self.count > len(self.items)

    def readable(self) -> Sequence[Stored]:
        """The items. Raises Undecodable if one of them cannot be decrypted."""
        for item in self.items:
            if item.fault:
                raise Undecodable(item.fault)
        return self.items


@dataclass(slots=True)
class Change:
    """One event in etcd's history. `value` is None for a deletion."""

    key: str
    value: bytes | None
    revision: int
    fault: str = ""  # why the value cannot be decrypted; `value` is then empty


@dataclass(slots=True)
class Batch:
    """All changes up to `revision` since the previous batch."""

    revision: int
    changes: Sequence[Change] = field(default_factory=tuple)


class Store(Protocol):
    """A storage backend with linearizable reads, compare-and-swap writes and an ordered history.

    All methods raise Unavailable and Refused. Reads at a revision raise Compacted and
    FutureRevision. Writes raise WriteOutcomeUnknown.
    """

    async def current_revision(self) -> int:
        """A revision at least as new as any write acknowledged before this call."""

    async def lack_of_space(self) -> str:
        """The reason why etcd has no space for writes; "" if it has, or if it does not respond."""

    async def get(self, key: str) -> tuple[Stored | None, int]:
        """The key (None if it does not exist) and the revision of the read."""

    async def value_if_current(self, key: str, revision: int) -> bytes | None:
        """The value, if the key is still at `revision` and has the encryption that a new value would get.
        Only then may an update that changes nothing leave out its swap.
        """
        ...

    async def list(self, prefix: str, *, start: str = "", limit: int = 0, revision: int = 0) -> Page:
        """The keys below `prefix` in order, beginning with `start`."""

    def stream(
        self, prefix: str, *, start: str, revision: int, size: int
    ) -> AsyncGenerator[Sequence[Stored]]:
        """The same keys from one request, in groups of 1 to `size`. An etcd before 3.7 raises Refused."""

    async def create(self, key: str, value: bytes, *, ttl: int = 0) -> Stored:
        """Write a new key. Raises KeyExists. `ttl` is in seconds; 0 means no expiry."""

    async def update(self, key: str, value: bytes, expected: int, *, ttl: int = 0) -> Stored:
        """Replace a key that is still at revision `expected`. Raises RevisionMismatch."""

    async def delete(self, key: str, expected: int) -> int:
        """Delete a key that is still at revision `expected`. Returns the revision of the deletion."""

    def watch(self, start: int) -> AsyncGenerator[Batch]:
        """All changes from revision `start` on, in order, without end. Raises Compacted.

        Each connection to a member begins with a batch without changes.
        """
