"""The console's HTTP server: access checks, streams and refusals."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

import httpx
import pytest

from componentbase.accounts import Accounts, Client
from componentbase.portguard import Guard
from deploy.bringup import applied
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from hardway.console import prometheus
from hardway.console.chaosfaults import Refused
from hardway.console.server import Console, changes
from hardway.console.sources import Picture
from hardway.console.subject import Subject
from hardway.console.tracing import Tracing
from hardway.webui.app import fetch_libraries

PORT, OWNER = 8443, 1000
HERE = f"http://127.0.0.1:{PORT}"
ORDER = {"fault": "kill", "target": "a/etcdlite", "seconds": 0}
LAB = load(TOPOLOGIES / "lab.yaml")
NO_TRACES = Tracing(LAB, State("lab", Path("/nonexistent")), pytest.fail)


@dataclass
class Fake:
    """The breaker and the sources that the server uses."""

    done: list[tuple[object, ...]] = field(default_factory=list)
    picture: Picture = field(default_factory=Picture)

    @property
    def subject(self) -> Subject:
        unused = cast(Any, None)
        return Subject(topology=LAB, watcher=unused, injector=self, tracing=NO_TRACES, access=unused)

    def kinds(self) -> Sequence[dict[str, Any]]:
        return []

    def active(self) -> Sequence[dict[str, Any]]:
        return []

    def inject(self, fault: str, target: str, seconds: float, settings: Mapping[str, str]) -> None:
        if fault == "flood":
            raise Refused("no fault 'flood'")
        self.done.append((fault, target, seconds, dict(settings)))

    def undo(self, identifier: str) -> None:
        if identifier != "7":
            raise Refused(f"no active fault {identifier!r}")
        self.done.append(("undo", identifier))

    async def look_at_faults(self, injected: str = "") -> None:
        self.done.append(("looked", injected))


@dataclass
class Kernel:
    """Says that one user has made every connection."""

    user: int

    def of(self, *_: object) -> Client:
        return Client(self.user, 1)


def ask(
    fake: Fake, method: str, path: str, *, user: int = OWNER, base: str = HERE, **more: Any
) -> httpx.Response:
    guard = Guard(cast(Accounts, Kernel(user)), {OWNER})
    console = Console(fake, guard, libraries=fetch_libraries())

    async def asked() -> httpx.Response:
        transport = httpx.ASGITransport(console.app)
        async with httpx.AsyncClient(transport=transport, base_url=base) as client:
            return await client.request(method, path, **more)

    return asyncio.run(asked())


def test_the_page_and_its_files() -> None:
    page = ask(Fake(), "GET", "/")
    assert page.status_code == 200 and "Hardway console" in page.text
    assert "default-src 'none'; script-src 'self' 'nonce-" in page.headers["content-security-policy"]
    assert "set-cookie" not in page.headers
    assert ask(Fake(), "GET", "/app.js").headers["content-type"].startswith("text/javascript")
    assert ask(Fake(), "GET", "/style.css").status_code == 200


@pytest.mark.parametrize("path", ["/nothing", "/../server.py", "/%2e%2e/server.py", "/page/app.js"])
def test_nothing_else_is_served(path: str) -> None:
    assert ask(Fake(), "GET", path).status_code == 404


@pytest.mark.parametrize("method_path", ["GET /", "GET /stream", "POST /faults", "DELETE /faults/7"])
@pytest.mark.parametrize(
    ("change", "status"),
    [
        ({"user": 1001}, 403),
        ({"headers": {"Origin": "http://127.0.0.1:80"}}, 403),
        ({"base": "http://evil.example:8443"}, 421),
    ],
)
def test_who_is_not_let_in(method_path: str, change: dict[str, Any], status: int) -> None:
    fake = Fake()
    method, path = method_path.split()
    assert ask(fake, method, path, **change).status_code == status
    assert not fake.done


def test_a_link_opens_only_the_page() -> None:
    linked = {"Sec-Fetch-Site": "cross-site"}
    assert [ask(Fake(), "GET", path, headers=linked).status_code for path in ("/", "/stream")] == [200, 403]


def test_breaking_and_mending_show_at_once() -> None:
    fake = Fake()
    assert ask(fake, "POST", "/faults", json=ORDER).status_code == 202
    assert ask(fake, "DELETE", "/faults/7").status_code == 200
    assert fake.done == [
        ("kill", "a/etcdlite", 0.0, {}),
        ("looked", "kill a/etcdlite"),
        ("undo", "7"),
        ("looked", ""),
    ]


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (ORDER | {"fault": "flood"}, "no fault 'flood'"),
        (ORDER | {"fault": 1}, "must be strings"),
        (ORDER | {"seconds": -1}, "between 0 and 3600"),
        (ORDER | {"seconds": 1e9}, "between 0 and 3600"),
        (ORDER | {"seconds": True}, "between 0 and 3600"),
        (ORDER | {"settings": {"a": 1}}, "mapping of strings"),
        (ORDER | {"force": "yes"}, "unknown field 'force'"),
        ([], "JSON object"),
        (ORDER | {"target": "x" * 5000}, "at most 4096 bytes"),
    ],
)
def test_orders_that_are_refused(body: object, words: str) -> None:
    fake = Fake()
    response = ask(fake, "POST", "/faults", json=body)
    assert response.status_code == 400 and words in response.json()["error"]
    assert not fake.done


def test_a_form_of_another_page_is_refused() -> None:
    fake = Fake()
    assert (
        ask(
            fake, "POST", "/faults", content=json.dumps(ORDER), headers={"Content-Type": "text/plain"}
        ).status_code
        == 400
    )
    broken = ask(fake, "POST", "/faults", content=b"{", headers={"Content-Type": "application/json"})
    assert broken.status_code == 400 and "not JSON" in broken.json()["error"]
    assert not fake.done


def test_mending_what_is_not_broken() -> None:
    assert ask(Fake(), "DELETE", "/faults/8").status_code == 404


def test_a_reader_gets_everything_and_then_what_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hardway.console.server.PACE", 0)

    async def read() -> list[Any]:
        picture = Picture()
        picture.show("members", [1])
        picture.show("hosts", [2])
        stream = changes(picture)
        first = await anext(stream)
        picture.show("hosts", [2])  # the same again is not news
        picture.show("members", [3])
        second = await anext(stream)
        waiting = asyncio.get_running_loop().call_soon(picture.show, "nodes", [4])
        third = await anext(stream)
        waiting.cancel()
        return [json.loads(each.removeprefix(b"data: ")) for each in (first, second, third)]

    assert asyncio.run(read()) == [{"members": [1], "hosts": [2]}, {"members": [3]}, {"nodes": [4]}]


def test_a_quiet_stream_says_that_it_lives(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hardway.console.server.HEARTBEAT", 0.001)
    picture = Picture()

    async def read() -> bytes:
        return await anext(changes(picture))

    assert asyncio.run(read()) == b"data: {}\n\n"


def test_a_cluster_without_tracing_has_no_traces() -> None:
    found = ask(Fake(), "GET", "/traces").json()
    assert found["traces"] == [] and "`hardway down` and then `hardway up --tracing`" in found["advice"]
    assert ask(Fake(), "GET", "/traces/.*").status_code == 404


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ("", "set `tracing: true` in `{file}`"),
        ("tracing: true\ntracingEndpoint: 10.0.0.9:4317", "sends its traces"),
    ],
)
def test_the_advice_for_a_cluster_from_a_file(tmp_path: Path, fields: str, advice: str) -> None:
    file, state = tmp_path / "mine.yaml", State("lab", tmp_path / "state")
    file.write_text(f"{(TOPOLOGIES / 'lab.yaml').read_text()}\n{fields}\n")
    state.root.mkdir()
    applied.Snapshot.of(file).record(state.root)
    assert advice.format(file=file) in Tracing(load(file), state, pytest.fail).advice()


def test_a_file_of_prometheus_is_never_overwritten(tmp_path: Path) -> None:
    file = tmp_path / "prometheus.yml"
    prometheus.write_configuration(file, 8443)
    edited = file.read_text() + "# mine\n"
    file.write_text(edited)
    prometheus.write_configuration(file, 8443)
    with pytest.raises(FileExistsError, match="choose another file"):
        prometheus.write_configuration(file, 8444)
    assert file.read_text() == edited
