"""The log of requests: each one at `--v=3`, and failures of the server always. Upstream: `server/httplog`."""

from __future__ import annotations

import logging

from apimachinery.errors import StatusError
from apiserver.request.message import Request
from apiserver.rest.metrics import verb_label
from componentbase.flags import format_duration
from componentbase.log import V3, Limited

logger = logging.getLogger("apiserver.httplog")
# During an outage every request fails, and anyone can send a bad token. Neither may flood the log.
_failures = Limited(logger)
_bad_credentials = Limited(logger)


def log_request(request: Request, seconds: float) -> None:
    host, port = request.scope.get("client") or ("", 0)
    fields = {
        "verb": verb_label(request),
        "URI": uri_of(request),
        "latency": format_duration(round(seconds, 6)),
        "userAgent": request.headers.get("user-agent", ""),
        "contentType": request.headers.get("content-type", ""),
        "audit-ID": request.audit_id,
        "srcIP": f"{host}:{port}",
    }
    if request.place is not None:
        fields["apf_pl"] = request.place.level.name
        fields["apf_fs"] = request.place.schema.name
    logger.log(V3, "HTTP", extra={**fields, "resp": request.status})


def log_failure(request: Request, error: StatusError) -> None:
    """Log what an administrator must know of an error. Most mistakes of a client concern only that client."""
    if error.code == 401 and "authorization" in request.headers:
        _bad_credentials.warning("Unable to authenticate the request: invalid bearer token")
    elif error.code == 403:
        logger.debug("Forbidden", extra={"URI": uri_of(request), "reason": str(error)})
    elif error.code >= 500:
        what = "Timeout or abort while handling" if request.terminated else "Error while handling"
        _failures.warning(f"{what} {request.method} {request.info.path!r}: {str(error)!r}")


def uri_of(request: Request) -> str:
    """Path and query. The query of exec and proxy is left out: a command line may hold a password."""
    uri: bytes = request.scope["raw_path"].partition(b"?")[0]
    if request.scope["query_string"] and request.info.subresource not in ("exec", "proxy"):
        uri += b"?" + request.scope["query_string"]
    return uri.decode("latin-1")
