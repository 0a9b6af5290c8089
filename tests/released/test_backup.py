"""A backup of the first format, with a snapshot of that release's etcd, is restored without a cluster."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from deploy import topology
from deploy.backup import restore
from deploy.bringup import clusters
from deploy.plan.state import State
from etcdlite.tools.dump import dump_database
from tests.released import stored
from tests.released.version import Version

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "etcdctl")]
POD = {"metadata": {"name": "a", "namespace": "default"}, "spec": {"containers": [{"image": "a.test/b:1"}]}}
BACKUP = """
import sys
from pathlib import Path
from deploy import backup, clusters, topology
from deploy.state import State
from pki import layout
folder, lab = Path(sys.argv[1]), topology.load(clusters.DEFAULT)
layout.generate(folder / "old", lab.cluster_names())
backup.save(lab, State("lab", folder / "old"), folder / "backup", lambda *_: ["cat", str(folder / "db")])
"""


@pytest.mark.parametrize("release", ["aa5f57c"], indirect=True)
def test_it_is_converted_and_its_file_is_not_changed(release: Version, tmp_path: Path) -> None:
    with stored.etcd(release, tmp_path / "etcd") as url:
        stored.etcdctl(url, "put", "/registry/pods/default/a", json.dumps(POD))
        stored.etcdctl(url, "snapshot", "save", str(tmp_path / "db"))
    release.output("-c", BACKUP, str(tmp_path))
    file, new = tmp_path / "backup", State("lab", tmp_path / "new")
    before = file.read_bytes()

    report = restore.into_local_cluster(file, topology.load(clusters.DEFAULT), new)
    assert "  loaded and pushed images; pods use a.test/b:1" in report
    data = new.host("controller-0") / "var-lib/etcd"
    assert any("/registry/pods/default/a" in line for line in dump_database(data))
    assert (new.root / "pki/ca-key.pem").read_bytes() == (tmp_path / "old/pki/ca-key.pem").read_bytes()
    assert file.read_bytes() == before
