"""The kubelet's picture of the runtime: late lists, and containers that someone has removed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from componentbase.clock import RealClock
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.config import NodeFacts, sandbox_config
from kubelet.pods.observed import POD_UID
from kubelet.runtime.cache import RuntimeCache
from kubelet.runtime.interrupted import Interrupted
from tests.kubelet.builders import container, pod
from tests.kubelet.world import World

Play = Callable[..., None]


def test_a_slow_relist_does_not_undo_what_a_worker_has_read(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        runtime, listed, go_on = FakeRuntime(RealClock().now), asyncio.Event(), asyncio.Event()
        cache = RuntimeCache(
            runtime, RealClock(), lambda _: None, lambda *_: Path("/nowhere"), Interrupted(Path("/nowhere"))
        )

        async def slowly(_labels: object) -> list[pb.Container]:
            monkeypatch.undo()
            listed.set()
            await go_on.wait()
            return []

        monkeypatch.setattr(runtime, "list_containers", slowly)
        async with asyncio.TaskGroup() as group:
            group.create_task(cache.relist())
            await listed.wait()
            await runtime.run_sandbox(sandbox_config(pod(), NodeFacts("n", ()), 0))
            assert (await cache.refresh("uid-1")).sandbox
            go_on.set()
        assert cache.view("uid-1").sandbox

    asyncio.run(test())


def test_reading_one_pod_lists_no_other_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        runtime, listed = FakeRuntime(RealClock().now), []
        cache = RuntimeCache(
            runtime, RealClock(), lambda _: None, lambda *_: Path("/nowhere"), Interrupted(Path("/nowhere"))
        )
        runtime.add_images(["busybox"])
        for uid in map(str, range(100)):
            config = pb.PodSandboxConfig(metadata={"name": uid, "uid": uid}, labels={POD_UID: uid})
            app = pb.ContainerConfig(image={"image": "busybox"}, labels={POD_UID: uid})
            await runtime.create_container(await runtime.run_sandbox(config), app, config)

        async def recorded(method: Callable[..., Any], labels: object = None) -> Any:
            found = await method(labels)
            listed.extend(found)
            return found

        for name in ("list_sandboxes", "list_containers"):
            monkeypatch.setattr(runtime, name, partial(recorded, getattr(runtime, name)))
        view = await cache.refresh("7")
        assert view.sandbox and len(view.containers) == 1
        assert [each.labels[POD_UID] for each in listed] == ["7", "7"]

    asyncio.run(test())


async def remove_all(world: World) -> None:
    await world.kill()
    for sandbox in await world.runtime.list_sandboxes():
        await world.runtime.stop_sandbox(sandbox.id)
        await world.runtime.remove_sandbox(sandbox.id)
    await world.start()


def test_restarts_are_counted_on_after_the_runtime_has_lost_a_pod(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        await remove_all(world)
        await world.api.until(lambda: world.container("p")["restartCount"] and world.container("p")["ready"])
        assert world.container("p")["restartCount"] == 1
        assert world.container("p")["lastState"]["terminated"]["reason"] == "ContainerStatusUnknown"

    play(scenario)


def test_a_lost_container_that_may_run_only_once_has_failed(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="Never")
        await world.until_ready("p")
        await remove_all(world)
        await world.api.until(lambda: world.status("p")["phase"] == "Failed")
        assert not await world.runtime.list_containers()

    play(scenario)


def test_a_removed_init_container_stays_done(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", initContainers=[container("i")])
        await world.api.until(lambda: world.running("i"))
        world.runtime.exit_container(first := world.running("i"))
        await world.until_ready("p")
        before = world.status("p")["initContainerStatuses"]
        await world.kill()
        await world.runtime.remove_container(first)
        await world.change("p", activeDeadlineSeconds=1000)
        await world.start()
        await world.api.until(lambda: world.status("p").get("observedGeneration") == 2)
        assert world.status("p")["initContainerStatuses"] == before

    play(scenario)


def test_a_name_means_the_pod_that_the_api_has(play: Play, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        old = await world.pod("p")
        await world.until_ready("p")
        monkeypatch.setattr(world.runtime, "stop_container", lambda *_: asyncio.Event().wait())
        await world.api.write("/api/v1/namespaces/default/pods/p", old, "DELETED")
        new = await world.pod("p")
        await world.until_ready("p")
        assert world.kubelet is not None
        assert world.kubelet.workers.uids_with_name("default/p") == [
            each["metadata"]["uid"] for each in (new, old)
        ]

    play(scenario)
