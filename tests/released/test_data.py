"""Today's daemons open the keys, the etcd data and the snapshot of every release, without a cluster."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from apimachinery.objects import Object
from etcdlite.tools.dump import dump_database, dump_wal
from tests.e2e.cluster import run
from tests.released import stored
from tests.released.version import TODAY
from tests.support.needs import RELEASES

pytestmark = [pytest.mark.slow, pytest.mark.minutes(5), pytest.mark.needs("etcdctl")]


def fields(value: object, path: str = "") -> set[str]:
    """A line for each value in an object."""
    if isinstance(value, dict | list):
        pairs = value.items() if isinstance(value, dict) else enumerate(value)
        return {line for key, each in pairs for line in fields(each, f"{path}.{key}")}
    return {f"{path}: {value!r}"}


def content(found: Object) -> set[str]:
    """Servers change the other fields, in a migration or as the object's controller."""
    changing = (".status.", ".metadata.resourceVersion", ".metadata.managedFields.")
    return {line for line in fields(found) if not line.startswith(changing)}


@pytest.mark.parametrize("commit", RELEASES)
def test_it_opens_completely(commit: str, tmp_path: Path) -> None:
    data = stored.data_of(commit)
    served = json.loads((data / "served.json").read_text())
    for name in ("pki", "etcd"):
        shutil.copytree(data / name, tmp_path / name)

    assert any("add_voter" in line for line in dump_wal(tmp_path / "etcd"))
    assert any("/registry/pods/default/kept" in line for line in dump_database(tmp_path / "etcd"))
    with stored.etcd(TODAY, tmp_path / "etcd") as url:
        assert stored.keys(url) == served["keys"]
        with stored.apiserver(TODAY, url, tmp_path) as api:
            assert set(served["names"]) - stored.names(api) == set()
            for path, then in served["objects"].items():
                assert content(then) - content(api.get(path)) == set(), path
    for key in data.glob("pki/**/*-key.pem"):
        assert (tmp_path / key.relative_to(data)).read_bytes() == key.read_bytes()

    restored = tmp_path / "restored"
    member = ["--name=a", "--initial-cluster=a=http://localhost:2380", f"--data-dir={restored}"]
    run(TODAY.hardway("etcd", "snapshot", "restore", str(data / "snapshot.db"), *member))
    with stored.etcd(TODAY, restored) as url:
        assert stored.keys(url) == served["keys"]
