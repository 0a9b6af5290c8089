"""The fake API on the wire: as the transport of a client, and as an ASGI application."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, unquote

import orjson

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient.http1.message import Request, Response, Stream
from kubeclient.resources import GVR
from tests.support.fakeapi.store import Selection, path_of
from tests.support.fakeapi.verbs import Verbs

VERBS = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]


class Call(NamedTuple):
    """A parsed request."""

    method: str
    path: str
    query: dict[str, str]
    body: Object
    content_type: str


class UnknownPath(Exception):
    """No resource is served at this path."""


class Server(Verbs):
    """A subclass overrides `send` for faults of the wire, and `_handle` for more routes."""

    async def send(self, request: Request) -> Response:
        query = dict(parse_qsl(request.target.partition(b"?")[2].decode()))
        body = orjson.loads(request.body) if request.body else {}
        call = Call(request.method, unquote(request.path), query, body, request.header("content-type"))
        try:
            if "watch" in query:
                gvr, namespace, _, _ = self._route(call.path)
                return Response(200, stream=self._watch(Selection(gvr, namespace, query), query))
            return Response(201 if call.method == "POST" else 200, content=orjson.dumps(self._handle(call)))
        except errors.StatusError as error:
            return Response(error.code, content=orjson.dumps(error.status))
        except UnknownPath:
            return Response(404, content=b"404 page not found\n")

    async def aclose(self) -> None:
        """Nothing to close: the API outlives its clients."""

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        response = await self.send(await _read_request(scope, receive))
        headers = [(name.lower().encode(), value.encode()) for name, value in response.headers.items()]
        if response.stream is None:
            headers.append((b"content-length", b"%d" % len(response.content)))
        await send({"type": "http.response.start", "status": response.status, "headers": headers})
        if response.stream is None:
            await send({"type": "http.response.body", "body": response.content})
            return
        async with asyncio.TaskGroup() as group:
            sending = group.create_task(_send_stream(response.stream, send))
            disconnected = group.create_task(receive())
            sending.add_done_callback(lambda _: disconnected.cancel())
            disconnected.add_done_callback(lambda _: sending.cancel())

    def _handle(self, call: Call) -> Object:
        if call.method == "GET" and (document := self._discovery(call.path.rstrip("/"))):
            return document
        gvr, namespace, name, subresource = self._route(call.path)
        is_missing = path_of(gvr, namespace, name) not in self.objects
        if call.method == "POST" or ("apply" in call.content_type and is_missing):
            return self._create(gvr, namespace, call.body)
        if call.method == "PUT":
            return self._update(gvr, call.body, subresource)
        if call.method == "PATCH":
            old = self._get(gvr, namespace, name)
            return self._patch(gvr, old, call.body, call.content_type, subresource)
        if name and call.method == "GET":
            return self._get(gvr, namespace, name)
        if name:
            return self._delete(gvr, namespace, name, call.body)
        selection = Selection(gvr, namespace, call.query)
        if call.method == "GET":
            return self._list(selection, call.query)
        for obj in self.select(selection).values():
            self._delete(gvr, namespace, o.name(obj), call.body)
        return {"kind": "Status", "status": "Success"}

    def _discovery(self, path: str) -> Object | None:
        match path.split("/"):
            case ["", "api"]:
                return {"kind": "APIVersions", "versions": ["v1"]}
            case ["", "apis"]:
                served = sorted({(group, version) for group, version, _ in self.kinds if group})
                groups = [
                    {"name": group, "versions": [{"version": name}], "preferredVersion": {"version": name}}
                    for group, name in served
                ]
                return {"kind": "APIGroupList", "groups": groups}
            case ["", "api", _] | ["", "apis", _, _]:
                api_version = path.split("/", 2)[2]
                kinds = [gvr for gvr in self.kinds.values() if gvr.api_version == api_version]
                resources = [
                    {"name": gvr.resource, "namespaced": gvr.namespaced, "kind": gvr.kind, "verbs": VERBS}
                    for gvr in kinds
                    if not gvr.kind.endswith("Review")
                ]
                return {"kind": "APIResourceList", "resources": resources} if kinds else None
        return None

    def _route(self, path: str) -> tuple[GVR, str, str, str]:
        """The resource, namespace, name and subresource of a path. Raises UnknownPath."""
        match path.strip("/").split("/"):
            case ["api", version, *rest]:
                group = ""
            case ["apis", group, version, *rest]:
                pass
            case _:
                raise UnknownPath(path)
        namespace = ""
        if len(rest) > 2 and rest[0] == "namespaces" and (group, version, rest[2]) in self.kinds:
            _, namespace, *rest = rest
        resource, name, subresource = [*rest, "", "", ""][:3]
        if (group, version, resource) not in self.kinds:
            raise UnknownPath(path)
        return self.kinds[group, version, resource], namespace, name, subresource


async def _read_request(scope: Any, receive: Any) -> Request:
    message = await receive()
    body = message.get("body", b"")
    while message.get("more_body"):
        message = await receive()
        body += message.get("body", b"")
    return Request(scope["method"], scope["raw_path"] + b"?" + scope["query_string"], scope["headers"], body)


async def _send_stream(stream: Stream, send: Any) -> None:
    async with contextlib.aclosing(stream):
        async for line in stream:
            await send({"type": "http.response.body", "body": line, "more_body": True})
    await send({"type": "http.response.body", "body": b""})
