"""Authentication and authorization of a daemon's callers by the API server."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest

from componentbase.health import Health
from kubeclient.delegated import ANONYMOUS, Delegated, FrontProxy, Guarded, User
from kubeclient.http1.message import Response
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.kubeclient.reviews import Reviews, authority, certificate, client
from tests.kubeclient.scripted import Scripted
from tests.support.damage import damage
from tests.support.seeds import seeds


def scope(path: str = "/x", *, der: bytes | None = None, **headers: str) -> dict[str, Any]:
    lines = [(name.replace("_", "-").encode(), value.encode()) for name, value in headers.items()]
    tls = {"extensions": {"tls": {"peer_cert_der": der}}}
    return {"type": "http", "method": "GET", "path": path, "headers": lines, **tls}


def test_a_token_is_reviewed_once_in_ten_seconds() -> None:
    async def scenario() -> None:
        reviews, now = Reviews(), [100.0]
        async with client(reviews) as rest:
            delegated = Delegated(rest, lambda: now[0])
            alice = await delegated.authenticate(scope(authorization="Bearer good"))
            assert alice == User("alice", ("team",), "7", (("scopes", ("a", "b")),))
            assert await delegated.authenticate(scope(authorization="Bearer good")) == alice
            assert await delegated.authenticate(scope(authorization="Bearer bad")) is None
            assert await delegated.authenticate(scope()) == ANONYMOUS
            assert len(reviews.requested) == 2
            now[0] += 11
            await delegated.authenticate(scope(authorization="Bearer good"))
            assert len(reviews.requested) == 3

    asyncio.run(scenario())


def test_a_decision_names_who_does_what_and_is_remembered() -> None:
    async def scenario() -> None:
        reviews = Reviews()
        alice = User("alice", ("team",), "7", (("scopes", ("a",)),))
        async with client(reviews) as rest:
            delegated = Delegated(rest, lambda: 0.0)
            read = {"verb": "get", "group": "metrics.k8s.io", "resource": "pods", "namespace": "d"}
            assert await delegated.allowed(alice, resource=read) == (True, "")
            assert await delegated.allowed(alice, resource=dict(reversed(read.items()))) == (True, "")
            assert reviews.requested == [
                {
                    "user": "alice",
                    "groups": ["team"],
                    "uid": "7",
                    "extra": {"scopes": ["a"]},
                    "resourceAttributes": read,
                }
            ]
            assert await delegated.allowed(alice, resource={**read, "verb": "delete"}) == (False, "no rule")

    asyncio.run(scenario())


def test_only_the_front_proxy_names_users_in_headers() -> None:
    async def scenario() -> None:
        ours, others = authority("front"), authority("cluster")
        proxy = FrontProxy(ours.pem, frozenset({"front-proxy-client"}))
        named = {"x_remote_user": "bob", "x_remote_group": "dev", "x_remote_extra_a%2fb": "1"}
        async with client(Reviews()) as rest:
            delegated = Delegated(rest, lambda: 0.0, front_proxy=proxy, client_ca=others.pem)

            async def caller(der: bytes | None, **headers: str) -> User | None:
                return await delegated.authenticate(scope(der=der, **headers))

            bob = User("bob", ("dev",), "", (("a/b", ("1",)),))
            assert await caller(certificate(ours, "front-proxy-client"), **named) == bob
            assert await caller(certificate(ours, "somebody"), **named) is None
            eve = await caller(certificate(others, "front-proxy-client", "evil"), **named)
            assert eve == User("front-proxy-client", ("evil", "system:authenticated"))
            assert await caller(None, **named) == ANONYMOUS

    asyncio.run(scenario())


def test_health_is_open_and_the_rest_is_reviewed() -> None:
    async def scenario() -> None:
        async with client(Reviews()) as rest:
            guarded = Guarded(Health(), Delegated(rest, lambda: 0.0))

            async def status(path: str, method: str = "GET", **headers: str) -> int:
                sent: list[Any] = []

                async def receive() -> dict[str, Any]:
                    return {"type": "http.request"}

                async def send(message: Any) -> None:
                    sent.append(message)

                await guarded({**scope(path, **headers), "method": method}, receive, send)
                return int(sent[0]["status"])

            assert await status("/healthz") == 200
            assert await status("/metrics") == 403
            assert await status("/metrics", authorization="Bearer bad") == 401
            assert await status("/metrics", authorization="Bearer good") == 200
            assert await status("/metrics", "DELETE", authorization="Bearer good") == 403

            paths = ("/healthz", "/healthz/ping", "/livez", "/metrics", "/metrics/slis")
            for open_paths, expected in (
                (["/healthz", "/metrics"], [200, 200, 403, 200, 403]),
                (["metrics*"], [403, 403, 403, 200, 200]),
                ([], [403] * 5),
            ):
                guarded = Guarded(Health(), Delegated(rest, lambda: 0.0), open_paths)
                assert [await status(path) for path in paths] == expected

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("open_paths", "path", "is_open"), [(["/"], "/", True), (["/"], "/metrics", False), ([], "/", False)]
)
def test_a_slash_opens_the_root_and_nothing_below(open_paths: list[str], path: str, is_open: bool) -> None:
    page = AsyncMock()

    async def scenario() -> None:
        async with client(Reviews()) as rest:
            await Guarded(page, Delegated(rest, lambda: 0.0), open_paths)(
                scope(path), AsyncMock(), AsyncMock()
            )

    asyncio.run(scenario())
    assert page.called is is_open


def test_only_an_administrator_needs_no_review() -> None:
    cluster = authority("cluster")

    async def status_and_reviews(der: bytes) -> tuple[int, int]:
        reviews = Reviews()
        messages: asyncio.Queue[Any] = asyncio.Queue()
        async with client(reviews) as rest:
            guarded = Guarded(Health(), Delegated(rest, lambda: 0.0, client_ca=cluster.pem))
            await guarded(scope("/version", der=der), messages.get, messages.put)
        return messages.get_nowait()["status"], len(reviews.requested)

    assert asyncio.run(status_and_reviews(certificate(cluster, "bob", "system:masters"))) == (200, 0)
    assert asyncio.run(status_and_reviews(certificate(cluster, "bob", "team"))) == (403, 1)
    assert asyncio.run(status_and_reviews(certificate(authority("other"), "bob", "system:masters"))) == (
        401,
        0,
    )


@pytest.mark.parametrize("seed", seeds(30, quick=5))
@pytest.mark.parametrize("field", ["authenticated", "allowed"])
def test_a_damaged_refusal_lets_nobody_in(field: str, seed: int) -> None:
    status = {"authenticated": True, "user": {"username": "a", "groups": ["b"], "extra": {"c": ["d"]}}}
    review = {"status": {**status, "allowed": True, field: False}}
    # A repeated field may well end with `true`.
    damaged = damage(review, f"{field} {seed}", ("wrong type", "null", "absent", "huge", "cut off"))
    api = RestClient(Target("http://api"), transport=Scripted(lambda _: Response(201, content=damaged.body)))
    page, send = AsyncMock(), AsyncMock()
    scope = {"path": "/metrics", "method": "GET", "headers": [(b"authorization", b"Bearer t")]}
    asyncio.run(Guarded(page, Delegated(api, float))(scope, AsyncMock(), send))
    assert not page.called, damaged.description
    assert send.call_args_list[0].args[0]["status"] in (401, 403, 503)
