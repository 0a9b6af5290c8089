"""The rules for header lists (RFC 9113, sections 8.2 and 8.3). Pure."""

from __future__ import annotations

import re
from typing import Final

from componentbase.http2.hpack import Fields

CONNECTION_SPECIFIC: Final = frozenset(
    {"connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade"}
)
_NEEDED: Final = frozenset({":method", ":path", ":scheme"})
_ALLOWED: Final = _NEEDED | {":authority"}
_NAME: Final = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")


class Malformed(ValueError):
    """HTTP/2 itself forbids this header list (section 8.1.1)."""


def split(fields: Fields) -> tuple[dict[str, str], Fields]:
    """The pseudo-headers by name, and the other fields. Raises Malformed."""
    pseudo: dict[str, str] = {}
    for position, (name, value) in enumerate(fields):
        if "\r" in value or "\n" in value or "\0" in value:
            raise Malformed(f"header {name!r} holds a line break")
        if position == len(pseudo) and name.startswith(":") and name not in pseudo:
            pseudo[name] = value
        elif name in CONNECTION_SPECIFIC or not _NAME.fullmatch(name):
            raise Malformed(f"header {name!r} may not be here")
    return pseudo, fields[len(pseudo) :]


def split_request(fields: Fields) -> tuple[dict[str, str], Fields]:
    """Like `split`, for the head of a request."""
    pseudo, plain = split(fields)
    if not pseudo.keys() >= _NEEDED or not pseudo[":path"]:
        raise Malformed("a request needs :method, :scheme and :path")
    if not pseudo.keys() <= _ALLOWED:
        raise Malformed("unknown pseudo-header")
    return pseudo, plain
