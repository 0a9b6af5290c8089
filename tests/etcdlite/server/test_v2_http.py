"""The v2 API in one process: statuses, headers and bodies. test_v2.py compares whole servers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx
import pytest

from etcdlite.consensus.membership import Member, MemberChange, Membership
from etcdlite.consensus.status import ConsensusStatus
from etcdlite.server.v2 import V2
from tests.etcdlite.anything.trial import Trial
from tests.etcdlite.server.fakes import FakeConsensus

FORM, JSON = b"application/x-www-form-urlencoded", b"application/json; charset=utf-8"
URLS = b'{"peerURLs": ["http://c:2380"]}'


class TwoMembers(FakeConsensus):
    membership = Membership(
        {
            0x1B: Member(0x1B, "b", ("http://b:2380",), ("http://b:2379",)),
            1: Member(1, "a", ("http://a:2380",), ("http://a:2379",)),
        }
    )

    def status(self) -> ConsensusStatus:
        return replace(super().status(), members=self.membership.members)

    def reachable(self) -> frozenset[int]:
        return frozenset(self.membership.members)

    async def propose_conf_change(
        self, change: MemberChange, *, timeout: float = 5.0
    ) -> Mapping[int, Member]:
        self.membership.check(change)
        self.membership = self.membership.with_change(change)
        return self.membership.members


class Client:
    def __init__(self, trial: Trial, runner: asyncio.Runner) -> None:
        self.trial, self.runner = trial, runner

    def __call__(self, line: str, *parts: bytes, kind: bytes = FORM, whole: bool = True) -> httpx.Response:
        """Send a request whose body has these parts, and disconnect when the server waits for more."""
        method, target = line.split()
        path, _, query = target.partition("?")
        scope = {
            "method": method,
            "path": f"/v2/{path}",
            "query_string": query.encode(),
            "headers": [(b"host", b"a"), (b"content-type", kind)],
        }
        events: list[dict[str, Any]] = [
            {"type": "http.request", "body": part, "more_body": True} for part in parts
        ]
        if whole:
            events.append({"type": "http.request"})
        sent: list[Any] = []

        async def receive() -> dict[str, Any]:
            return events.pop(0) if events else {"type": "http.disconnect"}

        async def send(event: Any) -> None:
            sent.append(event)

        self.runner.run(V2(self.trial.member)(scope, receive, send))
        start, *body = sent
        assert [each["more_body"] for each in body] == [True] * (len(body) - 1) + [False]
        content = b"".join(each["body"] for each in body)
        return httpx.Response(start["status"], headers=start["headers"], content=content)


@pytest.fixture
def call(tmp_path: Path) -> Iterator[Client]:
    with asyncio.Runner() as runner, contextlib.closing(Trial(0, tmp_path)) as trial:
        trial.requests.bind(TwoMembers(trial.consensus.apply), started_ms=1)
        yield Client(trial, runner)


def test_the_life_of_a_key(call: Client) -> None:
    created = call("PUT keys/a", b"value=1", b"2")
    index = created.json()["node"]["modifiedIndex"]
    assert (created.status_code, created.headers["X-Etcd-Index"]) == (201, str(index))
    assert created.headers["X-Etcd-Cluster-Id"] == "7"
    found, head = call("GET keys/a"), call("HEAD keys/a")
    assert (found.status_code, found.json()["node"]["value"]) == (200, "12")
    assert (head.content, head.headers["Content-Length"]) == (b"", str(len(found.content)))
    refused = call("PUT keys/a?prevValue=1", b"value=3")
    assert (refused.status_code, refused.json()["errorCode"]) == (412, 101)
    changed = call("PUT keys/a?noValueOnSuccess=true", b"value=3")
    assert (changed.status_code, changed.json()) == (200, {"action": "set"})
    assert call("DELETE keys/a?noValueOnSuccess=true").json()["prevNode"]["value"] == "3"
    missing = call("GET keys/a")
    assert (missing.status_code, missing.headers["X-Etcd-Index"]) == (404, str(index + 2))
    watched = call(f"GET keys/a?wait=true&waitIndex={index}")
    assert (watched.status_code, watched.json()) == (200, created.json())
    assert call("GET keys/a?wait=true").content == b""


def test_keys_are_closed_while_authentication_is_on(call: Client) -> None:
    call.trial.member.state_machine.auth.enabled = True
    assert [call(line).status_code for line in ("GET keys/", "PUT keys/a", "DELETE members/1b")] == [401] * 3


@pytest.mark.parametrize(("target", "location"), [("a//b", "a/b"), ("a/../b/?x=1", "b/?x=1")])
def test_an_unclean_path_is_redirected(call: Client, target: str, location: str) -> None:
    response = call(f"GET keys/{target}")
    assert (response.status_code, response.headers["Location"]) == (301, f"/v2/keys/{location}")
    assert "Moved Permanently" in response.text


def test_members_are_listed_and_changed(call: Client) -> None:
    first = {"id": "1", "name": "a", "peerURLs": ["http://a:2380"], "clientURLs": ["http://a:2379"]}
    leader, machines = call("GET members/leader"), call("GET machines")
    assert (leader.status_code, leader.json()) == (200, first)
    assert (machines.status_code, machines.text) == (200, "http://a:2379, http://b:2379")
    assert call("PUT members/1b", URLS, kind=JSON).status_code == 204
    assert call("GET members").json()["members"][1]["peerURLs"] == ["http://c:2380"]
    removed = call("DELETE members/1b")
    assert (removed.status_code, removed.content) == (204, b"")
    assert "Content-Length" not in removed.headers
    added = call("POST members", URLS, kind=JSON)
    assert added.status_code == 201
    assert call("GET members").json() == {"members": [first, added.json()]}


@pytest.mark.parametrize(
    ("line", "body", "kind", "status"),
    [
        ("GET other", b"", FORM, 404),
        ("GET stats/self", b"", FORM, 501),
        ("PATCH keys/a", b"", FORM, 405),
        ("GET members/1", b"", JSON, 404),
        ("PATCH members/1", b"", JSON, 405),
        ("DELETE members", b"", JSON, 405),
        ("DELETE members/2", b"", JSON, 404),
        ("DELETE members/xyz", b"", JSON, 404),
        ("POST members", URLS, FORM, 415),
        ("POST members", b"{", JSON, 400),
        ("POST members", b'{"peerURLs": 1}', JSON, 400),
        ("POST members", b'{"peerURLs": [1]}', JSON, 400),
        ("POST members", b'{"peerURLs": ["c"]}', JSON, 400),
        ("POST members", b'{"peerURLs": ["http://a:2380"]}', JSON, 409),
    ],
)
def test_refusals(call: Client, line: str, body: bytes, kind: bytes, status: int) -> None:
    assert call(line, body, kind=kind).status_code == status


def test_a_body_that_is_cut_off_changes_nothing(call: Client) -> None:
    call("PUT keys/a", b"value=old")
    call("PUT keys/a", b"value=ne", whole=False)
    assert call("GET keys/a").json()["node"]["value"] == "old"
    assert call("POST members", URLS, kind=JSON, whole=False).status_code == 400


@pytest.mark.parametrize("line", ["PUT keys/a", "POST members"])
def test_a_huge_body_is_refused(call: Client, line: str) -> None:
    response = call(line, bytes(11 << 20))
    assert response.status_code == 400 and "too large" in response.text
