"""Image volumes on the real containerd, whose support for them depends on its version."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.kubelet import containerd
from tests.kubelet.criconfigs import cgroup_name
from tests.support.needs import ROOT, require

pytestmark = pytest.mark.needs("root", *containerd.NEEDS)


def use_version_2(monkeypatch: pytest.MonkeyPatch) -> None:
    require("containerd>=2.0")
    monkeypatch.setenv("PATH", containerd.path_with_version_2())


def check(daemon: containerd.Containerd, folder: Path, sub_path: str, expected: list[str]) -> None:
    program = [sys.executable, "-m", "tests.kubelet.images_check", daemon.endpoint, str(folder)]
    command = daemon.inside("env", "-C", str(ROOT), *program, cgroup_name(), sub_path)
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout.splitlines() == expected, done.stderr[-3000:]
    ctr = daemon.inside("ctr", "-a", f"{daemon.root}/containerd.sock", "-n", "k8s.io")
    views = subprocess.check_output([*ctr, "snapshots", "--snapshotter", daemon.snapshotter, "ls"], text=True)
    assert "sha256:" in views and "image-volume" not in views


@pytest.mark.parametrize("snapshotter", ["overlayfs", "native"])
@pytest.mark.parametrize(
    "version",
    [pytest.param("installed", marks=pytest.mark.medium), pytest.param("2", marks=pytest.mark.slow)],
)
def test_an_image_is_a_volume_of_a_real_container(
    version: str, snapshotter: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if version == "2":
        use_version_2(monkeypatch)
    with containerd.running(cgroup_name(), snapshotter) as daemon:
        check(daemon, tmp_path, "bin", ["read", "read-only", "refused", "nothing left"])


@pytest.mark.slow
def test_a_whole_image_is_a_volume_wherever_the_snapshotter_keeps_its_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_version_2(monkeypatch)
    with containerd.running(cgroup_name(), "native", containerd.CONFIG + containerd.OWN_FOLDER) as daemon:
        check(daemon, tmp_path, "", ["read", "read-only", "nothing left"])
        assert any((daemon.root / "snapshots").iterdir())
