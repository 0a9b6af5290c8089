"""Resource limits of a pod's cgroup, in the formats of both cgroup versions."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kubelet.linux import cgroups
from kubelet.linux.cgroups import Limits
from kubelet.pods.resources import Rules, configuration_mode, linux_resources
from tests.kubelet.builders import container, pod


def asking(name: str, cpu: str, memory: str, *, limited: bool = True) -> dict[str, object]:
    amounts = {"cpu": cpu, "memory": memory}
    return container(name, resources={"requests": amounts, "limits": amounts if limited else {}})


@pytest.mark.parametrize(
    ("containers", "stats"),
    [
        ([asking("a", "250m", "32Mi"), asking("b", "750m", "32Mi")], Limits(1024, 100_000, 64 << 20)),
        ([asking("a", "250m", "32Mi"), asking("b", "750m", "32Mi", limited=False)], Limits(1024, -1, -1)),
        ([container("a")], Limits(2, -1, -1)),
    ],
)
def test_the_limits_of_a_pod(containers: list[dict[str, object]], stats: Limits) -> None:
    assert cgroups.of_pod(pod(*containers)["spec"]) == stats


def test_a_pod_may_have_so_many_processes() -> None:
    stats = cgroups.of_pod(pod()["spec"], Rules(pids=64))
    assert [cgroups.files(stats, version)["pids.max"] for version in (1, 2)] == ["64", "64"]


def test_tiers_weigh_what_their_pods_request() -> None:
    pods = [pod(asking("a", "500m", "1Mi", limited=False)), pod(container("b"))]
    tiers = cgroups.of_tiers(pods, {"cpu": "2", "memory": "1Gi"})
    assert tiers[""] == Limits(2048, -1, 1 << 30)
    assert tiers["burstable"].shares == 512
    assert tiers["besteffort"].shares == 2


MI = 1 << 20
MEMORY_QOS = Rules(memory_throttling=0.5, protects_memory=True, allocatable_memory=1000 * MI)
GUARANTEED = {"requests": {"cpu": "1", "memory": "100Mi"}, "limits": {"cpu": "1", "memory": "100Mi"}}
BURSTABLE = {"requests": {"memory": "100Mi"}, "limits": {"memory": "300Mi"}}


@pytest.mark.parametrize(
    ("own", "of_pod", "of_container_cgroup", "of_pod_cgroup", "mode"),
    [
        (GUARANTEED, {}, {"min": 100, "high": "max"}, {"min": 100}, "container_level"),
        (BURSTABLE, {}, {"low": 100, "high": 200}, {"low": 100}, "container_level"),
        ({}, {}, {"low": 0, "high": 500}, {}, ""),
        ({}, BURSTABLE, {"low": 0, "high": "max"}, {"low": 100, "high": 200}, "pod_level"),
        (
            BURSTABLE,
            BURSTABLE,
            {"low": 100, "high": 200},
            {"low": 100, "high": 200},
            "pod_and_container_level",
        ),
    ],
)
def test_requested_memory_is_protected_and_the_rest_is_throttled(
    own: dict[str, Any],
    of_pod: dict[str, Any],
    of_container_cgroup: dict[str, int | str],
    of_pod_cgroup: dict[str, int],
    mode: str,
) -> None:
    """The sizes of the table are in MiB."""
    one = container("a", resources=own)
    subject = pod(one, **({"resources": of_pod} if of_pod else {}))
    assert dict(linux_resources(subject, one, MEMORY_QOS).unified) == {
        f"memory.{name}": size if isinstance(size, str) else str(size * MI)
        for name, size in of_container_cgroup.items()
    }
    plain = cgroups.of_pod(subject["spec"])
    added = {f"memory_{name}": size * MI for name, size in of_pod_cgroup.items()}
    assert cgroups.with_memory_qos(plain, subject, MEMORY_QOS) == replace(plain, **added)
    assert cgroups.with_memory_qos(plain, subject, Rules()) == plain
    assert not linux_resources(subject, one, Rules()).unified
    assert configuration_mode(subject["spec"]) == mode


def test_the_tiers_cover_the_protected_memory_of_their_pods() -> None:
    pods = [pod(container("a", resources=each)) for each in (GUARANTEED, BURSTABLE, BURSTABLE, {})]
    tiers = cgroups.of_tiers(pods, {"cpu": "2", "memory": "1Gi"}, MEMORY_QOS)
    protected = {name: (tier.memory_min // MI, tier.memory_low // MI) for name, tier in tiers.items()}
    assert protected == {"": (300, 200), "burstable": (0, 200), "besteffort": (0, 0)}


def test_the_same_limits_in_both_versions() -> None:
    stats = Limits(1024, 50_000, 1 << 20)
    assert cgroups.files(stats, 1)["cpu.cfs_quota_us"] == "50000"
    assert cgroups.files(stats, 2) == {
        "cpu.weight": "39",
        "cpu.max": "50000 100000",
        "memory.max": "1048576",
        "memory.min": "0",
        "memory.low": "0",
        "memory.high": "max",
        "pids.max": "max",
    }
    assert cgroups.files(Limits(), 2)["memory.max"] == "max"


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.usefixtures("cgroups_in_folders")
def test_groups_are_made_and_written(tmp_path: Path, version: int) -> None:
    hierarchy = tmp_path / "cpu" if version == 1 else tmp_path
    pod_group = hierarchy / "lab/kubepods/podx"
    pod_group.mkdir(parents=True)
    if version == 2:
        (tmp_path / "cgroup.controllers").write_text("cpu memory")
    name, value = ("cpu.shares", "1024") if version == 1 else ("cpu.weight", "39")
    (pod_group / name).write_text("2")
    cgroups.apply("/lab/kubepods/podx", Limits(1024), tmp_path)
    assert (pod_group / name).read_text() == value
