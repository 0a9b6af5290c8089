"""`hardway backup` saves a whole cluster or fails; `hardway restore` begins a new cluster with it."""

from __future__ import annotations

import gzip
import io
import json
import re
import shlex
import subprocess
import tarfile
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from ipaddress import IPv4Network
from pathlib import Path
from random import Random

import pytest

from controllers.localpath import plan as localpath
from deploy.addons.folders import Folders
from deploy.backup import archive, images, restore, save
from deploy.backup.archive import BackupError
from deploy.images import stored
from deploy.plan.state import State
from etcdlite.tools.dump import dump_database
from hardway.cli.app import main
from pki import layout
from pki.clock import utc_now
from tests.deploy import archives
from tests.deploy.backup.oldcluster import TOPOLOGY, Old, volumes_of
from tests.ociimage.making import described

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]


def run_restore(tmp_path: Path, file: Path, *more: str) -> int:
    return main(["--state", str(tmp_path / "new"), "restore", str(file), *more])


def test_a_new_cluster_has_all_of_the_old_one(
    old: Old, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert old.file.stat().st_mode & 0o777 == 0o600
    assert run_restore(tmp_path, old.file) == 0
    command = shlex.join(["hardway", "--state", str(tmp_path / "new"), "up"])
    assert capsys.readouterr().out.endswith(
        f"`{command}` to start the cluster.\nThe following could not be restored:\n"
        "  claim default/of-tmp: its data is in /tmp/data, which a host keeps only in memory\n"
    )
    state = State("lab", tmp_path / "new")
    for host in TOPOLOGY.by_role("controller"):
        data = state.host(host.name) / "var-lib" / "etcd"
        assert data.stat().st_mode & 0o777 == 0o700
        assert any("/registry/a" in line for line in dump_database(data))
    layout.generate(state.root, TOPOLOGY.cluster_names())
    for name in archive.KEYS:
        assert (state.root / "pki" / name).read_bytes() == (old.state.root / "pki" / name).read_bytes()
    for worker in ("worker-0", "worker-2"):
        assert described(volumes_of(state, worker)) == described(volumes_of(old.state, worker)) != {}
    assert [(each.references, each.digest) for each in stored.current(state.images)] == [
        (each.references, each.digest) for each in stored.current(old.state.images)
    ]
    assert images.pushed(TOPOLOGY, state) == ["localhost:5000/shop/web:1"]
    assert list(Folders(TOPOLOGY, state).copies()) == ["mine.yaml"]
    assert (state.host("worker-2") / "root/mnt/rows/table").read_text() == "rows of a hostPath"


def test_a_folder_of_the_user_is_not_called_a_cluster(
    old: Old, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "new/hosts").mkdir(parents=True)
    (tmp_path / "new/hosts/inventory.ini").touch()
    assert run_restore(tmp_path, old.file) == 1
    assert "not the state folder" in capsys.readouterr().err


def test_other_tools_read_the_file(old: Old, tmp_path: Path) -> None:
    check = f"tar -xf {old.file} && sha256sum --check --strict SHA256SUMS && tar -czf again.tgz *"
    subprocess.run(["sh", "-c", check], cwd=tmp_path, check=True, capture_output=True)
    assert run_restore(tmp_path, tmp_path / "again.tgz") == 0


def test_volumes_move_in_a_smaller_cluster(
    old: Old, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_restore(tmp_path, old.file, "--controllers=1", "--workers=2") == 0
    assert "The volumes of worker-2 are now on worker-1." in capsys.readouterr().out
    state = State("lab", tmp_path / "new")
    assert (volumes_of(state, "worker-1") / "pvc-b/data/rows").read_text() == "rows of pvc-b"
    assert (state.host("worker-2") / "successor").read_text() == "worker-1", "`up` gives it the hostPath too"
    assert not state.host("controller-1").exists()
    data = state.host("controller-0") / "var-lib/etcd"
    [line] = list(dump_database(data, prefix=b"/registry/persistentvolumes/pvc-b", values=True))[1:]
    assert localpath.hostname_of(json.loads(line.partition(": ")[2])) == "worker-1"


def changed(data: bytes, change: Callable[[dict[str, bytes]], object]) -> bytes:
    """A backup whose members have gone through `change`."""
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        files = {each.name: tar.extractfile(each).read() for each in tar}  # type: ignore[union-attr]
    change(files)
    return archives.tar(files)


def of_format_1(files: dict[str, bytes]) -> None:
    network = json.loads(files["about.json"])["network"]
    for name in files.keys() - {*archive.KEYS, "snapshot.db"}:
        del files[name]
    files["about.json"] = json.dumps({"format": 1, "cluster": "lab", "network": network}).encode()


@pytest.mark.parametrize("format_1", [False, True])
def test_what_is_gone_is_listed_and_claims_get_empty_volumes(
    old: Old, tmp_path: Path, capsys: pytest.CaptureFixture[str], format_1: bool
) -> None:
    file = old.save(tmp_path / "small.tar", save.PARTS)
    if format_1:
        file.write_bytes(changed(file.read_bytes(), of_format_1))
    assert run_restore(tmp_path, file) == 0
    said = capsys.readouterr().out
    assert "claim default/of-pvc-a: its data; the volume is empty" in said and "deleted" not in said
    assert ("loaded and pushed images" if format_1 else "pushed images: localhost:5000/shop/web:1") in said
    state = State("lab", tmp_path / "new")
    assert [(name, about[0]) for name, about in described(volumes_of(state, "worker-2")).items()] == [
        ("pvc-b", "drwxrwxrwx")
    ]
    assert stored.current(state.images) == []


def test_objects_that_do_not_fit_to_the_network_are_refused(old: Old, tmp_path: Path) -> None:
    other = replace(TOPOLOGY, network=replace(TOPOLOGY.network, services=IPv4Network("10.99.0.0/24")))
    with pytest.raises(BackupError, match=r"need network.services: 10.32.0.0/24, but .* 10.99.0.0/24"):
        restore.into_local_cluster(old.file, other, State("lab", tmp_path))
    assert {path.name for path in tmp_path.iterdir() if path.is_dir()} == {"images"}


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (lambda data: b"", "is not a Hardway backup, or it is damaged"),
        (lambda data: b"x" * 5000, "is not a Hardway backup"),
        (lambda data: data[: len(data) // 2], "is not a Hardway backup"),
        (lambda data: gzip.compress(data)[:-4], "is not a Hardway backup"),
        (
            lambda data: data.replace(b"rows of pvc-b", b"rows of pvc-c"),
            "'volumes/worker-2.tar' has the wrong checksum",
        ),
        (
            lambda data: data.replace(b"aescbc", b"aescbd").replace(b"secretbox", b"secretboy"),
            "encryption-config",
        ),
        (lambda data: data.replace(b'"format": 6', b'"format": 9'), "has format 9, but only formats up to 6"),
        (lambda data: data.replace(b'"format": 6', b'"format": 1'), "'about.json' has the wrong checksum"),
        (lambda data: changed(data, lambda files: files.pop("ca-key.pem")), "ca-key.pem is missing"),
        (lambda data: changed(data, lambda files: files.pop("registry.tar")), "'registry.tar' is missing"),
        (lambda data: changed(data, lambda files: files.pop("SHA256SUMS")), "SHA256SUMS is missing"),
        (
            lambda data: changed(data, lambda files: files.update({"about.json": b"[]"})),
            "is not a Hardway backup",
        ),
        (
            lambda data: changed(data, of_format_1).replace(b"/registry/a", b"/registry/b"),
            "the snapshot cannot be restored",
        ),
    ],
)
def test_a_file_that_is_no_whole_backup_is_refused(
    old: Old, tmp_path: Path, capsys: pytest.CaptureFixture[str], damage: Callable[[bytes], bytes], words: str
) -> None:
    file = tmp_path / "bad.tar"
    file.write_bytes(damage(old.file.read_bytes()))
    assert run_restore(tmp_path, file) == 1
    [line] = capsys.readouterr().err.splitlines()
    assert re.search(words, line)
    assert {path.name for path in (tmp_path / "new").iterdir() if path.is_dir()} == {"images"}


@pytest.mark.parametrize("packed", [False, True])
def test_any_damage_gives_one_line_or_does_no_harm(old: Old, tmp_path: Path, packed: bool) -> None:
    def read(data: bytes) -> dict[str, bytes]:
        (tmp_path / "file").write_bytes(data)
        content = archive.read(tmp_path / "file", tmp_path / "out")
        return {name: (content.folder / name).read_bytes() for name in content.names}

    whole = gzip.compress(old.file.read_bytes()) if packed else old.file.read_bytes()
    random, good, refused = Random(packed), read(whole), 0
    filled = [at for at, byte in enumerate(whole) if byte]
    for _ in range(100):
        data = bytearray(whole)
        data[random.choice(filled)] = random.randrange(256)
        try:
            assert read(data[: random.choice([len(data), len(data), random.choice(filled)])]) == good
        except BackupError as error:
            refused += 1
            assert "\n" not in str(error)
    assert refused > 80


@pytest.mark.parametrize(
    ("days", "words"), [(0, "no etcd member could provide"), (9999, "renews certificates")]
)
def test_expired_certificates_are_named_as_the_cause(
    old: Old,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    days: int,
    words: str,
) -> None:
    monkeypatch.setattr("hardway.status.inspector.utc_now", lambda: utc_now() + timedelta(days))
    assert main(["--state", str(old.state.root), "backup", str(tmp_path / "lab.tar")]) == 1
    assert words in capsys.readouterr().err
