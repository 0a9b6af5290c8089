"""A backup has the keys that open its Secrets, wherever the API server reads them, or it fails."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from apiserver.storage.transform import AesCbc
from deploy.backup import archive, restore, save
from deploy.backup.archive import About, BackupError
from deploy.plan.state import State
from deploy.topology import Topology, UnitOverride
from pki import encryption
from tests.deploy.backup.oldcluster import TOPOLOGY, VALUES, Old, ShellHost, write_snapshot

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]
Hosts = dict[str, ShellHost]
KEY, USUAL, MOVED = b"k" * 32, "/etc/kubernetes/encryption-config.yaml", "/etc/kubernetes/enc/enc.yaml"
MINE = yaml.safe_dump(encryption.build(KEY))  # with the name of the cluster's first key
SECRETS = "/registry/secrets/default/"


def sealed(key: bytes = KEY) -> bytes:
    cipher = AesCbc("key1", key)
    return cipher.prefix + cipher.seal(b'{"kind":"Secret"}', b"")


def saved(mine: Old, hosts: Hosts, *without: str, topology: Topology = TOPOLOGY, **secrets: bytes) -> About:
    write_snapshot(mine.snapshot, VALUES | {SECRETS + name: value for name, value in secrets.items()})
    return save.save(mine.source(hosts, topology), mine.file, (*save.PARTS, *without), lambda _: None)


def configuration(mine: Old) -> str:
    content = archive.read(mine.file, mine.file.with_name("unpacked"))
    return (content.folder / "encryption-config.yaml").read_text()


def test_keys_at_other_paths_are_saved_and_come_back(mine: Old, hosts: Hosts, tmp_path: Path) -> None:
    signing = "/etc/kubernetes/sa.key"
    flags = {"encryption-provider-config": MOVED, "service-account-signing-key-file": signing}
    topology = replace(TOPOLOGY, units={"apiserver": UnitOverride(flags=flags)})
    hosts["controller-2"].write(MOVED, MINE)
    (mine.state.host("controller-0") / signing[1:]).write_text("my key")
    assert saved(mine, hosts, topology=topology, password=sealed()).lacks == []
    new = State("lab", tmp_path / "new")
    restore.into_local_cluster(mine.file, topology, new)
    assert (new.root / "pki/encryption-config.yaml").read_text() == MINE
    assert (new.host("controller-0") / MOVED[1:]).read_text() == MINE
    assert (new.host("controller-0") / signing[1:]).read_text() == "my key"
    assert not (new.host("controller-0") / USUAL[1:]).exists(), "`up` writes that one"


def test_the_configuration_of_the_controller_that_gave_the_snapshot_comes_first(
    mine: Old, hosts: Hosts
) -> None:
    hosts["controller-0"].error = None
    for name in ("controller-0", "controller-2"):
        hosts[name].write(USUAL, f"# rotated on {name}")
    saved(mine, hosts)
    assert configuration(mine) == "# rotated on controller-2"
    hosts["controller-2"].write(USUAL, "\n")  # a power loss has left it empty
    saved(mine, hosts)
    assert configuration(mine) == "# rotated on controller-0"


@pytest.mark.parametrize("is_up", [False, True])
def test_another_controller_may_have_the_key(mine: Old, hosts: Hosts, is_up: bool) -> None:
    hosts["controller-0"].become_unreachable()
    hosts["controller-2"].write(USUAL, "# the key is gone, and so is the provider kms")
    if is_up:
        hosts["controller-1"].error = None
        hosts["controller-1"].write(USUAL, MINE)
    else:
        (mine.state.host("controller-1") / USUAL[1:]).write_text(MINE)
    saved(mine, hosts, password=sealed())
    assert configuration(mine) == MINE


def test_a_secret_that_no_key_opens_is_named(mine: Old, hosts: Hosts) -> None:
    hosts["controller-2"].write(USUAL, MINE)
    secrets = {"opens": sealed(), "password": sealed(b"x" * 32)}
    with pytest.raises(
        BackupError, match=rf"decrypt secrets/default/password\. .*controller-2:{USUAL}.*unreadable"
    ):
        saved(mine, hosts, **secrets)
    assert not mine.file.exists()
    about = saved(mine, hosts, save.UNREADABLE, **secrets)
    assert about.lacks == ["a key that opens secrets/default/password"] and configuration(mine) == MINE


def test_the_values_of_a_kms_plugin_need_a_configuration_that_names_one(mine: Old, hosts: Hosts) -> None:
    with pytest.raises(BackupError, match="none of the cluster's keys can decrypt secrets/default/password"):
        saved(mine, hosts, password=b"k8s:enc:kms:v2:mine:")
    hosts["controller-2"].write(USUAL, "providers: [kms]")
    about = saved(mine, hosts, password=b"k8s:enc:kms:v2:mine:")
    assert about.lacks == ["the keys of the KMS plugin, which its objects need"]


def test_a_cluster_without_any_configuration_is_not_saved(mine: Old, hosts: Hosts) -> None:
    (mine.state.root / "pki/encryption-config.yaml").unlink()
    with pytest.raises(BackupError, match="controller-2: its encryption configuration cannot be read"):
        saved(mine, hosts)
    assert not mine.file.exists()


def test_of_the_states_keys_only_those_are_saved_that_up_cannot_make(mine: Old, hosts: Hosts) -> None:
    (mine.state.root / "pki/mine.pem").write_text("signed by hand")
    saved(mine, hosts)
    names = archive.read(mine.file, mine.file.with_name("unpacked")).pki.keys()
    assert {"mine.pem", "etcd-ca.pem", "admin-key.pem", "worker-0/kubelet-key.pem"} <= names
    assert names.isdisjoint({"admin.pem", "ca-key.pem", "admin.kubeconfig", "worker-0/kubelet.kubeconfig"})
