"""Parses and builds the parts of JSON and protobuf bodies that the fault proxy needs. Does no I/O."""

from __future__ import annotations

from typing import Any

import orjson

from apimachinery import errors
from apiserver.request import info, protobuf
from hardway.testing.faults.rules import WRITES, Request

MODIFIED = "the object has been modified; please apply your changes to the latest version and try again"
REASONS = {401: "Unauthorized", 403: "Forbidden", 422: "Invalid", 503: "ServiceUnavailable", 504: "Timeout"}


def request_of(method: str, target: bytes, body: bytes) -> tuple[Request, str]:
    """Parse an HTTP request into a Request record, and return it with the resourceVersion from its query."""
    path, _, query = target.partition(b"?")
    try:
        requested = info.parse(method, path.decode("latin-1"), query)
    except errors.StatusError:  # the API server will reject this request
        return Request(method.lower(), path.decode("latin-1")), ""
    namespace = "" if requested.resource == "namespaces" else requested.namespace
    request = Request(
        requested.verb, requested.path, requested.group, requested.resource, requested.subresource, namespace
    )
    sent = decode(body) if requested.verb in WRITES else {}
    request.name = requested.name or field(sent, "metadata", "name")
    versions = (field(sent, part, "resourceVersion") for part in ("metadata", "preconditions"))
    request.conditional = requested.verb != "create" and any(versions)
    request.dry_run = bool(requested.first("dryRun") or sent.get("dryRun"))
    return request, requested.first("resourceVersion")


def decode(body: bytes) -> dict[str, Any]:
    """Decode a JSON or protobuf body into an object. Return {} if it does not contain one."""
    try:
        found = protobuf.read(body) if body.startswith(protobuf.MAGIC) else orjson.loads(body)
    except ValueError, errors.StatusError:
        return {}
    return found if isinstance(found, dict) else {}


def field(obj: Any, *path: str) -> str:
    for key in path:
        obj = obj.get(key) if isinstance(obj, dict) else None
    return obj if isinstance(obj, str) else ""


def refusal(status: int, request: Request) -> errors.StatusError:
    """Build the error for an injected HTTP status, worded as the API server would word it."""
    about = (request.group, request.resource, request.name)
    match status:
        case 404:
            return errors.not_found(*about)
        case 409 if request.verb == "create" and not request.subresource:
            return errors.already_exists(*about)
        case 409:
            return errors.conflict(*about, MODIFIED)
        case 410:
            return errors.gone("too old resource version")
        case 429:
            return errors.too_many_requests("Too many requests, please try again later.")
        case 500:
            return errors.internal_error("this error was injected by the test")
    return errors.status(status, REASONS.get(status, ""), "this error was injected by the test")


class Frames:
    """Splits a watch stream at event boundaries, so that the proxy can end the watch cleanly."""

    def __init__(self, content_type: bytes) -> None:
        self._is_protobuf = content_type.startswith(protobuf.MEDIA_TYPE.encode())
        self._rest = bytearray()

    def whole(self, piece: bytes) -> bytes:
        """Buffer a chunk of the watch stream, and return the bytes of all events that are now complete."""
        self._rest += piece
        end = 0
        if self._is_protobuf:
            while (size := 4 + int.from_bytes(self._rest[end : end + 4])) <= len(self._rest) - end:
                end += size
        elif b"\n" in piece:
            end = self._rest.rindex(b"\n") + 1
        events = bytes(self._rest[:end])
        del self._rest[:end]
        return events

    def expired(self) -> bytes:
        """Return an encoded 410 Gone watch event, which makes the client list again."""
        status = errors.gone("too old resource version").status
        if self._is_protobuf:
            return protobuf.frame("ERROR", protobuf.write(status))
        return orjson.dumps({"type": "ERROR", "object": status}) + b"\n"

    def expired_message(self) -> str | bytes:
        """Return the 410 Gone watch event as a WebSocket message, which has no length prefix."""
        return as_message(self.expired()[4:] if self._is_protobuf else self.expired())


def as_message(event: bytes) -> str | bytes:
    """Convert a watch event to a WebSocket message: text for JSON, and binary for protobuf."""
    return event.decode(errors="replace") if event.startswith(b"{") else event
