"""Memory, open files and threads of all daemons under constant changes and bad input (`soakload.py`).

    python -m bench soak 60        # minutes

A cluster on loopback: three etcd members, an apiserver, scheduler, controllers and simulated nodes. Each
minute adds a line of figures. At the end, a table shows if anything grows without limit.
"""

from __future__ import annotations

import asyncio
import json
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import uvloop

from bench.cluster.soakload import Load
from bench.harness import plane
from tests.support.ports import free_port

NODES = 5
EVENT_TTL = "5m"
"""Events live an hour by default, so their number would grow during the whole measurement."""
MIB = 1024
"""In KiB, the unit of /proc."""
MEASURES = ("memory", "files", "threads")
SLACK = {"memory": 3 * MIB, "files": 5, "threads": 3}
SHARE = 0.05


@dataclass(frozen=True, slots=True)
class Sample:
    """Resident memory in KiB, open files and threads of a process."""

    memory: int
    files: int
    threads: int


@dataclass
class Record:
    """The samples of each daemon, one each minute."""

    samples: dict[str, list[Sample]] = field(default_factory=dict)

    def add(self, now: Mapping[str, Sample]) -> None:
        for name, sample in now.items():
            self.samples.setdefault(name, []).append(sample)

    def growing(self) -> list[str]:
        """The daemons with a measure that still grows in the second half."""
        return [
            f"{name}: {measure}"
            for name, samples in self.samples.items()
            for measure in MEASURES
            if grows([getattr(each, measure) for each in samples], SLACK[measure])
        ]

    def table(self) -> str:
        """A Markdown table with a few moments of the measurement."""
        length = max(map(len, self.samples.values()), default=0)
        moments = sorted({max(length * part // 6, 1) for part in range(1, 7)})
        columns = [f"{minute} min" for minute in moments]
        lines = [f"| daemon | {' | '.join(columns)} |", f"| --- |{' ---: |' * len(columns)}"]
        for name, samples in self.samples.items():
            chosen = [samples[minute - 1] for minute in moments if minute <= len(samples)]
            cells = [f"{each.memory / MIB:.0f} / {each.files} / {each.threads}" for each in chosen]
            lines.append(f"| {name} | {' | '.join(cells)} |")
        return "\n".join(lines)


def grows(values: Sequence[float], slack: float) -> bool:
    """True if the last quarter is higher than the one before by more than a small share and `slack`."""
    quarter = len(values) // 4
    if not quarter:
        return False
    last, before = values[-quarter:], values[-2 * quarter : -quarter]
    more = sum(last) / quarter - sum(before) / quarter
    return more > max(slack, SHARE * sum(before) / quarter)


def sample(pid: int) -> Sample:
    """The present figures of a process. Raises OSError if it has exited."""
    status = dict(
        line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines() if ":" in line
    )
    files = sum(1 for _ in Path(f"/proc/{pid}/fd").iterdir())
    return Sample(int(status["VmRSS"].split()[0]), files, int(status["Threads"]))


def _start_nodes(running: plane.Plane) -> list[str]:
    """Start simulated nodes whose pods can exit and have logs. Returns the URLs of their servers."""
    port = free_port()
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "port": port,
        "healthzPort": 0,
        "tlsCertFile": str(running.pki("apiserver.pem")),
        "tlsPrivateKeyFile": str(running.pki("apiserver-key.pem")),
        "authentication": {"x509": {"clientCAFile": str(running.pki("ca.pem"))}},
        "podLogsDir": str(running.directory / "pods"),
        "enableSystemLogHandler": False,
        "registryPullQPS": 0,
    }
    file = running.directory / "kubelet.json"
    file.write_text(json.dumps(config))
    flags = {"hollow": "true", "hollow-directed": "true", "hollow-nodes": str(NODES), "config": str(file)}
    running.start("nodes", "kubelet", {**flags, "kubeconfig": str(running.admin)})
    return [f"https://127.128.0.{number}:{port}" for number in range(NODES)]


async def _watch(running: plane.Plane, load: Load, minutes: int, record: Record) -> None:
    """Run the load, and record the figures each minute. Raises RuntimeError when a daemon exits."""
    async with asyncio.TaskGroup() as tasks:
        work = tasks.create_task(load.run())
        began = time.monotonic()
        for minute in range(1, minutes + 1):
            await asyncio.sleep(max(began + 60 * minute - time.monotonic(), 0))
            if died := running.died():
                raise RuntimeError(f"{', '.join(died)} exited: {running.last_words(died[0])}")
            now = {name: sample(process.pid) for name, process in running.processes.items()}
            record.add(now)
            print(f"{minute:3} min  {'  '.join(_cells(now))}  {dict(load.counts)}", flush=True)
            for problem in load.problems:
                print(f"    {problem}", flush=True)
            load.problems.clear()
        work.cancel()


def _cells(now: Mapping[str, Sample]) -> Iterator[str]:
    for name, each in now.items():
        yield f"{name} {each.memory / MIB:.0f}/{each.files}/{each.threads}"


def main(arguments: Sequence[str]) -> int:
    """The exit status is 1 if something grows without limit, or a daemon exited."""
    minutes = int(arguments[0]) if arguments else 60
    record = Record()
    with tempfile.TemporaryDirectory(prefix="hardway-soak-") as folder:
        audit = {
            "audit-log-path": f"{folder}/audit.log",
            "audit-log-maxsize": "20",
            "audit-log-maxbackup": "1",
        }
        with plane.running(apiserver={"event-ttl": EVENT_TTL, **audit}) as running:
            # On a busy machine, a leader may lose its lease and end. A new process has other figures.
            running.start_scheduler(leader_elect="false")
            running.start_controllers(leader_elect="false")
            try:
                uvloop.run(_watch(running, Load(running, _start_nodes(running)), minutes, record))
            finally:
                print("\nMiB of memory / open files / threads\n")
                print(record.table(), flush=True)
    growing = record.growing()
    print("\nstill growing: " + ", ".join(growing) if growing else "\neverything levels off")
    return 1 if growing else 0
