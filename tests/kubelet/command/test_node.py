"""The flags for the process, the Node and its resources."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from apimachinery import objects as o
from kubeclient.resources import LEASES, NODES
from kubelet import app
from kubelet.config import flags as field_flags
from kubelet.pods.resources import whole
from tests.kubelet.command.node import GIB, Node
from tests.support.wholedaemon import shared
from tests.support.wholedaemon.api import gaps
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (*shared.LOGGING, shared.kubeconfig)
KIND = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], node: Node) -> None:
    check(node)


# -- the Node ------------------------------------------------------------------------------------------------


def test_what_the_node_says_about_itself(node: Node) -> None:
    node.runtime.add_images(["one:1", "two:1"])
    flags = (
        "--hostname-override=other",
        "--node-labels=team=a",
        "--provider-id=lab://7",
        "--cloud-provider=external",
        "--node-ip=192.0.2.7",
        "--register-with-taints=a=b:NoSchedule",
        "--enable-controller-attach-detach=false",
        "--max-pods=101",
        "--node-status-max-images=2",
        "--system-reserved=memory=1Mi",
        "--kube-reserved=memory=2Mi",
        "--port=1234",
        "--pod-cidr=10.201.7.0/24",
    )
    node.run_for(2, *flags)
    found = node.object
    assert (o.name(found), o.labels(found)["team"], found["spec"]["providerID"]) == ("other", "a", "lab://7")
    assert o.annotations_of(found) == {"alpha.kubernetes.io/provided-node-ip": "192.0.2.7"}
    taints = {each["key"] for each in found["spec"]["taints"]}
    assert taints == {"a", "node.cloudprovider.kubernetes.io/uninitialized"}
    status = found["status"]
    assert (status["capacity"]["pods"], len(status["images"])) == ("101", 2)
    assert whole(status["capacity"]["memory"]) - whole(status["allocatable"]["memory"]) == 3 << 20
    assert status["daemonEndpoints"]["kubeletEndpoint"]["Port"] == 1234
    assert node.runtime.pod_cidrs == ("10.201.7.0/24",)


def test_the_node_need_not_register(node: Node) -> None:
    node.run_for(2, "--register-node=false")
    assert not node.api.all(NODES)


def test_the_files_of_the_configuration(node: Node) -> None:
    file = node.files.write("kubelet.yaml", KIND | {"maxPods": 10_000, "providerID": "lab://7"})
    drop_in = node.files.write("conf.d/10.conf", KIND | {"nodeStatusMaxImages": 0})
    node.run_for(2, f"--config={file}", f"--config-dir={drop_in.parent}", "--pods-per-core=1")
    status = node.object["status"]
    assert (node.object["spec"]["providerID"], status.get("images") or []) == ("lab://7", [])
    assert status["capacity"]["pods"] == status["capacity"]["cpu"]


def test_the_status_is_computed_in_each_period(node: Node) -> None:
    node.run_for(60, "--node-status-update-frequency=13s")
    assert gaps(node.runtime.asked_for_status)[-2:] == pytest.approx([13, 13], abs=1)


@pytest.mark.parametrize(
    ("flags", "path"),
    [("--kube-api-qps=1 --kube-api-burst=3", "/pods/"), ("--event-qps=1 --event-burst=3", "/events")],
)
def test_the_rates_of_requests(flags: str, path: str, node: Node) -> None:
    async def scenario() -> None:
        await asyncio.sleep(20)
        node.api.sent.clear()
        for number in range(8):
            node.add_pod(f"web-{number}")
        await asyncio.sleep(4)

    node.run(scenario, *flags.split())
    assert gaps(each.at for each in node.api.sent if path in each.path)[:4] == [0, 0, 1, 1]


# -- pressure ------------------------------------------------------------------------------------------------


def test_disk_pressure_ends_some_time_after_enough_is_free(node: Node) -> None:
    async def after(seconds: float, free: int) -> str:
        node.machine.disk.free = free * GIB
        await asyncio.sleep(seconds)
        return o.condition_status(node.object, "DiskPressure")

    async def scenario() -> None:
        found = [await after(15, 50), await after(80, 65), await after(30, 80), await after(40, 80)]
        assert found == ["True", "True", "True", "False"]

    flags = (
        "--eviction-hard=nodefs.available<60Gi",
        "--eviction-minimum-reclaim=nodefs.available=10Gi",
        "--eviction-pressure-transition-period=45s",
    )
    node.run(scenario, *flags)


def test_a_soft_threshold_evicts_after_its_grace_period(node: Node) -> None:
    node.add_pod()
    soft = ("--eviction-soft=nodefs.available<60Gi", "--eviction-soft-grace-period=nodefs.available=25s")
    node.run_for(35, *soft, "--eviction-max-pod-grace-period=7")
    assert [(round(at, -1), grace) for at, grace in node.runtime.stops] == [(30, 7)]


def test_old_images_are_removed_down_to_the_low_threshold(node: Node) -> None:
    async def scenario() -> None:
        await asyncio.sleep(5)  # an image that is there from the start counts as old
        node.runtime.add_images(["one:1", "two:1", "three:1", "four:1"])
        for image in node.runtime.images.values():
            image.size = 10 * GIB
        await asyncio.sleep(30)
        assert len(node.runtime.images) == 4
        await asyncio.sleep(10)
        assert len(node.runtime.images) == 2

    thresholds = ("--image-gc-high-threshold=45", "--image-gc-low-threshold=30")
    node.run(scenario, *thresholds, "--minimum-image-ttl-duration=25s")


# -- the machine ---------------------------------------------------------------------------------------------


def test_the_limits_of_the_process(node: Node) -> None:
    node.run_for(0, "--max-open-files=118", "--oom-score-adj=-7", "--kubelet-cgroups=/mine")
    assert (node.machine.open_files, node.machine.proc["/proc/self/oom_score_adj"]) == (118, "-7")
    assert (node.machine.cgroup_mount / "mine/cgroup.procs").read_text() == "0"


@pytest.mark.parametrize("closes", [True, False])
def test_the_rule_that_closes_the_loopback(closes: bool, node: Node) -> None:
    node.run_for(1, f"--make-iptables-util-chains={str(closes).lower()}")
    assert any("localnet" in each for each in node.machine.commands) == closes


@pytest.mark.parametrize(
    ("flags", "status", "message"),
    [
        ("--fail-cgroupv1=true", 2, "cgroup v1"),
        ("--fail-swap-on=true", 2, "swap on"),
        ("--protect-kernel-defaults=true", 2, "protectKernelDefaults"),
        ("--volume-plugin-dir=FOLDER", 2, "FlexVolume is not supported"),
        (
            "--enforce-node-allocatable=system-reserved "
            "--system-reserved-cgroup=/absent --system-reserved=cpu=1m",
            1,
            "/absent does not exist",
        ),
        (
            "--enforce-node-allocatable=kube-reserved --kube-reserved-cgroup=/absent --kube-reserved=cpu=1m",
            1,
            "/absent does not exist",
        ),
    ],
)
def test_a_machine_that_does_not_fit_is_refused(flags: str, status: int, message: str, node: Node) -> None:
    node.machine.cgroup_version, node.machine.proc["/proc/swaps"] = 1, "heading\nswap"
    drivers = node.files.write("drivers/vendor~driver", "").parent
    node.flags += ["--fail-cgroupv1=false", "--fail-swap-on=false"]
    assert node.exit_status(*flags.replace("FOLDER", str(drivers)).split()) == status
    assert message in node.log


# -- simulated nodes -----------------------------------------------------------------------------------------


def test_hollow_nodes(node: Node) -> None:
    node.run_for(5, "--hollow=true", "--hollow-nodes=2", "--hollow-prefix=fake-")
    assert list(map(o.name, node.api.all(NODES))) == ["fake-0", "fake-1"]


def test_directed_nodes_adopt_the_others(node: Node) -> None:
    node.api.put(NODES, {"metadata": {"name": "other"}, "spec": {}, "status": {}})
    certificate, key = node.files.pair("apiserver")
    pair = (f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}")
    node.run_for(5, "--hollow", "--hollow-nodes=0", "--hollow-directed=true", "--hollow-adopts=true", *pair)
    assert list(map(o.name, node.api.all(LEASES))) == ["other"]


# -- flags that do not work here -----------------------------------------------------------------------------


def field_of(flag: str) -> str:
    return field_flags.FIELDS[flag[2:].partition("=")[0]][0]


def test_flags_without_effect_are_reported(node: Node) -> None:
    flags = (
        "--cpu-manager-reconcile-period=1s",
        "--hairpin-mode=none",
        "--kube-api-content-type=application/yaml",
        "--streaming-connection-idle-timeout=1s",
        "--topology-manager-scope=pod",
        "--volume-stats-agg-period=1s",
    )
    node.run_for(0, *flags, "--cgroup-driver=systemd", "--contention-profiling=true")
    for subject in (*map(field_of, flags), "cgroupDriver: systemd", "enableContentionProfiling: true"):
        assert f"{subject} changes nothing" in node.log


@pytest.mark.parametrize(
    "flag",
    [
        "--cpu-manager-policy=static",
        "--cpu-manager-policy-options=a=b",
        "--kernel-memcg-notification=true",
        "--local-storage-capacity-isolation=false",
        "--memory-manager-policy=Static",
        "--qos-reserved=memory=1%",
        "--reserved-cpus=0",
        "--reserved-memory=0:memory=1Gi",
        "--runonce=true",
        "--system-cgroups=/system",
        "--topology-manager-policy=restricted",
        "--topology-manager-policy-options=a=b",
    ],
)
def test_an_unsupported_value_is_refused(flag: str, node: Node) -> None:
    assert node.exit_status(flag) == 2
    assert f"{flag.partition('=')[0]}: {field_of(flag)}" in node.log


def test_every_flag_has_a_test() -> None:
    others = ("node.py", "test_pods.py", "test_ports.py")
    assert not untested(app.declare_flags(), __file__, *others, *SHARED, shared.tls)
