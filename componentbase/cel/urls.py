"""Parses URLs in the same way as Go's net/url. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass
from urllib.parse import quote, unquote

_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*):")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_HOST = re.compile(r"(?:[A-Za-z0-9_.~!$&'()*+,;=:\[\]<>\"-]|%25|%[89A-Fa-f][0-9A-Fa-f]|[^\x00-\x7f])*")
_USER = re.compile(r"[A-Za-z0-9._:~!$&'()*+,;=%@-]*")
_PATH = re.compile(r"[A-Za-z0-9._~!$&'()*+,;=:@\[\]%/-]*")  # characters that need no escaping in a path
_PLAIN = "$&+,/:;=@~"


@dataclass(frozen=True, slots=True)
class URL:
    scheme: str = ""
    host: str = ""
    path: str = ""  # not decoded
    query: str = ""
    user: str = ""
    opaque: str = ""
    fragment: str = ""

    @property
    def port(self) -> str:
        found = re.search(r":(\d*)$", self.host) if not self.host.endswith("]") else None
        return found[1] if found else ""

    @property
    def hostname(self) -> str:
        name = self.host if self.host.endswith("]") else re.sub(r":\d*$", "", self.host)
        return name[1:-1] if name.startswith("[") and name.endswith("]") else name

    @property
    def escaped_path(self) -> str:
        if _PATH.fullmatch(self.path):
            return self.path
        return quote(unquote(self.path), safe=_PLAIN)

    @property
    def parameters(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for part in self.query.split("&"):
            if not part or ";" in part or _ESCAPE.search(part):
                continue
            name, _, value = part.partition("=")
            found.setdefault(unquote(name.replace("+", " ")), []).append(unquote(value.replace("+", " ")))
        return found


def parse_request(text: str) -> URL:
    """Parse an absolute URL or an absolute path. `#` has no special meaning. Raises ValueError."""
    if not text:
        raise ValueError('parse "": empty url')
    if _CONTROL.search(text):
        raise ValueError(f"parse {text!r}: net/url: invalid control character in URL")
    if text == "*":
        return URL(path="*")
    if text.startswith(":"):
        raise ValueError(f'parse "{text}": missing protocol scheme')
    found = _SCHEME.match(text)
    scheme, rest = (found[1].lower(), text[found.end() :]) if found else ("", text)
    rest, _, query = rest.partition("?")
    if not rest.startswith("/"):
        if scheme:
            return URL(scheme, opaque=rest, query=query)
        raise ValueError(f'parse "{text}": invalid URI for request')
    user = host = ""
    if scheme and rest.startswith("//"):
        authority, slash, path = rest[2:].partition("/")
        user, host = _authority(authority, text)
        rest = slash + path
    if wrong := _ESCAPE.search(rest):
        raise ValueError(f'parse "{text}": invalid URL escape "{rest[wrong.start() : wrong.start() + 3]}"')
    return URL(scheme, host, rest, query, user)


def parse(text: str) -> URL:
    """Parse a URL with an optional fragment after `#`. Raises ValueError."""
    parse_request(text)
    before, _, fragment = text.partition("#")
    url = parse_request(before)
    return URL(url.scheme, url.host, url.path, url.query, url.user, url.opaque, fragment)


def _authority(given: str, text: str) -> tuple[str, str]:
    user, _, host = given.rpartition("@")
    if not _USER.fullmatch(user):
        raise ValueError(f'parse "{text}": net/url: invalid userinfo')
    name, port = host, ""
    if host.startswith("["):
        name, closing, port = host.rpartition("]")
        if not closing:
            raise ValueError(f"parse \"{text}\": missing ']' in host")
    elif ":" in host:
        name, _, port = host.rpartition(":")
        port = f":{port}"
    if port and not re.fullmatch(r":\d*", port, re.ASCII):
        raise ValueError(f'parse "{text}": invalid port "{port}" after host')
    if not _HOST.fullmatch(name):
        raise ValueError(f'parse "{text}": invalid character in host name')
    return user, unquote(host)
