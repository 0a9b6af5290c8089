"""Calls a webhook: one POST of JSON over verified TLS, to a URL or to an endpoint of a Service.

Error messages have the wording of client-go.
"""

from __future__ import annotations

import base64
import random
import ssl
from functools import lru_cache
from urllib.parse import urlsplit

from apimachinery.objects import Object
from apiserver.registry.backends import Backends, NoBackend, authority
from apiserver.registry.webhookconnections import WebhookConnections, cleaned
from apiserver.registry.webhookresponses import Unusable
from componentbase import tlsutil
from kubeclient.transport import Target

MAX_RESPONSE = 3 << 20  # bytes
CONTEXTS = 256


class CallFailed(Exception):
    """The error for a webhook without a usable response. The text is the reason."""

    def __init__(self, reason: str, code: int = 503) -> None:
        super().__init__(reason)
        self.code = code  # as in Unusable


class WebhookClient:
    """A client for webhooks, which are given as `clientConfig` of admissionregistration or apiextensions.
    A webhook behind a Service must present a certificate for `<name>.<namespace>.svc`, at every endpoint.
    """

    def __init__(
        self, connections: WebhookConnections, backends: Backends, *, max_response: int = MAX_RESPONSE
    ) -> None:
        self._connections, self._backends = connections, backends
        self._max_response = max_response

    async def post(self, config: Object, body: bytes, timeout: int) -> Object:
        """The object of the response, within `timeout` seconds. Raises CallFailed."""
        service, query = config.get("service"), f"?timeout={timeout}s"
        if service is None:
            parts = urlsplit(config["url"])
            name, host, path = "", parts.netloc, cleaned(parts.path)
        else:
            name = f"{service['name']}.{service['namespace']}.svc"
            host, path = f"{name}:{service.get('port', 443)}", cleaned(service.get("path") or "")
        failed = f'Post "https://{host}{path}{query}"'
        try:
            address = host if service is None else self._endpoint(service)
            target = Target(f"https://{address}{path}{query}", trust(config.get("caBundle") or "", name))
            return await self._connections.post(
                target, body, seconds=timeout, limit=self._max_response, host=host
            )
        except NoBackend as error:
            raise CallFailed(f"{failed}: {error.dial_error()}") from error
        except TimeoutError as error:
            raise CallFailed(f"{failed}: context deadline exceeded") from error
        except Unusable as error:
            raise CallFailed(f"{failed}: {error}", error.code) from error

    def _endpoint(self, service: Object) -> str:
        found = self._backends.addresses(service["namespace"], service["name"], service.get("port", 443))
        return authority(random.choice(found))


@lru_cache(CONTEXTS)
def trust(bundle: str, server_name: str = "") -> ssl.SSLContext:
    """A client context that trusts a CA bundle (base64 of PEM), or the system's CAs if the bundle is empty.

    Connections are kept by their context, so a new bundle gets new connections.
    """
    try:
        return tlsutil.client_context(base64.b64decode(bundle) or None, server_name=server_name)
    except (ValueError, ssl.SSLError) as error:
        raise CallFailed(f"unable to load root certificates: {error}") from error
