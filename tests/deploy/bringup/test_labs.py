"""`hardway lab` does the work of earlier labs on the reader's hosts, and keeps what is the reader's."""

from __future__ import annotations

import argparse
from pathlib import Path

import pytest

from deploy.bringup import clusters
from deploy.bringup.plan import Plan
from deploy.bringup.start import UpError
from deploy.images import standard
from deploy.plan import configs, steps
from deploy.topology import ROUTER
from deploy.topology.origin import APPLIED
from hardway.labs import command, given, text
from hardway.labs.check import command as check
from hardway.labs.prepare import ENCRYPTION_CONFIG, Prepare
from tests.deploy.bringup.runningcluster import any_machine
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL, Lines, StubHosts

__all__ = ["any_machine"]
pytestmark = [pytest.mark.medium, pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")]


@pytest.fixture
def file(hosts: StubHosts) -> Path:
    """The topology file of hosts that run, and have no files yet."""
    for archive in (standard.basic(hosts.state.images), Plan(SMALL, hosts.state).daemons_image):
        archive.path.touch()  # so nothing is built
    hosts.start(SMALL, *(host.name for host in SMALL.hosts), ROUTER)
    return clusters.write(hosts.state.root, DOCUMENT)


def lab(hosts: StubHosts, file: Path, line: str) -> int:
    action, *words = line.split()
    return command.run(
        SMALL, hosts.state, file, argparse.Namespace(action=action, numbers=words, patience=1.0)
    )


def on(hosts: StubHosts, host: str, path: str) -> Path:
    return hosts.state.host(host) / path[1:]


def test_the_hosts_get_the_given_files_and_keep_the_readers_variables(hosts: StubHosts, file: Path) -> None:
    (mine := on(hosts, "worker-0", configs.HOST_ENV)).parent.mkdir(parents=True)
    mine.write_text("MINE=1")
    (hosts.state.root / APPLIED).write_text(file.read_text())
    assert lab(hosts, file, "hosts") == 0 and not (hosts.state.root / APPLIED).exists()
    assert mine.read_text() == "MINE=1" and "worker-1" in on(hosts, "worker-1", configs.HOST_ENV).read_text()
    assert given.POD_RANGE in on(hosts, "worker-0", given.copy_of(configs.CNI_CONF)).read_text()
    for path, owners in (
        ("/etc/containerd/certs.d", ["worker-0", "worker-1"]),
        (given.copy_of(configs.CNI_CONF), ["worker-0", "worker-1"]),
        (f"{given.FOLDER}/addons", ["controller-0"]),
        (f"{given.FOLDER}/etcdlite.service", ["controller-0"]),
        (given.copy_of("/etc/hosts"), []),
        ("/etc/hosts", []),
    ):
        assert [host.name for host in SMALL.hosts if on(hosts, host.name, path).exists()] == owners
    folder = on(hosts, "worker-0", "/etc/containerd/certs.d")
    assert {path.parent.name for path in folder.glob("*/hosts.toml")} >= {"docker.io", "hardway.internal"}
    registry = folder / "hardway.internal/hosts.toml"
    registry.write_text("# mine")
    assert lab(hosts, file, "hosts") == 0 and registry.read_text() == "# mine"


def test_a_lab_begins_with_the_work_of_the_labs_before_it(
    hosts: StubHosts, file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    certificate, names = (
        hosts.state.root / "pki/controller-0/etcd-peer.pem",
        on(hosts, "balancer", "/etc/hosts"),
    )
    certificate.unlink()
    with pytest.raises(ValueError, match="are for 3 controllers; this cluster has 1"):
        lab(hosts, file, "07")
    assert lab(hosts, file, "02") == 0 and (hosts.state.root / APPLIED).exists()
    assert not on(hosts, "worker-0", given.FOLDER).exists() and "Ready for lab 02" in capsys.readouterr().out
    assert lab(hosts, file, "03") == 0 and "worker-1" in names.read_text() and not certificate.exists()
    assert lab(hosts, file, "06") == 0 and hosts.journal("start", "stop") == []
    assert on(hosts, "controller-0", "/etc/etcd/peer.pem").read_bytes() == certificate.read_bytes()
    assert not on(hosts, "controller-0", command.BUILD_SKIPPED).exists()


@pytest.mark.parametrize(("is_in_use", "pid"), [(True, 1), (False, None)])
def test_daemons_become_services_and_a_key_that_is_in_use_stays(
    hosts: StubHosts, file: Path, is_in_use: bool, pid: int | None
) -> None:
    (key := on(hosts, "controller-0", ENCRYPTION_CONFIG)).parent.mkdir(parents=True)
    key.write_text("mine")
    if is_in_use:
        hosts.state.log("controller-0", "apiserver").touch()
    hosts.change("controller-0", "etcdlite", pid=pid)  # that process has other arguments than the service
    assert list(Prepare(Plan(SMALL, hosts.state, steps.before(7)), report := Lines(), 10).run()) == []
    assert (key.read_text() == "mine") == any("kept your" in line for line in report.lines) == is_in_use
    verbs = ["reload", *(["stop etcdlite"] if pid else []), "start etcdlite"]
    assert hosts.journal("reload", "stop", "start") == [f"controller-0 {verb}" for verb in verbs]
    services = hosts.state.host("controller-0") / "systemd"
    assert (services / "multi-user.target.wants/etcdlite.service").is_symlink()
    assert "ExecStart" in (services / "etcdlite.service").read_text()
    assert "controller-0: etcdlite" in report.lines and "balancer: " not in report.lines
    assert "controller-0 asked /health" in hosts.journal("asked")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("check", "specify exactly one lab"),
        ("check 03 04", "specify exactly one lab"),
        *((each.name, "works on your copy") for each in [lab for lab in text.load() if lab.changes_code][:1]),
    ],
)
def test_a_refused_lab_changes_nothing(hosts: StubHosts, line: str, message: str) -> None:
    with pytest.raises((UpError, ValueError), match=message):
        lab(hosts, clusters.DEFAULT, line)
    assert not (hosts.state.root / APPLIED).exists()


def test_the_folder_for_keys_is_private(hosts: StubHosts, capsys: pytest.CaptureFixture[str]) -> None:
    (keys := hosts.state.root / "pki").chmod(0o755)
    assert lab(hosts, clusters.DEFAULT, "folder") == 0
    assert (capsys.readouterr().out, keys.stat().st_mode & 0o777) == (f"{keys}\n", 0o700)


def test_a_check_says_why_it_cannot_look(hosts: StubHosts, capsys: pytest.CaptureFixture[str]) -> None:
    hosts.state.host("worker-1").mkdir(parents=True)
    assert lab(hosts, clusters.DEFAULT, "check 03") == 1
    assert "Lab 03 cannot be checked: host worker-1 is not up" in capsys.readouterr().out
    hosts.state.kubeconfig.unlink()
    assert lab(hosts, clusters.DEFAULT, "check backup") == 1
    assert "cannot be checked: no host is up: `hardway lab hosts` restarts" in capsys.readouterr().out
    hosts.start(SMALL, "worker-1")
    assert lab(hosts, clusters.DEFAULT, "check backup") == 1
    assert "cannot be checked: the cluster is not built" in capsys.readouterr().out
    assert check.report(text.find("03"), []) == 0
    assert "everything is as it must be" in capsys.readouterr().out
