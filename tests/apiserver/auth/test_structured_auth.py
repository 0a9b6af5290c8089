"""Structured authentication and authorization: external token issuers, and authorization webhooks."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import threading
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import jwt
import orjson
import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery.objects import Object
from apiserver.auth import configuration
from apiserver.auth.authenticate import Authenticator
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.jwksmetrics import KeySetMetrics
from apiserver.auth.oidc import JwtIssuer
from apiserver.auth.pending import decided, settled
from apiserver.auth.webhookauthorizer import ACCESS_REVIEW, Settings, Unusable, WebhookAuthorizer
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.registry.webhookresponses import decode_review
from apiserver.request.user import User
from componentbase import metrics, virtualtime
from componentbase.cel import timeouts
from kubeclient.http1.message import Response
from tests.apiserver.harness import CONFIG_MAPS, PODS, harness

URL = "https://issuer.test"
KEY = ec.generate_private_key(ec.SECP256R1())
ISSUER: Object = {
    "issuer": {"url": URL, "audiences": ["hardway"]},
    "claimValidationRules": [
        {"claim": "hd", "requiredValue": "a.test"},
        {"expression": "claims.exp - claims.iat <= 3600", "message": "too long"},
    ],
    "claimMappings": {
        "username": {"expression": "claims.sub + ':oidc'"},
        "groups": {"claim": "roles", "prefix": "oidc:"},
        "uid": {"claim": "id"},
        "extra": [{"key": "a.test/team", "valueExpression": "claims.team"}],
    },
    "userValidationRules": [{"expression": "!user.username.startsWith('system:')"}],
}


class Issuer:
    def __init__(self) -> None:
        self.fetched: list[str] = []

    async def fetch(self, url: str, _token: str) -> Response:
        return Response(200, {}, self.document(url))

    def document(self, url: str) -> bytes:
        self.fetched.append(url)
        if url.endswith("openid-configuration"):
            return orjson.dumps({"issuer": URL, "jwks_uri": f"{URL}/keys"})
        key = jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True)
        return orjson.dumps({"keys": [{**key, "kid": "k", "use": "sig", "alg": "ES256"}]})


def token(**changes: Any) -> str:
    now = int(time.time())
    claims = {"iss": URL, "aud": "hardway", "sub": "alice", "iat": now, "exp": now + 600, "hd": "a.test"}
    claims |= {"roles": ["dev", "ops"], "id": "7", "team": "blue", **changes}
    return jwt.encode(claims, jwt.Key.load(KEY, "ES256"), headers={"kid": "k"})


def user_of(text: str, issuer: Issuer) -> User | None:
    known = JwtIssuer(ISSUER, issuer.fetch)

    async def attempt() -> User | None:
        return known.user(text)

    return asyncio.run(settled(attempt))


def test_a_token_of_another_issuer_names_a_user() -> None:
    issuer = Issuer()
    user = user_of(token(), issuer)
    assert user is not None and (user.name, user.uid) == ("alice:oidc", "7")
    assert user.groups == ("oidc:dev", "oidc:ops", "system:authenticated")
    assert user.extra == {"a.test/team": ["blue"]}
    assert issuer.fetched == [f"{URL}/.well-known/openid-configuration", f"{URL}/keys"]
    assert hashlib.sha256(issuer.document("keys")).hexdigest() in metrics.render().decode()


def test_metrics_have_only_the_newest_keys_of_an_issuer() -> None:
    series = KeySetMetrics("https://rotating.test")
    series.fetched(b"old")
    series.fetched(b"new")
    series.failed()
    text = metrics.render().decode()
    assert [hashlib.sha256(keys).hexdigest() in text for keys in (b"old", b"new")] == [False, True]
    issuer = hashlib.sha256(b"https://rotating.test").hexdigest()
    assert all(f'{issuer}",result="{result}"' in text for result in ("success", "failure"))


@pytest.mark.parametrize(
    "changes",
    [
        {"iss": "https://other.test"},
        {"aud": "other"},
        {"exp": 1},
        {"hd": "b.test"},
        {"exp": int(time.time()) + 9999},
        {"sub": "system:admin"},
        {"roles": 5},
        {"sub": 5},
    ],
)
def test_a_token_that_breaks_a_rule_is_nobodys(changes: Object) -> None:
    assert user_of(token(**changes), Issuer()) is None


def test_anonymous_may_request_some_paths_only() -> None:
    known = Authenticator(anonymous_paths=frozenset({"/livez"}))
    assert known.authenticate(None, {}, "/livez").name == "system:anonymous"
    with pytest.raises(Exception, match="Unauthorized"):
        known.authenticate(None, {}, "/api")


WEBHOOK = {
    "timeout": "3s",
    "subjectAccessReviewVersion": "v1",
    "matchConditionSubjectAccessReviewVersion": "v1",
    "failurePolicy": "Deny",
    "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": "/none"},
}


def written(path: Path, kind: str, **fields: Any) -> str:
    path.write_text(yaml.safe_dump({"apiVersion": "apiserver.config.k8s.io/v1", "kind": kind, **fields}))
    return str(path)


@pytest.mark.parametrize(
    ("kind", "fields", "why"),
    [
        ("AuthenticationConfiguration", {"jwt": [ISSUER]}, ""),
        (
            "AuthenticationConfiguration",
            {"jwt": [ISSUER | {"claimMappings": ISSUER["claimMappings"] | {"groups": {"claim": ""}}}]},
            "",
        ),
        ("AuthenticationConfiguration", {"jwt": [{**ISSUER, "odd": 1}]}, "jwt[0].odd: unknown field"),
        (
            "AuthenticationConfiguration",
            {"jwt": [{**ISSUER, "issuer": {}}]},
            "jwt[0].issuer.url must be an https",
        ),
        (
            "AuthenticationConfiguration",
            {"jwt": [{**ISSUER, "issuer": ISSUER["issuer"] | {"egressSelectorType": "cluster"}}]},
            "jwt[0].issuer.egressSelectorType is not supported",
        ),
        ("AuthenticationConfiguration", {"jwt": [ISSUER, ISSUER]}, "there twice"),
        (
            "AuthenticationConfiguration",
            {"jwt": [{**ISSUER, "claimMappings": {}}]},
            "either claim or expression",
        ),
        (
            "AuthenticationConfiguration",
            {"jwt": [{**ISSUER, "userValidationRules": [{"expression": "("}]}]},
            "failed",
        ),
        ("AuthorizationConfiguration", {"authorizers": []}, "at least one"),
        ("AuthorizationConfiguration", {"authorizers": [{"type": "Magic", "name": "m"}]}, "must be one of"),
        (
            "AuthorizationConfiguration",
            {"authorizers": [{"type": "RBAC", "name": "r"}] * 2},
            "RBAC is there twice",
        ),
        ("AuthorizationConfiguration", {"authorizers": [{"type": "Webhook", "name": "w"}]}, "which needs it"),
        (
            "AuthorizationConfiguration",
            {"authorizers": [{"type": "Webhook", "name": "w", "webhook": {**WEBHOOK, "timeout": "1m"}}]},
            "timeout must be a duration above 0s and at most 30s; authorizers[0].webhook.connectionInfo",
        ),
    ],
)
def test_flaws_are_named_by_their_fields(tmp_path: Path, kind: str, fields: Object, why: str) -> None:
    path = written(tmp_path / "c.yaml", kind, **fields)
    if not why:
        assert configuration.load(path, kind)["kind"] == kind
        return
    with pytest.raises(configuration.ConfigurationError) as error:
        configuration.load(path, kind)
    assert path in str(error.value) and why in str(error.value)


@pytest.mark.parametrize(
    ("status", "denies", "decision"),
    [
        ({"allowed": True}, False, Decision.ALLOW),
        ({"allowed": False}, False, Decision.NO_OPINION),
        ({"allowed": False, "denied": True}, False, Decision.DENY),
        ({"allowed": True, "denied": True}, False, Decision.DENY),
        ({"allowed": "false"}, False, Decision.NO_OPINION),
        ({"allowed": 1}, True, Decision.DENY),
        ({"allowed": True, "denied": None, "newField": 1}, True, Decision.ALLOW),
        (None, False, Decision.NO_OPINION),
        (None, True, Decision.DENY),
    ],
)
def test_what_the_responses_of_a_webhook_mean(
    status: Object | None, denies: bool, decision: Decision
) -> None:
    calls: list[Object] = []

    async def post(review: Object) -> Object:
        calls.append(review["spec"])
        if status is None:
            raise Unusable("gone")
        return await decode_review(orjson.dumps({"status": status}), ACCESS_REVIEW, review)

    conditions = ("has(request.resourceAttributes)", "request.user != 'quiet'")
    known = WebhookAuthorizer(Settings("w", denies=denies, conditions=conditions), post)

    async def attempt(name: str = "u", **wanted: str) -> Decision:
        return known.authorize(Attributes(User(name, ("g",)), "get", **wanted))[0]

    async def body() -> None:
        for _ in range(2):
            assert await settled(lambda: attempt(resource="pods", namespace="n")) is decision
        assert await settled(lambda: attempt(path="/x")) is Decision.NO_OPINION
        assert await settled(lambda: attempt("quiet", resource="pods")) is Decision.NO_OPINION

    asyncio.run(body())
    attributes = {"namespace": "n", "verb": "get", "resource": "pods"}
    has_failed = status is None or not isinstance(status["allowed"], bool)  # a failure is not cached
    assert calls == [{"resourceAttributes": attributes, "user": "u", "groups": ["g"]}] * (1 + has_failed)


@pytest.mark.parametrize(
    ("conditions", "decision"),
    [
        (
            ("request.resourceAttributes.verb == 'get'", "has(request.resourceAttributes)"),
            Decision.NO_OPINION,
        ),
        (("request.resourceAttributes.verb == 'get'", "true"), Decision.DENY),
        (("dyn(request.user)",), Decision.DENY),
    ],
)
def test_only_a_false_match_condition_skips_the_webhook(
    conditions: tuple[str, ...], decision: Decision
) -> None:
    async def post(review: Object) -> Object:
        pytest.fail("the webhook was called")

    webhook = WebhookAuthorizer(Settings("w", denies=True, conditions=conditions), post)
    assert webhook.authorize(Attributes(User("u", ()), "get", path="/version"))[0] is decision


@pytest.mark.parametrize(("ttl", "second"), [(0, Decision.NO_OPINION), (300, Decision.ALLOW)])
def test_a_withdrawn_permission_lasts_no_longer_than_its_ttl(ttl: float, second: Decision) -> None:
    responses = iter([True, False])

    async def post(review: Object) -> Object:
        return {"status": {"allowed": next(responses)}}

    webhook = WebhookAuthorizer(Settings("w", allowed_seconds=ttl, refused_seconds=ttl), post)

    async def attempt() -> Decision:
        return webhook.authorize(Attributes(User("u", ()), "get", resource="pods"))[0]

    async def two_requests() -> list[Decision]:
        return [await settled(attempt), await settled(attempt)]

    assert asyncio.run(two_requests()) == [Decision.ALLOW, second]


@pytest.mark.parametrize(
    ("turned_off", "allowed", "reviews"),
    [
        ("cacheAuthorizedRequests", True, 2),
        ("cacheAuthorizedRequests", False, 1),
        ("cacheUnauthorizedRequests", True, 1),
        ("cacheUnauthorizedRequests", False, 2),
    ],
)
def test_each_cache_can_be_turned_off_alone(
    monkeypatch: pytest.MonkeyPatch, turned_off: str, allowed: bool, reviews: int
) -> None:
    sent: list[Object] = []

    async def post(review: Object) -> Object:
        sent.append(review)
        return {"status": {"allowed": allowed}}

    monkeypatch.setattr(configuration, "from_kubeconfig", lambda _: None)
    monkeypatch.setattr(configuration, "poster", lambda *_: post)
    entry = {"name": "w", "webhook": {**WEBHOOK, turned_off: False}}
    webhook = configuration.webhook_of(entry, WebhookConnections())

    async def two_requests() -> None:
        for _ in range(2):
            decision, _ = await decided(webhook.authorize, Attributes(User("u", ()), "get", resource="pods"))
            assert (decision is Decision.ALLOW) == allowed

    virtualtime.run(two_requests())
    assert len(sent) == reviews


def test_an_expression_in_the_thread_has_the_responses_of_its_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Without a cache, CEL's `authorizer` would otherwise ask the webhook again and again."""
    monkeypatch.setattr(timeouts, "ON_LOOP", 0)
    responses = [{"status": {"allowed": True}}]

    async def post(review: Object) -> Object:
        return responses.pop()

    webhook = WebhookAuthorizer(Settings("w", allowed_seconds=0), post)

    def expression() -> Decision:
        timeouts.check_time()
        assert threading.current_thread() is not threading.main_thread()
        return timeouts.on_loop(lambda: webhook.authorize(Attributes(User("u", ()), "get", path="/")))[0]

    assert asyncio.run(settled(timeouts.with_timeout, expression)) is Decision.ALLOW


@contextlib.asynccontextmanager
async def deciding() -> AsyncIterator[str]:
    """Run an authorization webhook on loopback that allows reading ConfigMaps. Gives its URL."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received = b""
        while b"\r\n\r\n" not in received or not received.endswith((b"}", b"0\r\n\r\n")):
            received += await reader.read(65536)
        sent = received.partition(b"\r\n\r\n")[2]
        spec = json.loads(sent[sent.index(b"{") : sent.rindex(b"}") + 1])["spec"]
        allowed = spec.get("resourceAttributes", {}).get("resource") == "configmaps"
        body = orjson.dumps({"status": {"allowed": allowed}})
        writer.write(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: %d\r\n\r\n" % len(body) + body)
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    async with server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/authorize"


def test_another_server_decides_about_requests(tmp_path: Path) -> None:
    async def body() -> None:
        async with deciding() as url:
            config = tmp_path / "webhook.kubeconfig"
            cluster, context = {"server": url}, {"cluster": "c", "user": "u"}
            document = {
                "kind": "Config",
                "apiVersion": "v1",
                "clusters": [{"name": "c", "cluster": cluster}],
                "users": [{"name": "u", "user": {}}],
                "contexts": [{"name": "x", "context": context}],
                "current-context": "x",
            }
            config.write_text(yaml.safe_dump(document))
            connection = {"type": "KubeConfigFile", "kubeConfigFile": str(config)}
            webhook = {**WEBHOOK, "connectionInfo": connection}
            authorizers = [
                {"type": "Webhook", "name": "w", "webhook": webhook},
                {"type": "RBAC", "name": "rbac"},
            ]
            path = written(tmp_path / "c.yaml", "AuthorizationConfiguration", authorizers=authorizers)
            async with harness(f"--authorization-config={path}") as api:
                await api.ok("GET", CONFIG_MAPS, user="eve")
                await api.fails(403, "Forbidden", "GET", PODS, user="eve")
                await api.ok("GET", PODS)

    asyncio.run(body())
