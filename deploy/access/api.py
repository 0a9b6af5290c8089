"""A small blocking Kubernetes API client that connects from outside the cluster as the administrator.

It blocks because `up` has a single thread and must not start an event loop before it has forked the hosts.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import time
import urllib.parse
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any

from deploy import ExpectedError
from kubeclient import blocking
from kubeclient.resources import BUILT_IN, GVR
from kubeclient.tls import tls_context
from pki.kubeconfig import load

TIMEOUT = 5.0
MERGE = "application/merge-patch+json"


class Unreachable(ExpectedError):
    """The API server did not respond. The message gives the cause."""


class APIError(ExpectedError):
    """The API server rejected a request. `code` is the HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


@contextlib.contextmanager
def ignoring(*codes: HTTPStatus) -> Iterator[None]:
    """Suppress an APIError raised in the block if it has one of these HTTP status codes."""
    try:
        yield
    except APIError as error:
        if error.code not in codes:
            raise


unless_gone = partial(ignoring, HTTPStatus.NOT_FOUND)


ADMISSION = "admissionregistration.k8s.io"
# The resources that add-ons can use.
RESOURCES = (
    *BUILT_IN,
    GVR(ADMISSION, "v1", "validatingadmissionpolicies", False, "ValidatingAdmissionPolicy"),
    GVR(ADMISSION, "v1", "validatingadmissionpolicybindings", False, "ValidatingAdmissionPolicyBinding"),
)


def collection_path(kind: str, namespace: str | None) -> str:
    """Return the API path of a kind's collection. Raises ValueError if add-ons may not use the kind."""
    for resource in RESOURCES:
        if resource.kind == kind:
            return resource.path(namespace or "default")
    raise ValueError(f"add-ons cannot use the kind {kind!r}; add it to RESOURCES in deploy/access/api.py")


@dataclass
class Api:
    """A connection to one API server, which is reused between requests and reopened after a failure."""

    address: str
    port: int
    context: ssl.SSLContext
    _connection: blocking.Connection | None = None
    date: float = 0.0  # the server's time at its last response, in seconds since the epoch
    timeout: float = TIMEOUT
    token: str | None = field(default=None, repr=False)
    dial: Callable[[], socket.socket] | None = None  # for a server that is reachable only from its own host

    @classmethod
    def from_kubeconfig(cls, path: Path) -> Api:
        """Create a client for a kubeconfig's current context. Raises KubeconfigError or OSError."""
        config = load(path)
        url = urllib.parse.urlsplit(config.server)
        return cls(url.hostname or "", url.port or 443, tls_context(config))

    def another(self) -> Api:
        """Return a copy of this client with its own connection, for use in another thread."""
        return replace(self, _connection=None)

    def request(
        self, method: str, path: str, body: object = None, content_type: str = "application/json"
    ) -> Any:
        """Send one request. Returns the JSON (or text) of a 2xx response. Raises Unreachable or APIError."""
        return self._exchange(method, path, body, content_type).decode()

    def _exchange(self, method: str, path: str, body: object, content_type: str) -> blocking.Response:
        if self._connection is None:
            self._connection = blocking.Connection(
                self.address,
                self.port,
                self.context,
                timeout=self.timeout,
                user_agent="hardway",
                token=self.token,
                dial=self.dial,
            )
        try:
            response = self._connection.request(method, path, body, content_type)
        except blocking.FAILURES as error:
            self.close()
            raise Unreachable(str(error) or type(error).__name__) from error
        self.date = response.date or time.time()
        if not 200 <= response.status < 300:
            refusal = response.decode()
            message = refusal.get("message", "") if isinstance(refusal, dict) else response.text[:200]
            raise APIError(response.status, message)
        return response

    def get(self, path: str) -> Any:
        """Send a GET request and return the decoded response. Raises Unreachable or APIError."""
        return self.request("GET", path)

    def text(self, path: str) -> str:
        """Send a GET request and return the body as unparsed text, as for a log.

        Raises Unreachable or APIError.
        """
        return self._exchange("GET", path, None, "").text

    def close(self) -> None:
        """Close the connection."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None


def try_to[T](work: Callable[[Api], T], kubeconfig: Path) -> T | None:
    """Call `work` with a new connection. Returns None if the API or the kubeconfig cannot be used."""
    try:
        with contextlib.closing(Api.from_kubeconfig(kubeconfig)) as api:
            return work(api)
    except Unreachable, APIError, OSError:
        return None
