"""The shares of daemons and pods: what the configuration asks for, and which cgroup files that changes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kubelet.config.file import GROUP_VERSION, ConfigurationError, KubeletConfig, parse
from kubelet.linux import cgroups, slices
from kubelet.node import reserved
from kubelet.node.machine import Machine
from kubelet.pods import resources

SHARE = {"cpu": "500m", "memory": "1Mi", "pid": 100}
MACHINE = Machine(4, 8 << 30, 0, 0, "", "", "", "", "amd64")
FILES_OF_VERSION_2 = {"cpu.weight": "20", "memory.max": "1048576", "memory.min": "1048576", "pids.max": "100"}


def configured(**fields: Any) -> KubeletConfig:
    return parse({"kind": "KubeletConfiguration", "apiVersion": GROUP_VERSION, **fields})


def enforcing(what: str, cgroup: str = "/daemons", share: dict[str, Any] = SHARE) -> KubeletConfig:
    return configured(enforceNodeAllocatable=["pods", what], kubeReservedCgroup=cgroup, kubeReserved=share)


def make_cgroup(mount: Path, version: int, name: str) -> None:
    if version == 2:
        (mount / "cgroup.controllers").touch()
    for hierarchy in ("",) if version == 2 else ("cpu", "memory", "pids"):
        (mount / hierarchy / name).mkdir(parents=True)


def written(mount: Path) -> dict[str, str]:
    return {file.name: text for file in mount.rglob("*") if file.is_file() and (text := file.read_text())}


@pytest.mark.parametrize(
    ("config", "version", "files"),
    [
        (enforcing("kube-reserved"), 2, FILES_OF_VERSION_2),
        (
            enforcing("kube-reserved"),
            1,
            {"cpu.shares": "512", "memory.limit_in_bytes": "1048576", "pids.max": "100"},
        ),
        (enforcing("kube-reserved", share={"pid": "7", "ephemeral-storage": "1Gi"}), 2, {"pids.max": "7"}),
        (enforcing("kube-reserved-compressible"), 1, {"cpu.shares": "512"}),
        (configured(kubeReservedCgroup="/daemons", kubeReserved=SHARE), 2, {}),
    ],
)
@pytest.mark.usefixtures("cgroups_in_folders")
def test_only_the_enforced_resources_are_limited(
    tmp_path: Path, config: KubeletConfig, version: int, files: dict[str, str]
) -> None:
    make_cgroup(tmp_path, version, "daemons")
    asyncio.run(reserved.limit_daemons(config, tmp_path))
    assert written(tmp_path) == files


@pytest.mark.usefixtures("cgroups_in_folders")
def test_a_missing_cgroup_is_named_and_not_made(tmp_path: Path) -> None:
    make_cgroup(tmp_path, 2, "other")
    with pytest.raises(OSError, match="daemons does not exist"):
        asyncio.run(reserved.limit_daemons(enforcing("kube-reserved"), tmp_path))
    assert not (tmp_path / "daemons").exists()


@pytest.mark.usefixtures("cgroups_in_folders")
def test_systemd_sets_the_limits_of_a_slice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[str] = []

    async def call(*words: str) -> None:
        calls.append(" ".join(words))

    monkeypatch.setattr(slices, "call_systemd", call)
    monkeypatch.setattr(reserved, "SYSTEMD_RUNS", tmp_path)
    make_cgroup(tmp_path, 2, "kube.slice")
    asyncio.run(reserved.limit_daemons(enforcing("kube-reserved", "/kube.slice"), tmp_path))
    properties = "4 CPUWeight t 20 MemoryMax t 1048576 MemoryMin t 1048576 TasksMax t 100"
    assert (calls, written(tmp_path)) == ([f"SetUnitProperties sba(sv) kube.slice true {properties}"], {})


@pytest.mark.usefixtures("cgroups_in_folders")
def test_without_systemd_the_limits_of_a_slice_go_into_its_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slices, "call_systemd", AsyncMock(side_effect=OSError("no systemd")))
    monkeypatch.setattr(reserved, "SYSTEMD_RUNS", tmp_path / "absent")
    make_cgroup(tmp_path, 2, "kube.slice")
    asyncio.run(reserved.limit_daemons(enforcing("kube-reserved", "/kube.slice"), tmp_path))
    assert written(tmp_path) == FILES_OF_VERSION_2


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, cgroups.Limits(3072, memory=8 << 30)),
        ({"systemReserved": {"memory": "512Mi"}}, cgroups.Limits(3072, memory=7680 << 20)),
        ({"enforceNodeAllocatable": []}, cgroups.Limits(4096, memory=8 << 30)),
        (
            {"kubeReserved": {"pid": 100}, "systemReserved": {"pid": "1k"}},
            cgroups.Limits(3072, memory=8 << 30, pids=900),
        ),
    ],
)
def test_pods_get_what_is_not_reserved(
    fields: dict[str, Any], expected: cgroups.Limits, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reserved, "max_pids", lambda: 2000)
    share = reserved.of_all_pods(configured(**fields), MACHINE, {"cpu": "3", "memory": "7Gi"})
    assert cgroups.of_tiers([], share)[""] == expected


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"enforceNodeAllocatable": ["system-reserved"]}, "system-reserved needs systemReservedCgroup"),
        ({"enforceNodeAllocatable": ["pods-compressible"]}, "'pods-compressible' is not supported"),
        ({"enforceNodeAllocatable": "pods"}, "expected list"),
        (
            {"enforceNodeAllocatable": ["kube-reserved", "kube-reserved-compressible"]},
            "kube-reserved is given twice",
        ),
        ({"kubeReserved": {"memory": "1GB"}}, "kubeReserved: memory: "),
    ],
)
def test_what_cannot_be_enforced_is_named(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        configured(**fields)


@pytest.mark.parametrize(
    ("sizes", "priority", "swap"),
    [
        ({"requests": {"memory": "1Gi"}}, 0, 256 << 20),
        ({"requests": {"memory": "1Gi"}, "limits": {"memory": "2Gi"}}, 0, 256 << 20),
        ({"requests": {"memory": "1Gi"}, "limits": {"memory": "1Gi"}}, 0, 0),
        ({"requests": {"cpu": "1"}}, 0, 0),
        ({"requests": {"memory": "1Gi"}}, resources.SYSTEM_PRIORITY, 0),
    ],
)
def test_limited_swap_is_shared_by_requests(sizes: dict[str, Any], priority: int, swap: int) -> None:
    container = {"name": "c", "resources": sizes}
    pod = {"metadata": {}, "spec": {"containers": [container], "priority": priority}}
    rules = resources.Rules(memory_capacity=8 << 30, swap=2, swap_capacity=2 << 30)
    assert resources.linux_resources(pod, container, rules).unified["memory.swap.max"] == str(swap)
