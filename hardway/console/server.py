"""The console's web server, which serves static files, streams updates, and injects and undoes faults.

There is no login, and anyone who can open the page can break the cluster. The server therefore listens only
on loopback, and `componentbase.portguard` checks every request.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import asdict
from http import HTTPStatus
from pathlib import Path
from typing import Any

from starlette.applications import Starlette
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from componentbase import portguard
from hardway.console import view
from hardway.console.chaosfaults import Refused
from hardway.console.sources import Picture, Sources
from hardway.observe import waterfall
from hardway.webui import files

PAGE = Path(__file__).parent / "page"
HEADERS = files.HEADERS | {"Cache-Control": "no-store"}
PACE = 0.25
"""The minimum interval between messages to a browser, in seconds. Changes within it are combined."""
HEARTBEAT = 3.0  # seconds; the page takes a longer silence for a lost connection
MAX_BODY = 4096
MAX_SECONDS = 3600.0


class Malformed(Exception):
    """The request's body is not valid; the message says why."""


class Console:
    """The web application of the console."""

    def __init__(
        self,
        sources: Sources,
        guard: portguard.Guard,
        *,
        libraries: Path,
        more_routes: Sequence[Route] = (),
    ) -> None:
        self._sources, self._guard = sources, guard
        self._site = files.Site(PAGE, libraries)
        self.objects = "/"
        """The URL of the web UI for the cluster's objects, set once that server is listening."""
        self._routes = Starlette(
            routes=[
                Route("/stream", self._stream),
                Route("/objects", self._objects),
                Route("/traces", self._list_traces),
                Route("/traces/{trace}", self._show_trace),
                Route("/faults", self._inject, methods=["POST"]),
                Route("/faults/{identifier}", self._undo, methods=["DELETE"]),
                *more_routes,
                Route("/{file:path}", self._file),
            ]
        )

    async def app(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle an ASGI request: reject it if the port guard refuses it, and otherwise route it."""
        headers = Headers(scope=scope)
        why = self._guard.of_connection(scope.get("client"), scope.get("server")) or portguard.of_request(
            lambda name: headers.get(name, ""), may_be_linked=scope["path"] == "/"
        )
        status = HTTPStatus.MISDIRECTED_REQUEST if why == portguard.FOREIGN_HOST else HTTPStatus.FORBIDDEN
        await (_problem(status, why) if why else self._routes)(scope, receive, send)

    async def _file(self, request: Request) -> Response:
        found = await asyncio.to_thread(self._site.find, request.path_params["file"])
        if found is None:
            return _problem(HTTPStatus.NOT_FOUND, "no such page")
        return Response(found.body, headers=found.headers)

    async def _objects(self, request: Request) -> Response:
        return RedirectResponse(self.objects, HTTPStatus.SEE_OTHER, HEADERS)

    async def _stream(self, request: Request) -> Response:
        return StreamingResponse(
            changes(self._sources.picture), media_type="text/event-stream", headers=HEADERS
        )

    async def _list_traces(self, request: Request) -> Response:
        tracing = self._sources.subject.tracing
        traces = await asyncio.to_thread(tracing.traces)
        advice = "" if traces.are_collected else await asyncio.to_thread(tracing.advice)
        roots = await asyncio.to_thread(traces.latest_roots)
        listed = [
            {"trace": root.trace, "start": root.start, "label": waterfall.label(root)} for root in roots
        ]
        return JSONResponse({"advice": advice, "traces": listed}, headers=HEADERS)

    async def _show_trace(self, request: Request) -> Response:
        traces = await asyncio.to_thread(self._sources.subject.tracing.traces)
        spans = await asyncio.to_thread(traces.spans_of, request.path_params["trace"])
        if not spans:
            return _problem(HTTPStatus.NOT_FOUND, "no spans of this trace were found")
        laid_out = await asyncio.to_thread(waterfall.lay_out, spans)
        return JSONResponse(asdict(laid_out), headers=HEADERS)

    async def _inject(self, request: Request) -> Response:
        try:
            fault, target, seconds, settings = _order(await _json(request))
            await asyncio.to_thread(self._sources.subject.injector.inject, fault, target, seconds, settings)
        except (Malformed, Refused) as error:
            return _problem(HTTPStatus.BAD_REQUEST, view.without_internals(str(error)))
        await self._sources.look_at_faults(injected=f"{fault} {target}")
        return JSONResponse({}, HTTPStatus.ACCEPTED)

    async def _undo(self, request: Request) -> Response:
        try:
            await asyncio.to_thread(self._sources.subject.injector.undo, request.path_params["identifier"])
        except Refused as error:
            return _problem(HTTPStatus.NOT_FOUND, view.without_internals(str(error)))
        await self._sources.look_at_faults()
        return JSONResponse({})


async def changes(picture: Picture) -> AsyncIterator[bytes]:
    """Yield server-sent events for the console: first the full state, then only the changed sections.

    At most one message is sent every `PACE` seconds. The format is that of WHATWG HTML, section 9.2.
    """
    version = 0
    while True:
        if picture.version > version:
            content, version = picture.since(version), picture.version
            yield b"data: " + content + b"\n\n"
            await asyncio.sleep(PACE)
        else:
            await picture.wait(version, HEARTBEAT)
            if picture.version == version:
                yield b"data: {}\n\n"


async def _json(request: Request) -> Mapping[str, Any]:
    if request.headers.get("content-type", "").split(";")[0] != "application/json":
        raise Malformed("send application/json")
    if int(request.headers.get("content-length") or MAX_BODY + 1) > MAX_BODY:
        raise Malformed(f"the body must be at most {MAX_BODY} bytes, and needs a Content-Length header")
    try:
        body = await request.json()
    except ValueError as error:
        raise Malformed(f"not JSON: {error}") from None
    if not isinstance(body, dict):
        raise Malformed("send a JSON object")
    return body


def _order(body: Mapping[str, Any]) -> tuple[str, str, float, dict[str, str]]:
    unknown = sorted(set(body) - {"fault", "target", "seconds", "settings"})
    if unknown:
        raise Malformed(f"unknown field {unknown[0]!r}")
    fault, target, seconds = body.get("fault"), body.get("target"), body.get("seconds", 0)
    settings = body.get("settings") or {}
    if not isinstance(fault, str) or not isinstance(target, str):
        raise Malformed("fault and target must be strings")
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds <= MAX_SECONDS:
        raise Malformed(f"seconds must be a number between 0 and {MAX_SECONDS:g}")
    if not isinstance(settings, dict) or not all(isinstance(value, str) for value in settings.values()):
        raise Malformed("settings must be a mapping of strings")
    return fault, target, float(seconds), settings


def _problem(status: HTTPStatus, text: str) -> Response:
    return JSONResponse({"error": text}, status, headers=HEADERS)
