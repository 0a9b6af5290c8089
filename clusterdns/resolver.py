"""Gives each query of one address to the server block with the longest zone, and counts and logs it."""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from clusterdns import metrics, querylog, wire
from clusterdns.config import zone_of
from clusterdns.plugins import Chain, Outcome, Reply, failure
from clusterdns.records import MAX_CNAMES
from componentbase.log import Limited, one_line

_errors = Limited(logging.getLogger(__name__))

MAX_MEMO = 10_000  # lasting replies; any change of an object clears them
MAX_MEMO_QUERY = 512  # bytes
_TRANSFERS = frozenset({"AXFR", "IXFR"})


class Received(NamedTuple):
    """A message, and the address of its sender."""

    data: bytes
    tcp: bool
    client: tuple[Any, ...]
    at: float


class Resolver:
    """`chains` are by zone.

    `version` grows when records may have changed; until then, replies are remembered.
    """

    def __init__(self, chains: Mapping[str, Chain], server: str, version: Callable[[], int]) -> None:
        self._chains = chains
        self._with_hosts = [chain for chain in chains.values() if chain.block.hosts]
        self._server = server
        self._version = version
        self._memo: dict[tuple[bytes, bool, bool], tuple[bytes, metrics.Series]] = {}
        self._memo_version = -1

    def handle(self, received: Received) -> bytes | Callable[[], Awaitable[bytes]] | None:
        """The response, or a function that fetches it, or None for no response."""
        self._forget_if_changed()
        if known := self._memo.get(_memo_key(received)):
            response, series = known
            series.observe(len(received.data), len(response), time.monotonic() - received.at)
            return received.data[:2] + response[2:]
        try:
            query = wire.parse(received.data, tcp=received.tcp)
        except wire.BadQuery as error:
            return error.reply
        zone = zone_of(query.name.lower(), self._chains)
        try:
            outcome = self._resolve(received, 0, query)
        except Exception as error:
            outcome = _after_error(query, error)
        if isinstance(outcome, Reply):
            return self._finish(received, query, zone, outcome)

        async def fetch() -> bytes:
            try:
                reply = await outcome()
            except Exception as error:
                reply = _after_error(query, error)
            return self._finish(received, query, zone, reply)

        return fetch

    def _forget_if_changed(self) -> None:
        version = self._version()
        for chain in self._with_hosts:
            version += chain.version
        if version != self._memo_version:
            self._memo.clear()
            self._memo_version = version

    def _resolve(self, received: Received, aliases: int, query: wire.Query) -> Outcome:
        """`aliases` is the number of CNAMEs that have led to this query."""
        chain = self._chains.get(zone_of(query.name.lower(), self._chains))
        if chain is None or query.type in _TRANSFERS or aliases > MAX_CNAMES:
            return failure(query, "REFUSED")
        if any(forwarder.noticed(query.name, received.client) for forwarder in chain.forwarders):
            return failure(query, "REFUSED")
        return chain.resolve(query, partial(self._resolve, received, aliases + 1))

    def _finish(self, received: Received, query: wire.Query, zone: str, reply: Reply) -> bytes:
        seconds = time.monotonic() - received.at
        request = metrics.Request(
            self._server, zone or "dropped", query.tcp, _is_ipv6(received), query.type, query.wants_dnssec
        )
        series = metrics.series(request, wire.rcode_of(reply.data), reply.plugin)
        series.observe(len(received.data), len(reply.data), seconds)
        for names, rule in self._chains[zone].block.log if zone else ():
            if zone_of(query.name.lower(), names):
                if rule.takes(reply.data):
                    print(
                        one_line(querylog.line(rule.format, query, reply.data, received.client[:2], seconds)),
                        flush=True,
                    )
                    return reply.data  # it is not remembered, since the next one needs its line too
                break
        if reply.lasting and len(self._memo) < MAX_MEMO and len(received.data) <= MAX_MEMO_QUERY:
            self._memo[_memo_key(received)] = reply.data, series
        return reply.data


def _is_ipv6(received: Received) -> bool:
    return len(received.client) > 2


def _memo_key(received: Received) -> tuple[bytes, bool, bool]:
    """All that decides a reply and its metrics. The first two bytes are the query's id."""
    return received.data[2:], received.tcp, _is_ipv6(received)


def _after_error(query: wire.Query, error: Exception) -> Reply:
    """One query must not end the server."""
    if isinstance(error, wire.BadQuery):
        _errors.warning(f"{query.name} {query.type}: a name or a response is invalid: {error.__cause__}")
    else:
        metrics.panics.inc()
        _errors.warning(f"Recovered from panic in server: {error!r}")
    return failure(query, "SERVFAIL")
