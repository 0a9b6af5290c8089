"""The plugins of one server block. Their order is that of CoreDNS, whatever the Corefile's order is:

    rewrite -> cache -> template -> hosts -> kubernetes -> file -> loop -> forward

Each responds, or leaves the query to the next. Most queries need no waiting, and a task would cost more than
they do. So a plugin returns a reply, or a function that fetches one.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from clusterdns import cache, config, metrics, rewrite, template, wire
from clusterdns.config import zone_of
from clusterdns.forward import Forwarder, NoUpstream, TooManyQueries, upstreams_of
from clusterdns.hosts import HostsTable
from clusterdns.records import Records, Result, Status, View
from clusterdns.zone import Zone
from clusterdns.zonefile import ZoneError
from componentbase.log import Limited

log = logging.getLogger(__name__)
_errors = Limited(log)

MAX_HOSTS_FILE = 4 * 2**20  # characters


class Reply(NamedTuple):
    """A response, and the plugin that gave it.

    A `lasting` one holds until an object or a hosts file changes.
    """

    data: bytes
    plugin: str = ""
    lasting: bool = False


Outcome = Reply | Callable[[], Awaitable[Reply]]
Lookup = Callable[[wire.Query], Outcome]
"""Resolves a query of our own with all server blocks."""


def failure(query: wire.Query, rcode: str, plugin: str = "") -> Reply:
    return Reply(wire.pack(wire.failure(query, rcode)), plugin)


def then(outcome: Outcome, change: Callable[[Reply], Reply]) -> Outcome:
    """Change a reply now, or when it is there."""
    if isinstance(outcome, Reply):
        return change(outcome)

    async def changed() -> Reply:
        return change(await outcome())

    return changed


class Chain:
    """One server block at work. `version` grows when its hosts file changes.

    Making it reads resolv.conf, and raises OSError for a wrong zone file.
    """

    def __init__(self, block: config.Block, view: View | None, ready: Callable[[], bool]) -> None:
        self.block = block
        self.version = 0
        self.forwarders = [Forwarder(upstreams_of(options.to), options) for options in block.forward]
        self.caches = {
            kind: cache.Cache(limits.capacity, limits.max_ttl) for kind, limits in block.cache.items()
        }
        self._ready = ready
        self._serial = int(time.time())
        server = metrics.server_label(block.bind[0], block.addresses[0][1])
        self._labels = server, ",".join(block.cache_zones), ""
        self._records: dict[str, Records] = {}
        if view is not None and (options := block.kubernetes):
            self._records = {
                zone: Records(
                    view,
                    zone,
                    ttl=options.ttl,
                    pods=options.pods,
                    endpoint_pod_names=options.endpoint_pod_names,
                )
                for zone in options.domains
            }
        self._zones = {origin: _zone_in(file, origin) for origin, file in block.files.items()}
        self._hosts: HostsTable | None = None
        self._hosts_text: str | None = None
        self.read_hosts()

    def resolve(self, query: wire.Query, lookup: Lookup) -> Outcome:
        """Raises BadQuery if a rewrite gives no valid name, or if a response cannot be parsed."""
        rewritten = rewrite.rewrite(query.name.lower(), query.type, self.block.rewrite)
        if rewritten is None:
            return self._after_rewrite(query, lookup)
        name, kind, answers = rewritten

        def change_back(reply: Reply) -> Reply:
            names = partial(rewrite.apply_all, answers.names)
            values = partial(rewrite.apply_all, answers.values)
            return reply._replace(data=wire.with_names(query, reply.data, names, values))

        return then(self._after_rewrite(wire.renamed(query, name, kind), lookup), change_back)

    def _after_rewrite(self, query: wire.Query, lookup: Lookup) -> Outcome:
        name = query.name.lower()
        outcome = (
            self._from_templates(query, lookup)
            or self._from_hosts(query, name)
            or self._from_cluster(query, name, lookup)
            or self._from_zones(query, name, lookup)
            or self._from_upstream(query, name)
        )
        return then(outcome, partial(self._with_capped_ttls, name))

    # -- template and file -----------------------------------------------------------------------------------

    def _from_templates(self, query: wire.Query, lookup: Lookup) -> Outcome | None:
        try:
            response = template.respond(self.block.templates, query)
        except ValueError as error:
            return self._error(query, "SERVFAIL", f"plugin/template: {error}")
        return None if response is None else _completed(query, response, lookup, "template")

    def _from_zones(self, query: wire.Query, name: str, lookup: Lookup) -> Outcome | None:
        if not (origin := zone_of(name, self._zones)):
            return None
        response = self._zones[origin].resolve(name, query.type)
        if response.rcode == "NXDOMAIN" and zone_of(name, self.block.files[origin].fallthrough):
            return None
        return _completed(query, response, lookup, "file")

    # -- hosts -----------------------------------------------------------------------------------------------

    def _from_hosts(self, query: wire.Query, name: str) -> Reply | None:
        options = self.block.hosts
        if options is None or self._hosts is None:
            return None
        if result := self._hosts.resolve(name, query.type):
            return Reply(wire.pack(wire.respond(query, result), query.limit), "hosts", lasting=True)
        if query.type == "PTR" or not zone_of(name, options.zones) or zone_of(name, options.fallthrough):
            return None
        # A hosts file has no SOA for an NXDOMAIN. Without `fallthrough`, this also hits the cluster's names.
        return failure(query, "SERVFAIL")

    def read_hosts(self) -> None:
        """It blocks. If the file cannot be read, its last entries stay."""
        if self.block.hosts is None:
            return
        try:
            with Path(self.block.hosts.file).open(encoding="utf-8-sig", errors="replace") as file:
                text = file.read(MAX_HOSTS_FILE + 1)
            if len(text) > MAX_HOSTS_FILE:
                raise OSError(f"{file.name} has more than {MAX_HOSTS_FILE} characters")
        except OSError as error:
            if self._hosts_text != "":
                _errors.warning(f"plugin/hosts: {error}")
            text = self._hosts_text or ""
        if text != self._hosts_text:
            self._hosts = HostsTable(self.block.hosts, text)
            self._hosts_text = text
            self.version += 1

    async def follow_hosts(self, interval: float) -> None:
        while True:
            await asyncio.sleep(max(interval, 0.1))
            await asyncio.to_thread(self.read_hosts)

    # -- kubernetes ------------------------------------------------------------------------------------------

    def _from_cluster(self, query: wire.Query, name: str, lookup: Lookup) -> Outcome | None:
        options = self.block.kubernetes
        if options is None or not (zone := zone_of(name, options.zones)):
            return None
        if zone in self._records:
            result = self._records[zone].resolve(query.name, query.type, serial=self._serial)
        else:
            result = self._records[options.domains[0]].reverse(query.name, query.type, zone, self._serial)
        if result.status is Status.NO_SUCH_NAME and zone_of(name, options.fallthrough):
            return None
        if not self._ready():  # "no such name" could be wrong, and clients would cache it
            return failure(query, "SERVFAIL")
        if query.type in ("A", "AAAA") and result.answers and result.answers[0].type == "CNAME":
            target = wire.renamed(query, str(result.answers[0].data))
            return then(lookup(target), partial(_with_target, query, result))
        return Reply(wire.pack(wire.respond(query, result), query.limit), "kubernetes", lasting=True)

    # -- cache and forward -----------------------------------------------------------------------------------

    def _from_upstream(self, query: wire.Query, name: str) -> Outcome:
        for forwarder in self.forwarders:
            if zone_of(name, [forwarder.options.zone]) and not zone_of(name, forwarder.options.excepted):
                if not forwarder.available:
                    return failure(query, "REFUSED")
                return self._from_cache(query, name) or partial(self._forward, forwarder, query, name)
        return self._error(query, "SERVFAIL", "no next plugin found")

    async def _forward(self, forwarder: Forwarder, query: wire.Query, name: str) -> Reply:
        try:
            response = await forwarder.exchange(query.data, tcp=query.tcp)
        except NoUpstream as error:
            return self._error(
                query, "REFUSED" if isinstance(error, TooManyQueries) else "SERVFAIL", str(error)
            )
        if kind := self._cached_kind(name, response):
            self.caches[kind].put(
                query.data, cache.capped(response, self.block.cache[kind].max_ttl), time.monotonic()
            )
            metrics.cache_entries.labels(*self._labels, kind).set(len(self.caches[kind]))
        return Reply(wire.fitting(query, response), "forward")

    def _error(self, query: wire.Query, rcode: str, cause: str) -> Reply:
        reply = failure(query, rcode)
        if "errors" in self.block.plugins:
            _errors.warning(f"plugin/errors: {reply.data[3] & 0x0F} {query.name} {query.type}: {cause}")
        return reply

    def _from_cache(self, query: wire.Query, name: str) -> Reply | None:
        if not zone_of(name, self.block.cache_zones):
            return None
        metrics.cache_requests.labels(*self._labels).inc()
        for kind, responses in self.caches.items():
            if cached := responses.get(query.data, time.monotonic()):
                metrics.cache_hits.labels(*self._labels, kind).inc()
                return Reply(wire.fitting(query, cached), "cache")
        metrics.cache_misses.labels(*self._labels).inc()
        return None

    def _cached_kind(self, name: str, response: bytes) -> str:
        """`success` or `denial`, or "" if the cache leaves this response alone."""
        kind = wire.class_of(response)
        if kind not in self.caches or zone_of(name, self.block.cache[kind].disabled):
            return ""
        return kind if zone_of(name, self.block.cache_zones) else ""

    def _with_capped_ttls(self, name: str, reply: Reply) -> Reply:
        """Our own records need no cache. But as in CoreDNS, clients keep them no longer than it would."""
        if reply.plugin != "cache" and (kind := self._cached_kind(name, reply.data)):
            return reply._replace(data=cache.capped(reply.data, self.block.cache[kind].max_ttl))
        return reply


def _zone_in(file: config.ZoneFile, origin: str) -> Zone:
    try:
        return Zone(origin, file.text)
    except ZoneError as error:
        raise OSError(f"{file.path}:{error.line} - Error during parsing: plugin/file: {error}") from None


def _completed(query: wire.Query, response: wire.Response, lookup: Lookup, plugin: str) -> Outcome:
    """Make the reply of `template` or `file`, with the records that its CNAME leads to."""
    if not response.target:
        return Reply(wire.pack(wire.message_of(query, response), query.limit), plugin, lasting=True)

    def with_target(of_target: Reply) -> Reply:
        rcode = wire.rcode_of(of_target.data)
        fails_too = plugin == "file" and rcode in ("NXDOMAIN", "SERVFAIL")  # a template has its own rcode
        whole = response._replace(rcode=rcode) if fails_too else response
        return Reply(wire.pack(wire.message_of(query, whole, of_target.data), query.limit), plugin)

    return then(lookup(wire.renamed(query, response.target)), with_target)


def _with_target(query: wire.Query, alias: Result, of_target: Reply) -> Reply:
    """The CNAME of an ExternalName with the records of its target.

    If nobody resolves that, it stands alone.
    """
    if wire.rcode_of(of_target.data) == "REFUSED":
        message = wire.respond(query, alias)
    else:
        message = wire.completed(query, alias, of_target.data)
    return Reply(wire.pack(message, query.limit), "kubernetes", of_target.lasting)
