"""log and exec through the apiserver to a kubelet: verified TLS, streams, tunnels of any upgrade protocol."""

from __future__ import annotations

import asyncio
import json
import socket
from pathlib import Path

import pytest

from componentbase.http.client import dial, read_refusal
from pki.layout import Inventory
from tests.apiserver.harness import PODS, Harness, pod
from tests.apiserver.rest.fakekubelet import REFUSALS, SEEN, with_node

pytestmark = pytest.mark.medium

STRATEGIC = {"content-type": "application/strategic-merge-patch+json"}


def test_logs_are_relayed_with_their_parameters(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        response = await api.call("GET", f"{PODS}/p/log?tailLines=5&container=c")
        assert (response.status_code, response.text) == (200, "line\n")
        assert SEEN[-1] == ("/containerLogs/default/p/c", b"tailLines=5")
        unbound = await api.call("GET", f"{PODS}/free/log")
        assert (unbound.status_code, unbound.text) == (204, "")
        await api.fails(400, "BadRequest", "GET", f"{PODS}/p/log?container=other")
        await api.fails(403, "Forbidden", "GET", f"{PODS}/p/log", user="x")

    asyncio.run(with_node(tmp_path, test))


def test_logs_without_a_container_are_those_of_the_only_regular_one(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        debugger = {"name": "debugger", "image": "i", "terminationMessagePolicy": "File"}
        change = {"spec": {"ephemeralContainers": [debugger]}}
        await api.ok("PATCH", f"{PODS}/p/ephemeralcontainers", change, headers=STRATEGIC)
        assert (await api.call("GET", f"{PODS}/p/log")).status_code == 200
        assert SEEN[-1][0] == "/containerLogs/default/p/c"
        several = pod("several", node="n1")
        one = several["spec"]["containers"][0]
        several["spec"]["containers"].append({**one, "name": "d"})
        several["spec"]["initContainers"] = [{**one, "name": "first"}]
        await api.ok("POST", PODS, several)
        refused = await api.fails(400, "BadRequest", "GET", f"{PODS}/several/log")
        assert refused["message"].endswith("choose one of: [first c d]")

    asyncio.run(with_node(tmp_path, test))


def test_exec_is_tunnelled_both_ways(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def test(api: Harness, port: int) -> None:
        url = f"http://127.0.0.1:{port}{PODS}/p/exec?command=sh&command=-c&stdin=true&stdout=true&container=c"
        status, headers, stream = await dial(url, headers={"Upgrade": "echo"}, method="POST")
        assert status == 101 and headers["upgrade"] == "echo"
        assert SEEN[-1] == ("/exec/default/p/c", b"command=sh&command=-c&input=1&output=1")
        await stream.write(b"hello")
        async with asyncio.timeout(5):
            assert await stream.read() == b"<hello>"
            stream.write_eof()
            assert await stream.read() == b""
        stream.close()
        plain = await api.fails(400, "BadRequest", "POST", f"{PODS}/p/exec?command=sh")
        assert plain["message"] == "Upgrade request required"
        assert [record for record in caplog.records if record.exc_info] == []

    asyncio.run(with_node(tmp_path, test))


def test_the_right_to_get_is_not_enough_for_a_stream(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        rbac, names = (
            "/apis/rbac.authorization.k8s.io/v1/namespaces/default",
            ("exec", "attach", "portforward"),
        )
        rule = {"apiGroups": [""], "resources": [f"pods/{name}" for name in names], "verbs": ["get"]}
        await api.ok("POST", f"{rbac}/roles", {"metadata": {"name": "r"}, "rules": [rule]})
        binding = {"roleRef": {"kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "x"}]}
        await api.ok("POST", f"{rbac}/rolebindings", {"metadata": {"name": "b"}, **binding})
        await api.server.registry.reader.reach("")
        for name in names:
            refused = await api.fails(403, "Forbidden", "GET", f"{PODS}/p/{name}", user="x")
            assert f'cannot create resource "pods/{name}"' in refused["message"]

    asyncio.run(with_node(tmp_path, test))


def test_a_refused_stream_is_a_status_with_the_words_of_the_kubelet(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        waiting = pod("waiting", node="n1")
        waiting["spec"]["containers"] = [{"name": name, "image": "i"} for name in REFUSALS]
        await api.ok("POST", PODS, waiting)
        for name, (code, text) in REFUSALS.items():
            url = f"http://127.0.0.1:{port}{PODS}/waiting/attach?stdout=true&tty=false&container={name}"
            refused = await read_refusal(*await dial(url, headers={"Upgrade": "echo"}, method="POST"))
            assert SEEN[-1][0] == f"/attach/default/waiting/{name}"
            assert b"tty=1" not in SEEN[-1][1]
            status = json.loads(refused.body)
            assert (refused.status, status["kind"], status["message"]) == (code, "Status", text)
        log = await api.fails(400, "BadRequest", "GET", f"{PODS}/waiting/log?container=waiting")
        assert log["message"] == "it is waiting to start"
        unbound = await api.fails(400, "BadRequest", "POST", f"{PODS}/free/attach?stdout=true")
        assert unbound["message"] == "pod free does not have a host assigned"

    asyncio.run(with_node(tmp_path, test))


def test_a_kubelet_of_another_authority_is_not_spoken_to(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        status = await api.fails(500, "", "GET", f"{PODS}/p/log")
        assert "x509: certificate signed by unknown authority" in status["message"]
        url = f"http://127.0.0.1:{port}{PODS}/p/exec?command=sh&container=c"
        status, headers, stream = await dial(url, headers={"Upgrade": "echo"}, method="POST")
        refused = await read_refusal(status, headers, stream)
        assert refused.status == 500 and b"error dialing backend" in refused.body

    asyncio.run(with_node(tmp_path, test, authority="etcd-ca"))


__all__ = ["Inventory"]


@pytest.mark.parametrize(
    ("types", "reached"),
    [
        ("", False),
        ("Hostname,InternalIP", False),
        ("ExternalIP,InternalIP,Hostname", True),
        ("ExternalIP", False),
    ],
)
def test_the_preferred_address_is_used(tmp_path: Path, types: str, reached: bool) -> None:
    """The kubelet listens only at its InternalIP."""

    async def test(api: Harness, port: int) -> None:
        node = await api.ok("GET", "/api/v1/nodes/n1")
        node["status"]["addresses"].append({"type": "Hostname", "address": "127.0.0.2"})
        await api.ok("PUT", "/api/v1/nodes/n1/status", node)
        assert ((await api.call("GET", f"{PODS}/p/log")).status_code == 200) == reached

    flags = [f"--kubelet-preferred-address-types={types}"] if types else []
    asyncio.run(with_node(tmp_path, test, *flags))


def test_a_client_may_ask_for_the_log_of_an_untrusted_kubelet(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        for value, code in (("true", 200), ("false", 500)):
            response = await api.call("GET", f"{PODS}/p/log?insecureSkipTLSVerifyBackend={value}")
            assert response.status_code == code

    asyncio.run(with_node(tmp_path, test, authority="front-proxy-ca"))


def test_a_silent_kubelet_is_given_up_after_the_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its port takes connections, but nothing answers the handshake."""
    monkeypatch.setattr("apiserver.rest.kubelet.routable", bool)  # the port is on loopback

    async def test(api: Harness, port: int) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            node = await api.ok("GET", "/api/v1/nodes/n1")
            node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"] = silent.getsockname()[1]
            await api.ok("PUT", "/api/v1/nodes/n1/status", node)
            async with asyncio.timeout(8):  # less than any limit that would hold without the flag
                for path in (f"{PODS}/p/log", "/api/v1/nodes/n1/proxy/pods"):
                    assert "i/o timeout" in (await api.call("GET", path)).text
                url = f"http://127.0.0.1:{port}{PODS}/p/exec?command=sh"
                refused = await read_refusal(*await dial(url, headers={"Upgrade": "echo"}, method="POST"))
                assert b"i/o timeout" in refused.body

    asyncio.run(with_node(tmp_path, test, "--kubelet-timeout=20ms"))
