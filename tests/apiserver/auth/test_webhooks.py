"""Webhooks for tokens and for authorization: what they are sent, and how long their responses hold."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery.objects import Object
from apiserver import options
from apiserver.auth import flagconfig
from apiserver.auth.authorize import Attributes, Decision, attributes_of
from apiserver.auth.pending import decided
from apiserver.auth.selectorattributes import label_selector_of
from apiserver.auth.webhookauthorizer import Settings, Unusable, WebhookAuthorizer, specification
from apiserver.auth.webhooktokens import REVIEW_SCHEMA, WebhookTokens
from apiserver.registry.webhookclient import poster
from apiserver.request.user import User
from componentbase import virtualtime

ALICE = User("alice")
GET_PATH = Attributes(ALICE, "get", path="/metrics")
LIST_NODES = Attributes(ALICE, "list", resource="nodes")
ALLOWED = {"status": {"allowed": True, "reason": "on call"}}
KNOWN = {"authenticated": True, "user": {"username": "alice"}}


@pytest.mark.parametrize(("version", "field"), [("v1", "groups"), ("v1beta1", "group")])
def test_a_review_has_all_of_the_user_and_the_request(version: str, field: str) -> None:
    post = AsyncMock(return_value=ALLOWED)
    webhook = WebhookAuthorizer(Settings("a", version=version), post)
    request = {"verb": "get", "group": "apps", "version": "v1", "resource": "deployments"}
    request |= {"subresource": "scale", "namespace": "ns", "name": "web"}
    wanted = Attributes(User("alice", ("ops",), "7", {"team": ("blue",)}), **request)
    assert virtualtime.run(decided(webhook.authorize, wanted)) == (Decision.ALLOW, "on call")
    user = {"user": "alice", field: ["ops"], "uid": "7", "extra": {"team": ["blue"]}}
    assert post.call_args.args[0]["spec"] == {"resourceAttributes": request, **user}


@pytest.mark.parametrize(
    ("wanted", "condition"),
    [
        (LIST_NODES, "request.resourceAttributes.group == ''"),
        (LIST_NODES, "request.uid == '' && size(request.groups) == 0 && size(request.extra) == 0"),
        (LIST_NODES, "!has(request.nonResourceAttributes)"),
        (GET_PATH, "request.nonResourceAttributes.path == '/metrics'"),
    ],
)
def test_what_a_match_condition_sees(wanted: Attributes, condition: str) -> None:
    webhook = WebhookAuthorizer(Settings("a", conditions=(condition,)), AsyncMock(return_value=ALLOWED))
    assert virtualtime.run(decided(webhook.authorize, wanted))[0] is Decision.ALLOW


def test_each_request_has_its_own_place_in_the_cache() -> None:
    post = AsyncMock(return_value=ALLOWED)
    webhook = WebhookAuthorizer(Settings("a"), post)
    requests = [
        LIST_NODES,
        Attributes(User("alice", ("ops",)), "list", resource="nodes"),
        Attributes(ALICE, "list", resource="nodes", field_selector="spec.unschedulable=true"),
    ]

    async def scenario() -> None:
        for wanted in requests * 2:
            await decided(webhook.authorize, wanted)

    virtualtime.run(scenario())
    assert post.await_count == len(requests)


@pytest.mark.parametrize(
    ("response", "seconds", "reviews"),
    [
        (ALLOWED, 299, 1),
        (ALLOWED, 301, 2),
        ({"status": {"denied": True}}, 29, 1),
        ({"status": {"denied": True}}, 31, 2),
        (Unusable("down"), 0, 2),
    ],
)
def test_how_long_a_decision_holds_by_default(response: object, seconds: int, reviews: int) -> None:
    post = AsyncMock(side_effect=[response, response])

    async def scenario() -> None:
        webhook = WebhookAuthorizer(Settings("a"), post)
        await decided(webhook.authorize, GET_PATH)
        virtualtime.running_clock().advance(seconds)
        await decided(webhook.authorize, GET_PATH)

    virtualtime.run(scenario())
    assert post.await_count == reviews


@pytest.mark.parametrize(
    ("first", "ttl", "seconds", "known"),
    [
        ({}, 120, 119, False),
        ({}, 120, 121, True),
        ({}, 0, 0, True),
        (Unusable("down"), 120, 0, True),
        ({"status": {"error": "busy"}}, 120, 0, True),
    ],
)
def test_when_a_refused_token_is_reviewed_again(first: object, ttl: int, seconds: int, known: bool) -> None:
    now = 0
    tokens = WebhookTokens(AsyncMock(side_effect=[first, {"status": KNOWN}]), ttl, "v1", clock=lambda: now)
    assert virtualtime.run(decided(tokens.user, "t")) is None
    now = seconds
    assert (virtualtime.run(decided(tokens.user, "t")) is not None) is known


@pytest.mark.parametrize(
    ("sent", "returned", "known"),
    [
        ({}, [], True),
        ({"audiences": ["a", "b"]}, ["b", "c"], True),
        ({"audiences": ["a", "b"]}, ["c"], False),
    ],
)
def test_a_token_must_be_for_an_audience_of_the_server(
    sent: Object, returned: list[str], known: bool
) -> None:
    post = AsyncMock(return_value={"status": KNOWN | {"audiences": returned}})
    tokens = WebhookTokens(post, 120, "v1", **sent)
    assert (virtualtime.run(decided(tokens.user, "t")) is not None) is known
    assert post.call_args.args[0]["spec"] == {"token": "t", **sent}


@pytest.mark.parametrize(("flags", "audiences"), [([], ["issuer"]), (["--api-audiences=a,b"], ["a", "b"])])
def test_the_default_audience_is_the_issuer(
    flags: list[str], audiences: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    post = AsyncMock(return_value={})
    monkeypatch.setattr(flagconfig, "from_kubeconfig", Mock())
    monkeypatch.setattr(flagconfig, "poster", lambda *_: post)
    fixed = ["--etcd-servers=http://127.0.0.1:1", "--authentication-token-webhook-config-file=a"]
    values = options.parse([*fixed, "--service-account-issuer=issuer", *flags])
    virtualtime.run(decided(flagconfig.token_webhook(values, Mock()).user, "t"))
    assert post.call_args.args[0]["spec"]["audiences"] == audiences


@pytest.mark.parametrize(
    "status",
    [
        KNOWN | {"authenticated": "false"},
        KNOWN | {"user": {"username": "alice", "groups": "ops"}},
        KNOWN | {"user": "alice"},
        "Success",
    ],
)
def test_a_response_with_a_wrong_type_authenticates_nobody(status: object) -> None:
    connections = Mock(post=AsyncMock(return_value=json.dumps({"status": status}).encode()))
    tokens = WebhookTokens(poster(connections, Mock(), REVIEW_SCHEMA), 120, "v1")
    assert virtualtime.run(decided(tokens.user, "t")) is None


def test_a_review_has_both_selectors_as_requirements() -> None:
    wanted = Attributes(
        ALICE, "list", resource="pods", field_selector="a!=b", label_selector="c in (d),!e,f>1"
    )
    attributes = specification(wanted)["resourceAttributes"]
    assert attributes["fieldSelector"] == {
        "requirements": [{"key": "a", "operator": "NotIn", "values": ["b"]}]
    }
    assert label_selector_of(attributes["labelSelector"]) == ("c=d,!e", True)


@pytest.mark.parametrize(("verb", "selector"), [("get", "a=b"), ("list", "(")])
def test_a_selector_that_selects_nothing_is_left_out(verb: str, selector: str) -> None:
    wanted = attributes_of(ALICE, Mock(verb=verb, first=lambda _: selector))
    assert not specification(wanted)["resourceAttributes"].keys() & {"fieldSelector", "labelSelector"}


def test_concurrent_requests_share_the_review_of_their_token() -> None:
    async def respond(_review: Object) -> Object:
        return await asyncio.sleep(1, {"status": KNOWN})

    async def scenario() -> list[User | None]:
        return await asyncio.gather(*(decided(tokens.user, token) for token in "aab"))

    tokens = WebhookTokens(post := AsyncMock(side_effect=respond), 0, "v1")
    assert all(virtualtime.run(scenario())) and post.await_count == 2
