"""Heads of HTTP/1.1 messages: reading, checking and rewriting them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from componentbase import portguard

END = b"\r\n\r\n"
PAGE = "/ui/"
"""The path of the page on the relay. The API has no path that begins so."""
MARK = "hardway-page=1"
"""A cookie that is no secret. Browsers without the header Sec-Fetch-Site show by it that a GET comes from
this site: they do not send it for others."""
# Headers that are about the browser's own connection, or that name the browser to the relay only.
BROWSERS = frozenset(
    {"host", "connection", "keep-alive", "expect", "cookie", "authorization", "origin", "referer"}
)
# A response of the API may hold a web page, for example that of a pod behind `proxy`. In a sandbox its
# scripts do not run, so it cannot use the permissions of the page's user.
GUARDS = (
    ("Content-Security-Policy", "sandbox; default-src 'none'"),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
)
REPLACED = frozenset({"set-cookie", "connection", "keep-alive", *(name.lower() for name, _ in GUARDS)})


class Malformed(ValueError):
    """The bytes are no head of an HTTP message."""


@dataclass(frozen=True)
class Head:
    """The first line, and the headers in their order."""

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
        """The first value of a header, or an empty text. `name` is in lower case."""
        return next((value for key, value in self.headers if key.lower() == name), "")

    @property
    def upgrades(self) -> bool:
        """True for a request to change the protocol (WebSocket)."""
        return "upgrade" in self.get("connection").lower() and bool(self.get("upgrade"))

    def encoded(self) -> bytes:
        lines = [self.start, *(f"{name}: {value}" for name, value in self.headers)]
        return "\r\n".join(lines).encode("latin-1") + END


def parse(data: bytes) -> Head:
    """Read a head without its empty line. Raises Malformed."""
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
    """The reason why the relay refuses a request of its own user's browser, or an empty text."""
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
    """The request for the API at `server`, with the token if there is one."""
    parts = urlsplit(server)
    kept = [(name, value) for name, value in head.headers if name.lower() not in BROWSERS]
    connection = "Upgrade" if head.upgrades else "close"
    own = [("Host", parts.netloc), ("Connection", connection)]
    if token:
        own.append(("Authorization", f"Bearer {token}"))
    return Head(f"{head.method} {parts.path.rstrip('/')}{head.target} HTTP/1.1", (*own, *kept))


def guarded(head: Head) -> Head:
    """A response of the API that is safe to show in the page's origin. The connection closes after it."""
    kept = [(name, value) for name, value in head.headers if name.lower() not in REPLACED]
    connection = head.get("connection") if head.start.split(" ")[1] == "101" else "close"
    return Head(head.start, (*kept, ("Connection", connection), *GUARDS))


def response(status: str, headers: Mapping[str, str] | Iterable[tuple[str, str]], body: bytes) -> bytes:
    """A whole response, after which the connection closes."""
    given = headers.items() if isinstance(headers, Mapping) else headers
    own = (("Content-Length", str(len(body))), ("Connection", "close"))
    return Head(f"HTTP/1.1 {status}", (*given, *own)).encoded() + body
