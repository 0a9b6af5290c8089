"""etcd clients that keep a copy of all API keys through a watch, and compare each member with that copy."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import Callable, Mapping
from typing import Protocol

from etcdlite.client import EtcdClient, EtcdError, prefix_end
from etcdlite.pb.kv_pb2 import Event, KeyValue
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.chaos.checks.etcd.violation import Violation
from hardway.simulation.commits import PREFIX

LEASED_KEY = PREFIX + b"judges"
LEASE_SECONDS = 5
SILENCE = 3.0  # seconds until the watch tries the next member; the leaders renew their leases every 2 s
RETRY = 0.2  # seconds
READ_INTERVAL = 4.0  # seconds


class Listener(Protocol):
    def report(self, *violations: Violation) -> None: ...
    def count(self, rule: str, case: Case = JUDGED) -> None: ...


class EtcdClients:
    """Checks etcd's watches, reads and leases. `members` maps each host to a client for its etcd member."""

    def __init__(self, members: Mapping[str, EtcdClient], listener: Listener) -> None:
        self._members = members
        self._listener = listener
        self._stored: dict[bytes, KeyValue] = {}
        self._revision = 0  # 0 until the keys have been listed

    async def follow(self) -> None:
        """List and watch all API keys until cancelled, switching to the next member after a failure."""
        for host, member in itertools.cycle(self._members.items()):
            with contextlib.suppress(EtcdError, TimeoutError):
                if not self._revision:
                    await self._list(member)
                await self._watch(host, member)
            await asyncio.sleep(RETRY)

    async def _list(self, member: EtcdClient) -> None:
        response = await member.range(PREFIX, prefix_end(PREFIX))
        self._stored = {stored.key: stored for stored in response.kvs}
        self._revision = response.header.revision

    async def _watch(self, host: str, member: EtcdClient) -> None:
        watch = member.watch(PREFIX, prefix_end(PREFIX), start_revision=self._revision + 1, prev_kv=False)
        async with watch:
            while self._revision:
                async with asyncio.timeout(SILENCE):
                    batch = await anext(watch)
                if batch.compacted:
                    self._revision = 0
                elif batch.events:
                    for event in batch.events:
                        self._apply(host, event)
                    self._revision = batch.events[-1].kv.mod_revision

    def _apply(self, host: str, event: Event) -> None:
        self._listener.count("etcd watches")
        key, revision = event.kv.key, event.kv.mod_revision
        old = self._stored.pop(key, None)
        if event.type == Event.DELETE:
            follows = old is not None
        else:
            follows = event.kv.version == (old.version + 1 if old else 1)
            self._stored[key] = event.kv
        if not follows or revision <= self._revision:
            what = f"{host} sent a change of {key.decode()} at {revision} that skips or repeats a change"
            self._report("etcd watches", what, host)

    async def compare_members(self) -> None:
        """Check that every etcd member holds the keys that the watch has delivered.

        Raises EtcdError if a member does not respond.
        """
        for host, member in self._members.items():
            expected, revision = dict(self._stored), self._revision
            response = await member.range(PREFIX, prefix_end(PREFIX), revision=revision)
            found = {stored.key: stored for stored in response.kvs}
            different = [key for key in found.keys() | expected.keys() if found.get(key) != expected.get(key)]
            if revision:
                self._listener.count("etcd members")
            if different and revision:
                what = f"{host} differs from the watch in {min(different).decode()} at revision {revision}"
                self._report("etcd members", what, host)

    async def keep_reading(self, host: str, is_calm: Callable[[], bool]) -> None:
        """Keep checking that a member's linearizable reads include every revision that the watch delivered.

        A member lags most just after it comes back, so a failed read is retried quickly.
        """
        while True:
            floor = self._revision
            try:
                if not is_calm():
                    response = await self._members[host].range(LEASED_KEY, timeout=SILENCE)
                    self._listener.count("etcd reads")
                    if response.header.revision < floor:
                        what = (
                            f"{host} served revision {response.header.revision}, which is older than {floor}"
                        )
                        self._report("etcd reads", what, host)
            except EtcdError:
                await asyncio.sleep(RETRY)
            else:
                await asyncio.sleep(READ_INTERVAL)

    async def let_leases_expire(self, is_calm: Callable[[], bool]) -> None:
        """Repeatedly put a key with a lease, and check that it is deleted on expiry and not earlier."""
        for member in itertools.cycle(self._members.values()):
            await asyncio.sleep(LEASE_SECONDS)
            with contextlib.suppress(EtcdError):
                expiry = time.monotonic() + LEASE_SECONDS
                lease = await member.lease_grant(LEASE_SECONDS)
                response = await member.put(LEASED_KEY, b"", lease=lease.ID)
                while self._revision < response.header.revision or LEASED_KEY in self._stored:
                    await asyncio.sleep(1.0)
                    # Each new leader resets every lease to its full TTL.
                    if is_calm() and time.monotonic() > expiry + LEASE_SECONDS:
                        self._report("etcd leases", "a key still exists after its lease has expired")
                self._listener.count("etcd leases")
                if time.monotonic() < expiry:
                    self._report("etcd leases", "a key was deleted before its lease expired")

    def _report(self, rule: str, what: str, host: str = "") -> None:
        self._listener.report(Violation(rule, what, daemon=f"{host}/etcdlite" if host else "etcdlite"))
