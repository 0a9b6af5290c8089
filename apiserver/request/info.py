"""Request info: the meaning of path and method, by the rules of Kubernetes' RequestInfo resolver. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache
from urllib.parse import parse_qsl, unquote

from apimachinery import errors

Query = dict[str, list[str]]

METHOD_VERBS = {
    "POST": "create",
    "GET": "get",
    "HEAD": "get",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
NAMESPACE_SUBRESOURCES = ("status", "finalize")
_SHORT = 256  # characters of a path and query whose result is kept


@dataclass(slots=True)
class RequestInfo:
    """A request as authorization and routing see it. Requests for other paths have only
    `path` and a verb in lower case.
    Do not change an instance or its query: equal requests share it. It is not frozen, because creating a
    frozen one takes four times as long.
    """

    path: str
    verb: str
    query: Query = field(default_factory=dict)
    is_resource: bool = False
    group: str = ""
    version: str = ""
    namespace: str = ""
    resource: str = ""
    name: str = ""
    subresource: str = ""
    tail: str = ""  # the undecoded path after the subresource (nodes/x/proxy/<tail>)

    def first(self, parameter: str) -> str:
        values = self.query.get(parameter)
        return values[0] if values else ""

    def flag(self, parameter: str) -> bool:
        """A boolean query parameter.
        As in Kubernetes, it is true if it is present and neither "false" nor "0".
        """
        values = self.query.get(parameter)
        return values is not None and values[0].lower() not in ("false", "0")


def parse_query(raw: bytes) -> Query:
    """Decode a query string. A parameter without a value is present and empty."""
    query: Query = {}
    for name, value in parse_qsl(raw.decode("latin-1"), keep_blank_values=True):
        query.setdefault(name, []).append(value)
    return query


def split_path(raw_path: str) -> list[str]:
    """The segments of an undecoded path, each decoded on its own. Raises 404 for an invalid one."""
    bare = raw_path.strip("/")
    parts = bare.split("/") if bare else []
    if "%" in bare:
        parts = [unquote(part) for part in parts]
    for part in parts:
        if part in (".", "..") or "/" in part or "\0" in part:
            raise errors.status(
                404, "NotFound", "the server could not find the requested resource", details={}
            )
    return parts


def parse(method: str, raw_path: str, raw_query: bytes) -> RequestInfo:
    """Parse a request line. Raises 404 for a path that cannot exist."""
    return (_parse_again if len(raw_path) + len(raw_query) <= _SHORT else _parse)(method, raw_path, raw_query)


def _parse(method: str, raw_path: str, raw_query: bytes) -> RequestInfo:
    query = parse_query(raw_query) if raw_query else {}
    bare = raw_path.split("?", 1)[0]
    head = bare.split("/", 2)[1] if bare.startswith("/") else ""
    if head not in ("api", "apis"):
        return RequestInfo(unquote(bare), method.lower(), query)
    skip = 2 if head == "api" else 3
    front, tail = _before_tail(bare, skip)
    parts = split_path(front)
    if len(parts) <= skip:
        return RequestInfo(unquote(bare), method.lower(), query)
    group, version, parts = "" if head == "api" else parts[1], parts[skip - 1], parts[skip:]
    if parts[0] == "watch" and len(parts) > 1 and method == "GET":
        return _old_watch(_resource(method, unquote(bare), query, group, version, parts[1:], tail))
    return _resource(method, unquote(bare), query, group, version, parts, tail)


_parse_again = lru_cache(2048)(_parse)  # clients repeat their lines: creations, leases, statuses


def _before_tail(path: str, skip: int) -> tuple[str, str]:
    """Split a path after a `proxy` subresource. The second part is the backend's
    own path and stays undecoded.
    Objects and namespaces may have the name `proxy` too.
    """
    if "/proxy/" not in path:
        return path, ""
    parts = path.lstrip("/").split("/")
    at = skip
    if (
        parts[at : at + 1] == ["namespaces"]
        and len(parts) > at + 3
        and parts[at + 2] not in NAMESPACE_SUBRESOURCES
    ):
        at += 2
    end = at + 3
    if len(parts) <= end or parts[end - 1] != "proxy":
        return path, ""
    return "/".join(parts[:end]), "/".join(parts[end:])


def _resource(
    method: str, path: str, query: Query, group: str, version: str, parts: list[str], tail: str
) -> RequestInfo:
    namespace = ""
    if parts[0] == "namespaces" and len(parts) > 1:
        namespace = parts[1]
        if len(parts) > 2 and parts[2] not in NAMESPACE_SUBRESOURCES:
            parts = parts[2:]
    name = parts[1] if len(parts) > 1 else ""
    subresource = parts[2] if len(parts) > 2 else ""
    if len(parts) > 3 and not tail:
        tail = "/".join(parts[3:])
    verb = METHOD_VERBS.get(method, method.lower())
    if not name:
        verb = {"get": "list", "delete": "deletecollection"}.get(verb, verb)
        if verb == "list" and _truthy(query.get("watch")):
            verb = "watch"
        if verb in ("list", "watch", "deletecollection"):
            name = _name_of_selector(query)
    return RequestInfo(path, verb, query, True, group, version, namespace, parts[0], name, subresource, tail)


def _old_watch(info: RequestInfo) -> RequestInfo:
    """`/api/v1/watch/...`, the form before `?watch=true`. A name becomes a field selector.
    Raises 400 if another selector contradicts it.
    """
    info.verb = "watch"
    given = info.first("fieldSelector")
    if info.name and not given:
        info.query["fieldSelector"] = [f"metadata.name={info.name}"]
    elif info.name and not {f"metadata.name{equal}{info.name}" for equal in ("=", "==")} & {
        *given.split(",")
    }:
        raise errors.bad_request("fieldSelector metadata.name doesn't match requested name")
    return info


def _truthy(values: list[str] | None) -> bool:
    return values is not None and values[0].lower() not in ("false", "0")


def _name_of_selector(query: Query) -> str:
    """The name if `metadata.name=x` is the only field selector. Authorization then checks that name."""
    selector = (query.get("fieldSelector") or [""])[0]
    field_name, _, value = selector.partition("=")
    if field_name == "metadata.name" and value and "," not in value:
        return value.lstrip("=")
    return ""
