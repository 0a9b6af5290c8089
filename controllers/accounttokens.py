"""Long-lived tokens in Secrets of type kubernetes.io/service-account-token.

A user creates such a Secret and names a service account in its annotation; the controller adds the token.
"""

from __future__ import annotations

import base64
import hashlib
from pathlib import Path
from typing import ClassVar

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from apimachinery import objects as o
from apimachinery.api import ObjectMeta, Secret, ServiceAccount
from controllers.runtime import Context, Controller, ignore_not_found, in_namespace
from kubeclient.resources import SECRETS, SERVICEACCOUNTS
from pki.signer import parse_key

TYPE = "kubernetes.io/service-account-token"
ACCOUNT, ACCOUNT_UID = "kubernetes.io/service-account.name", "kubernetes.io/service-account.uid"
ISSUER = "kubernetes/serviceaccount"
PREFIX = "kubernetes.io/serviceaccount/"
Key = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey
_CURVES = {256: "ES256", 384: "ES384", 521: "ES512"}


def load_signing_key(path: Path) -> Key:
    """Raises UnusableKey for a key that is not RSA or ECDSA, OSError for a file that cannot be read."""
    if (key := parse_key(path.read_bytes())) is None:
        raise UnusableKey(f"{path}: data does not contain a valid RSA or ECDSA private key")
    if not isinstance(key, Key):
        raise UnusableKey(f"{path}: only RSA and ECDSA keys are supported")
    return key


def sign(account: ServiceAccount, secret: Secret, key: Key) -> str:
    """A token without expiry. It names its Secret and is valid as long as that Secret holds it."""
    namespace, name = o.namespace(account), o.name(account)
    claims = {
        "iss": ISSUER,
        "sub": f"system:serviceaccount:{namespace}:{name}",
        PREFIX + "namespace": namespace,
        PREFIX + "secret.name": o.name(secret),
        PREFIX + "service-account.name": name,
        PREFIX + "service-account.uid": o.uid(account),
    }
    public = key.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    kid = base64.urlsafe_b64encode(hashlib.sha256(public).digest()).rstrip(b"=").decode()
    method = _CURVES[key.curve.key_size] if isinstance(key, ec.EllipticCurvePrivateKey) else "RS256"
    return jwt.encode(claims, jwt.Key.load(key, method), headers={"kid": kid})


def completed(secret: Secret, account: ServiceAccount, key: Key, ca_pem: str) -> Secret | None:
    """The Secret with all data of a token Secret; None when nothing is missing."""
    data = secret.get("data") or {}
    wanted = {"namespace": _encode(o.namespace(secret))}
    if ca_pem:
        wanted["ca.crt"] = _encode(ca_pem)
    annotations = o.annotations_of(secret)
    if (
        data.get("token")
        and wanted.items() <= data.items()
        and annotations.get(ACCOUNT_UID) == o.uid(account)
    ):
        return None
    token = data.get("token") or _encode(sign(account, secret, key))
    metadata: ObjectMeta = {**o.meta(secret), "annotations": {**annotations, ACCOUNT_UID: o.uid(account)}}
    return {**secret, "metadata": metadata, "data": {**data, **wanted, "token": token}}


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def is_token(secret: Secret) -> bool:
    return secret.get("type") == TYPE and bool(o.annotations_of(secret).get(ACCOUNT))


class UnusableKey(ValueError):
    """The file holds no key that can sign tokens; the message names the file."""


class TokensController(Controller):
    """Adds the token to each Secret for one. The keys are Secrets.

    It acts as the manager itself, because no other account may read and write all Secrets.
    """

    name: ClassVar[str] = "serviceaccount-token-controller"
    queue_name: ClassVar[str] = "serviceaccount_tokens_service"
    account: ClassVar[str] = ""

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_serviceaccount_token_syncs)
        self.key = load_signing_key(Path(ctx.options.service_account_private_key_file))
        self._deleted: dict[str, Secret] = {}  # Secrets that their account may still list
        self.secrets = self.watch(SECRETS, self._on_secret)
        self.secrets.add_handler(on_delete=self._on_secret_deleted)
        self.accounts = self.watch(SERVICEACCOUNTS, self._on_account)

    async def sync(self, key: str) -> float | None:
        secret = self.secrets.store.get(key)
        if secret is None and key in self._deleted:
            await self._unlist(self._deleted[key])
        self._deleted.pop(key, None)
        if secret is None or not is_token(secret) or o.is_terminating(secret):
            return None
        annotations = o.annotations_of(secret)
        account = await self._live_account(o.namespace(secret), annotations[ACCOUNT])
        if account is None or annotations.get(ACCOUNT_UID) not in (None, "", o.uid(account)):
            version = o.preconditions(secret)
            await ignore_not_found(self.client.delete_object(SECRETS, secret, preconditions=version))
            return None
        whole = completed(secret, account, self.key, self.ctx.options.root_ca_pem)
        if whole is not None:
            await ignore_not_found(self.client.update(SECRETS, whole))
        return None

    async def _unlist(self, secret: Secret) -> None:
        """Remove a deleted Secret from the `secrets` of its account."""
        account = await self._live_account(o.namespace(secret), o.annotations_of(secret)[ACCOUNT])
        if account is None or o.annotations_of(secret).get(ACCOUNT_UID) not in (None, "", o.uid(account)):
            return
        listed = account.get("secrets") or []
        kept = [each for each in listed if each.get("name") != o.name(secret)]
        if kept != listed:
            await ignore_not_found(self.client.update(SERVICEACCOUNTS, {**account, "secrets": kept}))

    async def _live_account(self, namespace: str, name: str) -> ServiceAccount | None:
        """The account from the cache, or else from the API: it may be newer than the cache."""
        cached = self.accounts.store.get(f"{namespace}/{name}")
        return cached or await ignore_not_found(self.client.get(SERVICEACCOUNTS, name, namespace))

    def _on_secret(self, secret: Secret) -> None:
        if is_token(secret):
            self.enqueue(secret)

    def _on_secret_deleted(self, secret: Secret) -> None:
        if is_token(secret):
            self._deleted[o.key(secret)] = secret

    def _on_account(self, account: ServiceAccount) -> None:
        for secret in in_namespace(self.secrets, o.namespace(account)):
            if is_token(secret) and o.annotations_of(secret)[ACCOUNT] == o.name(account):
                self.enqueue(secret)
