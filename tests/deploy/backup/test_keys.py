"""A backup has the keys that open its Secrets, wherever the API server reads them, or it fails."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from apiserver.storage.transform import AesCbc
from deploy.backup import archive, etcd, restore, save
from deploy.backup.archive import About, BackupError
from deploy.plan.state import State
from deploy.topology import Host, Topology, UnitOverride
from pki import encryption
from tests.deploy.backup.oldcluster import TOPOLOGY, Old

pytestmark = pytest.mark.needs("root", "etcdctl")
KEY, SECRET = b"k" * 32, "/registry/secrets/default/password"
MINE = yaml.safe_dump(encryption.build(KEY, name="key1"))  # the name of the cluster's first key
MOVED = "/etc/kubernetes/enc/enc.yaml"


@pytest.fixture(autouse=True)
def _a_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    cipher, values = AesCbc("key1", KEY), etcd.values
    sealed = cipher.prefix + cipher.seal(b'{"kind":"Secret"}', b"")
    monkeypatch.setattr(etcd, "values", lambda snapshot: values(snapshot) | {SECRET: sealed})


def with_flags(flags: Mapping[str, str]) -> Topology:
    return replace(TOPOLOGY, units={"apiserver": UnitOverride(flags=dict(flags))})


def saved(old: Old, file: Path, topology: Topology, files: Mapping[str, str], *without: str) -> About:
    def way(host: Host, script: str) -> Sequence[str]:
        content = files.get(f"{host.name}:{script.removeprefix('cat ')}")
        return old.way(host, script) if content is None else ["printf", "%s", content]

    source = replace(save.local_source(topology, old.state), way=way)
    return save.save(source, file, (*save.PARTS, *without), lambda _: None)


def test_keys_at_other_paths_are_saved_and_come_back(old: Old, tmp_path: Path) -> None:
    signing = "/etc/kubernetes/sa.key"
    topology = with_flags({"encryption-provider-config": MOVED, "service-account-signing-key-file": signing})
    files = {f"controller-2:{MOVED}": MINE}
    (old.state.host("controller-0") / signing[1:]).write_text("my key")
    assert saved(old, tmp_path / "b.tar", topology, files).lacks == []
    new = State("lab", tmp_path / "new")
    restore.into_local_cluster(tmp_path / "b.tar", topology, new)
    assert (new.root / "pki/encryption-config.yaml").read_text() == MINE
    assert (new.host("controller-0") / MOVED[1:]).read_text() == MINE
    assert (new.host("controller-0") / signing[1:]).read_text() == "my key"


def test_another_controller_may_have_the_key(old: Old, tmp_path: Path) -> None:
    saved(old, tmp_path / "b.tar", TOPOLOGY, {"controller-1:/etc/kubernetes/encryption-config.yaml": MINE})
    assert (archive.read(tmp_path / "b.tar", tmp_path).folder / "encryption-config.yaml").read_text() == MINE


def test_a_secret_that_no_key_opens_is_named(old: Old, tmp_path: Path) -> None:
    with pytest.raises(
        BackupError, match=r"opens secrets/default/password.*encryption-config.yaml.*unreadable"
    ):
        saved(old, tmp_path / "b.tar", TOPOLOGY, {})
    assert not (tmp_path / "b.tar").exists()
    about = saved(old, tmp_path / "b.tar", TOPOLOGY, {}, save.UNREADABLE)
    assert about.lacks == ["a key that opens secrets/default/password"]
