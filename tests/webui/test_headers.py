"""The relay's checks and its changes to the heads of requests and responses."""

from __future__ import annotations

import pytest

from hardway.webui.headers import MARK, Head, Malformed, forwarded, guarded, parse, refusal

OLD = {"User-Agent": "Mozilla/5.0"}


def request(target: str = "/api", **headers: str) -> Head:
    given = {"Host": "127.0.0.1:8080", "Cookie": "other=1"} | headers
    return Head(f"GET {target} HTTP/1.1", tuple((name, value) for name, value in given.items() if value))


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
def test_who_may_use_the_relay(head: Head, reason: str) -> None:
    found = refusal(head)
    assert reason in found and bool(found) == bool(reason)


def test_a_request_gets_the_users_credentials_and_loses_the_browsers() -> None:
    asked = request("/api/v1/pods?limit=1", Authorization="Basic x", Origin="http://a", Accept="text/plain")
    sent = forwarded(asked, "https://cluster.example:6443/front/", token="secret")
    assert sent.start == "GET /front/api/v1/pods?limit=1 HTTP/1.1"
    assert sent.headers == (
        ("Host", "cluster.example:6443"),
        ("Connection", "close"),
        ("Authorization", "Bearer secret"),
        ("Accept", "text/plain"),
    )


def test_an_upgrade_stays_one() -> None:
    asked = request(Connection="keep-alive, Upgrade", Upgrade="websocket")
    sent = forwarded(asked, "https://a")
    assert (sent.get("connection"), sent.get("upgrade")) == ("Upgrade", "websocket")
    assert sent.get("authorization") == ""


def test_a_response_cannot_run_scripts_or_set_cookies() -> None:
    response = Head("HTTP/1.1 200 OK", (("content-security-policy", "x"), ("Set-Cookie", "a=b"), ("A", "b")))
    safe = guarded(response)
    assert safe.get("content-security-policy").startswith("sandbox")
    assert (safe.get("set-cookie"), safe.get("a"), safe.get("connection")) == ("", "b", "close")
    assert guarded(Head("HTTP/1.1 101 Yes", (("Connection", "upgrade"),))).get("connection") == "upgrade"


def test_heads_are_read_and_written_unchanged() -> None:
    data = b"GET /a HTTP/1.1\r\nHost: x\r\nAccept: a\r\nAccept: b\r\n\r\n"
    assert parse(data.removesuffix(b"\r\n\r\n")).encoded() == data


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"GET /",
        b"GET / HTTP/1.1\r\nno colon",
        b"GET / HTTP/1.1\r\n: x",
        b"GET / HTTP/1.1\r\na : x",
        b"GET / HTTP/1.1\r\na: b\nc: d",
        b"GET /\n/x HTTP/1.1",
        b"GET / HTTP/1.1\r\n folded: x",
    ],
)
def test_other_bytes_are_refused(data: bytes) -> None:
    with pytest.raises(Malformed):
        parse(data)
