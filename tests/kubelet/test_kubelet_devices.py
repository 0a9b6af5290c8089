"""Whole kubelets with a device plugin, over its real sockets."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from grpc.aio import AioRpcError

from kubelet import agent
from kubelet.base import pluginmanager
from kubelet.devices import checkpoint, manager, registry
from kubelet.server.podresources import resources_of
from kubelet.sync import work
from tests.kubelet.builders import container
from tests.kubelet.deviceplugin import RESOURCE, Plugin, WaitingPlugin
from tests.kubelet.world import NODE, World
from tests.support.sockets import short_folder

pytestmark = pytest.mark.medium


@pytest.fixture(autouse=True)
def hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent, "RELIST", 0.02)
    monkeypatch.setattr(manager, "BETWEEN_REPORTS", 0.0)
    monkeypatch.setattr(pluginmanager, "SCAN", 0.02)
    monkeypatch.setattr(work, "FIRST_HOLD", 0.01)


def play(scenario: Callable[[World], Awaitable[None]]) -> None:
    with short_folder() as root:
        world = World(root)
        world.serves_device_plugins = True
        asyncio.run(world.play(scenario))


def using(name: str, count: int, **fields: Any) -> dict[str, Any]:
    amounts = {RESOURCE: str(count)}
    return container(name, resources={"requests": amounts, "limits": amounts}, **fields)


async def until_node_has(world: World, capacity: int, allocatable: int) -> None:
    def counts() -> list[str]:
        status = world.api.objects.get(NODE, {}).get("status", {})
        return [status.get(part, {}).get(RESOURCE) for part in ("capacity", "allocatable")]

    await world.api.until(lambda: counts() == [str(capacity), str(allocatable)])


def devices_of(world: World, name: str) -> str:
    return world.runtime.config_of(world.running(name)).annotations["gpus"]


async def run_pod(world: World, name: str, count: int) -> str:
    """The devices that a new pod gets, or the message of its rejection."""
    await world.pod(name, containers=[using(name, count)])
    await world.api.until(lambda: world.status(name).get("phase") in ("Running", "Failed"))
    return world.status(name).get("message") or devices_of(world, name)


def test_a_container_gets_what_the_plugin_names() -> None:
    async def scenario(world: World) -> None:
        async with Plugin(world.root, "ab").registered():
            await until_node_has(world, 2, 2)
            pod = await world.pod("p", containers=[using("c", 1, env=[{"name": "MODE", "value": "own"}])])
            await world.until_ready("p")
        config = world.runtime.config_of(world.running("c"))
        assert [(entry.key, entry.value) for entry in config.envs] == [("MODE", "own"), ("GPUS", "a")]
        assert [device.container_path for device in config.devices] == ["/dev/gpu-a"]
        assert (config.mounts[-1].container_path, config.mounts[-1].readonly) == ("/driver", True)
        shown = resources_of(pod, world.kubelet.devices, world.kubelet.claims)
        assert shown.containers[0].devices[0].device_ids == ["a"]

    play(scenario)


def test_the_pods_status_follows_the_health_of_its_devices() -> None:
    async def scenario(world: World) -> None:
        def shown() -> list[Any]:
            (resource,) = world.status("p")["containerStatuses"][0]["allocatedResourcesStatus"]
            return [
                resource["name"],
                *(f"{each['resourceID']} {each['health']}" for each in resource["resources"]),
            ]

        async with Plugin(world.root, "abc").registered() as plugin:
            await until_node_has(world, 3, 3)
            await run_pod(world, "p", 2)
            assert shown() == [RESOURCE, "a Healthy", "b Healthy"]
            plugin.health["b"] = "Unhealthy"
            plugin.changed.set()
            await world.api.until(lambda: shown() == [RESOURCE, "a Healthy", "b Unhealthy"])

    play(scenario)


def test_a_device_has_one_pod_at_a_time() -> None:
    async def scenario(world: World) -> None:
        async with Plugin(world.root, "abc", get_preferred_allocation_available=True).registered():
            await until_node_has(world, 3, 3)
            assert await asyncio.gather(*(run_pod(world, name, 1) for name in "pqr")) == ["c", "a", "b"]
            assert "Requested: 1, Available: 0" in await run_pod(world, "late", 1)
            assert world.status("late")["reason"] == "UnexpectedAdmissionError"
            await world.api.delete_pod("q")
            await world.api.until(lambda: world.api.pod("q") is None)
            assert await run_pod(world, "next", 1) == "a"

    play(scenario)


def test_devices_of_init_containers_are_reused_but_not_those_of_sidecars() -> None:
    async def scenario(world: World) -> None:
        async with Plugin(world.root, "abc").registered() as plugin:
            await until_node_has(world, 3, 3)
            init = [using("init", 2, command=["exit", "0"]), using("side", 1, restartPolicy="Always")]
            await world.pod("p", initContainers=init, containers=[using("main", 2)])
            await world.until_ready("p")
        assert plugin.calls == ["allocate ab", "allocate a", "allocate bc"]

    play(scenario)


def test_the_node_follows_the_health_of_devices_and_their_plugin(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        async with Plugin(world.root, "ab").registered() as plugin:
            plugin.health["a"] = "Unhealthy"
            plugin.changed.set()
            await until_node_has(world, 2, 1)
            plugin.error = "too hot"
            assert "too hot" in await run_pod(world, "refused", 1)
            plugin.error = ""
            assert await run_pod(world, "p", 1) == "b"
            async with Plugin(world.root, "abc").registered():
                await until_node_has(world, 3, 3)
            await until_node_has(world, 2, 1)  # the older plugin has taken over again
        await until_node_has(world, 2, 0)
        monkeypatch.setattr(registry, "GRACE", 0.0)
        await world.kubelet.node.report()
        await until_node_has(world, 0, 0)
        assert world.running("p")

    play(scenario)


@pytest.mark.parametrize("pre_start", [False, True])
def test_a_pod_keeps_its_device_over_a_restart_of_the_kubelet(pre_start: bool) -> None:
    async def scenario(world: World) -> None:
        plugin = Plugin(world.root, "ab", pre_start_required=pre_start)
        async with plugin.registered():
            await until_node_has(world, 2, 2)
            assert await run_pod(world, "p", 1) == "a"
            await world.restart()
            await until_node_has(world, 0, 0)
            assert "no healthy devices present" in await run_pod(world, "early", 1)
            assert not plugin.socket.exists()
        world.runtime.exit_container(world.running("p"), 1)
        await world.api.until(
            lambda: "not registered" in str(world.status("p")) if pre_start else world.running("p")
        )
        async with plugin.registered():
            await until_node_has(world, 2, 2)
            await world.api.until(lambda: world.running("p"))
            assert (devices_of(world, "p"), await run_pod(world, "q", 1)) == ("a", "b")
        assert (plugin.calls.count("allocate a"), plugin.calls.count("prestart a")) == (1, 2 * pre_start)

    play(scenario)


@pytest.mark.parametrize("content", [b"", b"[]", b'{"version": 2}'])
def test_a_damaged_checkpoint_is_named_and_left_alone(content: bytes) -> None:
    async def scenario(world: World) -> None:
        file = world.root / checkpoint.FILE
        file.write_bytes(content)  # the kubelet's task has not begun yet
        assert f"{file} cannot be read" in await run_pod(world, "p", 1)
        await world.pod("plain")
        await world.until_ready("plain")
        assert file.read_bytes() == content

    play(scenario)


@pytest.mark.parametrize(
    "fields", [{"version": "v1alpha"}, {"resource_name": "gpu"}, {"endpoint": "../other"}]
)
def test_a_bad_registration_is_refused_by_name(fields: dict[str, str]) -> None:
    async def scenario(world: World) -> None:
        with pytest.raises(AioRpcError, match=next(iter(fields.values()))):
            async with Plugin(world.root, "a").registered(**fields):
                pass

    play(scenario)


def test_a_plugin_is_found_in_the_registry_and_leaves_with_its_socket() -> None:
    async def scenario(world: World) -> None:
        async with WaitingPlugin(world.root, "ab").serving() as plugin:
            assert await plugin.verdicts.get() == ""
            await until_node_has(world, 2, 2)
            assert await run_pod(world, "p", 1) == "a"
            plugin.health["c"] = "Healthy"  # only the next kubelet learns of it, so its report is distinct
            await world.restart()
            assert await plugin.verdicts.get() == ""
            await until_node_has(world, 3, 3)
            plugin.socket.unlink()
            await until_node_has(world, 3, 0)

    play(scenario)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"type": "Other"}, "plugins of type 'Other' are not supported"),
        ({"name": "cpu"}, 'the ResourceName "cpu" is invalid'),
        ({"supported_versions": ["v1alpha"]}, "supports v1alpha, but v1beta1 is needed"),
    ],
)
def test_a_plugin_in_the_registry_is_told_why_it_is_refused(fields: dict[str, Any], message: str) -> None:
    async def scenario(world: World) -> None:
        async with WaitingPlugin(world.root, "a", **fields).serving() as plugin:
            assert message in await plugin.verdicts.get()

    play(scenario)
