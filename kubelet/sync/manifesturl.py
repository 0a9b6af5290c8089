"""Static pods from a web server (`staticPodURL`): one Pod or a PodList. `manifests.py` runs them.

A failed request or an invalid manifest changes nothing, so pods outlive a fault of the server. An empty
response removes them all. Upstream: config/http.go.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from urllib.parse import urlsplit

from apimachinery.api import Pod
from componentbase import tlsutil
from componentbase.log import Lasting
from componentbase.tasks import deadline
from kubelet.pods.static import ManifestError, split_list, static_pod

log = logging.getLogger(__name__)

TIMEOUT = 10.0  # seconds
LONGEST = 10 << 20  # bytes


class ManifestUrl:
    """The pods that a URL gave last. `pods` is None until its first valid response."""

    def __init__(self, url: str, headers: Mapping[str, Sequence[str]], node: str) -> None:
        self._url, self._node = url, node
        self._headers = [(name, value) for name, values in headers.items() for value in values]
        self._content: bytes | None = None
        self._problems = Lasting(log)
        self.pods: list[Pod] | None = None

    async def once(self) -> None:
        """Read the URL. A problem is logged, not raised."""
        try:
            content = await self._fetch()
            if content != self._content:
                self.pods = await asyncio.to_thread(self._pods_in, content)
                self._content = content
        except (OSError, ManifestError) as error:
            address = urlsplit(self._url).netloc.rpartition("@")[2]  # the rest may hold credentials
            self._problems.error("Failed to read pods from URL", address=address, err=error)

    async def _fetch(self) -> bytes:
        import httpx

        from componentbase.proxies import ByEnvironment

        context = await asyncio.to_thread(tlsutil.client_context, None)
        content = bytearray()
        try:
            async with (
                deadline(TIMEOUT, "the request"),
                httpx.AsyncClient(
                    transport=ByEnvironment(context, os.environ),
                    timeout=TIMEOUT,
                    follow_redirects=True,
                    trust_env=False,
                ) as client,
                client.stream("GET", self._url, headers=self._headers) as response,
            ):
                if response.status_code != HTTPStatus.OK:
                    raise OSError(f"the server responded with {response.status_code}")
                async for chunk in response.aiter_bytes():
                    content += chunk
                    if len(content) > LONGEST:
                        raise OSError(f"the response is longer than {LONGEST >> 20} MiB")
        except (httpx.HTTPError, httpx.InvalidURL) as error:
            raise OSError(f"{type(error).__name__}: {error}") from error
        return bytes(content)

    def _pods_in(self, content: bytes) -> list[Pod]:
        pods = []
        for manifest in split_list(content) if content else ():
            pod, warnings = static_pod(manifest, self._url, self._node, source="http")
            for warning in warnings:
                log.warning("manifest from URL: %s", warning)
            pods.append(pod)
        return pods
