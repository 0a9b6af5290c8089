"""Authenticates users by tokens of other issuers (OpenID Connect): `jwt` of the AuthenticationConfiguration.

The keys of an issuer are fetched when they are first needed, and again for an unknown key.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from apimachinery.objects import Object
from apiserver.auth import expressions
from apiserver.auth.jwksmetrics import KeySetMetrics
from apiserver.auth.pending import Pending
from apiserver.options import SIGNING_ALGORITHMS
from apiserver.registry import webhookresponses
from apiserver.request.user import EXTRA_CREDENTIAL, User, authenticated
from componentbase import tlsutil

logger = logging.getLogger("apiserver.auth")

Fetch = Callable[[str], Awaitable[bytes]]

AGAIN_SECONDS = 10.0  # delay between two attempts to fetch keys
FETCH_SECONDS = 10.0
NOT_BEFORE_LEEWAY = 60.0  # seconds by which the clock of an issuer may be ahead
MAX_DOCUMENT = 1 << 20  # bytes


class Refused(Exception):
    """The error for a token that is not accepted. The text is the reason."""


class JwtIssuer:
    """The verifier for the tokens of one issuer. `config` is a valid entry of `jwt`."""

    def __init__(
        self,
        config: Object,
        fetch: Fetch | None = None,
        algorithms: Sequence[str] = SIGNING_ALGORITHMS,
    ) -> None:
        issuer = config["issuer"]
        self._algorithms = list(algorithms)
        self._config = config
        self._url: str = issuer["url"]
        self._discovery = (
            issuer.get("discoveryURL") or f"{self._url.rstrip('/')}/.well-known/openid-configuration"
        )
        self._fetch = fetch or fetcher(issuer.get("certificateAuthority") or "")
        self._keys: dict[str, Any] = {}
        self._looked = float("-inf")
        self._fetching = asyncio.Lock()
        self.metrics = KeySetMetrics(self._url)

    def user(self, token: str) -> User | None:
        """The token's user. None for invalid tokens and those of other issuers.
        Raises Pending if the key must be fetched first.
        """
        import jwt

        try:
            if jwt.decode(token, options={"verify_signature": False}).get("iss") != self._url:
                return None
            named = str(jwt.get_unverified_header(token).get("kid") or "")
        except jwt.InvalidTokenError:
            return None
        # A token without a key ID may be signed with any key.
        keys = [key for key_id, key in self._keys.items() if named in ("", key_id)]
        if not keys:
            if self._may_fetch():
                raise Pending(self._wait_for_keys)
            return None
        try:
            return user_of(self._verified_claims(token, keys), self._config)
        except (jwt.InvalidTokenError, Refused, expressions.Failed) as error:
            logger.info("a token of %s is refused: %s", self._url, error)
            return None

    def _verified_claims(self, token: str, keys: Sequence[Any]) -> Object:
        """Raises Refused and InvalidTokenError."""
        import jwt

        for key in keys:
            try:
                claims = jwt.decode(
                    token,
                    key,
                    self._algorithms,
                    audience=self._config["issuer"]["audiences"],
                    issuer=self._url,
                    leeway=NOT_BEFORE_LEEWAY,
                    options={"require": ["exp", "iss"], "verify_iat": False},
                )
            except (jwt.InvalidSignatureError, jwt.InvalidKeyError, TypeError):
                continue  # PyJWT raises the last two for a key of another algorithm
            # PyJWT gives the leeway to `exp` too. Kubernetes does not.
            if int(claims["exp"]) <= time.time():
                raise Refused("the token has expired")
            return claims
        raise Refused("no key of the issuer verifies the signature")

    def _may_fetch(self) -> bool:
        return time.monotonic() - self._looked >= AGAIN_SECONDS

    async def _wait_for_keys(self) -> None:
        """Requests that arrive during a fetch use its result."""
        async with self._fetching:
            if self._may_fetch():
                try:
                    await self._fetch_keys()
                finally:
                    self._looked = time.monotonic()

    async def _fetch_keys(self) -> None:
        import httpx
        import jwt

        try:
            found = webhookresponses.parse(await self._fetch(self._discovery))
            if found.get("issuer") != self._url:
                raise ValueError(f"{self._discovery} is about the issuer {found.get('issuer')!r}")
            body = await self._fetch(str(found.get("jwks_uri")))
            keys = jwt.PyJWKSet.from_dict(webhookresponses.parse(body))
            self._keys = {key.key_id or str(at): key.key for at, key in enumerate(keys.keys)}
            self.metrics.fetched(body)
        except (ValueError, OSError, jwt.PyJWTError, httpx.HTTPError, webhookresponses.Unusable) as error:
            logger.warning("the keys of issuer %s cannot be fetched: %s", self._url, error)
            self.metrics.failed()


def fetcher(authority: str) -> Fetch:
    """Fetches JSON documents over TLS.
    `authority` is a PEM bundle; if it is empty, the system's CAs are used.
    """
    import httpx

    async def fetch(url: str) -> bytes:
        context = tlsutil.client_context(authority.encode() or None)
        async with (
            asyncio.timeout(FETCH_SECONDS),
            httpx.AsyncClient(verify=context, trust_env=False) as client,
            client.stream("GET", url, headers=webhookresponses.UNCOMPRESSED) as response,
        ):
            if response.status_code != 200:
                raise webhookresponses.Unusable(f"{url} responded with {response.status_code}")
            return await webhookresponses.read(response.headers, response.aiter_raw(), MAX_DOCUMENT)

    return fetch


def user_of(claims: Object, config: Mapping[str, Any]) -> User:
    """The user in verified claims. Raises Refused and Failed."""
    for rule in config.get("claimValidationRules") or ():
        _check_claim(rule, claims)
    mappings = config["claimMappings"]
    name = _mapped_text(mappings["username"], claims)
    if not name:
        raise Refused("the token names no user")
    if mappings["username"].get("claim") == "email" and claims.get("email_verified", True) is not True:
        raise Refused("email not verified")
    uid = _mapped_text(mappings.get("uid") or {}, claims)
    extra = {
        each["key"]: found
        for each in mappings.get("extra") or ()
        if (found := _texts(expressions.evaluate(each["valueExpression"], "claims", claims)))
    }
    if claims.get("jti") and isinstance(claims["jti"], str):
        extra[EXTRA_CREDENTIAL] = [f"JTI={claims['jti']}"]
    groups = tuple(_mapped_texts(mappings.get("groups") or {}, claims))
    user = User(name, groups, uid, extra)
    shown = {"username": user.name, "uid": user.uid, "groups": list(groups), "extra": extra}
    for rule in config.get("userValidationRules") or ():
        if expressions.evaluate(rule["expression"], "user", shown) is not True:
            raise Refused(rule.get("message") or f"validation expression '{rule['expression']}' failed")
    return authenticated(user)


def _check_claim(rule: Mapping[str, Any], claims: Object) -> None:
    if rule.get("claim"):
        if claims.get(rule["claim"]) != (rule.get("requiredValue") or ""):
            raise Refused(f"claim {rule['claim']} does not have the required value")
    elif expressions.evaluate(rule["expression"], "claims", claims) is not True:
        raise Refused(rule.get("message") or f"validation expression '{rule['expression']}' failed")


def _selected(mapping: Mapping[str, Any], claims: Object) -> Any:
    """The value that a mapping selects from the claims. It is "" for an empty mapping."""
    if mapping.get("expression"):
        return expressions.evaluate(mapping["expression"], "claims", claims)
    return claims.get(mapping["claim"]) if mapping.get("claim") else ""


def _with_prefix(mapping: Mapping[str, Any], text: str) -> str:
    if not text or mapping.get("expression"):
        return text
    return (mapping.get("prefix") or "") + text


def _mapped_text(mapping: Mapping[str, Any], claims: Object) -> str:
    value = _selected(mapping, claims)
    if not isinstance(value, str):
        raise Refused(f"{mapping.get('claim') or mapping['expression']} is absent, or is not a string")
    return _with_prefix(mapping, value)


def _mapped_texts(mapping: Mapping[str, Any], claims: Object) -> list[str]:
    return [_with_prefix(mapping, text) for text in _texts(_selected(mapping, claims))]


def _texts(value: Any) -> list[str]:
    """The texts in a string or a list of strings. Raises Refused for other types."""
    found: Sequence[Any] = [value] if isinstance(value, str) else value or []
    if not isinstance(found, list) or not all(isinstance(each, str) for each in found):
        raise Refused("a claim is neither a text nor a list of texts")
    return [each for each in found if each]
