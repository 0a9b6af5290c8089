"""What a kubelet remembers ends with its subject: after a new uid under an old name, or a restore of etcd."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import errors
from componentbase import virtualtime
from componentbase.clock import RealClock
from kubeclient.rest import ConnectionFailed
from kubelet.objects.source import Objects
from kubelet.pods.environment import ConfigError
from kubelet.sync import statuses
from kubelet.volumes.csi import registration
from tests.kubelet.claims import VOLUME, bind_claim
from tests.kubelet.staticpods import MANIFEST, PATH, ready, write
from tests.kubelet.world import NODE, World

POD = "/api/v1/namespaces/default/pods/p"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/worker-0"
CSI_NODE = "/apis/storage.k8s.io/v1/csinodes/worker-0"


def test_a_new_claim_does_not_get_the_volume_of_the_old_one(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        for uid in ("old", "new"):
            directory = await bind_claim(world, uid)
            await world.pod("p", volumes=[VOLUME])
            await world.until_ready("p")
            assert world.runtime.config_of(world.running("c")).mounts[0].host_path == str(directory)
            await world.api.delete_pod("p")
            await world.api.until(lambda: world.api.pod("p") is None)

    play(scenario)


def test_a_deleted_secret_does_not_return_when_the_api_is_down() -> None:
    async def scenario() -> None:
        client = AsyncMock()
        client.get.side_effect = [
            {"data": {}},
            errors.not_found("", "secrets", "s"),
            ConnectionFailed("down"),
        ]
        objects = Objects(client, RealClock(), ttl=0.0)
        assert await objects.secret("default", "s")
        assert await objects.secret("default", "s") is None
        with pytest.raises(ConfigError, match="down"):
            await objects.secret("default", "s")

    virtualtime.run(scenario())


@pytest.mark.parametrize("by_force", [False, True])
def test_a_pod_runs_again_if_a_restore_undoes_its_deletion(play: Callable[..., None], by_force: bool) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        saved, first = world.api.objects[POD], world.running("c")
        stop_container = world.runtime.stop_container

        async def restore_and_stop(*arguments: Any) -> None:
            restored = await world.api.write(POD, saved)
            while restored not in world.kubelet.pod_informer.store.list():  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            await stop_container(*arguments)

        world.runtime.stop_container = restore_and_stop
        await (world.api.write(POD, saved, "DELETED") if by_force else world.api.delete_pod("p"))
        await world.api.until(lambda: world.container("p").get("restartCount") == 1)
        await world.until_ready("p")
        assert world.running("c") not in ("", first)

    play(scenario)


def test_a_status_that_never_comes_back_is_written_again() -> None:
    async def scenario() -> list[int]:
        client = AsyncMock(**{"patch.return_value": {"metadata": {"resourceVersion": "9"}}})
        manager = statuses.StatusManager(client, RealClock())
        pod = {"metadata": {"name": "p", "namespace": "default", "uid": "u", "resourceVersion": "5"}}
        counts = []
        async with asyncio.TaskGroup() as group:
            running = group.create_task(manager.run())
            for seconds in (0, 1, statuses.LONGEST_ECHO):
                await asyncio.sleep(seconds)
                manager.set_status(pod, {"phase": "Running"})
                await manager.wait_until_written("u")
                counts.append(client.patch.call_count)
            running.cancel()
        return counts

    assert virtualtime.run(scenario()) == [1, 1, 2]


def test_a_mirror_pod_is_ready_again_after_its_node_was_lost(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        write(world, MANIFEST)
        await world.api.until(lambda: ready(world))
        mirror = world.api.objects[PATH]
        status = {**mirror["status"], "conditions": [{"type": "Ready", "status": "False"}]}
        await world.api.write(PATH, {**mirror, "status": status})
        await world.api.until(lambda: ready(world))

    play(scenario)


def test_a_replaced_node_gets_its_status_and_its_dependents(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registration, "PERIOD", 0.02)

    async def scenario(world: World) -> None:
        objects = world.api.objects

        def owners() -> set[str]:
            return {objects[path]["metadata"]["ownerReferences"][0]["uid"] for path in (LEASE, CSI_NODE)}

        await world.api.until(lambda: world.condition(NODE, "Ready") == "True" and CSI_NODE in objects)
        await world.kubelet.node.report()
        old = objects[NODE]
        status = {**old["status"], "allocatable": {"cpu": "999"}}
        await world.api.write(NODE, {**old, "metadata": {**old["metadata"], "uid": "new"}, "status": status})
        await world.kubelet.node.report()
        assert objects[NODE]["status"]["allocatable"] == old["status"]["allocatable"]
        await world.kubelet.node._renew()
        await world.api.until(lambda: owners() == {"new"})

    play(scenario)


def test_a_status_patch_has_the_phase_only_if_that_changes() -> None:
    """A patch that a partition delays must not make a failed pod run again. The watch lags in this test."""
    client = AsyncMock()
    client.patch.return_value = {"metadata": {"resourceVersion": "9"}}
    metadata = {"name": "p", "namespace": "default", "uid": "u", "resourceVersion": "5"}
    pod = {"metadata": metadata, "status": {"phase": "Running"}}

    async def scenario() -> None:
        manager = statuses.StatusManager(client, RealClock())
        async with asyncio.TaskGroup() as group:
            running = group.create_task(manager.run())
            for number, phase in enumerate(["Running", "Pending", "Running", "Running", "Failed"]):
                manager.set_status(pod, {"phase": phase, "message": f"step {number}"})
                await manager.wait_until_written("u")
            running.cancel()

    virtualtime.run(scenario())
    sent = [call.args[2]["status"].get("phase") for call in client.patch.call_args_list]
    assert sent == [None, "Pending", "Running", None, "Failed"]
