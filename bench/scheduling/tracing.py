"""`python -m bench tracing`: what tracing costs, in CPU time for each pod of a new Deployment.

Each turn has a new control plane. Figures are medians of `BENCH_CYCLES` turns (3).
"""

from __future__ import annotations

import asyncio
import enum
import statistics
import tempfile
from collections import defaultdict
from pathlib import Path

import uvloop
import yaml

from bench.harness import plane
from bench.scheduling import binding, control
from componentbase import tracingflags
from kubeclient.rest import RestClient
from tests.support.ports import free_port

PODS = 300
NODES = 20
LAST_EXPORT = 2.0  # seconds until the last spans have left
DAEMONS = ("etcdlite", "apiserver", "controllers", "scheduler", "collector")


class Mode(enum.Enum):
    OFF = "off"
    NOT_SAMPLED = "on, nothing sampled"
    TRACED = "all traced"
    NO_COLLECTOR = "all traced, no collector"


async def _deploy(running: plane.Plane, flags: dict[str, str]) -> dict[str, float]:
    async with RestClient.from_kubeconfig(running.admin) as client, asyncio.timeout(binding.DEADLINE):
        running.start_scheduler(leader_elect="false", **flags)
        running.start_controllers(leader_elect="false", node_monitor_grace_period="1h", **flags)
        await binding.make_nodes(client, NODES)
        await control.scale(client, "first", 1)
        await asyncio.sleep(LAST_EXPORT)
        before = running.cpu()
        await control.scale(client, "many", PODS)
        await asyncio.sleep(LAST_EXPORT)
    milliseconds: dict[str, float] = defaultdict(float)
    for process, seconds in running.cpu().items():
        milliseconds[process.partition("-")[0]] += (seconds - before[process]) * 1000 / PODS
    milliseconds["all"] = sum(milliseconds.values())
    milliseconds["memory, MiB"] = sum(running.memory().values()) / 2**20
    return milliseconds


def _turn(mode: Mode, config_file: Path) -> dict[str, float]:
    port = free_port()
    endpoint = f"127.0.0.1:{port}"
    config = {"apiVersion": tracingflags.API_VERSIONS[0], "kind": tracingflags.KIND, "endpoint": endpoint}
    config_file.write_text(yaml.safe_dump(config))
    is_on = mode is not Mode.OFF
    flags = {"tracing-config-file": str(config_file)} if is_on else {}
    etcd = {"enable-distributed-tracing": str(is_on), "distributed-tracing-address": endpoint}
    apiserver = {**flags, "trace-objects": str(mode in (Mode.TRACED, Mode.NO_COLLECTOR))}
    with plane.running(apiserver=apiserver, etcd=etcd) as running:
        if mode is Mode.TRACED:
            running.start("collector", "deploy.tracecollector", {"port": str(port)})
        return uvloop.run(_deploy(running, flags))


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        config_file = Path(folder) / "tracing.yaml"
        cycles = [{mode: _turn(mode, config_file) for mode in Mode} for _ in range(control.CYCLES)]
    columns = (*DAEMONS, "all", "memory, MiB")
    print(f"| CPU for a pod, ms | {' | '.join(columns)} |")
    print("| --- |" + " ---: |" * len(columns))
    for mode in Mode:
        medians = (statistics.median(cycle[mode][column] for cycle in cycles) for column in columns)
        print(f"| {mode.value} | {' | '.join(f'{median:.1f}' for median in medians)} |")
