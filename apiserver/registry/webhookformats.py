"""Converts a review in YAML or protobuf to JSON. Pure.

kube-apiserver tells the format of a webhook's response by its first bytes, whatever its media type says. We
must read all that it reads: under the failure policy Ignore, a refusal that we cannot read admits a request.
"""

from __future__ import annotations

import base64
import re

import orjson

from apimachinery import yamldoc
from apimachinery.objects import Object
from apimachinery.protobuf import decode, envelope, wire

_JSON_START = re.compile(rb"\s*\{")


def is_json(body: bytes) -> bool:
    """After a byte order mark, JSON counts as YAML."""
    return _JSON_START.match(body) is not None


def to_json(body: bytes) -> bytes:
    """Raises ValueError."""
    try:
        document = _from_protobuf(body) if body.startswith(envelope.MAGIC) else yamldoc.load(body)
        if document is None:
            raise ValueError("the response is empty")
        return orjson.dumps(document)
    except (wire.Malformed, orjson.JSONEncodeError) as error:
        raise ValueError(str(error)) from None


def _from_protobuf(body: bytes) -> Object:
    version, kind, message = envelope.unwrap(body)
    if kind != "AdmissionReview":
        return envelope.read(body)
    # The API does not serve this kind, so the schema table lacks its field numbers.
    review: Object = {"apiVersion": version, "kind": kind}
    response = dict(wire.fields(message)).get(2)
    if isinstance(response, bytes):
        review["response"] = _admission_response(response)
    return review


def _admission_response(message: bytes) -> Object:
    response: Object = {}
    for field in wire.fields(message):
        match field:
            case 1, bytes(uid):
                response["uid"] = _text(uid)
            case 2, int(allowed):
                response["allowed"] = bool(allowed)
            case 3, bytes(status):
                response["status"] = decode.message(status, envelope.META + "Status")
            case 4, bytes(patch):
                response["patch"] = base64.b64encode(patch).decode()
            case 5, bytes(patch_type):
                response["patchType"] = _text(patch_type)
            case 6, bytes(annotation):
                entry = {number: _text(value) for number, value in wire.fields(annotation)}
                response.setdefault("auditAnnotations", {})[entry.get(1, "")] = entry.get(2, "")
            case 7, bytes(warning):
                response.setdefault("warnings", []).append(_text(warning))
    return response


def _text(value: int | bytes) -> str:
    if isinstance(value, int):
        raise wire.Malformed("expected a string")
    return value.decode(errors="replace")
