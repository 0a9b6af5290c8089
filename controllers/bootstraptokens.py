"""Bootstrap tokens: Secrets of type bootstrap.kubernetes.io/token in kube-system, with which new nodes join.

For each token that may sign, the signer keeps a detached signature (JWS, RFC 7515 appendix F, HS256) of
kube-public/cluster-info. With it a node that knows only a token can verify that the cluster is the right one.
The cleaner removes expired tokens. As in the real manager, neither runs unless `--controllers` names it.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import logging
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import ClassVar

import orjson

from apimachinery import objects as o
from apimachinery.api import ConfigMap, Secret
from controllers.runtime import Context, Controller, ignore_not_found, in_namespace
from kubeclient.resources import CONFIGMAPS, SECRETS

log = logging.getLogger(__name__)

TYPE = "bootstrap.kubernetes.io/token"
PREFIX = "bootstrap-token-"
SIGNATURE = "jws-kubeconfig-"
TOKENS_NAMESPACE = "kube-system"
CLUSTER_INFO = "kube-public/cluster-info"
_ID = re.compile(r"[a-z0-9]{6}")


@dataclass(frozen=True, slots=True)
class Token:
    """The content of a token Secret. `expires_at` is in seconds since the epoch, None for never."""

    id: str
    secret: str
    expires_at: float | None
    signs: bool

    def seconds_left(self, now: float) -> float | None:
        return None if self.expires_at is None else self.expires_at - now


def parse(secret: Secret) -> Token | None:
    """The token in a Secret; None when it holds no usable one.

    Any secret can sign. Only the API server asks for 16 letters and digits.
    """
    if secret.get("type") != TYPE:
        return None
    data = {name: _decoded(text) for name, text in (secret.get("data") or {}).items()}
    name, value = data.get("token-id", ""), data.get("token-secret", "")
    if not _ID.fullmatch(name) or not value or o.name(secret) != PREFIX + name:
        return None
    expires = _expiration(data["expiration"]) if data.get("expiration") else None
    return Token(name, value, expires, data.get("usage-bootstrap-signing") == "true")


def _expiration(text: str) -> float:
    """The expiry of a token. A time that cannot be parsed, or has no time zone, counts as expired."""
    try:
        read = datetime.fromisoformat(text)
    except ValueError:
        return 0.0
    return read.timestamp() if read.tzinfo else 0.0


def sign(content: str, token: Token) -> str:
    """The compact JWS of `content` without its payload."""
    header = _base64url(orjson.dumps({"alg": "HS256", "kid": token.id}))
    signed = f"{header}.{_base64url(content.encode())}".encode()
    signature = hmac.new(token.secret.encode(errors="surrogateescape"), signed, hashlib.sha256).digest()
    return f"{header}..{_base64url(signature)}"


def compute_signatures(data: dict[str, str], secrets: Iterable[Secret], now: float) -> dict[str, str]:
    """The data of cluster-info with exactly one signature for each unexpired token that may sign."""
    out = {name: value for name, value in data.items() if not name.startswith(SIGNATURE)}
    content = data.get("kubeconfig")
    if content is None:
        return out
    for token in filter(None, map(parse, secrets)):
        left = token.seconds_left(now)
        if token.signs and (left is None or left > 0):
            out[SIGNATURE + token.id] = sign(content, token)
    return out


def _base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


def _decoded(text: str) -> str:
    return base64.b64decode(text).decode(errors="surrogateescape")


class BootstrapSigner(Controller):
    """Signs the ConfigMap kube-public/cluster-info, which is the only key."""

    name: ClassVar[str] = "bootstrap-signer-controller"
    queue_name: ClassVar[str] = "bootstrap_signer_queue"
    account: ClassVar[str] = "bootstrap-signer"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.configs = self.watch(CONFIGMAPS, self._on_config)
        self.secrets = self.watch(SECRETS, self._on_secret)

    async def sync(self, key: str) -> float | None:
        config = self.configs.store.get(key)
        if config is None or o.is_terminating(config) or "kubeconfig" not in (config.get("data") or {}):
            return None
        secrets = in_namespace(self.secrets, TOKENS_NAMESPACE)
        data, now = config.get("data") or {}, self.clock.now()
        wanted = compute_signatures(data, secrets, now)
        if wanted != data:
            await ignore_not_found(self.client.update(CONFIGMAPS, {**config, "data": wanted}))
        remaining = [
            token.seconds_left(now) for token in map(parse, secrets) if token is not None and token.signs
        ]
        return min((left for left in remaining if left is not None and left > 0), default=None)

    def _on_config(self, config: ConfigMap) -> None:
        if o.key(config) == CLUSTER_INFO:
            self.enqueue(config)

    def _on_secret(self, secret: Secret) -> None:
        if secret.get("type") == TYPE and o.namespace(secret) == TOKENS_NAMESPACE:
            self.queue.add(CLUSTER_INFO)


class TokenCleaner(Controller):
    """Deletes expired tokens, also those that are malformed. The keys are Secrets."""

    name: ClassVar[str] = "token-cleaner-controller"
    queue_name: ClassVar[str] = "token_cleaner"
    account: ClassVar[str] = "token-cleaner"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.secrets = self.watch(SECRETS, self._on_secret)

    async def sync(self, key: str) -> float | None:
        secret = self.secrets.store.get(key)
        expiration = o.dig(secret, "data", "expiration")
        if secret is None or secret.get("type") != TYPE or not expiration or o.is_terminating(secret):
            return None
        left = _expiration(_decoded(expiration)) - self.clock.now()
        if left > 0:
            return left
        log.info("Deleting a bootstrap token that has expired", extra={"secret": key})
        await ignore_not_found(self.client.delete_object(SECRETS, secret))
        return None

    def _on_secret(self, secret: Secret) -> None:
        if secret.get("type") == TYPE and o.namespace(secret) == TOKENS_NAMESPACE:
            self.enqueue(secret)
