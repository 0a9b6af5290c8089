"""The kubelet and its Node: registration, adoption, and what others do to it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from componentbase import features, virtualtime
from kubelet.config.settings import Settings
from kubelet.node import address
from kubelet.node.status import ATTACHED, adoption_patch
from tests.kubelet.world import World

NODE = "/api/v1/nodes/worker-0"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/worker-0"
ZONE = "topology.kubernetes.io/zone"


def once_registered(folder: Path, scenario: Callable[[World], Awaitable[None]]) -> None:
    async def wait_and_play(world: World) -> None:
        await world.api.until(lambda: LEASE in world.api.objects)
        await asyncio.sleep(0.1)
        await scenario(world)

    world = World(folder)
    world.config = replace(world.config, node_status_update=1.0, node_lease_seconds=4)
    virtualtime.run(world.play(wait_and_play))


def test_a_deleted_node_stays_away_until_its_kubelet_restarts(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        del world.api.objects[NODE], world.api.objects[LEASE]
        await asyncio.sleep(5)
        assert not {NODE, LEASE} & world.api.objects.keys()
        await world.kill()
        await world.start()
        await world.api.until(lambda: {NODE, LEASE} <= world.api.objects.keys())

    once_registered(tmp_path, scenario)


def test_only_the_labels_of_the_platform_are_restored(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        metadata = world.api.objects[NODE]["metadata"]
        platform = {key: metadata["labels"][key] for key in ("kubernetes.io/os", "kubernetes.io/arch")}
        metadata["labels"] = {"kubernetes.io/arch": "other"}
        await world.api.until(lambda: world.api.objects[NODE]["metadata"]["labels"] == platform)

    once_registered(tmp_path, scenario)


def test_an_address_is_reported_once_the_machine_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    own: set[str] = set()
    monkeypatch.setattr(address, "_is_own", own.__contains__)
    monkeypatch.setattr("tests.kubelet.world.Settings", partial(Settings, verifies_node_ips=True))

    async def scenario(world: World) -> None:
        assert "addresses" not in world.api.objects[NODE]["status"]
        assert "Failed to set some node status fields" in caplog.messages
        own.add("10.240.0.20")
        await world.api.until(lambda: "addresses" in world.api.objects[NODE]["status"])

    once_registered(tmp_path, scenario)


@pytest.mark.parametrize(
    ("existing", "wanted", "labels"),
    [
        ({}, {"labels": {"disk": "ssd"}}, None),
        ({"labels": {ZONE: "a"}}, {}, None),
        ({"labels": {ZONE: "a"}}, {"labels": {ZONE: "b", "disk": "ssd"}}, {ZONE: "b"}),
        ({"labels": {ZONE: "a"}}, {"labels": {ZONE: ""}}, {ZONE: None}),
        ({"annotations": {ATTACHED: "true"}}, {}, {}),
    ],
)
def test_an_existing_node_gets_only_the_well_known_labels(existing: Any, wanted: Any, labels: Any) -> None:
    patch = adoption_patch({"metadata": existing}, {"metadata": wanted})
    assert (patch and patch["metadata"]["labels"]) == labels


def test_an_adopted_node_loses_what_is_no_longer_true(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        await world.kill()
        status = world.api.objects[NODE]["status"]
        status["addresses"].append({"type": "ExternalIP", "address": "192.0.2.1"})
        for part in ("capacity", "allocatable"):
            status[part] |= {"hugepages-1Gi": "1Gi", "example.com/dongle": "1"}
        await world.start()
        await asyncio.sleep(2)
        status = world.api.objects[NODE]["status"]
        assert [each["type"] for each in status["addresses"]] == ["InternalIP", "Hostname"]
        for part in ("capacity", "allocatable"):
            assert "hugepages-1Gi" not in status[part] and "example.com/dongle" in status[part]

    once_registered(tmp_path, scenario)


@pytest.mark.parametrize(("version", "is_reported"), [("1.37", True), ("1.36", False)])
def test_the_node_says_whether_it_runs_in_a_user_namespace(
    play: Callable[..., None], version: str, is_reported: bool
) -> None:
    is_inside = "4294967295" not in Path("/proc/self/uid_map").read_text()

    async def scenario(world: World) -> None:
        await world.api.until(lambda: world.condition(NODE, "Ready") == "True")
        about = world.api.objects[NODE]["status"]["nodeInfo"]
        assert about.get("runningInUserNamespace") is (is_inside if is_reported else None)

    with features.configured([], [version]):
        play(scenario)
