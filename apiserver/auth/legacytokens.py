"""Legacy service account tokens: they do not expire, and are valid as long as their Secret exists (KEP-2799).

A label of the Secret has the day of the token's last use.
"""

from __future__ import annotations

import asyncio
import base64
import datetime
import logging
from collections.abc import Callable
from typing import Any

from apimachinery.errors import StatusError
from apimachinery.objects import Object, is_terminating
from apimachinery.scheme import Kind
from apiserver.auth.tokens import Keyring, algorithm
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.request.user import LOOPBACK, User, service_account
from apiserver.storage.interface import StorageError

logger = logging.getLogger("apiserver.auth")

Find = Callable[[str, str, str], Object | None]  # resource, namespace, name

ISSUER = "kubernetes/serviceaccount"
CLAIMS = "kubernetes.io/serviceaccount/"
LAST_USED = "kubernetes.io/legacy-token-last-used"
INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
TRACKING = "kube-apiserver-legacy-service-account-token-tracking"
"""The ConfigMap in kube-system that has, as `since`, the first day with recorded uses."""


def tracked_since(found: Object | None, today: str) -> dict[str, str] | None:
    """The data that the tracking ConfigMap needs; None if it is complete.
    An invalid day is replaced by today, because earlier uses are unknown then.
    """
    since = ((found or {}).get("data") or {}).get("since")
    return None if _is_day(since) else {"since": today}


def _is_day(text: object) -> bool:
    try:
        datetime.datetime.strptime(str(text), "%Y-%m-%d").replace(tzinfo=datetime.UTC)
    except ValueError:
        return False
    return True


class LegacyTokens:
    """The verifier for legacy tokens.
    `find` reads the watch cache. `used` is called with the Secret of every accepted token.
    """

    def __init__(self, keys: Keyring, find: Find, used: Callable[[Object], None] = lambda _: None) -> None:
        self._keys = keys
        self._find = find
        self._used = used

    def user(self, token: str) -> User | None:
        claims = self._claims(token)
        if claims is None:
            return None
        names = ("namespace", "service-account.name", "service-account.uid", "secret.name")
        namespace, name, uid, secret_name = (str(claims.get(CLAIMS + key, "")) for key in names)
        account = self._find("serviceaccounts", namespace, name)
        secret = self._find("secrets", namespace, secret_name)
        if account is None or secret is None or account["metadata"]["uid"] != uid:
            return None
        if is_terminating(account) or is_terminating(secret):
            return None
        if claims.get("sub") != f"system:serviceaccount:{namespace}:{name}":
            return None
        if INVALID_SINCE in (secret["metadata"].get("labels") or {}) or _held(secret) != token:
            return None
        self._used(secret)
        return service_account(namespace, name, uid)

    def _claims(self, token: str) -> dict[str, Any] | None:
        import jwt

        for _, key, _ in self._keys.all():
            try:
                return jwt.decode(
                    token, key, [algorithm(key)], issuer=ISSUER, options={"require": ["iss", "sub"]}
                )
            except jwt.InvalidTokenError:
                continue
        return None


def _held(secret: Object) -> str:
    try:
        return base64.b64decode((secret.get("data") or {}).get("token", "")).decode()
    except ValueError:
        return ""


class LastUses:
    """Writes the day of the last use into the label of each Secret, once a day. `run` does the writes."""

    def __init__(self, registry: Registry, secrets: Kind) -> None:
        self._registry = registry
        self._kind = secrets
        self._waiting: set[tuple[str, str]] = set()
        self._wake = asyncio.Event()

    def note(self, secret: Object) -> None:
        if (secret["metadata"].get("labels") or {}).get(LAST_USED) != self._today():
            self._waiting.add((secret["metadata"]["namespace"], secret["metadata"]["name"]))
            self._wake.set()

    async def run(self) -> None:
        """Write pending labels. Runs until it is cancelled."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            while self._waiting:
                await self._write(*self._waiting.pop())

    async def _write(self, namespace: str, name: str) -> None:
        async def change(stored: Object) -> Object:
            stored["metadata"].setdefault("labels", {})[LAST_USED] = self._today()
            return stored

        try:
            await self._registry.update(Call("update", self._kind, namespace, name, LOOPBACK), change)
        except (StatusError, StorageError) as error:
            # The next use tries again.
            logger.warning("last use of the token in secret %s/%s: %s", namespace, name, error)

    def _today(self) -> str:
        now = datetime.datetime.fromtimestamp(self._registry.settings.now(), datetime.UTC)
        return now.date().isoformat()
