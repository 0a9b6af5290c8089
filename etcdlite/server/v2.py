"""etcd's v2 API on the client port: `/v2/keys`, `/v2/members` and `/v2/machines`."""

from __future__ import annotations

import asyncio
import html
import json
import time
from typing import Any, Final
from urllib.parse import quote

from componentbase.tasks import until_one_returns
from etcdlite.mvcc.errors import StoreError
from etcdlite.pb.internal_pb2 import InternalRaftRequest, V2Request
from etcdlite.server.context import Member
from etcdlite.server.gateway import Receive, Scope, Send
from etcdlite.server.v2members import Members, Refused
from etcdlite.v2 import request as v2request
from etcdlite.v2.errors import Code, V2Error
from etcdlite.v2.events import KEPT, Event, Watcher, encode
from etcdlite.v2.tree import clean

_BACKLOG: Final = 2 * KEPT  # events that wait for a slow client
_JSON: Final = "application/json"
_METHODS: Final = ("HEAD", "GET", "PUT", "POST", "DELETE")


class V2:
    """An ASGI application for paths that begin with `/v2/`."""

    def __init__(self, member: Member) -> None:
        self._member, self._members = member, Members(member)
        self._tree = member.state_machine.v2

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        reply = _Reply(scope, send)
        path, method = scope["path"], scope["method"]
        short = clean(path) + "/" * (path.endswith("/") and path != "/")
        if short != path:
            query = scope["query_string"].decode("latin-1")
            location = quote(short) + f"?{query}" * bool(query)
            link = f'<a href="{html.escape(location)}">Moved Permanently</a>.\n\n' * (method == "GET")
            return await reply.end(301, link, "text/html; charset=utf-8", location=location)
        status = self._member.requests.consensus.status()
        reply.add("X-Etcd-Cluster-Id", f"{status.cluster_id:x}")
        kind, _, rest = path.removeprefix("/v2/").partition("/")
        try:
            if kind == "keys":
                await self._keys(f"/{rest}", method, scope, receive, reply)
            elif kind == "members":
                await self._serve_members(rest, method, scope, receive, reply)
            elif path == "/v2/machines" and method in ("GET", "HEAD"):
                urls = sorted(url for each in status.members.values() for url in each.client_urls)
                await reply.end(200, ", ".join(urls))
            elif kind in ("auth", "stats"):
                raise Refused(501, f"etcdlite: /v2/{kind} is not supported")
            else:
                await reply.end(404, "404 page not found\n")
        except Refused as error:
            await reply.end(error.status, encode({"message": error.text}), _JSON)

    async def _serve_members(
        self, rest: str, method: str, scope: Scope, receive: Receive, reply: _Reply
    ) -> None:
        try:
            body = await _body(receive, self._limit) if method in ("PUT", "POST") else b""
        except V2Error as error:
            raise Refused(400, error.cause) from error
        status, found = await self._members.serve(method, rest, _header(scope, b"content-type"), body)
        await reply.end(status, b"" if found is None else encode(found) + b"\n", _JSON)

    @property
    def _limit(self) -> int:
        return 3 * self._member.settings.max_request_bytes  # an escape turns one byte into three

    # -- keys

    async def _keys(self, path: str, method: str, scope: Scope, receive: Receive, reply: _Reply) -> None:
        if method not in _METHODS:
            return await reply.end(405, "Method Not Allowed\n", allow=",".join(_METHODS))
        try:
            body = await _body(receive, self._limit) if method in ("PUT", "POST") else b""
            kind = _header(scope, b"content-type")
            parsed = v2request.parse(method, path, scope["query_string"], kind, body, time.time_ns())
            self._check_user()
            if parsed.wait and not parsed.quorum:
                await self._watch(parsed, receive, reply)
            elif method in ("GET", "HEAD"):
                await self._read(parsed, reply)
            else:
                await self._write(parsed, reply)
        except V2Error as error:
            reply.add("X-Etcd-Index", error.index)
            await reply.end(error.status, encode(error.shown()) + b"\n", _JSON)

    def _check_user(self) -> None:
        """Refuse clients while authentication is on: this API has no users. Raises V2Error."""
        if self._member.state_machine.auth.enabled:
            raise V2Error(Code.UNAUTHORIZED, "Insufficient credentials")

    async def _read(self, parsed: v2request.KeysRequest, reply: _Reply) -> None:
        if parsed.quorum:
            try:
                await self._member.requests.confirm()
            except StoreError as error:
                raise V2Error(Code.RAFT_INTERNAL, error.text) from error
        event = self._tree.get(parsed.request.path, time.time_ns(), recursive=parsed.request.recursive)
        self._add_position(reply, self._tree.index)
        await reply.end(200, encode(event.shown()) + b"\n", _JSON)

    async def _write(self, parsed: v2request.KeysRequest, reply: _Reply) -> None:
        """Propose a write of v2. The rules in `validate.py` are for v3, and do not apply here."""
        try:
            self._member.check_space(len(parsed.request.value))
            applied = await self._member.requests.submit(InternalRaftRequest(v2=parsed.request))
        except StoreError as error:
            raise V2Error(Code.RAFT_INTERNAL, error.text) from error
        found = json.loads(applied.body)
        if "errorCode" in found:
            raise V2Error(Code(found["errorCode"]), found.get("cause", ""), found["index"])
        event = Event(found["action"], found["node"], found.get("prevNode"))
        self._add_position(reply, event.index)
        changes = event.action in ("set", "create", "update", "compareAndSwap")
        shown = {"action": event.action} if parsed.no_value and changes else event.shown()
        await reply.end(201 if event.creates else 200, encode(shown) + b"\n", _JSON)

    def _add_position(self, reply: _Reply, index: int) -> None:
        status = self._member.requests.consensus.status()
        reply.add("X-Etcd-Index", index)
        reply.add("X-Raft-Index", status.applied_index)
        reply.add("X-Raft-Term", status.term)

    async def _watch(self, parsed: v2request.KeysRequest, receive: Receive, reply: _Reply) -> None:
        """Respond with the next event, and with `stream` with all that follow."""
        events: asyncio.Queue[Event | None] = asyncio.Queue()

        def notify(event: Event | None) -> bool:
            has_capacity = event is not None and events.qsize() < _BACKLOG
            events.put_nowait(event if has_capacity else None)
            return has_capacity and parsed.stream

        watcher = Watcher(clean(parsed.request.path), parsed.request.recursive, notify)
        self._add_position(reply, self._tree.index)
        self._tree.events.watch(watcher, parsed.since, self._tree.index)
        try:
            await reply.begin(200, _JSON)
            await until_one_returns(_deliver(events, reply, stream=parsed.stream), _leave(receive))
        finally:
            self._tree.events.remove(watcher)
        await reply.write(b"", last=True)


def sync(now: int) -> InternalRaftRequest:
    """The request that deletes all keys that have expired."""
    return InternalRaftRequest(v2=V2Request(method="SYNC", path="/", time=now))


async def _deliver(events: asyncio.Queue[Event | None], reply: _Reply, *, stream: bool) -> None:
    """Send events. None cancels the watch."""
    while (event := await events.get()) is not None:
        await reply.write(encode(event.shown()) + b"\n")
        if not stream:
            return


async def _leave(receive: Receive) -> None:
    """Wait until the client disconnects."""
    while (await receive())["type"] == "http.request":
        pass


async def _body(receive: Receive, limit: int) -> bytes:
    """The whole body. Raises V2Error if it is too large or cut off."""
    body, more = bytearray(), True
    while more:
        event = await receive()
        if event["type"] != "http.request":
            raise V2Error(Code.INVALID_FORM, "unexpected EOF")
        body += event.get("body", b"")
        more = event.get("more_body", False)
        if len(body) > limit:
            raise V2Error(Code.INVALID_FORM, "http: POST too large")
    return bytes(body)


def _header(scope: Scope, name: bytes) -> str:
    return next((value.decode("latin-1") for key, value in scope["headers"] if key.lower() == name), "")


class _Reply:
    """A response in the making."""

    def __init__(self, scope: Scope, send: Send) -> None:
        self._is_head, self._send = scope["method"] == "HEAD", send
        self._headers: list[tuple[bytes, bytes]] = []

    def add(self, name: str, value: Any) -> None:
        """Add a header."""
        self._headers.append((name.encode(), str(value).encode("latin-1")))

    async def begin(self, status: int, kind: str) -> None:
        """Send the headers of a response whose length is unknown."""
        self.add("Content-Type", kind)
        await self._send({"type": "http.response.start", "status": status, "headers": self._headers})

    async def write(self, data: bytes, *, last: bool = False) -> None:
        """Send a part of the body."""
        await self._send({"type": "http.response.body", "body": data, "more_body": not last})

    async def end(
        self, status: int, body: str | bytes, kind: str = "text/plain; charset=utf-8", **headers: str
    ) -> None:
        """Send a whole response."""
        data = body.encode() if isinstance(body, str) else body
        for name, value in headers.items():
            self.add(name.title(), value)
        if status != 204:
            self.add("Content-Length", len(data))
        await self.begin(status, kind)
        await self.write(b"" if self._is_head else data, last=True)
