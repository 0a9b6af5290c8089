"""The tasks of the server: informers, listeners and pages.

New settings replace only the tasks that they change. So a reload closes no port that it still needs, and
lists no objects again.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import Any, NamedTuple

from clusterdns import config, metrics
from clusterdns.pages import MetricsPage, Page, ReadyPage
from clusterdns.plugins import Chain
from clusterdns.resolver import Resolver
from clusterdns.server import serve
from clusterdns.status import CorefileStatus
from clusterdns.view import InformerView
from componentbase import flags, listening, tasks, version
from componentbase.http import server as http
from kubeclient.informer import InformerFactory
from kubeclient.rest import NotInCluster, RestClient

logger = logging.getLogger(__name__)

RELOAD_TIMEOUT = 30.0
"""Seconds that a reload waits for the first lists, if it needs other informers."""

Address = tuple[str, int]
Report = Callable[[Any], None]
"""A task calls it with its port or its view, once it has started."""


class _Cluster(NamedTuple):
    """What the plugin `kubernetes` needs of the API server."""

    kubeconfig: str
    with_pods: bool


@contextlib.asynccontextmanager
async def running(corefile: CorefileStatus | None = None) -> AsyncIterator[Daemon]:
    """A daemon that serves nothing until it is configured. Errors are raised as a group."""
    metrics.build_info.labels(version.GIT_VERSION, "", "").set(1)
    async with asyncio.TaskGroup() as group:
        daemon = Daemon(group, corefile)
        try:
            yield daemon
        except asyncio.CancelledError:
            await daemon.be_lame_duck()
            raise


class Daemon:
    """Owns the tasks, each under a key that says what it serves."""

    def __init__(self, group: asyncio.TaskGroup, corefile: CorefileStatus | None) -> None:
        self._corefile = corefile
        self._group = group
        self._tasks: dict[object, asyncio.Task[None]] = {}
        self._views: dict[_Cluster, InformerView] = {}
        self._view: InformerView | None = None
        self._resolvers: dict[Address, Resolver] = {}
        self._lameduck = 0.0
        self._stopping = False

    async def configure(self, values: flags.Values, blocks: Sequence[config.Block]) -> None:
        """Serve these settings.

        Raises OSError or ValueError if a file, an address or the API server cannot be used. They may then be
        applied in part, until the next call.
        """
        cluster = _cluster_of(values, blocks)
        view = await self._view_of(cluster) if cluster else None
        is_synced = view.ready if view else lambda: True
        chains = [await asyncio.to_thread(Chain, block, view, is_synced) for block in blocks]
        by_address = _by_address(chains)
        pages = self._pages(values)
        self._view = view
        self._lameduck = values.lameduck
        # Old listeners go first, since a wildcard and another address cannot have the same port.
        await self._stop_all_but({cluster, *by_address, *pages})
        for key, page in pages.items():
            host, port = split_address(key[1])
            await self._start(key, partial(http.serve, page, host=host, port=port))
        metrics.plugin_enabled.clear()
        for address, by_zone in by_address.items():
            await self._listen(address, by_zone)
        for chain in chains:
            self._tasks[chain] = self._group.create_task(_maintain(chain), name="server block")

    async def be_lame_duck(self) -> None:
        """After a signal, queries are served for a while, because clients do not know yet.

        After a failure, the group has cancelled the tasks, and this returns at once.
        """
        self._stopping = True
        if owned := list(self._tasks.values()):
            await asyncio.wait(owned, timeout=self._lameduck, return_when=asyncio.FIRST_COMPLETED)

    async def _view_of(self, cluster: _Cluster) -> InformerView:
        if cluster not in self._tasks:
            self._views[cluster] = await self._start(cluster, partial(_watch, cluster))
        view = self._views[cluster]
        if self._resolvers and view is not self._view:  # the old settings serve until the new ones can
            await view.wait_ready(RELOAD_TIMEOUT)
        return view

    def _pages(self, values: flags.Values) -> dict[tuple[str, str], Page]:
        """By their plugin and address."""
        pages = {
            ("health", values.health_listen): Page("/health", lambda: not self._stopping),
            ("ready", values.ready_listen): ReadyPage(self._wait_synced, self._is_ready, self._corefile),
            ("prometheus", values.metrics_listen): MetricsPage(),
        }
        return {(plugin, address): page for (plugin, address), page in pages.items() if address}

    def _is_ready(self) -> bool:
        is_synced = self._view is None or self._view.ready()
        return is_synced and not self._stopping

    async def _wait_synced(self, seconds: float) -> None:
        if self._view is not None:
            await self._view.wait_ready(seconds)

    async def _listen(self, address: Address, by_zone: dict[str, Chain]) -> None:
        server = metrics.server_label(*address)
        for zone, chain in by_zone.items():
            logger.info("serving", extra={"zone": zone, "server": server})
            for plugin in chain.block.plugins:
                metrics.plugin_enabled.labels(server, zone, "", plugin).set(1)
        version_of_records = self._view.version if self._view else lambda: 0
        if address in self._tasks:
            self._resolvers[address].use(by_zone, version_of_records)
            return
        resolver = Resolver(by_zone, server, version_of_records)
        await self._start(address, partial(serve, resolver, *address))
        self._resolvers[address] = resolver

    async def _start(self, key: object, work: Callable[..., Awaitable[None]]) -> Any:
        """Start a task unless it runs, and return what it reports. Raises the error that prevents it."""
        if key in self._tasks:
            return None
        started: asyncio.Future[Any] = asyncio.get_running_loop().create_future()

        def report(result: Any) -> None:
            if not started.cancelled():
                started.set_result(result)

        async def run() -> None:
            try:
                await work(on_listening=report)
            except (OSError, ValueError) as error:
                if started.done():
                    raise
                del self._tasks[key]
                started.set_exception(error)

        self._tasks[key] = self._group.create_task(run(), name=str(key))
        return await started

    async def _stop_all_but(self, keys: Collection[object]) -> None:
        stopped = [self._tasks.pop(key) for key in list(self._tasks) if key not in keys]
        self._views = {key: view for key, view in self._views.items() if key in keys}
        self._resolvers = {key: resolver for key, resolver in self._resolvers.items() if key in keys}
        for task in stopped:
            task.cancel()
        if stopped:
            await asyncio.wait(stopped)


def _cluster_of(values: flags.Values, blocks: Sequence[config.Block]) -> _Cluster | None:
    """None without the plugin `kubernetes`."""
    pod_modes = [block.kubernetes.pods for block in blocks if block.kubernetes]
    return _Cluster(values.kubeconfig, "verified" in pod_modes) if pod_modes else None


async def _watch(cluster: _Cluster, on_listening: Report) -> None:
    try:
        client = RestClient.connect(cluster.kubeconfig, user_agent="clusterdns")
    except NotInCluster as error:
        raise OSError(f"plugin/kubernetes: there is no kubeconfig, and {error}") from None
    async with client:
        factory = InformerFactory(client)
        on_listening(InformerView(factory, pods=cluster.with_pods))
        await factory.run()


def _by_address(chains: Sequence[Chain]) -> dict[Address, dict[str, Chain]]:
    """For each address, the server blocks that share it, by zone. All wildcards are one address."""
    by_address: dict[Address, dict[str, Chain]] = {}
    for chain in chains:
        for host, (zone, port) in itertools.product(chain.block.bind, chain.block.addresses):
            address = "0.0.0.0" if host in listening.WILDCARDS else host, port
            by_address.setdefault(address, {})[zone] = chain
    return by_address


async def _maintain(chain: Chain) -> None:
    """The background work of one server block, until cancelled."""
    async with asyncio.TaskGroup() as group:
        group.create_task(_look_for_loop(chain), name="loop")
        for forwarder in chain.forwarders:
            group.create_task(forwarder.check_health(), name="health checks")
        if chain.block.hosts and chain.block.hosts.reload:
            group.create_task(chain.follow_hosts(chain.block.hosts.reload), name="hosts")
        await asyncio.Event().wait()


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


def split_address(text: str) -> tuple[str, int]:
    """Split `host:port` or `:port`. Raises ValueError."""
    host, colon, port = text.rpartition(":")
    if not colon or not port.isdecimal() or int(port) > 65535:
        raise ValueError(f"{text!r} is not host:port")
    return host.strip("[]") or "0.0.0.0", int(port)
