"""Requests to an API server from programs without an event loop: `hardway up`, and users' tests.

It needs only the standard library, so those programs start quickly.
"""

from __future__ import annotations

import email.utils
import http.client
import json
import socket
import ssl
import time
from collections.abc import Callable
from typing import Any, NamedTuple

JSON = "application/json"
FAILURES = (OSError, http.client.HTTPException)
"""What `Connection.request` raises if there is no response."""


class Response(NamedTuple):
    status: int
    text: str
    date: float | None  # the server's time, in seconds since the epoch

    def decode(self) -> Any:
        """The JSON of the body, or else its text. Health checks and unknown paths answer in plain text."""
        try:
            return json.loads(self.text)
        except ValueError:
            return self.text


class Connection:
    """A connection for one thread. It is kept between requests, and opened again after a failure."""

    def __init__(
        self,
        host: str,
        port: int,
        tls: ssl.SSLContext,
        *,
        timeout: float,
        user_agent: str,
        token: str | None = None,
        dial: Callable[[], socket.socket] | None = None,
    ) -> None:
        """`dial` opens the TCP connection, for a server in another network namespace."""
        self._https = http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)
        self._user_agent = user_agent
        self._tls, self._token, self._dial = tls, token, dial

    @property
    def is_open(self) -> bool:
        return self._https.sock is not None

    def request(
        self, method: str, path: str, body: object = None, content_type: str = JSON, accept: str = JSON
    ) -> Response:
        """Send one request, once. Returns the response, whatever its status."""
        headers = {"Accept": accept, "User-Agent": self._user_agent}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        content = None
        if body is not None:
            content = json.dumps(body).encode()
            headers["Content-Type"] = content_type
        try:
            if self._dial and not self.is_open:
                self._https.sock = self._tls.wrap_socket(self._dial(), server_hostname=self._https.host)
            self._https.request(method, path, content, headers)
            response = self._https.getresponse()
            text = response.read().decode(errors="replace")
        except BaseException:
            self.close()  # a half-finished exchange would block the next one
            raise
        date = email.utils.parsedate_tz(response.getheader("Date", ""))
        return Response(response.status, text, email.utils.mktime_tz(date) if date else None)

    def wait_until_ready(self, timeout: float, interval: float, check: Callable[[], None]) -> str:
        """Poll an API server that is starting until it is ready, and return the list of its checks.

        `check` is called before each attempt, so that it can raise an error if the server has exited. Raises
        TimeoutError with the last response or error.
        """
        deadline, last = time.monotonic() + timeout, "no response"
        while time.monotonic() < deadline:
            check()
            try:
                status, last, _ = self.request("GET", "/readyz?verbose")
                if status == http.client.OK:
                    return last
            except FAILURES as error:
                last = str(error)
            time.sleep(interval)
        raise TimeoutError(f"the API server is not ready after {timeout:g} s: {last}")

    def close(self) -> None:
        self._https.close()
