"""The relay's checks and its changes to the heads of requests and responses."""

from __future__ import annotations

import pytest
from h11 import InformationalResponse, Request, Response

from hardway.webui.headers import MARK, forwarded, guarded, refusal, value_of

OLD = {"User-Agent": "Mozilla/5.0"}


def request(target: str = "/api", **headers: str) -> Request:
    given = {"Host": "127.0.0.1:8080", "Cookie": "other=1"} | headers
    return Request(
        method="GET", target=target, headers=[(name, value.encode()) for name, value in given.items()]
    )


@pytest.mark.parametrize(
    ("head", "reason"),
    [
        (request(), ""),
        (request("//["), ""),
        (request(Host="example.org"), "only to the names"),
        (request("http://example.org/"), "only to the names"),
        (request("/ui/", Origin="http://example.org"), "other sites"),
        (request(**{"Sec-Fetch-Site": "same-origin"}, **OLD), ""),
        (request(**{"Sec-Fetch-Site": "same-site"}), "other sites"),  # a page on another port
        (request("/ui/", **{"Sec-Fetch-Site": "cross-site"}), ""),  # a link to the page
        (request(**OLD), "other sites"),
        (request("/ui/", **OLD), ""),
        (request(Cookie=f'prefs={{"theme":"dark"}}; name=Ann Lee; ü=\x01; {MARK}', **OLD), ""),
    ],
)
def test_who_may_use_the_relay(head: Request, reason: str) -> None:
    found = refusal(head)
    assert reason in found and bool(found) == bool(reason)


def test_a_request_gets_the_users_credentials_and_loses_the_browsers() -> None:
    asked = request("/api/v1/pods?limit=1", Authorization="Basic x", Origin="http://a", Accept="text/plain")
    sent = forwarded(asked, "https://cluster.example:6443/front/", token="secret")
    assert (sent.method, sent.target) == (b"GET", b"/front/api/v1/pods?limit=1")
    assert tuple((name.decode(), value.decode()) for name, value in sent.headers.raw_items()) == (
        ("Host", "cluster.example:6443"),
        ("Connection", "close"),
        ("Authorization", "Bearer secret"),
        ("Accept", "text/plain"),
    )


def test_an_upgrade_stays_one() -> None:
    asked = request(Connection="keep-alive, Upgrade", Upgrade="websocket")
    sent = forwarded(asked, "https://a")
    assert (value_of(sent, "connection"), value_of(sent, "upgrade")) == ("Upgrade", "websocket")
    assert value_of(sent, "authorization") == ""


def test_a_response_cannot_run_scripts_or_set_cookies() -> None:
    response = Response(
        status_code=200, headers=[("content-security-policy", "x"), ("Set-Cookie", "a=b"), ("A", "b")]
    )
    safe = guarded(response)
    assert value_of(safe, "content-security-policy").startswith("sandbox")
    assert (value_of(safe, "set-cookie"), value_of(safe, "a"), value_of(safe, "connection")) == (
        "",
        "b",
        "close",
    )
    switching = InformationalResponse(status_code=101, headers=[("Connection", "upgrade")])
    assert value_of(guarded(switching), "connection") == "upgrade"
