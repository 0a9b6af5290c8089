"""Sends a review to a webhook, and decodes the review that it returns. There are two sorts of webhooks:

- An API object names those for admission and conversion, by a URL or a Service. A failed call is final.
- A kubeconfig names those for authentication, authorization and images. A failed call may be retried.

Upstream: `ClientManager` and `GenericWebhook` in `util/webhook`.
"""

from __future__ import annotations

import asyncio
import base64
import random
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import lru_cache

import orjson

from apimachinery.objects import Object
from apimachinery.schema.responses import Schema
from apiserver.registry.backends import Backends, NoBackend, authority
from apiserver.registry.webhookconnections import WebhookConnections, webhook_url
from apiserver.registry.webhookcredentials import Users, user_for
from apiserver.registry.webhookresponses import MAX_RESPONSE, Retriable, Unusable, decode_review
from componentbase.backoff import Backoff
from kubeclient.transport import Target, following_files, token_source
from pki.kubeconfig import Kubeconfig

Post = Callable[[Object], Awaitable[Object]]
"""Takes a review, and returns the webhook's. Raises Unusable."""

CONTEXTS = 256
CALL_SECONDS = 30.0
ATTEMPTS = 5
FIRST_RETRY_SECONDS = 0.5


class WebhookClient:
    """A client for webhooks, which are given as `clientConfig` of admissionregistration or apiextensions.
    A webhook behind a Service must present a certificate for `<name>.<namespace>.svc`, at every endpoint.
    """

    def __init__(
        self,
        connections: WebhookConnections,
        backends: Backends,
        *,
        max_response: int = MAX_RESPONSE,
        users: Users | None = None,
    ) -> None:
        self._connections, self._backends = connections, backends
        self._max_response = max_response
        self._users = users or {}

    async def post(self, config: Object, review: Object, schema: Schema, seconds: int) -> Object:
        """Raises Unusable."""
        url = config.get("url", "")
        server_name = endpoint = ""
        if service := config.get("service"):
            server_name = f"{service['name']}.{service['namespace']}.svc"
            port = service.get("port", 443)
            url = f"https://{server_name}:{port}/{service.get('path', '')}"
            try:
                addresses = self._backends.addresses(service["namespace"], service["name"], port)
            except NoBackend as error:
                raise Unusable(f'Post "{webhook_url(url, seconds)}": {error.dial_error()}') from error
            endpoint = authority(random.choice(addresses))
        user = user_for(url, self._users)
        context = trust(config.get("caBundle") or "", server_name, user)
        target = Target(url, context, _token_source(user) if user else None)
        body = await self._connections.post(
            target, orjson.dumps(review), seconds=seconds, limit=self._max_response, endpoint=endpoint
        )
        return await decode_review(body, schema, review)


@lru_cache(CONTEXTS)
def trust(bundle: str, server_name: str = "", user: Kubeconfig | None = None) -> ssl.SSLContext:
    """A client context that trusts a CA bundle (base64 of PEM), or the system's CAs if the bundle is empty.

    Connections are kept by their context, so a new bundle gets new connections.
    """
    try:
        authority = base64.b64decode(bundle) or None
        return following_files(replace(user or Kubeconfig(""), ca_pem=authority, server_name=server_name))
    except (ValueError, OSError) as error:
        raise Unusable(f"unable to load root certificates: {error}") from error


@lru_cache(CONTEXTS)
def _token_source(user: Kubeconfig) -> Callable[[], str] | None:
    """Connections are kept by this function too, so a user always has the same one."""
    return token_source(user)


def poster(
    connections: WebhookConnections,
    target: Target,
    schema: Schema,
    seconds: float = CALL_SECONDS,
    first_retry_seconds: float = FIRST_RETRY_SECONDS,
) -> Post:
    """Sends reviews to the server of a kubeconfig. Each attempt may take `seconds`."""

    async def attempt(review: Object) -> Object:
        body = await connections.post(target, orjson.dumps(review), seconds=seconds)
        return await decode_review(body, schema, review)

    async def post(review: Object) -> Object:
        growth = Backoff(1, float("inf"), factor=1.5)
        for _ in range(ATTEMPTS - 1):
            try:
                return await attempt(review)
            except Retriable:
                await asyncio.sleep(first_retry_seconds * growth.next())
        return await attempt(review)

    return post
