"""The metrics of a kubelet, as Prometheus reads them, and the kernel's files behind them."""

from __future__ import annotations

import functools
import os
import resource
import socket
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from componentbase import metrics
from kubelet.cri import sandboxes
from kubelet.cri.pb import api_pb2 as pb
from kubelet.linux import accounting, cgroups
from kubelet.node.machine import Machine
from kubelet.runtime.rates import Rates
from kubelet.server.app import running_pods
from kubelet.server.cadvisor import Group, cadvisor_metrics, exposition
from kubelet.server.gauges import kubelet_metrics
from kubelet.server.stats import resource_metrics, summary
from tests.kubelet.builders import container
from tests.kubelet.world import World

pytestmark = pytest.mark.medium

MACHINE = Machine(4, 1024, 0, 0, "id", "boot", "6.1", "Debian", "amd64", physical_cores=2, sockets=1)
FILES = {
    1: {
        "cpuacct/g/cpuacct.usage": "2500000000",
        "cpu/g/cpu.stat": "nr_periods 9\nnr_throttled 3\nthrottled_time 500000000",
        "cpuacct/g/cpuacct.stat": "user 200\nsystem 50",
        "memory/g/memory.failcnt": "6",
        "memory/g/memory.max_usage_in_bytes": "950",
        "memory/g/cgroup.procs": "self",
        "pids/g/pids.current": "4",
        "pids/g/pids.max": "max",
        "cpu/g/cpu.shares": "2",
        "cpu/g/cpu.cfs_quota_us": "50000",
        "cpu/g/cpu.cfs_period_us": "100000",
        "memory/g/memory.usage_in_bytes": "900",
        "memory/g/memory.limit_in_bytes": "9223372036854771712",
        "memory/g/memory.stat": "rss 1\ntotal_rss 400\ntotal_cache 500\ntotal_inactive_file 200",
        "blkio/g/blkio.throttle.io_service_bytes_recursive": "8:0 Read 7\n8:0 Write 8\n8:0 Sync 1\nTotal 15",
    },
    2: {
        "cgroup.controllers": "cpu memory io",
        "g/cpu.stat": "usage_usec 2500000\nuser_usec 2000000\nsystem_usec 500000\n"
        "nr_periods 9\nnr_throttled 3\nthrottled_usec 500000",
        "g/memory.events": "max 6",
        "g/memory.peak": "950",
        "g/cgroup.procs": "self",
        "g/pids.current": "4",
        "g/pids.max": "max",
        "g/cpu.weight": "1",
        "g/cpu.max": "50000 100000",
        "g/memory.current": "900",
        "g/memory.max": "max",
        "g/memory.stat": "anon 400\nfile 500\ninactive_file 200",
        "g/io.stat": "8:0 rbytes=7 wbytes=8",
    },
}


@functools.lru_cache(maxsize=4)
def _samples(text: str | bytes) -> list[Sample]:
    families = text_string_to_metric_families(text if isinstance(text, str) else text.decode())
    return [each for family in families for each in family.samples]


def value(text: str | bytes, name: str, **labels: str) -> float:
    """The sum of the samples that have these labels."""
    named = (each for each in _samples(text) if each.name == name)
    return sum(each.value for each in named if labels.items() <= each.labels.items())


@pytest.mark.parametrize("version", FILES)
@pytest.mark.usefixtures("cgroups_in_folders")
def test_both_cgroup_versions_give_the_same_account(tmp_path: Path, version: int) -> None:
    for name, text in FILES[version].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    account, disks = accounting.of_group("/g", tmp_path), accounting.disks("/g", tmp_path)
    cpu = {"cpu": 2.5, "periods": 9, "throttled_periods": 3, "throttled": 0.5}
    cpu |= {"user": 2.0, "system": 0.5, "threads": 4}
    memory = {"usage": 900, "rss": 400, "cache": 500, "working_set": 700}
    memory |= {"inactive": 200, "limit_hits": 6, "peak": 950}
    assert account == pytest.approx({**cpu, **memory, "shares": 2, "quota": 50000, "period": 100000})
    assert disks == {"8:0": {"rbytes": 7, "wbytes": 8}}
    assert accounting.of_group("/gone", tmp_path) == {}
    text = exposition([Group("/g", image='odd"\\', account=account, disks=disks)], MACHINE)
    assert value(text, "container_cpu_cfs_throttled_periods_total", image='odd"\\') == 3
    assert value(text, "container_fs_writes_bytes_total", device="8:0") == 8
    assert value(text, "container_blkio_device_usage_total", operation="Read") == 7
    assert value(text, "container_cpu_user_seconds_total") == 2
    assert value(text, "machine_cpu_physical_cores", boot_id="boot") == 2
    assert value(text, "cadvisor_version_info", kernelVersion="6.1", osVersion="Debian") == 1
    assert "# TYPE container_memory_failcnt counter" in text and "\ncontainer_threads_max{" in text
    with socket.socket():
        found = accounting.processes("/g", tmp_path)
    assert found["processes"] == 1 and found["descriptors"] > found["sockets"] >= 1
    assert found["descriptor_limit"] == resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    assert accounting.processes("/gone", tmp_path) == {}


@pytest.mark.parametrize(
    ("files", "used"),
    [
        ("cgroup.controllers memory.current", 7),
        ("cgroup.controllers", 2048),
        ("cpuacct/cpuacct.usage memory/memory.usage_in_bytes", 7),
        ("cpuacct/cpuacct.usage memory/memory.usage_in_bytes memory/release_agent", 2048),
    ],
    ids=["v2-namespace", "v2-machine", "v1-namespace", "v1-machine"],
)
@pytest.mark.usefixtures("cgroups_in_folders")
def test_a_node_is_the_root_of_its_cgroup_namespace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: str, used: int
) -> None:
    monkeypatch.setattr(accounting, "PROC", tmp_path)
    (tmp_path / "stat").write_text("cpu 1 2 3 4 5 6 7 8\n")
    (tmp_path / "meminfo").write_text("MemTotal: 9 kB\nMemFree: 1 kB\nMemAvailable: 7 kB\n")
    for name in files.split():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("7\n")
    assert accounting.of_node("/", tmp_path)["working_set"] == used


def test_a_host_without_cgroups_is_its_processes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(accounting, "PROC", tmp_path)
    for pid in ("1", "7"):
        (tmp_path / pid).mkdir()
        (tmp_path / pid / "stat").write_text(f"{pid} (a) b) S 0 0 0 0 0 0 0 0 0 0 10 20 30 40 20 0\n")
        (tmp_path / pid / "smaps_rollup").write_text("00-ff ---p 0 [rollup]\nRss: 9 kB\nPss: 2 kB\n")
    assert accounting.of_node("/lab/worker-0", tmp_path / "cgroup") == {"cpu": 2.0, "working_set": 4096}


def test_a_rate_is_taken_between_two_samples() -> None:
    rates = Rates(100.0)
    assert [rates.of("node", now, used) for now, used in ((100, 50), (110, 150), (111, 999))] == [
        None,
        10,
        10,
    ]
    assert rates.of("container", 110.0, 80, started=90.0) == 4


def test_a_kubelet_reports_its_pods_probes_and_volumes(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        ended = {"container_type": "init_container", "exit_code": "0"}
        before = value(metrics.render(), "kubelet_terminated_containers_total", **ended)
        (world.root / "disk").mkdir()
        bound = {"status": {"phase": "Bound"}}
        volume = {"local": {"path": str(world.root / "disk")}, "claimRef": {"uid": "u"}}
        await world.api.write(
            "/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": volume, **bound}
        )
        claim = {
            "metadata": {"name": "data", "namespace": "default", "uid": "u"},
            "spec": {"volumeName": "pv"},
            **bound,
        }
        await world.api.write("/api/v1/namespaces/default/persistentvolumeclaims/data", claim)
        main = container(
            readinessProbe={"exec": {"command": ["true"]}}, volumeMounts=[{"name": "v", "mountPath": "/v"}]
        )
        await world.pod(
            "p",
            initContainers=[container("init", command=["exit", "0"])],
            containers=[main],
            volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}],
        )
        await world.until_ready("p")
        kubelet = world.kubelet
        assert kubelet is not None
        text = await kubelet_metrics(kubelet)
        assert b"# TYPE kubelet_evictions counter" in text
        assert value(text, "kubelet_running_pods") == 1
        assert value(text, "kubelet_running_containers", container_state="running") == 1
        assert value(text, "kubelet_terminated_containers_total", **ended) == before + 1
        assert value(text, "kubelet_volume_stats_capacity_bytes", persistentvolumeclaim="data") > 0
        probes = kubelet.probes.metrics.registry
        assert value(metrics.render(probes), "prober_probe_total", pod="p", result="successful") == 1
        await kubelet.clock.sleep(1)  # the first probe may have come at once, and a rate needs some time
        (reported,) = (await summary(kubelet, whole=True))["pods"]
        assert reported["cpu"]["usageNanoCores"] == pytest.approx(1e9, rel=0.01)
        assert {"volume", "ephemeral-storage"} <= set(reported) and {"rootfs", "logs"} <= set(
            reported["containers"][0]
        )
        assert [pod["metadata"]["name"] for pod in running_pods(kubelet)["items"]] == ["p"]
        await world.api.delete_pod("p")
        await world.api.until(lambda: world.api.pod("p") is None)
        assert value(metrics.render(probes), "prober_probe_total") == 0

    play(scenario)


def test_the_network_of_a_pod_belongs_to_its_sandbox(
    play: Callable[..., None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(world: World) -> None:
        uid = (await world.pod("p"))["metadata"]["uid"]
        await world.until_ready("p")
        assert world.kubelet is not None
        sandbox = world.kubelet.cache.view(uid).sandbox
        assert sandbox is not None
        path = f"/kubepods/besteffort/pod{uid}/{sandbox.id}"
        counters = "heading\nheading\neth0: 700" + " 0" * 15
        procs = f"{path}/cgroup.procs"
        files = {procs: "7", f"/memory{procs}": "7", "/7/net/dev": counters, "/stat": "cpu" + " 1" * 8}
        files["/meminfo"] = "MemTotal: 9 kB\nMemFree: 1 kB\nMemAvailable: 7 kB"
        for name, text in files.items():
            (file := tmp_path / f"kernel{name}").parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
        with monkeypatch.context() as patch:
            patch.setattr(cgroups, "MOUNT", tmp_path / "kernel")
            patch.setattr(accounting, "PROC", tmp_path / "kernel")
            samples = _samples(await cadvisor_metrics(world.kubelet))
        (received,) = (each for each in samples if each.name == "container_network_receive_bytes_total")
        of_pod = {"namespace": "default", "pod": "p", "container": "", "interface": "eth0"}
        assert received.labels == {**of_pod, "id": path, "image": "pause", "name": sandbox.id}
        assert received.value == 700
        images = [each.labels["image"] for each in samples if each.name == "container_last_seen"]
        assert images[:6] == [*5 * [""], "pause"] and images[6] not in ("", "pause")

    play(scenario)


def test_the_node_and_each_container_have_a_file_system(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        assert world.kubelet is not None
        text, disk = await cadvisor_metrics(world.kubelet), os.statvfs(world.root)
        assert value(text, "container_fs_limit_bytes") == disk.f_blocks * disk.f_frsize
        assert value(text, "container_fs_inodes_total", id="/") == disk.f_files
        assert "# TYPE container_fs_inodes_total gauge" in text and "\ncontainer_fs_inodes_free{" in text
        node, layer = (each.labels for each in _samples(text) if each.name == "container_fs_usage_bytes")
        assert node["id"] == "/" and layer["container"] and node["device"] == layer["device"] != ""

    play(scenario)


def test_a_file_system_has_the_counters_of_its_device(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "diskstats").write_text(
        "8 0 sda 0 0 0 0 0 0 0 0 0 0 0\n 8 1 sda1 1 2 3 4000 5 6 7 8000 9 10000 11000 0"
    )
    monkeypatch.setattr(accounting, "PROC", tmp_path)
    assert accounting.block_device("0:45") == {}
    node = Group("/", filesystems={"/dev/sda1": accounting.block_device("8:1")})
    names = "reads reads_merged sector_reads read_seconds writes writes_merged sector_writes write_seconds"
    series = [f"{each}_total" for each in names.split()]
    series += ["io_current", "io_time_seconds_total", "io_time_weighted_seconds_total"]
    text = exposition([node], MACHINE)
    assert [value(text, f"container_fs_{each}", device="/dev/sda1") for each in series] == list(range(1, 12))
    counted_twice = replace(node, disks={"/dev/sda1": {"rios": 20}})
    assert value(exposition([counted_twice], MACHINE), "container_fs_reads_total") == 20


@pytest.mark.parametrize(("info", "image"), [({"info": '{"image": "pause:3.9"}'}, "pause:3.9"), ({}, "")])
def test_the_image_of_a_sandbox_is_in_its_verbose_status(info: dict[str, str], image: str) -> None:
    assert sandboxes.image(pb.PodSandboxStatusResponse(info=info)) == image


def test_a_forked_daemon_serves_only_its_own_metrics() -> None:
    program = """
import kubelet.base.metrics, scheduler.loop
from componentbase import metrics
metrics.keep_own("kubelet")
print(metrics.render().decode())
"""
    text = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert "kubelet_started_pods_total" in text and "scheduler_" not in text


def test_the_summary_has_the_figures_of_cgroups(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    account = {"cpu": 1.0, "working_set": 30 << 30, "limit": 100 << 30, "page_faults": 7}
    monkeypatch.setattr(accounting, "of_group", lambda *_, **__: account)
    monkeypatch.setattr(accounting, "processes_of_pod", lambda _: ["self", "self"])

    async def scenario(world: World) -> None:
        await world.pod("p", volumes=[{"name": "v", "emptyDir": {}}])
        await world.until_ready("p")
        (next(world.root.glob("pods/*/volumes/*/v")) / "file").touch()
        assert world.kubelet is not None
        found = await summary(world.kubelet, whole=True)
        faults = {each["name"]: each["memory"]["pageFaults"] for each in found["node"]["systemContainers"]}
        assert faults == {"kubelet": 7, "pods": 7} and "pageFaults" in found["node"]["memory"]
        (pod,) = found["pods"]
        assert (pod["memory"]["availableBytes"], pod["process_stats"]["process_count"]) == (70 << 30, 2)
        assert pod["ephemeral-storage"]["inodesUsed"] == 2 + pod["containers"][0]["logs"]["inodesUsed"]

    play(scenario)


def test_the_cgroup_of_a_runtime_is_found_by_its_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with socket.create_server("cri.sock", family=socket.AF_UNIX):
        assert accounting.group_of_server("cri.sock") == accounting.group_of_process("self") != ""
    assert accounting.group_of_server("cri.sock") == ""


@pytest.mark.parametrize("account", [{"swap": 4096}, {}])
def test_swap_is_reported_where_the_kernel_counts_it(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch, account: dict[str, int]
) -> None:
    monkeypatch.setattr(accounting, "of_group", lambda *_, **__: account)
    monkeypatch.setattr(accounting, "of_node", lambda _: {"cpu": 1.0, "working_set": 1, **account})

    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        text = await resource_metrics(world.kubelet)
        assert ("swap" in text) == bool(account)
        for kind in ("node", "pod", "container"):
            assert value(text.encode(), f"{kind}_swap_usage_bytes") == account.get("swap", 0)

    play(scenario)


@pytest.mark.usefixtures("cgroups_in_folders")
def test_one_figure_can_be_read_alone(tmp_path: Path) -> None:
    for name in ("cgroup.controllers", "memory.swap.current", "memory.current", "cpu.max"):
        (tmp_path / name).write_text("4096")
    assert accounting.of_group("/", tmp_path, only="swap") == {"swap": 4096}
