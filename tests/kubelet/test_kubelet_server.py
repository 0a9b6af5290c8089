"""The kubelet's server on port 10250: authorization and responses."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import httpx
import orjson
import pytest
import uvloop
from cryptography.hazmat.primitives.asymmetric import ec

from componentbase import tlsutil
from componentbase.virtualtime import VirtualClock
from kubeclient import transport
from kubeclient.delegated import User
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed
from kubelet.config.file import KubeletConfig
from kubelet.server import app
from kubelet.server.auth import Guard
from kubelet.server.nocertificate import refuse_handshakes
from kubelet.server.refusal import Refused
from kubelet.server.upgrade import wanted_pipes
from pki import kubeconfig
from pki.ca import Authority, certificate_pem, key_pem
from pki.profile import Profile, Usage
from tests.kubeclient import reviews
from tests.kubelet.serverclient import ask
from tests.kubelet.world import World
from tests.support.ports import free_port


@dataclass
class Reviewer:
    """An apiserver that serves only reviews."""

    users: dict[str, dict[str, Any]] = field(default_factory=dict)
    allowed: set[tuple[str, str]] = field(default_factory=set)
    down: bool = False
    asked: list[dict[str, Any]] = field(default_factory=list)

    async def create(self, gvr: GVR, review: dict[str, Any]) -> dict[str, Any]:
        if self.down:
            raise ConnectionFailed("refused")
        self.asked.append(review)
        if gvr.resource == "tokenreviews":
            user = self.users.get(review["spec"]["token"])
            return {"status": {"authenticated": user is not None, "user": user}}
        spec = review["spec"]
        key = (spec["user"], spec["resourceAttributes"]["subresource"])
        return {"status": {"allowed": key in self.allowed}}


def guard(reviewer: Reviewer, clock: VirtualClock | None = None, **config: Any) -> Guard:
    return Guard(reviewer, KubeletConfig(**config), "worker-0", clock or VirtualClock())  # type: ignore[arg-type]


def check(made: Guard, path: str = "/exec/ns/p/c", token: str = "", method: str = "POST") -> User:
    return asyncio.run(made.check(method, path, token, None))


def test_without_credentials_nobody_is_let_in() -> None:
    reviewer = Reviewer()
    with pytest.raises(Refused) as caught:
        check(guard(reviewer))
    assert caught.value.status == 401
    assert reviewer.asked == []


def test_a_token_is_reviewed_and_its_user_authorized() -> None:
    reviewer = Reviewer({"t": {"username": "ann", "groups": ["g"]}}, {("ann", "proxy")})
    assert check(guard(reviewer), token="t") == User("ann", ("g",))
    attributes = reviewer.asked[1]["spec"]["resourceAttributes"]
    assert attributes == {
        "verb": "create",
        "version": "v1",
        "resource": "nodes",
        "subresource": "proxy",
        "name": "worker-0",
    }


@pytest.mark.parametrize(
    ("path", "subresource"),
    [
        ("/stats/summary", "stats"),
        ("/metrics", "metrics"),
        ("/containerLogs/n/p/c", "proxy"),
        ("/statusz", "statusz"),
        ("/flagz", "configz"),
        ("/pods", "pods"),
    ],
)
def test_paths_need_their_subresource(path: str, subresource: str) -> None:
    reviewer = Reviewer({"t": {"username": "ann"}}, {("ann", subresource)})
    check(guard(reviewer), path, "t", "GET")
    with pytest.raises(Refused) as caught:
        check(guard(Reviewer({"t": {"username": "ann"}})), path, "t", "GET")
    assert caught.value.status == 403


def test_decisions_are_remembered_for_their_time_and_refusals_shorter() -> None:
    clock, reviewer = VirtualClock(), Reviewer({"t": {"username": "ann"}}, {("ann", "proxy")})
    made = guard(reviewer, clock)
    for _ in range(3):
        check(made, token="t")
    assert len(reviewer.asked) == 2
    reviewer.allowed.clear()
    clock.advance(299)
    check(made, token="t")
    clock.advance(2)
    with pytest.raises(Refused):
        check(made, token="t")
    reviewer.allowed.add(("ann", "proxy"))
    clock.advance(31)
    check(made, token="t")


def test_an_apiserver_that_cannot_be_reached_means_no() -> None:
    with pytest.raises(Refused) as caught:
        check(guard(Reviewer(down=True)), token="t")
    assert caught.value.status == 500


def test_a_client_certificate_names_user_and_groups(tmp_path: Path) -> None:
    cluster = reviews.authority("cluster")
    (tmp_path / "ca").write_bytes(cluster.pem)
    made = guard(Reviewer(), client_ca_file=str(tmp_path / "ca"), authorization_mode="AlwaysAllow")
    der = reviews.certificate(cluster, "kube-apiserver", "system:masters")
    user = asyncio.run(made.check("GET", "/pods", "", der))
    assert user == User("kube-apiserver", groups=("system:masters", "system:authenticated"))


def test_what_a_stream_must_name() -> None:
    assert wanted_pipes({"output": ["1"], "error": ["1"]}).names() == ["error", "stdout", "stderr"]
    terminal = wanted_pipes({"input": ["1"], "output": ["1"], "error": ["1"], "tty": ["1"]})
    assert terminal.names() == ["error", "stdin", "stdout", "resize"]
    with pytest.raises(Refused, match="at least 1 of stdin, stdout, stderr"):
        wanted_pipes({})


def test_routes_of_a_running_pod(play: Callable[[Callable[[World], Awaitable[None]]], None]) -> None:
    async def scenario(world: World) -> None:
        made = await world.pod("p")
        await world.until_ready("p")
        status, body = await ask(world, "/pods")
        reported = orjson.loads(body)["items"][0]
        assert (status, reported["metadata"]["uid"]) == (200, made["metadata"]["uid"])
        assert reported["status"]["phase"] == "Running"
        log = Path(world.root, "logs", f"default_p_{made['metadata']['uid']}", "c", "0.log")
        await asyncio.to_thread(log.parent.mkdir, parents=True)
        await asyncio.to_thread(log.write_bytes, b"2026-01-01T00:00:00Z stdout F hello\n")
        assert await ask(world, "/containerLogs/default/p/c") == (200, b"hello\n")
        assert (await ask(world, "/containerLogs/default/p/c", "tailLines=x"))[0] == 400
        assert (await ask(world, "/containerLogs/default/p/c", "previous=true"))[0] == 400
        assert (await ask(world, "/containerLogs/default/p/nope"))[0] == 404
        assert (await ask(world, "/containerLogs/default/none/c"))[0] == 404
        assert (await ask(world, "/run/default/p/c", "cmd=echo+hi"))[0] == 405
        assert await ask(world, "/run/default/p/c", "cmd=echo+hi", method="POST") == (200, b"hi\n")
        assert (await ask(world, "/exec/default/p/c", "output=1"))[0] == 400
        status, body = await ask(world, "/exec/default/p/c", "output=1&command=ls")
        assert (status, orjson.loads(body)["kind"]) == (500, "Status")  # kubectl shows its message
        assert orjson.loads(body)["message"] == "container runtime: the fake runtime has no streaming server"
        assert (await ask(world, "/portForward/default/none"))[0] == 404
        assert (await ask(world, "/healthz"))[0] == 200
        assert orjson.loads((await ask(world, "/configz"))[1])["kubeletconfig"]["maxPods"] == 110
        (running,) = orjson.loads((await ask(world, "/runningpods/"))[1])["items"]
        assert (running["metadata"]["name"], running["spec"]["containers"][0]["name"]) == ("p", "c")
        assert (await ask(world, "/nonsense"))[0] == 404

    play(scenario)


def test_logs_of_a_container_that_cannot_start_report_why(
    play: Callable[[Callable[[World], Awaitable[None]]], None],
) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", containers=[{"name": "c", "image": "absent:1"}])
        await world.api.until(lambda: world.container("p")["state"].get("waiting", {}).get("message"))
        status, body = await ask(world, "/containerLogs/default/p/c")
        assert status == 400
        assert body == b'container "c" in pod "p" is waiting to start: trying and failing to pull image'

    play(scenario)


def authority(file: Path) -> Authority:
    """A new CA, whose certificate replaces the file."""
    made = Authority.create("ca", ec.generate_private_key(ec.SECP256R1()))
    file.write_bytes(certificate_pem(made.certificate))
    return made


def pair(ca: Authority, name: str) -> tuple[bytes, bytes]:
    key = ec.generate_private_key(ec.SECP256R1())
    profile = Profile(common_name=name, dns=("node",), usages=frozenset({Usage.SERVER, Usage.CLIENT}))
    return certificate_pem(ca.issue(profile, key)), key_pem(key)


def handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> str:
    """The name in the certificate that a new connection gets, or "refused". No socket is needed."""
    inbound, outbound = ssl.MemoryBIO(), ssl.MemoryBIO()
    one = server.wrap_bio(inbound, outbound, server_side=True)
    other = client.wrap_bio(outbound, inbound, server_hostname="node")
    for side in (other, one, other, one):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLCertVerificationError:
            return "refused"
    return tlsutil.identity(other.getpeercert(binary_form=True) or b"").common_name


def test_new_connections_get_a_replaced_certificate_and_client_ca(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tlsutil, "RELOAD_SECONDS", 0.0)
    cert, key, ca_file = (tmp_path / name for name in ("kubelet.pem", "kubelet-key.pem", "ca.pem"))
    ca = authority(ca_file)
    for file, content in zip((cert, key), pair(ca, "before"), strict=True):
        file.write_bytes(content)
    server = app.serving_context(KubeletConfig(client_ca_file=str(ca_file)), str(cert), str(key))
    client = tlsutil.client_context(None, *pair(ca, "client"), insecure=True)
    after = pair(ca, "after")
    cert.write_bytes(after[0])
    assert [handshake(server, client) for _ in range(2)] == ["before", "before"]
    assert len([each for each in caplog.records if "not used" in each.message]) == 1
    key.write_bytes(after[1])
    assert handshake(server, client) == "after"
    other = tlsutil.client_context(None, *pair(authority(ca_file), "client"), insecure=True)
    assert (handshake(server, client), handshake(server, other)) == ("refused", "after")


@pytest.mark.parametrize("source", ["kubeconfig", "service account"])
def test_a_client_follows_its_ca_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str) -> None:
    monkeypatch.setattr(tlsutil, "RELOAD_SECONDS", 0.0)
    old = tlsutil.server_context(*pair(authority(tmp_path / "ca.crt"), "old"))
    if source == "kubeconfig":
        document = kubeconfig.build("c", "https://node", b"", b"", b"")
        document["clusters"][0]["cluster"]["certificate-authority"] = "ca.crt"
        client = transport.target_of(kubeconfig.parse(document, tmp_path)).context
    else:
        (tmp_path / "token").write_text("t")
        service = {"KUBERNETES_SERVICE_HOST": "node", "KUBERNETES_SERVICE_PORT": "443"}
        client = transport.in_cluster(lambda: 0.0, tmp_path, service).context
    assert client is not None and handshake(old, client) == "old"
    new = tlsutil.server_context(*pair(authority(tmp_path / "ca.crt"), "new"))
    assert (handshake(old, client), handshake(new, client)) == ("refused", "new")


def test_the_read_only_port_shows_pods_to_anyone_and_runs_nothing(play: Callable[..., None]) -> None:
    expected = {
        **dict.fromkeys(("pods", "healthz", "metrics/resource"), 200),
        **dict.fromkeys(("run/default/p/c?cmd=ls", "containerLogs/default/p/c", "logs/", "configz"), 405),
        **dict.fromkeys(("flagz", "stats/other", ""), 404),
    }

    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        assert world.kubelet is not None
        server = app.Server(world.kubelet)
        async with httpx.AsyncClient(transport=httpx.ASGITransport(server.serve_read_only)) as http:
            assert {
                path: (await http.get(f"http://node/{path}")).status_code for path in expected
            } == expected

    play(scenario)


def test_without_a_serving_certificate_the_handshake_fails_as_in_kubernetes() -> None:
    port = free_port()

    async def connect() -> None:
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                await asyncio.open_connection("127.0.0.1", port, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

    async def play() -> None:
        async with asyncio.timeout(30), asyncio.TaskGroup() as group:
            server = group.create_task(refuse_handshakes("127.0.0.1", port))
            with pytest.raises(ssl.SSLError, match="ALERT_INTERNAL_ERROR"):
                await connect()
            server.cancel()

    uvloop.run(play())


def test_a_refused_method_is_told_the_allowed_ones(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app.Guard, "check", AsyncMock())

    async def scenario(world: World) -> None:
        await world.api.until(lambda: world.kubelet)

        async def server(scope: Any, receive: Any, send: Any) -> None:
            await app.Server(world.kubelet)({**scope, "extensions": {}}, receive, send)

        async with httpx.AsyncClient(transport=httpx.ASGITransport(server)) as http:
            for path in ("pods", "runningpods", "logs/", "containerLogs/default/p/c"):
                response = await http.post(f"http://node/{path}")
                assert (response.status_code, response.headers.get("allow")) == (405, "GET")

    play(scenario)
