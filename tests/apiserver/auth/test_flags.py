"""Flags for OpenID Connect and for webhooks, with servers of the tests."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from apimachinery.objects import Object
from apiserver import options
from apiserver.auth import configuration, flagconfig
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.pending import decided
from apiserver.auth.webhookauthorizer import Settings, Unusable, WebhookAuthorizer
from apiserver.auth.webhooktokens import WebhookTokens
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.request.user import User

OIDC = ["--oidc-issuer-url=https://a.test", "--oidc-client-id=hardway"]
NEEDED = ["--etcd-servers=http://127.0.0.1:1"]


@pytest.mark.parametrize(
    ("flags", "mappings"),
    [
        ([], {"username": {"claim": "sub", "prefix": "https://a.test#"}}),
        (["--oidc-username-prefix=-"], {"username": {"claim": "sub", "prefix": ""}}),
        (["--oidc-username-claim=email"], {"username": {"claim": "email", "prefix": ""}}),
        (
            ["--oidc-username-prefix=x:", "--oidc-groups-claim=roles", "--oidc-groups-prefix=g:"],
            {"username": {"claim": "sub", "prefix": "x:"}, "groups": {"claim": "roles", "prefix": "g:"}},
        ),
    ],
)
def test_names_that_an_issuer_gives(flags: list[str], mappings: Object) -> None:
    values = options.parse([*NEEDED, *OIDC, *flags, "--oidc-required-claim=hd=a.test"])
    assert options.check(values) == []
    entry = flagconfig.issuer_entry(values)
    assert entry["claimMappings"] == mappings
    assert entry["claimValidationRules"] == [{"claim": "hd", "requiredValue": "a.test"}]
    assert list(configuration.authentication_flaws({"jwt": [entry]})) == []


@pytest.mark.parametrize(
    ("flags", "why"),
    [
        (OIDC[:1], "--oidc-issuer-url and --oidc-client-id go together"),
        ([*OIDC, "--oidc-signing-algs=HS256"], "--oidc-signing-algs: HS256 is not supported"),
        ([*OIDC, "--oidc-required-claim=hd"], "--oidc-required-claim: 'hd' is not name=value"),
        (["--authorization-mode=Webhook"], "--authorization-webhook-config-file go together"),
    ],
)
def test_flags_that_do_not_go_together(flags: list[str], why: str) -> None:
    assert why in "; ".join(options.check(options.parse([*NEEDED, *flags])))


class Reviewer:
    """Knows the token "good", and lets the group "ops" do everything. Records the reviews."""

    def __init__(self) -> None:
        self.calls: list[Object] = []
        self.down = False

    async def post(self, review: Object) -> Object:
        self.calls.append(review)
        if self.down:
            raise Unusable("down")
        spec: Any = review["spec"]
        if review["kind"] == "SubjectAccessReview":
            return {"status": {"allowed": "ops" in spec["group"]}}
        user = {"username": "alice", "uid": "7", "groups": ["ops"], "extra": {"k": ["v"]}}
        return {"status": {"authenticated": spec["token"] in {"good"}, "user": user}}


def test_a_webhook_knows_tokens() -> None:
    reviewer, now = Reviewer(), [0.0]
    tokens = WebhookTokens(reviewer.post, 120, "v1beta1", ["api"], lambda: now[0])

    def user(token: str) -> User | None:
        return asyncio.run(decided(lambda: tokens.user(token)))

    assert user("good") == User("alice", ("ops", "system:authenticated"), "7", {"k": ["v"]})
    assert user("bad") is None
    assert user("good") is not None and len(reviewer.calls) == 2
    spec = {"token": "good", "audiences": ["api"]}
    assert reviewer.calls[0] == {
        "kind": "TokenReview",
        "apiVersion": "authentication.k8s.io/v1beta1",
        "spec": spec,
    }
    now[0], reviewer.down = 121.0, True
    assert user("good") is None, "the response has expired"


def test_reviews_of_v1beta1_name_groups_otherwise() -> None:
    reviewer = Reviewer()
    webhook = WebhookAuthorizer(Settings("default", version="v1beta1"), reviewer.post)
    wanted = Attributes(User("alice", ("ops",)), "get", path="/x")
    assert asyncio.run(decided(lambda: webhook.authorize(wanted)))[0] is Decision.ALLOW
    assert reviewer.calls[0]["apiVersion"] == "authorization.k8s.io/v1beta1"


def test_a_server_that_cannot_be_used_is_named(tmp_path: Path) -> None:
    values = options.parse([*NEEDED, f"--authentication-token-webhook-config-file={tmp_path / 'none'}"])
    with pytest.raises(OSError, match="none"):
        flagconfig.token_webhook(values, WebhookConnections())
