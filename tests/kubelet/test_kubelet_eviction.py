"""A node under pressure: the images and pods that are removed, their order, and the reported conditions."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kubelet import agent
from kubelet.config.thresholds import DEFAULT_HARD, DISK, MEMORY
from kubelet.cri.pb import api_pb2 as pb
from kubelet.node.eviction import (
    Crossed,
    Pressures,
    Usage,
    admits,
    crossed,
    disk_usage,
    eviction_message,
    rank,
    reclaims_images,
    storage_excess,
)
from kubelet.node.evictionmanager import pod_images
from kubelet.node.imagegc import ImageRecords, Policy, excess
from kubelet.node.machine import Free, Machine, free
from kubelet.node.status import NodeSpec, allocatable
from kubelet.pods import observed
from kubelet.pods.resources import whole
from kubelet.pods.sysctls import forbidden_sysctl
from kubelet.server.stats import exposition, living
from kubelet.simulated import hollow
from tests.kubeclient.loops import eventually
from tests.kubelet.builders import container, pod
from tests.kubelet.world import NODE, World

MACHINE = Machine(2, 1 << 30, 100 << 30, 1000, "", "", "", "", "amd64")
PLENTY = Free(1 << 29, 50 << 30, 500, 100, 30_000, 50 << 30, 100 << 30)


def named(name: str, request: str = "", priority: int = 0, source: str = "api") -> dict[str, Any]:
    requested = {"requests": {"memory": request}} if request else {}
    made = pod(container(resources=requested), priority=priority)
    made["metadata"] = {
        "name": name,
        "namespace": "ns",
        "uid": name,
        "annotations": {"kubernetes.io/config.source": source},
    }
    return made


@pytest.mark.parametrize(
    ("left", "signals"),
    [
        (PLENTY, []),
        (replace(PLENTY, memory=100 << 20), []),
        (replace(PLENTY, memory=99 << 20), ["memory.available"]),
        (replace(PLENTY, disk=9 << 30), ["nodefs.available"]),
        (replace(PLENTY, inodes=49), ["nodefs.inodesFree"]),
        (replace(PLENTY, image_disk=14 << 30), ["imagefs.available"]),
        (replace(PLENTY, image_disk=0, image_capacity=0), []),
        (replace(PLENTY, image_inodes=4, image_inode_capacity=100), ["imagefs.inodesFree"]),
    ],
)
def test_thresholds(left: Free, signals: list[str]) -> None:
    assert [found.signal for found in crossed(DEFAULT_HARD, MACHINE, left)] == signals
    assert crossed({"imagefs.available": "1Gi"}, MACHINE, replace(left, image_disk=0, image_capacity=0)) == []


def test_a_condition_outlives_its_cause_by_the_transition_period() -> None:
    pressures = Pressures(300)
    low = Crossed("memory.available", 100 << 20, 1)
    assert pressures.observe([low], 0.0) == {MEMORY}
    assert pressures.observe([], 299.0) == {MEMORY}
    assert pressures.observe([], 300.0) == frozenset()
    assert Pressures(0).observe([low], 1.0) == {MEMORY}


def test_who_exceeds_its_request_goes_first_then_by_priority_and_excess() -> None:
    pods = [named("within", "100Mi"), named("small"), named("large"), named("important", priority=10)]
    pods += [
        named("static", source="file"),
        named("system", priority=2_000_001_000),
    ]
    usage = {
        name: Usage(size << 20)
        for name, size in {"within": 90, "small": 5, "large": 50, "important": 70, "static": 500}.items()
    }
    order = [found["metadata"]["name"] for found in rank(pods, usage, "memory")]
    assert order == ["large", "small", "important", "within"]


def test_the_message_names_who_used_too_much() -> None:
    text = eviction_message(
        Crossed("memory.available", 100 << 20, 50 << 20), named("p"), Usage(1 << 20, {"c": 1 << 20})
    )
    assert text == (
        "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. "
        "Container c was using 1Mi, request is 0, has larger consumption of memory. "
    )


@pytest.mark.parametrize(
    ("threshold", "text"),
    [
        (Crossed("pid.available", 2000, 7), "pids. Threshold quantity: 2k, available: 7. "),
        (Crossed("nodefs.inodesFree", 500, 49), "inodes. Threshold quantity: 500, available: 49. "),
        (
            Crossed("nodefs.available", 3 << 30, 100_000),
            "ephemeral-storage. Threshold quantity: 3Gi, available: 100000. Container c was using 1Mi, "
            "request is 0, has larger consumption of ephemeral-storage. ",
        ),
    ],
)
def test_amounts_are_formatted_in_their_own_units(threshold: Crossed, text: str) -> None:
    message = eviction_message(threshold, named("p"), Usage(1 << 20, {"c": 1 << 20}))
    assert message == f"The node was low on resource: {text}"


@pytest.mark.parametrize(
    ("signal", "dedicated", "helps"),
    [
        ("nodefs.available", False, True),
        ("nodefs.available", True, False),
        ("imagefs.available", True, True),
        ("imagefs.inodesFree", False, True),
        ("memory.available", False, False),
    ],
)
def test_images_go_only_where_that_frees_space(signal: str, dedicated: bool, helps: bool) -> None:
    assert reclaims_images(Crossed(signal, 2, 1), dedicated) is helps


@pytest.mark.parametrize(
    ("asking", "conditions", "admitted"),
    [
        (named("best-effort"), {MEMORY}, False),
        (named("burstable", "1Mi"), {MEMORY}, True),
        (named("burstable", "1Mi"), {DISK}, False),
        (named("system", priority=2_000_000_000), {DISK}, True),
        (named("best-effort"), set(), True),
        (pod(tolerations=[{"key": "other"}, {"operator": "Exists"}]), {MEMORY}, True),
        (pod() | {"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}}, {DISK}, True),
    ],
)
def test_admission_under_pressure(asking: dict[str, Any], conditions: set[str], admitted: bool) -> None:
    assert admits(asking, frozenset(conditions)) is admitted


@pytest.mark.parametrize(
    ("resource", "used", "first"),
    [("memory", 100, "low"), ("memory", 101, "high"), ("ephemeral-storage", 1, "high"), ("pids", 101, "low")],
)
def test_one_byte_above_the_request_outweighs_priority(resource: str, used: int, first: str) -> None:
    high, usage = named("high", "100", priority=1), Usage(used, {"c": used})
    assert rank([high, named("low")], {"high": usage}, resource)[0]["metadata"]["name"] == first
    assert ("Container c" in eviction_message(Crossed("memory.available", 2, 1), high, usage)) == (used > 100)


def limited(name: str, limit: str, **fields: Any) -> dict[str, Any]:
    return container(name, resources={"limits": {"ephemeral-storage": limit}}, **fields)


def with_volume(limit: str | None) -> dict[str, Any]:
    return pod(volumes=[{"name": "v", "emptyDir": {"sizeLimit": limit}}])


WITH_SIDECAR = pod(limited("c", "10"), init=(limited("side", "90", restartPolicy="Always"),))
TOTAL = "Pod ephemeral local storage usage exceeds the total limit of containers {}. "


@pytest.mark.parametrize(
    ("made", "volume", "containers", "message"),
    [
        (with_volume("1"), 1, {}, ""),
        (with_volume("1"), 2, {}, 'Usage of EmptyDir volume "v" exceeds the limit "1". '),
        (with_volume("0"), 2, {}, ""),
        (with_volume(None), 2, {}, ""),
        (pod(limited("c", "10")), 0, {"c": 10}, ""),
        (pod(limited("c", "10")), 1, {"c": 10}, TOTAL.format(10)),
        (pod(limited("c", "10"), container("free")), 0, {"free": 11}, TOTAL.format(10)),
        (pod(limited("c", "0"), limited("d", "10")), 0, {"c": 1}, ""),
        (WITH_SIDECAR, 0, {"c": 11}, 'Container c exceeded its local ephemeral storage limit "10". '),
        (WITH_SIDECAR, 0, {"c": 10, "side": 90}, ""),
        (WITH_SIDECAR, 0, {"side": 91}, 'Container side exceeded its local ephemeral storage limit "90". '),
        (WITH_SIDECAR, 0, {"c": 101}, TOTAL.format(100)),
        (WITH_SIDECAR, 1, {"c": 10, "side": 90}, TOTAL.format(100)),
        (pod(limited("c", "10"), init=(limited("unpack", "50"),)), 50, {}, ""),
    ],
)
def test_local_storage_limits(
    made: dict[str, Any], volume: int, containers: dict[str, int], message: str
) -> None:
    exceeded = storage_excess(made, {"v": volume}, containers)
    assert (exceeded.message if exceeded else "") == message


def image(name: str, size: int = 10, **fields: Any) -> pb.Image:
    fields.setdefault("repo_digests", [f"{name}@sha256:1"])
    return pb.Image(id=name, repo_tags=[f"{name}:1"], size=size, **fields)


def test_unused_images_go_the_longest_unused_first_and_no_more_than_needed() -> None:
    records = ImageRecords()
    images = [image("a"), image("b"), image("used"), image("pinned", pinned=True), image("reg/pause")]
    records.observe(images, {"b:1", "used"}, 0.0)
    records.observe(images, {"used"}, 200.0)
    assert records.removable(11, Policy(), 200.0) == ["a", "b"]
    assert records.removable(10, Policy(), 200.0) == ["a"]
    assert records.removable(0, Policy(), 200.0) == []
    records.observe([*images, image("young")], {"used"}, 250.0)
    assert records.removable(1000, Policy(), 250.0) == ["a", "b"]
    records.observe([image("young"), pb.Image(id="untagged")], set(), 260.0)
    assert records.removable(1000, Policy(minimum_age=10), 260.0) == ["young"]
    assert records.removable(1000, Policy(minimum_age=0), 260.0) == ["young", "untagged"]


def test_an_image_that_nobody_used_for_too_long_goes_though_there_is_capacity() -> None:
    records, policy = ImageRecords(), Policy(maximum_age=100.0)
    for moment in (50.0, 60.0):
        records.observe([image("idle"), image("used")], {"used"}, moment)
        assert records.removable(0, policy, moment) == []
    records.observe([image("idle"), image("used")], {"used"}, 150.0)
    assert records.removable(0, policy, 150.0) == ["idle"]


def test_the_maximum_age_spares_images_that_cannot_be_pulled_again() -> None:
    records, policy = ImageRecords(), Policy(maximum_age=100.0)
    images = [
        image("pulled"),
        image("loaded", pinned=True),
        image("imported", repo_digests=[]),
        pb.Image(id="nameless"),
    ]
    for moment in (0.0, 500.0):
        records.observe(images, set(), moment)
    assert records.removable(0, policy, 500.0) == ["pulled", "nameless"]


def test_a_pod_keeps_the_images_of_containers_that_do_not_exist_yet() -> None:
    digest = f"sha256:{'1' * 64}"
    spec = {
        "initContainers": [{"image": "first"}],
        "containers": [{"image": f"example.org/web:1@{digest}"}, {"image": "hardway/toolbox"}],
        "volumes": [{"image": {"reference": "data:2"}}, {"emptyDir": {}}],
    }
    assert pod_images([{"spec": spec}]) == {
        "docker.io/library/first:latest",
        f"example.org/web@{digest}",
        "docker.io/hardway/toolbox:latest",
        "hardway.internal/toolbox:latest",
        "docker.io/library/data:2",
    }


def test_what_is_there_when_the_kubelet_starts_is_old_enough() -> None:
    records = ImageRecords()
    records.observe([image("old")], set(), 5.0)
    records.observe([image("old"), image("young")], set(), 6.0)
    assert records.removable(1000, Policy(), 6.0) == ["old"]


def test_how_much_to_remove() -> None:
    assert excess(1000, 0, Policy(high=100, low=80)) == 0, "100 % is never"
    assert excess(1000, 151, Policy()) == 0
    assert excess(1000, 150, Policy()) == 50
    assert excess(1000, 0, Policy(high=99, low=80)) == 200
    assert excess(1000, 100, Policy()) == 100


def test_sysctls() -> None:
    def asks(name: str, **spec: Any) -> dict[str, Any]:
        return {"securityContext": {"sysctls": [{"name": name, "value": "1"}]}, **spec}

    assert forbidden_sysctl(asks("net.ipv4.tcp_syncookies"), ()) == ""
    assert forbidden_sysctl(asks("kernel.msgmax"), ()) == '"kernel.msgmax" not allowlisted'
    assert forbidden_sysctl(asks("kernel.msgmax"), ("kernel.msg*",)) == ""
    assert forbidden_sysctl(asks("net.ipv4.tcp_syncookies", hostNetwork=True), ()) != ""
    assert forbidden_sysctl(asks("net.ipv4.tcp_notsent_lowat"), ()) == ""
    assert forbidden_sysctl(asks("user.max_pid_namespaces", hostUsers=False), ("user.*",)) == ""
    assert "with host User enabled" in forbidden_sysctl(asks("user.max_pid_namespaces"), ("user.*",))


def test_resource_metrics() -> None:
    usage = {
        "cpu": {"time": "1970-01-01T00:00:02Z", "usageCoreNanoSeconds": 1_500_000_000},
        "memory": {"time": "1970-01-01T00:00:02Z", "workingSetBytes": 42},
    }
    reference = {"name": "p", "namespace": "ns", "uid": "u"}
    found = {"node": usage, "pods": [{"podRef": reference, "containers": [{"name": "c", **usage}], **usage}]}
    lines = exposition(found, {("u", "c"): 7.0}).splitlines()
    assert 'container_cpu_usage_seconds_total{container="c",namespace="ns",pod="p"} 1.5 2000' in lines
    assert 'pod_memory_working_set_bytes{namespace="ns",pod="p"} 42 2000' in lines
    assert 'container_start_time_seconds{container="c",namespace="ns",pod="p"} 7.0' in lines
    assert "node_memory_working_set_bytes 42 2000" in lines
    assert "resource_scrape_error 0" in lines


def test_of_containers_by_one_name_the_latest_has_stats_and_one_that_exited_has_none() -> None:
    """Prometheus refuses samples without a time, and duplicate series."""

    def stats(name: str, timestamp: int, uid: str = "u") -> pb.ContainerStats:
        made = pb.ContainerStats()
        made.attributes.labels.update({observed.POD_UID: uid, observed.CONTAINER_NAME: name})
        made.cpu.timestamp = timestamp
        return made

    found = [
        stats("c", 7),
        stats("c", 9),
        stats("c", 0),
        stats("ended", 0),
        stats("c", 5, "v"),
        stats("x", 3, ""),
    ]
    assert sorted((uid, each.cpu.timestamp) for uid, each in living(found)) == [("u", 9), ("v", 5)]


def test_a_node_short_of_memory_evicts_and_reports_it(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent, "EVICTION_PERIOD", 0.02)

    async def scenario(world: World) -> None:
        request = {"requests": {"memory": "100Mi"}}
        await world.pod("modest", containers=[{"name": "m", "image": "busybox:1.36", "resources": request}])
        await world.pod("greedy", containers=[{"name": "g", "image": "busybox:1.36"}])
        for name in ("modest", "greedy"):
            await world.until_ready(name)
        assert world.kubelet is not None
        world.runtime.memory["g"] = 50 << 20
        eviction_manager = world.kubelet.eviction_manager

        def measure(root: Path, images: Path | None) -> Free:
            return replace(free(root), memory=(50 << 20) if len(world.living()) > 1 else (1 << 29))

        eviction_manager._measure = measure
        await world.api.until(lambda: world.status("greedy").get("reason") == "Evicted")
        assert "Container g was using 50Mi" in world.status("greedy")["message"]
        path = "/api/v1/namespaces/default/pods/greedy"
        assert world.condition(path, "DisruptionTarget") == "True"
        await world.api.until(lambda: len(world.living()) == 1)
        await world.kubelet.node.report()
        assert world.condition(NODE, "MemoryPressure") == "True"
        await world.api.until(lambda: world.api.events("NodeHasInsufficientMemory"))
        await world.api.until(lambda: world.api.events("EvictionThresholdMet"))
        await world.pod("late")
        await world.api.until(lambda: world.status("late").get("phase") == "Failed")
        assert world.status("modest")["phase"] == "Running"

    play(scenario)


def test_a_volume_beyond_its_limit_evicts_its_pod(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent, "EVICTION_PERIOD", 0.02)

    async def scenario(world: World) -> None:
        volume = {"name": "v", "emptyDir": {"sizeLimit": "64Ki"}}
        made = await world.pod("p", volumes=[volume])
        await world.until_ready("p")
        path = world.root / "pods" / made["metadata"]["uid"] / "volumes/kubernetes.io~empty-dir/v"
        (path / "big").write_bytes(b"x" * (256 << 10))
        await world.api.until(lambda: world.status("p").get("reason") == "Evicted")
        assert not world.condition("/api/v1/namespaces/default/pods/p", "DisruptionTarget")
        await eventually(lambda: not path.exists())
        await eventually(lambda: not world.runtime._containers and not world.runtime._sandboxes)
        assert world.status("p")["phase"] == "Failed"
        assert 'EmptyDir volume "v" exceeds the limit "64Ki"' in world.status("p")["message"]

    play(scenario)


def test_unused_images_go_before_pods_and_pods_only_if_that_was_not_enough(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent, "EVICTION_PERIOD", 0.02)

    async def scenario(world: World) -> None:
        await world.pod("first")
        await world.until_ready("first")
        assert world.kubelet is not None
        eviction_manager = world.kubelet.eviction_manager

        def with_junk(root: Path, images: Path | None) -> Free:
            junk = "docker.io/library/junk:1" in world.runtime.images
            return replace(free(root), image_disk=1 if junk else 1 << 40, image_capacity=1 << 40)

        world.runtime.add_images(["junk:1"])
        eviction_manager._images.observed_once = False  # as if the junk had been there at the start
        eviction_manager._measure = with_junk
        await world.api.until(lambda: "docker.io/library/junk:1" not in world.runtime.images)
        await world.kubelet.node.report()
        assert world.condition(NODE, "DiskPressure") == "True"
        assert world.status("first")["phase"] == "Running"
        eviction_manager._measure = lambda root, images: replace(
            free(root), image_disk=1, image_capacity=1 << 40
        )
        await world.api.until(lambda: world.status("first").get("reason") == "Evicted")
        message = world.status("first")["message"]
        assert message.startswith("The node was low on resource: ephemeral-storage. Threshold quantity: ")

    play(scenario)


@pytest.mark.parametrize(
    ("signal", "dedicated", "split", "total"),
    [
        ("nodefs.available", True, False, 6),
        ("imagefs.available", True, False, 1),
        ("nodefs.available", False, False, 7),
        ("nodefs.available", True, True, 7),
        ("imagefs.available", True, True, 0),
    ],
)
def test_usage_is_of_the_file_system_that_is_short(
    signal: str, dedicated: bool, split: bool, total: int
) -> None:
    left = Free(0, 0, 0, 0, 0, dedicated=dedicated, split=split)
    found = disk_usage(Crossed(signal, 2, 1), left, {"c": 1}, {"c": 2, "d": 0}, {"v": 4})
    assert found == Usage(total, {"c": 3, "d": 0})


@pytest.mark.parametrize(
    ("thresholds", "memory", "disk"),
    [({}, 0, 0), ({"memory.available": "1Gi", "nodefs.available": "25%"}, 1 << 30, 25 << 30)],
)
def test_allocatable_leaves_the_configured_thresholds_free(
    thresholds: dict[str, str], memory: int, disk: int
) -> None:
    found = allocatable(NodeSpec("n", (), 0, 110, "", thresholds=thresholds), hollow.MACHINE)
    assert whole(found["memory"]) == hollow.MACHINE.memory - memory
    assert whole(found["ephemeral-storage"]) == hollow.MACHINE.disk - disk
