"""The chain that every request passes, as a plain ASGI application.

Request info, authentication, audit, impersonation, flow control and authorization run in this order. Then the
request goes to another API server, to the handler for resources, or to the shell. Around the chain are the
deadline, the conversion of errors to a Status, and metrics.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, Protocol

from apimachinery import errors
from apimachinery.errors import StatusError
from apiserver.auth.authenticate import Authenticates
from apiserver.auth.authorize import Decision, Union, attributes_of, refusal
from apiserver.auth.pending import decided, settled
from apiserver.flowcontrol.flow import FlowControl, is_long_running
from apiserver.request.ids import new_uid
from apiserver.request.info import RequestInfo, parse
from apiserver.request.message import (
    STATE,
    Answer,
    App,
    Joined,
    Receive,
    Request,
    Response,
    Scope,
    Send,
    Stream,
    Taken,
    failure,
    head_of,
    make_headers,
    prettified,
    wants_pretty,
)
from apiserver.rest.audit import Audit, Trail
from apiserver.rest.impersonation import Acting
from apiserver.rest.meters import Meters
from apiserver.rest.render import failed
from apiserver.rest.websockets import take_token
from componentbase import metrics
from componentbase.deadlines import Limit, Timetable
from componentbase.flags import parse_duration
from componentbase.tasks import until_one_ends

logger = logging.getLogger("apiserver.chain")

REQUEST_SECONDS = 60.0
SHORTEST = 1e-6
"""Seconds. No request ends within a shorter time, and no timer of the event loop is that exact."""

Handler = Callable[[Request], Awaitable[Answer]]

LONG = metrics.gauge(
    "apiserver_longrunning_requests", "Long-running requests being served.", ("verb", "resource")
)


class Backend(Protocol):
    """Another API server that answers requests."""

    async def handle(self, request: Request) -> Answer: ...


class Chain:
    """The chain. It passes requests for resources to `resources` and all others to the `shell`."""

    def __init__(
        self,
        shell: App,
        resources: Handler,
        *,
        authenticator: Authenticates,
        authorizer: Union,
        flow: FlowControl | None = None,
        audit: Audit | None = None,
        impersonate: Callable[[Request], Acting | None] | None = None,
        elsewhere: Callable[[RequestInfo], Backend | None] | None = None,
        longest: float = REQUEST_SECONDS,
        answered: Callable[[bool], None] = lambda alone: None,
    ) -> None:
        """`elsewhere` returns the other API server that a request is for, None if it is for this one.

        `answered` is called after each complete answer, with True if no other request is in progress.
        """
        self._shell = shell
        self._resources = resources
        self._authenticator = authenticator
        self._authorizer = authorizer
        self._flow = flow or FlowControl()
        self._audit = audit
        self._impersonate = impersonate
        self._elsewhere = elsewhere
        self._longest = longest
        self._answered = answered
        self._limits = Timetable(Limit.expire)
        self._meters = Meters()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            raise ValueError(f"cannot serve scope type {scope['type']!r}")
        started = time.perf_counter()
        request, answer = await self._guarded(scope, receive, send)
        if request is None:
            return await _send_whole(send, failure(errors.bad_request("malformed request")))
        status = 101 if isinstance(answer, Taken) else 200 if answer is None else answer.status
        seconds = time.perf_counter() - started
        trail = None if self._audit is None else await self._trail_of(request, answer)
        if isinstance(answer, Response):
            if request.method == "HEAD":
                answer.body = b""
            elif wants_pretty(request.info, request.headers.get("user-agent", "")):
                answer = prettified(answer)
            await _send_whole(send, answer, request)
            self._answered(not self._limits)
        if request.info.is_resource:  # after the answer: the client need not wait for this
            metrics.later(self._meters.record, request.info, status, seconds)
        if isinstance(answer, Stream):
            try:
                with LONG.labels(request.info.verb, request.info.resource).track_inprogress():
                    await _send_stream(receive, send, answer, request)
            finally:
                if trail is not None:
                    await trail.complete(answer)
        return None

    async def _trail_of(self, request: Request, answer: Answer | None) -> Trail | None:
        """Record the answer for the audit log. Returns the trail; for a stream it is not complete yet."""
        trail: Trail | None = request.trail
        if trail is None:
            if self._audit is not None and isinstance(answer, Response) and answer.status == 401:
                await self._audit.turned_away(request, answer)
            return None
        if isinstance(answer, Stream | Taken):
            await trail.started(answer)
        if not isinstance(answer, Stream):
            await trail.complete(answer, panicked=request.crashed)
        return trail

    async def _guarded(
        self, scope: Scope, receive: Receive, send: Send
    ) -> tuple[Request | None, Answer | None]:
        """Run the chain. Every exception becomes a Status, without internal details."""
        request: Request | None = None
        try:
            info = parse(scope["method"], scope["raw_path"].decode("latin-1"), scope["query_string"])
            request = Request(scope, receive, info, make_headers(scope))
            request.audit_id = request.headers.get("audit-id") or new_uid()
            if is_long_running(info):
                return request, await self._answer(request, send)
            with Limit(self._limits, self._seconds(info) if info.query else self._longest):
                return request, await self._answer(request, send)
        except StatusError as error:
            request = request or _placeholder(scope, receive)
            return request, failed(error, request.headers.get("accept", ""))
        except TimeoutError:
            why = "Timeout: request did not complete within requested timeout - context deadline exceeded"
            return request, failure(errors.timeout(why))
        except Exception:
            logger.exception("request failed: %s %s", scope["method"], scope["path"])
            if request is not None:
                request.crashed = True
            return request, failure(
                errors.internal_error("the server could not handle the request; see its log")
            )

    def _seconds(self, info: RequestInfo) -> float:
        """The deadline of a request in seconds: as the client asks, up to this server's limit.

        Raises 400, or TimeoutError if the client gives it no time at all.
        """
        asked = info.first("timeout")
        try:
            seconds = parse_duration(asked) if asked else 0.0
        except ValueError as error:
            raise errors.bad_request(f"invalid timeout specified in the request URL - {error}") from None
        if 0 < seconds < SHORTEST:
            raise TimeoutError
        return min(seconds, self._longest) if seconds > 0 else self._longest

    async def _answer(self, request: Request, send: Send) -> Answer | None:
        info = request.info
        take_token(request.headers)
        tls = request.extensions.get("tls") or {}
        if tls.get("peer_cert_error") and "authorization" not in request.headers:
            raise errors.unauthorized()  # an invalid certificate is refused, not ignored
        authenticate = self._authenticator.authenticate
        request.user = await decided(authenticate, tls.get("peer_cert_der"), request.headers, info.path)
        if self._audit is not None:
            request.trail = await self._audit.begin(request)
        acting = None if self._impersonate is None else await decided(self._impersonate, request)
        if acting is not None:
            request.caller, request.user = request.user, acting.user
            if request.trail is not None:
                request.trail.constraint = acting.constraint
        place = request.place = self._flow.place(request.user, info)
        if is_long_running(info):
            return await self._authorized(request, send)
        ticket = await self._flow.start(place, request.user, info)
        try:
            return await self._authorized(request, send)
        finally:
            self._flow.finish(place, ticket)

    async def _authorized(self, request: Request, send: Send) -> Answer | None:
        # The request keeps `check`. If that referred to the request, only the collector would free both.
        user, annotations = request.user, request.annotations

        def check(info: RequestInfo) -> None:
            wanted = attributes_of(user, info)
            decision, reason = self._authorizer.authorize(wanted)
            may = decision is Decision.ALLOW
            annotations["authorization.k8s.io/decision"] = "allow" if may else "forbid"
            annotations["authorization.k8s.io/reason"] = reason
            if not may:
                raise refusal(wanted, reason)

        await decided(check, request.info)
        request.authorize = check
        if self._elsewhere is not None and (backend := self._elsewhere(request.info)) is not None:
            return await backend.handle(request)
        if request.info.is_resource:
            return await settled(self._resources, request)
        request.scope[STATE] = request
        try:
            await self._shell(request.scope, request.receive, send)
        finally:
            del request.scope[STATE]
        return None


def _placeholder(scope: Scope, receive: Receive) -> Request:
    """A request with a path that could not be parsed."""
    return Request(scope, receive, RequestInfo(scope.get("path", ""), scope["method"].lower()), {})


def _head(answer: Response | Stream, request: Request | None) -> list[tuple[bytes, bytes]]:
    """The headers: those of the answer, warnings, audit id, and the flow schema and priority level."""
    if request is None:
        return head_of(answer, [])
    head = head_of(answer, request.warnings)
    if request.audit_id:
        head.append((b"audit-id", request.audit_id.encode("latin-1")))
    return head if request.place is None else [*head, *request.place.headers]


async def _send_whole(send: Send, answer: Response, request: Request | None = None) -> None:
    head = _head(answer, request)
    await send({"type": "http.response.start", "status": answer.status, "headers": head})
    if isinstance(answer.body, Joined):
        for piece in answer.body:
            await send({"type": "http.response.body", "body": piece, "more_body": True})
    last = b"" if isinstance(answer.body, Joined) else answer.body
    await send({"type": "http.response.body", "body": last, "more_body": False})


async def _send_stream(receive: Receive, send: Send, answer: Stream, request: Request) -> None:
    """Send the chunks until the end. If the client disconnects, the stream is cancelled at once."""

    async def until_gone() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    async def body() -> None:
        await send(
            {"type": "http.response.start", "status": answer.status, "headers": _head(answer, request)}
        )
        # An empty chunk sends the headers at once. Clients wait for them before they
        # treat the watch as established.
        await send({"type": "http.response.body", "body": b"", "more_body": True})
        async for chunk in answer.chunks:
            await send({"type": "http.response.body", "body": chunk, "more_body": True})
        await send({"type": "http.response.body", "body": b"", "more_body": False})

    try:
        await until_one_ends(body(), until_gone())
    except* OSError as gone:
        logger.debug("stream ended: %s", gone)
    finally:
        aclose = getattr(answer.chunks, "aclose", None)
        if aclose is not None:
            await aclose()


Message = MutableMapping[str, Any]
