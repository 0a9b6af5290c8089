"""Builds the HTTP requests that `why` and `trace` send, and parses the responses. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import quote

from deploy.hosts.inspection import OK, TIMED_OUT, Reply
from hardway.probes.connections import Connection
from hardway.probes.observation import Observation

USER_AGENT = "hardway-diagnosis"
TLS_ALERT = "\x15\x03"
HTTP2_SETTINGS = re.compile("..[^\xff]\x04[\x00\x01]\x00{4}", re.DOTALL)
MAX_QUOTED = 120


def request(
    connection: Connection,
    host: str,
    path: str,
    *,
    tls: bool,
    method: str = "GET",
    headers: Iterable[tuple[str, str]] = (),
) -> Connection:
    """Return a copy of the connection that sends one HTTP request without a body."""
    fields = {"host": host, "user-agent": USER_AGENT, "accept": "*/*"}
    fields |= {name.lower(): value for name, value in headers} | {"connection": "close"}
    lines = [f"{method} {quote(path, '/%?&=;:@+,$!*()~')} HTTP/1.1", *map(": ".join, fields.items())]
    text = "".join(" ".join(line.splitlines()) + "\r\n" for line in lines) + "\r\n"
    return replace(connection, request=text, tls_name=(host.rpartition(":")[0] or host).strip("[]") * tls)


class Response(NamedTuple):
    """The response to a diagnostic HTTP request. `tls` is true if the request was sent over TLS."""

    reply: Reply
    tls: bool

    @classmethod
    def to(cls, sent: Connection, seen: Observation) -> Response:
        return cls(sent.reply(seen), bool(sent.tls_name))

    @property
    def status(self) -> int:
        """Return the HTTP status code, or 0 if the response is not HTTP/1."""
        found = re.match(r"HTTP/1\.[01] (\d{3})\b", self.reply.text)
        return int(found[1]) if found else 0

    @property
    def location(self) -> str:
        found = re.search(r"(?im)^location: *(\S+)", self.reply.text.partition("\r\n\r\n")[0])
        return found[1] if found else ""

    @property
    def is_http2(self) -> bool:
        return bool(HTTP2_SETTINGS.match(self.reply.text))

    @property
    def has_timed_out(self) -> bool:
        return self.reply.error == TIMED_OUT

    @property
    def quotation(self) -> str:
        """Return the beginning of the response body with HTML markup removed, for quoting in a message."""
        body = self.reply.text.partition("\r\n\r\n")[2]
        body = re.sub(
            r"(?is)\A[\da-f]+\r\n|\r\n0\r\n\r\n\Z|<(head|style|script)\b.*?(</\1>|\Z)|<[^>]*>?", " ", body
        )
        return " ".join(re.sub(r"[^ -~]", " ", body).split())[:MAX_QUOTED]

    def __str__(self) -> str:
        if self.status:
            return f"{self.status} to {self.location}" if self.status // 100 == 3 else str(self.status)
        if self.reply.outcome != OK:
            return f"no connection ({self.reply.outcome})"
        if self.has_timed_out:
            return f"no response in {self.reply.seconds:.0f} s"
        return f"no response ({self.reply.error})" if self.reply.error else "a response that is not HTTP/1"


def needs_other_scheme(sent: Response, other: Response) -> bool:
    """Return True if a request failed because it sent HTTP to an HTTPS port, or vice versa."""
    if sent.tls:
        return not sent.reply.text and not sent.has_timed_out and bool(other.status) and other.status != 400
    speaks_tls = (
        bool(other.reply.text) or "ALERT" in other.reply.error or sent.reply.text.startswith(TLS_ALERT)
    )
    return sent.status in (0, 400) and speaks_tls
