"""The headers in which the proxy tells a pod about the client, as lines for HAProxy. Pure.

Pods trust these, so none of a client's own may pass.
"""

from __future__ import annotations

from collections.abc import Iterator

from controllers.ingress.model import SHIFT, Frontend

REMOVED = (
    "Forwarded",
    "Proxy",  # CGI makes it the variable HTTP_PROXY
    "X-Forwarded-Prefix",
    "X-Forwarded-Protocol",
    "X-Forwarded-Server",
    "X-Forwarded-Ssl",
    "X-Original-Forwarded-For",
    "X-Original-Forwarded-Host",
)
# CGI and WSGI give `X_Real_IP` and `X-Real-IP` the same variable.
REMOVED_PREFIXES = ("x_forwarded", "x-forwarded_", "x_real", "x-real_", "x_scheme")
_HOST = r"^(?:[\w-]++(?:[.][\w-]++)*+[.]?|\[[0-9a-fA-F:.]+\]|)(?::\w*)?$"


def lines(frontend: Frontend) -> Iterator[str]:
    """They also set the variables for the host and its port."""
    refuse = 'http-request return status 400 content-type text/plain string "400: the host is malformed\\n"'
    yield f"{refuse} if {{ req.fhdr(host) -m found }} !{{ req.fhdr(host) -m reg '{_HOST}' }}"
    yield "http-request set-var(txn.host) req.fhdr(host),field(1,:),rtrim(.),lower"
    yield "http-request set-var(txn.port) req.fhdr(host),field(2,:),add(0)"
    yield from (f"http-request del-header {name}" for name in REMOVED)
    yield from (f"http-request del-header {prefix} -m beg" for prefix in REMOVED_PREFIXES)
    # A further proxy in the pod would remove the headers that Connection names.
    yield "http-request del-header Connection if { req.hdr(connection) -i -m beg x- }"
    values = {
        "X-Forwarded-For": "%[src]",
        "X-Real-IP": "%[src]",
        "X-Forwarded-Host": "%[req.fhdr(host)]",
        "X-Forwarded-Port": frontend.port,
        "X-Forwarded-Proto": frontend.scheme,
        "X-Forwarded-Scheme": frontend.scheme,
        "X-Scheme": frontend.scheme,
    }
    yield from (f"http-request set-header {name} {value}" for name, value in values.items())
    shifted = frontend.port + SHIFT
    yield f"http-request set-header X-Forwarded-Port {shifted} if {{ var(txn.port) -m int {shifted} }}"
    # The rest of `model.VARIABLES`. As in ingress-nginx, a client may bring its own identifier.
    yield "http-request set-var(txn.id) uuid,regsub(-,,g)"
    yield "http-request set-var(txn.id) req.fhdr(x-request-id)"
    yield f"http-request set-var(txn.scheme) str({frontend.scheme})"
    yield "http-request set-var(txn.authority) req.fhdr(host)"
    yield "http-request set-var(txn.uri) pathq"
