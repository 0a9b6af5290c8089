"""The GET request of an HTTP probe or hook, and the redirects that it follows.

Path and headers come from the author of the pod. They must not be able to end a line or to start a second
request. So the path is encoded, and invalid headers are refused.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote, urljoin, urlsplit

from componentbase import version

USER_AGENT = "kube-probe/{}.{}".format(*version.GIT_VERSION.removeprefix("v").split(".")[:2])
MOST_REDIRECTS = 10
MOST_HEADERS = 1 << 20  # bytes
_REDIRECTS = (301, 302, 303, 307, 308)
_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")  # a token, RFC 9110, 5.6.2
_NOT_IN_VALUE = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_NOT_IN_URL = re.compile(r"[\x00-\x1f\x7f]|%(?![0-9A-Fa-f]{2})")
_OURS = ("host", "connection", "content-length", "transfer-encoding", "trailer")
"""Headers that the pod cannot set directly, because they control the framing of the request."""
_PLAIN = "/:@!$&'()*+,;=-._~[]"

Header = tuple[str, str]


def authority(host: str, port: int) -> str:
    """Host and port in one word. An IPv6 address gets brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@dataclass(frozen=True, slots=True)
class Request:
    secure: bool
    host: str
    port: int
    target: str
    headers: tuple[Header, ...]
    named: str = ""
    """The Host header from the pod's spec, if any."""

    @property
    def authority(self) -> str:
        return authority(self.host, self.port)

    @property
    def url(self) -> str:
        return f"{'https' if self.secure else 'http'}://{self.authority}{self.target}"

    def head(self) -> bytes:
        lines = [f"GET {self.target} HTTP/1.1", f"Host: {self.named or self.authority}", "Connection: close"]
        lines += [f"{name}: {value}" for name, value in self.headers]
        return "\r\n".join([*lines, "", ""]).encode()


def request(action: Mapping[str, Any], host: str, port: int) -> Request:
    """The request for an `httpGet` handler. Raises ValueError for an invalid header."""
    secure = str(action.get("scheme") or "HTTP").upper() == "HTTPS"
    asked = [(str(h["name"]), str(h.get("value") or "")) for h in action.get("httpHeaders") or []]
    for name, value in asked:
        if not _NAME.fullmatch(name):
            raise ValueError(f"invalid header field name {name!r}")
        if _NOT_IN_VALUE.search(value):
            raise ValueError(f"invalid header field value for {name!r}")
    named = next((value for name, value in asked if name.lower() == "host"), "")
    given = {name.lower() for name, _ in asked}
    defaults = [("User-Agent", USER_AGENT), ("Accept", "*/*")]
    headers = [default for default in defaults if default[0].lower() not in given]
    headers += [each for each in asked if each[0].lower() not in _OURS and each != ("Accept", "")]
    return Request(secure, host, port, encoded(str(action.get("path") or "/")), tuple(headers), named)


def encoded(path: str) -> str:
    """The path, encoded for a request line.

    Valid escapes such as `%20` are kept. If the path has control characters or a stray `%`, every special
    character in it is encoded.
    """
    path = path if path.startswith("/") else f"/{path}"
    if _NOT_IN_URL.search(path):
        return quote(path, safe=_PLAIN)
    plain, mark, query = path.partition("#")[0].partition("?")
    return quote(plain, safe=f"{_PLAIN}%") + mark + quote(query, safe=f"{_PLAIN}%?")


def redirected(before: Request, to: str) -> Request | None:
    """The request that follows a redirect; None if it leads to another host. Raises ValueError."""
    scheme = "https" if before.secure else "http"
    url = urlsplit(urljoin(f"{scheme}://{before.authority}{before.target}", to))
    if url.scheme not in ("http", "https") or (url.hostname or "") != before.host.lower():
        return None
    relative = not urlsplit(to).netloc
    target = encoded(url.path + (f"?{url.query}" if url.query else ""))
    port = url.port or (443 if url.scheme == "https" else 80)
    named = before.named if relative else ""
    return replace(before, secure=url.scheme == "https", port=port, target=target, named=named)


async def status(asked: Request) -> int:
    """Send the request and return the final status code. Raises OSError, EOFError, ValueError.

    Redirects are followed only on the same host.
    """
    for _ in range(MOST_REDIRECTS):
        code, to = await _ask(asked)
        following = redirected(asked, to) if to else None
        if following is None:
            return code
        asked = following
    raise ValueError(f"stopped after {MOST_REDIRECTS} redirects")


def _unverified() -> ssl.SSLContext:
    """A TLS context without verification. A probe checks that the container answers, not its identity."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def _ask(asked: Request) -> tuple[int, str]:
    """The status code of one response, and the target if it is a redirect."""
    secure = _unverified() if asked.secure else None
    reader, writer = await asyncio.open_connection(asked.host, asked.port, ssl=secure)
    try:
        writer.write(asked.head())
        line = await reader.readline()
        if not line:
            raise EOFError("no answer")
        words = line.split()
        if len(words) < 2 or not words[0].startswith(b"HTTP/") or not words[1].isdigit():
            raise ValueError("malformed HTTP response")
        code = int(words[1])
        return code, await _location(reader) if code in _REDIRECTS else ""
    finally:
        with contextlib.suppress(OSError):
            writer.close()


async def _location(reader: asyncio.StreamReader) -> str:
    read = 0
    while (line := await reader.readline()).strip():
        read += len(line)
        name, _, value = line.decode("latin-1").partition(":")
        if name.strip().lower() == "location":
            return value.strip()
        if read > MOST_HEADERS:
            raise ValueError("too many headers")
    return ""
