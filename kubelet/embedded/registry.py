"""A client for container registries: finds the digest of a tag, and gets content (OCI distribution-spec).

Mirrors are tried before the registry itself. The messages are those of containerd, which users know.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import os
import re
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from typing import NamedTuple, Self

import httpx

from componentbase import installed, proxies
from componentbase.tlsutil import client_context
from kubelet.cri.interface import NotFound, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.certsd import Endpoint
from kubelet.embedded.pulled import Interrupted
from ociimage.layout import INDEXES, MANIFESTS

ACCEPT = ", ".join([*INDEXES, *MANIFESTS, "*/*"])
TIMEOUT = httpx.Timeout(30.0)  # between two bytes, not for a whole layer
BUSY = (408, 429, 500, 502, 503, 504)
HUNG_UP = (httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError)
BACKOFF = (0.25, 0.5, 1.0, 2.0)  # seconds before each further attempt
LONGEST_BACKOFF = 10.0  # for a server that sends Retry-After


class _Request(NamedTuple):
    """A request. `start` is the first byte that is wanted."""

    method: str
    path: str
    start: int


def credentials_of(auth: pb.AuthConfig | None) -> tuple[str, str] | None:
    """The user and password of a pull secret. Raises `RuntimeFailure`."""
    if auth is None:
        return None
    if auth.username:
        return auth.username, auth.password
    try:
        user, _, password = base64.b64decode(auth.auth).decode().partition(":")
    except ValueError as error:
        raise RuntimeFailure("the field `auth` of the pull secret is not in base64") from error
    return (user, password.rstrip("\0")) if user else None


class Registry:
    """One repository of a registry, for one user. Use it with `async with`."""

    def __init__(
        self,
        registry: str,
        repository: str,
        endpoints: Sequence[Endpoint],
        credential: tuple[str, str] | None,
    ) -> None:
        self._registry, self._repository = registry, repository
        self._endpoints, self._authorization = endpoints, credential
        self._clients: dict[Endpoint, httpx.AsyncClient] = {}
        self._allowed: dict[Endpoint, str] = {}  # the header Authorization that a server has accepted
        self._open = AsyncExitStack()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._open.aclose()

    async def resolve(self, tag: str) -> str:
        """The digest of a tag. Raises `NotFound`, `RuntimeFailure`."""
        async with self._fetch("HEAD", f"manifests/{tag}", "resolve") as response:
            digest = response.headers.get("Docker-Content-Digest", "")
        if digest:
            return str(digest)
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
                    async for part in response.aiter_raw():
                        position += len(part)
                        if position > given:
                            yield part[max(0, len(part) - (position - given)) :]
                            given, delays = position, iter(BACKOFF)
                    return
                except httpx.HTTPError as error:
                    if (delay := next(delays, None)) is None:
                        raise Interrupted(f"{response.url}: {cause(error)}") from error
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
            finally:
                await response.aclose()
            if response.status_code != 404:
                failure = failure or _refusal(response)
        raise failure or NotFound("not found")

    async def _patiently(self, endpoint: Endpoint, query: _Request, *, again: bool) -> httpx.Response:
        """The response of one server. With `again`, it retries if that is busy or hangs up."""
        delays = iter(BACKOFF if again else ())
        while True:
            delay = next(delays, None)
            try:
                response = await self._send(endpoint, query)
            except httpx.HTTPError as error:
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

    async def _send(self, endpoint: Endpoint, request: _Request) -> httpx.Response:
        """One request, repeated with credentials if the server wants them, and as GET if it knows no HEAD."""
        client = await self._client(endpoint)
        response = await self._once(client, endpoint, request)
        if response.status_code == 401:
            await response.aclose()
            allowed = await self._authorize(client, response.headers.get("WWW-Authenticate", ""))
            if allowed and allowed != self._allowed.get(endpoint):
                self._allowed[endpoint] = allowed
                response = await self._once(client, endpoint, request)
        if (response.status_code, request.method) == (405, "HEAD"):
            await response.aclose()
            return await self._send(endpoint, request._replace(method="GET"))
        return response

    def _url(self, endpoint: Endpoint, request: _Request) -> httpx.URL:
        url = httpx.URL(f"{endpoint.url}/{self._repository}/{request.path}")
        return url.copy_merge_params({"ns": self._registry}) if endpoint.mirror else url

    async def _once(self, client: httpx.AsyncClient, endpoint: Endpoint, query: _Request) -> httpx.Response:
        headers = {"Accept": ACCEPT, "Accept-Encoding": "identity"}
        if endpoint in self._allowed:
            headers["Authorization"] = self._allowed[endpoint]
        if query.start:
            headers["Range"] = f"bytes={query.start}-"
        request = client.build_request(query.method, self._url(endpoint, query), headers=headers)
        return await client.send(request, stream=True)

    async def _authorize(self, client: httpx.AsyncClient, wanted: str) -> str:
        """The header Authorization for a server that `wanted` one. Empty without credentials for it."""
        fields = {name.lower(): value for name, value in re.findall(r'(\w+)="([^"]*)"', wanted)}
        credential = httpx.BasicAuth(*self._authorization) if self._authorization else None
        if re.search(r"\bbearer\b", wanted, re.I) and "realm" in fields:
            query = {"scope": f"repository:{self._repository}:pull"}
            query |= {name: fields[name] for name in ("service", "scope") if name in fields}
            response = await client.get(
                httpx.URL(fields["realm"]).copy_merge_params(query),
                auth=credential or httpx.USE_CLIENT_DEFAULT,
            )
            if response.status_code != 200:
                kind = "oauth" if credential else "anonymous"
                raise RuntimeFailure(
                    f"failed to authorize: failed to fetch {kind} token: unexpected status from "
                    f"GET request to {response.url}: {_status(response)}"
                )
            return f"Bearer {_token(response)}"
        if self._authorization is None:
            return ""
        return "Basic " + base64.b64encode(":".join(self._authorization).encode()).decode()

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
                follow_redirects=True,
                trust_env=False,
            )
            self._clients[endpoint] = await self._open.enter_async_context(client)
        return self._clients[endpoint]


def tls_context(endpoint: Endpoint) -> ssl.SSLContext:
    """Trusts the machine's authorities and the endpoint's own. Raises OSError."""
    context = client_context(installed.ca_bundle(), insecure=not endpoint.verify)
    for authority in endpoint.authorities:
        context.load_verify_locations(authority)
    for certificate, key in endpoint.certificates:
        context.load_cert_chain(certificate, key)
    return context


def _token(response: httpx.Response) -> str:
    try:
        message = response.json()
        return str(message.get("token") or message["access_token"])
    except (ValueError, LookupError, AttributeError) as error:
        raise RuntimeFailure(f"failed to authorize: {response.url} returned no token") from error


def _status(response: httpx.Response) -> str:
    return f"{response.status_code} {response.reason_phrase}".strip()


def _refusal(response: httpx.Response) -> RuntimeFailure:
    request = f"{response.request.method} request to {response.url}"
    status = f"unexpected status from {request}: {_status(response)}"
    if response.status_code in (401, 403):
        return RuntimeFailure(
            f"pull access denied, repository does not exist or may require authorization: {status}"
        )
    return Interrupted(status) if response.status_code in BUSY else RuntimeFailure(status)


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
