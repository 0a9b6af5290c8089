"""The ways in which registries serve an image, or refuse to. One HTTPS server plays all, by host name."""

from __future__ import annotations

import base64
import gzip
import http.server
import json
import re
import ssl
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from email.message import Message
from urllib.parse import parse_qsl, urlsplit

from ociimage.layout import MANIFEST, Descriptor
from tests.ociimage.making import Layout

DOMAIN = "images.test"
ANN = {"username": "ann", "password": "sesame"}
WRONG = {"username": "ann", "password": "wrong"}
BASIC = "Basic " + base64.b64encode(b"ann:sesame").decode()
DENIED = "pull access denied, repository does not exist or may require authorization"

CONTENT = Layout()
TAGGED: dict[str, Descriptor] = {}  # by repository; its only tag is 1


@dataclass(frozen=True)
class Request:
    """`count` is the number of earlier requests with the same host, method and path."""

    method: str
    host: str
    path: str
    headers: Message
    form: Mapping[str, str]  # of the query and the body
    count: int

    @property
    def is_for_blob(self) -> bool:
        return "/blobs/" in self.path

    @property
    def authorization(self) -> str:
        return self.headers.get("Authorization", "")


@dataclass(frozen=True)
class Response:
    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    cut: bool = False  # the connection closes after half of the body


Respond = Callable[[Request], Response]


def plain(request: Request) -> Response:
    """What a registry without passwords responds."""
    repository, _, reference = request.path.removeprefix("/v2/").rsplit("/", 2)
    digest = TAGGED[repository]["digest"] if reference == "1" and repository in TAGGED else reference
    if digest not in CONTENT.blobs:
        return _error(404, "MANIFEST_UNKNOWN", "manifest unknown")
    body = CONTENT.blobs[digest]
    kind = "application/octet-stream" if request.is_for_blob else json.loads(body).get("mediaType", MANIFEST)
    headers = {"Content-Type": kind, "Docker-Content-Digest": digest}
    if wanted := re.fullmatch(r"bytes=([1-9]\d*)-", request.headers.get("Range", "")):
        headers["Content-Range"] = f"bytes {wanted[1]}-{len(body) - 1}/{len(body)}"
        return Response(206, headers, body[int(wanted[1]) :])
    return Response(200, headers, body)


def _json(document: object, status: int = 200) -> Response:
    return Response(status, {"Content-Type": "application/json"}, json.dumps(document).encode())


def _error(status: int, code: str, message: str) -> Response:
    return _json({"errors": [{"code": code, "message": message}]}, status)


# -- logins


def _with_tokens(issue: Respond, challenge: str = 'Bearer realm="{realm}",service="mock"') -> Respond:
    """A registry that wants the token "good". `issue` responds at its path /token."""

    def respond(request: Request) -> Response:
        if request.path == "/token":
            return issue(request)
        if request.authorization == "Bearer good":
            return plain(request)
        wanted = challenge.format(realm=f"https://{request.host}/token")
        wanted += ',error="insufficient_scope"' if request.authorization else ""
        return Response(401, {"WWW-Authenticate": wanted})

    return respond


def _to_everyone(request: Request) -> Response:
    is_right = request.form.get("service") == "mock" and request.form.get("scope", "").endswith(":pull")
    return _json({"token": "good" if is_right else "useless"})


def _to_ann(request: Request) -> Response:
    """Anyone gets a token, but only that of Ann is good. It knows no OAuth."""
    if request.method == "POST":
        return Response(404)
    if request.authorization not in ("", BASIC):
        return _error(401, "UNAUTHORIZED", "incorrect username or password")
    return _json({"token": "good" if request.authorization else "useless"})


def _by_oauth(request: Request) -> Response:
    is_known = request.form.get("password") == "sesame" or request.form.get("refresh_token") == "refresh"
    return _json({"access_token": "good"}) if request.method == "POST" and is_known else Response(401)


def _with_short_tokens(request: Request) -> Response:
    """The token has expired when the first blob is asked for."""
    if request.path == "/token":
        return _json({"token": "good" if request.count else "short"})
    if request.authorization == "Bearer good" or (request.authorization and not request.is_for_blob):
        return plain(request)
    wanted = f'Bearer realm="https://{request.host}/token",service="mock"'
    return Response(
        401, {"WWW-Authenticate": wanted + ',error="invalid_token"' * bool(request.authorization)}
    )


def _with_basic(request: Request) -> Response:
    if request.authorization == BASIC:
        return plain(request)
    return Response(401, {"WWW-Authenticate": 'Basic realm="a bearer of images"'})


# -- redirects


def _moved_to(name: str) -> Respond:
    return lambda request: Response(307, {"Location": f"https://{name}.{DOMAIN}{request.path}"})


def _blobs_elsewhere(request: Request) -> Response:
    if request.is_for_blob and request.authorization == "Bearer good":
        return Response(307, {"Location": f"https://storage.{DOMAIN}{request.path}?signature=a%2Fb%3D"})
    return _with_tokens(_to_ann)(request)


def _storage(request: Request) -> Response:
    """An object store refuses a signed URL that comes with another login."""
    is_signed = request.form == {"signature": "a/b="} and not request.authorization
    return plain(request) if is_signed else Response(400)


# -- faults and odd servers


def _at_its_limit(request: Request) -> Response:
    return plain(request) if request.method == "HEAD" else _error(429, "TOOMANYREQUESTS", "log in for more")


def _blocked(request: Request) -> Response:
    return _error(403, "DENIED", "blocked by policy") if request.is_for_blob else plain(request)


def _without_digests(request: Request) -> Response:
    response = plain(request)
    return replace(response, headers={"Content-Type": response.headers["Content-Type"]})


def _compressing(request: Request) -> Response:
    """A proxy that compresses documents, whatever the client accepts."""
    response = plain(request)
    if request.method == "HEAD" or request.is_for_blob:
        return response
    return Response(200, {**response.headers, "Content-Encoding": "gzip"}, gzip.compress(response.body))


def _damaging(request: Request) -> Response:
    response = plain(request)
    return replace(response, body=response.body[::-1]) if request.is_for_blob else response


def _wants_accept(request: Request) -> Response:
    is_accepted = request.is_for_blob or MANIFEST in request.headers.get("Accept", "")
    return plain(request) if is_accepted else Response(404)


@dataclass(frozen=True)
class Registry:
    """`login` has fields of CRI's AuthConfig. `fails` are words of the pull's error.

    `refused` has those of the runtimes that cannot do it. Without `respond`, the name has no address.
    """

    respond: Respond | None
    login: Mapping[str, str] = field(default_factory=dict)
    fails: Sequence[str] = ()
    refused: Mapping[str, Sequence[str]] = field(default_factory=dict)


REGISTRIES: Mapping[str, Registry] = {
    "plain": Registry(plain),
    "anonymous-token": Registry(_with_tokens(_to_everyone)),
    "token-with-another-name": Registry(_with_tokens(lambda _: _json({"access_token": "good"}))),
    "challenge-without-quotes": Registry(_with_tokens(_to_everyone, 'bearer realm="{realm}", service=mock')),
    "token-for-a-password": Registry(_with_tokens(_to_ann), ANN),
    "token-for-the-field-auth": Registry(_with_tokens(_to_ann), {"auth": BASIC.split()[1]}),
    "token-by-oauth": Registry(_with_tokens(_by_oauth), ANN),
    "token-for-a-refresh-token": Registry(_with_tokens(_by_oauth), {"identity_token": "refresh"}),
    "token-expires": Registry(_with_short_tokens),
    "token-without-a-password": Registry(_with_tokens(_to_ann), fails=[DENIED, "insufficient_scope"]),
    "token-for-a-wrong-password": Registry(_with_tokens(_to_ann), WRONG, ["oauth token", "401 Unauthorized"]),
    "basic": Registry(_with_basic, ANN),
    "basic-without-a-password": Registry(_with_basic, fails=[DENIED, "no basic auth credentials"]),
    "basic-with-a-wrong-password": Registry(_with_basic, WRONG, ["401 Unauthorized"]),
    "blobs-in-an-object-store": Registry(_blobs_elsewhere, ANN),
    "moved": Registry(_moved_to("plain")),
    "moved-to-tokens": Registry(_moved_to("anonymous-token")),
    "moved-to-a-password": Registry(_moved_to("token-for-a-password"), ANN),
    "moved-in-a-circle": Registry(_moved_to("moved-in-a-circle"), fails=["stopped after 10 redirects"]),
    "no-such-image": Registry(lambda _: Response(404), fails=[":1: not found"]),
    "rate-limit": Registry(_at_its_limit, fails=["429 Too Many Requests", "log in for more"]),
    "blocked-by-policy": Registry(_blocked, fails=["403 Forbidden", "blocked by policy"]),
    "out-of-order": Registry(lambda _: Response(502), fails=["502 Bad Gateway"]),
    "busy-at-first": Registry(lambda request: plain(request) if request.count else Response(429)),
    "connection-breaks": Registry(
        lambda request: replace(plain(request), cut=request.is_for_blob and not request.count)
    ),
    "no-head": Registry(lambda request: Response(405) if request.method == "HEAD" else plain(request)),
    "no-digests": Registry(_without_digests),
    "only-accepted-types": Registry(_wants_accept),
    "compressing-proxy": Registry(_compressing),
    "damaged-blobs": Registry(_damaging, fails=["unexpected", "digest"]),
    "login-page": Registry(
        lambda _: Response(200, {"Content-Type": "text/html"}, b"<h1>Log in</h1>"), fails=["text/html"]
    ),
    "unknown.authority": Registry(plain, fails=["x509"]),
    "unknown-name": Registry(None, fails=["dial tcp: lookup"]),
}
"""The host of each is `<name>.<DOMAIN>`. The certificate does not cover a name with a dot."""
SERVERS = {"storage": _storage} | {name: each.respond for name, each in REGISTRIES.items() if each.respond}


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    counts: Counter[tuple[str, str, str]] = Counter()  # noqa: RUF012

    def do_GET(self) -> None:
        url, host = urlsplit(self.path), self.headers["Host"]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        form = dict(parse_qsl(url.query) + parse_qsl(body))
        key = (self.command, host, url.path)
        request = Request(*key, self.headers, form, self.counts[key])
        self.counts[key] += 1
        response = SERVERS[host.removesuffix(f".{DOMAIN}")](request)
        self.send_response(response.status)
        for name, value in {"Content-Length": str(len(response.body)), **response.headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body[: len(response.body) // 2] if response.cut else response.body)
        self.close_connection = response.cut

    do_HEAD = do_POST = do_GET

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing."""


class _Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_: object) -> None:
        """Clients close connections in the middle of a request."""


def serve(context: ssl.SSLContext) -> None:
    """Serve at port 443 of the loopback, until the process exits."""
    server = _Server(("127.0.0.1", 443), _Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
