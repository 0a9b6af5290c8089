"""cgroups: the mounts to use, for version 1, version 2 and both together."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.hosts import sysfs
from deploy.system.cgroups import Hierarchies, find, kill, parse_mounts, processes, remove, update_weights
from kubelet.linux import cgroups as kubelet_cgroups
from tests.support.needs import require

V1 = """\
tmpfs /sys/fs/cgroup tmpfs rw,relatime,mode=755 0 0
cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,relatime,cpu,cpuacct 0 0
cgroup /sys/fs/cgroup/memory cgroup rw,relatime,memory 0 0
cgroup /sys/fs/cgroup/systemd cgroup rw,relatime,xattr,name=systemd 0 0
"""
UNIFIED = "cgroup2 /sys/fs/cgroup/unified cgroup2 rw,relatime 0 0\n"
V2 = "cgroup2 /sys/fs/cgroup cgroup2 rw,nosuid,nodev,noexec,relatime 0 0\n"
NET_CLS = "net_cls /sys/fs/cgroup/net_cls cgroup rw,relatime,net_cls 0 0\n"
TOP = Path("/sys/fs/cgroup")
CONTROLLERS = (Path("/sys/fs/cgroup/cpu,cpuacct"), Path("/sys/fs/cgroup/memory"))
NAMED, HYBRID = Path("/sys/fs/cgroup/systemd"), Path("/sys/fs/cgroup/unified")


@pytest.mark.parametrize(
    ("mounts", "found"),
    [
        (V1, Hierarchies(1, CONTROLLERS, (NAMED,))),
        (V1 + UNIFIED, Hierarchies(1, CONTROLLERS, (NAMED, HYBRID))),
        (V2, Hierarchies(2, (TOP,))),
        (V2 + NET_CLS, Hierarchies(2, (TOP,))),
        (NET_CLS.replace("/sys/fs/cgroup", "/opt/vpn") + V2, Hierarchies(2, (TOP,))),
        ("none /run/cilium/cgroupv2 cgroup2 rw 0 0\n" + V2, Hierarchies(2, (TOP,))),
        ("tmpfs /sys/fs/cgroup tmpfs rw 0 0\n" + V2, Hierarchies(2, (TOP,))),
        (V2 + "/dev/sdb /media/a\rb\x85c vfat rw 0 0\n", Hierarchies(2, (TOP,))),
        (V1 + "/dev/sdb /media/a\rb\x85c vfat rw 0 0\n", Hierarchies(1, CONTROLLERS, (NAMED,))),
        ("proc /proc proc rw 0 0\n", Hierarchies(1, ())),
    ],
    ids=[
        "version 1",
        "hybrid",
        "version 2",
        "net_cls of a VPN",
        "net_cls elsewhere",
        "version 2 twice",
        "version 2 over a tmpfs",
        "odd name on version 2",
        "odd name on version 1",
        "none",
    ],
)
def test_layouts(mounts: str, found: Hierarchies) -> None:
    assert parse_mounts(mounts) == found


def test_the_kubelet_and_the_hosts_find_the_version_that_runc_finds() -> None:
    kind = subprocess.run(["stat", "-f", "-c", "%T", TOP], capture_output=True, text=True, check=True).stdout
    assert find().version == kubelet_cgroups.version() == (2 if kind == "cgroup2fs\n" else 1)


def test_a_host_mounts_each_hierarchy_by_its_controllers_or_its_name() -> None:
    elsewhere = "none /run/cilium/cgroupv2 cgroup2 rw 0 0\n"
    memberships = "3:name=systemd:/\n2:memory:/a:b\n1:cpu,cpuacct:/\n0::/\n"
    assert sysfs.parse_hierarchies(V1 + UNIFIED + elsewhere, memberships) == {
        CONTROLLERS[0]: ("cgroup", "cpu,cpuacct"),
        CONTROLLERS[1]: ("cgroup", "memory"),
        NAMED: ("cgroup", "name=systemd"),
        HYBRID: ("cgroup2", ""),
    }


@pytest.fixture
def frozen() -> Iterator[tuple[str, subprocess.Popen[bytes]]]:
    """A process in a frozen cgroup below ours, as a container runtime may leave one."""
    require("root", "freezer-v1")
    found = find()
    freezer = next(root for root in found.roots if root.name == "freezer")
    path = f"/hardway-test-{os.getpid()}/host"
    inner = freezer / path.lstrip("/") / "kubepods"
    inner.mkdir(parents=True)
    process = subprocess.Popen(["sleep", "1000"])
    (inner / "cgroup.procs").write_text(str(process.pid))
    (inner / "freezer.state").write_text("FROZEN")
    try:
        yield path, process
    finally:
        if inner.exists():
            (inner / "freezer.state").write_text("THAWED")
        process.kill()
        process.wait()
        remove(found, path)


def test_what_is_frozen_dies_too(frozen: tuple[str, subprocess.Popen[bytes]]) -> None:
    path, process = frozen
    assert kill(find(), path) == 1
    assert process.wait(60) == -9
    assert remove(find(), path) == []


def test_a_process_of_another_pid_namespace_is_not_taken_for_our_own_group(tmp_path: Path) -> None:
    """Version 2 lists it as 0, and a signal to 0 reaches the caller's pipeline or script."""
    (tmp_path / "lab").mkdir()
    (tmp_path / "lab/cgroup.procs").write_text("0\n17\n")
    assert processes(Hierarchies(2, (tmp_path,)), "/lab") == {17}


def test_each_host_weighs_as_much_as_a_process(tmp_path: Path) -> None:
    expected = {"": 3072, "big": 2048, "big/a": 1024, "big/a/pods": 1024, "big/b": 1024}
    expected |= {"small": 1024, "small/a": 1024}
    files = {group: tmp_path / "cpu/hardway" / group / "cpu.shares" for group in expected}
    for file in files.values():
        file.parent.mkdir(parents=True)
        file.write_text("1024")
    update_weights(Hierarchies(1, (tmp_path / "memory", tmp_path / "cpu")))
    assert {group: int(file.read_text()) for group, file in files.items()} == expected
