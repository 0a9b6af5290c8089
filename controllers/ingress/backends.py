"""Writes one backend of HAProxy's configuration: its filters, and its redirect or its error. Pure.

The order is that of ingress-nginx: the body's size, a preflight of CORS, limits, access, then the changes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from controllers.ingress import accessconfig, limitconfig, model, paths, regex, syntax
from controllers.ingress.model import (
    Backend,
    Cookie,
    Cors,
    DirectResponse,
    Filters,
    HeaderChange,
    PathChange,
    Redirect,
    Upstream,
)
from controllers.ingress.syntax import Files, literal

LONGEST = 24 * 24 * 3600 * 1000  # the longest timeout that HAProxy takes, in milliseconds
TUNNEL_TIMEOUT = 3600 * 1000
BUFFERED = 32 * 1024  # so much of a body fits into HAProxy's buffer beside usual headers
BODIES = {
    400: "the path is ambiguous",
    404: "no rule matches this request",
    413: "the body is too large",
    414: "the path is too long to be rewritten",
    500: "the rule cannot be served",
    503: "the rule has no Service",
}
CLOSED = "the Ingress cannot be served as it is written, and its events have the cause"
VERBS = {"set": "set-header", "add": "add-header", "remove": "del-header"}
SAMPLES = {
    "remote_addr": "src",
    "request_uri": "pathq",
    "uri": paths.NORMALIZED,
    "host": "var(txn.host)",
    "http": "req.fhdr({})",
    "cookie": "req.cook({})",
    "arg": "url_param({})",
}
MAX_DISCARDED = 2**30
# After a `return`, HAProxy resets an upload, and the client reports that in place of the status.
# So this discards the body. Over HTTP/2, curl cannot take the response before it has sent all.
TOO_LARGE = f"""\
local function discard(applet)
  local deadline = core.now().sec + 30
  while core.now().sec < deadline and #(applet:receive(65536) or "") > 0 do end
end

core.register_service("too_large", "http", function(applet)
  local body, is_http2 = "413: {BODIES[413]}\\n", applet.version == "HTTP/2.0"
  if is_http2 then discard(applet) else applet:add_header("connection", "close") end
  applet:set_status(413)
  applet:add_header("content-type", "text/plain")
  applet:add_header("content-length", #body)
  applet:start_response()
  applet:send(body)
  if not is_http2 then discard(applet) end
end)
"""


def name_of(backend: Backend) -> str:
    """A name for the log. Backends with different sections have different names."""
    to = backend.destination
    if isinstance(to, DirectResponse):
        return f"status_{to.status}" + "_closed" * to.closed
    readable = f"{to.service.replace('/', '_')}_{to.port}" if isinstance(to, Upstream) else "redirect"
    if isinstance(to, Upstream) and to == Upstream(*to[:3]) and backend.filters == Filters():
        return readable
    return f"{readable}_{syntax.digest(repr(backend).encode())}"


def server_options(upstream: Upstream, files: Files) -> str:
    """The options of each server. As in ingress-nginx, a pod's certificate is checked only on request."""
    words = [*(_tls(upstream, files) if upstream.tls else ()), *["proto h2"] * upstream.http2]
    return "".join(f" {each}" for each in words)


def _tls(upstream: Upstream, files: Files) -> Iterator[str]:
    authorities, client, name, sends_name = upstream.certificates
    yield f"ssl verify required ca-file {files.add(authorities, 'pem')}" if authorities else "ssl verify none"
    if name and authorities:
        yield f"verifyhost {name}"
    if name and sends_name:
        yield f"sni str({name})"
    if client:
        yield f"crt {files.add(client, 'pem')}"
    if upstream.http2:
        yield "alpn h2"


def lines(backend: Backend, files: Files) -> Iterator[str]:
    """The lines of a backend's section, without its servers."""
    to, filters = backend
    if isinstance(to, DirectResponse):
        yield _error(to.status, CLOSED if to.closed else "")
        return
    if filters.max_body:
        yield from _body_limit(filters.max_body)
    if filters.cors:
        yield from _cors(filters.cors)
    if filters.limits:
        yield from limitconfig.actions(filters.limits, files)
    if filters.access:
        yield from accessconfig.actions(filters.access, files)
    if filters.hash_by:
        yield from _hash(*filters.hash_by)
    if filters.drops_odd_headers:
        yield "http-request del-header _ -m sub"
        yield "http-request del-header . -m sub"
    yield from (f"http-request {_header(change)}" for change in filters.request)
    if filters.pod_as_host:
        yield "http-send-name-header host"
    if filters.affinity:
        yield from _affinity(filters.affinity)
    yield from (f"http-after-response {_header(change)}" for change in filters.response)
    if filters.path is not None:
        yield from _path(filters.path)
    yield from _timeouts(filters)
    if isinstance(to, Redirect):
        yield from _redirect(to)


def _error(status: int, body: str = "") -> str:
    text = f"{status}: {body or BODIES.get(status, 'the path is refused')}\\n"
    return f'http-request return status {status} content-type text/plain string "{text}"'


def _header(change: HeaderChange) -> str:
    if change.is_variable:
        return f"{VERBS[change.verb]} {change.name} %[{model.VARIABLES[change.value]}]"
    value = f" {literal(change.value)}" if change.value else ""
    return f"{VERBS[change.verb]} {change.name}{value}"


def _body_limit(limit: int) -> Iterator[str]:
    """A body in chunks has no length in advance. It is measured if the limit fits into the buffer."""
    larger = f"{{ req.hdr_val(content-length) gt {limit} }}"
    arriving = f"{{ req.hdr_val(content-length) le {MAX_DISCARDED} }} !{{ req.hdr(expect) -m found }}"
    yield f"http-request use-service lua.too_large if {larger} {arriving}"
    yield f"{_error(413)} if {larger}"
    if limit <= BUFFERED:
        chunked = "{ req.hdr(transfer-encoding) -m found }"
        yield f"http-request wait-for-body time 60s at-least {limit + 1} if {chunked}"
        yield f"{_error(413)} if {{ req.body_len gt {limit} }}"


def _cors(cors: Cors) -> Iterator[str]:
    allowed = "{ var(txn.origin) -m found }"
    if cors.origins is None:
        yield "http-request set-var(txn.origin) str(*)"
    else:
        yield "http-after-response add-header vary Origin"
    for origin in cors.origins or ():
        test = f"{{ req.fhdr(origin) -m reg {syntax.expression(origin)} }}"
        yield f"http-request set-var(txn.origin) req.fhdr(origin) if {test}"
    yield f"http-request return status 204 if {{ method OPTIONS }} {allowed}"
    yield f"http-after-response set-header access-control-allow-origin %[var(txn.origin)] if {allowed}"
    values = {"allow-methods": cors.methods, "allow-headers": cors.headers, "expose-headers": cors.exposed}
    values |= {"allow-credentials": "true" * cors.credentials, "max-age": str(cors.max_age)}
    for name, value in values.items():
        if value:
            yield f"http-after-response set-header access-control-{name} {literal(value)} if {allowed}"


def _hash(kind: str, name: str) -> Iterator[str]:
    """The variable has the value from before any rewrite."""
    yield f"http-request set-var(txn.hashed) {SAMPLES[kind].format(name)}"
    yield "balance hash var(txn.hashed)"
    yield "hash-type consistent"


def _affinity(cookie: Cookie) -> Iterator[str]:
    """The value is a hash of the pod's address, so it outlasts a reload. HAProxy always sets `path=/`."""
    yield f"cookie {cookie.name} insert indirect nocache dynamic"
    yield "dynamic-cookie-key hardway"
    inserted = syntax.expression(f"^({regex.escape(cookie.name)}=[0-9a-f]{{16}});\\x20path=/$")
    yield f"http-after-response replace-header set-cookie {inserted} '\\1{literal(cookie.suffix)}'"


def _path(change: PathChange) -> Iterator[str]:
    yield f"{_error(414)} if {{ {paths.NORMALIZED} -m len gt {paths.MAX_CHANGED} }}"
    if change.pattern:
        yield from _rewrite(change)
    else:
        if change.matched:
            has_prefix = syntax.compared("path,concat(/)", "beg", f"{change.matched}/")
            yield from paths.lines_to_send_normalized(f"!{{ {has_prefix} }}")
        rest = "" if change.length is None else f"%[path,bytes({change.length})]"
        yield f"http-request set-path {literal(change.text)}{rest}"
    # `/static(.*)` with the target `/files/$1` would turn `/static../secret` into `/files/../secret`.
    if not re.search(paths.DOT_SEGMENT, change.text):
        yield f"{_error(400)} if {{ path,url_dec -m reg '{paths.DOT_SEGMENT}' }}"


def _rewrite(change: PathChange) -> Iterator[str]:
    if not change.normalized:
        yield from paths.lines_to_send_normalized(f"!{{ path -m reg {syntax.expression(change.pattern)} }}")
    source = paths.NORMALIZED if change.normalized else "path"
    # `regsub` leaves a text that does not fit. The second alternative makes that an empty group.
    whole = f"(*LIMIT_MATCH={2 * syntax.MAX_STEPS})(?:{change.pattern}|^)(?s:.*)"
    target = ""
    variables = {}
    for text, group, safe in paths.parts_of(change):
        target += text and literal(text)
        if group:
            name = f"txn.group{group}_in_{'path' if safe == paths.IN_PATHS else 'query'}"
            encoder = f",{paths.encoder(safe)}" if change.normalized else ""
            variables[name] = f'{source},regsub("{whole}","\\{group}"){encoder}'
            target += f"%[var({name})]"
    yield from (f"http-request set-var({name}) '{sample}'" for name, sample in variables.items())
    yield "http-request set-var(txn.query) query"
    if change.text.startswith("/"):
        yield f"http-request set-pathq {target}"
    else:
        yield f"http-request set-pathq /{target}"
        yield "http-request replace-pathq '^/(/.*)' '\\1'"
    # The request's query follows that of the target, unless that ends with `?`.
    if not change.text.endswith("?"):
        joined = f"%[pathq]{'&' if '?' in change.text else '?'}%[var(txn.query)]"
        yield f"http-request set-pathq {joined} if {{ var(txn.query) -m len gt 0 }}"


def _timeouts(filters: Filters) -> Iterator[str]:
    if filters.timeout is not None:
        timeout = min(filters.timeout or LONGEST, LONGEST)
        yield f"timeout server {timeout}ms"
        yield f"timeout tunnel {max(timeout, TUNNEL_TIMEOUT)}ms"
    if filters.connect_timeout:
        yield f"timeout connect {min(filters.connect_timeout, LONGEST)}ms"


def _redirect(to: Redirect) -> Iterator[str]:
    start = (
        f"http-request redirect location {to.scheme}://{literal(to.host) if to.host else '%[var(txn.host)]'}"
    )
    end = f"{'%[pathq]' if to.target is None else to.target and literal(to.target)} code {to.status}"
    if to.port == model.SAME_PORT:
        yield f"{start}:%[var(txn.port)]{end} if {{ var(txn.port) -m int 1:65535 }}"
    yield start + ("" if to.port in (model.SAME_PORT, model.PORT_OF[to.scheme]) else f":{to.port}") + end
