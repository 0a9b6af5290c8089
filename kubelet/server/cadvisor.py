"""`/metrics/cadvisor`: the usage and pressure of the node, its pods and its containers, by cgroup.

Names and labels are those of cAdvisor, which the real kubelet contains. Only what the runtime and the cgroups
report is here: no file systems, network interfaces or CPU throttling.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from kubelet.cri.pb import api_pb2 as pb
from kubelet.linux import pressure
from kubelet.server.stats import by_pod, group_paths

if TYPE_CHECKING:
    from kubelet.agent import Kubelet


@dataclass(frozen=True, slots=True)
class Group:
    """One cgroup. The labels of a pod's own cgroup name no container, those of the node's no pod."""

    path: str
    namespace: str = ""
    pod: str = ""
    container: str = ""
    image: str = ""
    id: str = ""
    started: float = 0.0
    usage: pb.ContainerStats = field(default_factory=pb.ContainerStats)
    pressure: pressure.Pressure = field(default_factory=dict)

    def labels(self, more: str = "") -> str:
        """The labels in alphabetical order. `more` is one that follows `container`."""
        return (
            f'container="{self.container}",{more}id="{self.path}",image="{self.image}",name="{self.id}",'
            f'namespace="{self.namespace}",pod="{self.pod}"'
        )


@dataclass(frozen=True, slots=True)
class Family:
    """One metric. `value` returns None for a cgroup that does not have it."""

    kind: str
    text: str
    value: Callable[[Group], float | None]
    label: str = ""


def _memory(name: str) -> Callable[[Group], float | None]:
    def value(group: Group) -> float | None:
        memory = group.usage.memory
        return getattr(memory, name).value if memory.HasField(name) else None

    return value


def _waited(resource: str, kind: str) -> Callable[[Group], float | None]:
    def value(group: Group) -> float | None:
        found = group.pressure.get(resource)
        return found[kind]["total"] / 1e6 if found is not None else None

    return value


def _cpu(group: Group) -> float | None:
    cpu = group.usage.cpu
    return cpu.usage_core_nano_seconds.value / 1e9 if cpu.HasField("usage_core_nano_seconds") else None


_STALLED = "Total time duration no tasks in the container could make progress due to {} congestion."
_WAITING = "Total time duration tasks in the container have waited due to {} congestion."
FAMILIES = {
    "container_cpu_usage_seconds_total": Family(
        "counter", "Cumulative cpu time consumed in seconds.", _cpu, 'cpu="total",'
    ),
    "container_memory_rss": Family("gauge", "Size of RSS in bytes.", _memory("rss_bytes")),
    "container_memory_usage_bytes": Family(
        "gauge", "Current memory usage in bytes, including all memory.", _memory("usage_bytes")
    ),
    "container_memory_working_set_bytes": Family(
        "gauge", "Current working set in bytes.", _memory("working_set_bytes")
    ),
    **{
        f"container_pressure_{resource}_{name}_seconds_total": Family(
            "counter", text.format(title), _waited(resource, kind)
        )
        for resource, title in (("cpu", "CPU"), ("io", "IO"), ("memory", "memory"))
        for name, kind, text in (("stalled", "full", _STALLED), ("waiting", "some", _WAITING))
    },
    "container_start_time_seconds": Family(
        "gauge",
        "Start time of the container since unix epoch in seconds.",
        lambda group: group.started or None,
    ),
}


def exposition(groups: Iterable[Group], cores: int, memory: int) -> str:
    """Format the metrics. Pure."""
    known = list(groups)
    lines: list[str] = []
    for name, family in FAMILIES.items():
        found = [(group, value) for group in known if (value := family.value(group)) is not None]
        if found:
            lines += [f"# HELP {name} {family.text}", f"# TYPE {name} {family.kind}"]
            lines += [f"{name}{{{group.labels(family.label)}}} {value}" for group, value in found]
    for name, text, value in (
        ("machine_cpu_cores", "Number of logical CPU cores.", cores),
        ("machine_memory_bytes", "Amount of memory installed on the machine.", memory),
    ):
        lines += [f"# HELP {name} {text}", f"# TYPE {name} gauge", f"{name} {value}"]
    return "\n".join(lines) + "\n"


def _groups(kubelet: Kubelet, stats: Iterable[pb.ContainerStats]) -> Iterator[Group]:
    """The cgroups of the node, its pods and their containers, without pressure."""
    pods = by_pod(stats)
    paths = group_paths(kubelet, pods)
    yield Group(paths[""])
    for uid, found in pods.items():
        view = kubelet.cache.view(uid)
        if uid in paths:
            yield Group(paths[uid], view.namespace, view.name)
        for usage in found:
            about = next((each for each in view.containers if each.id == usage.attributes.id), None)
            if about is not None and about.id in paths:
                names = (view.namespace, view.name, about.name, about.image, about.id)
                yield Group(paths[about.id], *names, about.started_at, usage)


async def cadvisor_metrics(kubelet: Kubelet) -> str:
    """The metrics in the Prometheus format. Raises `RuntimeFailure`."""
    groups = list(_groups(kubelet, await kubelet.runtime.container_stats()))
    pressures = await asyncio.to_thread(lambda: [pressure.read(group.path) for group in groups])
    found = [replace(group, pressure=each) for group, each in zip(groups, pressures, strict=True)]
    return exposition(found, kubelet.machine.cpus, kubelet.machine.memory)
