"""Scrapes every kubelet once per round."""

from __future__ import annotations

import asyncio
import logging
import random
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

import httpx

from apimachinery import objects as o
from componentbase import metrics, wellknown
from componentbase.clock import Clock
from metricsserver.decode import BadExposition, Scrape, parse
from metricsserver.storage import Storage

log = logging.getLogger(__name__)

# Usage needs two rounds, so the second one does not wait for the full resolution.
FIRST_BACKOFF = 5.0

Fetch = Callable[[str, str], Awaitable[str]]  # address, path -> body; raises ScrapeFailed

_scraped = metrics.counter("metrics_server_kubelet_request_total", "Requests sent to kubelets.", ["success"])


class ScrapeFailed(Exception):
    """A kubelet did not respond; the message gives the reason."""


class Kubelets:
    """An HTTPS client for kubelets. In a pod, `token` gives that of its service account."""

    def __init__(
        self, context: ssl.SSLContext, timeout: float, token: Callable[[], str] | None = None
    ) -> None:
        self._token = token
        limits = httpx.Limits(max_keepalive_connections=64, keepalive_expiry=120.0)
        self._client = httpx.AsyncClient(verify=context, timeout=timeout, limits=limits, trust_env=False)

    async def fetch(self, address: str, path: str) -> str:
        """A page of the kubelet at `host:port`. Raises ScrapeFailed."""
        try:
            headers = {"Authorization": f"Bearer {self._token()}"} if self._token else {}
            response = await self._client.get(f"https://{address}{path}", headers=headers)
        except (httpx.HTTPError, OSError) as error:
            raise ScrapeFailed(str(error) or type(error).__name__) from error
        if response.status_code != 200:
            raise ScrapeFailed(
                f"{address}{path} returned {response.status_code}: {response.text[:200].strip()}"
            )
        return response.text

    async def close(self) -> None:
        await self._client.aclose()


def address_of(node: Mapping[str, Any], preferred: Sequence[str], port: int | None) -> str | None:
    """The `host:port` of the node's kubelet; None when it has no address of a preferred type. Pure.

    With `port` None the port in the node's status is used.
    """
    status = node.get("status") or {}
    by_type = {each["type"]: each["address"] for each in reversed(status.get("addresses") or [])}
    host = next((by_type[kind] for kind in preferred if kind in by_type), None)
    if host is None:
        return None
    endpoint = (status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    number = port if port is not None else int(endpoint.get("Port") or wellknown.KUBELET_PORT)
    return f"[{host}]:{number}" if ":" in host else f"{host}:{number}"


class Scraper:
    """Scrapes all kubelets every `resolution` seconds.

    Nodes whose kubelet fails have no metrics in that round.
    """

    def __init__(
        self,
        nodes: Callable[[], Sequence[Mapping[str, Any]]],
        locate: Callable[[Mapping[str, Any]], str | None],
        fetch: Fetch,
        store: Storage,
        clock: Clock,
        *,
        jitter: Callable[[], float] = random.random,
    ) -> None:
        self._nodes, self._locate, self._fetch, self._store = nodes, locate, fetch, store
        self._clock, self._jitter = clock, jitter
        self.last_round = 0.0  # monotonic; 0 before the first

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            started = self._clock.monotonic()
            await self.round()
            pause = self._store.resolution if self._store.ready else FIRST_BACKOFF
            await self._clock.sleep(max(1.0, pause - (self._clock.monotonic() - started)))

    async def round(self) -> None:
        """Scrape all kubelets, a little spread out so that they do not all respond at once."""
        nodes = self._nodes()
        responses = await asyncio.gather(*(self._scrape_node(node) for node in nodes))
        found = {
            o.name(node): scrape for node, scrape in zip(nodes, responses, strict=True) if scrape is not None
        }
        self._store.put(found)
        self.last_round = self._clock.monotonic()
        log.debug("scraped", extra={"nodes": len(found), "of": len(nodes)})

    async def _scrape_node(self, node: Mapping[str, Any]) -> Scrape | None:
        address = self._locate(node)
        if address is None:
            log.warning("node has no usable address", extra={"node": o.name(node)})
            return None
        await self._clock.sleep(self._jitter() * min(4.0, len(self._nodes()) / 50))
        try:
            scrape = parse(await self._fetch(address, "/metrics/resource"))
        except (ScrapeFailed, BadExposition) as error:
            _scraped.labels("false").inc()
            log.warning("failed to scrape node: %s", error, extra={"node": o.name(node)})
            return None
        _scraped.labels("true").inc()
        return scrape
