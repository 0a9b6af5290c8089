"""A cluster keeps its version of Kubernetes until the user changes it, and never goes back with its data."""

import json
from pathlib import Path

import pytest

from componentbase import version
from componentbase.version import NEWEST
from deploy import topology
from deploy.bringup import clusters, passedon
from deploy.machines import plan
from deploy.plan import folder, versions
from deploy.plan.units import units_for
from deploy.topology import Topology, TopologyError
from hardway.cli import app, commandline, lookup, table
from tests.deploy.machines import DOCUMENT as MACHINES

PARSER = app.parser()
DEFAULT = clusters.read(clusters.DEFAULT)
MEMBER = "hosts/controller-0/var-lib/etcd/member"


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(lookup.privileges, "settle", lambda *_, **__: None)
    return tmp_path / "state"


def with_data(root: Path, release: str | None) -> None:
    """Make a cluster that has run this version, or one of 0.10.0."""
    folder.claim(root)
    (root / MEMBER).mkdir(parents=True)
    (root / folder.VERSION).unlink()
    if release:
        folder.record_version(root, release)


def located(root: Path, line: str) -> Topology:
    arguments = commandline.parse(PARSER, [f"--state={root}", *line.split()])
    return lookup.locate(table.COMMANDS[arguments.verb], arguments)[0]


@pytest.mark.parametrize("line", ["up", "restart scheduler", "backup file", "lab hosts"])
@pytest.mark.parametrize(("recorded", "expected"), [(None, "v1.36.0"), ("v1.35.2", "v1.35.2")])
def test_a_cluster_keeps_its_version(root: Path, line: str, recorded: str | None, expected: str) -> None:
    with_data(root, recorded)
    folder.claim(root)
    assert located(root, line).release == expected


def test_a_new_cluster_is_the_newest_and_stays_there(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert located(root, "up").release == NEWEST
    folder.claim(root)
    (root / "pki").mkdir()  # as the labs begin
    monkeypatch.setattr(version, "NEWEST", "v1.99.0")
    folder.claim(root)
    found = located(root, "up")
    (server,) = (
        unit for unit in units_for(found, found.hosts[0], cgroup_root="/") if unit.name == "apiserver"
    )
    assert server.environment[version.VARIABLE] == NEWEST
    assert folder.empty(root) == [] and located(root, "up").release == "v1.99.0"


def test_the_option_needs_no_field_but_does_not_contradict_one(root: Path, tmp_path: Path) -> None:
    with_data(root, None)
    change, file = f"up --kubernetes-version {NEWEST}", tmp_path / "mine.yaml"
    assert located(root, change).release == NEWEST
    file.write_text("tracing: true")
    assert located(root, f"--topology {file} {change}").release == NEWEST
    file.write_text("kubernetesVersion: '1.35'")
    assert located(root, f"--topology {file} up").release == "v1.35.0"
    with pytest.raises(TopologyError, match="set the field `kubernetesVersion`"):
        located(root, f"--topology {file} {change}")
    clusters.write(root, DEFAULT | {"kubernetesVersion": "1.35"})
    assert located(root, change).kubernetes_version == NEWEST


def test_machines_get_the_kept_version_in_their_services(root: Path) -> None:
    with_data(root, None)
    found = versions.resolved(topology.parse(MACHINES), root)
    (kubelet,) = (unit for unit in plan.units(found, found.by_role("worker")[0]) if unit.name == "kubelet")
    assert f"{version.VARIABLE}=v1.36.0" in plan.service(kubelet)


@pytest.mark.parametrize(
    ("recorded", "wanted", "is_running", "refusal"),
    [
        ("v1.36.0", "v1.37.0", False, ""),
        ("v1.37.2", "v1.37.0", False, ""),
        ("v1.37.0", "v1.37.0", True, ""),
        (None, "v1.34.0", False, ""),  # an earlier release ran what the topology names
        ("v1.37.0", "v1.36.9", False, "cannot go back to v1.36.9"),
        ("v1.36.0", "v1.37.0", True, "run `hardway down`"),
    ],
)
def test_which_changes_are_refused(
    root: Path, recorded: str | None, wanted: str, is_running: bool, refusal: str
) -> None:
    with_data(root, recorded)
    try:
        versions.check(root, wanted, is_running=is_running)
    except ValueError as error:
        assert refusal and refusal in str(error)
    else:
        assert not refusal


def test_only_data_prevents_an_earlier_version(root: Path) -> None:
    folder.claim(root)
    versions.check(root, "v1.34.0")
    folder.claim(root, machines=True)
    with pytest.raises(ValueError, match="cannot go back"):
        versions.check(root, "v1.34.0")


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ("[]", "is damaged"),
        (json.dumps({"format": 2}), "a later version of Hardway"),
        (json.dumps({"format": 1, "kubernetes": "v1.99.0"}), "not a version between"),
    ],
)
def test_an_unreadable_record_prevents_only_the_start(root: Path, content: str, problem: str) -> None:
    with_data(root, None)
    (root / folder.VERSION).write_text(content)
    with pytest.raises(ValueError, match=problem):
        versions.check(root, located(root, "down").release)


def test_a_gate_is_refused_only_by_the_version_that_has_removed_it(root: Path) -> None:
    with_data(root, None)
    clusters.write(root, DEFAULT | {"featureGates": {"SidecarContainers": True}})
    assert passedon.check(located(root, "up")) == []
    with pytest.raises(ValueError, match=r"which 1\.37 has removed"):
        passedon.check(located(root, "up --kubernetes-version 1.37"))
