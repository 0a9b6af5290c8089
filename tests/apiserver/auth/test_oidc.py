"""Tokens of other issuers: the user in their claims, and when the issuer's keys are fetched."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import ssl
import time
from dataclasses import replace

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from apimachinery.objects import Object
from apiserver.auth import jwks
from apiserver.auth.oidc import JwtIssuer, Refused, user_of
from apiserver.auth.pending import decided
from apiserver.registry.webhookresponses import Unusable
from apiserver.request.user import AUTHENTICATED, EXTRA_CREDENTIAL, User
from componentbase import virtualtime
from kubeclient.http1.message import Response
from pki.ca import Authority

URL = "https://issuer.test/"
DISCOVERY_URL, KEYS_URL = f"{URL}.well-known/openid-configuration", f"{URL}keys"
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("old", "new")}
SUBJECT = {"username": {"claim": "sub", "prefix": ""}}
EMAIL = {"username": {"claim": "email", "prefix": ""}}
GROUPS = {"groups": {"claim": "roles", "prefix": "oidc:"}}
EXTRA = {"extra": [{"key": "a.test/teams", "valueExpression": "claims.teams"}]}
ALICE = User("alice", (AUTHENTICATED,))


@pytest.mark.parametrize(
    ("mappings", "claims", "expected"),
    [
        ({}, {"email_verified": False}, {}),
        (EMAIL, {"email": "a@a.test"}, {"name": "a@a.test"}),
        (EMAIL, {"email": "a@a.test", "email_verified": True}, {"name": "a@a.test"}),
        (GROUPS, {}, {}),
        (GROUPS, {"roles": "a,b"}, {"groups": ("oidc:a,b", AUTHENTICATED)}),
        ({"groups": {"expression": "['b', '', 'a']"}}, {}, {"groups": ("b", "a", AUTHENTICATED)}),
        ({"uid": {"expression": "claims.sub + '-1'"}}, {}, {"uid": "alice-1"}),
        (EXTRA, {"teams": ["b", "", "a"]}, {"extra": {"a.test/teams": ["b", "a"]}}),
        ({}, {"jti": "7"}, {"extra": {EXTRA_CREDENTIAL: ["JTI=7"]}}),
        ({}, {"jti": 7}, {}),
        ({"uid": {"claim": "id"}}, {"id": ""}, {}),
        (EXTRA, {"teams": ""}, {}),
        (EXTRA, {"teams": None}, {}),
    ],
)
def test_claims_become_a_user(mappings: Object, claims: Object, expected: Object) -> None:
    user = user_of({"sub": "alice", **claims}, {"claimMappings": SUBJECT | mappings})
    assert user == replace(ALICE, **expected)


@pytest.mark.parametrize(
    ("mappings", "claims"),
    [
        (EMAIL, {}),
        (EMAIL, {"email": ["a@a.test"]}),
        ({"username": {"claim": "name", "prefix": "oidc:"}}, {"name": ""}),
        ({"uid": {"claim": "id"}}, {}),
        ({"uid": {"expression": "[claims.sub]"}}, {}),
        (EMAIL, {"email": ["a@a.test", "b@a.test"]}),
        (EMAIL, {"email": "a@a.test", "email_verified": False}),
        (EMAIL, {"email": "a@a.test", "email_verified": "true"}),
        ({"username": {"expression": "''"}}, {}),
        (GROUPS, {"roles": ["a", 1]}),
        (GROUPS, {"roles": {"a": "b"}}),
    ],
)
def test_claims_that_name_no_user(mappings: Object, claims: Object) -> None:
    with pytest.raises(Refused):
        user_of({"sub": "alice", **claims}, {"claimMappings": SUBJECT | mappings})


def test_a_required_claim_may_be_empty_but_not_absent() -> None:
    config = {"claimMappings": SUBJECT, "claimValidationRules": [{"claim": "team"}]}
    assert user_of({"sub": "alice", "team": ""}, config) == ALICE
    with pytest.raises(Refused, match="team"):
        user_of({"sub": "alice"}, config)


@pytest.mark.parametrize("field", ["claimValidationRules", "userValidationRules"])
@pytest.mark.parametrize(("message", "reason"), [("not today", "not today"), ("", "'1 > 2' failed")])
def test_the_rule_that_fails_gives_the_reason(field: str, message: str, reason: str) -> None:
    rules = [{"expression": "true", "message": "other"}, {"expression": "1 > 2", "message": message}]
    with pytest.raises(Refused, match=reason):
        user_of({"sub": "alice"}, {"claimMappings": SUBJECT, field: rules})


class Provider:
    """An issuer that publishes the key "old", and a verifier of its tokens."""

    def __init__(self, **settings: str) -> None:
        self.published = ["old"]
        self.issuer_in_discovery = URL
        self.is_down = False
        self.key_id: str | None = None
        self.headers: dict[str, str] = {}
        self.claim_token = ""
        self.fetched: list[str] = []
        issuer = {"url": URL, "audiences": ["a", "b"], **settings}
        self.verifier = JwtIssuer({"issuer": issuer, "claimMappings": SUBJECT | GROUPS}, self.fetch)

    async def fetch(self, url: str, bearer: str) -> Response:
        self.fetched.append(url)
        await asyncio.sleep(1)
        if self.is_down:
            raise Unusable("down")
        return Response(
            200, self.headers, self.claim_token.encode() if bearer == "permit" else self.page(url)
        )

    def page(self, url: str) -> bytes:
        if url != KEYS_URL:
            return json.dumps({"issuer": self.issuer_in_discovery, "jwks_uri": KEYS_URL}).encode()
        keys = [
            jwt.algorithms.ECAlgorithm.to_jwk(KEYS[name].public_key(), as_dict=True)
            | {"kid": name if self.key_id is None else self.key_id}
            for name in self.published
        ]
        return json.dumps({"keys": keys}).encode()

    async def accepts(self, key: str, key_id: str, **changes: object) -> bool:
        return await decided(self.verifier.user, signed(key, key_id, **changes)) is not None


def signed(key: str, key_id: str, **changes: object) -> str:
    claims = {"iss": URL, "aud": ["b", "c"], "sub": "alice", "exp": 2**33, **changes}
    return jwt.encode(claims, jwt.Key.load(KEYS[key], "ES256"), headers={"kid": key_id} if key_id else {})


@pytest.mark.parametrize(
    ("key", "key_id", "accepted"),
    [
        ("new", "new", True),
        ("old", "", True),
        ("new", "", True),
        ("old", "new", False),
        ("old", "unknown", False),
    ],
)
def test_the_key_id_chooses_the_key(key: str, key_id: str, accepted: bool) -> None:
    provider = Provider()
    provider.published = ["old", "new"]
    assert virtualtime.run(provider.accepts(key, key_id)) is accepted
    assert provider.fetched == [DISCOVERY_URL, KEYS_URL]


def test_a_token_of_another_issuer_fetches_no_keys() -> None:
    provider = Provider()
    assert not virtualtime.run(provider.accepts("old", "old", iss=URL.rstrip("/")))
    assert provider.fetched == []


@pytest.mark.parametrize(("named", "accepted"), [(URL, True), ("https://inside.test", False)])
def test_discovery_at_another_url_must_name_the_issuer(named: str, accepted: bool) -> None:
    provider = Provider(discoveryURL="https://inside.test")
    provider.issuer_in_discovery = named
    assert virtualtime.run(provider.accepts("old", "old")) is accepted
    assert provider.fetched[0] == "https://inside.test"


@pytest.mark.parametrize(("is_down", "valid"), [(False, ["new"]), (True, ["old"])])
def test_new_keys_replace_the_old_ones_unless_the_issuer_is_down(is_down: bool, valid: list[str]) -> None:
    async def scenario() -> None:
        provider = Provider()
        assert await provider.accepts("old", "old")
        provider.published, provider.is_down = ["new"], is_down
        assert [key for key in ("new", "old") if await provider.accepts(key, key)] == valid

    virtualtime.run(scenario())


@pytest.mark.parametrize("key_id", ["same", ""])
def test_a_key_is_replaced_under_the_same_id(key_id: str) -> None:
    async def scenario() -> None:
        provider = Provider()
        provider.key_id = key_id
        assert await provider.accepts("old", key_id)
        provider.published = ["new"]
        assert [key for key in ("new", "old") if await provider.accepts(key, key_id)] == ["new"]
        assert provider.fetched == [DISCOVERY_URL, *[KEYS_URL] * 3]

    virtualtime.run(scenario())


@pytest.mark.parametrize(("seconds", "accepted"), [(60, False), (80, True)])
def test_fresh_keys_are_not_fetched_again(seconds: int, accepted: bool) -> None:
    async def scenario() -> None:
        provider = Provider()
        provider.headers = {"cache-control": "public, max-age=100"}
        assert await provider.accepts("old", "old")
        provider.published = ["new"]
        await asyncio.sleep(seconds)
        assert await provider.accepts("new", "new") is accepted

    virtualtime.run(scenario())


def test_a_cancelled_request_leaves_the_fetch_to_the_next_one() -> None:
    async def scenario() -> None:
        provider = Provider()
        async with asyncio.TaskGroup() as tasks:
            first, second = (tasks.create_task(provider.accepts("old", "old")) for _ in range(2))
            await asyncio.sleep(1.5)
            first.cancel()
        assert await second

    virtualtime.run(scenario())


@pytest.mark.parametrize(
    ("claims", "accepted"),
    [({"jti": 7}, True), ({"exp": str(2**33)}, True), ({"exp": "nan"}, False), ({"nonce": 1}, False)],
)
def test_the_types_of_standard_claims(claims: Object, accepted: bool) -> None:
    assert virtualtime.run(Provider().accepts("old", "old", **claims)) is accepted


@pytest.mark.parametrize(("key", "groups"), [("old", ("oidc:ops", AUTHENTICATED)), ("new", None)])
def test_groups_in_a_distributed_claim(key: str, groups: object) -> None:
    provider = Provider()
    provider.claim_token = signed(key, key, roles=["ops"])
    sources = {"a": {"endpoint": f"{URL}groups", "access_token": "permit"}}
    token = signed("old", "old", _claim_names={"roles": "a"}, _claim_sources=sources)
    user = virtualtime.run(decided(provider.verifier.user, token))
    assert (user and user.groups) == groups


@pytest.mark.parametrize(
    ("is_down", "fetched"), [(False, [DISCOVERY_URL, KEYS_URL]), (True, [DISCOVERY_URL])]
)
def test_concurrent_requests_share_one_fetch(is_down: bool, fetched: list[str]) -> None:
    provider = Provider()
    provider.is_down = is_down

    async def scenario() -> list[bool]:
        return await asyncio.gather(*(provider.accepts("old", "old") for _ in range(3)))

    assert virtualtime.run(scenario()) == [not is_down] * 3
    assert provider.fetched == fetched


@pytest.mark.parametrize(
    ("claim", "seconds_ahead", "accepted"),
    [("iat", 3600, True), ("nbf", 50, True), ("nbf", 600, False), ("exp", -5, False)],
)
def test_the_clock_of_the_issuer_may_be_ahead(claim: str, seconds_ahead: int, accepted: bool) -> None:
    now = int(time.time())
    attempt = Provider().accepts("old", "old", **{claim: now + seconds_ahead})
    assert virtualtime.run(attempt, virtualtime.VirtualClock(now)) is accepted


def test_a_token_whose_algorithm_does_not_fit_its_key_is_refused() -> None:
    key = jwt.Key.load(rsa.generate_private_key(65537, 2048), "RS256")
    token = jwt.encode({"iss": URL}, key, headers={"kid": "old"})
    assert virtualtime.run(decided(Provider().verifier.user, token)) is None


@pytest.mark.parametrize(("field", "algorithm"), [("x5t", "sha1"), ("x5t#S256", "sha256")])
def test_a_thumbprint_must_be_that_of_the_certificate(field: str, algorithm: str) -> None:
    certificate = ssl.PEM_cert_to_DER_cert(Authority.create("issuer", KEYS["old"]).pem.decode())
    right = hashlib.new(algorithm, certificate).digest()
    wrong = bytes(len(right))
    key = jwt.algorithms.ECAlgorithm.to_jwk(KEYS["old"].public_key(), as_dict=True)
    certified = key | {"x5c": [base64.b64encode(certificate).decode()]}

    def key_set(fields: Object, thumbprint: bytes, padding: str = "") -> bytes:
        text = base64.urlsafe_b64encode(thumbprint).decode().rstrip("=") + padding
        return json.dumps({"keys": [fields | {field: text}]}).encode()

    for valid in (key_set(certified, right), key_set(certified, right.hex().encode()), key_set(key, wrong)):
        assert len(jwks.decode(valid)) == 1
    for invalid in (key_set(certified, wrong), key_set(key, right[1:]), key_set(key, right, "=")):
        with pytest.raises(Unusable, match=field):
            jwks.decode(invalid)
