"""The Pods API of a whole kubelet, called by an ordinary gRPC client."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import grpc
import pytest

from apimachinery.protobuf import decode
from componentbase import metrics
from kubelet.pb import pods_pb2 as pb
from kubelet.server.podsapi import SOCKET, PodsApi, compute_changes
from tests.kubelet.world import World
from tests.support.polling import poll_async

pytestmark = pytest.mark.medium


def decoded(pod: bytes) -> dict[str, Any]:
    return decode.message(pod, "io.k8s.api.core.v1.Pod")


def with_client(root: Path, scenario: Callable[[World, grpc.aio.Channel], Awaitable[None]]) -> None:
    async def whole(world: World) -> None:
        await world.pod("old")
        await world.until_ready("old")
        assert world.kubelet is not None
        await poll_async(world.kubelet.all_pods_are_known)
        async with asyncio.TaskGroup() as group:
            serving = group.create_task(PodsApi(world.kubelet).serve())
            await poll_async((root / SOCKET).is_socket)
            async with grpc.aio.insecure_channel(f"unix:{root / SOCKET}") as channel:
                await channel.channel_ready()
                await scenario(world, channel)
            serving.cancel()

    asyncio.run(World(root).play(whole))


def test_only_what_differs_is_sent() -> None:
    a, b, c = ({"metadata": {"name": name, "namespace": "n", "uid": name}} for name in "abc")
    changed = {**b, "status": {"phase": "Running"}}
    sent: Any = {"gone": {**c, "spec": {}}, "a": a, "b": b}
    present: Any = {"a": a, "b": changed, "c": c}
    assert compute_changes(sent, present) == [
        (pb.DELETED, {"metadata": {"name": "c", "namespace": "n", "uid": "gone"}}),
        (pb.MODIFIED, changed),
        (pb.ADDED, c),
    ]


@pytest.mark.usefixtures("play")
def test_list_and_get(short_path: Path) -> None:
    async def scenario(world: World, channel: grpc.aio.Channel) -> None:
        list_pods, get = (channel.unary_unary(f"/v1alpha1.Pods/{name}") for name in ("ListPods", "GetPod"))
        (pod,) = map(decoded, pb.ListPodsResponse.FromString(await list_pods(b"")).pods)
        assert (pod["metadata"]["name"], pod["status"]["phase"]) == ("old", "Running")
        request = pb.GetPodRequest(podUID=pod["metadata"]["uid"]).SerializeToString()
        assert decoded(pb.GetPodResponse.FromString(await get(request)).pod)["spec"] == pod["spec"]
        with pytest.raises(grpc.aio.AioRpcError, match="pod with UID x not found"):
            await get(pb.GetPodRequest(podUID="x").SerializeToString())
        assert b'requests_get_total{server_api_version="v1alpha1",status_code="NotFound"}' in metrics.render()
        assert world.kubelet is not None
        world.kubelet.all_pods_are_known = lambda: False  # type: ignore[method-assign]
        with pytest.raises(grpc.aio.AioRpcError, match="Kubelet is initializing"):
            await list_pods(b"")

    with_client(short_path, scenario)


@pytest.mark.usefixtures("play")
def test_a_watch_follows_a_pod_from_its_arrival_to_its_deletion(short_path: Path) -> None:
    async def scenario(world: World, channel: grpc.aio.Channel) -> None:
        watch = channel.unary_stream("/v1alpha1.Pods/WatchPods")(b"")

        async def read() -> tuple[int, str, str]:
            event = pb.WatchPodsEvent.FromString(await watch.read())
            pod = decoded(event.pod)
            return event.type, pod.get("metadata", {}).get("name", ""), pod.get("status", {}).get("phase", "")

        async def read_until(*wanted: object) -> None:
            while (event := await read()) != wanted:
                assert event[0] == pb.MODIFIED

        assert await read() == (pb.ADDED, "old", "Running")
        assert await read() == (pb.INITIAL_SYNC_COMPLETE, "", "")
        await world.pod("new")
        await read_until(pb.ADDED, "new", "Pending")
        await read_until(pb.MODIFIED, "new", "Running")
        await world.api.delete_pod("new", grace=0)
        await read_until(pb.DELETED, "new", "")

    with_client(short_path, scenario)
