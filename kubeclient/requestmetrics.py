"""The `rest_client_*` metrics show how a daemon's own requests fare (`metrics/prometheus/restclient`)."""

from __future__ import annotations

import time

from componentbase import series
from kubeclient.http1.message import Request, Response, Transport

_REQUESTS = series.Counter(
    "rest_client_requests_total",
    "HTTP requests, by status code, method and host.",
    ("code", "method", "host"),
)
_DURATION = series.Histogram(
    "rest_client_request_duration_seconds",
    "Time from a request to its response. For a stream, it ends with the headers.",
    ("verb", "host"),
    (0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60),
)

open_requests: set[int] = set()
"""The ids of this process's requests that wait for their response."""


async def send_and_record(transport: Transport, request: Request, host: str) -> Response:
    """Raises ConnectionFailed."""
    started = time.monotonic()
    code = "<error>"
    open_requests.add(id(request))
    try:
        response = await transport.send(request)
        code = str(response.status)
        return response
    finally:
        open_requests.discard(id(request))
        _REQUESTS.series[code, request.method, host].value += 1
        _DURATION.series[request.method, host].observe(time.monotonic() - started)
