"""Content negotiation: which format a request's body has, and which one its response gets.

`Content-Type` names the first. For the second, `Accept` lists what the client can read, best first. Each
choice has an *encoding* (JSON, YAML or protobuf) and may have a *shape*. This is what `kubectl get` sends:

    Accept: application/json;as=Table;v=v1;g=meta.k8s.io, application/json

It means "rows to print, or else the objects themselves". The other shapes have only the metadata of objects,
which is all that the garbage collector needs.

Invariant: formats end at the edge. Whatever was sent, the rest of the server gets the same dict.

Upstream: `endpoints/handlers/negotiation`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from apimachinery import codec, errors
from apimachinery.memo import remembered
from apimachinery.objects import Object
from apiserver.request import protobuf
from apiserver.request.message import JSON, Request

Duplicates = tuple[str, ...]
"""The keys that a body has twice. A dict cannot show them, but strict validation must refuse them."""

YAML = "application/yaml"
ANYTHING = "*/*"
JSON_TYPES = ("", JSON, "text/json")  # a body without a type counts as JSON
LONG_YAML = 32 * 1024  # bytes; up to here, parsing takes some milliseconds
EXCERPT_BYTES = 30

# The shapes.
PLAIN = ""
TABLE = "Table"
PARTIAL = "PartialObjectMetadata"
PARTIAL_LIST = "PartialObjectMetadataList"


@dataclass(frozen=True, slots=True)
class MediaType:
    """The format of a response. The default is the object itself, in JSON."""

    shape: str = PLAIN
    yaml: bool = False
    protobuf: bool = False
    version: str = "v1"  # of `meta.k8s.io`, the group that defines the shapes


class _Choice(NamedTuple):
    """One item of an `Accept` header."""

    encoding: str
    parameters: dict[str, str]


@remembered(256)  # clients repeat a few headers
def choose_media_type(
    header: str,
    *,
    shapes: tuple[str, ...] = (TABLE, PARTIAL, PARTIAL_LIST),
    kind_has_protobuf: bool = True,
    is_watch: bool = False,
) -> MediaType:
    """The client's best choice in an `Accept` header that the endpoint can serve. Raises 406."""
    if not header:
        return MediaType()
    encodings = [JSON, YAML, protobuf.MEDIA_TYPE]
    offered = encodings  # in the error
    for encoding, parameters in _parse_accept(header):
        shape = parameters.get("as", PLAIN)
        if encoding != ANYTHING and encoding not in encodings:
            continue
        wants_shape = shape or parameters.get("g") or parameters.get("v")
        if wants_shape and not (shape in shapes and _names_meta_api(parameters)):
            continue
        is_protobuf = encoding == protobuf.MEDIA_TYPE
        if is_protobuf and not _shape_has_protobuf(shape, kind_has_protobuf):
            continue
        if is_watch and encoding == YAML:  # Kubernetes defines no stream of YAML
            offered = [f"{JSON};stream=watch", protobuf.WATCH_MEDIA_TYPE]
            continue
        version = parameters["v"] if shape else "v1"
        return MediaType(shape, yaml=encoding == YAML, protobuf=is_protobuf, version=version)
    raise errors.not_acceptable(f"only the following media types are accepted: {', '.join(offered)}")


def _names_meta_api(parameters: dict[str, str]) -> bool:
    """True if the parameters give a group and a version in which the shapes exist."""
    return parameters.get("g") == "meta.k8s.io" and parameters.get("v") in ("v1", "v1beta1")


def _shape_has_protobuf(shape: str, kind_has_protobuf: bool) -> bool:
    """Protobuf needs a number for each field. Metadata has them in every kind; a Table's cells have none."""
    if shape == PLAIN:
        return kind_has_protobuf
    return shape in (PARTIAL, PARTIAL_LIST)


def _parse_accept(header: str) -> list[_Choice]:
    """The choices of an `Accept` header, best first. Equal ones stay in the client's order."""
    choices = []
    for item in header.split(","):
        encoding, *assignments = item.split(";")
        parameters = {}
        for assignment in assignments:
            name, _, value = assignment.strip().partition("=")
            parameters[name] = value
        choices.append(_Choice(encoding.strip().lower(), parameters))
    return sorted(choices, key=_rank_choice)


def _rank_choice(choice: _Choice) -> tuple[float, bool]:
    """A higher quality `q` comes first, and then a named type before a wildcard (RFC 9110, 12.5.1)."""
    try:
        quality = float(choice.parameters.get("q", 1))
    except ValueError:
        quality = 1.0
    return -quality, choice.encoding == ANYTHING


def strip_parameters(content_type: str) -> str:
    """`application/json` for `Application/JSON; charset=utf-8`."""
    return content_type.partition(";")[0].strip().lower()


async def read_request_object(
    request: Request, expected_kind: str = "", *, find_duplicates: bool = False
) -> tuple[Object, Duplicates]:
    """Receive the body of a request, and parse it with `parse_object`."""
    body = await request.body()
    content_type = request.headers.get("content-type", "")
    parse = partial(parse_object, body, content_type, expected_kind, find_duplicates=find_duplicates)
    if strip_parameters(content_type) == YAML:
        return await run_in_thread_if_long(parse, body)
    return parse()


def parse_object(
    body: bytes, content_type: str, expected_kind: str = "", *, find_duplicates: bool = False
) -> tuple[Object, Duplicates]:
    """Like `parse_body`, for a body that must be one object. `expected_kind` only words the error."""
    try:
        obj, duplicates = parse_body(body, content_type, find_duplicates=find_duplicates)
        if obj is not None and not isinstance(obj, dict):
            raise errors.bad_request("the body of the request must be one object")
    except errors.StatusError as error:
        if error.code != 400 or not expected_kind:
            raise
        what = f"the object provided is unrecognized (must be of type {expected_kind})"
        raise errors.bad_request(f"{what}: {error} ({_make_excerpt(body)})") from None
    return obj or {}, duplicates  # Go reads `null` as an empty object


def parse_body(body: bytes, content_type: str, *, find_duplicates: bool = False) -> tuple[Any, Duplicates]:
    """Parse a body in any encoding. Raises 415 for an unknown one, and 400 for a malformed body."""
    encoding = strip_parameters(content_type)
    if encoding in JSON_TYPES:
        return codec.parse_json(body, find_duplicates=find_duplicates)
    if encoding == protobuf.MEDIA_TYPE:
        return protobuf.read(body), ()
    if encoding == YAML:
        return codec.parse_yaml(body)
    known = ", ".join((JSON, YAML, protobuf.MEDIA_TYPE))
    raise errors.unsupported_media_type(
        f"the body of the request was in an unknown format - accepted media types include: {known}"
    )


async def run_in_thread_if_long[T](yaml_work: Callable[[], T], text: bytes) -> T:
    """Read or write YAML, which is slow. On the event loop, a long text would stall all other requests."""
    if len(text) > LONG_YAML:
        return await asyncio.to_thread(yaml_work)
    return yaml_work()


def _make_excerpt(body: bytes) -> str:
    """The start of a body for an error message, by which the client sees what it has really sent."""
    if not body:
        return "<empty>"
    start = body[:EXCERPT_BYTES]
    excerpt = start.decode(errors="replace") if start.startswith(b"{") else start.hex()
    return f"{excerpt} ..." if len(body) > EXCERPT_BYTES else excerpt
