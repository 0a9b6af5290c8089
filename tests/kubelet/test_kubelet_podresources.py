"""The PodResources API, called by an ordinary gRPC client."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
import pytest

from componentbase import virtualtime
from componentbase.tasks import Background
from componentbase.virtualtime import VirtualClock
from kubelet.devices.manager import DeviceManager
from kubelet.dra.manager import ClaimManager
from kubelet.pb import podresources_pb2 as pb
from kubelet.server import podresources
from kubelet.server.podresources import BURST, SOCKET, PodResources, resources_of

NO_DEVICES = DeviceManager(Path("/nowhere"), VirtualClock(), Background("unused"), lambda _: False)
NO_CLAIMS = ClaimManager(Path("/nowhere"), mock.Mock(), mock.Mock())
SIDECAR = {"name": "proxy", "restartPolicy": "Always"}


def pod(name: str, containers: list[str], init: list[dict[str, Any]] | None = None) -> dict[str, Any]:
    spec = {"containers": [{"name": each} for each in containers], "initContainers": init}
    return {"metadata": {"name": name, "uid": name, "namespace": "default"}, "spec": spec}


@pytest.mark.parametrize(
    ("requested", "names"),
    [
        (pod("p", ["a", "b"]), ["a", "b"]),
        (pod("p", ["a"], [{"name": "setup"}]), ["a"]),
        (pod("p", ["a"], [SIDECAR, {"name": "setup"}]), ["proxy", "a"]),
    ],
)
def test_containers_and_sidecars_are_listed(requested: dict[str, Any], names: list[str]) -> None:
    found = resources_of(requested, NO_DEVICES, NO_CLAIMS)
    assert (found.name, found.namespace) == ("p", "default")
    assert [container.name for container in found.containers] == names


async def ask(channel: grpc.aio.Channel, method: str, request: Any = None) -> bytes:
    call = channel.unary_unary(f"/v1.PodResourcesLister/{method}")
    return bytes(await call(request.SerializeToString() if request is not None else b""))


def test_clients_call_over_the_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)  # the socket's whole path can be too long for the client
    running, ended = pod("running", ["a"]), pod("ended", ["b"])
    api = PodResources(lambda: [running], lambda: [running, ended], NO_DEVICES, NO_CLAIMS, VirtualClock())
    (tmp_path / SOCKET).parent.mkdir()
    (tmp_path / SOCKET).touch()  # left by a kubelet that was killed

    async def talk(channel: grpc.aio.Channel) -> None:
        listed = pb.ListPodResourcesResponse.FromString(await ask(channel, "List"))
        assert list(listed.pod_resources) == [resources_of(running, NO_DEVICES, NO_CLAIMS)]
        assert await ask(channel, "GetAllocatableResources") == b""
        wanted = pb.GetPodResourcesRequest(pod_name="ended", pod_namespace="default")
        found = pb.GetPodResourcesResponse.FromString(await ask(channel, "Get", wanted))
        assert found.pod_resources == resources_of(ended, NO_DEVICES, NO_CLAIMS)
        with pytest.raises(grpc.aio.AioRpcError, match="pod x in namespace y not found"):
            await ask(channel, "Get", pb.GetPodResourcesRequest(pod_name="x", pod_namespace="y"))
        with pytest.raises(grpc.aio.AioRpcError, match="rejected by rate limit"):
            for _ in range(BURST):
                await ask(channel, "List")

    async def test() -> None:
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            serving = group.create_task(podresources.serve(api, tmp_path))
            while not (tmp_path / SOCKET).is_socket():  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            async with grpc.aio.insecure_channel(f"unix:{SOCKET}") as channel:
                await channel.channel_ready()
                await talk(channel)
            serving.cancel()

    virtualtime.run(test())
