"""A small blocking Kubernetes API client that connects from outside the cluster as the administrator.

It blocks because `up` has a single thread and must not start an event loop before it has forked the hosts.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import time
import urllib.parse
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any

from deploy import ExpectedError
from kubeclient import blocking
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

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
# The API paths of the kinds that add-ons use: kind -> (path prefix, plural, namespaced).
KINDS: Mapping[str, tuple[str, str, bool]] = {
    "Namespace": ("/api/v1", "namespaces", False),
    "ServiceAccount": ("/api/v1", "serviceaccounts", True),
    "Service": ("/api/v1", "services", True),
    "ConfigMap": ("/api/v1", "configmaps", True),
    "PodTemplate": ("/api/v1", "podtemplates", True),
    "IngressClass": ("/apis/networking.k8s.io/v1", "ingressclasses", False),
    "EndpointSlice": ("/apis/discovery.k8s.io/v1", "endpointslices", True),
    "APIService": ("/apis/apiregistration.k8s.io/v1", "apiservices", False),
    "Deployment": ("/apis/apps/v1", "deployments", True),
    "DaemonSet": ("/apis/apps/v1", "daemonsets", True),
    "ClusterRole": ("/apis/rbac.authorization.k8s.io/v1", "clusterroles", False),
    "ClusterRoleBinding": ("/apis/rbac.authorization.k8s.io/v1", "clusterrolebindings", False),
    "Role": ("/apis/rbac.authorization.k8s.io/v1", "roles", True),
    "RoleBinding": ("/apis/rbac.authorization.k8s.io/v1", "rolebindings", True),
    "RuntimeClass": ("/apis/node.k8s.io/v1", "runtimeclasses", False),
    "StorageClass": ("/apis/storage.k8s.io/v1", "storageclasses", False),
    "ValidatingAdmissionPolicy": (ADMISSION, "validatingadmissionpolicies", False),
    "ValidatingAdmissionPolicyBinding": (ADMISSION, "validatingadmissionpolicybindings", False),
}


def collection_path(kind: str, namespace: str | None) -> str:
    """Return the API path of a kind's collection. Raises ValueError if add-ons may not use the kind."""
    if kind not in KINDS:
        raise ValueError(f"add-ons cannot use the kind {kind!r}; supported kinds: {', '.join(KINDS)}")
    prefix, plural, namespaced = KINDS[kind]
    return f"{prefix}/namespaces/{namespace or 'default'}/{plural}" if namespaced else f"{prefix}/{plural}"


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
