"""Gives a test's webhook server a port and a certificate, and configures the API server to call it."""

from __future__ import annotations

import base64
import copy
import shutil
import socket
import tempfile
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from apimachinery.objects import Object
from componentbase.ports import Reservation
from hardway.testing import manifests, waiting
from hardway.testing.basenamespace import BaseNamespace
from hardway.testing.controlplane.files import EXISTING

KINDS = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")


class Webhook:
    """The address and TLS certificate that the webhook server under test must use.

    `cert_dir` contains `tls.crt`, `tls.key` and `ca.crt`, like a mounted Secret.
    """

    host = "127.0.0.1"

    def __init__(self, namespace: BaseNamespace, port: int = 0) -> None:
        if namespace.level == EXISTING:
            raise ValueError(
                "the API of an existing cluster cannot call a webhook on this machine's loopback"
            )
        self._namespace = namespace
        self._reserved = Reservation()
        self.port: int = port or self._reserved.port
        self.url = f"https://{self.host}:{self.port}"
        self.cert_dir = Path(tempfile.mkdtemp(prefix="webhook-", dir=namespace.cluster.folder))
        pki = namespace.cluster.folder / "pki"
        self.cert_file = Path(shutil.copy(pki / "loopback.pem", self.cert_dir / "tls.crt"))
        self.key_file = Path(shutil.copy(pki / "loopback-key.pem", self.cert_dir / "tls.key"))
        self.ca_file = Path(shutil.copy(pki / "ca.pem", self.cert_dir / "ca.crt"))

    def install(self, source: Any) -> None:
        """Point the admission and CRD conversion webhooks in the manifests at this server, and apply them."""
        bundle = base64.b64encode(self.ca_file.read_bytes()).decode()
        found = [pointed(each, self.url, bundle, self._namespace.name) for each in manifests.read(source)]
        if not any(found):
            raise ValueError(f"the manifests contain no {', '.join(KINDS)} or CRD conversion webhook")
        for obj in filter(None, found):
            self._namespace.apply_for_test(obj)

    def wait(self, seconds: float = waiting.SECONDS) -> None:
        """Wait until the webhook server accepts connections.

        Raises TimeoutError, or Died if a process exits.
        """

        def listens() -> bool:
            with socket.socket() as probe:
                probe.settimeout(seconds)
                return probe.connect_ex((self.host, self.port)) == 0

        try:
            waiting.eventually(listens, seconds)
        except TimeoutError:
            raise TimeoutError(f"no webhook is listening on {self.url} after {seconds:g} s") from None

    def close(self) -> None:
        self._reserved.close()
        shutil.rmtree(self.cert_dir)


def pointed(obj: Object, url: str, bundle: str, namespace: str) -> Object | None:
    """Return a copy of the object with its webhooks pointed at `url`, or None if it has no webhooks.

    Admission webhooks are restricted to `namespace`.
    """
    obj = copy.deepcopy(obj)
    conversion = (obj.get("spec") or {}).get("conversion") or {}
    if obj["kind"] in KINDS:
        hooks = obj.get("webhooks") or []
        metadata = obj.setdefault("metadata", {})
        metadata["name"] = f"{metadata.get('name', 'webhook')}-{namespace}"
        own = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": [namespace]}
        for hook in hooks:
            hook.setdefault("sideEffects", "None")
            hook.setdefault("admissionReviewVersions", ["v1"])
            selector = hook["namespaceSelector"] = hook.get("namespaceSelector") or {}
            selector["matchExpressions"] = [*(selector.get("matchExpressions") or []), own]
    elif obj["kind"] == "CustomResourceDefinition" and conversion.get("strategy") == "Webhook":
        hooks = [conversion.setdefault("webhook", {})]
    else:
        return None
    for hook in hooks:
        given = hook.get("clientConfig") or {}
        path = (given.get("service") or {}).get("path") or urlsplit(given.get("url") or "").path
        hook["clientConfig"] = {"url": url + path, "caBundle": bundle}
    return obj
