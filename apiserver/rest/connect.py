"""Shows connections to pods, nodes and Services to admission, as operation CONNECT.

The object is the query of the request as PodExecOptions or a similar type.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import quote, unquote

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.request.info import Query
from apiserver.request.message import AnyResponse, Request
from apiserver.rest.resources import Endpoint

Read = Callable[[Sequence[str]], Any]


def _flag(values: Sequence[str]) -> bool:
    return values[0] not in ("false", "0")


def _ports(values: Sequence[str]) -> list[int]:
    texts = [text for value in values for text in value.split(",")]
    if not all(text.isascii() and text.isdigit() for text in texts):
        raise errors.bad_request(f"ports: expected numbers, not {', '.join(texts)}")
    return [int(text) for text in texts]


STREAMS: Mapping[str, Read] = dict.fromkeys(("stdin", "stdout", "stderr", "tty"), _flag)
ATTACH: Mapping[str, Read] = {**STREAMS, "container": lambda values: values[0]}
# (resource, subresource) -> the type of the options, and its fields that come from the query
OPTIONS: Mapping[tuple[str, str], tuple[str, Mapping[str, Read]]] = {
    ("pods", "exec"): ("PodExecOptions", {**ATTACH, "command": list}),
    ("pods", "attach"): ("PodAttachOptions", ATTACH),
    ("pods", "portforward"): ("PodPortForwardOptions", {"ports": _ports}),
    ("pods", "proxy"): ("PodProxyOptions", {}),
    ("services", "proxy"): ("ServiceProxyOptions", {}),
    ("nodes", "proxy"): ("NodeProxyOptions", {}),
}


def admitted(registry: Registry, endpoint: Endpoint) -> Endpoint:
    """Wrap an endpoint: it runs only if admission allows the connection, and with the options
    as admission changed them.
    """

    async def connect(request: Request, kind: Kind) -> AnyResponse:
        info = request.info
        name, fields = OPTIONS[kind.resource, info.subresource]
        call = Call(
            "connect",
            kind,
            info.namespace,
            info.name,
            request.user,
            info.subresource,
            warnings=request.warnings,
            annotations=request.annotations,
            writer=None,
            body=Kind("", "v1", name, info.subresource, namespaced=False),
        )
        given = options_of(name, fields, info.query, info.tail)
        options = await registry.admit_connection(call, given)
        if options != given:
            query, tail = query_of(options, fields, info.query)
            request.info = replace(info, query=query, tail=tail)
        return await endpoint(request, kind)

    return connect


def options_of(name: str, fields: Mapping[str, Read], query: Query, tail: str) -> Object:
    out: Object = {"kind": name, "apiVersion": "v1"}
    out |= {key: read(query[key]) for key, read in fields.items() if query.get(key)}
    if name.endswith("ProxyOptions"):
        out["path"] = f"/{unquote(tail)}"
    return out


def query_of(options: Object, fields: Mapping[str, Read], query: Query) -> tuple[Query, str]:
    """The query and the path that correspond to these options."""
    out = {key: values for key, values in query.items() if key not in fields}
    for key in fields:
        value = options.get(key)
        if value is not None:
            out[key] = [_text(item) for item in (value if isinstance(value, list) else [value])]
    return out, quote(str(options.get("path", "")).removeprefix("/"))


def _text(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
