"""A small synchronous Kubernetes API client for tests, which returns objects or raises `ApiError`."""

from __future__ import annotations

import contextlib
import ssl
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from apimachinery.objects import Object
from componentbase import tlsutil
from kubeclient import blocking

TIMEOUT = 30.0
# The file next to the certificates that holds an existing cluster's tls-server-name.
SERVER_NAME = "server-name"
MERGE = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"


class ApiError(Exception):
    """Raised when the API returns an error. `status` is the HTTP status, and `body` the Status object."""

    def __init__(self, status: int, body: Object) -> None:
        super().__init__(body.get("message") or f"HTTP status {status}")
        self.status, self.body = status, body


@contextlib.contextmanager
def unless_gone() -> Iterator[None]:
    """Suppress an ApiError that says that the object does not exist."""
    try:
        yield
    except ApiError as error:
        if error.status != 404:
            raise


class Api:
    """A synchronous API client that authenticates as the cluster admin, with one connection per thread.

    `check` is called after a connection error or a 5xx response, so that it can raise a more helpful error.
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
        """Return the object at an API path, or None if it does not exist."""
        with unless_gone():
            return self.get(path)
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
        """Send a request and return the decoded response.

        Raises ApiError for an error status, and OSError if the connection fails.
        """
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
        """Send a request on this thread's connection, and reconnect once if the server has closed it."""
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
