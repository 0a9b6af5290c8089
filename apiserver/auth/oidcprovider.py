"""Fetches the keys of an OpenID provider, and verifies signatures with them. Upstream: go-oidc's `jwks.go`.

- The discovery document is read once. It gives the URL of the keys.
- The keys are fetched whenever none of them verifies a token, whatever its key ID. The new set replaces the
  old one, and that is how a withdrawn key stops working.
- They are not fetched while the provider's `Cache-Control` says that they are fresh.
- After a failed fetch, the old keys stay.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import cache

from apimachinery.schema.responses import Schema
from apiserver.auth import jwks
from apiserver.auth.jwksmetrics import KeySetMetrics
from apiserver.auth.pending import Pending, SingleFlight, own_responses
from apiserver.auth.tokens import KnownKey
from apiserver.registry import webhookresponses
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.registry.webhookresponses import Unusable
from componentbase import tlsutil
from componentbase.log import Limited
from kubeclient.http1.message import Response
from kubeclient.transport import Target

_log = Limited(logging.getLogger("apiserver.auth"))

Fetch = Callable[[str, str], Awaitable[Response]]
"""Takes a URL and a bearer token, which may be empty. Raises Unusable."""

FETCH_SECONDS = 30.0
PAUSE_SECONDS = 0.2  # between two fetches of keys, because anybody can send tokens that cause one
EXPIRY_MARGIN = 30.0  # seconds; the provider's clock may be ahead

_DISCOVERY: Schema = {
    "issuer": "string",
    "jwks_uri": "string",
    "authorization_endpoint": "string",
    "token_endpoint": "string",
    "userinfo_endpoint": "string",
    "id_token_signing_alg_values_supported": ["string"],
}


class Provider:
    def __init__(self, url: str, fetch: Fetch, discovery_url: str = "") -> None:
        self.url = url
        self.metrics = KeySetMetrics(url)
        self._discovery_url = discovery_url or f"{url.removesuffix('/')}/.well-known/openid-configuration"
        self._fetch = fetch
        self._keys_url = ""
        self._keys: list[KnownKey] = []
        self._fresh_until = float("-inf")
        self._pause_until = float("-inf")
        self._refreshing: SingleFlight[None] = SingleFlight()

    async def discover(self) -> bool:
        """Learn the URL of the keys, unless it is known. A failure is logged, and gives False."""
        try:
            self._keys_url = self._keys_url or await self._fetch_keys_url()
        except Unusable as error:
            _log.warning(f"oidc authenticator: initializing plugin for {self.url}: {error}")
        return bool(self._keys_url)

    async def _fetch_keys_url(self) -> str:
        response = await self._fetch(self._discovery_url, "")
        document = webhookresponses.decode(response.content, _DISCOVERY, ignore_case=True)
        named = document.get("issuer", "")
        if named != self.url:
            raise Unusable(
                f"issuer did not match the issuer returned by provider, expected {self.url!r} got {named!r}"
            )
        if not document.get("jwks_uri"):
            raise Unusable("the discovery document has no jwks_uri")
        return str(document["jwks_uri"])

    def has_signed(self, token: str, algorithms: Sequence[str]) -> bool:
        """Raises Pending, once for a request, if the provider may have a new key."""
        import jwt

        header = jwt.get_unverified_header(token)
        if header.get("alg") not in algorithms:
            return False
        for key_id, key, _ in self._keys:
            if header.get("kid", "") in ("", key_id):
                with contextlib.suppress(jwt.PyJWTError):  # also for a key of another algorithm
                    jwt.api_jws.decode(token, jwt.Key.load(key, header["alg"]))
                    return True
        if self in own_responses() or time.monotonic() < self._fresh_until:
            return False
        raise Pending(self._wait_for_keys)

    async def _wait_for_keys(self) -> None:
        await self._refreshing.run(self.url, self._refresh)
        own_responses()[self] = None

    async def _refresh(self) -> None:
        await asyncio.sleep(max(self._pause_until - time.monotonic(), 0))
        self._pause_until = time.monotonic() + PAUSE_SECONDS
        if not await self.discover():
            return
        try:
            response = await self._fetch(self._keys_url, "")
            self._keys = await asyncio.to_thread(jwks.decode, response.content)
        except Unusable as error:
            _log.warning(f"the keys of issuer {self.url} cannot be fetched: {error}")
            self.metrics.failed()
            return
        lifetime = jwks.seconds_fresh(response.headers, time.time())
        self._fresh_until = time.monotonic() + lifetime - EXPIRY_MARGIN
        self.metrics.fetched(response.content)


def fetcher(authority: str) -> Fetch:
    """`authority` is a PEM bundle. If it is empty, the system's CAs are used."""
    load_context = cache(lambda: tlsutil.client_context(authority.encode() or None))

    async def fetch(url: str, token: str) -> Response:
        try:
            context = await asyncio.to_thread(load_context)
        except (ValueError, OSError) as error:
            raise Unusable(f"unable to load root certificates: {error}") from error
        target = Target(url, context, (lambda: token) if token else None)
        async with contextlib.aclosing(WebhookConnections()) as connections:  # fetches are rare
            return await connections.get(target, seconds=FETCH_SECONDS)

    return fetch
