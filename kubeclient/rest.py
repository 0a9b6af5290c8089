"""The REST client: one method per verb, errors as the server's `Status`, watch as a stream of events.

Requests are sent again in these cases:

    never reached the server                      any request, within the attempts
    429, with the server's Retry-After            any request: the server reports that it did nothing
    5xx with Retry-After, or a broken connection  GET only: the caller of a write must check if it happened
"""

from __future__ import annotations

import asyncio
import gc
import logging
import random
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple, Self, cast
from urllib.parse import urlencode, urlsplit

import orjson

from apimachinery import errors, objects
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject, Object
from componentbase import tracing, version
from componentbase.backoff import Backoff
from componentbase.clock import Clock, RealClock
from componentbase.tasks import deadline
from kubeclient import decoding
from kubeclient import transport as transports
from kubeclient.http1.message import ConnectionFailed, NotSent, Request, Response, Stream, Transport
from kubeclient.ratelimit import TokenBucket
from kubeclient.requestmetrics import send_and_record
from kubeclient.resources import BUILT_IN_GROUPS, GVR
from kubeclient.transport import NotInCluster, Target

__all__ = [
    "APPLY",
    "JSON_PATCH",
    "MERGE",
    "STRATEGIC",
    "ConnectionFailed",
    "NotInCluster",
    "RawResponse",
    "RestClient",
    "StatusError",
    "WatchEvent",
]

log = logging.getLogger(__name__)

MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"
APPLY = "application/apply-patch+yaml"

Params = Mapping[str, Any]

REQUEST_TIMEOUT = 34.0
"""Seconds without a byte of a response.

It is more than 30, the apiserver's own limit for requests.
"""
WATCH_IDLE = 150.0
"""Seconds without an event or bookmark after which a watch is closed.

Servers send a bookmark every minute.
"""
_WATCH_MINIMUM = 300
_LONG_BODY = 64 << 10  # bytes
_ATTEMPTS = 4
_THROTTLED_ATTEMPTS = 10
_LONGEST_RETRY_AFTER = 60  # seconds; a longer wait is up to the caller's queue, and must not hold its worker


class WatchEvent(NamedTuple):
    """ADDED, MODIFIED, DELETED or BOOKMARK, with the object. A bookmark only has a resourceVersion."""

    type: str
    object: dict[str, Any]


@dataclass(frozen=True, slots=True)
class RawResponse:
    """The complete response of a `raw` request."""

    status: int
    headers: Mapping[str, str]
    content: bytes

    def json(self) -> Any:
        return orjson.loads(self.content)


class RestClient:
    """A client of one apiserver, or of the load balancer in front of several.

    Use it as an async context manager. `qps` > 0 limits the requests per second, with `burst` at once, as in
    client-go; 0 means no limit. All methods except `raw` raise StatusError for an error response, and
    ConnectionFailed when there is no response.
    """

    def __init__(
        self,
        target: Target,
        *,
        user_agent: str = "hardway",
        qps: float = 0,
        burst: int = 0,
        timeout: float = REQUEST_TIMEOUT,
        transport: Transport | None = None,
        clock: Clock | None = None,
        rng: Callable[[], float] = random.random,
    ) -> None:
        self._target = target
        self._transport = transport
        self._clock = clock or RealClock()
        self._rng = rng
        base = urlsplit(target.server.rstrip("/"))
        self._host = base.netloc
        self._prefix = base.path.encode("ascii")
        self._bucket = TokenBucket(qps, max(burst, 1), self._clock.monotonic()) if qps > 0 else None
        self._timeout = timeout
        agent = f"{user_agent}/{version.GIT_VERSION}".encode("ascii")
        self._headers = [
            (b"Host", base.netloc.encode("ascii")),
            (b"User-Agent", agent),
            (b"Accept", b"application/json"),
        ]

    @classmethod
    def from_kubeconfig(cls, path: str | Path, *, user_agent: str = "hardway") -> Self:
        """A client for the current context. Raises pki.kubeconfig.KubeconfigError, OSError, ssl.SSLError."""
        return cls(transports.from_kubeconfig(path), user_agent=user_agent)

    @classmethod
    def connect(cls, kubeconfig: str, *, user_agent: str) -> Self:
        """A client from a kubeconfig. With the empty path, it is the pod's service account."""
        return cls(transports.load(kubeconfig), user_agent=user_agent)

    async def __aenter__(self) -> Self:
        if self._transport is None:
            self._transport = transports.open_transport(self._target)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._transport is not None:
            await self._transport.aclose()
            self._transport = None

    @property
    def server(self) -> str:
        """The URL of the API server."""
        return self._target.server

    def within(self, seconds: float) -> AbstractAsyncContextManager[None]:
        """Limit the time of a block of requests. It raises a TimeoutError that names the server."""
        return deadline(seconds, f"the API server at {self.server}")

    # -- verbs -----------------------------------------------------------------------------------------------

    # A response has the type of its resource. Some subresources, such as `scale` and `token`, return another
    # kind. Read those through `gvr.untyped`.

    async def get[ObjectT: AnyObject](
        self,
        gvr: GVR[ObjectT],
        name: str,
        namespace: str | None = None,
        *,
        subresource: str | None = None,
        params: Params | None = None,
    ) -> ObjectT:
        obj: ObjectT = await self._call("GET", gvr.path(namespace, name, subresource), params)
        if subresource or gvr.group in BUILT_IN_GROUPS:
            return obj
        return cast("ObjectT", decoding.decode_object(obj, namespaced=gvr.namespaced))

    async def list[Decoded = Object](
        self,
        gvr: GVR,
        namespace: str | None = None,
        *,
        label_selector: str | None = None,
        field_selector: str | None = None,
        resource_version: str | None = None,
        limit: int = 0,
        continue_: str | None = None,
        precedes_watch: bool = False,
    ) -> Decoded:
        """One page: the raw List object. `metadata.continue` is the token for the next page."""
        params = _selection(label_selector, field_selector)
        params |= {"resourceVersion": resource_version, "limit": limit or None, "continue": continue_}
        page: Any = await self._call("GET", gvr.path(namespace), params, precedes_watch=precedes_watch)
        if gvr.group in BUILT_IN_GROUPS:
            return cast("Decoded", page)
        return cast("Decoded", decoding.decode_list(page, namespaced=gvr.namespaced))

    async def create[ObjectT: AnyObject](
        self,
        gvr: GVR[ObjectT],
        obj: AnyObject,
        namespace: str | None = None,
        *,
        name: str | None = None,
        subresource: str | None = None,
        params: Params | None = None,
    ) -> ObjectT:
        """POST `obj`, or with `name` and `subresource` to a subresource (`binding`, `eviction`, `token`)."""
        namespace = namespace or obj.get("metadata", {}).get("namespace")
        if gvr.namespaced and not namespace:
            raise ValueError(f"creating {gvr.qualified} needs a namespace")
        return await self._call("POST", gvr.path(namespace, name, subresource), params, obj)

    async def update[ObjectT: AnyObject](
        self,
        gvr: GVR[ObjectT],
        obj: AnyObject,
        *,
        subresource: str | None = None,
        params: Params | None = None,
    ) -> ObjectT:
        """PUT `obj` in place of the stored object.

        If it has a resourceVersion, that must still be current.
        """
        metadata = obj["metadata"]
        path = gvr.path(metadata.get("namespace"), metadata["name"], subresource)
        return await self._call("PUT", path, params, obj)

    async def update_status[ObjectT: AnyObject](
        self, gvr: GVR[ObjectT], obj: AnyObject, status: AnyObject
    ) -> ObjectT:
        """Replace the status of the version of `obj` that was read."""
        return await self.update(gvr, objects.with_status(obj, status), subresource="status")

    async def patch[ObjectT: AnyObject](
        self,
        gvr: GVR[ObjectT],
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        content_type: str = MERGE,
        subresource: str | None = None,
        params: Params | None = None,
    ) -> ObjectT:
        path = gvr.path(namespace, name, subresource)
        return await self._call("PATCH", path, params, patch, content_type)

    async def delete(
        self, gvr: GVR, name: str, namespace: str | None = None, *, options: AnyObject | None = None
    ) -> dict[str, Any]:
        """Delete by name; `options` is a DeleteOptions.

        Returns the object, or a Status once it is deleted.
        """
        return await self._call("DELETE", gvr.path(namespace, name), None, _delete_options(options))

    async def delete_object(self, gvr: GVR, obj: AnyObject, **options: object) -> dict[str, Any]:
        """Delete this very object. If another one has its name by now, the UID causes a conflict."""
        options = {"preconditions": {"uid": objects.uid(obj)}, **options}
        return await self.delete(gvr, objects.name(obj), objects.namespace(obj), options=options)

    async def delete_collection(
        self,
        gvr: GVR,
        namespace: str | None = None,
        *,
        label_selector: str | None = None,
        field_selector: str | None = None,
        options: AnyObject | None = None,
    ) -> dict[str, Any]:
        params = _selection(label_selector, field_selector)
        return await self._call("DELETE", gvr.path(namespace), params, _delete_options(options))

    async def watch(
        self,
        gvr: GVR,
        namespace: str | None = None,
        *,
        resource_version: str,
        label_selector: str | None = None,
        field_selector: str | None = None,
        timeout_seconds: int | None = None,
        bookmarks: bool = True,
    ) -> AsyncGenerator[WatchEvent]:
        """Changes after `resource_version`, until the server closes the watch (by default in 5 to 10 min).

        Raises StatusError for an ERROR event (410 when the version is compacted), and ConnectionFailed when
        the connection breaks or is silent for WATCH_IDLE seconds. Close the generator when leaving it early.
        """
        seconds = timeout_seconds or int(_WATCH_MINIMUM * (1 + self._rng()))
        params = _selection(label_selector, field_selector)
        params |= {"watch": "1", "resourceVersion": resource_version, "timeoutSeconds": seconds}
        if bookmarks:
            params["allowWatchBookmarks"] = "true"
        request = self._request("GET", gvr.path(namespace), params)
        request.timeout = min(WATCH_IDLE, seconds + REQUEST_TIMEOUT)
        request.stream = True
        response = await self._send(request)
        if response.status != 200 or response.stream is None:
            raise decoding.failure(response.status, response.headers, await response.read())
        try:
            async for line in _lines(response.stream):
                event = orjson.loads(line)
                if gvr.group not in BUILT_IN_GROUPS:
                    event = decoding.decode_event(event, namespaced=gvr.namespaced)
                if event["type"] == "ERROR":
                    raise StatusError(event["object"])
                yield WatchEvent(event["type"], event["object"])
        except (ConnectionFailed, orjson.JSONDecodeError) as error:
            raise ConnectionFailed(f"watch {gvr.qualified}: {error}") from error
        finally:
            await response.stream.aclose()

    async def raw(
        self,
        method: str,
        path: str,
        *,
        params: Params | None = None,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> RawResponse:
        """Send any request and return any response unchanged. Raises ConnectionFailed."""
        request = self._request(method, path, params, body, None, headers)
        response = await self._send(request)
        return RawResponse(response.status, response.headers, response.content)

    # -- one request -----------------------------------------------------------------------------------------

    async def _call[Decoded = Object](
        self,
        method: str,
        path: str,
        params: Params | None,
        body: Any = None,
        content_type: str = "application/json",
        *,
        precedes_watch: bool = False,
    ) -> Decoded:
        content = orjson.dumps(body) if body is not None else None
        backoff: Backoff | None = None
        attempt = 0
        while True:
            attempt += 1
            if self._bucket is not None:
                await self._clock.sleep(self._bucket.reserve(self._clock.monotonic()))
            request = self._request(method, path, params, content, content_type)
            request.precedes_watch = precedes_watch
            try:
                response = await self._send(request)
            except ConnectionFailed as error:
                may_repeat = method == "GET" or isinstance(error, NotSent)
                if not may_repeat or attempt >= _ATTEMPTS:
                    raise
                backoff = backoff or Backoff(0.05, 2.0, rng=self._rng)
                await self._clock.sleep(backoff.next())
                continue
            if response.status < 400:
                return cast("Decoded", _decode(response.content))
            delay = _retry_delay(method, response.status, response.headers, attempt)
            if delay is None:
                raise decoding.failure(response.status, response.headers, response.content)
            await self._clock.sleep(delay * (1 + 0.1 * self._rng()))

    def _request(
        self,
        method: str,
        path: str,
        params: Params | None = None,
        content: bytes | None = None,
        content_type: str | None = None,
        extra: Mapping[str, str] | None = None,
    ) -> Request:
        headers = self._headers.copy()
        if traceparent := tracing.current():
            headers.append((b"Traceparent", traceparent.encode("ascii")))
        if self._target.token is not None:
            headers.append((b"Authorization", b"Bearer " + self._target.token().encode("ascii")))
        if content is not None and content_type:
            headers.append((b"Content-Type", content_type.encode("ascii")))
        if extra:
            names = {name.lower().encode("latin-1") for name in extra}
            headers = [pair for pair in headers if pair[0].lower() not in names]
            headers += [(name.encode("latin-1"), value.encode("latin-1")) for name, value in extra.items()]
        query = _encode(params)
        target = self._prefix + path.encode("ascii") + (b"?" + query if query else b"")
        return Request(method, target, headers, content, self._timeout)

    async def _send(self, request: Request) -> Response:
        if self._transport is None:
            raise RuntimeError("the client is not open: use it as an async context manager")
        try:
            response = await send_and_record(self._transport, request, self._host)
        except ConnectionFailed as error:
            what = f"{request.method} {self._target.server}{request.path}: {error}"
            raise (NotSent if isinstance(error, NotSent) else ConnectionFailed)(what) from error
        if response.status == 401 and isinstance(self._target.token, transports.TokenFile):
            self._target.token.note_refusal()
        return response


def _decode(response: bytes) -> dict[str, Any]:
    """Decode JSON. A long list makes so many objects that the garbage collector would run many times."""
    large = len(response) > _LONG_BODY and gc.isenabled()
    if large:
        gc.disable()
    try:
        return decoding.parse(response)
    finally:
        if large:
            gc.enable()


async def _lines(stream: Stream) -> AsyncIterator[bytes]:
    """The complete lines of a streamed response. An incomplete last line is dropped."""
    rest = b""
    async for chunk in stream:
        *lines, rest = (rest + chunk).split(b"\n") if rest else chunk.split(b"\n")
        for line in lines:
            if line:
                yield line


def _selection(label_selector: str | None, field_selector: str | None) -> dict[str, Any]:
    return {"labelSelector": label_selector or None, "fieldSelector": field_selector or None}


def _delete_options(options: AnyObject | None) -> dict[str, Any] | None:
    return None if options is None else {"kind": "DeleteOptions", "apiVersion": "v1", **options}


def _encode(params: Params | None) -> bytes:
    """The query string. None omits a parameter, a list repeats it, booleans are in lower case."""
    if not params:
        return b""
    pairs: list[tuple[str, str]] = []
    for name, value in params.items():
        if value is None:
            continue
        values: Iterable[Any] = value if isinstance(value, (list, tuple)) else (value,)
        pairs += [(name, str(each).lower() if isinstance(each, bool) else str(each)) for each in values]
    return urlencode(pairs).encode("ascii")


def _retry_delay(method: str, status: int, headers: Mapping[str, str], attempt: int) -> float | None:
    """Seconds until the request may be sent again; None when it may not."""
    wait = headers.get("retry-after", "")
    if not wait.isdecimal() or float(wait) > _LONGEST_RETRY_AFTER:
        return None
    if status == 429 and attempt < _THROTTLED_ATTEMPTS:
        return max(float(wait), 0.1)
    if method == "GET" and status >= 500 and attempt < _ATTEMPTS:
        return max(float(wait), 0.1)
    return None


async def retry_on_conflict(attempt: Callable[[], Any], *, attempts: int = 5) -> Any:
    """Run `attempt`, which reads, changes and writes, again as long as the write causes a conflict."""
    backoff = Backoff(0.01, 1.0)
    for remaining in range(attempts - 1, -1, -1):
        try:
            return await attempt()
        except StatusError as error:
            if not errors.is_conflict(error) or not remaining:
                raise
            await asyncio.sleep(backoff.next())
    raise AssertionError("unreachable")
