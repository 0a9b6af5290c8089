"""The inventory knows each volume's folder and each key, also of hosts that are down."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from apimachinery.objects import Object
from controllers.localpath.plan import SHARED_DIRECTORY
from deploy import topology
from deploy.bringup.clusters import DEFAULT
from deploy.hosts import files, keycopies, programs
from deploy.inventory import kept, keys, places, volumes
from deploy.inventory.folders import Inventory, former_workers
from deploy.inventory.hostfiles import HostFiles
from deploy.plan.state import State
from deploy.plan.units import units_for
from deploy.topology.model import Share
from tests.deploy.backup.objects import by_hand, volume

TOPOLOGY = replace(topology.load(DEFAULT), shares=(Share(Path("/home/me/site"), "/site"),))
WORKERS = [host.name for host in TOPOLOGY.nodes]


@pytest.fixture
def state(tmp_path: Path) -> State:
    return State("lab", tmp_path)


def touch(base: Path, *names: str) -> None:
    for name in names:
        (base / name).parent.mkdir(parents=True, exist_ok=True)
        (base / name).touch()


def inventory_of(state: State, *found: Object, **others: Object) -> Inventory:
    stored = {volumes.STORED_VOLUMES + each["metadata"]["name"]: each for each in found}
    return Inventory.of(
        TOPOLOGY, state, stored | {f"/registry/{kind}/x": each for kind, each in others.items()}
    )


def pod_spec(path: str, *, read_only: bool = False) -> Object:
    mounts = [{"name": "v", "readOnly": read_only}]
    return {"volumes": [{"name": "v", "hostPath": {"path": path}}], "containers": [{"volumeMounts": mounts}]}


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/mnt/rows/", "root/mnt/rows"),
        ("/var/lib/mysql", "var-lib/mysql"),
        ("/var/log/shop", "var-log/shop"),
        ("/link/rows", "var-lib/disk/rows"),
        ("/mnt/../../../srv", "root/srv"),
        ("/loop", "root/loop"),
        *((path, "only in memory") for path in ("/tmp/data", "/dev/shm/data")),
        *((path, "of the machine's kernel") for path in ("/dev/zero", "/dev", "/sys/fs/cgroup")),
        ("/site/uploads", "the machine's folder /home/me/site"),
        *((path, "the node's own files") for path in ("/", "/var", "/var/lib/kubelet/pods", "/etc/hosts")),
    ],
)
def test_where_a_path_lies(state: State, path: str, expected: str) -> None:
    root = state.host("worker-0") / "root"
    root.mkdir(parents=True)
    (root / "link").symlink_to("/var/lib/disk")
    (root / "loop").symlink_to("loop")
    place = places.find(TOPOLOGY, state, "worker-0", path)
    assert str(place.folder) == expected if place.folder else place.reason.endswith(expected)


def test_each_volume_is_in_a_folder_or_is_named(state: State) -> None:
    base = state.host("worker-0")
    touch(base, "root/mnt/rows/inner/a", "root/srv/nightly/a", "root/mnt/far/a", "var-lib/local-path/pvc-a/a")
    remote = {"metadata": {"name": "remote"}, "spec": {"csi": {"driver": "disks"}}}
    metadata = {"name": "x", "namespace": "default"}
    inventory = inventory_of(
        state,
        *(volume("pvc-a", "worker-0"), volume("pvc-b", "gone"), remote, by_hand("tmp", "/tmp/data")),
        *(
            by_hand("rows", "/mnt/rows"),
            by_hand("in", "/mnt/rows/inner"),
            by_hand("far", "/mnt/far", "worker-1"),
        ),
        cronjobs={
            "metadata": metadata,
            "spec": {"jobTemplate": {"spec": {"template": {"spec": pod_spec("/srv/nightly")}}}},
        },
        pods={"metadata": metadata, "spec": pod_spec("/", read_only=True)},
    )
    assert inventory.host_paths("worker-0") == [
        PurePosixPath("root/mnt/rows"),
        PurePosixPath("root/srv/nightly"),
    ]
    assert inventory.host_paths("worker-1") == []
    assert list(inventory.outside(WORKERS)) == [
        "claim default/of-pvc-b: its data is on gone, which is not a worker of the cluster",
        "volume remote: the driver disks has its data",
        "claim default/of-tmp: its data is in /tmp/data, which a host keeps only in memory",
    ]
    assert [each.title for each in inventory.in_memory()] == ["claim default/of-tmp"]


def test_a_volume_of_the_default_class_is_named_only_if_a_share_has_its_data(state: State) -> None:
    for_all = volume("pvc-c", "worker-0")
    for_all["spec"]["local"]["path"] = f"{SHARED_DIRECTORY}/pvc-c"
    del for_all["spec"]["nodeAffinity"]
    inventory = inventory_of(state, volume("pvc-a", "worker-0"), volume("pvc-b", "worker-1"), for_all)
    assert list(inventory.outside(WORKERS)) == []
    kept_in = Path("/home/me/data")
    shares = (Share(kept_in, places.PROVISIONED, hosts=("worker-0",)), Share(kept_in, SHARED_DIRECTORY))
    assert list(replace(inventory, topology=replace(TOPOLOGY, shares=shares)).outside(WORKERS)) == [
        f"claim default/of-{name}: its data is in {folder}/{name}, which is the machine's folder {kept_in}"
        for name, folder in (("pvc-a", places.PROVISIONED), ("pvc-c", SHARED_DIRECTORY))
    ]


def test_a_removed_worker_loses_only_the_files_of_its_node(state: State) -> None:
    own = ("var-lib/containerd/a", "var-lib/kubelet/a", "var-log/kubelet.log", "etc/hostname", "etc-work/a")
    data = (
        "etc/of-the-user/a",
        "root/mnt/of-a-deleted-pod/a",
        "var-lib/etcd/member/a",
        "var-lib/local-path/pvc-orphan/a",
    )
    touch(state.host("worker-0"), *own, *data)
    touch(state.host("worker-1"), *own)
    files.prepare(
        state.host("worker-1"),
        {"/etc/hosts": (b"ours", 0o644)},
        units_for(TOPOLOGY, TOPOLOGY.nodes[1], cgroup_root="/"),
    )
    place = kept.keep_worker(inventory_of(state), "worker-0")
    assert place == state.root / "kept/worker-0"
    assert sorted(str(path.relative_to(place)) for path in place.rglob("a")) == list(data)
    assert kept.keep_worker(inventory_of(state), "worker-1") is None
    touch(state.host("worker-0"), "etc/rows/a")
    again = kept.keep_worker(inventory_of(state, by_hand("rows", "/etc/rows")), "worker-0")
    assert again == state.root / "kept/worker-0.2" and (again / "etc/rows/a").exists()
    assert list(state.root.glob("hosts/*")) == []


def test_a_flag_in_a_drop_in_of_a_host_that_is_down_counts(state: State) -> None:
    folder = state.host("controller-0") / "systemd"
    touch(folder, "apiserver.service", "apiserver.service.d/mine.conf")
    (folder / "apiserver.service").write_text("[Service]\nExecStart=/bin/apiserver\n")
    (folder / "apiserver.service.d/mine.conf").write_text(
        "[Service]\nEnvironment=KEYS=/srv/enc.yaml\nExecStart=\n"
        "ExecStart=/bin/apiserver --encryption-provider-config ${KEYS}\n"
    )
    assert keys.encryption_paths(TOPOLOGY, state, TOPOLOGY.host("controller-0")) == [
        "/srv/enc.yaml",
        "/etc/kubernetes/encryption-config.yaml",
    ]


def pem(key: str) -> str:
    return f"-----BEGIN EC PRIVATE KEY-----\n{key}\n-----END EC PRIVATE KEY-----\n"


@pytest.mark.parametrize(
    ("name", "contents", "copies"),
    [
        ("encryption-config.yaml", ["a", "a", "b", "a", "c"], ["a", "b"]),
        ("ca-key.pem", [pem("a"), pem("b")], [pem("a")]),
        ("ca.pem", ["a", "b"], []),
        ("admin.kubeconfig", ["old\nclient-key-data: a", "renewed\nclient-key-data: a"], []),
        ("admin.kubeconfig", ["client-key-data: a", "client-key-data: b"], ["client-key-data: a"]),
    ],
)
def test_a_replaced_key_leaves_one_copy(
    tmp_path: Path, name: str, contents: list[str], copies: list[str]
) -> None:
    for content in contents:
        files.write_file(tmp_path, tmp_path / "etc" / name, content.encode(), 0o644)
    assert [path.read_text() for path in keycopies.found(tmp_path)] == copies
    assert all(path.stat().st_mode & 0o777 == 0o600 for path in keycopies.found(tmp_path))


@pytest.mark.parametrize("read_only", [(False, True), (True, False)])
def test_a_folder_has_data_if_one_of_its_pods_writes(state: State, read_only: tuple[bool, bool]) -> None:
    first, second = (
        {
            "metadata": {"name": "reader" if each else "writer", "namespace": "default"},
            "spec": pod_spec("/tmp/rows", read_only=each),
        }
        for each in read_only
    )
    inventory = inventory_of(state, pods=first, jobs=second)
    assert [each.title for each in inventory.in_memory()] == ["the hostPath of default/writer"]


@pytest.mark.parametrize(
    ("source", "goes"),
    [
        ({"ephemeral": {"volumeClaimTemplate": {}}}, True),
        ({"persistentVolumeClaim": {"claimName": "of-rows"}}, False),
    ],
)
def test_only_an_ephemeral_volume_goes_with_its_pod(source: Object, goes: bool) -> None:
    pod = {
        "metadata": {"name": "of", "namespace": "default"},
        "spec": {"volumes": [{"name": "rows", **source}]},
    }
    assert volumes.will_be_deleted(by_hand("rows", "/mnt/rows"), [pod]) is goes


def test_a_file_among_the_hosts_is_no_former_worker(state: State) -> None:
    touch(state.root, "hosts/notes", "hosts/worker-9/root/a")
    assert former_workers(TOPOLOGY, state) == ["worker-9"]


@pytest.mark.parametrize("is_ours", [True, False])
def test_a_tool_that_the_user_put_in_place_of_ours_is_kept(state: State, is_ours: bool) -> None:
    name = places.folder_of(programs.LOCAL_BIN / min(programs.NODE_TOOLS))
    touch(state.host("worker-0"), str(name))
    (state.host("worker-0") / name).write_bytes(programs.WRAPPER if is_ours else b"the user's build")
    written = HostFiles(TOPOLOGY, state, "worker-0").written()
    assert (PurePosixPath(name) in written) is not is_ours


def test_a_credential_is_kept_if_the_state_has_lost_its_original(state: State) -> None:
    name = str(places.folder_of("/etc/kubernetes/pki/ca.pem"))
    touch(state.host("worker-0"), name)
    place = kept.keep_worker(inventory_of(state), "worker-0")
    assert place is not None and (place / name).exists()
