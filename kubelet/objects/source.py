"""API objects that pods refer to: ConfigMaps, Secrets, RuntimeClasses, volumes and service account tokens.

With the strategy `Watch`, ConfigMaps and Secrets are followed by watches (`kubelet.objects.watched`). With
the strategy `Cache`, they are read by name and kept for `TTL` seconds, like all objects without a namespace.
A new pod uses nothing that was cached before it came, and claims are never cached: the name may have passed
to another object. Tokens are renewed after 80 % of their lifetime.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from weakref import WeakValueDictionary

from apimachinery import objects as o
from apimachinery.errors import StatusError
from componentbase.clock import Clock
from kubeclient.resources import (
    CONFIGMAPS,
    CSIDRIVERS,
    GVR,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    RUNTIMECLASSES,
    SECRETS,
    SERVICEACCOUNTS,
)
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.objects.payload import TokenRequest
from kubelet.objects.watched import Watched
from kubelet.pods.environment import ConfigError

log = logging.getLogger(__name__)

TTL = 45.0
RENEW_AT = 0.8
SLACK = 10.0  # seconds by which the clock may go back without a new token
Key = tuple[str, str, str]


@dataclass(slots=True)
class _Held:
    until: float
    value: Mapping[str, Any] | None


@dataclass(slots=True)
class Token:
    """A token with wall-clock times."""

    value: str
    made_at: float
    renew_at: float
    expires_at: float

    def is_fresh(self, now: float) -> bool:
        """False when it is time for a new one.

        That is also so if the clock was put back, because the API refuses a token from the future.
        """
        return self.made_at - SLACK <= now < self.renew_at


def _bound(obj: Mapping[str, Any]) -> bool:
    """True if a volume is bound. Before that it is not cached."""
    return (obj.get("status") or {}).get("phase") == "Bound"


class Objects:
    """Reads objects from the API with a short cache. Each object has at most one request at a time."""

    def __init__(
        self, client: RestClient, clock: Clock, watched: Watched | None = None, ttl: float = TTL
    ) -> None:
        self._ttl = ttl
        self._client = client
        self._watched = watched
        self._clock = clock
        self._held: dict[Key, _Held] = {}
        self._tokens: dict[tuple[str, TokenRequest], Token] = {}
        self._locks: WeakValueDictionary[object, asyncio.Lock] = WeakValueDictionary()

    async def configmap(self, namespace: str, name: str) -> Mapping[str, Any] | None:
        return await self._get(CONFIGMAPS, namespace, name)

    async def secret(self, namespace: str, name: str) -> Mapping[str, Any] | None:
        return await self._get(SECRETS, namespace, name)

    async def claim(self, namespace: str, name: str) -> Mapping[str, Any] | None:
        return await self._get(PERSISTENTVOLUMECLAIMS, namespace, name, keep=lambda _: False)

    async def volume(self, name: str) -> Mapping[str, Any] | None:
        return await self._get(PERSISTENTVOLUMES, None, name, keep=_bound)

    async def csi_driver(self, name: str) -> Mapping[str, Any] | None:
        return await self._get(CSIDRIVERS, None, name)

    async def runtime_handler(self, name: str) -> str:
        """The handler of a RuntimeClass; "" is the runtime's default. Raises `ConfigError`."""
        if not name:
            return ""
        found = await self._get(RUNTIMECLASSES, None, name)
        if found is None:
            raise ConfigError(f'failed to get sandbox runtime: RuntimeClass "{name}" not found')
        return str(found["handler"])

    def follow(self, pod: Mapping[str, Any], *, new: bool) -> None:
        """Follow the objects that this pod refers to.

        A new pod does not use objects that were cached earlier.
        """
        if self._watched is not None:
            self._watched.follow(pod)
        if new:
            visible = ("", pod["metadata"]["namespace"])
            self._held = {key: held for key, held in self._held.items() if key[1] not in visible}

    def forget_pod(self, uid: str) -> None:
        for key in [key for key in self._tokens if key[0] == uid]:
            del self._tokens[key]
        if self._watched is not None:
            self._watched.forget_pod(uid)

    async def _get(
        self,
        gvr: GVR,
        namespace: str | None,
        name: str,
        *,
        keep: Callable[[Mapping[str, Any]], bool] = lambda _: True,
    ) -> Mapping[str, Any] | None:
        """The object, or None if it does not exist. Raises `ConfigError` if the API cannot be read.

        Objects for which `keep` returns false are not cached.
        """
        if self._watched is not None and namespace and self._watched.follows((gvr, namespace, name)):
            return await self._watched.get((gvr, namespace, name))
        key = (gvr.resource, namespace or "", name)
        where = f"{namespace}/{name}" if namespace else name
        async with self._locks.setdefault(key, asyncio.Lock()):
            held = self._held.get(key)
            now = self._clock.monotonic()
            if held is not None and held.until > now:
                return held.value
            try:
                value: Mapping[str, Any] | None = await self._client.get(gvr, name, namespace)
            except StatusError as error:
                if error.code != 404:
                    raise ConfigError(f"failed to get {gvr.resource} {where}: {error}") from error
                value = None
            except ConnectionFailed as error:
                if held is not None:
                    return held.value
                raise ConfigError(f"failed to get {gvr.resource} {where}: {error}") from error
            # A missing object is not cached: a pod that waits for it must see it appear.
            if value is not None and keep(value):
                self._held[key] = _Held(now + self._ttl, value)
            else:
                self._held.pop(key, None)
            self._sweep(now)
            return value

    def _sweep(self, now: float) -> None:
        for key in [key for key, held in self._held.items() if held.until + TTL < now]:
            del self._held[key]

    async def token(self, pod: Mapping[str, Any], request: TokenRequest) -> str:
        """The text of `fresh_token`. Raises `ConfigError`."""
        return (await self.fresh_token(pod, request)).value

    async def fresh_token(self, pod: Mapping[str, Any], request: TokenRequest) -> Token:
        """A token that is bound to the pod, from the cache if it is fresh. Raises `ConfigError`."""
        key = (pod["metadata"]["uid"], request)
        async with self._locks.setdefault(key, asyncio.Lock()):
            held, now = self._tokens.get(key), self._clock.now()
            if held is not None and held.is_fresh(now):
                return held
            try:
                self._tokens[key] = await self._request(pod, request, now)
            except (StatusError, ConnectionFailed) as error:
                if held is not None and now < held.expires_at:
                    log.warning("token renewal failed, the old one still holds", extra={"error": str(error)})
                    return held
                raise ConfigError(f"failed to fetch token: {error}") from error
            return self._tokens[key]

    async def _request(self, pod: Mapping[str, Any], token_request: TokenRequest, now: float) -> Token:
        metadata = pod["metadata"]
        account = pod["spec"].get("serviceAccountName") or "default"
        reference = {"kind": "Pod", "apiVersion": "v1", "name": metadata["name"], "uid": metadata["uid"]}
        request = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {
                "audiences": [token_request.audience] if token_request.audience else [],
                "expirationSeconds": token_request.seconds,
                "boundObjectRef": reference,
            },
        }
        response = await self._client.create(
            SERVICEACCOUNTS.untyped, request, metadata["namespace"], name=account, subresource="token"
        )
        status = response["status"]
        expires = o.parse_time(status["expirationTimestamp"])
        life = max(60.0, expires - now)
        # Tokens that are valid for a year (legacy extension) are renewed daily, as in Kubernetes.
        return Token(status["token"], now, now + min(life * RENEW_AT, 86_400.0), expires)
