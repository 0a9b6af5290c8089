"""`/metrics/cadvisor`: the usage and pressure of the node, its pods and its containers, by cgroup.

Names and labels are those of cAdvisor, which the real kubelet contains. Without cgroups, there is only what
the runtime reports. The counters of a pod's network belong to its sandbox, which has an image and a name,
but no label `container`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from kubelet.cri import sandboxes
from kubelet.cri.interface import Filesystems, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.linux import accounting, pressure
from kubelet.node.machine import Machine
from kubelet.pods.resources import cgroup_of_pods
from kubelet.server.stats import by_pod, group_paths
from kubelet.volumes import host

if TYPE_CHECKING:
    from kubelet.agent import Kubelet

# For a runtime that names no image, such as the embedded one. Queries select by `image!=""`.
UNNAMED_SANDBOX_IMAGE = "pause"


@dataclass(frozen=True, slots=True)
class Group:
    """One cgroup. The labels of a pod's own cgroup name no container, and those above it no pod."""

    path: str
    namespace: str = ""
    pod: str = ""
    container: str = ""
    image: str = ""
    id: str = ""
    started: float = 0.0
    account: Mapping[str, float] = field(default_factory=dict)
    pressure: pressure.Pressure = field(default_factory=dict)
    interfaces: Mapping[str, Mapping[str, float]] = field(default_factory=dict)
    disks: Mapping[str, Mapping[str, float]] = field(default_factory=dict)
    filesystems: Mapping[str, Mapping[str, float]] = field(default_factory=dict)  # by device
    created: float = 0.0

    @property
    def is_node(self) -> bool:
        return self.path == "/"

    @property
    def is_sandbox(self) -> bool:
        return bool(self.id) and not self.container

    def labels(self, more: Mapping[str, str]) -> str:
        """The labels, with those in `more`, in alphabetical order."""
        own = {"container": self.container, "id": self.path, "image": self.image, "name": self.id}
        return _labels({**own, "namespace": self.namespace, "pod": self.pod, **more})


def _labels(values: Mapping[str, str]) -> str:
    return ",".join(
        f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in sorted(values.items())
    )


Samples = Callable[[Group], Iterable[tuple[Mapping[str, str], float]]]
"""The values that a cgroup has for one metric, each with its further labels."""


def _counted(name: str, **labels: str) -> Samples:
    return lambda group: [(labels, group.account[name])] if name in group.account else []


def _throttled(name: str) -> Samples:
    return lambda group: _counted(name)(group) if "quota" in group.account else []


def _limit(name: str, counter: str) -> Samples:
    """A limit, or 0 if the cgroup has none although it has the controller that keeps this counter."""
    return lambda group: [({}, group.account.get(name, 0))] if counter in group.account else []


def _page_faults(group: Group) -> Iterable[tuple[Mapping[str, str], float]]:
    """cAdvisor reports the same number for both scopes."""
    return [
        ({"failure_type": kind, "scope": scope}, group.account[name])
        for kind, name in (("pgfault", "page_faults"), ("pgmajfault", "major_page_faults"))
        for scope in ("container", "hierarchy")
        if name in group.account
    ]


def _of_interfaces(name: str) -> Samples:
    return lambda group: [({"interface": each}, counts[name]) for each, counts in group.interfaces.items()]


def _of_disks(name: str) -> Samples:
    return lambda group: [({"device": each}, counts.get(name, 0)) for each, counts in group.disks.items()]


def _of_filesystems(name: str) -> Samples:
    return lambda group: [
        ({"device": each}, used[name]) for each, used in group.filesystems.items() if name in used
    ]


def _operations(way: str) -> Samples:
    """The cgroup's own count of reads or writes, or else the count of the device of a node's file system."""
    sources = _of_filesystems(f"{way}s"), _of_disks(f"{way[0]}ios")

    def samples(group: Group) -> Iterable[tuple[Mapping[str, str], float]]:
        by_device = {more["device"]: value for source in sources for more, value in source(group)}
        return [({"device": each}, value) for each, value in by_device.items()]

    return samples


def _device_usage(group: Group) -> Iterator[tuple[Mapping[str, str], float]]:
    for device, counts in group.disks.items():
        numbers = {name: str(counts[name]) for name in ("major", "minor") if name in counts}
        for operation, name in (("Read", "rbytes"), ("Write", "wbytes")):
            yield {"device": device, "operation": operation, **numbers}, counts.get(name, 0)


def _waited(resource: str, kind: str) -> Samples:
    return lambda group: (
        [({}, group.pressure[resource][kind]["total"] / 1e6)] if resource in group.pressure else []
    )


_NETWORK = {"bytes": "Bytes", "packets": "Packets", "errors": "Errors", "packets_dropped": "Dropped"}
_STALLED = "Total time duration no tasks in the container could make progress due to {} congestion."
_WAITING = "Total time duration tasks in the container have waited due to {} congestion."
FAMILIES: Mapping[str, tuple[str, Samples]] = {
    "blkio_device_usage_total": ("Bytes read from a device, or written to it.", _device_usage),
    "cpu_usage_seconds_total": ("CPU time used.", _counted("cpu", cpu="total")),
    "cpu_user_seconds_total": ("CPU time used in user mode.", _counted("user")),
    "cpu_system_seconds_total": ("CPU time used in the kernel.", _counted("system")),
    "cpu_cfs_periods_total": ("Periods of the CPU limit.", _throttled("periods")),
    "cpu_cfs_throttled_periods_total": ("Periods with throttling.", _throttled("throttled_periods")),
    "cpu_cfs_throttled_seconds_total": ("Time of throttling.", _throttled("throttled")),
    "creation_time_seconds": (
        "When the container was made.",
        lambda g: [({}, g.created)] if g.created else [],
    ),
    "file_descriptors": ("Open files of the processes.", _counted("descriptors")),
    "fs_inodes_free": ("Free inodes of a file system.", _of_filesystems("inodesFree")),
    "fs_inodes_total": ("Inodes of a file system.", _of_filesystems("inodes")),
    "fs_limit_bytes": ("The size of a file system.", _of_filesystems("capacityBytes")),
    "fs_usage_bytes": ("Used bytes of a file system, or of a writable layer.", _of_filesystems("usedBytes")),
    "fs_io_current": ("Operations in progress on a device.", _of_filesystems("io_current")),
    "fs_io_time_seconds_total": ("Time in which a device was busy.", _of_filesystems("io_time_seconds")),
    "fs_io_time_weighted_seconds_total": (
        "That time, multiplied by the operations in progress.",
        _of_filesystems("io_time_weighted_seconds"),
    ),
    **{
        f"fs_{name}_total": family
        for way in ("read", "write")
        for name, family in {
            f"{way}s": (f"Number of {way}s.", _operations(way)),
            f"{way}s_bytes": (f"Bytes of {way}s.", _of_disks(f"{way[0]}bytes")),
            f"{way}s_merged": (f"Number of merged {way}s.", _of_filesystems(f"{way}s_merged")),
            f"{way}_seconds": (f"Duration of {way}s.", _of_filesystems(f"{way}_seconds")),
            f"sector_{way}s": (f"Sectors of {way}s.", _of_filesystems(f"sector_{way}s")),
        }.items()
    },
    "last_seen": ("When the cgroup was last seen.", _counted("seen")),
    "memory_cache": ("Bytes of page cache.", _counted("cache")),
    "memory_failcnt": ("Times that the usage reached the limit.", _counted("limit_hits")),
    "memory_failures_total": ("Page faults.", _page_faults),
    "memory_kernel_usage": ("Bytes of kernel memory.", _counted("kernel")),
    "memory_mapped_file": ("Bytes of mapped files.", _counted("mapped")),
    "memory_max_usage_bytes": ("The highest usage so far.", _counted("peak")),
    "memory_rss": ("Bytes of anonymous memory.", _counted("rss")),
    "memory_swap": ("Bytes of swap.", _counted("swap")),
    "memory_total_active_file_bytes": ("Bytes of active page cache.", _counted("active")),
    "memory_total_inactive_file_bytes": ("Bytes of inactive page cache.", _counted("inactive")),
    "memory_usage_bytes": ("Bytes of memory, with all caches.", _counted("usage")),
    "memory_working_set_bytes": ("Bytes of memory, without inactive caches.", _counted("working_set")),
    **{
        f"network_{way}_{name}_total": (f"{kind} of an interface, {way}.", _of_interfaces(short + kind))
        for way, short in (("receive", "rx"), ("transmit", "tx"))
        for name, kind in _NETWORK.items()
    },
    "oom_events_total": ("Processes killed for lack of memory.", _counted("oom_kills")),
    **{
        f"pressure_{resource}_{name}_seconds_total": (text.format(title), _waited(resource, kind))
        for resource, title in (("cpu", "CPU"), ("io", "IO"), ("memory", "memory"))
        for name, kind, text in (("stalled", "full", _STALLED), ("waiting", "some", _WAITING))
    },
    "processes": ("Processes that exist.", _counted("processes")),
    "sockets": ("Open sockets of the processes.", _counted("sockets")),
    "spec_cpu_period": ("The period of the CPU limit, in microseconds.", _counted("period")),
    "spec_cpu_quota": ("The CPU limit, in microseconds of each period.", _counted("quota")),
    "spec_cpu_shares": ("The CPU shares.", _counted("shares")),
    "spec_memory_limit_bytes": ("The memory limit; 0 if there is none.", _limit("limit", "shares")),
    "spec_memory_reservation_limit_bytes": ("Reserved memory.", _limit("reservation", "shares")),
    "spec_memory_swap_limit_bytes": ("The swap limit; 0 if there is none.", _limit("swap_limit", "shares")),
    "start_time_seconds": ("When the container started.", lambda g: [({}, g.started)] if g.started else []),
    "threads": ("Threads that exist.", _counted("threads")),
    "threads_max": ("The limit on threads; 0 if there is none.", _limit("thread_limit", "threads")),
    "ulimits_soft": ("A limit of the first process.", _counted("descriptor_limit", ulimit="max_open_files")),
}
"""The metrics, without `container_` in front."""


def _is_counter(short: str) -> bool:
    return short == "memory_failcnt" or (short.endswith("_total") and short != "fs_inodes_total")


def _of_machine(machine: Machine) -> list[tuple[str, str, Mapping[str, str], int]]:
    """The name, description, labels and value of each gauge that belongs to no cgroup."""
    ids = {"boot_id": machine.boot_id, "machine_id": machine.machine_id, "system_uuid": machine.machine_id}
    # As in the real kubelet, cAdvisor has no version of its own.
    versions = dict.fromkeys(("cadvisorRevision", "cadvisorVersion", "dockerVersion"), "")
    versions |= {"kernelVersion": machine.kernel, "osVersion": machine.os_image}
    return [
        ("cadvisor_version_info", "The versions of the kernel and the operating system.", versions, 1),
        ("machine_cpu_cores", "Number of logical CPU cores.", ids, machine.cpus),
        ("machine_cpu_physical_cores", "Number of physical CPU cores.", ids, machine.physical_cores),
        ("machine_cpu_sockets", "Number of CPU sockets.", ids, machine.sockets),
        ("machine_memory_bytes", "Amount of memory installed on the machine.", ids, machine.memory),
        ("machine_swap_bytes", "Amount of swap on the machine.", ids, machine.swap),
        # If the runtime cannot be asked, the whole request fails.
        ("container_scrape_error", "1 if the containers could not be read.", {}, 0),
        ("machine_scrape_error", "1 if the machine could not be read.", {}, 0),
    ]


def exposition(groups: Iterable[Group], machine: Machine) -> str:
    """Format the metrics. Pure."""
    known = list(groups)
    lines: list[str] = []
    for short, (text, samples) in FAMILIES.items():
        name, kind = f"container_{short}", "counter" if _is_counter(short) else "gauge"
        if found := [
            f"{name}{{{group.labels(more)}}} {value}" for group in known for more, value in samples(group)
        ]:
            lines += [f"# HELP {name} {text}", f"# TYPE {name} {kind}", *found]
    for name, text, labels, value in _of_machine(machine):
        selector = f"{{{_labels(labels)}}}" if labels else ""
        lines += [f"# HELP {name} {text}", f"# TYPE {name} gauge", f"{name}{selector} {value}"]
    return "\n".join(lines) + "\n"


def _groups(kubelet: Kubelet, stats: Iterable[pb.ContainerStats]) -> Iterator[Group]:
    """The cgroups of the node, its QoS classes, pods and containers, with what the runtime reports."""
    pods = by_pod(stats)
    paths = group_paths(kubelet, pods)
    yield Group(paths[""])
    if kubelet.settings.config.cgroups_per_qos:
        for tier in ("", "burstable", "besteffort"):
            yield Group(kubelet.cgroup_driver.path(cgroup_of_pods(kubelet.node_facts.cgroup_root, tier)))
    for uid, found in pods.items():
        view = kubelet.cache.view(uid)
        if uid in paths:
            yield Group(paths[uid], view.namespace, view.name)
            if sandbox := view.sandbox:
                path = f"{paths[uid]}/{kubelet.cgroup_driver.container(sandbox.id)}"
                at = sandbox.created_at
                yield Group(path, view.namespace, view.name, id=sandbox.id, started=at, created=at)
        for usage in found:
            about = next((each for each in view.containers if each.id == usage.attributes.id), None)
            if about is not None and about.id in paths:
                names = (view.namespace, view.name, about.name, about.image, about.id)
                yield Group(
                    paths[about.id], *names, about.started_at, _reported(usage), created=about.created_at
                )


async def _with_image(kubelet: Kubelet, group: Group) -> Group:
    """Add the image to the cgroup of a sandbox."""
    if not group.is_sandbox:
        return group
    try:
        image = sandboxes.image(await kubelet.runtime.sandbox_status(group.id, verbose=True))
    except RuntimeFailure:  # the sandbox has just been removed, or is simulated
        image = ""
    return replace(group, image=image or UNNAMED_SANDBOX_IMAGE)


def _reported(usage: pb.ContainerStats) -> dict[str, float]:
    """The runtime's statistics for a container, with the names of an account."""
    found = {
        field.name.removesuffix("_bytes"): v.value
        for field, v in usage.memory.ListFields()
        if field.message_type
    }
    return found | {
        "cpu": usage.cpu.usage_core_nano_seconds.value / 1e9,
        "layer": usage.writable_layer.used_bytes.value,
    }


def _device(number: str) -> str:
    """The path of a block device, or else its number, such as 0:45 for an overlay."""
    link = Path("/sys/dev/block", number)
    return f"/dev/{link.resolve().name}" if link.exists() else number


def _filesystem(directory: str) -> dict[str, dict[str, float]]:
    """The usage and I/O of a directory's file system, by its device. Empty if it is missing. Blocking."""
    with contextlib.suppress(OSError):
        device = Path(directory).stat().st_dev
        number = f"{os.major(device)}:{os.minor(device)}"
        return {_device(number): {**host.usage(Path(directory)), **accounting.block_device(number)}}
    return {}


def _disks(path: str) -> Iterator[tuple[str, Mapping[str, float]]]:
    """Each device that a cgroup has used, with its counters and the device's numbers. Blocking."""
    for number, counts in accounting.disks(path).items():
        major, minor = map(int, number.split(":"))
        yield _device(number), {**counts, "major": major, "minor": minor}


def _measured(group: Group, root: str, now: float) -> Group:
    """A cgroup with what the kernel knows about it. Blocking."""
    if group.is_node:
        account, interfaces = accounting.of_node(root), accounting.network()
    else:
        account = accounting.of_group(group.path)
        interfaces = accounting.network_of_pod(group.path.rpartition("/")[0]) if group.is_sandbox else {}
    return replace(
        group,
        account={**group.account, **account, **accounting.processes(group.path), "seen": int(now)},
        pressure=pressure.read(group.path),
        interfaces=interfaces,
        disks=dict(_disks(group.path)),
    )


def _with_filesystems(groups: Iterable[Group], root: str, runtime: Filesystems) -> Iterator[Group]:
    """Give the node its file systems, and each container its writable layer. Blocking."""
    of_layers = _filesystem(runtime.containers or runtime.images or root)
    for group in groups:
        if group.is_node:
            yield replace(
                group, filesystems=_filesystem(root) | _filesystem(runtime.images or root) | of_layers
            )
        elif group.container:
            layer = {"usedBytes": group.account["layer"]}
            yield replace(group, filesystems={next(iter(of_layers), ""): layer})
        else:
            yield group


async def cadvisor_metrics(kubelet: Kubelet) -> str:
    """The metrics in the Prometheus format. Raises `RuntimeFailure`."""
    found = _groups(kubelet, await kubelet.runtime.container_stats())
    groups = await asyncio.gather(*(_with_image(kubelet, group) for group in found))
    filesystems = await kubelet.runtime.filesystems()
    root, now, machine = kubelet.node_facts.cgroup_root, kubelet.clock.now(), kubelet.machine

    def measure() -> str:
        complete = _with_filesystems(groups, str(kubelet.settings.root), filesystems)
        measured = [_measured(group, root, now) for group in complete]
        return exposition(measured, machine)

    return await asyncio.to_thread(measure)
