"""A backup has the topology, the hosts' files and the images. One from elsewhere stays in its folder."""

from __future__ import annotations

import io
import tarfile
import tempfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from componentbase.version import NEWEST
from deploy import topology
from deploy.backup import archive, building, save
from deploy.bringup import applied, clusters, doctor, registries
from deploy.bringup.plan import Plan
from deploy.hosts import files
from deploy.hosts.edits import Edits
from deploy.images import stored
from deploy.images.cleanup import Workers
from deploy.images.load import Loader
from deploy.plan import folder as state_folder
from deploy.plan import sizes, versions
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.cli.app import main
from tests.deploy import archives
from tests.deploy.backup.oldcluster import TOPOLOGY, Old, volumes_of
from tests.ociimage.making import described

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]
DEFAULT = clusters.read(clusters.DEFAULT)
DUAL = {"network": DEFAULT["network"] | {"ipFamily": "dual"}}
DROP_IN = "systemd/etcdlite.service.d/mine.conf"


def back_up(mine: Old, *, has_topology: bool = True, **fields: object) -> None:
    file = mine.file.with_name("mine.yaml")
    file.write_text(yaml.safe_dump(DEFAULT | fields))
    with tempfile.TemporaryDirectory() as folder:
        source = mine.source(mine.hosts(Path(folder)), topology.load(file))
        save.save(replace(source, topology_file=file if has_topology else None), mine.file, (), print)


def restore(mine: Old, *options: str, code: int = 0, into: str = "new") -> State:
    state = State("lab", mine.file.with_name(into))
    assert main(["--state", str(state.root), "restore", str(mine.file), *options]) == code
    return state


def next_topology(state: State) -> Topology:
    """The topology that `up` will apply, which must be the applied one."""
    found = topology.load(applied.named_file(state.root) or clusters.find(None, None, state.root))
    assert found == applied.load(state.root)
    return found


@pytest.mark.parametrize(
    ("number", "saved", "given", "expected"),
    [
        (archive.FORMAT, "", "", NEWEST),
        (archive.FORMAT, "1.35", "", "v1.35.0"),
        (archive.FORMAT, "1.35", "1.36", "v1.36.0"),
        (archive.FORMAT, "1.36", "1.35", None),
        (5, "", "", "v1.36.0"),
        (5, "1.35", "", "v1.35.0"),
    ],
)
def test_a_restored_cluster_has_the_version_of_its_backup(
    mine: Old, monkeypatch: pytest.MonkeyPatch, number: int, saved: str, given: str, expected: str | None
) -> None:
    with monkeypatch.context() as patch:
        if number < archive.FORMAT:
            patch.setattr(save, "About", lambda _, *fields: archive.About(number, *fields[:-1]))
        back_up(mine, **({"kubernetesVersion": saved} if saved else {}))
    (file := mine.file.with_name("given.yaml")).write_text(f"kubernetesVersion: '{given}'" if given else "{}")
    state_folder.record_version(mine.state.root, "v1.37.1")
    line = ["--state", str(mine.state.root), "--topology", str(file), "restore", "--replace", str(mine.file)]
    assert main(line) == (0 if expected else 1)
    assert versions.kept(mine.state.root) == (expected or "v1.37.1")
    assert not expected or state_folder.recorded_version(mine.state.root / "kept/before-restore") == "v1.37.1"


def write(base: Path, contents: Mapping[str, str]) -> None:
    for name, text in contents.items():
        (base / name).parent.mkdir(parents=True, exist_ok=True)
        (base / name).write_text(text)


def prepare(state: State, name: str) -> Path:
    """Give a host the files of `up`."""
    plan, host = Plan(TOPOLOGY, state), TOPOLOGY.host(name)
    files.prepare(state.host(name), plan.files(host, doctor.machine()), plan.units(host))
    registries.configure(state.host(name), TOPOLOGY)
    return state.host(name)


def test_all_files_come_back_but_those_that_can_be_made_again(mine: Old) -> None:
    own = (
        "etc/kubernetes/tokens.csv",
        "root/usr/local/bin/crictl",
        "var-lib/kubelet/seccomp/a",
        "var-lib/-x\\n",
    )
    again = (
        "var-lib/etcd/member/old",
        "var-lib/kubelet/pods/a",
        "var-log/kubelet.log",
        "root/usr/__pycache__/a",
    )
    base = prepare(mine.state, "controller-0")
    write(base, dict.fromkeys((*own, *again), "text"))
    (base / "root/usr/local/bin/crictl").chmod(0o4711)
    (base / "root/usr/local/bin/link").symlink_to("/bin/sh")
    prepare(mine.state, "worker-1")
    back_up(mine)
    content = archive.read(mine.file, mine.file.with_name("unpacked"))
    assert [tar.stem for tar in content.below(archive.FILES)] == ["controller-0", "worker-0"]
    with tarfile.open(content.below(archive.FILES)[0]) as tar:
        assert {each.name for each in tar if each.isfile()} == set(own)
    new = restore(mine, "--controllers=4")
    for name in ("controller-0", "controller-3"):
        assert described(new.host(name) / "root/usr/local") == described(base / "root/usr/local")
    key = "pki/apiserver-key.pem"  # the user's second certificate is for it
    assert (new.root / key).read_bytes() == (mine.state.root / key).read_bytes()


def test_edits_hold_on_the_same_hosts(mine: Old, capsys: pytest.CaptureFixture[str]) -> None:
    base, moved = prepare(mine.state, "controller-0"), "--data-dir=/var/lib/moved --wal-dir=/var/lib/wal"
    write(base, {DROP_IN: f"[Service]\nExecStart=\nExecStart=/bin/etcd {moved}\n", "etc/hosts": "mine"})
    write(base, {"var-lib/moved/member/old": "", "var-lib/wal/old": ""})
    back_up(mine)
    same = restore(mine).host("controller-0")
    assert Edits(same).edited() == Edits(base).edited() != [] and Edits(same).disabled() == []
    assert (same / "var-lib/moved/member/db").exists() and any(same.glob("var-lib/wal/*.wal"))
    assert not any(same.rglob("old"))
    smaller = restore(mine, "--controllers=1", into="smaller").host("controller-0")
    assert Edits(smaller).edited() == [] and (smaller / "var-lib/etcd/member/db").exists()
    assert (smaller / "etc/hardway/former-edits/etc/hosts").read_text() == "mine"
    assert "your edits to /etc/hosts, /etc/systemd" in capsys.readouterr().out


def test_an_edited_encryption_configuration_is_not_reported_as_lost(
    mine: Old, capsys: pytest.CaptureFixture[str]
) -> None:
    with Edits(prepare(mine.state, "controller-0")).place(building.USUAL_ENCRYPTION).open("a") as file:
        file.write("# rotated\n")
    back_up(mine)
    smaller = restore(mine, "--controllers=1").host("controller-0")
    assert Edits(smaller).services(), "the backup has the record of a host with edits"
    assert "your edits" not in capsys.readouterr().out


@pytest.mark.parametrize("has_topology", [True, False])
def test_a_copy_has_the_settings_and_its_own_ports(mine: Old, has_topology: bool) -> None:
    back_up(mine, has_topology=has_topology, **DUAL, kubelet={"maxPods": 9}, localRegistry=5001)
    copy = next_topology(restore(mine, "--name=copy", "--controllers=1"))
    assert (copy.name, copy.network.ip_family, len(copy.hosts)) == ("copy", "dual", 5)
    assert copy.kubelet == ({"maxPods": 9} if has_topology else {})
    assert copy.outside != TOPOLOGY.outside and copy.local_registry not in (5000, 5001)


def test_the_users_topology_wins_and_may_rename_a_worker(mine: Old, tmp_path: Path) -> None:
    write(mine.state.host("worker-2"), {"etc/mine": "text"})
    back_up(mine, kubelet={"maxPods": 9})
    (tmp_path / "other.yaml").write_text(yaml.safe_dump(DEFAULT).replace("worker-2", "renamed"))
    new = restore(mine, "--topology", str(tmp_path / "other.yaml"))
    assert next_topology(new).kubelet == {} and not new.host("worker-2").exists()
    for name in ("etc/mine", "root/mnt/rows/table", "var-lib/local-path/pvc-b/data/rows", "renamed.json"):
        assert (new.host("renamed") / name).exists()


def test_replace_goes_back_to_the_backup_and_keeps_a_whole_cluster(mine: Old, tmp_path: Path) -> None:
    def web(root: Path) -> str:
        return next(each.digest for each in stored.current(root / "images") if name in each.references)

    name, root = "docker.io/library/web:1", mine.state.root
    back_up(mine, kubelet={"maxPods": 9})
    good = web(root)
    Loader(root / "images", Workers((), set, embedded=True)).run(
        [str(archives.oci(tmp_path / "i", name, text=b"bad"))], None
    )
    later = sizes.sized(DEFAULT, 3, 4) | {"outside": "127.0.0.1:7443"}
    applied.Snapshot.of(clusters.write(root, later)).record(root)
    broken, before = web(root), next_topology(mine.state)
    now = next_topology(restore(mine, "--replace", into="old"))
    assert (now.kubelet, now.hosts, now.outside) == ({"maxPods": 9}, TOPOLOGY.hosts, before.outside)
    assert web(root) == good != broken == web(root / "kept/before-restore")
    assert next_topology(State("lab", root / "kept/before-restore")) == before


def test_the_command_after_an_interrupted_restore_has_its_topology(mine: Old) -> None:
    back_up(mine, hosts=sizes.sized(DEFAULT, 3, 4)["hosts"])
    (mine.state.root / "restoring").mkdir()
    ready = restore(mine).root.rename(mine.state.root / "restoring/ready")
    (ready / applied.APPLIED).unlink()
    assert main(["--state", str(mine.state.root), "pki", "generate"]) == 0
    assert (mine.state.root / "pki/worker-3/kubelet.pem").exists()


def test_what_names_the_machine_is_shown_and_needs_consent(
    mine: Old, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shares, units = (
        [{"folder": "site", "at": "/site", "writable": True}],
        {"scheduler": {"exec": "/opt/mine"}},
    )
    back_up(mine, shares=shares, units=units, runtimeClasses={"odd": {"program": "odd\x1b[2J"}})
    new, said = restore(mine, code=1), capsys.readouterr().err
    assert f"'{tmp_path}/site' at '/site', writable" in said and "units.scheduler.exec: '/opt/mine'" in said
    assert "runtimeClasses.odd" in said and "\x1b" not in said and "--trust-topology" in said
    assert not any(new.root.glob("*.yaml")) and not (new.root / "hosts").exists()
    assert next_topology(restore(mine, "--trust-topology")).shares[0].folder == tmp_path / "site"
    restore(mine, "--replace")  # this cluster has them already


def tar_of(entries: Mapping[str, str], outside: Path) -> bytes:
    """An entry is a link if it has a target. OUT stands for the folder `outside`."""
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w") as tar:
        for name, target in entries.items():
            info = tarfile.TarInfo(name.replace("OUT", str(outside)))
            info.type = tarfile.SYMTYPE if target else tarfile.REGTYPE
            info.linkname = target.replace("OUT", str(outside))
            tar.addfile(info)
    return file.getvalue()


UP = "../" * 30 + "OUT"


@pytest.mark.parametrize(
    "tars",
    [
        {"files/worker-0": {"OUT/a": "", f"{UP}/b": ""}},
        {"files/worker-0": {"root/mnt": "OUT", "root/mnt/a": ""}},
        {"files/worker-2": {"root/mnt": UP}},
        {"files/worker-0": {"var-lib": "OUT", "etc": UP, "etc-work": "OUT", "systemd": UP}},
        {"hostpaths/worker-0": {"var-lib/local-path": "OUT", "var-log/supervisor.log": "OUT/log"}},
        {"files/controller-0": {"etc/kubernetes": "other", "etc/other": UP, "var-lib/etcd": "OUT"}},
        {"files/controller-0": {"etc/kubernetes/addons": UP, "etc/kubernetes/pki": "OUT/new"}},
        {"files/controller-0": {"root/keys": UP}},
        {"files/controller-0": {"var-lib/disk": "OUT"}},
    ],
)
def test_a_backup_from_elsewhere_writes_nothing_outside(
    mine: Old, tmp_path: Path, tars: Mapping[str, Mapping[str, str]]
) -> None:
    (outside := tmp_path / "outside").mkdir()
    etcd = {"data-dir": "/var/lib/disk/etcd", "wal-dir": f"/{UP}/wal".replace("OUT", str(outside))}
    units = {"etcdlite": {"flags": etcd}, "apiserver": {"flags": {"encryption-provider-config": "/keys/a"}}}
    back_up(mine, units=units)
    content = archive.read(mine.file, tmp_path / "unpacked")
    members = {name: (content.folder / name).read_bytes() for name in content.names if name != archive.SUMS}
    members |= {f"{name}.tar": tar_of(entries, outside) for name, entries in tars.items()}
    with archive.writing(mine.file) as writer:
        for name, data in members.items():
            writer.add(name, data)
    new = State("lab", tmp_path / "new")
    if main(["--state", str(new.root), "restore", str(mine.file), "--controllers=1"]) == 0:
        assert (volumes_of(new, "worker-0") / "pvc-a/data/rows").exists()
        # `up` would write through these.
        for path in ("etc/kubernetes/pki", "etc-work", "systemd", "var-log/supervisor.log"):
            assert all((base / path).resolve() == base / path for base in new.root.glob("hosts/*"))
    assert list(outside.iterdir()) == []


def test_the_edits_of_a_worker_do_not_depend_on_the_controllers(mine: Old) -> None:
    write(prepare(mine.state, "worker-0"), {"etc/hosts": "mine"})
    back_up(mine)
    assert Edits(restore(mine, "--controllers=1").host("worker-0")).edited() == ["/etc/hosts"]


def test_edits_stay_if_the_backup_does_not_say_for_which_hosts_they_were_made(mine: Old) -> None:
    write(prepare(mine.state, "controller-0"), {"etc/hosts": "mine"})
    back_up(mine, has_topology=False)
    assert Edits(restore(mine).host("controller-0")).edited() == ["/etc/hosts"]
