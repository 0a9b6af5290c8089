"""Image volumes on the real containerd, whose support for them depends on its version."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from deploy.system import pinned
from tests.kubelet import containerd
from tests.kubelet.criconfigs import cgroup_name
from tests.programs import pins
from tests.support.needs import ROOT, require

pytestmark = pytest.mark.needs("root", *containerd.NEEDS)


@pytest.mark.parametrize("snapshotter", ["overlayfs", "native"])
@pytest.mark.parametrize(
    "version",
    [pytest.param("installed", marks=pytest.mark.medium), pytest.param("2", marks=pytest.mark.real)],
)
def test_an_image_is_a_volume_of_a_real_container(
    version: str, snapshotter: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if version == "2":
        require("containerd>=2.0")
        # Its own shim comes first.
        monkeypatch.setenv("PATH", f"{pinned.folder_of(pins.CONTAINERD_2)}/root/usr/bin", prepend=os.pathsep)
    with containerd.running(cgroup_name(), snapshotter) as daemon:
        program = [sys.executable, "-m", "tests.kubelet.images_check", daemon.endpoint, str(tmp_path)]
        check = daemon.inside("env", "-C", str(ROOT), *program, cgroup_name())
        done = subprocess.run(check, capture_output=True, text=True, timeout=60, check=False)
        assert done.stdout.splitlines() == ["read", "read-only", "refused", "nothing left"], done.stderr[
            -3000:
        ]
        ctr = daemon.inside("ctr", "-a", f"{daemon.root}/containerd.sock", "-n", "k8s.io")
        views = subprocess.check_output([*ctr, "snapshots", "--snapshotter", snapshotter, "ls"], text=True)
    assert "sha256:" in views and "image-volume" not in views
