"""`restore` fits a backup to another topology. Each test ends with the files of the new cluster."""

from __future__ import annotations

import contextlib
import json
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy import topology
from deploy.backup import archive, etcd, fitting, restore, save, topologies
from deploy.backup.archive import BackupError
from deploy.bringup import clusters, recovery
from deploy.hosts import keycopies, staticpods
from deploy.images import stored
from deploy.inventory import objects, volumes
from deploy.inventory.keys import Keyring
from deploy.plan import losses, sizes
from deploy.plan.folder import has_cluster
from deploy.plan.state import State
from deploy.topology import Topology
from tests.deploy import machines
from tests.deploy.backup.objects import volume
from tests.deploy.backup.oldcluster import TOPOLOGY, VALUES, Old, ShellHost, volumes_of, write_snapshot
from tests.deploy.workers import HOSTNAME, claim_of, node, pod

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]
Hosts = dict[str, ShellHost]
DEFAULT = clusters.read(clusters.DEFAULT)
TWO_WORKERS = topology.parse(sizes.sized(DEFAULT, 1, 2))


def values(prefix: str, *found: Object) -> dict[str, bytes]:
    return {prefix + o.key(each): json.dumps(each).encode() for each in found}


def back_up(mine: Old, hosts: Hosts, more: dict[str, bytes], document: object = DEFAULT) -> None:
    write_snapshot(mine.snapshot, VALUES | more)
    (file := mine.file.with_name("mine.yaml")).write_text(yaml.safe_dump(document))
    save.save(replace(mine.source(hosts), topology_file=file if document else None), mine.file, (), print)


def rewrite(file: Path, changes: dict[str, bytes | None], **about: object) -> None:
    content = archive.read(file, file.with_name("unpacked"))
    found = {name: (content.folder / name).read_bytes() for name in content.names if name != archive.SUMS}
    found[archive.ABOUT] = replace(content.about, **about).encoded()
    with archive.writing(file) as writer:
        for name, data in (found | changes).items():
            if data is not None:
                writer.add(name, data)


def restored(mine: Old, now: Topology = TWO_WORKERS) -> tuple[State, str]:
    new = State("lab", mine.file.with_name("new"))
    return new, "\n".join(restore.into_local_cluster(mine.file, now, new))


def tied_to(new: State, now: Topology = TWO_WORKERS) -> dict[str, str]:
    """The worker of each volume of the default class, by the new cluster's etcd."""
    found = objects.below(objects.from_members(now, new), volumes.STORED_VOLUMES)
    return {o.name(each): volumes.host_of(each) for each in found if volumes.is_provisioned(each)}


NODES = values(objects.NODES, node("worker-0", disk="fast"), node("worker-1"), node("worker-2", disk="only"))
CLAIMS = values(objects.CLAIMS, claim_of(volume("pvc-b", "worker-2")))


def user(disk: str, kind: str = "StatefulSet") -> dict[str, bytes]:
    database = pod("db-0", "pvc-b", on="worker-2", kind=kind or "StatefulSet", nodeSelector={"disk": disk})
    if kind:
        return values(volumes.STORED_PODS, database)
    return values(
        "/registry/deployments/", {"metadata": database["metadata"], "spec": {"template": database}}
    )


@pytest.mark.parametrize(
    ("users", "worker"),
    [
        ({}, "worker-1"),
        (user("fast"), "worker-0"),
        (user("fast", kind=""), "worker-0"),  # a workload that is scaled to zero
        (user("fast", kind="DaemonSet"), "worker-1"),
        (values(volumes.STORED_PODS, pod("web-0", "pvc-a", nodeSelector={HOSTNAME: "worker-0"})), "worker-1"),
        (user("only"), "worker-2"),
    ],
)
def test_the_volumes_of_a_missing_worker_go_where_their_pods_fit(
    mine: Old, hosts: Hosts, users: dict[str, bytes], worker: str
) -> None:
    back_up(mine, hosts, NODES | CLAIMS | users)
    new, said = restored(mine)
    assert tied_to(new) == {"pvc-a": "worker-0", "pvc-b": worker}
    assert [path.parents[4].name for path in new.root.rglob("pvc-b/data/rows")] == [worker]
    assert ("No worker can run all pods of worker-2" in said) is (worker == "worker-2")
    assert (new.host("worker-2") / "successor").read_text() == worker.replace("2", "0")
    expected = recovery.after_restore(new)
    assert expected and len(expected.counts) == sum(key.startswith(volumes.STORED_PODS) for key in users)


def with_address(made: Object, address: str) -> Object:
    return made | {"status": {"addresses": [{"address": address}]}}


@pytest.mark.parametrize(
    ("original", "former"),
    [(DEFAULT, ["worker-2"]), (None, ["joined"]), (machines.DOCUMENT, None)],
    ids=["local", "unknown", "machines"],
)
def test_only_a_backup_that_is_not_of_a_local_cluster_has_workers_by_their_nodes(
    mine: Old, hosts: Hosts, tmp_path: Path, original: object, former: list[str] | None
) -> None:
    others = node("joined"), node("Not_A_Host"), node("boss", **staticpods.NODE_LABELS)
    back_up(
        mine,
        hosts,
        NODES | values(objects.NODES, *others, with_address(node("worker-2"), "10.240.0.29")),
        original,
    )
    document = sizes.without_worker(DEFAULT, "worker-2")
    if original is None:
        document["hosts"] = [*document["hosts"], {"name": "new", "role": "worker", "address": "10.240.0.29"}]
    made = fitting.fitted(archive.read(mine.file, tmp_path / "unpacked"), topology.parse(document))
    assert made.renamed == ({"worker-2": "new"} if original is None else {})
    assert made.former_workers() == former if former else {"joined", "worker-2"} <= set(made.former_workers())


def test_the_files_of_a_host_that_has_no_place_are_named(mine: Old, hosts: Hosts) -> None:
    for name in ("controller-1", "worker-2", "balancer"):
        (mine.state.host(name) / "etc").mkdir(parents=True, exist_ok=True)
        (mine.state.host(name) / "etc/mine").write_text(name)
    back_up(mine, hosts, {})
    now = topology.parse(
        yaml.safe_load(yaml.safe_dump(sizes.sized(DEFAULT, 1, 2)).replace("name: balancer", "name: front"))
    )
    new, said = restored(mine, now)
    assert {path.parents[1].name: path.read_text() for path in new.root.glob("hosts/*/etc/mine")} == {
        "worker-2": "worker-2",
        "front": "balancer",
    }
    assert [line for line in said.splitlines() if "the files of" in line] == [
        "  the files of controller-1: the cluster has no such host"
    ]
    assert "is in" not in said.replace("its data is in /tmp", "") and not (new.root / "kept").exists()


def test_a_cluster_without_workers_keeps_the_folders_of_the_old_ones(mine: Old, hosts: Hosts) -> None:
    back_up(mine, hosts, {})
    new, said = restored(
        mine, replace(TOPOLOGY, hosts=tuple(each for each in TOPOLOGY.hosts if each.role != "worker"))
    )
    assert "claim default/of-pvc-a: the cluster has no worker to store its data" in said
    assert (new.host("worker-2") / "root/mnt/rows/table").exists() and not any(new.root.rglob("successor"))
    assert new.host("worker-1").is_dir()


def test_workers_reach_the_local_registry_under_its_old_name(mine: Old, hosts: Hosts) -> None:
    back_up(mine, hosts, {})
    new, said = restored(mine, replace(TWO_WORKERS, local_registry=5001))
    found = new.root.glob("hosts/*/etc/containerd/certs.d/localhost:5000/hosts.toml")
    assert sorted(path.parents[4].name for path in found) == ["worker-0", "worker-1"]
    assert "can also reach the local registry as localhost:5000" in said


def test_a_backup_brings_no_kubeconfig_and_keeps_a_copy_of_a_key_that_it_replaces(
    mine: Old, hosts: Hosts
) -> None:
    (rotated := mine.state.host("controller-0") / "etc/kubernetes/encryption-config.yaml").write_text("# old")
    hosts["controller-2"].write("/etc/kubernetes/encryption-config.yaml", "# current")
    back_up(mine, hosts, {})
    pki = archive.encoded_files({"admin.kubeconfig": b"exec: program", "mine.pem": b"mine"})
    rewrite(mine.file, {archive.PKI: pki, archive.OTHER_KEYS: archive.encoded_files({"etc/sa.key": b"key"})})
    new, _ = restored(mine)
    base = new.host("controller-0")
    assert sorted(path.name for path in (new.root / "pki").iterdir()) == sorted([*archive.KEYS, "mine.pem"])
    assert [path.read_text() for path in keycopies.found(base)] == ["# old"]
    assert not (base / rotated.relative_to(mine.state.host("controller-0"))).exists()
    assert (base / "etc/sa.key").read_text() == "key" and (new.root / "pki").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize(("number", "is_named"), [(2, True), (3, False)])
def test_a_secret_without_its_key_is_named_for_a_format_that_does_not_name_it(
    mine: Old, hosts: Hosts, number: int, is_named: bool
) -> None:
    back_up(mine, hosts, {})
    write_snapshot(mine.snapshot, VALUES | {"/registry/secrets/a/b": b"k8s:enc:aescbc:v1:lost:" + bytes(32)})
    rewrite(mine.file, {archive.SNAPSHOT: mine.snapshot.read_bytes()}, format=number, lacks=[])
    said = restored(mine)[1]
    assert ("a key that opens secrets/a/b" in said) is ("its data in /mnt/rows" in said) is is_named


def test_a_backup_of_two_ip_families_names_the_setting(mine: Old, hosts: Hosts) -> None:
    back_up(mine, hosts, {})
    rewrite(mine.file, {}, network={"ipv6.pods": "fd00::/56"})
    with pytest.raises(BackupError, match=r"has none\. Set network.ipFamily: dual there"):
        restored(mine)


@pytest.mark.parametrize("part", ["files/worker-0.tar", "volumes/worker-0.tar", "images/loaded-0.tar"])
def test_a_damaged_part_leaves_the_old_cluster_and_no_new_one(mine: Old, hosts: Hosts, part: str) -> None:
    back_up(mine, hosts, {})
    rewrite(mine.file, {part: b"no tar" * 200})
    before = {path: path.is_file() and path.read_bytes() for path in mine.state.root.rglob("*")}
    with pytest.raises(
        BackupError, match="files cannot be restored: tar: " if "files" in part else "backup.tar: "
    ):
        restore.into_local_cluster(mine.file, TOPOLOGY, mine.state, stop_old=contextlib.nullcontext)
    assert {path: path.is_file() and path.read_bytes() for path in mine.state.root.rglob("*")} == before


@pytest.mark.parametrize("cause", ["", "an earlier restore", "this restore"])
def test_after_a_failure_up_can_tell_whether_a_part_is_in_place(mine: Old, hosts: Hosts, cause: str) -> None:
    back_up(mine, hosts, {})
    (new := State("lab", mine.file.with_name("new"))).make()
    if cause == "an earlier restore":
        (new.root / losses.RESTORING / "litter").mkdir(parents=True)
    with pytest.raises(OSError, match="a machine has failed"), restore.unpacked(mine.file, new):
        if cause == "this restore":
            (new.root / "pki").mkdir()
        raise OSError("a machine has failed")
    assert [list(path.iterdir()) for path in new.root.glob(losses.RESTORING)] == [[]] * bool(cause)
    with restore.unpacked(mine.file, new):
        assert has_cluster(new.root) is (cause == "this restore")
    assert not (new.root / losses.RESTORING).exists()


def test_the_old_cluster_is_stopped_only_if_there_is_one_and_its_images_stay(mine: Old, hosts: Hosts) -> None:
    def stop_old() -> contextlib.nullcontext[None]:
        stops.append((new.root / losses.RESTORING / "new/pki").exists())
        return contextlib.nullcontext()

    back_up(mine, hosts, {})
    stops, new = list[bool](), State("lab", mine.file.with_name("new"))
    new.make()
    (new.images / "basic.tar").write_text("ours")
    for _ in range(2):
        restore.into_local_cluster(mine.file, TWO_WORKERS, new, stop_old=stop_old)
    assert stops == [True], "the new cluster is built before the old one stops"
    assert (new.images / "basic.tar").read_text() == "ours" and volumes_of(new, "worker-0").exists()
    assert len(list(new.images.glob(stored.PATTERN))) == len(stored.current(new.images)) == 2
    with pytest.raises(
        restore.ClusterExists, match=r"already exists, with claim default/of-pvc-a, .*of-tmp\. "
    ):
        restore.into_local_cluster(mine.file, TWO_WORKERS, new)


def test_machines_get_the_volumes_whatever_their_pods_need_and_have_no_registry(
    mine: Old, hosts: Hosts, tmp_path: Path
) -> None:
    back_up(mine, hosts, NODES | CLAIMS | user("only"))
    rewrite(mine.file, {"volumes/worker-1.tar": b""})
    now = replace(topology.parse(machines.DOCUMENT), local_registry=5000)
    made = fitting.fitted(archive.read(mine.file, tmp_path / "content"), now)
    assert [tar.stem for tar in made.tars("worker-1")] == ["worker-2"], "an empty tar cannot be unpacked"
    assert made.gone[-1] == "pushed images: localhost:5000/shop/web:1"


def test_the_name_of_a_node_that_is_no_host_name_does_not_become_a_folder(mine: Old, hosts: Hosts) -> None:
    back_up(
        mine, hosts, NODES | CLAIMS | user("none") | values(volumes.STORED_VOLUMES, volume("pvc-b", "../up"))
    )
    new, _ = restored(mine)
    assert tied_to(new)["pvc-b"] == "worker-1" and not (new.root / "up").exists()


def test_an_existing_cluster_without_volumes_is_refused_without_a_list(mine: Old, hosts: Hosts) -> None:
    back_up(mine, hosts, {})
    (new := State("lab", mine.file.with_name("new"))).make()
    (new.root / "pki").mkdir()
    with pytest.raises(restore.ClusterExists, match=r"already exists\. Run `hardway restore --replace "):
        restore.into_local_cluster(mine.file, TWO_WORKERS, new)


@pytest.mark.parametrize(("program", "file"), [(None, "member/db"), ("etcd", "member/snap/db")])
def test_a_member_gets_the_layout_of_the_program_that_will_read_it(
    mine: Old, tmp_path: Path, program: str | None, file: str
) -> None:
    now = replace(TWO_WORKERS, units={"etcdlite": topology.UnitOverride(exec=program)})
    etcd.make_member(mine.snapshot, now, now.hosts[0], tmp_path / "etcd")
    assert list((tmp_path / "etcd").rglob("db")) == [tmp_path / "etcd" / file]


# -- the topology of a copy --------------------------------------------------------------------------------

OWN_CERTIFICATE = {"units": {"apiserver": {"flags": {"tls-cert-file": "/etc/mine.pem"}}}}


@pytest.mark.parametrize(
    ("fields", "name", "is_on_localhost", "has_usual_port"),
    [({}, "copy", False, True), ({}, "lab", True, True), (OWN_CERTIFICATE, "copy", True, False)],
)
def test_a_copy_has_another_address(
    fields: Object, name: str, is_on_localhost: bool, has_usual_port: bool
) -> None:
    original = DEFAULT | {"name": "original", "outside": "127.0.0.1:7443", "localRegistry": "none"} | fields
    assert topologies.renamed(original, "original") == original
    copy = topology.parse(topologies.renamed(original, name))
    assert (copy.outside[0] == "127.0.0.1", copy.outside[1] == 6443) == (is_on_localhost, has_usual_port)
    assert copy.outside[1] != 7443 and not copy.local_registry


@pytest.mark.parametrize(
    ("fields", "line"),
    [
        ({}, ""),
        (
            {"units": {"scheduler": {"flags": {"v": "4"}}}, "registries": {"a.example": {"plainHTTP": True}}},
            "",
        ),
        ({"shares": [{"folder": "/srv", "at": "/site"}]}, "shares: '/srv' at '/site'"),
        ({"registries": {"a.example": {"ca": "/ca.pem"}}}, "registries.a.example.ca: '/ca.pem'"),
        ({"kubelet": {"staticPodPath": "/usr/share"}}, "a daemon's setting names '/usr/share'"),
        ({"outside": "192.0.2.1:6443"}, "outside: 192.0.2.1:6443"),
        ({"hostPorts": [{"port": 80, "listenAddress": "0.0.0.0"}, {"port": 81}]}, "hostPorts: 0.0.0.0:80"),
        ({"runtimeClasses": {"a": {"program": "crun"}}}, "runtimeClasses.a: ['crun']"),
        (
            {"runtimeClasses": {"a": {"shim": "io.containerd.kata.v2"}}},
            "runtimeClasses.a: ['io.containerd.kata.v2']",
        ),
    ],
)
def test_the_settings_that_concern_the_machine(fields: Object, line: str) -> None:
    assert "\n".join(topologies.machine_access(topology.parse(DEFAULT | fields))) == line


def test_a_copy_listens_for_its_host_ports_on_an_address_of_its_own() -> None:
    original = DEFAULT | {"hostPorts": [{"port": 80}]}
    [before], [after] = (
        topology.parse(each).host_ports for each in (original, topologies.renamed(original, "b"))
    )
    assert after == replace(before, listen_address=f"{topology.loopback_of('b')}.1") != before


def test_the_containers_that_ran_at_the_backup_are_restored_as_interrupted(
    mine: Old, hosts: Hosts, tmp_path: Path
) -> None:
    statuses = [{"name": "c", "containerID": "x://1", "state": {"running": {}}, "ready": True}]
    job = {"metadata": {"name": "job", "namespace": "default"}, "status": {"containerStatuses": statuses}}
    back_up(mine, hosts, values("/registry/pods/", job))
    made = fitting.fitted(archive.read(mine.file, tmp_path / "unpacked"), topology.parse(DEFAULT))
    pod = objects.decoded(etcd.values(made.content.snapshot), Keyring(b""))["/registry/pods/default/job"]
    [status] = pod["status"]["containerStatuses"]
    assert (status["lastState"]["terminated"]["reason"], status["ready"]) == ("Interrupted", False)
