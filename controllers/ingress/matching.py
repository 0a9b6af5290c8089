"""Finds the rule for a request, as the proxy does. `hardway trace` uses it, and tests compare both. Pure."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import unquote_plus, urlsplit

from controllers.ingress import model, paths
from controllers.ingress.model import (
    Backend,
    Choice,
    DirectResponse,
    Frontend,
    Host,
    Match,
    PathChange,
    Redirect,
    Ref,
    Rule,
)

_BAD_PATH = DirectResponse(400, "the path has a wrong escape, or its dot segments cannot be resolved")
MALFORMED = Rule(Ref("the", "proxy"), "before all rules", Host(), Match(), (Choice(Backend(_BAD_PATH)),))


class Request(NamedTuple):
    """An HTTP request. The names of its headers and its host are in lower case."""

    host: str
    path: str = "/"
    query: str = ""
    method: str = "GET"
    headers: tuple[tuple[str, str], ...] = ()

    @classmethod
    def to(cls, url: str, method: str = "GET", headers: tuple[tuple[str, str], ...] = ()) -> Request:
        """The request for a URL. A header Host replaces the URL's host. Raises ValueError."""
        parts = urlsplit(url)
        named = {"host": parts.netloc} | {name.lower(): value for name, value in headers}
        host = named["host"].partition(":")[0].rstrip(".").lower()
        lower = (("host", named["host"]), *((name.lower(), value) for name, value in headers))
        return cls(host, parts.path or "/", parts.query, method, lower)


def find(frontend: Frontend, request: Request) -> Rule | None:
    """The rule that takes the request. Without one, the response is 404."""
    normalized = paths.normalize(request.path)
    if normalized is None:
        return MALFORMED
    request = request._replace(path=normalized)
    return next(
        (rule for rule in frontend.rules if rule.host.matches(request.host) and _fits(rule.match, request)),
        None,
    )


def _fits(match: Match, request: Request) -> bool:
    parameters = (each.partition("=") for each in re.split("[&;]", request.query))
    query = {(name, unquote_plus(value)) for name, _, value in parameters}
    cookies = (each for name, value in request.headers if name == "cookie" for each in value.split(";"))
    return (
        _path_fits(match, request.path)
        and match.method in ("", request.method)
        and set(match.headers) <= set(request.headers)
        and set(match.query) <= query
        and set(match.cookies) <= {each.strip().partition("=")[::2] for each in cookies}
        and all(
            any(name == wanted and re.search(pattern, value) for name, value in request.headers)
            for wanted, pattern in match.header_patterns
        )
    )


def _path_fits(match: Match, path: str) -> bool:
    if match.spelling and not any(
        re.match(match.spelling, form, re.ASCII) for form in (path, paths.loosen(path))
    ):
        return False
    if match.pattern:
        return re.match(match.pattern, path, re.ASCII) is not None
    wanted = paths.decode(match.path)
    return path == wanted if match.exact else f"{path}/".startswith(f"{wanted}/")


def target(request: Request, change: PathChange | None) -> str:
    """The path and the query that the pod gets."""
    path = request.path
    query = request.query
    normalized = paths.normalize(path) or "/"
    if re.search(paths.DOT_SEGMENT, paths.decode(path)) or (change and not _applies_as_sent(change, path)):
        path = paths.encode(normalized)
    if change and not change.pattern:
        path = change.text + ("" if change.length is None else path[change.length :])
    elif change:
        path = _rewritten(normalized if change.normalized else path, change)
        query = "" if change.text.endswith("?") else query
    return f"{path}{'&' if '?' in path else '?'}{query}" if query else path


def _applies_as_sent(change: PathChange, path: str) -> bool:
    return f"{path}/".startswith(f"{change.matched}/") and bool(re.match(change.pattern, path, re.ASCII))


def _rewritten(path: str, change: PathChange) -> str:
    groups = re.match(change.pattern, path, re.ASCII)
    result = ""
    for text, number, safe in paths.parts_of(change):
        result += text
        if groups and number and groups[number]:
            result += paths.encode(groups[number], safe) if change.normalized else groups[number]
    return result if result.startswith("/") else f"/{result}"


def location(request: Request, redirect: Redirect, change: PathChange | None) -> str:
    """The URL to which a redirect sends the request."""
    port = redirect.port or dict(request.headers).get("host", "").partition(":")[2]
    suffix = "" if port in ("", model.PORT_OF[redirect.scheme]) else f":{port}"
    rest = target(request, change) if redirect.target is None else redirect.target
    return f"{redirect.scheme}://{redirect.host or request.host}{suffix}{rest}"
