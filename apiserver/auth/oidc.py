"""Authenticates users by tokens of other issuers (OpenID Connect): `jwt` of the AuthenticationConfiguration.

A token passes three steps. `oidcprovider.py` verifies its signature. Its audience and times are checked.
Then the configuration's rules turn its claims into a user.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Mapping, Sequence
from functools import lru_cache, partial
from typing import Any

from apimachinery.objects import Object
from apimachinery.schema import responses
from apimachinery.schema.responses import Malformed, MapOf, Schema
from apiserver.auth import expressions
from apiserver.auth.oidcprovider import Fetch, Provider, fetcher
from apiserver.auth.reviewcache import NOT_CACHED, ReviewCache
from apiserver.auth.tokens import CACHE_SECONDS, credential_id
from apiserver.options import SIGNING_ALGORITHMS
from apiserver.registry.webhookresponses import Unusable
from apiserver.request.user import User, authenticated

logger = logging.getLogger("apiserver.auth")

NOT_BEFORE_LEEWAY = 60.0  # seconds by which the clock of an issuer may be ahead
MAX_CLAIM_PROVIDERS = 16
GOOGLE = "accounts.google.com"  # its tokens may name it without the scheme

_STANDARD_CLAIMS: Schema = {
    "iss": "string",
    "sub": "string",
    "nonce": "string",
    "at_hash": "string",
    "_claim_names": MapOf("string"),
    "_claim_sources": MapOf({"endpoint": "string", "access_token": "string"}),
}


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
        self._fetch = fetch or fetcher(issuer.get("certificateAuthority") or "")
        self.provider = Provider(issuer["url"], self._fetch, issuer.get("discoveryURL", ""))
        self._claim_provider = lru_cache(MAX_CLAIM_PROVIDERS)(partial(Provider, fetch=self._fetch))
        self._claim_tokens: ReviewCache[str] = ReviewCache(time.monotonic)

    def user(self, token: str) -> User | None:
        """The token's user. None for invalid tokens and those of other issuers.
        Raises Pending if something must be fetched first.
        """
        claims = _unverified_claims(token)
        if _issuer_in(claims) != self.provider.url:
            return None
        try:
            self._verify(token, claims, self.provider)
            return user_of(claims | self._distributed_groups(claims), self._config)
        except (Refused, expressions.Failed) as error:
            logger.info("a token of %s is refused: %s", self.provider.url, error)
            return None

    def _verify(self, token: str, claims: Object, provider: Provider) -> None:
        if not provider.has_signed(token, self._algorithms):
            raise Refused(f"no key of the issuer verifies the signature with {', '.join(self._algorithms)}")
        audiences = self._config["issuer"]["audiences"]
        if set(audiences).isdisjoint(_texts(claims.get("aud"))):
            raise Refused(f"expected audience in {audiences} got {claims.get('aud')!r}")
        times = {name: _time_in(claims, name) for name in ("exp", "nbf", "iat")}
        if times["exp"] <= time.time():
            raise Refused("the token has expired")
        if times["nbf"] > time.time() + NOT_BEFORE_LEEWAY:
            raise Refused("the token is not valid yet")

    def _distributed_groups(self, claims: Object) -> Object:
        """The claim for groups, if the token has only the URL of another token with it.

        Issuers do that for users with many groups (OpenID Connect Core, 5.6.2).
        """
        name = self._config["claimMappings"].get("groups", {}).get("claim")
        source = _claim_sources(claims).get(name, {})
        if name in claims or not source.get("endpoint"):
            return {}
        token = self._claim_tokens.get(repr(source).encode(), partial(self._fetch_claim_token, source))
        distributed = _unverified_claims(token)
        issuer = _issuer_in(distributed)
        if not issuer or name not in distributed:
            raise Refused(f"{source['endpoint']} has returned no token with the claim {name}")
        provider = self.provider if issuer == self.provider.url else self._claim_provider(issuer)
        self._verify(token, distributed, provider)
        return {name: distributed[name]}

    async def _fetch_claim_token(self, source: Object) -> tuple[str, float]:
        try:
            response = await self._fetch(source["endpoint"], source.get("access_token", ""))
        except Unusable as error:
            logger.warning("a distributed claim of %s cannot be fetched: %s", self.provider.url, error)
            return "", NOT_CACHED
        return response.content.decode(errors="replace").strip(), CACHE_SECONDS


def _unverified_claims(token: str) -> Object:
    """Empty if the token is no JWT, or if a standard claim has the wrong type."""
    import jwt

    try:
        jwt.get_unverified_header(token)
        payload = jwt.api_jws.decode(token, options={"verify_signature": False})
        responses.decode(payload, _STANDARD_CLAIMS)
        claims: Object = responses.decode(payload, MapOf("raw"))
    except jwt.InvalidTokenError, Malformed, RecursionError:
        return {}
    return claims


def _issuer_in(claims: Object) -> str:
    issuer: str = claims.get("iss") or ""
    return f"https://{GOOGLE}" if issuer == GOOGLE else issuer


def _time_in(claims: Object, name: str) -> float:
    """Unix seconds, or 0 for an absent claim. Some issuers put the number in quotes."""
    if name == "nbf" and claims.get(name) is None:  # only this one may be null
        return 0
    try:
        seconds = float(str(claims.get(name, 0)))
    except ValueError:
        seconds = math.inf
    if not abs(seconds) < 2**62:
        raise Refused(f"the claim {name} is no time")
    return seconds


def _claim_sources(claims: Object) -> dict[str, Object]:
    """The source of each claim that is elsewhere."""
    standard = responses.decode_parsed(claims, _STANDARD_CLAIMS)
    sources = standard.get("_claim_sources", {})
    try:
        return {claim: sources[source] for claim, source in standard.get("_claim_names", {}).items()}
    except KeyError as error:
        raise Refused(f"_claim_sources lacks {error}") from None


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
    extra |= credential_id(claims)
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
    if value is None:
        return []
    found = [value] if isinstance(value, str) else value
    if not isinstance(found, list) or not all(isinstance(each, str) for each in found):
        raise Refused("a claim is neither a text nor a list of texts")
    return [each for each in found if each]
