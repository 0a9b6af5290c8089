"""The hash of a member's data, and its comparison with the other members.

Members apply the same log. So the changes between the compacted revision and any later revision are the same
bytes on all of them. A member that differs has a bug or a bad disk, and its responses do not show it.

With `--corrupt-check-time` the leader compares regularly, and raises the alarm CORRUPT for members that
differ. With `--initial-corrupt-check` a member compares when it starts, and does not serve if it differs (as
in etcd's server/etcdserver/corrupt.go).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Awaitable, Iterator, Mapping
from dataclasses import dataclass
from typing import Protocol

import google_crc32c

from etcdlite.consensus.errors import ConfigurationError
from etcdlite.mvcc.errors import Compacted, DatabaseDamaged, DatabaseReplaced, FutureRevision, StoreError
from etcdlite.mvcc.revision import from_key, main_of
from etcdlite.pb import internal_pb2, raft_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server.requests import Requests
from etcdlite.server.statemachine import EtcdStateMachine
from etcdlite.steps import Budget

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class DataHash:
    """Hash of all changes after `compacted` up to `revision`."""

    digest: int
    compacted: int
    revision: int


class Peers(Protocol):
    """The part of consensus that the comparison needs."""

    def peer_hashes(self, revision: int) -> Awaitable[Mapping[int, raft_pb2.Hash]]:
        """Hashes of the other members, by member id. Members that do not respond are left out."""


async def hash_data(state_machine: EtcdStateMachine, revision: int) -> DataHash:
    """Hash the database up to `revision` (0: its newest). Raises Compacted, FutureRevision, DatabaseDamaged.

    The hash is taken of one consistent state of the file in which no compaction is unfinished. So it depends
    only on the two revisions.
    """
    if revision > state_machine.store.revision:
        raise FutureRevision
    while True:
        await state_machine.wait_compacted()  # also flushes; new changes may arrive before the next line
        with contextlib.suppress(DatabaseReplaced), state_machine.backend.reading() as (meta, changes):
            if revision and revision < meta.compacted:
                raise Compacted
            if meta.compacted_physically == meta.compacted:
                last = revision or meta.revision
                return DataHash(await _digest(changes, last), meta.compacted, last)


async def _digest(changes: Iterator[tuple[bytes, bytes]], last: int) -> int:
    digest = 0
    budget = Budget()
    for key, encoded in changes:
        if main_of(from_key(key)) > last:
            break
        digest = google_crc32c.extend(google_crc32c.extend(digest, key), encoded)
        if budget.spend(len(encoded)):
            await asyncio.sleep(0)
    return digest


def odd_ones(digests: Mapping[int, int], me: int) -> list[int]:
    """Members that differ from the majority, or from `me` if there is no majority."""
    counted = Counter(digests.values())
    right, votes = counted.most_common(1)[0]
    if 2 * votes <= len(digests):
        right = digests[me]
    return sorted(member for member, digest in digests.items() if digest != right)


class CorruptionCheck:
    """Comparison of this member's data with the others'."""

    def __init__(self, state_machine: EtcdStateMachine, requests: Requests, peers: Peers) -> None:
        self._state_machine, self._requests, self._peers = state_machine, requests, peers

    async def local_hash(self, revision: int) -> raft_pb2.Hash:
        """The hash of this member's data, for a peer that compares. Raises the errors of `hash_data`."""
        try:
            found = await hash_data(self._state_machine, revision)
        except DatabaseDamaged:
            await self._raise_alarm(self._me)
            raise
        return raft_pb2.Hash(digest=found.digest, compacted=found.compacted, revision=found.revision)

    @property
    def _me(self) -> int:
        return self._requests.consensus.status().member_id

    async def _compare(self) -> list[int]:
        """The members whose data differ from the rest. Raises DatabaseDamaged."""
        mine = await hash_data(self._state_machine, 0)
        others = await self._peers.peer_hashes(mine.revision)
        digests = {self._me: mine.digest} | {
            member: theirs.digest
            for member, theirs in others.items()
            if (theirs.compacted, theirs.revision) == (mine.compacted, mine.revision)
        }
        log.debug("%d members compared data up to revision %d", len(digests), mine.revision)
        return odd_ones(digests, self._me)

    async def initial(self) -> None:
        """Refuse to serve if this member's data differ. Raises ConfigurationError, DatabaseDamaged."""
        odd = await self._compare()
        if odd:
            names = ", ".join(f"{member:x}" for member in odd)
            raise ConfigurationError(
                f"checkInitialHashKV failed: found data inconsistency with peers ({names} differ)"
            )

    async def run(self, interval: float) -> None:
        """Compare every `interval` seconds while this member leads, until cancelled."""
        while True:
            await asyncio.sleep(interval)
            if self._requests.consensus.status().is_leader:
                await self.check()

    async def check(self) -> None:
        """Compare once. Raises the alarm for members that differ, and for a damaged file here."""
        try:
            await self._requests.confirm()
            odd = await self._compare()
        except DatabaseDamaged as reason:
            log.error("the database is damaged: %s", reason)
            odd = [self._me]
        except StoreError as reason:
            log.info("no comparison of data: %s", reason.text)
            return
        for member in odd:
            await self._raise_alarm(member)

    async def _raise_alarm(self, member: int) -> None:
        if (member, rpc.CORRUPT) in self._state_machine.alarms:
            return
        log.error("member %x holds other data than the rest: raising the CORRUPT alarm", member)
        alarm = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member, alarm=rpc.CORRUPT)
        try:
            await self._requests.submit(internal_pb2.InternalRaftRequest(alarm=alarm), internal=True)
        except StoreError as reason:
            log.warning("alarm not raised yet: %s", reason.text)
