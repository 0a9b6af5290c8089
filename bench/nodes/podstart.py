"""Pod start on one node of the cluster, for one pod and for twenty at once.

It measures the seconds from create to Ready, and the CPU that a pod costs each daemon.

The limit beside it: the same containerd starts the same sandboxes and containers over CRI, without a cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from apimachinery.objects import Object
from bench.harness.processes import cpu_seconds, descendants
from bench.harness.watching import follow
from deploy.access.control import Control
from deploy.plan.state import State
from deploy.topology import Topology
from kubeclient.resources import NAMESPACES, PODS, SERVICEACCOUNTS
from kubeclient.rest import RestClient
from kubelet.cri.client import CriRuntime
from kubelet.cri.pb import api_pb2 as pb

NODE = "worker-0"
SPACE = "bench-pods"
IMAGE = "docker.io/library/busybox:1.35"
COMMAND = ["sleep", "3600"]
SHIM = "containerd-shim"
LIMIT = 180.0  # seconds for any one wait
SINGLES, TWENTY, ROUNDS = 7, 20, 3

Costs = dict[str, float]


@dataclass(frozen=True)
class Figures:
    """Medians: seconds for one pod and for twenty, CPU milliseconds per pod by process."""

    one: float
    twenty: float
    cpu: Costs


def pod(name: str, node: str = NODE) -> Object:
    """A pod for the measured node, with one container that sleeps."""
    container = {"name": "main", "image": IMAGE, "command": COMMAND}
    spec = {"nodeSelector": {"kubernetes.io/hostname": node}, "terminationGracePeriodSeconds": 0}
    metadata = {"name": name, "namespace": SPACE}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": {**spec, "containers": [container]},
    }


def is_ready(found: Object) -> bool:
    """True if the pod's Ready condition is True."""
    conditions = (found.get("status") or {}).get("conditions") or ()
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)


async def until(client: RestClient, enough: Callable[[dict[str, Object]], bool], version: str) -> None:
    """Follow the pods of the namespace until `enough` returns True for them."""
    seen: dict[str, Object] = {}
    async with asyncio.timeout(LIMIT):
        async with contextlib.aclosing(follow(client, PODS, SPACE, version)) as events:
            async for event in events:
                if event.type in ("ADDED", "MODIFIED"):
                    seen[event.object["metadata"]["name"]] = event.object
                if enough(seen):
                    return


async def started(client: RestClient, count: int, node: str = NODE) -> float:
    """Start `count` pods. Returns the seconds until a watch shows all of them Ready."""
    version = (await client.list(PODS, SPACE))["metadata"]["resourceVersion"]
    began = time.perf_counter()
    async with asyncio.TaskGroup() as group:
        all_ready = group.create_task(
            until(client, lambda seen: sum(map(is_ready, seen.values())) == count, version)
        )
        for number in range(count):
            group.create_task(client.create(PODS, pod(f"p{number}", node)))
        await all_ready
        return time.perf_counter() - began


async def emptied(client: RestClient, shims: Callable[[], int], left: int) -> None:
    """Delete the pods, and wait until at most `left` shims run.

    A shim that exits later would count in the next round.
    """
    await client.delete_collection(PODS, SPACE, options={"gracePeriodSeconds": 0})
    async with asyncio.timeout(LIMIT):
        while (await client.list(PODS, SPACE))["items"] or shims() > left:  # noqa: ASYNC110
            await asyncio.sleep(0.2)
    await asyncio.sleep(1.0)


@contextlib.asynccontextmanager
async def namespace(client: RestClient) -> AsyncIterator[None]:
    await client.create(NAMESPACES, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SPACE}})
    try:
        async with asyncio.timeout(LIMIT):
            while not (await client.list(SERVICEACCOUNTS, SPACE))["items"]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        yield
    finally:
        await client.delete(NAMESPACES, SPACE)


def processes(topology: Topology, state: State) -> Iterator[tuple[str, str, int]]:
    """All processes of the cluster, as (host, program, pid)."""
    for host in topology.hosts:
        for pid in descendants(Control(host.name, state.socket(host.name)).pid()):
            with contextlib.suppress(OSError):
                yield host.name, Path(f"/proc/{pid}/comm").read_text().strip(), pid


def spent(topology: Topology, state: State) -> Costs:
    """CPU seconds of the cluster so far, by program."""
    found: Costs = defaultdict(float)
    for _, name, pid in processes(topology, state):
        found[name] += cpu_seconds(pid)
    return found


def _more(after: Costs, before: Costs) -> Costs:
    return {name: seconds - before.get(name, 0.0) for name, seconds in after.items()}


def _per_pod(rounds: list[Costs]) -> Costs:
    """Medians per pod, in milliseconds."""
    names: set[str] = set().union(*rounds)
    return {name: statistics.median(each.get(name, 0.0) for each in rounds) * 1000 / TWENTY for name in names}


async def through_the_cluster(topology: Topology, state: State, kubeconfig: Path) -> Figures:
    """Times from create to Ready, through API server, scheduler and kubelet."""
    async with RestClient.from_kubeconfig(kubeconfig) as client, namespace(client):

        def shims() -> int:
            found = processes(topology, state)
            return sum((host, name) == (NODE, SHIM) for host, name, _ in found)

        left = shims()
        await started(client, 1)  # the very first pod has costs of its own
        await emptied(client, shims, left)
        ones, twenties, costs = list[float](), list[float](), list[Costs]()
        for _ in range(SINGLES):
            ones.append(await started(client, 1))
            await emptied(client, shims, left)
        for _ in range(ROUNDS):
            before = spent(topology, state)
            twenties.append(await started(client, TWENTY))
            costs.append(_more(spent(topology, state), before))
            await emptied(client, shims, left)
    return Figures(statistics.median(ones), statistics.median(twenties), _per_pod(costs))


@dataclass(frozen=True)
class Bare:
    """Starts sandboxes and containers directly in a runtime, below a cgroup of the host."""

    runtime: CriRuntime
    parent: str

    async def start(self, name: str) -> str:
        """Make the calls that a kubelet makes for a pod. Returns the sandbox."""
        sandbox = pb.PodSandboxConfig(
            metadata=pb.PodSandboxMetadata(name=name, uid=name, namespace="bare"),
            hostname=name,
            linux=pb.LinuxPodSandboxConfig(cgroup_parent=self.parent),
        )
        container = pb.ContainerConfig(
            metadata=pb.ContainerMetadata(name="main"),
            image=pb.ImageSpec(image=IMAGE),
            command=COMMAND,
            linux=pb.LinuxContainerConfig(),
        )
        sandbox_id = await self.runtime.run_sandbox(sandbox)
        await self.runtime.start_container(
            await self.runtime.create_container(sandbox_id, container, sandbox)
        )
        return sandbox_id

    async def timed(self, count: int, then: Callable[[], None] = lambda: None) -> float:
        """Start `count` sandboxes with their containers. Returns the seconds. Removes them afterwards."""
        began = time.perf_counter()
        sandbox_ids = await asyncio.gather(*(self.start(f"bare-{number}") for number in range(count)))
        took = time.perf_counter() - began
        then()
        for sandbox_id in sandbox_ids:
            await self.runtime.stop_sandbox(sandbox_id)
            await self.runtime.remove_sandbox(sandbox_id)
        return took


async def bare(topology: Topology, state: State) -> Figures:
    """The limit: the same node's containerd without a cluster."""
    pid = Control(NODE, state.socket(NODE)).pid()
    runtime = CriRuntime(f"unix:///proc/{pid}/root/run/containerd/containerd.sock")
    try:
        cri = Bare(runtime, "/bench")
        await cri.timed(1)
        ones = [await cri.timed(1) for _ in range(SINGLES)]
        twenties, after = list[float](), list[Costs]()
        before = []
        for _ in range(ROUNDS):
            before.append(spent(topology, state))
            twenties.append(await cri.timed(TWENTY, lambda: after.append(spent(topology, state))))
        cpu = _per_pod([_more(one, other) for one, other in zip(after, before, strict=True)])
        return Figures(statistics.median(ones), statistics.median(twenties), cpu)
    finally:
        await runtime.close()


def rows(figures: Figures, limit: Figures) -> Iterator[tuple[str, str, str, float, str]]:
    """Rows of the table: measure, value, bare CRI, ratio, target."""
    yield "pod start, one", f"{figures.one:.2f} s", f"{limit.one:.2f} s", limit.one / figures.one, "0.52 s"
    twenty = limit.twenty / figures.twenty
    yield "pod start, twenty", f"{figures.twenty:.2f} s", f"{limit.twenty:.2f} s", twenty, "3.9 s"
    ours, theirs = sum(figures.cpu.values()), sum(limit.cpu.values())
    yield "CPU of a pod of twenty", f"{ours:.0f} ms", f"{theirs:.0f} ms", theirs / ours, ""
