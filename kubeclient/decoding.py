"""Turns the bytes of a response into an object or a StatusError. Pure.

The API server has decoded its own objects by their schemas, so they are only parsed here. But it passes on
the responses of extension servers as they are, and those can hold anything. Controllers meet them without
asking: the garbage collector watches every resource.

A response that does not fit counts as a 500. So callers need no second kind of error, and retry it as usual.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import orjson

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject, Object
from apimachinery.schema import responses
from apimachinery.schema.responses import META, MapOf, Schema

MAX_MESSAGE = 16_384  # characters; controllers put errors into conditions, which have a limit
_LIST: Schema = {**responses.TYPE_META, "metadata": META + "ListMeta", "items": ["raw"]}
_OBJECT: Schema = {"metadata": META + "ObjectMeta"}
_EVENT: Schema = {"type": "string", "object": MapOf("raw")}
# Every daemon gets errors. With the built-in type, each would load the table of all schemas (4 MB).
_STATUS: Schema = {
    **dict.fromkeys(("apiVersion", "kind", "status", "message", "reason"), "string"),
    "metadata": {"continue": "string"},
    "code": "int32",
    "details": {
        **dict.fromkeys(("name", "group", "kind", "uid"), "string"),
        "causes": [dict.fromkeys(("reason", "message", "field"), "string")],
        "retryAfterSeconds": "int32",
    },
}
_OWNER_FIELDS = ("apiVersion", "kind", "name", "uid")
_REASONS: dict[int, Callable[[str], StatusError]] = {
    400: errors.bad_request,
    401: errors.unauthorized,
    406: errors.not_acceptable,
    410: errors.gone,
    413: errors.too_large,
    415: errors.unsupported_media_type,
    429: errors.too_many_requests,
    503: errors.service_unavailable,
    504: errors.timeout,
}
_PLAIN_REASONS = {403: "Forbidden", 404: "NotFound", 405: "MethodNotAllowed", 409: "Conflict", 422: "Invalid"}


def invalid_response(problem: object) -> StatusError:
    return errors.status(500, "InternalError", f"the response is not valid: {problem}"[:MAX_MESSAGE])


def decode(document: Any, schema: Schema) -> Object:
    """The fields of `schema` in a body or a parsed document. Raises StatusError."""
    read = responses.decode if isinstance(document, bytes) else responses.decode_parsed
    try:
        decoded: Object = read(document, schema)
    except responses.Malformed as error:
        raise invalid_response(error) from None
    return decoded


def parse(body: bytes) -> Object:
    """Any JSON object. Raises StatusError."""
    try:
        document = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise invalid_response(error) from None
    if not isinstance(document, dict):
        raise invalid_response("it is no JSON object")
    return document


def decode_object(obj: Any, *, namespaced: bool) -> Object:
    """An object of an unknown kind, whose metadata a controller can rely on. Raises StatusError."""
    metadata = decode(obj, _OBJECT).get("metadata", {})
    if not metadata.get("name") or (namespaced and not metadata.get("namespace")):
        raise invalid_response("an object lacks its name or namespace")
    for reference in metadata.get("ownerReferences", ()):
        if not all(reference.get(field) for field in _OWNER_FIELDS):
            raise invalid_response("an owner reference is incomplete")
    return {**obj, "metadata": metadata}


def decode_list(document: AnyObject, *, namespaced: bool) -> Object:
    """A page of such objects. It has `metadata` and `items`. Raises StatusError."""
    page = decode(document, _LIST)
    items = [decode_object(item, namespaced=namespaced) for item in page.get("items", ())]
    return {"metadata": {}, **page, "items": items}


def decode_event(document: Any, *, namespaced: bool) -> Object:
    """An event of a watch of such objects. It has `type` and `object`. Raises StatusError."""
    event: Object = {"type": "", "object": {}, **decode(document, _EVENT)}
    if event["type"] == "ERROR":
        event["object"] = _decode_status(event["object"])
    elif event["type"] == "BOOKMARK":
        event["object"] |= {"metadata": {}, **decode(event["object"], _OBJECT)}
    else:
        event["object"] = decode_object(event["object"], namespaced=namespaced)
    return event


def _decode_status(document: Object) -> Object:
    status = decode(document, _STATUS)
    return {**status, "message": status.get("message", "")[:MAX_MESSAGE]}


def find_status(response: bytes) -> Object | None:
    """The body as a Status; None if it is none."""
    try:
        body = _decode_status(parse(response))
    except StatusError:
        return None
    return body if body.get("kind") == "Status" else None


def failure(status: int, headers: Mapping[str, str], response: bytes) -> StatusError:
    """The server's Status, or a constructed one if the response has none (from a proxy, for example)."""
    if body := find_status(response):
        body.setdefault("code", status)
        return StatusError(body, dict(headers))
    text = response[:2048].decode("utf-8", "replace").strip() or f"the server returned {status}"
    made = _REASONS.get(status, errors.internal_error)(text)
    if reason := _PLAIN_REASONS.get(status):
        made.status.update(reason=reason, message=text)
    made.status["code"] = status
    return StatusError(made.status, {**made.headers, **headers})
