"""Our kubelet and the real one evict the same pods in the same order.

Each worker gets a small disk of its own, and a small share of memory for pods. The pressure is not made by
the scenario's pods, so it lasts until all of them are evicted. A shortage of process ids needs no load: the
worker sees a lower `pid_max`.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator

import pytest
import yaml

from apimachinery import objects as o
from apimachinery.objects import Object
from ociimage.substitutes import own_name
from tests.e2e.cluster import SMALL, Cluster, eventually
from tests.programs.identity import assert_real_kubelet
from tests.support.seeds import sample

OURS, REAL = NODES = ("worker-0", "worker-1")
NO_ADDONS = dict.fromkeys(("dns", "metrics", "ingress", "webui"), False)
pytestmark = [
    pytest.mark.own_cluster(hosts=SMALL, real_kubelets=[REAL], addons=NO_ADDONS),
    pytest.mark.needs("root", "/dev/loop-control", "kubelet"),
    pytest.mark.minutes(4),
]

CONFIG = "/etc/kubernetes/kubelet-config.yaml"
MACHINE_MEMORY = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
SETTINGS = {
    "systemReserved": {"memory": str(MACHINE_MEMORY - (500 << 20))},
    "mergeDefaultEvictionSettings": False,
    "evictionHard": {
        "memory.available": "250Mi",
        "nodefs.available": "60Mi",
        "nodefs.inodesFree": "2000",
        "pid.available": "1000",
    },
    "evictionSoft": {"imagefs.available": "100Mi"},
    "evictionSoftGracePeriod": {"imagefs.available": "15s"},
    "evictionMaxPodGracePeriod": 3,
    "evictionPressureTransitionPeriod": "1s",
    "imageMinimumGCAge": "1s",
    "volumeStatsAggPeriod": "2s",
}
# To reclaim one of these would end a scenario's pressure.
REMOVE_OTHER_IMAGES = """
images() { ctr -n k8s.io images "$@"; }
needed=$(images list | awk '/busybox|pause/ {print $3}')
images remove --sync $(images list | grep -v -F "$needed" | awk 'NR > 1 {print $1}')
"""
OWN_DISK = """
mkdir /run/disk
truncate -s 1G /var/log/disk
mkfs.ext4 -q -m 0 -N 20000 /var/log/disk
mount -o loop /var/log/disk /run/disk
for name in kubelet containerd; do
    cp -a /var/lib/$name /run/disk/$name
    mount --bind /run/disk/$name /var/lib/$name
done
mkdir /run/disk/ballast
"""
LEAVE_MEBIBYTES = "fallocate -l $(($(df -m --output=avail /run/disk | tail -1) - {}))M /run/disk/ballast/file"
TAKE_INODES = "cd /run/disk/ballast; seq $(($(df --output=iavail . | tail -1) - 500)) | xargs touch"
LOWER_PID_MAX = "echo 1000 > /run/pid_max; mount --bind /run/pid_max /proc/sys/kernel/pid_max"
HIGH = {"priorityClassName": "high"}


def write(path: str, mebibytes: int) -> str:
    return f"dd if=/dev/zero of={path} bs=1M count={mebibytes} conv=fsync"


def pod(script: str, needs: Object | None = None, **spec: object) -> Object:
    """The spec of a pod with the volumes /disk and /memory. It stays after its script."""
    container = {
        "name": "main",
        "image": "busybox:1.35",
        "command": ["sh", "-c", f"{script}; echo done; exec sleep 3600"],
        "resources": needs or {},
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("disk", "memory")],
    }
    volumes = [
        {"name": "disk", "emptyDir": {"sizeLimit": "20Mi"}},
        {"name": "memory", "emptyDir": {"medium": "Memory"}},
    ]
    usual = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1}
    return {**usual, "containers": [container], "volumes": volumes, **spec}


def on_workers(cluster: Cluster, script: str) -> None:
    for node in NODES:
        cluster.on_host(node, "sh", "-ec", script, timeout=300)


def create(cluster: Cluster, pods: dict[str, Object], label: str = "scenario") -> None:
    items = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"{name}.{node}", "labels": {label: ""}},
            "spec": {**spec, "nodeName": node},
        }
        for name, spec in sorted(pods.items())  # not in the order of their eviction
        for node in NODES
    ]
    cluster.kubectl(
        "create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )


def pod_stats(cluster: Cluster, node: str) -> list[Object]:
    return json.loads(cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/stats/summary"))["pods"]


def start(cluster: Cluster, pods: dict[str, Object], label: str = "scenario") -> None:
    """Run the pods on both workers, and wait until both kubelets have measured them."""
    create(cluster, pods, label)
    for name in (f"{name}.{node}" for name in pods for node in NODES):
        eventually(name, lambda name=name: "done" in cluster.kubectl("logs", name), 180, pause=2)
    done_at = time.time()

    def is_measured(node: str) -> bool:
        samples = [
            sample
            for each in pod_stats(cluster, node)
            if each["containers"]
            for sample in (each["memory"], each["containers"][0]["rootfs"])
        ]
        return all(o.parse_time(sample["time"]) > done_at + 4 for sample in samples)

    eventually("the pods are measured", lambda: all(map(is_measured, NODES)), 180, pause=3)


def evictions(cluster: Cluster) -> dict[str, dict[str, str]]:
    """For each worker, the evicted pods in order, with the first sentence of their reason."""
    events = cluster.get("events", "--field-selector=reason=Evicted")["items"]
    found: dict[str, dict[str, str]] = {node: {} for node in NODES}
    # The timestamp has whole seconds, so the order of the writes decides between two evictions in one second.
    events.sort(key=lambda event: (event["firstTimestamp"], int(event["metadata"]["resourceVersion"])))
    for event in events:
        name, node = event["involvedObject"]["name"].split(".")
        found[node].setdefault(name, event["message"].partition(". ")[0])
    return found


def until_evicted(cluster: Cluster, count: int) -> dict[str, dict[str, str]]:
    def is_reached() -> bool:
        found = evictions(cluster)
        assert min(map(len, found.values())) >= count, found
        return True

    eventually("the pods are evicted", is_reached, 300, pause=5)
    return evictions(cluster)


def until_relieved(cluster: Cluster) -> None:
    def true_conditions() -> list[str]:
        conditions = [each for node in cluster.get("nodes")["items"] for each in node["status"]["conditions"]]
        return [each["type"] for each in conditions if each["status"] == "True"]

    eventually("no pressure", lambda: true_conditions() == ["Ready", "Ready"], 180, pause=3)


@pytest.fixture(scope="module")
def small_workers(cluster: Cluster) -> Cluster:
    on_workers(cluster, REMOVE_OTHER_IMAGES)
    for node in NODES:
        cluster.on_host(node, "systemctl", "stop", "kubelet", "containerd")
        config = yaml.safe_dump(yaml.safe_load(cluster.on_host(node, "cat", CONFIG)) | SETTINGS)
        cluster.on_host(node, "sh", "-ec", f'printf %s "$0" > {CONFIG}; {OWN_DISK}', config, timeout=300)
        cluster.on_host(node, "systemctl", "start", "containerd", "kubelet")
    cluster.kubectl("create", "priorityclass", "high", "--value=1000")
    # This pod is never evicted. It keeps the image in use, and takes memory when a scenario says so.
    hold_memory = pod("true", priorityClassName="system-node-critical")
    hold_memory["volumes"][1] = {"name": "memory", "hostPath": {"path": "/run/ballast"}}
    on_workers(cluster, "mkdir /run/ballast; mount -t tmpfs -o size=300m ballast /run/ballast")
    start(cluster, {"critical": hold_memory}, label="lasting")
    assert_real_kubelet("kubelet " + cluster.get("node", REAL)["status"]["nodeInfo"]["kubeletVersion"])
    return cluster


@pytest.fixture
def workers(small_workers: Cluster) -> Iterator[Cluster]:
    yield small_workers
    on_workers(
        small_workers,
        "find /run/disk/ballast /run/ballast -type f -delete; umount /proc/sys/kernel/pid_max || :",
    )
    small_workers.kubectl("delete", "pods", "-l", "scenario", "--now", timeout=300)
    until_relieved(small_workers)
    small_workers.kubectl("delete", "--raw", "/api/v1/namespaces/default/events")


def test_finished_pods_and_unused_images_go_before_any_pod(workers: Cluster) -> None:
    def leftovers(node: str) -> list[str]:
        listed = workers.on_host(
            node, "sh", "-c", "ctr -n k8s.io images list -q; find /run/disk -name leftover"
        )
        return [word for word in ("nginx", "leftover") if word in listed]

    finished = pod(write("/leftover", 80) + "; exit")
    finished["containers"][0]["image"] = own_name("nginx:stable")  # the real kubelet finds no substitute
    create(workers, {"finished": finished})
    workers.kubectl(
        "wait",
        "pods",
        "-l",
        "scenario",
        "--for=jsonpath={.status.phase}=Succeeded",
        "--timeout=5m",
        timeout=330,
    )
    # The real kubelet looks for new images at its start, and then every five minutes. It would keep this one
    # as too young, and evict a pod in the moment before containerd has freed the container's files.
    on_workers(workers, "systemctl restart kubelet")
    start(workers, {"running": pod("true")})
    assert [leftovers(node) for node in NODES] == [["nginx", "leftover"]] * 2
    on_workers(workers, LEAVE_MEBIBYTES.format(50))
    eventually("the space is reclaimed", lambda: not any(map(leftovers, NODES)), 180, pause=5)
    until_relieved(workers)
    assert evictions(workers) == {OURS: {}, REAL: {}}
    assert workers.get("pod", f"finished.{OURS}")["status"]["phase"] == "Succeeded"


PROCESSES = {"most": 30, "less": 5, "important": 50}


def processes(name: str) -> str:
    return f"for n in $(seq {PROCESSES[name]}); do sleep 3600 & done"


def until_processes_are_counted(cluster: Cluster) -> None:
    """The order depends on these counts, which have no time of their own in the summary."""

    def are_counted(node: str) -> bool:
        counts = {
            each["podRef"]["name"]: each.get("process_stats", {}).get("process_count", 0)
            for each in pod_stats(cluster, node)
        }
        return all(counts.get(f"{name}.{node}", 0) >= count for name, count in PROCESSES.items())

    eventually("the processes are counted", lambda: all(map(are_counted, NODES)), 180, pause=3)


# The resource, what makes it scarce, and the pods in the order of their eviction.
SCENARIOS = {
    "memory": (
        "memory",
        "",
        {
            "most": pod(write("/memory/a", 30)),
            "less": pod(write("/memory/a", 40), {"requests": {"memory": "30Mi"}}),
            "important": pod(write("/memory/a", 40), **HIGH),
            "within-request-of-pod": pod(write("/memory/a", 20), resources={"requests": {"memory": "40Mi"}}),
            "within-request": pod("true", {"requests": {"memory": "60Mi"}}),
        },
    ),
    "disk": (
        "ephemeral-storage",
        LEAVE_MEBIBYTES.format(5),
        {
            "volume": pod(write("/disk/a", 8)),
            "layer": pod(write("/a", 4)),
            "important": pod(write("/disk/a", 12), **HIGH),
            "within-request": pod(write("/a", 12), {"requests": {"ephemeral-storage": "30Mi"}}),
        },
    ),
    "soft": (
        "ephemeral-storage",
        LEAVE_MEBIBYTES.format(75),
        {"most": pod(write("/a", 8)), "less": pod("true")},
    ),
    "inodes": (
        "inodes",
        TAKE_INODES,
        {
            "volume": pod("cd /disk; touch $(seq 400)"),
            "layer": pod("touch $(seq 200)"),
            "large": pod(write("/disk/a", 8)),
        },
    ),
    "pids": (
        "pids",
        LOWER_PID_MAX,
        {
            "most": pod(processes("most")),
            "less": pod(processes("less")),
            "important": pod(processes("important"), **HIGH),
        },
    ),
}


@pytest.mark.parametrize("name", sample(SCENARIOS, 1))
def test_the_order_of_evictions(workers: Cluster, name: str) -> None:
    resource, pressure, pods = SCENARIOS[name]
    start(workers, pods)
    if resource == "pids":
        until_processes_are_counted(workers)
    if pressure:
        on_workers(workers, pressure)
    else:  # only a pod can fill the cgroup of all pods
        for node in NODES:
            workers.kubectl("exec", f"critical.{node}", "--", "sh", "-c", write("/memory/a", 270))
    found = {node: list(evicted.items()) for node, evicted in until_evicted(workers, len(pods)).items()}
    expected = [(each, f"The node was low on resource: {resource}") for each in pods]
    assert found == {OURS: expected, REAL: expected}, found


def test_a_pod_is_evicted_for_its_own_limits(workers: Cluster) -> None:
    limit = {"limits": {"ephemeral-storage": "4Mi"}}
    one_of_two = pod(write("/a", 6), limit)
    one_of_two["containers"].append(pod("true", limit)["containers"][0] | {"name": "idle"})
    over = {"volume": pod(write("/disk/a", 22)), "pod": pod(write("/a", 6), limit), "container": one_of_two}
    create(
        workers, {**over, "below": pod(write("/a", 2), limit), "in-memory": pod(write("/memory/a", 6), limit)}
    )
    found = until_evicted(workers, len(over))
    assert found[OURS] == found[REAL]
    assert set(found[OURS]) == set(over)
