"""The events of a pod and a node have the reasons and texts of Kubernetes."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Callable
from typing import Any

import pytest

from kubelet.cri.fake import FakeRuntime
from kubelet.sync.prober import Outcome, act
from tests.kubelet.world import NODE, World

TOOK = r"[\d.]+m?s"
PULLED = (
    rf'Successfully pulled image "pullable:1" in {TOOK} \({TOOK} including waiting\)\. '
    r"Image size: \d+ bytes\."
)


async def told(world: World, reason: str) -> str:
    """The message of the only event with this reason."""
    await world.api.until(lambda: world.api.events(reason))
    (event,) = world.api.events(reason)
    return str(event["message"])


def test_a_pod_that_starts_and_is_made_anew(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", containers=[{"name": "c", "image": "pullable:1", "command": ["sleep", "1000"]}])
        await world.until_ready("p")
        assert await told(world, "Pulling") == 'Pulling image "pullable:1"'
        assert re.fullmatch(PULLED, await told(world, "Pulled"))
        assert await told(world, "Created") == "Container created"
        assert await told(world, "Started") == "Container started"
        assert not world.api.events("SandboxChanged")
        await world.kill()
        world.runtime.power_off()
        await world.start()
        text = "Pod sandbox changed, it will be killed and re-created."
        assert await told(world, "SandboxChanged") == text
        present = 'Container image "pullable:1" already present on machine and can be accessed by the pod'
        await world.api.until(lambda: any(each["message"] == present for each in world.api.events("Pulled")))

    play(scenario)


def test_a_dead_sandbox_is_stopped_before_the_next_one_runs(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        await world.kill()
        world.runtime.power_off()
        world.runtime.calls.clear()
        await world.start()
        await world.api.until(lambda: world.status("p")["containerStatuses"][0]["restartCount"] == 1)
        calls = [call[0] for call in world.runtime.calls if call[0] in ("stop_sandbox", "run_sandbox")]
        assert calls == ["stop_sandbox", "run_sandbox"]

    play(scenario)


def test_a_dead_sandbox_without_a_successor_is_stopped_once(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="Never")
        await world.until_ready("p")
        await world.kill()
        world.runtime.power_off()
        world.runtime.calls.clear()
        await world.start()
        await world.api.until(lambda: world.status("p")["phase"] == "Failed")
        calls = [call[0] for call in world.runtime.calls if call[0] in ("stop_sandbox", "run_sandbox")]
        assert calls == ["stop_sandbox"]

    play(scenario)


def test_a_pod_that_does_not_fit(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        big = {"name": "c", "image": "busybox:1.36", "resources": {"requests": {"cpu": "4k"}}}
        await world.pod("big", containers=[big])
        text = await told(world, "OutOfcpu")
        assert world.kubelet is not None
        stats = f"cpu, requested: 4000000, used: 0, capacity: {world.kubelet.machine.cpus * 1000}"
        assert text == f"Node didn't have enough resource: {stats}"
        await world.api.until(lambda: world.status("big").get("message") == f"Pod was rejected: {text}")

    play(scenario)


def test_a_node_that_was_rebooted_and_cordoned(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.api.until(lambda: world.condition(NODE, "Ready") == "True")
        await world.kill()
        node = world.api.objects[NODE]
        node["status"]["nodeInfo"]["bootID"] = "another"
        node["spec"] = {**node.get("spec", {}), "unschedulable": True}
        await world.start()
        assert (await told(world, "Rebooted")).startswith("Node worker-0 has been rebooted, boot id: ")
        text = "Node worker-0 status is now: NodeNotSchedulable"
        assert await told(world, "NodeNotSchedulable") == text

    play(scenario)


@pytest.mark.parametrize(
    ("action", "outcome"),
    [
        ({"tcpSocket": {"port": 1}}, Outcome(False, "dial tcp 127.0.0.1:1: connect: connection refused")),
        (
            {"httpGet": {"port": 1, "path": "/x"}},
            Outcome(False, 'Get "http://127.0.0.1:1/x": dial tcp 127.0.0.1:1: connect: connection refused'),
        ),
        ({"httpGet": {"port": "web"}}, Outcome(None, 'port "web" not found')),
    ],
)
def test_probes_that_reach_nothing(action: dict[str, Any], outcome: Outcome) -> None:
    assert asyncio.run(act(FakeRuntime(lambda: 0.0), {"name": "c"}, "", "127.0.0.1", action, 20.0)) == outcome


def test_a_server_that_never_responds_and_one_that_hangs_up() -> None:
    async def probe(silent: bool) -> Outcome:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if silent:
                await reader.read()  # until the probe gives up
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()
            ended.set()

        ended = asyncio.Event()
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            action = {"httpGet": {"port": port}}
            runtime, seconds = FakeRuntime(lambda: 0.0), 0.05 if silent else 20.0
            outcome = await act(runtime, {"name": "c"}, "", "127.0.0.1", action, seconds)
            await ended.wait()
        return Outcome(outcome.ok, outcome.detail.replace(str(port), "80"))

    late = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
    assert asyncio.run(probe(True)) == Outcome(False, f'Get "http://127.0.0.1:80/": {late}')
    hung_up = asyncio.run(probe(False))
    assert hung_up.ok is False and hung_up.detail.startswith('Get "http://127.0.0.1:80/": ')


@pytest.mark.parametrize(
    ("image", "outcome", "warns"),
    [("busybox:1.36", "Started", False), ("pullable:1", "Started", False), ("absent:1", "BackOff", True)],
)
def test_a_missing_pull_secret_is_named_only_if_the_pull_fails(
    play: Callable[..., None], image: str, outcome: str, warns: bool
) -> None:
    async def scenario(world: World) -> None:
        secrets = [{}, {"name": ""}, {"name": "gone"}]
        await world.pod("p", containers=[{"name": "c", "image": image}], imagePullSecrets=secrets)
        await told(world, outcome)
        assert ("(gone)" in str(world.api.events("FailedToRetrieveImagePullSecret"))) == warns

    play(scenario)


@pytest.mark.parametrize("field", ["apiVersion", "uid"])
def test_an_event_refers_to_the_registered_node(play: Callable[..., None], field: str) -> None:
    async def scenario(world: World) -> None:
        await told(world, "NodeReady")
        expected = {"apiVersion": "v1", "uid": world.api.objects[NODE]["metadata"]["uid"]}
        assert world.api.events("NodeReady")[0]["involvedObject"].get(field) == expected[field]

    play(scenario)
