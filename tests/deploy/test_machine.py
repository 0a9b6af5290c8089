"""What differs between the machines that people have: places of files, cgroups, modules, disks, versions."""

from __future__ import annotations

import json
import struct
from dataclasses import replace
from pathlib import Path

import pytest

from componentbase import installed
from deploy.bringup import diagnostics, doctor
from deploy.bringup.diagnostics import FreeSpace
from deploy.plan import configs
from deploy.system import cgroups, kernel, rootless, statedir


def program(path: Path, *segments: int) -> Path:
    """The head of a 64-bit ELF file with segments of these types."""
    path.parent.mkdir(parents=True, exist_ok=True)
    head = b"\x7fELF\x02".ljust(32, b"\0") + struct.pack("=Q14xHH6x", 64, 56, len(segments))
    path.write_bytes(head + b"".join(struct.pack("=I52x", kind) for kind in segments))
    path.chmod(0o755)
    return path


def test_a_busybox_that_needs_a_loader_is_passed_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(installed.sys, "executable", str(tmp_path / "python"))
    monkeypatch.setenv("PATH", f"{tmp_path}/first:{tmp_path}/second")
    (tmp_path / "busybox").write_text("#!/bin/sh\n" * 9)
    program(tmp_path / "first/busybox", 6, 3, 1)
    static = program(tmp_path / "second/busybox.static", 1, 1)
    assert installed.busybox() == static
    assert not installed.is_static(Path("/bin/sh"))


def test_cni_plugins_count_only_in_a_folder_that_has_all(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CNI_PATH", f"{tmp_path}/some:{tmp_path}/all")
    program(tmp_path / "some/bridge")
    for name in installed.CNI_PLUGINS:
        program(tmp_path / "all" / name)
    assert installed.cni_folder() == tmp_path / "all"
    machine = replace(doctor.machine(), own_cni=False)
    assert f'bin_dir = "{tmp_path}/all"' in configs.containerd_config(machine, {})


@pytest.mark.parametrize(
    ("said", "ok", "fatal", "detail"),
    [
        (
            "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+b1",
            False,
            False,
            "last lines",
        ),
        ("containerd containerd.io 1.7.27 05044ec0", True, True, "1.7.27"),
        ("containerd github.com/containerd/containerd/v2 v2.1.9 abc", True, True, "2.1.9"),
        ("containerd github.com/containerd/containerd 1.4.13~ds1", False, True, "CRI v1"),
        ("a wrapper", True, True, "unknown version"),
    ],
)
def test_the_version_of_containerd_is_checked(said: str, ok: bool, fatal: bool, detail: str) -> None:
    result = doctor.containerd(said)
    assert (result.ok, result.fatal) == (ok, fatal) and detail in result.text


@pytest.mark.parametrize(
    ("free", "ok", "stops"),
    [
        (FreeSpace(50 << 30, 10**6), True, False),
        (FreeSpace(50 << 30, None), True, False),
        (FreeSpace(1 << 30, 10**6), False, False),
        (FreeSpace(1 << 20, 10**6), False, True),
        (FreeSpace(50 << 30, 0), False, True),
    ],
)
def test_a_full_disk_is_named(free: FreeSpace, ok: bool, stops: bool) -> None:
    result = diagnostics.disk(Path("/state"), free)
    assert (result.ok, result.fatal, "is full" in result.text) == (ok, stops, stops)


def test_without_the_bridge_filter_pods_reach_their_neighbours_through_the_node() -> None:
    routes = json.loads(configs.cni_conflist("10.200.3.0/24", routed=True))["plugins"][0]["ipam"]["routes"]
    assert [each["dst"] for each in routes] == ["0.0.0.0/0", "10.200.3.0/25", "10.200.3.128/25"]


@pytest.mark.parametrize("loaded_before", [False, True])
def test_the_bridges_of_the_machine_stay_as_they_were(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, loaded_before: bool
) -> None:
    switch = tmp_path / "bridge/bridge-nf-call-iptables"

    def load(*_: str) -> str:
        switch.parent.mkdir()
        switch.write_text("1")
        return ""

    monkeypatch.setattr(kernel, "BRIDGE_SETTINGS", switch.parent)
    monkeypatch.setattr(kernel, "modprobe", load)
    if loaded_before:
        load()
    kernel.load_bridge_filter()
    assert switch.read_text() == ("1" if loaded_before else "0")


def test_a_missing_controller_is_found(tmp_path: Path) -> None:
    (tmp_path / "cgroup.controllers").write_text("cpuset cpu io pids\n")
    assert cgroups.missing_controllers(cgroups.Hierarchies(2, (tmp_path,))) == ["memory"]
    assert cgroups.missing_controllers(
        cgroups.Hierarchies(1, (Path("/x/cpu,cpuacct"), Path("/x/memory")))
    ) == ["pids"]


def test_a_rootless_cluster_keeps_what_links_into_run_need(tmp_path: Path) -> None:
    run, etc = tmp_path / "run", tmp_path / "etc"
    for folder in (run / "systemd/resolve", run / "resolvconf", run / "media/disk/state", etc):
        folder.mkdir(parents=True)
    (run / "systemd/resolve/stub").touch()
    (run / "plain").touch()
    (run / "resolvconf/resolv.conf").symlink_to("../systemd/resolve/stub")
    (etc / "resolv.conf").symlink_to("../run/resolvconf/resolv.conf")
    (etc / "dangling").symlink_to("../run/absent/resolv.conf")
    (etc / "loop").symlink_to("loop")
    needed = [*etc.iterdir(), run / "media/disk/state", run / "media/disk", run / "plain", run, tmp_path]
    kept = [str(each.relative_to(run)) for each in rootless.below(run, needed)]
    assert kept == ["media/disk", "plain", "resolvconf", "systemd/resolve"]


def test_an_installed_package_keeps_clusters_in_the_home_and_finds_older_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    code = tmp_path / "site-packages/hardway/packages"
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("XDG_STATE_HOME", "SUDO_UID"):
        monkeypatch.delenv(name, raising=False)
    assert statedir.state("lab", tmp_path / "packages") == tmp_path / "packages/.state/lab"
    assert statedir.state("lab", code) == tmp_path / ".local/state/hardway/lab"
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    assert statedir.state("lab", code) == tmp_path / "xdg/hardway/lab"
    for earlier in ("site-packages/.state/lab", ".local/state/hardway/lab"):
        (tmp_path / earlier).mkdir(parents=True)
        assert statedir.state("lab", code) == tmp_path / earlier
