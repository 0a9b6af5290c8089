"""Parses, checks and rewrites the start line and headers of HTTP/1.1 messages for the web UI's relay."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from componentbase import portguard

END = b"\r\n\r\n"
PAGE = "/ui/"
"""The URL prefix of the web UI on the relay. No Kubernetes API path starts with it."""
MARK = "hardway-page=1"
"""A non-secret SameSite cookie that marks same-site GET requests from browsers without Sec-Fetch-Site."""
# Headers that are not forwarded, because they concern only the connection between the browser and the relay.
BROWSERS = frozenset(
    {"host", "connection", "keep-alive", "expect", "cookie", "authorization", "origin", "referer"}
)
# An API response may contain a web page, for example from a pod behind `proxy`. The sandbox prevents its
# scripts from running, so that it cannot use the user's permissions.
GUARDS = (
    ("Content-Security-Policy", "sandbox; default-src 'none'"),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
)
REPLACED = frozenset({"set-cookie", "connection", "keep-alive", *(name.lower() for name, _ in GUARDS)})


class Malformed(ValueError):
    """Raised when data is not a valid HTTP start line and headers."""


@dataclass(frozen=True)
class Head:
    """The start line and headers of an HTTP message, with the headers in their original order."""

    start: str
    headers: tuple[tuple[str, str], ...]

    @property
    def method(self) -> str:
        return self.start.split(" ")[0]

    @property
    def target(self) -> str:
        return self.start.split(" ")[1]

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    def get(self, name: str) -> str:
        """Return the first value of a header, or "" if it is absent. `name` must be in lower case."""
        return next((value for key, value in self.headers if key.lower() == name), "")

    @property
    def upgrades(self) -> bool:
        """Return True if the request asks for a protocol upgrade, such as to WebSocket."""
        return "upgrade" in self.get("connection").lower() and bool(self.get("upgrade"))

    def encoded(self) -> bytes:
        lines = [self.start, *(f"{name}: {value}" for name, value in self.headers)]
        return "\r\n".join(lines).encode("latin-1") + END


def parse(data: bytes) -> Head:
    """Parse an HTTP start line and headers, given without the final blank line. Raises Malformed."""
    start, *lines = data.decode("latin-1").split("\r\n")
    if len(start.split(" ", 2)) != 3 or not start.isprintable():
        raise Malformed("the first line is not HTTP")
    headers = []
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon or not name or name != name.strip() or not set("\r\n").isdisjoint(value):
            raise Malformed("a header is not valid")
        headers.append((name, value.strip()))
    return Head(start, tuple(headers))


def refusal(head: Head) -> str:
    """Return why the relay must reject a request, such as a cross-site origin, or "" if it is allowed."""
    if not head.target.startswith("/"):
        return portguard.FOREIGN_HOST
    is_page = head.path == "/" or head.path.startswith(PAGE)
    if why := portguard.of_request(head.get, may_be_linked=is_page):
        return why
    is_old_browser = head.get("user-agent").startswith("Mozilla/") and not head.get("sec-fetch-site")
    has_mark = MARK in (cookie.strip() for cookie in head.get("cookie").split(";"))
    return (
        portguard.FOREIGN_PAGE if is_old_browser and not (is_page or has_mark or head.get("origin")) else ""
    )


def forwarded(head: Head, server: str, token: str = "") -> Head:
    """Rewrite a browser's request headers for the API server at `server`, adding any bearer token."""
    parts = urlsplit(server)
    kept = [(name, value) for name, value in head.headers if name.lower() not in BROWSERS]
    connection = "Upgrade" if head.upgrades else "close"
    own = [("Host", parts.netloc), ("Connection", connection)]
    if token:
        own.append(("Authorization", f"Bearer {token}"))
    return Head(f"{head.method} {parts.path.rstrip('/')}{head.target} HTTP/1.1", (*own, *kept))


def guarded(head: Head) -> Head:
    """Rewrite an API response's headers so that it is sandboxed in the browser and sets no cookies.

    The connection is closed after the response, unless it is a protocol upgrade.
    """
    kept = [(name, value) for name, value in head.headers if name.lower() not in REPLACED]
    connection = head.get("connection") if head.start.split(" ")[1] == "101" else "close"
    return Head(head.start, (*kept, ("Connection", connection), *GUARDS))


def response(status: str, headers: Mapping[str, str] | Iterable[tuple[str, str]], body: bytes) -> bytes:
    """Build a complete HTTP response with `Connection: close`."""
    given = headers.items() if isinstance(headers, Mapping) else headers
    own = (("Content-Length", str(len(body))), ("Connection", "close"))
    return Head(f"HTTP/1.1 {status}", (*given, *own)).encoded() + body
