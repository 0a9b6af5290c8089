"""Reads the matches, filters and timeouts of a route's rule. Pure.

All functions raise Unsupported.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from apimachinery.objects import Object
from controllers.ingress import model
from controllers.ingress.model import Filters, HeaderChange, Match, PathChange, Redirect, Unsupported

METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH")
REDIRECTS = (301, 302, 303, 307, 308)
FRAMING = ("content-length", "transfer-encoding")  # a wrong value would turn a body into a second request
MAX_VALUE = 4096
_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,255}")
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_DURATION = re.compile(r"([0-9]{1,5})(ms|h|m|s)")
_MILLISECONDS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}


def header_name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise Unsupported(f"the name {text[:80]!r} has characters other than letters, digits and `_.-`")
    return text


def header_value(text: str) -> str:
    if not 0 < len(text.encode()) <= MAX_VALUE or _CONTROL.search(text):
        raise Unsupported(f"the value {text[:80]!r} is empty, too long, or has a control character")
    return text


# -- matches -------------------------------------------------------------------------------------------------


def match_of(match: Object) -> Match:
    """One entry of an HTTPRoute's `matches`."""
    path = match.get("path") or {}
    if (kind := path.get("type", "PathPrefix")) not in ("Exact", "PathPrefix"):
        raise Unsupported(f"a path of the type {kind} is not supported")
    if (method := match.get("method", "")) not in ("", *METHODS):
        raise Unsupported(f"the method {method!r} is not supported")
    return model.path_match(path.get("value", "/"), exact=kind == "Exact")._replace(
        method=method,
        headers=_headers(match.get("headers")),
        query=_pairs(match.get("queryParams") or ()),
    )


def as_http_match(match: Object) -> Object:
    """One entry of a GRPCRoute's `matches`. A call of gRPC is a request for `/SERVICE/METHOD`."""
    call = match.get("method") or {}
    service, method = call.get("service", "").removeprefix("."), call.get("method", "")
    if (kind := call.get("type", "Exact")) != "Exact":
        raise Unsupported(f"a match of the type {kind} is not supported")
    if method and not service:
        raise Unsupported("a match of a method without its service is not supported")
    path = {"type": "Exact" if method else "PathPrefix", "value": f"/{service}/{method}"}
    return {"path": path, "headers": match.get("headers")}


def _pairs(entries: Iterable[Object]) -> tuple[tuple[str, str], ...]:
    """Of several entries with one name, only the first counts."""
    found: dict[str, str] = {}
    for entry in entries:
        if (kind := entry.get("type", "Exact")) != "Exact":
            raise Unsupported(f"a match of the type {kind} is not supported")
        found.setdefault(header_name(entry["name"]), header_value(entry["value"]))
    return tuple(found.items())


def _headers(entries: Iterable[Object] | None) -> tuple[tuple[str, str], ...]:
    return _pairs({**each, "name": each["name"].lower()} for each in entries or ())


# -- filters -------------------------------------------------------------------------------------------------


def read(entries: Iterable[Object], match: Match) -> tuple[Filters, Redirect | None]:
    """The changes that filters make to requests of this match, and their redirect if they have one."""
    request: list[HeaderChange] = []
    response: list[HeaderChange] = []
    path, redirect = None, None
    for entry in entries:
        kind = entry["type"]
        if kind == "RequestHeaderModifier":
            request += header_changes(_settings(entry, "requestHeaderModifier"))
        elif kind == "ResponseHeaderModifier":
            response += header_changes(_settings(entry, "responseHeaderModifier"))
        elif kind == "URLRewrite":
            path = _path_change(_settings(entry, "urlRewrite"), match) or path
            if host := model.host_name(entry["urlRewrite"].get("hostname", "")):
                request.append(HeaderChange("set", "host", host))
        elif kind == "RequestRedirect":
            path = _path_change(_settings(entry, "requestRedirect"), match) or path
            redirect = _redirect(entry["requestRedirect"])
        else:
            raise Unsupported(f"the filter {kind} is not supported")
    return Filters(tuple(request), tuple(response), path), redirect


def _settings(entry: Object, field: str) -> Object:
    if field not in entry:
        raise Unsupported(f"the filter {entry['type']} lacks its field {field}")
    settings: Object = entry[field]
    return settings


def header_changes(modifier: Object) -> Iterator[HeaderChange]:
    changes = [HeaderChange("remove", header_name(name)) for name in modifier.get("remove") or ()]
    for verb in ("set", "add"):
        changes += [HeaderChange(verb, *pair) for pair in _headers(modifier.get(verb))]
    for change in changes:
        if change.name.lower() in FRAMING:
            raise Unsupported(f"the header {change.name} cannot be changed")
        yield change


def _path_change(settings: Object, match: Match) -> PathChange | None:
    if not (path := settings.get("path")):
        return None
    if path["type"] == "ReplaceFullPath":
        return PathChange(model.url_path(path.get("replaceFullPath") or "/"))
    if path["type"] != "ReplacePrefixMatch":
        raise Unsupported(f"the path modifier {path['type']} is not supported")
    if match.exact:
        raise Unsupported("ReplacePrefixMatch needs a path of the type PathPrefix")
    text = model.url_path(path.get("replacePrefixMatch") or "/").rstrip("/")
    # Without a new prefix, the slash after the old one is replaced too. So a path never becomes empty.
    length = len(match.path) if text else len(match.path) + 1
    return PathChange(text or "/", length, matched=match.path)


def _redirect(settings: Object) -> Redirect:
    """The scheme and the port stay empty if the listener decides them."""
    status, scheme = settings.get("statusCode", 302), settings.get("scheme", "")
    if status not in REDIRECTS:
        raise Unsupported(f"a redirect with the status {status} is not supported")
    if scheme not in ("", "http", "https"):
        raise Unsupported(f"a redirect to the scheme {scheme!r} is not supported")
    port = settings.get("port") or model.PORT_OF.get(scheme, 0)
    return Redirect(status, scheme, model.host_name(settings.get("hostname", "")), port)


def timeout_of(rule: Object) -> int | None:
    """The shorter of a rule's timeouts in milliseconds. It is 0 if they are switched off, None if absent."""
    found = []
    for text in (rule.get("timeouts") or {}).values():
        if _DURATION.sub("", text):
            raise Unsupported(f"the timeout {text!r} is no duration")
        found.append(sum(int(count) * _MILLISECONDS[unit] for count, unit in _DURATION.findall(text)))
    return min(filter(None, found), default=0) if found else None
