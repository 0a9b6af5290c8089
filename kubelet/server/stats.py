"""`/stats/summary` and `/metrics/resource`: the usage of the node and its containers."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.csi.pb.csi_pb2 import VolumeUsage
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.port import RuntimeFailure
from kubelet.linux import pressure
from kubelet.linux.pressure import Pressure, with_pressure
from kubelet.node.machine import free
from kubelet.pods import observed
from kubelet.pods.resources import cgroup_parent, qos_class
from kubelet.volumes.manager import Usage

if TYPE_CHECKING:
    from kubelet.agent import Kubelet

_CPU = "Cumulative cpu time consumed by the {} in core-seconds"
_MEMORY = "Current working set of the {} in bytes"
RESOURCE_METRICS = {
    "node_cpu_usage_seconds_total": ("counter", _CPU.format("node")),
    "node_memory_working_set_bytes": ("gauge", _MEMORY.format("node")),
    "container_cpu_usage_seconds_total": ("counter", _CPU.format("container")),
    "container_memory_working_set_bytes": ("gauge", _MEMORY.format("container")),
    "pod_cpu_usage_seconds_total": ("counter", _CPU.format("pod")),
    "pod_memory_working_set_bytes": ("gauge", _MEMORY.format("pod")),
    "container_start_time_seconds": ("gauge", "Start time of the container since unix epoch in seconds"),
    "resource_scrape_error": (
        "gauge",
        "1 if there was an error while getting container metrics, 0 otherwise",
    ),
}


async def summary(kubelet: Kubelet, *, volumes: bool = False) -> Object:
    """The Summary object (stats v1alpha1) with CPU, memory and the node's disk. Raises `RuntimeFailure`.

    With `volumes`, CSI drivers are asked for the usage of each volume, and the pressure of the cgroups is
    added.
    """
    now = kubelet.clock.now()
    pods = by_pod(await kubelet.runtime.container_stats())
    left = free(kubelet.settings.root)
    used = kubelet.machine.memory - left.memory
    node = {
        "nodeName": kubelet.settings.node_name,
        "cpu": {"time": o.format_time(now), "usageCoreNanoSeconds": _busy_nanoseconds()},
        "memory": {"time": o.format_time(now), "availableBytes": left.memory, "workingSetBytes": used},
        "fs": {
            "time": o.format_time(now),
            "availableBytes": left.disk,
            "capacityBytes": kubelet.machine.disk,
        },
    }
    paths = group_paths(kubelet, pods) if volumes else {}
    found = await asyncio.to_thread(lambda: {key: pressure.read(path) for key, path in paths.items()})
    told = [_pod(uid, stats, found) for uid, stats in pods.items()]
    if volumes:
        told = list(await asyncio.gather(*(_with_volumes(kubelet, each) for each in told)))
    return {"node": with_pressure(node, found.get("", {})), "pods": told}


def group_paths(kubelet: Kubelet, pods: Mapping[str, Iterable[pb.ContainerStats]]) -> dict[str, str]:
    """The cgroups of the node (the key is ""), of pods (by uid) and of their containers (by id)."""
    paths = {"": "/"}
    for uid, found in pods.items():
        if (pod := kubelet.workers.pod(uid)) is not None:
            root = kubelet.node_facts.cgroup_root
            paths[uid] = parent = cgroup_parent(root, uid, qos_class(pod["spec"]))
            paths |= {stats.attributes.id: f"{parent}/{stats.attributes.id}" for stats in found}
    return paths


async def _with_volumes(kubelet: Kubelet, told: Object) -> Object:
    pod = kubelet.workers.pod(told["podRef"]["uid"])
    found = await kubelet.volumes.usage(pod) if pod is not None else []
    now, namespace = o.format_time(kubelet.clock.now()), told["podRef"]["namespace"]
    return {**told, "volume": [_volume(each, namespace, now) for each in found]} if found else told


def _volume(usage: Usage, namespace: str, now: str) -> Object:
    out: Object = {"name": usage.volume, "time": now}
    if usage.claim:
        out["pvcRef"] = {"name": usage.claim, "namespace": namespace}
    for each in usage.figures.usage:
        if each.unit == VolumeUsage.BYTES:
            out |= {"capacityBytes": each.total, "usedBytes": each.used, "availableBytes": each.available}
        elif each.unit == VolumeUsage.INODES:
            out |= {"inodes": each.total, "inodesUsed": each.used, "inodesFree": each.available}
    return out


def by_pod(found: Iterable[pb.ContainerStats]) -> dict[str, list[pb.ContainerStats]]:
    """The latest stats of each container, by the uid of the pod."""
    pods: dict[str, list[pb.ContainerStats]] = defaultdict(list)
    for uid, stats in living(found):
        pods[uid].append(stats)
    return pods


def living(found: Iterable[pb.ContainerStats]) -> Iterator[tuple[str, pb.ContainerStats]]:
    """The stats of containers, with the uid of their pod. Containers without a sample are left out.

    If several containers have the same name, because of restarts, only the latest sample is returned.
    """
    latest: dict[tuple[str, str], pb.ContainerStats] = {}
    for stats in sorted(found, key=lambda each: int(each.cpu.timestamp)):
        uid = stats.attributes.labels.get(observed.POD_UID)
        if uid and stats.cpu.timestamp:
            latest[uid, stats.attributes.labels.get(observed.CONTAINER_NAME, "")] = stats
    return ((uid, stats) for (uid, _), stats in latest.items())


def _pod(uid: str, found: list[pb.ContainerStats], pressures: Mapping[str, Pressure]) -> Object:
    labels = found[0].attributes.labels
    reference = {
        "name": labels.get(observed.POD_NAME, ""),
        "namespace": labels.get(observed.POD_NAMESPACE, ""),
        "uid": uid,
    }
    containers = [with_pressure(_container(stats), pressures.get(stats.attributes.id, {})) for stats in found]
    cpu = sum(c["cpu"]["usageCoreNanoSeconds"] for c in containers)
    memory = sum(c["memory"]["workingSetBytes"] for c in containers)
    latest = max(c["cpu"]["time"] for c in containers)
    usage = {
        "podRef": reference,
        "containers": containers,
        "cpu": {"time": latest, "usageCoreNanoSeconds": cpu},
        "memory": {"time": latest, "workingSetBytes": memory},
    }
    return with_pressure(usage, pressures.get(uid, {}))


def _container(stats: pb.ContainerStats) -> Object:
    return {
        "name": stats.attributes.labels.get(observed.CONTAINER_NAME, stats.attributes.metadata.name),
        "cpu": {
            "time": o.format_time(stats.cpu.timestamp / 1e9),
            "usageCoreNanoSeconds": int(stats.cpu.usage_core_nano_seconds.value),
        },
        "memory": {
            "time": o.format_time(stats.memory.timestamp / 1e9),
            "workingSetBytes": int(stats.memory.working_set_bytes.value),
        },
    }


async def resource_metrics(kubelet: Kubelet) -> str:
    """The usage in the Prometheus format, for `/metrics/resource`, which metrics-server reads."""
    try:
        found = await summary(kubelet)
    except RuntimeFailure:
        return exposition({"node": None, "pods": []}, {})
    started = {
        (uid, container.name): container.started_at
        for uid in kubelet.cache.uids()
        for container in reversed(kubelet.cache.view(uid).containers)
        if container.state == observed.RUNNING
    }
    return exposition(found, started)


def exposition(found: Object, started: Mapping[tuple[str, str], float]) -> str:
    """Format a Summary as metrics. `started` has the containers' start times by pod uid and name. Pure."""
    samples: dict[str, list[str]] = {name: [] for name in RESOURCE_METRICS}

    def add(kind: str, labels: str, usage: Object) -> None:
        cpu, memory = usage["cpu"], usage["memory"]
        seconds = cpu["usageCoreNanoSeconds"] / 1e9
        samples[f"{kind}_cpu_usage_seconds_total"].append(f"{labels} {seconds} {_millis(cpu['time'])}")
        value = f"{labels} {memory['workingSetBytes']} {_millis(memory['time'])}"
        samples[f"{kind}_memory_working_set_bytes"].append(value)

    if found["node"] is not None:
        add("node", "", found["node"])
    for pod in found["pods"]:
        reference = pod["podRef"]
        of_pod = f'namespace="{reference["namespace"]}",pod="{reference["name"]}"'
        add("pod", f"{{{of_pod}}}", pod)
        for container in pod["containers"]:
            labels = f'{{container="{container["name"]}",{of_pod}}}'
            add("container", labels, container)
            since = started.get((reference["uid"], container["name"]))
            if since is not None:
                samples["container_start_time_seconds"].append(f"{labels} {since}")
    samples["resource_scrape_error"].append(f" {int(found['node'] is None)}")
    lines: list[str] = []
    for name, (kind, text) in RESOURCE_METRICS.items():
        if samples[name]:
            lines += [f"# HELP {name} [STABLE] {text}", f"# TYPE {name} {kind}"]
            lines += [f"{name}{sample}" for sample in samples[name]]
    return "\n".join(lines) + "\n"


def _millis(moment: str) -> int:
    return int(datetime.fromisoformat(moment).timestamp() * 1000)


def _busy_nanoseconds() -> int:
    """The CPU time since boot without idle time, from the first line of /proc/stat (in 1/100 seconds)."""
    fields = [int(word) for word in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:]]
    return (sum(fields[:8]) - fields[3] - fields[4]) * 10_000_000
