"""Gives each query of one address to the server block with the longest zone, and counts and logs it."""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from clusterdns import loadbalance, metrics, querylog, wire
from clusterdns.config import Block, zone_of
from clusterdns.plugins import Chain, Outcome, Reply, failure
from clusterdns.records import MAX_CNAMES
from componentbase import listening
from componentbase.log import Limited, one_line

_errors = Limited(logging.getLogger(__name__))

MAX_MEMO = 10_000  # lasting replies; any change of an object clears them
MAX_MEMO_QUERY = 512  # bytes
_TRANSFERS = frozenset({"AXFR", "IXFR"})
_NO_BLOCK = Block([])  # for a name outside of all zones


class Received(NamedTuple):
    """A message, and the address of its sender."""

    data: bytes
    tcp: bool
    client: tuple[Any, ...]
    at: float


class _Remembered(NamedTuple):
    """A lasting response, its metrics, and the addresses in it that are shuffled for each client."""

    response: bytes
    series: metrics.Series
    addresses: loadbalance.Places


class Resolver:
    """`chains` are by zone.

    `version` grows when records may have changed; until then, replies are remembered.
    """

    def __init__(self, chains: Mapping[str, Chain], server: str, version: Callable[[], int]) -> None:
        self._server = server
        self.use(chains, version)

    def use(self, chains: Mapping[str, Chain], version: Callable[[], int]) -> None:
        """Give further queries to other server blocks."""
        self._chains = chains
        self._with_hosts = [chain for chain in chains.values() if chain.block.hosts]
        self._version = version
        self._memo: dict[tuple[bytes, bool, bool], _Remembered] = {}
        self._memo_version = -1

    def handle(self, received: Received) -> bytes | Callable[[], Awaitable[bytes]] | None:
        """The response, or a function that fetches it, or None for no response."""
        self._forget_if_changed()
        if known := self._memo.get(_memo_key(received)):
            response, series, addresses = known
            if addresses:
                response = loadbalance.shuffled(response, addresses)
            series.observe(len(received.data), len(response), time.monotonic() - received.at)
            return received.data[:2] + response[2:]
        try:
            query = wire.parse(received.data, tcp=received.tcp)
        except wire.BadQuery as error:
            return error.reply
        zone = zone_of(query.name.lower(), self._chains)
        block = self._chains[zone].block if zone else _NO_BLOCK
        try:
            outcome = self._resolve(received, 0, query)
        except Exception as error:
            outcome = _after_error(query, error)
        if isinstance(outcome, Reply):
            return self._finish(received, query, zone, block, outcome)

        async def fetch() -> bytes:
            try:
                reply = await outcome()
            except Exception as error:
                reply = _after_error(query, error)
            return self._finish(received, query, zone, block, reply)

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

    def _finish(self, received: Received, query: wire.Query, zone: str, block: Block, reply: Reply) -> bytes:
        seconds = time.monotonic() - received.at
        request = metrics.Request(
            self._server, zone or "dropped", query.tcp, _is_ipv6(received), query.type, query.wants_dnssec
        )
        series = metrics.series(request, wire.rcode_of(reply.data), reply.plugin)
        series.observe(len(received.data), len(reply.data), seconds)
        addresses = loadbalance.places_of_addresses(reply.data) if "loadbalance" in block.plugins else []
        is_logged = _log(block, received, query, reply, seconds)
        # A logged reply is not remembered, since the next query needs its line too.
        if reply.lasting and not is_logged and len(received.data) <= MAX_MEMO_QUERY:
            if len(self._memo) >= MAX_MEMO:
                self._memo.clear()  # or names that are asked only once would keep all others out
            self._memo[_memo_key(received)] = _Remembered(reply.data, series, addresses)
        return loadbalance.shuffled(reply.data, addresses) if addresses else reply.data


def _log(block: Block, received: Received, query: wire.Query, reply: Reply, seconds: float) -> bool:
    """Print a line if the first rule of the plugin `log` for this name asks for it. True if it does."""
    for names, rule in block.log:
        if not zone_of(query.name.lower(), names):
            continue
        if not rule.takes(reply.data):
            return False
        client = listening.host_and_port(received.client)
        print(one_line(querylog.line(rule.format, query, reply.data, client, seconds)), flush=True)
        return True
    return False


def _is_ipv6(received: Received) -> bool:
    """A socket of IPv6 writes an address of IPv4 with dots too."""
    return "." not in received.client[0]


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
