"""The flags for the kubelet's servers, its certificates and the sockets of its runtime."""

from __future__ import annotations

import asyncio

import pytest

from componentbase import virtualtime
from componentbase.tasks import Background
from kubeclient.resources import NODES
from kubelet import app
from kubelet.cri.client import CriRuntime
from kubelet.server import cri
from tests.kubelet.command.node import Node, Runtime
from tests.support.polling import poll_async
from tests.support.ports import free_port
from tests.support.wholedaemon import clients, shared

pytestmark = pytest.mark.medium


def test_tls(serving: Node) -> None:
    shared.tls(serving, "--port", "--address")


def test_the_ports_and_the_sockets(serving: Node) -> None:
    read_only, health = free_port(), free_port()
    url = f"https://127.0.0.2:{serving.port}"

    async def scenario() -> None:
        assert await clients.status_of(f"http://127.0.0.2:{read_only}/pods") == 200
        assert (await clients.request(f"http://127.0.0.3:{health}/healthz/ping")).text == "ok"
        assert not any([await clients.is_listening(port) for port in (read_only, health)])
        found = await clients.handshake(serving.port, "127.0.0.2")
        assert found and found.certificate == clients.der(serving.certificates / "kubelet.crt")
        statuses = [await clients.status_of(url + path) for path in ("/pods", "/runningpods/", "/flagz")]
        assert statuses == [200, 405, 404]
        assert await clients.status_of(f"{url}/pods", headers={"authorization": "Bearer ann"}) == 401
        for socket in ("pod-resources/kubelet.sock", "device-plugins/kubelet.sock"):
            await poll_async((serving.root / socket).exists)

    flags = (
        "--address=127.0.0.2",
        f"--read-only-port={read_only}",
        "--healthz-bind-address=127.0.0.3",
        f"--healthz-port={health}",
        "--anonymous-auth=true",
        "--authentication-token-webhook=false",
        "--authorization-mode=AlwaysAllow",
        "--enable-debugging-handlers=false",
        "--feature-gates=ComponentFlagz=false",
    )
    serving.run(scenario, *flags, real_time=True)


def test_the_server_can_be_turned_off(serving: Node) -> None:
    async def scenario() -> None:
        await poll_async(lambda: "the kubelet's server is not started" in serving.log)
        assert not await clients.is_listening(serving.port)

    serving.run(scenario, "--enable-server=false", real_time=True)


def test_clients_are_reviewed_again_when_the_results_expire(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(virtualtime, "SOCKET_WAIT", 0.1)
    url, node.api.allowed_users = f"https://127.0.0.1:{node.port}/spec", {"ann"}

    async def reviews_after(seconds: float) -> list[str]:
        virtualtime.running_clock().advance(seconds)
        node.api.sent.clear()
        await clients.request(url, headers={"authorization": "Bearer ann"})
        assert await clients.status_of(url, pair=node.files.pair("etcd-client")) == 403
        specs = [each["spec"] for each in node.api.bodies("POST", "reviews")]
        return [each.get("user", "token") for each in specs]

    async def scenario() -> None:
        found = [await reviews_after(seconds) for seconds in (0, 900, 200, 1000, 1000)]
        assert found == [["token", "ann", "root"], [], ["token"], ["token", "ann"], ["token", "root"]]

    flags = (
        "--enable-server=true",
        f"--client-ca-file={node.files.pem('etcd-ca')}",
        "--authentication-token-webhook-cache-ttl=950s",
        "--authorization-webhook-cache-authorized-ttl=2000s",
        "--authorization-webhook-cache-unauthorized-ttl=3000s",
    )
    node.run(scenario, *flags)


@pytest.mark.parametrize(
    ("flags", "host", "signer"),
    [
        ("--rotate-certificates=true", "api.test", "kube-apiserver-client-kubelet"),
        ("--rotate-server-certificates=true --enable-server=true", "api.test", "kubelet-serving"),
        (
            "--bootstrap-kubeconfig=FOLDER/first --kubeconfig=FOLDER/absent",
            "first.test",
            "kube-apiserver-client-kubelet",
        ),
    ],
)
def test_a_certificate_is_requested(flags: str, host: str, signer: str, node: Node) -> None:
    node.files.kubeconfig("first", "http://first.test")
    node.run_for(1, *flags.replace("FOLDER", str(node.files.folder)).split())
    requests = [each for each in node.api.sent if each.method == "POST" and "signingrequests" in each.path]
    assert [(each.host, each.body["spec"]["signerName"]) for each in requests] == [
        (host, f"kubernetes.io/{signer}")
    ]


def test_the_runtime_and_its_images_have_a_socket_each(
    serving: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app, "CriRuntime", CriRuntime)
    folders = {serving.files.folder / name: Runtime() for name in ("runtime", "images")}
    runtime, images = folders.values()
    images.add_images(["only-here:1"])

    async def scenario() -> None:
        async with Background("runtimes") as background:
            for folder, each in folders.items():
                folder.mkdir()
                background.spawn(folder.name, cri.serve(each, folder))
            await poll_async(lambda: "only-here" in str(serving.api.all(NODES)))
            assert runtime.asked_for_status and not images.asked_for_status
            monkeypatch.setattr(runtime, "list_sandboxes", lambda *_: asyncio.Event().wait())
            await poll_async(lambda: "no response from the runtime" in serving.log)

    first, second = (f"unix://{folder / cri.SOCKET}" for folder in folders)
    flags = (f"--container-runtime-endpoint={first}", f"--image-service-endpoint={second}")
    serving.run(
        scenario, *flags, "--runtime-request-timeout=1s", "--node-status-update-frequency=1s", real_time=True
    )
