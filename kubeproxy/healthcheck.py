"""Health-check node ports, for services with `externalTrafficPolicy: Local`.

A load balancer checks each node on the service's `healthCheckNodePort` for endpoints, and sends traffic
only to nodes that do.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Any

import orjson

from componentbase.health import respond
from componentbase.http import server
from componentbase.tasks import Background
from kubeproxy.model import HealthCheck

log = logging.getLogger(__name__)


class HealthChecks:
    """One listener per health-check node port; `update` sets the ports."""

    def __init__(self, healthy: Callable[[], bool], host: str = "0.0.0.0") -> None:
        self._healthy = healthy
        self._host = host
        self._checks: dict[int, HealthCheck] = {}
        self._changed = asyncio.Event()

    def update(self, checks: dict[int, HealthCheck]) -> None:
        self._checks = checks
        self._changed.set()

    async def run(self) -> None:
        """Listen until cancelled.

        A port that cannot be opened is logged and tried again with the next change.
        """
        serving: dict[int, asyncio.Task[None]] = {}
        async with Background("health-check") as background:
            while True:
                await self._changed.wait()
                self._changed.clear()
                for port in [each for each in serving if each not in self._checks]:
                    task = serving.pop(port)
                    task.cancel()
                    # The port can be opened again only after its listener is closed.
                    await asyncio.wait([task])
                for port in self._checks:
                    if port not in serving or serving[port].done():
                        serving[port] = background.spawn(str(port), self._serve(port))

    async def _serve(self, port: int) -> None:
        async def app(scope: Any, receive: Any, send: Any) -> None:
            await self._respond(port, send)

        try:
            await server.serve(app, host=self._host, port=port)
        except OSError as error:
            log.warning("health-check node port cannot be opened: %s", error, extra={"port": port})

    async def _respond(self, port: int, send: Any) -> None:
        check = self._checks.get(port)
        if check is None:
            status, body, local = 404, b"", 0
        else:
            healthy, local = self._healthy(), check.local_endpoints
            status = 200 if local and healthy else 503
            document = {
                "service": {"namespace": check.namespace, "name": check.name},
                "localEndpoints": local,
                "serviceProxyHealthy": healthy,
            }
            body = orjson.dumps(document)
        await respond(
            send, status, body, "application/json", {"x-load-balancing-endpoint-weight": str(local)}
        )
