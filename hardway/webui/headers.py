"""Checks and rewrites the start line and headers of HTTP/1.1 messages for the web UI's relay."""

from __future__ import annotations

import re
from collections.abc import Collection
from functools import partial
from urllib.parse import parse_qs, urlsplit

from h11 import InformationalResponse, Request, Response

from componentbase import portguard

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
EXEC = re.compile(r"/api/v1/namespaces/[^/]+/pods/[^/]+/exec")

AnyResponse = Response | InformationalResponse


def value_of(head: Request | AnyResponse, name: str) -> str:
    """Return the first value of a header, or "" if it is absent. `name` must be in lower case."""
    return next((value.decode("latin-1") for key, value in head.headers if key.decode() == name), "")


def path_of(request: Request) -> str:
    return request.target.decode().partition("?")[0]


def upgrades(request: Request) -> bool:
    """Return True if the request asks for a protocol upgrade, such as to WebSocket."""
    return "upgrade" in value_of(request, "connection").lower() and bool(value_of(request, "upgrade"))


def opens_terminal(request: Request) -> bool:
    """Return True if the request opens a WebSocket to a command with a terminal."""
    has_tty = parse_qs(request.target.decode().partition("?")[2]).get("tty") == ["true"]
    is_websocket = upgrades(request) and value_of(request, "upgrade").lower() == "websocket"
    return request.method == b"GET" and is_websocket and has_tty and bool(EXEC.fullmatch(path_of(request)))


def refusal(request: Request) -> str:
    """Return why the relay must reject a request, such as a cross-site origin, or "" if it is allowed."""
    path, header = path_of(request), partial(value_of, request)
    if not path.startswith("/"):
        return portguard.FOREIGN_HOST
    is_page = path == "/" or path.startswith(PAGE)
    if why := portguard.of_request(header, may_be_linked=is_page):
        return why
    is_old_browser = header("user-agent").startswith("Mozilla/") and not header("sec-fetch-site")
    has_mark = MARK in (cookie.strip() for cookie in header("cookie").split(";"))
    return portguard.FOREIGN_PAGE if is_old_browser and not (is_page or has_mark or header("origin")) else ""


def _without(head: Request | AnyResponse, names: Collection[str]) -> list[tuple[bytes, bytes]]:
    return [(name, value) for name, value in head.headers.raw_items() if name.decode().lower() not in names]


def _encoded(*headers: tuple[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.encode(), value.encode("latin-1")) for name, value in headers]


def forwarded(request: Request, server: str, token: str = "") -> Request:
    """Rewrite a browser's request headers for the API server at `server`, adding any bearer token."""
    parts = urlsplit(server)
    own = _encoded(("Host", parts.netloc), ("Connection", "Upgrade" if upgrades(request) else "close"))
    if token:
        own += _encoded(("Authorization", f"Bearer {token}"))
    target = parts.path.rstrip("/").encode() + request.target
    return Request(method=request.method, target=target, headers=own + _without(request, BROWSERS))


def guarded(response: AnyResponse) -> AnyResponse:
    """Rewrite an API response's headers so that it is sandboxed in the browser and sets no cookies.

    The connection is closed after the response, unless it is a protocol upgrade.
    """
    connection = value_of(response, "connection") if response.status_code == 101 else "close"
    headers = _without(response, REPLACED) + _encoded(("Connection", connection), *GUARDS)
    return type(response)(status_code=response.status_code, reason=response.reason, headers=headers)
