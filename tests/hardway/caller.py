"""A client for tests of injected API faults."""

from __future__ import annotations

import contextlib
import http.client
import json
from typing import Any

from componentbase import tlsutil
from hardway.testing import Client
from pki import kubeconfig


def config_map(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}


class Caller:
    """Sends each request once, on a connection of its own."""

    def __init__(self, client: Client, stack: contextlib.ExitStack) -> None:
        self.client, self.faults, self._stack = client, client.faults, stack
        config = kubeconfig.load(client.kubeconfig)
        self.tls = tlsutil.client_context(config.ca_pem, config.cert_pem, config.key_pem)
        self.maps = f"/api/v1/namespaces/{client.namespace.name}/configmaps"

    def send(
        self, method: str, path: str, body: bytes | None = None, **headers: str
    ) -> http.client.HTTPResponse:
        connection = http.client.HTTPSConnection(self.client.url[8:], context=self.tls, timeout=60)
        self._stack.callback(connection.close)
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, body, {"content-type": "application/json", **headers})
        return self._stack.enter_context(connection.getresponse())

    def create(self, name: str) -> http.client.HTTPResponse:
        return self.send("POST", self.maps, json.dumps(config_map(name)).encode())

    def watch(self, version: str = "", **headers: str) -> http.client.HTTPResponse:
        return self.send("GET", f"{self.maps}?watch=true&resourceVersion={version}", **headers)
