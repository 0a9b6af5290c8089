"""The API as tests see it: objects, or an `ApiError`."""

from __future__ import annotations

import contextlib
import ssl
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from apimachinery.objects import Object
from componentbase import tlsutil
from kubeclient import blocking

TIMEOUT = 30.0
SERVER_NAME = "server-name"  # a file beside the certificates, with the tls-server-name of an existing cluster
MERGE = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"


class ApiError(Exception):
    """The API returned an error. `status` is the HTTP status, `body` the Status object."""

    def __init__(self, status: int, body: Object) -> None:
        super().__init__(body.get("message") or f"HTTP status {status}")
        self.status, self.body = status, body


class Api:
    """Sends requests as the cluster's administrator. Each thread has its own connection.

    `check` is called if a request fails by a fault of the server. It can raise a better error.
    """

    def __init__(
        self, server: str, pki: Path, agent: str = "hardway-testing", check: Callable[[], None] = lambda: None
    ) -> None:
        self._agent, self._check = agent, check
        self._url = urlsplit(server)
        name = (pki / SERVER_NAME).read_text() if (pki / SERVER_NAME).exists() else ""
        self._tls = tlsutil.client_context(
            pki / "ca.pem", pki / "admin.pem", pki / "admin-key.pem", server_name=name
        )
        self._local = threading.local()
        self._open: list[blocking.Connection] = []

    def close(self) -> None:
        """Close the connections of all threads."""
        while self._open:
            self._open.pop().close()

    def get(self, path: str) -> Object:
        return self.request("GET", path)

    def find(self, path: str) -> Object | None:
        """Like `get`, but None if there is no such object."""
        try:
            return self.get(path)
        except ApiError as error:
            if error.status != 404:
                raise
        return None

    def create(self, path: str, obj: Object) -> Object:
        return self.request("POST", path, obj)

    def delete(self, path: str, options: Object | None = None) -> Object:
        return self.request("DELETE", path, options)

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        content_type: str = "application/json",
        accept: str = "application/json",
    ) -> Object:
        """Send a request and return the object of the response. Raises ApiError, OSError."""
        try:
            response = self._exchange(method, path, body, content_type, accept)
        except blocking.FAILURES:
            self._check()
            raise
        if response.status >= 500:
            self._check()
        content = response.decode() if response.text else {}
        obj: Object = {"message": content.strip()} if isinstance(content, str) else content
        if response.status >= 400:
            raise ApiError(response.status, obj)
        return obj

    def _exchange(
        self, method: str, path: str, body: object, content_type: str, accept: str
    ) -> blocking.Response:
        """Use the thread's connection. If the server has closed it meanwhile, it is opened again."""
        connection: blocking.Connection | None = getattr(self._local, "connection", None)
        if connection is None:
            connection = blocking.Connection(
                self._url.hostname or "",
                self._url.port or 443,
                self._tls,
                timeout=TIMEOUT,
                user_agent=self._agent,
            )
            self._local.connection = connection
            self._open.append(connection)
        if connection.is_open:
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                return connection.request(method, path, body, content_type, accept)
        return connection.request(method, path, body, content_type, accept)
