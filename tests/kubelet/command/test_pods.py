"""The flags for pods: where they come from, and how they run."""

from __future__ import annotations

import asyncio
import base64
import json
import time
from pathlib import Path

import httpx
import pytest

from componentbase.proxies import ByEnvironment
from kubeclient.resources import EVENTS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kubelet.cri.pb import api_pb2 as pb
from tests.kubelet.command.node import NAME, Node
from tests.support.wholedaemon.api import gaps

pytestmark = pytest.mark.medium
STATIC = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "static"},
    "spec": {"containers": [{"name": "c", "image": "busybox:1.36"}]},
}


def test_the_resolver_and_the_folders_of_pods(node: Node) -> None:
    node.add_pod("in-cluster", dnsPolicy="ClusterFirst")
    node.add_pod("as-host", dnsPolicy="Default")
    node.run_for(2, "--cluster-dns=10.32.0.7", "--cluster-domain=lab.test")
    sandbox = node.runtime.sandboxes["in-cluster"]
    assert sandbox.dns_config.servers == ["10.32.0.7"] and "svc.lab.test" in sandbox.dns_config.searches
    assert node.runtime.sandboxes["as-host"].dns_config.servers == ["192.0.2.53"]
    assert Path(sandbox.log_directory).parent == node.logs
    assert all(
        Path(each.host_path).is_relative_to(node.root) for each in node.runtime.containers["as-host"].mounts
    )


@pytest.mark.parametrize(("has_quota", "quota"), [("true", 25_000), ("false", 0)])
def test_the_limits_and_the_security_of_pods(has_quota: str, quota: int, node: Node) -> None:
    sysctls = {"sysctls": [{"name": "net.core.somaxconn", "value": "7"}]}
    node.add_pod(container={"resources": {"limits": {"cpu": "500m"}}}, securityContext=sysctls)
    flags = (
        "--cgroup-root=/mine",
        f"--cpu-cfs-quota={has_quota}",
        "--cpu-cfs-quota-period=50ms",
        "--pod-max-pids=103",
        "--seccomp-default=true",
        "--allowed-unsafe-sysctls=net.core.*",
    )
    node.run_for(2, *flags)
    sandbox, container = node.runtime.sandboxes["web"].linux, node.runtime.containers["web"].linux
    assert sandbox.cgroup_parent.startswith("/mine/") and sandbox.sysctls["net.core.somaxconn"] == "7"
    assert (
        node.machine.cgroups[sandbox.cgroup_parent].pids == 103 and "/mine/kubepods" in node.machine.measured
    )
    assert max(container.resources.cpu_quota, 0) == quota
    assert container.security_context.seccomp.profile_type == pb.SecurityProfile.RuntimeDefault
    assert container.security_context.HasField("seccomp")


def test_pods_can_do_without_cgroups(node: Node) -> None:
    node.add_pod()
    node.run_for(2, "--cgroups-per-qos=false", "--enforce-node-allocatable=none")
    assert "web" in node.runtime.containers and not node.machine.cgroups and not node.machine.measured


def test_without_the_attach_controller_no_volume_is_attached(node: Node) -> None:
    claim = {"metadata": {"name": "c", "namespace": "default"}, "spec": {"volumeName": "disk"}}
    uid = node.api.put(PERSISTENTVOLUMECLAIMS, claim | {"status": {"phase": "Bound"}})["metadata"]["uid"]
    disk = {"iscsi": {"targetPortal": "127.0.0.1:1", "iqn": "iqn.2001-04.test:disk", "lun": 0}}
    spec = disk | {"claimRef": claim["metadata"] | {"uid": uid}, "accessModes": ["ReadWriteOnce"]}
    node.api.put(PERSISTENTVOLUMES, {"metadata": {"name": "disk"}, "spec": spec})
    volume = {"name": "v", "persistentVolumeClaim": {"claimName": "c"}}
    node.add_pod(container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=[volume])
    node.run_for(5, "--enable-controller-attach-detach=false")
    assert "not supported with enableControllerAttachDetach: false" in str(node.api.all(EVENTS))


def test_pulls_have_a_rate_and_the_login_of_the_node(node: Node) -> None:
    login = {"auths": {"registry.test": {"auth": base64.b64encode(b"ann:secret").decode()}}}
    node.files.write("root/config.json", json.dumps(login))
    for number in range(4):
        node.add_pod(f"web-{number}", {"image": f"registry.test/web:{number}"})
    node.run_for(5, "--registry-qps=1", "--registry-burst=2", "--serialize-image-pulls=false")
    assert gaps(at for at, _ in node.runtime.pulls) == [0, 1, 1]
    assert {auth.username for _, auth in node.runtime.pulls} == {"ann"}


@pytest.mark.parametrize(("serializes", "pulls"), [("true", 1), ("false", 2)])
def test_pulls_can_be_serialized(serializes: str, pulls: int, node: Node) -> None:
    for number in range(2):
        node.add_pod(f"web-{number}", {"image": f"registry.test/web:{number}"})
    node.run_for(5, f"--serialize-image-pulls={serializes}")
    assert len(node.runtime.pulls) == pulls


def test_a_volume_is_refreshed_in_each_period(node: Node) -> None:
    items = [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]
    mounts = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    node.add_pod(container=mounts, volumes=[{"name": "v", "downwardAPI": {"items": items}}])

    async def scenario() -> None:
        await asyncio.sleep(5)
        (file,) = node.root.glob("pods/*/volumes/*/v/name")
        file.unlink()
        await asyncio.sleep(5)
        assert not file.exists()
        await asyncio.sleep(10)
        assert file.exists()

    node.run(scenario, "--sync-frequency=15s")


def test_large_logs_are_rotated(node: Node) -> None:
    node.add_pod()

    async def scenario() -> None:
        await asyncio.sleep(2)
        for name in ("0.log.20200101-000000", "0.log.20200102-000000", "0.log"):
            node.files.write(f"{node.runtime.sandboxes['web'].log_directory}/c/{name}", "x" * 2000)
        await asyncio.sleep(10)

    node.run(scenario, "--container-log-max-size=1Ki", "--container-log-max-files=3")
    rotated = sorted(file.name for file in node.logs.glob("*/c/0.log.*"))
    assert len(rotated) == 2 and rotated[0].startswith("0.log.20200102")


def test_the_folder_of_manifests_is_read_in_each_period(node: Node) -> None:
    folder = node.files.write("manifests/.hidden", "").parent

    async def scenario() -> None:
        await asyncio.sleep(2.05)
        node.files.write("manifests/static.yaml", STATIC)
        await asyncio.sleep(0.5)
        assert list(node.runtime.containers) == [f"static-{NAME}"]

    node.run(scenario, f"--pod-manifest-path={folder}", "--file-check-frequency=200ms")


def test_the_url_of_manifests_is_read_in_each_period(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    requests: list[tuple[float, str, str]] = []

    async def respond(_: object, request: httpx.Request) -> httpx.Response:
        requests.append((time.monotonic(), str(request.url), request.headers["x-team"]))
        return httpx.Response(200, json=STATIC)

    monkeypatch.setattr(ByEnvironment, "handle_async_request", respond)
    flags = (
        "--manifest-url=http://pods.test/",
        "--manifest-url-header=x-team:a",
        "--http-check-frequency=3s",
    )
    node.run_for(7, *flags)
    assert gaps(at for at, _, _ in requests) == [3, 3]
    assert {each[1:] for each in requests} == {("http://pods.test/", "a")}
    assert list(node.runtime.containers) == [f"static-{NAME}"]
