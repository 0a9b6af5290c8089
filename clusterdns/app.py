"""The cluster's DNS server: flags and wiring.

apiserver --list+watch--> informers --> Records --> UDP and TCP :53
                                        everything else --> upstream servers
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
from collections.abc import Callable, Coroutine, Iterator, Sequence
from pathlib import Path
from typing import Any

from clusterdns import cache, config, forward
from clusterdns import metrics as dns_metrics
from clusterdns.plugins import Chain
from clusterdns.records import DEFAULT_TTL
from clusterdns.resolver import Resolver
from clusterdns.server import serve
from clusterdns.view import InformerView
from componentbase import flags, log, metrics, tasks, version, wellknown
from componentbase.health import respond
from componentbase.http import server as http
from kubeclient.informer import InformerFactory
from kubeclient.rest import RestClient

logger = logging.getLogger(__name__)


def declare_flags() -> flags.Flags:
    declared = flags.Flags(
        "clusterdns", "Resolves the names of services and pods.", version=version.GIT_VERSION
    )
    declared.string("domain", wellknown.CLUSTER_DOMAIN, "The cluster's domain.")
    declared.string("listen", "0.0.0.0:53", "Address for DNS over UDP and TCP.")
    declared.string("kubeconfig", "", "kubeconfig of the apiserver (default: the pod's service account).")
    declared.strings(
        "forward", [], "Upstream servers (address or address:port) instead of those in resolv-conf."
    )
    declared.string("resolv-conf", "/etc/resolv.conf", "File with the upstream servers.")
    declared.integer(
        "max-concurrent", forward.MAX_IN_FLIGHT, "Limit of queries at upstream servers; 0 for the default."
    )
    declared.integer("cache-ttl", cache.MAX_TTL, "Longest time to cache an upstream's response, in seconds.")
    declared.integer("ttl", DEFAULT_TTL, "TTL of cluster names, in seconds.")
    declared.string("health-listen", "0.0.0.0:8080", "Address of /health; empty for none.")
    declared.string("ready-listen", "0.0.0.0:8181", "Address of /ready; empty for none.")
    declared.string("metrics-listen", "0.0.0.0:9153", "Address of /metrics; empty for none.")
    declared.duration("lameduck", 5.0, "Time to serve queries after SIGTERM, while /ready fails.")
    declared.integer("v", 0, "Log verbosity.", short="v")
    return declared


def main(argv: Sequence[str]) -> int:
    """Run the server; returns the exit status."""
    values = declare_flags().parse(argv)
    log.setup("clusterdns", values.v)
    return tasks.run(lambda: run(values))


def block_of(values: flags.Values) -> config.Block:
    """The server block that the flags stand for. It is like that of kubeadm. Raises ValueError."""
    host, port = split_address(values.listen, "--listen")
    domain = config.absolute(values.domain)
    upstreams = tuple(values.forward) or (str(Path(values.resolv_conf).absolute()),)
    return config.Block(
        addresses=[(domain, port), (".", port)],
        bind=(host,),
        plugins=["errors", "cache", "kubernetes", "loop", "forward"],
        cache_zones=(".",) if values.cache_ttl > 0 else (),
        cache={kind: config.Caching(values.cache_ttl, disabled=(domain,)) for kind in ("success", "denial")},
        kubernetes=config.Kubernetes((domain, *config.REVERSE), config.REVERSE, "insecure", values.ttl),
        on_loop="stop forwarding",
        forward=[config.Forward(to=upstreams, max_concurrent=max(0, values.max_concurrent))],
    )


async def run(values: flags.Values, blocks: Sequence[config.Block] = ()) -> None:
    """Run the daemon until cancelled. `blocks` replace the one of the flags."""
    blocks = blocks or [block_of(values)]
    logger.info("starting", extra={"domain": values.domain})
    pod_modes = [block.kubernetes.pods for block in blocks if block.kubernetes]
    if not pod_modes:
        await _Daemon(values, None, None).run(blocks)
        return
    async with RestClient.connect(values.kubeconfig, user_agent="clusterdns") as client:
        factory = InformerFactory(client)
        await _Daemon(values, factory, InformerView(factory, pods="verified" in pod_modes)).run(blocks)


class _Daemon:
    """The tasks of the server. Without the plugin `kubernetes` it has no informers."""

    def __init__(
        self, values: flags.Values, factory: InformerFactory | None, view: InformerView | None
    ) -> None:
        self._values = values
        self._factory = factory
        self._view = view
        self._stopping = False
        self._listening: list[asyncio.Future[int]] = []

    def _synced(self) -> bool:
        return self._view is None or self._view.ready()

    async def run(self, blocks: Sequence[config.Block]) -> None:
        chains = [await asyncio.to_thread(Chain, block, self._view, self._synced) for block in blocks]
        async with asyncio.TaskGroup() as group:
            work = (*self._pages(), *self._listeners(chains), *self._background(chains))
            owned = [group.create_task(coroutine) for coroutine in work]
            try:
                await asyncio.wait(self._listening)
                for chain in chains:
                    group.create_task(_look_for_loop(chain), name="loop")
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                # After a signal, queries are served for a while, because clients do not know yet.
                # After a failure, the group has cancelled the tasks, and this returns at once.
                self._stopping = True
                await asyncio.wait(owned, timeout=self._values.lameduck, return_when=asyncio.FIRST_COMPLETED)
                raise

    def _pages(self) -> Iterator[Coroutine[Any, Any, None]]:
        pages = {
            self._values.health_listen: Page("/health", lambda: not self._stopping),
            self._values.ready_listen: ReadyPage(
                self._factory, lambda: self._synced() and not self._stopping
            ),
            self._values.metrics_listen: MetricsPage(),
        }
        for address, page in pages.items():
            if address:
                host, port = split_address(address, "listener")
                yield http.serve(page, host=host, port=port)

    def _listeners(self, chains: Sequence[Chain]) -> Iterator[Coroutine[Any, Any, None]]:
        """One for each address, which all server blocks with that address share."""
        by_address: dict[tuple[str, int], dict[str, Chain]] = {}
        for chain in chains:
            for host, (zone, port) in itertools.product(chain.block.bind, chain.block.addresses):
                by_address.setdefault((host, port), {})[zone] = chain
        dns_metrics.build_info.labels(version.GIT_VERSION, "", "").set(1)
        dns_metrics.plugin_enabled.clear()
        for (host, port), by_zone in by_address.items():
            server = dns_metrics.server_label(host, port)
            for zone, chain in by_zone.items():
                logger.info("serving", extra={"zone": zone, "server": server})
                for plugin in chain.block.plugins:
                    dns_metrics.plugin_enabled.labels(server, zone, "", plugin).set(1)
            resolver = Resolver(by_zone, server, self._view.version if self._view else lambda: 0)
            self._listening.append(asyncio.get_running_loop().create_future())
            yield serve(resolver, host, port, on_listening=self._listening[-1].set_result)

    def _background(self, chains: Sequence[Chain]) -> Iterator[Coroutine[Any, Any, None]]:
        if self._factory:
            yield self._factory.run()
        for chain in chains:
            yield from (forwarder.check_health() for forwarder in chain.forwarders)
            if chain.block.hosts and chain.block.hosts.reload:
                yield chain.follow_hosts(chain.block.hosts.reload)


async def _look_for_loop(chain: Chain) -> None:
    """Raises Exit, with the message of CoreDNS, if the block asks for that."""
    zone, port = chain.block.addresses[0]
    for forwarder in chain.forwarders if chain.block.on_loop else ():
        if not config.zone_of(zone, [forwarder.options.zone]):
            continue
        loop = await forwarder.probe_loop(zone)
        if loop and chain.block.on_loop == "exit":
            raise tasks.Exit(
                f'[FATAL] plugin/loop: Loop ({loop.sender} -> :{port}) detected for zone "{zone}", '
                f'see https://coredns.io/plugins/loop#troubleshooting. Query: "HINFO {loop.name}"'
            )


def split_address(text: str, what: str) -> tuple[str, int]:
    """Split `host:port` or `:port`. Raises ValueError, which names the flag."""
    host, colon, port = text.rpartition(":")
    if not colon or not port.isdigit():
        raise ValueError(f"{what}: {text!r} is not host:port")
    return host.strip("[]") or "0.0.0.0", int(port)


class Page:
    """One path that returns OK or 503."""

    def __init__(self, path: str, good: Any) -> None:
        self._path = path
        self._good = good

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] != self._path:
            await respond(send, 404, b"404 page not found\n")
        elif self._good():
            await respond(send, 200, b"OK")
        else:
            await respond(send, 503, b"kubernetes")


class ReadyPage(Page):
    """`/ready`. It waits for the first lists, because a probe that fails returns a period later."""

    SYNC_TIMEOUT = 4.5  # seconds; less than the timeout of the add-on's probe

    def __init__(self, factory: InformerFactory | None, good: Callable[[], bool]) -> None:
        super().__init__("/ready", good)
        self._factory = factory

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if self._factory and not self._factory.synced:
            with contextlib.suppress(TimeoutError):
                await self._factory.wait_synced(self.SYNC_TIMEOUT)
        await super().__call__(scope, receive, send)


class MetricsPage(Page):
    """`/metrics`."""

    def __init__(self) -> None:
        super().__init__("/metrics", lambda: True)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] == "/metrics":
            await respond(send, 200, metrics.render(), metrics.CONTENT_TYPE)
        else:
            await super().__call__(scope, receive, send)
