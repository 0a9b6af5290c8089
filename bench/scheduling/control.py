"""`python -m bench control [REVISION]`: our scheduler and controllers in turns with the real ones.

Every turn has a new control plane. The side "real" has the real scheduler and controller manager on this
checkout's etcd and apiserver. In "all real", those are the real ones too. No side has a rate limit. With a
revision, its scheduler and controllers take turns too.

Nodes are objects without kubelets. Figures are medians of `BENCH_CYCLES` turns (3), and ratios are medians of
the ratios within a cycle. `BENCH_SIZE` (1000) is the number of pods, and of the backlog's nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import orjson
import uvloop

from bench.etcd import turns
from bench.harness import equalwork, plane
from bench.harness.processes import transferred_bytes
from bench.scheduling import binding
from kubeclient.resources import DEPLOYMENTS, PODS
from kubeclient.rest import RestClient

CYCLES = int(os.environ.get("BENCH_CYCLES", "3"))
SIZE = int(os.environ.get("BENCH_SIZE", "1000"))
DEPLOYMENT_NODES = 100
POLL_SECONDS = 0.1
SETTLE_SECONDS = 6.0  # so that the start of the other controllers is not measured
DAEMONS = ("scheduler", "controllers")
Figures = dict[str, float]


@dataclass(frozen=True)
class Side:
    """A scheduler and a controller manager. Without a source tree, the packages in `real` are replaced."""

    name: str
    tree: Path | None = None
    python: str = sys.executable
    real: tuple[str, ...] = ()

    @property
    def flags(self) -> dict[str, str]:
        unlimited = {} if self.tree else {"kube_api_qps": "10000", "kube_api_burst": "10000"}
        return {"secure_port": "0", **unlimited}

    @contextlib.contextmanager
    def running(self) -> Iterator[plane.Plane]:
        etcd = None if "etcdlite" in self.real else equalwork.ETCDLITE_FLAGS
        with plane.running(real=self.real, apiserver=plane.NO_ENDPOINTS, etcd=etcd) as running:
            running.tree, running.python = self.tree or plane.ROOT, self.python
            yield running


async def _count_pods(client: RestClient, field_selector: str = "") -> int:
    """The number of pods in the apiserver's cache. With a selector, it counts only up to one."""
    # Version 0 would ignore the limit. Without a version, kube-apiserver may wait 0.1 s for its cache.
    from_cache = {"resourceVersion": "1", "resourceVersionMatch": "NotOlderThan"}
    params = {"limit": "1", "fieldSelector": field_selector, **from_cache}
    response = await client.raw("GET", PODS.path("default"), params=params)
    if response.status != 200:
        raise RuntimeError(f"cannot list the pods: {response.content.decode()}")
    page = orjson.loads(response.content)
    return len(page["items"]) + int(page["metadata"].get("remainingItemCount", 0))


async def scale(client: RestClient, name: str, replicas: int) -> float:
    """Create a Deployment. Returns the seconds until all its pods are bound.

    This polls. For a watch, kube-apiserver would encode each pod as JSON, which our daemons use anyway.
    """
    wanted = await _count_pods(client) + replicas
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": binding.pod(name)["spec"]}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    began = time.perf_counter()
    await client.create(DEPLOYMENTS, {"metadata": {"name": name}, "spec": spec}, "default")
    while True:
        await asyncio.sleep(POLL_SECONDS)
        all_exist = await _count_pods(client) >= wanted
        if all_exist and not await _count_pods(client, "spec.nodeName="):
            return time.perf_counter() - began


async def _work_so_far(running: plane.Plane, client: RestClient) -> Figures:
    """Counters of requests, bytes and CPU time. The three members of etcd are added up."""
    metrics = (await client.raw("GET", "/metrics")).content.decode()
    requests = re.findall(r"^apiserver_request_total\{.*\} (\S+)$", metrics, re.MULTILINE)
    work: Figures = defaultdict(float)
    work["requests"] = sum(map(float, requests))
    work["I/O of the apiserver, kB"] = transferred_bytes(running.processes["apiserver"].pid) / 1000
    for name, seconds in running.cpu().items():
        daemon = name.partition("-")[0]
        work[f"CPU of {daemon}, ms"] += seconds * 1000
    return work


async def _deploy(running: plane.Plane, side: Side) -> Figures:
    kubeconfig = await equalwork.ordinary_kubeconfig(running)
    async with RestClient.from_kubeconfig(kubeconfig) as client, asyncio.timeout(binding.DEADLINE):
        running.start_scheduler(leader_elect="false", **side.flags)
        running.start_controllers(leader_elect="false", node_monitor_grace_period="1h", **side.flags)
        await binding.make_nodes(client, DEPLOYMENT_NODES)
        await scale(client, "first", 1)  # both daemons work now
        await asyncio.sleep(SETTLE_SECONDS)
        before = await _work_so_far(running, client)
        bound = await scale(client, "many", SIZE)
        after = await _work_so_far(running, client)
    return {
        f"a Deployment has {SIZE:,} bound pods, s": bound,
        **{f"  per pod: {name}": (after[name] - before[name]) / SIZE for name in before},
    }


def _turn(side: Side) -> Figures:
    with side.running() as running:
        rate, spent = uvloop.run(binding.burst(running, SIZE, SIZE, **side.flags))
    bound = {
        f"a pod is bound on {SIZE:,} nodes, ms": 1000 / rate,
        "  CPU of the scheduler, ms": spent["scheduler"] / 1000,
    }
    with side.running() as running:
        return bound | uvloop.run(_deploy(running, side))


def _show(sides: Sequence[Side], cycles: Sequence[Sequence[Figures]]) -> None:
    """Less is better everywhere. The first side is this checkout."""
    titles = [side.name for side in sides] + [f"{side.name}/here" for side in sides[1:]]
    print(f"{'':40}" + "".join(f"{title:>15}" for title in titles))
    for name in cycles[0][0]:
        columns = range(len(sides))
        figures = [statistics.median(cycle[side][name] for cycle in cycles) for side in columns]
        ratios = [statistics.median(c[side][name] / c[0][name] for c in cycles) for side in columns[1:]]
        print(f"{name:40}" + "".join(f"{value:15.2f}" for value in (*figures, *ratios)), flush=True)


def main(arguments: Sequence[str]) -> int:
    """Print the table. Returns the exit status."""
    if len(arguments) > 1:
        print("usage: python -m bench control [REVISION]", file=sys.stderr)
        return 2
    if missing := [program for program in plane.REAL.values() if not shutil.which(program)]:
        print(f"bench control: not on PATH: {', '.join(missing)}; run `make programs`", file=sys.stderr)
        return 1
    with contextlib.ExitStack() as stack:
        sides = [
            Side("here", plane.ROOT),
            Side("real", real=DAEMONS),
            Side("all real", real=tuple(plane.REAL)),
        ]
        for revision in arguments:
            try:
                sides.append(
                    Side(revision[:8], stack.enter_context(turns.source(revision)), turns.OLD_PYTHON)
                )
            except subprocess.CalledProcessError as error:
                print(f"bench control: no source of {revision}: {error}", file=sys.stderr)
                return 1
        cycles: list[list[Figures]] = []
        for number in range(1, CYCLES + 1):
            cycles.append([_turn(side) for side in sides])
            print(f"after {number} of {CYCLES} cycles")
            _show(sides, cycles)
    return 0
