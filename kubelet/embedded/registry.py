"""A client for container registries: finds the digest of a tag, and gets content (OCI distribution-spec).

Mirrors are tried before the registry itself. The messages are those of containerd, which users know.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from typing import NamedTuple, Self

import httpx

from componentbase import proxies
from componentbase.tlsutil import client_context
from kubelet.cri.interface import NotFound, RuntimeFailure
from kubelet.embedded.certsd import Endpoint
from kubelet.embedded.login import Credentials, Logins, Origin, origin
from kubelet.embedded.pulled import Interrupted
from kubelet.embedded.responses import describe, public_url
from ociimage.layout import INDEXES, MANIFESTS

ACCEPT = ", ".join([*INDEXES, *MANIFESTS, "*/*"])
SCHEMA_1 = "application/vnd.docker.distribution.manifest.v1"
TIMEOUT = 30.0  # seconds between two bytes, not for a whole layer
# A cache may fetch a whole layer before it responds. This is containerd's `image_pull_progress_timeout`.
COLD_CACHE_TIMEOUT = 300.0
BUSY = (408, 429, 500, 502, 503, 504)
HUNG_UP = (httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError)
BACKOFF = (0.25, 0.5, 1.0, 2.0)  # seconds before each further attempt
LONGEST_BACKOFF = 10.0  # for a server that sends Retry-After
MOST_REDIRECTS = 10
DENIED = "pull access denied, repository does not exist or may require authorization"


class _Request(NamedTuple):
    """A request. `start` is the first byte that is wanted."""

    method: str
    path: str
    start: int


class Registry:
    """One repository of a registry, for one user. Use it with `async with`."""

    def __init__(
        self,
        registry: str,
        repository: str,
        endpoints: Sequence[Endpoint],
        credentials: Credentials | None,
    ) -> None:
        self._registry, self._repository = registry, repository
        self._endpoints, self._logins = endpoints, Logins(repository, credentials)
        self._clients: dict[Endpoint, httpx.AsyncClient] = {}
        self._open = AsyncExitStack()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._open.aclose()

    async def resolve(self, tag: str) -> str:
        """The digest of a tag, or a digest that the registry grants. Raises `NotFound`, `RuntimeFailure`."""
        is_digest = ":" in tag
        async with self._fetch("HEAD", f"manifests/{tag}", "pull" if is_digest else "resolve") as response:
            digest = response.headers.get("Docker-Content-Digest", "")
        if response.headers.get("Content-Type", "").startswith(SCHEMA_1):
            raise RuntimeFailure(f"Docker's schema 1 ({SCHEMA_1}) is not supported: push the image again")
        if response.headers.get("Content-Type", "").startswith("text/html") and not digest:
            raise RuntimeFailure(
                f"unexpected media type text/html from {public_url(response)}: "
                "that is a web page, perhaps of a proxy or a login, and no registry"
            )
        if is_digest or digest:
            return tag if is_digest else str(digest)
        found = hashlib.sha256()
        async with aclosing(self.content(f"manifests/{tag}", "resolve")) as parts:
            async for part in parts:
                found.update(part)
        return f"sha256:{found.hexdigest()}"

    async def content(self, path: str, capability: str = "pull") -> AsyncGenerator[bytes]:
        """The parts of `manifests/<digest>` or `blobs/<digest>`. Raises `NotFound`, `RuntimeFailure`.

        If the connection closes early, a new one requests the rest, as long as the attempts bring something.
        """
        given, delays = 0, iter(BACKOFF)
        while True:
            async with self._fetch("GET", path, capability, given) as response:
                position = given if response.status_code == 206 else 0  # a server may ignore the range
                try:
                    parts = response.aiter_bytes()
                    while (part := await _next_part(parts)) is not None:
                        position += len(part)
                        if position > given:
                            yield part[max(0, len(part) - (position - given)) :]
                            given, delays = position, iter(BACKOFF)
                    return
                except (httpx.HTTPError, TimeoutError) as error:
                    if (delay := next(delays, None)) is None:
                        raise Interrupted(f"{public_url(response)}: {cause(error)}") from error
            await asyncio.sleep(delay)

    @asynccontextmanager
    async def _fetch(
        self, method: str, path: str, capability: str, start: int = 0
    ) -> AsyncIterator[httpx.Response]:
        """The response of the first server that has it. Otherwise, the first error counts."""
        failure: RuntimeFailure | None = None
        for endpoint in self._endpoints:
            if capability not in endpoint.capabilities:
                continue
            try:
                response = await self._patiently(
                    endpoint, _Request(method, path, start), again=failure is None
                )
            except RuntimeFailure as error:
                failure = failure or error
                continue
            try:
                if response.status_code in (200, 206):
                    yield response
                    return
                if response.status_code != 404:
                    failure = failure or await self._refusal(response)
            finally:
                await response.aclose()
        raise failure or NotFound("not found")

    async def _patiently(self, endpoint: Endpoint, query: _Request, *, again: bool) -> httpx.Response:
        """The response of one server. With `again`, it retries if that is busy or hangs up."""
        delays = iter(BACKOFF if again else ())
        while True:
            delay = next(delays, None)
            try:
                response = await self._send(endpoint, query)
            except (httpx.HTTPError, httpx.InvalidURL) as error:  # a server may name any URL
                if delay is None or not isinstance(error, HUNG_UP):
                    request = f'{query.method} "{self._url(endpoint, query)}"'
                    raise Interrupted(f"failed to do request: {request}: {cause(error)}") from error
            else:
                if delay is None or response.status_code not in BUSY:
                    return response
                await response.aclose()
                requested = response.headers.get("Retry-After", "")
                delay = max(delay, min(float(requested), LONGEST_BACKOFF)) if requested.isdecimal() else delay
            await asyncio.sleep(delay)

    async def _send(self, endpoint: Endpoint, query: _Request) -> httpx.Response:
        """One request, repeated with a login if a server wants one, and as GET if that knows no HEAD."""
        client = await self._client(endpoint)
        logged_in: list[Origin] = []  # a server that refuses a new login will refuse the next one too
        while True:
            response = await self._redirected(client, endpoint, query)
            # Only a server that has responded gets more time, so a dead mirror is still left soon.
            client.timeout = httpx.Timeout(TIMEOUT, read=COLD_CACHE_TIMEOUT)
            server = origin(response.url)
            if (response.status_code, query.method) == (405, "HEAD"):
                await response.aclose()
                query = query._replace(method="GET")
            elif response.status_code == 401 and server not in logged_in and len(logged_in) < MOST_REDIRECTS:
                async with aclosing(response):
                    if not await self._logins.log_in(client, response, self._url(endpoint, query)):
                        raise await self._refusal(response)
                logged_in.append(server)
            else:
                return response

    def _url(self, endpoint: Endpoint, request: _Request) -> httpx.URL:
        url = httpx.URL(f"{endpoint.url}/{self._repository}/{request.path}")
        return url.copy_merge_params({"ns": self._registry}) if endpoint.mirror else url

    async def _redirected(
        self, client: httpx.AsyncClient, endpoint: Endpoint, query: _Request
    ) -> httpx.Response:
        """The response after all redirects. Each server sees only its own login."""
        headers = {"Accept": ACCEPT, "Accept-Encoding": "identity"}
        if query.start:
            headers["Range"] = f"bytes={query.start}-"
        request = client.build_request(query.method, self._url(endpoint, query), headers=headers)
        for _ in range(MOST_REDIRECTS):
            self._logins.add_to(request)
            response = await client.send(request, stream=True)
            if response.next_request is None:
                return response
            await response.aclose()
            request = response.next_request
        raise httpx.TooManyRedirects(f"stopped after {MOST_REDIRECTS} redirects")

    async def _refusal(self, response: httpx.Response) -> RuntimeFailure:
        status = await describe(response)
        if response.status_code in (401, 403):
            parts = (DENIED, status, self._logins.why_refused(response))
            return RuntimeFailure(": ".join(filter(None, parts)))
        return Interrupted(status) if response.status_code in BUSY else RuntimeFailure(status)

    async def _client(self, endpoint: Endpoint) -> httpx.AsyncClient:
        if endpoint not in self._clients:
            try:
                context = await asyncio.to_thread(tls_context, endpoint)
            except OSError as error:  # also ssl.SSLError
                raise RuntimeFailure(f"{endpoint.url}: certificates: {error}") from error
            client = httpx.AsyncClient(
                transport=proxies.ByEnvironment(context, os.environ),
                headers=dict(endpoint.headers),
                timeout=TIMEOUT,
                trust_env=False,
            )
            self._clients[endpoint] = await self._open.enter_async_context(client)
        return self._clients[endpoint]


async def _next_part(parts: AsyncIterator[bytes]) -> bytes | None:
    """Wait for more of a body; None at its end. Raises TimeoutError."""
    async with asyncio.timeout(TIMEOUT):
        return await anext(parts, None)


def tls_context(endpoint: Endpoint) -> ssl.SSLContext:
    """Trusts the machine's authorities and the endpoint's own. Raises OSError."""
    context = client_context(None, insecure=not endpoint.verify)
    for authority in endpoint.authorities:
        context.load_verify_locations(authority)
    for certificate, key in endpoint.certificates:
        context.load_cert_chain(certificate, key)
    return context


def cause(error: BaseException) -> str:
    """The first cause of a failed request, in the words of containerd where it has some."""
    first: BaseException = error
    while (deeper := first.__cause__ or first.__context__) is not None:
        first = deeper
        if isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
    if isinstance(first, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: x509: {first.verify_message}"
    if isinstance(first, socket.gaierror):
        return f"dial tcp: lookup: {first.strerror}"
    if isinstance(first, TimeoutError | asyncio.CancelledError) or isinstance(error, httpx.TimeoutException):
        return "i/o timeout"
    if isinstance(first, OSError) and first.errno:
        return os.strerror(first.errno).lower()
    return str(first) or type(first).__name__
