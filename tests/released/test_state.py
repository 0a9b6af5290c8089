"""Today's code converts the state folders that a release's own code writes (`deploy/migration.py`)."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy import topology
from deploy.bringup import clusters, journal
from deploy.bringup.journal import Move
from deploy.plan import folder
from deploy.plan.state import State
from hardway.labs.exercises import workspace
from tests.deploy.backup.objects import volume
from tests.e2e.cluster import Cluster, run, small_topology
from tests.released.version import TODAY, Version

pytestmark = pytest.mark.slow
BEGINNING = "import json, sys; from pathlib import Path; root = Path(sys.argv[1])\n"
UNMARKED = """
from deploy import clusters, topology
from deploy.state import State
from pki import layout
State("lab", root).make()
file = clusters.write(root, clusters.read(clusters.DEFAULT))
file.write_text(file.read_text() + "runtime: auto\\nruntime: embedded\\n")
layout.generate(root, topology.load(file).cluster_names())
"""
JOURNAL = """
from dataclasses import asdict
from deploy.bringup import handover
from deploy.inventory import volumes
new = handover._as_new(volumes.moved(json.loads(sys.argv[2]), "worker-1"))
moves = [asdict(handover.Move("worker-0", "worker-1", "var-lib/a", new))]
(root / handover.HANDOVER).write_text(json.dumps({"format": handover.FORMAT, "moves": moves}))
"""


@pytest.mark.parametrize("release", ["aa5f57c"], indirect=True)
def test_its_unmarked_folder_and_kept_topology_open(release: Version, tmp_path: Path) -> None:
    root = tmp_path / "state"
    release.output("-c", BEGINNING + UNMARKED, str(root))
    (root / "notes").write_text("mine")
    assert folder.has_cluster(root) and not (root / folder.MARK).exists()
    assert topology.load(clusters.find(None, None, root)).runtime == "embedded"
    State("lab", root).make()
    assert (root / folder.MARK).exists() and folder.empty(root) == ["notes"]


@pytest.mark.parametrize("release", ["7f042231"], indirect=True)
def test_its_journal_of_volume_moves_is_read(release: Version, tmp_path: Path) -> None:
    moving = volume("pvc-a", "worker-0")
    release.output("-c", BEGINNING + JOURNAL, str(tmp_path), json.dumps(moving))
    expected = Move.of(moving, "worker-0", "worker-1", "var-lib/a", "var-lib/a")
    assert journal.read(State("lab", tmp_path)) == [expected]


@pytest.mark.parametrize("release", ["e8a527a5", "9974761b"], indirect=True)
def test_a_learner_goes_on_in_its_copy_of_the_source(release: Version, tmp_path: Path) -> None:
    def hardway(version: Version, *arguments: str, code: int = 0) -> str:
        command = version.python("-m", "hardway", "--state", str(tmp_path / "state"), *arguments)
        return run(["env", f"{workspace.VARIABLE}={tmp_path}/copy", *command], code=code, warnings=False)

    hardway(release, "lab", "35")
    assert "plain cases: FAILED" in hardway(TODAY, "lab", "check", "queue", code=1)
    (row,) = (line for line in hardway(TODAY, "lab", "list").splitlines() if line.split()[1:2] == ["queue"])
    records_results = "def record_result" in release.page("hardway/labs/exercises/workspace.py")
    assert (" failed " if records_results else " begun ") in row


@pytest.fixture
def home() -> Iterator[Path]:
    """A home folder outside /tmp, which a host empties at every start."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        yield Path(name)


@pytest.mark.cluster
@pytest.mark.needs("root", "busybox", "containerd", "kubectl")
@pytest.mark.parametrize("release", ["0e119518"], indirect=True)
def test_a_host_keeps_its_docker_login(release: Version, short_path: Path, home: Path) -> None:
    file = small_topology(short_path, "login", release.tree / "deploy/topologies/lab.yaml")
    cluster, login = Cluster(file, short_path / "state"), home / ".docker/config.json"
    login.parent.mkdir()
    where = ["--topology", str(file), "--state", str(cluster.state)]
    then = ["env", f"HOME={home}", *release.python("-m", "hardway", *where)]
    try:
        run([*then, "up"], timeout=400)
        run([*then, "exec", "worker-0", "--", "sh", "-c", f"echo saved > {login}"])
        (stored,) = cluster.state.glob("hosts/worker-0/copies/**/config.json")
        cluster.hardway("down")
        assert stored.exists(), "only a host's start moves its files"
        cluster.hardway("up")
        assert cluster.hardway("exec", "worker-0", "--", "cat", str(login)) == "saved\n"
    finally:
        cluster.hardway("clean")
