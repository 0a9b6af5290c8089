"""Authenticates and authorizes the callers of a daemon through the API server.

This is the delegated authentication and authorization of kube-apiserver's library, for every server that is
not the API server itself. A caller is identified by the headers of a known front proxy (the aggregation
layer), by a client certificate that is still valid, or by a bearer token (TokenReview). A
SubjectAccessReview then authorizes the request. Results are cached for ten seconds, as there.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from componentbase import clientcerts, tlsutil
from componentbase.health import Receive, Scope, Send, respond
from componentbase.tlserrors import log_unverified
from kubeclient import decoding
from kubeclient.resources import GVR, SUBJECTACCESSREVIEWS, TOKENREVIEWS
from kubeclient.rest import ConnectionFailed, RestClient

CACHE = 4096  # cached results of each kind
TTL = 10.0  # seconds

HEALTH = ("/healthz", "/readyz", "/livez")
App = Callable[[Scope, Receive, Send], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class User:
    """The caller of a request. The keys of `extra` are in lower case."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()


ANONYMOUS = User("system:anonymous", ("system:unauthenticated",))


@dataclass(frozen=True, slots=True)
class FrontProxy:
    """A trusted proxy that names the user in headers.

    Its certificate must be signed by `ca_pem` and have one of the common names (empty: any). Header names are
    in lower case, as in the flags `--requestheader-*`.
    """

    ca_pem: bytes
    allowed_names: frozenset[str] = frozenset()
    username_headers: tuple[str, ...] = ("x-remote-user",)
    group_headers: tuple[str, ...] = ("x-remote-group",)
    extra_prefixes: tuple[str, ...] = ("x-remote-extra-",)


@dataclass
class Remembered:
    """A cache with a time limit. When it is full, the oldest entry is dropped."""

    monotonic: Callable[[], float]
    held: OrderedDict[object, tuple[float, Any]] = field(default_factory=OrderedDict)

    def get(self, key: object) -> Any:
        until, value = self.held.get(key, (0.0, None))
        return value if until > self.monotonic() else None

    def put(self, key: object, value: Any, seconds: float = TTL) -> None:
        self.held[key] = (self.monotonic() + seconds, value)
        self.held.move_to_end(key)
        while len(self.held) > CACHE:
            self.held.popitem(last=False)


class Delegated:
    """Gets from the API server who the caller is and what they may do.

    Both reviews raise StatusError, and ConnectionFailed when the API server cannot be reached.
    """

    def __init__(
        self,
        client: RestClient,
        monotonic: Callable[[], float],
        *,
        authorizer: RestClient | None = None,
        front_proxy: FrontProxy | None = None,
        client_ca: bytes | None = None,
    ) -> None:
        """`authorizer` is the client for the SubjectAccessReview, if it is another one than `client`.

        `client_ca` signs the client certificates that name a user; None accepts all that TLS accepted.
        """
        self._client, self._authorizer = client, authorizer or client
        self._front_proxy, self._client_ca = front_proxy, client_ca
        self._users, self._decisions = Remembered(monotonic), Remembered(monotonic)

    def trust(self, client_ca: bytes, front_proxy: FrontProxy | None) -> None:
        """Replace the CAs, from the next request on."""
        self._front_proxy, self._client_ca = front_proxy, client_ca

    async def authenticate(self, scope: Scope) -> User | None:
        """The caller of an ASGI request; None for unknown credentials."""
        headers = header_lists(scope)
        peer: bytes | None = (scope.get("extensions") or {}).get("tls", {}).get("peer_cert_der")
        if peer is not None and (proxy := self._front_proxy) is not None:
            named = proxied_user(headers, proxy)
            if named and clientcerts.is_front_proxy(peer, proxy.ca_pem, proxy.allowed_names, self._client_ca):
                return named
        bearer = headers.get("authorization", [""])[0]
        if bearer.lower().startswith("bearer "):
            return await self._review_token(bearer[len("bearer ") :].strip())
        if peer is None:
            return ANONYMOUS
        if flaw := clientcerts.flaw(peer, self._client_ca):
            log_unverified(flaw)
            return None
        identity = tlsutil.identity(peer)
        return User(identity.common_name, (*identity.organizations, "system:authenticated"))

    async def _review_token(self, token: str) -> User | None:
        user: User | None = self._users.get(token)
        if user is None and (user := await review_token(self._client, token)):
            self._users.put(token, user)
        return user

    async def allowed(
        self,
        user: User,
        *,
        resource: Mapping[str, str] | None = None,
        path: Mapping[str, str] | None = None,
    ) -> tuple[bool, str]:
        """True if the user may do this, and the reason.

        `resource` and `path` are the `resourceAttributes` or `nonResourceAttributes` of the review.
        """
        attributes = resource or path or {}
        key = (user, resource is None, tuple(sorted(attributes.items())))
        known: tuple[bool, str] | None = self._decisions.get(key)
        if known is not None:
            return known
        spec: dict[str, Any] = {"user": user.name, "groups": list(user.groups), "uid": user.uid}
        spec["extra"] = {name: list(values) for name, values in user.extra}
        spec["resourceAttributes" if resource is not None else "nonResourceAttributes"] = dict(attributes)
        kind = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview"}
        status = await send_review(self._authorizer, SUBJECTACCESSREVIEWS, {**kind, "spec": spec})
        decision = bool(status.get("allowed")), str(status.get("reason") or "")
        self._decisions.put(key, decision)
        return decision


async def review_token(client: RestClient, token: str) -> User | None:
    """The owner of a token; None if the token is not valid. Raises StatusError, ConnectionFailed."""
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
    status = await send_review(client, TOKENREVIEWS, review)
    if not status.get("authenticated"):
        return None
    held = status.get("user") or {}
    extra = tuple((key.lower(), tuple(values)) for key, values in (held.get("extra") or {}).items())
    return User(held.get("username", ""), tuple(held.get("groups") or ()), held.get("uid", ""), extra)


async def send_review(client: RestClient, gvr: GVR, review: Object) -> Object:
    """The status of a TokenReview or SubjectAccessReview. Raises StatusError, ConnectionFailed."""
    package = gvr.group.removesuffix(".k8s.io")
    schema = {"status": f"io.k8s.api.{package}.{gvr.version}.{gvr.kind}Status"}
    status: Object = decoding.decode(await client.create(gvr, review), schema).get("status", {})
    if status.get("allowed") and status.get("denied"):
        raise decoding.invalid_response("the review both allows and denies")
    return status


def header_lists(scope: Scope) -> dict[str, list[str]]:
    """A request's headers by lower-case name."""
    found: dict[str, list[str]] = {}
    for name, value in scope["headers"]:
        found.setdefault(name.decode("latin-1").lower(), []).append(value.decode("latin-1"))
    return found


def proxied_user(headers: Mapping[str, Collection[str]], proxy: FrontProxy) -> User | None:
    """The user that a trusted proxy names in its headers; None if it names none."""
    names = (value for header in proxy.username_headers for value in headers.get(header, ()) if value)
    name = next(iter(names), None)
    if name is None:
        return None
    groups = tuple(value for header in proxy.group_headers for value in headers.get(header, ()))
    extra = tuple(
        (unquote(header[len(prefix) :]), tuple(values))
        for prefix in proxy.extra_prefixes
        for header, values in sorted(headers.items())
        if header.startswith(prefix)
    )
    uid = next(iter(headers.get("x-remote-uid", ())), "")
    return User(name, groups, uid, extra)


@dataclass(frozen=True, slots=True)
class Guarded:
    """An ASGI application with access control.

    `open_paths` are open to everybody. All other paths need a right to the non-resource URL, such as `get`.
    """

    app: App
    delegated: Delegated
    open_paths: Sequence[str] = HEALTH

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = str(scope["path"])
        if self._is_open(path):
            await self.app(scope, receive, send)
            return
        verb = "get" if scope["method"] == "HEAD" else scope["method"].lower()
        try:
            user = await self.delegated.authenticate(scope)
            allowed = user is not None and await self._may(user, verb, path)
        except (StatusError, ConnectionFailed) as error:
            await respond(send, 503, f"the API server is not available: {error}\n".encode())
            return
        if user is None:
            await respond(send, 401, b"Unauthorized\n")
        elif not allowed:
            await respond(send, 403, f'forbidden: User "{user.name}" cannot {verb} path "{path}"\n'.encode())
        else:
            await self.app(scope, receive, send)

    def _is_open(self, path: str) -> bool:
        asked = path.strip("/")
        for given in self.open_paths:
            name = given.lstrip("/")
            # A health endpoint comes with its single checks, such as /healthz/ping.
            is_check = f"/{name}" in HEALTH and asked.startswith(f"{name}/")
            if is_check or asked == name or (name.endswith("*") and asked.startswith(name[:-1])):
                return True
        return False

    async def _may(self, user: User, verb: str, path: str) -> bool:
        # As upstream, this group needs no review. So it can read the metrics while the API server is down.
        if "system:masters" in user.groups:
            return True
        allowed, _ = await self.delegated.allowed(user, path={"path": path, "verb": verb})
        return allowed
