"""The state of a cluster that tests back up."""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from deploy import topology
from deploy.access.control import HostDown
from deploy.addons.folders import Folders
from deploy.backup import images, programs, save
from deploy.bringup.clusters import DEFAULT
from deploy.images.load import Loader
from deploy.plan.state import State
from deploy.topology import Host
from pki import layout
from tests.deploy import archives
from tests.deploy.backup.objects import by_hand, volume
from tests.etcdlite.server.members import running
from tests.etcdlite.server.walker import Walker

TOPOLOGY = topology.load(DEFAULT)
TAG = "docker/registry/v2/repositories/shop/web/_manifests/tags/1"


@dataclass(frozen=True)
class Old:
    """A cluster whose hosts are down, but for etcd of its last controller."""

    state: State
    snapshot: Path
    file: Path

    def way(self, host: Host, script: str) -> Sequence[str]:
        if host.role != "controller":
            raise HostDown(host.name)
        if script.startswith("cat "):
            return ["cat", str(self.state.root / "pki" / Path(script).name)]
        assert script.index(" get ") < script.index("snapshot save")
        good = f"cat {self.snapshot}"
        return [
            "sh",
            "-c",
            good if host.name == "controller-2" else "echo half; echo no response >&2; exit 1",
        ]

    def save(self, file: Path, without: Collection[str] = (), way: programs.Way | None = None) -> Path:
        source = replace(save.local_source(TOPOLOGY, self.state), way=way or self.way)
        save.save(source, file, without, lambda _: None)
        return file


def volumes_of(state: State, host: str) -> Path:
    return state.host(host) / "var-lib/local-path"


def _fill(state: State, folder: Path) -> None:
    state.make()
    layout.generate(state.root, TOPOLOGY.cluster_names())
    for host, name in (("worker-0", "pvc-a"), ("worker-2", "pvc-b")):
        data = volumes_of(state, host) / name / "data"
        data.mkdir(mode=0o700, parents=True)
        (data / "rows").write_text(f"rows of {name}")
        (data / ".wh.link").symlink_to("/etc/passwd")
        os.chown(data, 999, 998)
    (state.host("worker-2") / "root/mnt/rows").mkdir(parents=True)
    (state.host("worker-2") / "root/mnt/rows/table").write_text("rows of a hostPath")
    (state.host("worker-0") / "etc").mkdir()
    (state.host("worker-0") / "etc/notes").write_text("of the user")
    for text in (b"old", b"new"):
        names = ("docker.io/library/web:1", f"docker.io/library/web:{text.decode()}")
        Loader(state.images, (), embedded=True).run(
            [str(archives.oci(folder / "i", *names, text=text))], None
        )
    for part in (TAG, "docker/registry/v2/blobs"):
        (images.storage(state) / part).mkdir(parents=True)
    Folders(TOPOLOGY, state).write("mine.yaml", b"kind: List")
    Folders(TOPOLOGY, state).write("20-cluster-dns.yaml", b"of the old cluster")


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Old:
    folder = tmp_path_factory.mktemp("saved")
    with running("etcdlite", folder) as member:
        put = Walker(member.client_url, folder)
        put("put", "/registry/a", "1")
        for name, host in (("pvc-a", "worker-0"), ("pvc-b", "worker-2"), ("pvc-deleted", "worker-1")):
            put("put", f"/registry/persistentvolumes/{name}", json.dumps(volume(name, host)))
        put("put", "/registry/persistentvolumes/rows", json.dumps(by_hand("rows", "/mnt/rows", "worker-2")))
        put("put", "/registry/persistentvolumes/tmp", json.dumps(by_hand("tmp", "/tmp/data")))
        put("del", "/registry/persistentvolumes/pvc-deleted")
        put("snapshot", "save", str(folder / "snapshot"))
        member.stop()
    made = Old(State("lab", folder / "state"), folder / "snapshot", folder / "lab.tar")
    _fill(made.state, folder)
    (folder / ".lab.tar.0123abcd.tmp").write_text("another user can read this file")
    made.save(made.file)
    return made
