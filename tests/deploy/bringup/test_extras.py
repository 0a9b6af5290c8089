"""`doctor` names the programs that only some clusters need."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from deploy.bringup import extras
from deploy.system import rootless
from tests.deploy.bringup.stubhosts import SMALL


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only folder with programs."""
    monkeypatch.setenv("PATH", str(tmp_path))
    return tmp_path


def test_ipvs_needs_the_machines_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(rootless.WHO, "1000")
    result = extras.ipvs("rr")
    assert (result.ok, result.detail) == (False, "only the machine's root can program it")


@pytest.mark.parametrize("is_installed", [False, True])
def test_a_missing_program_for_volumes_is_a_warning(programs: Path, is_installed: bool) -> None:
    for name in ("modprobe", *(("mount.nfs", "mkfs.ext4", "iscsiadm") if is_installed else ())):
        (programs / name).write_text("#!/bin/sh\n")
        (programs / name).chmod(0o755)
    with_iscsi = replace(SMALL, network=replace(SMALL.network, outside="machine", outside_allow=("iscsi",)))
    results = list(extras.volumes(with_iscsi))
    missing = [each.detail for each in results[1:] if not each.ok]  # mount.nfs is also found in /sbin
    assert missing == ([] if is_installed else ["absent: mkfs.ext4", "absent: iscsiadm"])
    assert not any(each.fatal for each in results if not each.ok)
    assert list(extras.volumes(SMALL))[2].detail.startswith("closed")
