"""The programs in /srv/downloads: the user's, the machine's and ours, with their versions."""

from __future__ import annotations

from pathlib import Path

import pytest

from componentbase import installed, version
from deploy.bare import downloads
from deploy.system import pinned
from tests.support.privatemachine import PrivateMachine

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]
TARGET, MINE = Path("/run/downloads"), Path("/run/mine")
MINOR = max(version.MINORS)


@pytest.fixture(autouse=True)
def _programs(machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.hide_programs()
    for name in ("runc", "vlan", *installed.CNI_PLUGINS):
        machine.install(name, f"# the machine's {name}")
    monkeypatch.setenv("CNI_PATH", str(machine.bin))


def versions() -> set[str]:
    """The versioned programs, without our kubelet as the first release of each minor version."""
    return {path.name for path in (TARGET / downloads.VERSIONS).glob("*") if not path.name.endswith(".0")}


def test_a_downloaded_kubeadm_tells_its_version_and_gets_a_kubelet_for_it(machine: PrivateMachine) -> None:
    machine.write(MINE / "kubeadm", f"#!/bin/sh\necho v1.{MINOR}.7")  # it is not executable yet
    machine.write(MINE / "client/kubectl", "#!/bin/sh\necho v1.20.1", 0o755)
    machine.write(MINE / "cni-plugins/folder/file")
    chosen = downloads.offer(TARGET, downloads.find([MINE]), restrict_oom=False, needs_kubeadm=True)
    assert chosen == ["kubeadm", "kubectl"]
    assert versions() == {f"kubeadm_1.{MINOR}.7", f"kubelet_1.{MINOR}.7", "kubectl_1.20.1"}
    assert f"=1.{MINOR}.7\n" in (TARGET / f"versions/kubelet_1.{MINOR}.7").read_text()
    assert version.VARIABLE not in (TARGET / "worker/kubelet").read_text()
    assert sorted(path.name for path in (TARGET / "cni-plugins").iterdir()) == sorted(installed.CNI_PLUGINS)
    assert any((TARGET / downloads.PACKAGES).glob("kubeadm*")) and not (TARGET / downloads.REAL_RUNC).exists()


def test_the_users_kubelet_is_the_only_one_and_a_silent_program_has_no_version(
    machine: PrivateMachine,
) -> None:
    machine.write(MINE / "kubelet", "#!/bin/sh\n", 0o755)
    downloads.offer(TARGET, downloads.find([MINE]), restrict_oom=False)
    assert not (TARGET / downloads.VERSIONS).exists()


def test_kubeadm_comes_from_the_machine_unless_the_user_brings_one(machine: PrivateMachine) -> None:
    with pytest.raises(OSError, match="cannot download kubeadm, because HARDWAY_OUTSIDE is none"):
        downloads.offer(TARGET, None, restrict_oom=False, needs_kubeadm=True)
    machine.install("kubeadm", f"echo v1.{MINOR}.3")
    machine.install("kubectl")
    assert downloads.offer(TARGET, None, restrict_oom=False, needs_kubeadm=True) == []
    assert versions() == {f"kubeadm_1.{MINOR}.3", f"kubelet_1.{MINOR}.3"}
    assert not any(TARGET.glob("versions/kubectl*"))


def test_the_pinned_kubeadm_has_its_kubectl_beside_a_newer_one(
    machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pinned, "folder_of", lambda source: MINE)
    machine.write(MINE / "root/bin/kubectl", "pinned")
    machine.install("kubeadm", "echo v1.34.3")
    machine.install("kubectl", "echo v1.36.4")
    downloads.offer(TARGET, None, restrict_oom=False, needs_kubeadm=True)
    assert {"kubectl_1.34.3", "kubectl_1.36.4"} <= versions()


def test_a_program_is_copied_again_only_after_a_change(machine: PrivateMachine) -> None:
    downloads.offer(TARGET, None, restrict_oom=True)
    real, inode = TARGET / downloads.REAL_RUNC, (TARGET / downloads.REAL_RUNC).stat().st_ino
    assert (TARGET / "worker/runc").read_text() == downloads.LIMITED_RUNC and "machine's" in real.read_text()
    downloads.offer(TARGET, None, restrict_oom=True)
    assert real.stat().st_ino == inode
    machine.install("runc", "# upgraded")
    downloads.offer(TARGET, None, restrict_oom=True)
    assert "upgraded" in real.read_text()
    machine.uninstall("runc")
    downloads.offer(TARGET, {}, restrict_oom=True)
    assert not (TARGET / "worker/runc").exists()
