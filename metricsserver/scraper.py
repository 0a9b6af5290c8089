"""Periodically scrapes CPU and memory usage from every kubelet."""

from __future__ import annotations

import asyncio
import logging
import random
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

import httpx

from apimachinery import objects as o
from apimachinery.ipfamilies import host_port
from componentbase import metrics, wellknown
from componentbase.clock import Clock
from componentbase.failures import Contained
from componentbase.tasks import deadline
from metricsserver.decode import Scrape, parse
from metricsserver.storage import Storage

log = logging.getLogger(__name__)

# Usage needs two rounds, so the second one does not wait for the full resolution.
FIRST_BACKOFF = 5.0
MAX_BYTES = 16 << 20  # of one response; a container takes about 500

Fetch = Callable[[str, str], Awaitable[str]]  # address, path -> body; raises ScrapeFailed

_scraped = metrics.counter("metrics_server_kubelet_request_total", "Requests sent to kubelets.", ["success"])


class ScrapeFailed(Exception):
    """Raised when a kubelet's metrics cannot be fetched. The message gives the reason."""


class Kubelets:
    """An HTTPS client for kubelets. When running in a pod, `token` returns the service account token."""

    def __init__(
        self, context: ssl.SSLContext, timeout: float, token: Callable[[], str] | None = None
    ) -> None:
        self._token = token
        self._timeout = timeout
        limits = httpx.Limits(max_keepalive_connections=64, keepalive_expiry=120.0)
        self._client = httpx.AsyncClient(verify=context, timeout=timeout, limits=limits, trust_env=False)

    async def fetch(self, address: str, path: str) -> str:
        """GET `path` from the kubelet at `host:port` and return the body. Raises ScrapeFailed."""
        try:
            headers = {"Authorization": f"Bearer {self._token()}"} if self._token else {}
            async with (
                deadline(self._timeout, address),  # httpx's own timeout restarts with every byte
                self._client.stream("GET", f"https://{address}{path}", headers=headers) as response,
            ):
                body = bytearray()
                async for chunk in response.aiter_bytes():
                    body += chunk
                    if len(body) > MAX_BYTES:
                        raise ScrapeFailed(f"{address}{path} has more than {MAX_BYTES} bytes")
        except (httpx.HTTPError, httpx.InvalidURL, UnicodeError, OSError) as error:
            raise ScrapeFailed(str(error) or type(error).__name__) from error
        text = body.decode(errors="replace")
        if response.status_code != 200:
            raise ScrapeFailed(f"{address}{path} returned {response.status_code}: {text[:200].strip()}")
        return text

    async def close(self) -> None:
        await self._client.aclose()


def address_of(node: Mapping[str, Any], preferred: Sequence[str], port: int | None) -> str | None:
    """Return the `host:port` of a node's kubelet, or None if the node has no address of a preferred type.

    If `port` is None, the port in the node's status is used.
    """
    status = node.get("status") or {}
    by_type = {each["type"]: each["address"] for each in reversed(status.get("addresses") or [])}
    host = next((by_type[kind] for kind in preferred if kind in by_type), None)
    if host is None:
        return None
    endpoint = (status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    number = port if port is not None else int(endpoint.get("Port") or wellknown.KUBELET_PORT)
    return host_port(host, number)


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
        """Scrape all kubelets at regular intervals until cancelled."""
        while True:
            started = self._clock.monotonic()
            await self.round()
            pause = self._store.resolution if self._store.ready else FIRST_BACKOFF
            await self._clock.sleep(max(1.0, pause - (self._clock.monotonic() - started)))

    async def round(self) -> None:
        """Scrape all kubelets once and store the results. Requests are jittered so that they
        are spread out.
        """
        nodes = self._nodes()
        responses = await asyncio.gather(*(self._scrape_node(node) for node in nodes))
        found = {
            o.name(node): scrape for node, scrape in zip(nodes, responses, strict=True) if scrape is not None
        }
        self._store.put(found)
        self.last_round = self._clock.monotonic()
        log.debug("scraped", extra={"nodes": len(found), "of": len(nodes)})

    async def _scrape_node(self, node: Mapping[str, Any]) -> Scrape | None:
        with Contained(log, "failed to scrape node", node=o.name(node)):
            address = self._locate(node)
            if address is None:
                raise ScrapeFailed("the node has no usable address")
            await self._clock.sleep(self._jitter() * min(4.0, len(self._nodes()) / 50))
            scrape = parse(await self._fetch(address, "/metrics/resource"))
            _scraped.labels("true").inc()
            return scrape
        _scraped.labels("false").inc()
        return None
