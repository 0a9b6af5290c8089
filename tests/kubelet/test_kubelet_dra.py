"""Whole kubelets with a DRA driver, over its real sockets."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from componentbase import grpcio
from componentbase.clock import RealClock
from componentbase.csi.pb.registration_pb2 import PluginInfo
from componentbase.tasks import Background
from kubelet import agent
from kubelet.base import pluginmanager
from kubelet.cri.client import cdi_in
from kubelet.devices.plugin import DeviceError
from kubelet.dra import cdi, checkpoint, drivers, health, manager
from kubelet.pb.drahealth_pb2 import DeviceHealth
from kubelet.server.podresources import resources_of
from kubelet.sync import work
from tests.kubelet.builders import container
from tests.kubelet.dradriver import KIND, NAME, Driver
from tests.kubelet.world import NODE, World
from tests.support.sockets import short_folder

pytestmark = pytest.mark.medium

CLAIM = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims/shared"


@pytest.fixture(autouse=True)
def hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in (
        (agent, "RELIST"),
        (agent, "HOUSEKEEPING"),
        (work, "FIRST_HOLD"),
        (pluginmanager, "SCAN"),
        (manager, "CLEAN_UP_PERIOD"),
    ):
        monkeypatch.setattr(module, name, 0.03)


def play(scenario: Callable[[World, Driver], Awaitable[None]], *, runtime_has_cdi: bool = True) -> None:
    with short_folder() as root:
        world = World(root)
        world.runtime.able = replace(world.runtime.able, cdi=runtime_has_cdi)
        driver = Driver(world.root, world.root / "cdi")
        with mock.patch.object(cdi, "DIRECTORIES", [driver.cdi]):
            asyncio.run(world.play(lambda _: scenario(world, driver)))


async def add_claim(world: World, uid: str) -> None:
    """It is reserved for the pods `p` and `q`."""
    status = {
        "allocation": {"devices": {"results": [{"driver": NAME}]}},
        "reservedFor": [{"uid": "p"}, {"uid": "q"}],
    }
    await world.api.write(CLAIM, {"metadata": {"name": "shared", "uid": uid}, "status": status})


async def add_pod(
    world: World, name: str, restart_policy: str = "Always", claim_uid: str = "u", **used: str
) -> dict[str, Any]:
    """Its container has its name."""
    await add_claim(world, claim_uid)
    spec = {
        "nodeName": "worker-0",
        "restartPolicy": restart_policy,
        "containers": [container(name, resources={"claims": [{"name": "gpu", **used}]})],
        "resourceClaims": [{"name": "gpu", "resourceClaimName": "shared"}],
    }
    return await world.api.add_pod({"metadata": {"name": name, "uid": name}, "spec": spec})


async def devices_of(world: World, name: str) -> list[str]:
    await world.api.until(lambda: world.running(name))
    config = world.runtime.config_of(world.running(name))
    return [device.name.removeprefix(f"{KIND}=u-") for device in config.CDI_devices]


async def delete(world: World, name: str) -> None:
    await world.api.delete_pod(name)
    await world.api.until(lambda: world.api.pod(name) is None)


async def until_refused(world: World, text: str) -> None:
    await world.api.until(lambda: text in str(world.api.events("FailedPrepareDynamicResources")))
    assert not world.living()


def test_a_shared_claim_is_prepared_for_the_first_pod_and_unprepared_after_the_last() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        async with driver.serving():
            await add_pod(world, "p")
            second = await add_pod(world, "q", request="b")
            assert (await devices_of(world, "p"), await devices_of(world, "q")) == (["a", "b"], ["b"])
            (shown,) = (
                resources_of(second, world.kubelet.devices, world.kubelet.claims)
                .containers[0]
                .dynamic_resources
            )
            assert (shown.claim_name, shown.claim_resources[0].device_name) == ("shared", "b")
            await delete(world, "p")
            assert driver.calls == ["prepare shared"]
            await delete(world, "q")
            assert driver.calls == ["prepare shared", "unprepare shared"]

    play(scenario)


def test_a_generated_claim_provides_extended_resources() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        await world.api.until(lambda: NODE in world.api.objects)
        node = world.api.objects[NODE]
        node["status"]["capacity"][KIND] = "0"  # as a removed device plugin leaves it
        await world.api.write(NODE, node)
        await world.kubelet.node.refresh()
        await add_claim(world, "u")
        amounts = {"requests": {KIND: "1"}, "limits": {KIND: "1"}}
        spec = {"nodeName": "worker-0", "containers": [container("p", resources=amounts), container("other")]}
        mapping = {"containerName": "p", "resourceName": KIND, "requestName": "b"}
        status = {
            "extendedResourceClaimStatus": {"resourceClaimName": "shared", "requestMappings": [mapping]}
        }
        world.kubelet.devices.registry.expect_plugins([KIND])
        async with driver.serving():
            pod = {
                "metadata": {"name": "p", "namespace": "default", "uid": "p"},
                "spec": spec,
                "status": status,
            }
            await world.api.write("/api/v1/namespaces/default/pods/p", pod)
            assert (await devices_of(world, "p"), await devices_of(world, "other")) == (["b"], [])
            await delete(world, "p")
            assert driver.calls == ["prepare shared", "unprepare shared"]

    play(scenario)


@pytest.mark.parametrize("service", drivers.HEALTH_SERVICES)
def test_the_status_follows_the_health_that_the_driver_reports(
    service: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drivers, "HEALTH_RETRY", 0.01)

    async def until_shown(world: World, **entry: str) -> None:
        expected = [{"name": "claim:gpu/a", "resources": [{"resourceID": f"{KIND}=u-a", **entry}]}]
        await world.api.until(
            lambda: world.status("p")["containerStatuses"][0].get("allocatedResourcesStatus") == expected
        )

    async def scenario(world: World, driver: Driver) -> None:
        driver.health_service = service
        async with driver.serving():
            await add_pod(world, "p", request="a")
            await world.until_ready("p")
            await until_shown(world, health="Unknown")
            driver.health_reports.put_nowait({"health": "UNHEALTHY", "message": "too hot"})
            await until_shown(world, health="Unhealthy", message="too hot")
            driver.health_reports.put_nowait(None)
            await until_shown(world, health="Unknown")
            driver.health_reports.put_nowait({"health": "HEALTHY"})
            await until_shown(world, health="Healthy")
            monkeypatch.setattr(health, "DEFAULT_TIMEOUT", 0.0)
            driver.health_reports.put_nowait({"health": "HEALTHY"})
            await until_shown(world, health="Unknown")

    play(scenario)


@pytest.mark.parametrize(("given", "seconds"), [(0, 30), (-1, 30), (5, 5)])
def test_a_health_report_expires_and_fits_into_the_api(given: int, seconds: int) -> None:
    reports = health.Reports()
    report = DeviceHealth(health="UNHEALTHY", health_check_timeout_seconds=given, message="é" * 600)
    assert [reports.update([report], 100.0) for _ in range(2)] == [True, False]
    assert reports.get("", "") == ("Unhealthy", "é" * 510 + "...")
    assert [reports.expire(100.0 + seconds + late) for late in (-1, 0, 1)] == [False, True, False]


def test_a_pod_waits_for_its_reservation_and_its_driver() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        await add_pod(world, "stranger")
        await until_refused(world, "is not allowed to use ResourceClaim shared")
        await add_pod(world, "q")
        await until_refused(world, f"DRA driver {NAME} is not registered")
        await delete(world, "q")
        driver.error = "too hot"
        async with driver.serving():
            await add_pod(world, "p")
            await until_refused(world, "failed for ResourceClaim shared: too hot")
            driver.error = ""
            assert await devices_of(world, "p") == ["a", "b"]

    play(scenario)


def test_a_claim_waits_for_the_old_one_of_its_name(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(world: World, driver: Driver) -> None:
        async with driver.serving():
            first = await add_pod(world, "p", claim_uid="old")
            await world.until_ready("p")
            driver.error = "busy"
            await world.api.write("/api/v1/namespaces/default/pods/p", first, "DELETED")
            await world.api.until(lambda: world.api.events("FailedKillPod"))
            await add_pod(world, "q")
            await until_refused(world, "same name shared and different UID old still exists")
            assert driver.calls.count("prepare shared") == 1
            driver.error = ""
            assert await devices_of(world, "q") == ["a", "b"]

    play(scenario)
    assert "Unexpected error" not in caplog.text


def test_a_driver_gets_the_claims_of_a_pod_together() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        status = {"allocation": {"devices": {"results": [{"driver": NAME}]}}, "reservedFor": [{"uid": "p"}]}
        for name in "xy":
            await world.api.write(
                CLAIM.replace("shared", name), {"metadata": {"name": name}, "status": status}
            )
        claims = [{"name": entry, "resourceClaimName": name} for entry, name in ("ax", "by", "cx")]
        spec = {"nodeName": "worker-0", "containers": [container()], "resourceClaims": claims}
        async with driver.serving():
            await world.api.add_pod({"metadata": {"name": "p", "uid": "p"}, "spec": spec})
            await world.until_ready("p")
            await delete(world, "p")
        assert driver.batch_sizes == [2, 2]

    with mock.patch.object(grpcio, "connect", wraps=grpcio.connect) as connect:
        play(scenario)
    assert connect.call_count == 1


def test_a_call_fails_if_its_driver_is_deregistered() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        async def hang(*_: object) -> None:
            await client.close()
            await asyncio.Event().wait()

        driver.NodePrepareResources = hang
        client = drivers.Driver(NAME, str(driver.socket), driver.service)
        async with driver.serving():
            with pytest.raises(DeviceError, match="was unregistered"):
                await client.prepare([])

    play(scenario)


def test_the_phase_is_final_only_when_the_devices_are_unprepared() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        async with driver.serving():
            await add_pod(world, "p", "Never")
            await world.until_ready("p")
            driver.error = "busy"
            world.runtime.exit_container(world.running("p"), 0)
            await driver.unprepared.wait()
            await world.api.until(lambda: "terminated" in world.status("p")["containerStatuses"][0]["state"])
            assert world.status("p")["phase"] == "Running"
            await world.kill()
            driver.error = ""
            await world.start()
            await world.api.until(lambda: world.status("p")["phase"] == "Succeeded")
            assert driver.calls.count("prepare shared") == 1

    play(scenario)


def test_a_restarted_kubelet_knows_the_devices_and_what_to_unprepare() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        async with driver.serving():
            await add_pod(world, "p")
            await world.until_ready("p")
        await world.restart()
        world.runtime.exit_container(world.running("p"), 1)
        assert await devices_of(world, "p") == ["a", "b"]
        await world.kill()
        for path in (CLAIM, "/api/v1/namespaces/default/pods/p"):
            await world.api.write(path, world.api.objects[path], "DELETED")
        async with driver.serving():
            await world.start()
            await driver.unprepared.wait()
            assert not world.living()
        assert driver.calls == ["prepare shared", "unprepare shared"]

    play(scenario)


def test_a_damaged_checkpoint_is_named_and_left_alone() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        file = world.root / checkpoint.FILE
        file.write_bytes(b'{"version": 2}')  # the kubelet's task has not begun yet
        async with driver.serving():
            await add_pod(world, "p")
            await until_refused(world, f"{file} cannot be read")
        assert file.read_bytes() == b'{"version": 2}'

    play(scenario)


def test_the_kubelet_resolves_cdi_devices_if_the_runtime_cannot() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        (driver.cdi / "foreign.yaml").write_text("[")
        driver.further_edits = {
            "mounts": [{"hostPath": "/usr", "containerPath": "/lib", "options": ["ro", "bind"]}]
        }
        async with driver.serving():
            await add_pod(world, "p", request="a")
            assert await devices_of(world, "p") == []
            config = world.runtime.config_of(world.running("p"))
            assert [(entry.key, entry.value) for entry in config.envs] == [("CLAIM", "shared")]
            assert [(entry.container_path, entry.host_path) for entry in config.devices] == [
                ("/dev/gpu-a", "/dev/zero")
            ]
            assert (config.mounts[-1].container_path, config.mounts[-1].readonly) == ("/lib", True)
            await delete(world, "p")
            driver.further_edits = {"hooks": [{"hookName": "createContainer"}]}
            await add_pod(world, "q")
            await world.api.until(lambda: "hooks: only a runtime with CDI" in str(world.status("q")))

    play(scenario, runtime_has_cdi=False)


@pytest.mark.parametrize(
    ("settings", "has_cdi"),
    [('{"containerd": {}}', False), ('{"containerd": {}, "enableCDI": true}', True), ("", True)],
)
def test_only_containerd_needs_a_setting_for_cdi(settings: str, has_cdi: bool) -> None:
    assert cdi_in(settings) is has_cdi


def test_an_unknown_service_is_refused_by_name() -> None:
    async def scenario(world: World, driver: Driver) -> None:
        driver.service = "v1alpha3.Node"
        async with driver.serving():
            assert "supports v1alpha3.Node" in await driver.verdicts.get()

    play(scenario)


def test_slices_are_deleted_only_for_drivers_that_stay_away(monkeypatch: pytest.MonkeyPatch) -> None:
    client = mock.AsyncMock()
    known = drivers.Drivers("n", client, RealClock(), Background("test"))

    async def deleted() -> list[str]:
        client.reset_mock()
        await known.delete_orphaned_slices()
        return [call.kwargs["field_selector"] for call in client.delete_collection.call_args_list]

    async def scenario(world: World, driver: Driver) -> None:
        assert await deleted() == ["spec.nodeName=n"]
        killed = Driver(world.root / "killed", driver.cdi)
        servers = {"gone.1": driver, "killed.1": killed, "new.1": driver, "new.2": driver, "new.3": killed}
        async with driver.serving():
            async with killed.serving():
                for file, server in servers.items():
                    about = PluginInfo(name=Path(file).stem, endpoint=str(server.socket))
                    about.supported_versions.append("v1beta1.DRAPlugin")
                    await known.register(about, Path(file))
                await known.deregister(Path("gone.1"))
                await known.deregister(Path("new.1"))
                assert await deleted() == []
                lost = [known.get("killed"), known.get("new")]
            for connection in lost:
                while await connection.is_listening():  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
            assert await deleted() == []
            assert known.get("new").endpoint == str(driver.socket)
            monkeypatch.setattr(drivers, "GRACE", 0.0)
            assert await deleted() == [f"spec.nodeName=n,spec.driver={name}" for name in ("gone", "killed")]
            assert await deleted() == []
        for file in ("killed.1", "new.2", "new.3"):
            await known.deregister(Path(file))

    play(scenario)
