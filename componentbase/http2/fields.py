"""The rules for header lists (RFC 9113, sections 8.2 and 8.3). Pure."""

from __future__ import annotations

import re
from typing import Final

from componentbase.http2.hpack import Fields

CONNECTION_SPECIFIC: Final = frozenset(
    {"connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade"}
)
_OF_REQUESTS: Final = frozenset({":method", ":path", ":scheme", ":authority"})
# No control characters. To match a whole token is several times as fast as to search it for one of them.
_VALUE: Final = re.compile(r"[^\0-\x08\n-\x1f\x7f]*")
_NAME: Final = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")


class Malformed(ValueError):
    """HTTP/2 itself forbids this header list (section 8.1.1)."""


def _take_pseudo(fields: Fields) -> tuple[dict[str, str], Fields]:
    """The pseudo-headers by name, and the other fields, which are not checked yet. Raises Malformed."""
    pseudo: dict[str, str] = {}
    for name, value in fields:
        if not name.startswith(":") or name in pseudo:
            break
        if not _VALUE.fullmatch(value):
            raise Malformed(f"header {name!r} holds a control character")
        pseudo[name] = value
    return pseudo, fields[len(pseudo) :]


def check_plain(plain: Fields) -> None:
    """Check the fields after the pseudo-headers. Raises Malformed."""
    for name, value in plain:
        if not _VALUE.fullmatch(value):
            raise Malformed(f"header {name!r} holds a control character")
        if name in CONNECTION_SPECIFIC or not _NAME.fullmatch(name):
            raise Malformed(f"header {name!r} may not be here")
        if name == "te" and value.lower() not in ("", "trailers"):
            raise Malformed("header 'te' may only be 'trailers'")


def split(fields: Fields) -> tuple[dict[str, str], Fields]:
    """The pseudo-headers by name, and the other fields. Raises Malformed."""
    pseudo, plain = _take_pseudo(fields)
    check_plain(plain)
    return pseudo, plain


def split_request(fields: Fields) -> tuple[dict[str, str], Fields]:
    """Like `split`, for the headers of a request."""
    pseudo, plain = take_request_line(fields)
    check_plain(plain)
    return pseudo, plain


def take_request_line(fields: Fields) -> tuple[dict[str, str], Fields]:
    """A request's pseudo-headers, and the other fields, which need `check_plain`. Raises Malformed."""
    pseudo, plain = _take_pseudo(fields)
    if not pseudo.keys() <= _OF_REQUESTS:
        raise Malformed("unknown pseudo-header")
    if pseudo.get(":method", "") in ("", "CONNECT"):
        raise Malformed(":method is missing, or is CONNECT")
    if pseudo.get(":scheme") not in ("http", "https"):
        raise Malformed(":scheme must be http or https")
    if (path := pseudo.get(":path", "")) != "*" and not path.startswith("/"):
        raise Malformed(":path must begin with a slash")
    if "@" in pseudo.get(":authority", ""):
        raise Malformed(":authority may not name a user")
    return pseudo, plain


def check_trailers(fields: Fields) -> None:
    """Raises Malformed if the fields may not be trailers."""
    pseudo, _ = split(fields)
    if pseudo:
        raise Malformed("a pseudo-header in trailers")


def content_length(fields: Fields) -> int | None:
    """The announced length of the body. Raises Malformed."""
    given = {value for name, value in fields if name == "content-length"}
    if not given:
        return None
    text = given.pop()
    if given or not text.isascii() or not text.isdecimal() or len(text) > 18:
        raise Malformed("content-length is not one number")
    return int(text)
