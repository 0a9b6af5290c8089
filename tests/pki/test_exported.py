"""The exported kubeconfig, as users leave it: edited, merged with others, broken or linked."""

from __future__ import annotations

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pki import exported, kubeconfig
from pki.ca import key_pem
from pki.exported import entries
from pki.kubeconfig import Kubeconfig

KEY = ec.generate_private_key(ec.SECP256R1())
PKCS8 = KEY.private_bytes(
    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
)
ADMIN = Kubeconfig("https://127.0.0.1:1", b"ca", b"certificate", key_pem(KEY))
OTHER = Kubeconfig("https://127.0.0.1:2", b"other ca", b"other certificate", b"other key")


def released(name: str, admin: Kubeconfig) -> exported.Document:
    """The file as released versions wrote it."""
    assert admin.ca_pem and admin.cert_pem and admin.key_pem
    return kubeconfig.build(name, admin.server, admin.ca_pem, admin.cert_pem, admin.key_pem, user="admin")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "admin.kubeconfig"


def test_a_released_file_gets_a_key_that_java_reads(file: Path) -> None:
    old = replace(ADMIN, key_pem=PKCS8)
    document = exported.with_entry(
        released("lab", old), "context", "dev", {"cluster": "lab", "user": "admin"}
    )
    exported.write(file, document)
    assert exported.update(file, "lab", old) == (True, "")
    assert kubeconfig.load(file) == kubeconfig.load(file, "dev") == ADMIN
    assert key_pem(KEY).startswith(b"-----BEGIN EC PRIVATE KEY")


@pytest.mark.parametrize(
    "renewed",
    [
        replace(ADMIN, cert_pem=b"new"),
        replace(ADMIN, ca_pem=b"new", cert_pem=b"new", key_pem=b"new"),
        replace(ADMIN, server="https://127.0.0.1:3"),
    ],
)
def test_a_renewal_keeps_what_the_user_has_set(renewed: Kubeconfig) -> None:
    def edited(admin: Kubeconfig) -> exported.Document:
        document = exported.merged({}, "lab", admin)
        document["contexts"][0]["context"] |= {"namespace": "dev", "user": "jane"}
        document["clusters"][0]["cluster"]["disable-compression"] = True
        document = exported.with_entry(document, "user", "jane", {"exec": {"command": "login"}})
        return {**document, "current-context": "of-another-file"}

    assert exported.merged(edited(ADMIN), "lab", renewed) == edited(renewed)


@pytest.mark.parametrize(("theirs", "ours"), [("work", "lab"), ("lab", "hardway-lab")])
def test_entries_of_another_cluster_stay_even_with_our_names(file: Path, theirs: str, ours: str) -> None:
    exported.write(file, released(theirs, OTHER))
    exported.update(file, "lab", ADMIN)
    assert (kubeconfig.load(file), kubeconfig.load(file, ours)) == (OTHER, ADMIN)
    assert exported.without_cluster(exported.read(file), "lab", ADMIN) == released(theirs, OTHER)


@pytest.mark.needs("kubectl")
def test_two_clusters_work_in_one_variable(tmp_path: Path, file: Path) -> None:
    clusters = {"one": ADMIN, "two": OTHER}
    for name, admin in clusters.items():
        exported.update(tmp_path / name, name, admin)
    environment = {**os.environ, "KUBECONFIG": f"{tmp_path}/one:{tmp_path}/two"}
    file.write_bytes(subprocess.check_output(["kubectl", "config", "view", "--raw"], env=environment))
    assert {name: kubeconfig.load(file, name) for name in clusters} == clusters


def test_a_file_that_is_up_to_date_is_not_written(file: Path) -> None:
    exported.update(file, "lab", ADMIN)
    saved = b"\xef\xbb\xbf# mine\r\n" + file.read_bytes().replace(b"\n", b"\r\n")
    file.write_bytes(saved)
    assert exported.update(file, "lab", ADMIN) == (False, "")
    assert file.read_bytes() == saved


@pytest.mark.parametrize(
    "text", ["", "users: null\nclusters: []", "users: [{name: admin}]", "contexts: [{name: lab, context: 3}]"]
)
def test_entries_that_were_deleted_come_back(file: Path, text: str) -> None:
    file.write_text(text)
    assert exported.update(file, "lab", ADMIN) == (True, "")
    assert kubeconfig.load(file) == ADMIN


def test_each_broken_file_is_kept(file: Path) -> None:
    for text, suffix in (("users: [", "broken"), ("users: 3", "broken.2"), ("\0", "broken.3")):
        file.write_text(text)
        assert f"is now {file.name}.{suffix}," in exported.update(file, "lab", ADMIN)[1]
        assert Path(f"{file}.{suffix}").read_text() == text
        assert kubeconfig.load(file) == ADMIN


@pytest.mark.needs("root")
def test_a_link_stays_and_its_target_keeps_its_owner(tmp_path: Path, file: Path) -> None:
    target = tmp_path / "config"
    exported.write(target, released("work", OTHER))
    os.chown(target, 4321, 4321)
    file.symlink_to(target)
    exported.update(file, "lab", ADMIN)
    assert file.is_symlink() and target.stat().st_uid == 4321
    assert list(entries(exported.read(target), "context")) == ["work", "lab"]
    target.unlink()
    assert "does not exist" in exported.update(file, "lab", ADMIN)[1]
    assert kubeconfig.load(file) == ADMIN and not target.exists()


def test_a_file_that_cannot_be_written_is_a_warning(file: Path) -> None:
    file.mkdir()
    assert exported.update(file, "lab", ADMIN) == (False, f"{file} was not updated: Is a directory")


def test_a_namesake_keeps_the_key_of_its_administrator() -> None:
    theirs = exported.merged({}, "lab", OTHER)
    both = exported.merged(theirs, "lab", ADMIN)
    assert kubeconfig.parse(both, Path()) == OTHER
    assert kubeconfig.parse({**both, "current-context": "hardway-lab"}, Path()) == ADMIN
    assert exported.without_cluster(both, "lab", ADMIN) == theirs
