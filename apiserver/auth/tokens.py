"""Service account tokens: signed JWTs bound to a pod, Secret or node, as issued by TokenRequest (KEP-1205).

A token is valid if its signature, issuer, audience and times are valid, and if its service account and the
object that it is bound to still exist with the same uids. Deleting either revokes it at once. If a finalizer
keeps the object, the token expires LEEWAY seconds after its deletionTimestamp.
"""

from __future__ import annotations

import base64
import hashlib
import logging
import time
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from apimachinery import objects as o
from apiserver.auth.pending import Pending
from apiserver.request.user import EXTRA_CREDENTIAL, User, service_account
from componentbase.log import Limited

if TYPE_CHECKING:
    import jwt

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey
# (kind, namespace, name) -> the object's uid, "" if it does not exist
FindUid = Callable[[str, str, str], str]

# Makes a token of claims.
Sign = Callable[[Mapping[str, Any]], Awaitable[str]]

EC_ALGORITHMS = {256: "ES256", 384: "ES384", 521: "ES512"}  # by the size of the curve
ALGORITHMS = ("RS256", *EC_ALGORITHMS.values())
CLAIM = "kubernetes.io"
LEEWAY = 60.0
OTHER_KEY = "--service-account-key-file lacks the key that has signed the token"
CACHE_SECONDS, CACHE_SIZE = 10.0, 4096
EXTRA_POD, EXTRA_POD_UID = "authentication.kubernetes.io/pod-name", "authentication.kubernetes.io/pod-uid"
EXTRA_NODE, EXTRA_NODE_UID = "authentication.kubernetes.io/node-name", "authentication.kubernetes.io/node-uid"


def uid_of(found: Mapping[str, Any] | None, now: float) -> str:
    """The uid of an object that tokens are bound to; "" if it does not exist or should be deleted by now."""
    fields = found["metadata"] if found else {}
    deleted = fields.get("deletionTimestamp")
    return "" if deleted and o.parse_time(deleted) < now - LEEWAY else str(fields.get("uid", ""))


def refusal_log(clock: Callable[[], float] = time.monotonic) -> Callable[[str], None]:
    """Return a function that logs why a token is refused. Its client gets only a 401."""
    log = Limited(logging.getLogger("apiserver.auth"), clock)
    return lambda cause: log.warning(f"Unable to authenticate the request: [invalid bearer token, {cause}]")


class UnusableKey(ValueError):
    """The error for an invalid key file. The text names it."""


def load_public_keys(path: str) -> list[PublicKey]:
    """All keys in a PEM file: public keys, private keys and certificates."""
    text = Path(path).read_bytes()
    keys: list[PublicKey] = []
    for block in _pem_blocks(text):
        if b"PRIVATE KEY" in block:
            key: Any = serialization.load_pem_private_key(block, None)
            key = key.public_key()
        elif b"CERTIFICATE" in block:
            from cryptography import x509

            key = x509.load_pem_x509_certificate(block).public_key()
        elif b"PUBLIC KEY" in block:
            key = serialization.load_pem_public_key(block)
        else:  # such as the EC PARAMETERS that `openssl ecparam` writes before a key
            continue
        if not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
            raise UnusableKey(f"{path}: only RSA and ECDSA keys are supported")
        keys.append(key)
    if not keys:
        raise UnusableKey(f"{path}: data does not contain any valid RSA or ECDSA public keys")
    return keys


def load_private_key(path: str) -> PrivateKey:
    try:
        key = serialization.load_pem_private_key(Path(path).read_bytes(), None)
    except TypeError, ValueError:
        raise UnusableKey(f"{path}: data does not contain a valid RSA or ECDSA private key") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise UnusableKey(f"{path}: only RSA and ECDSA keys are supported")
    return key


def _pem_blocks(text: bytes) -> list[bytes]:
    blocks, end = [], b"-----END "
    for part in text.split(b"-----BEGIN ")[1:]:
        body, _, tail = part.partition(end)
        blocks.append(b"-----BEGIN " + body + end + tail.split(b"-----")[0] + b"-----\n")
    return blocks


def key_id(key: PublicKey) -> str:
    """The hash of the public key. Kubernetes uses it as key id in the header of a JWT."""
    der = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return base64.urlsafe_b64encode(hashlib.sha256(der).digest()).rstrip(b"=").decode()


def algorithm(key: PublicKey | PrivateKey) -> str:
    if isinstance(key, ec.EllipticCurvePublicKey | ec.EllipticCurvePrivateKey):
        return EC_ALGORITHMS[key.curve.key_size]
    return "RS256"


def for_jwt(key: PublicKey | PrivateKey) -> jwt.Key:
    """The key, bound to the one algorithm with which it signs or verifies."""
    import jwt

    return jwt.Key.load(key, algorithm(key))


class KnownKey(NamedTuple):
    """A key that verifies tokens. A hidden one is not published, because it signs none."""

    name: str
    key: PublicKey
    hidden: bool = False


class Keyring(Protocol):
    """The keys that verify tokens."""

    def all(self) -> Sequence[KnownKey]: ...

    def named(self, name: str) -> Sequence[KnownKey]:
        """The keys with this id. Raises Pending if another server must be called first."""


class FixedKeys:
    """The keys of `--service-account-key-file`."""

    def __init__(self, keys: Sequence[PublicKey]) -> None:
        self._keys = [KnownKey(key_id(key), key) for key in keys]

    def all(self) -> Sequence[KnownKey]:
        return self._keys

    def named(self, name: str) -> Sequence[KnownKey]:
        return [each for each in self._keys if each.name == name]


def signed_with(key: PrivateKey) -> Sign:
    headers = {"kid": key_id(key.public_key())}

    async def sign(claims: Mapping[str, Any]) -> str:
        import jwt

        return jwt.encode(dict(claims), for_jwt(key), headers=headers)

    return sign


class Issuer:
    """An issuer of tokens."""

    def __init__(self, issuer: str, sign: Sign, now: Callable[[], float]) -> None:
        self._issuer = issuer
        self._sign = sign
        self._now = now

    async def issue(
        self,
        account: Mapping[str, Any],
        audiences: Sequence[str],
        seconds: int,
        bound: Mapping[str, Mapping[str, str]],
        warned_after: int | None = None,
    ) -> tuple[str, float]:
        """A token for a ServiceAccount and its expiry (Unix seconds).
        `bound` maps "pod", "secret" or "node" to name and uid. `warned_after` is the time in seconds after
        which the client should use a newer token.
        """
        fields, now = account["metadata"], int(self._now())
        private: dict[str, Any] = {
            "namespace": fields["namespace"],
            "serviceaccount": {"name": fields["name"], "uid": fields["uid"]},
            **{kind: dict(ref) for kind, ref in bound.items()},
        }
        if warned_after is not None:
            private["warnafter"] = now + warned_after
        claims = {
            "iss": self._issuer,
            "sub": f"system:serviceaccount:{fields['namespace']}:{fields['name']}",
            "aud": list(audiences),
            "iat": now,
            "nbf": now,
            "exp": now + seconds,
            "jti": str(uuid.uuid4()),
            CLAIM: private,
        }
        return await self._sign(claims), float(now + seconds)


@dataclass(slots=True)
class _Checked:
    """A token with a valid signature. It stands for `user` as long as all `bound` objects exist."""

    until: float  # when it must be verified again
    claims: dict[str, Any]
    user: User | None = None
    bound: Sequence[tuple[str, str, str, str | None]] = ()  # resource, namespace, name, uid
    caught_up: bool = False  # the watch cache has every write from before the token


class Verifier:
    """The verifier of tokens. `find_uid` reads the watch cache."""

    def __init__(
        self,
        issuers: Sequence[str],
        keys: Keyring,
        audiences: Sequence[str],
        find_uid: FindUid,
        *,
        legacy: Callable[[str], User | None] | None = None,
        catch_up: Callable[[], Awaitable[None]] | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`legacy` finds the users of legacy tokens (legacytokens.py). `catch_up` waits until `find_uid`
        knows every earlier write.
        """
        self._legacy, self._catch_up = legacy, catch_up
        self._issuers = list(issuers)
        self._keys = keys
        self.audiences = list(audiences)
        self._find_uid = find_uid
        self._clock = clock
        self._log_refusal = refusal_log(clock)
        self._checked: dict[tuple[str, tuple[str, ...]], _Checked] = {}

    def user(self, token: str, audiences: Sequence[str] | None = None) -> User | None:
        """Raises Pending once before it refuses a token: another server may just have stored its objects."""
        checked = self._check(token, audiences or self.audiences)
        if checked is not None:
            if all(self._find_uid(*where) == uid for *where, uid in checked.bound):
                return checked.user
            if checked.caught_up or self._catch_up is None:
                self._log_refusal("service account token has been invalidated")
                return None
            raise Pending(partial(self._look_again, checked, self._catch_up))
        meant = not audiences or not set(audiences).isdisjoint(self.audiences)
        return self._legacy(token) if self._legacy and meant else None

    @staticmethod
    async def _look_again(checked: _Checked, catch_up: Callable[[], Awaitable[None]]) -> None:
        await catch_up()
        checked.caught_up = True

    def accepted_audiences(self, token: str, audiences: Sequence[str]) -> list[str]:
        """The audiences in `audiences` that the token is valid for.

        Legacy tokens have no audience; they are for this server.
        """
        checked = self._check(token, audiences)
        given = self.audiences if checked is None else checked.claims.get("aud", [])
        return [name for name in audiences if name in ([given] if isinstance(given, str) else given)]

    def audiences_of(self, token: str) -> list[str]:
        """The audiences of a token that is valid apart from them; empty for an invalid token."""
        import jwt

        for _, key, _ in self._keys.all():
            try:
                claims = jwt.decode(token, for_jwt(key), issuer=self._issuers, options={"verify_aud": False})
            except jwt.InvalidTokenError:
                continue
            found = claims.get("aud") or ()
            return [found] if isinstance(found, str) else list(found)
        return []

    def _check(self, token: str, audiences: Sequence[str]) -> _Checked | None:
        """The content of a valid token.
        The result is cached for some seconds; the bound objects are checked every time.
        """
        key, now = (token, tuple(audiences)), self._clock()
        known = self._checked.get(key)
        if known is not None and now < known.until:
            return known
        claims = self._verified(token, audiences)
        if claims is None:
            return None
        if len(self._checked) >= CACHE_SIZE:
            self._checked.clear()
        known = self._checked[key] = _read(claims, now + CACHE_SECONDS)
        return known

    def _verified(self, token: str, audiences: Sequence[str]) -> dict[str, Any] | None:
        import jwt

        try:
            named = jwt.get_unverified_header(token).get("kid")
            issuer = jwt.decode(token, options={"verify_signature": False}).get("iss")
        except jwt.InvalidTokenError:
            return None
        if issuer not in self._issuers:
            return None  # another authenticator may know it
        cause = f"invalid signature, no keys found: {OTHER_KEY}"
        for _, key, _ in self._keys.named(named) if named else self._keys.all():
            try:
                return jwt.decode(
                    token,
                    for_jwt(key),
                    audience=list(audiences),
                    issuer=self._issuers,
                    leeway=LEEWAY,
                    options={"require": ["exp", "iss", "sub"]},
                )
            except jwt.InvalidSignatureError, jwt.InvalidAlgorithmError:
                cause = f"invalid signature: {OTHER_KEY}"
                continue
            except jwt.ImmatureSignatureError:  # the clock of the server that has issued it is ahead of ours
                cause = "service account token is not valid yet"
            except jwt.ExpiredSignatureError:
                cause = "service account token has expired"
            except jwt.InvalidAudienceError:
                cause = f"token audiences are invalid for the target audiences {list(audiences)}"
            except jwt.InvalidTokenError as error:
                cause = str(error)
            break
        self._log_refusal(cause)
        return None


def _read(claims: dict[str, Any], until: float) -> _Checked:
    """The user and the bound objects in the claims of a token."""
    private = claims.get(CLAIM)
    if not isinstance(private, dict):
        return _Checked(until, claims)
    namespace, account = private.get("namespace", ""), private.get("serviceaccount") or {}
    name, uid = account.get("name", ""), account.get("uid", "")
    if not uid:
        return _Checked(until, claims)
    bound = [("serviceaccounts", namespace, name, uid)]
    for kind, resource in (("pod", "pods"), ("secret", "secrets"), ("node", "nodes")):
        ref = private.get(kind)
        # The token of a pod also names its node, but it is bound to the pod only.
        if ref and not (kind == "node" and "pod" in private):
            bound.append((resource, "" if kind == "node" else namespace, ref.get("name", ""), ref.get("uid")))
    user = service_account(namespace, name, uid, _extra(claims, private))
    if private.get("warnafter") and (overdue := int(time.time() - private["warnafter"])) > 0:
        # The kubelet has replaced this token, but the program has not read the new one.
        note = f"subject: {user.name}, seconds after warning threshold: {overdue}"
        user = replace(user, audit_annotations={"authentication.k8s.io/stale-token": note})
    return _Checked(until, claims, user, bound)


def credential_id(claims: Mapping[str, Any]) -> dict[str, list[str]]:
    """The extra attribute that identifies a JWT in the audit log. Empty if the token has no ID."""
    token_id = claims.get("jti")
    return {EXTRA_CREDENTIAL: [f"JTI={token_id}"]} if token_id and isinstance(token_id, str) else {}


def _extra(claims: Mapping[str, Any], private: Mapping[str, Any]) -> dict[str, list[str]]:
    extra = credential_id(claims)
    for kind, name_key, uid_key in (("pod", EXTRA_POD, EXTRA_POD_UID), ("node", EXTRA_NODE, EXTRA_NODE_UID)):
        ref = private.get(kind)
        if ref:
            extra[name_key] = [ref.get("name", "")]
            if ref.get("uid"):
                extra[uid_key] = [ref["uid"]]
    return extra


def key_set(keys: Sequence[KnownKey]) -> dict[str, Any]:
    """The JSON Web Key Set with which others verify tokens."""
    import jwt

    out = []
    for name, key, hidden in keys:
        if hidden:
            continue
        if isinstance(key, ec.EllipticCurvePublicKey):
            document = jwt.algorithms.ECAlgorithm.to_jwk(key, as_dict=True)
        else:
            document = jwt.algorithms.RSAAlgorithm.to_jwk(key, as_dict=True)
        out.append({**document, "use": "sig", "kid": name, "alg": algorithm(key)})
    return {"keys": out}
