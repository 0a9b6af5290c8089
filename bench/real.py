"""`python -m bench real [word ...]`: Hardway beside the real etcd and kube-apiserver, taking turns.

Each side has three etcd members and one apiserver with mutual TLS and the same flags, 5,000 pods and 1,000
custom objects. A measure goes from one side to the other `BENCH_CYCLES` times (5). The table has medians, and
the ratios of neighbouring turns. Above 1, Hardway is better. The last line has the median and the lowest of
the speed ratios. With words, only rows that contain one of them are measured. Both sides do the same work
(`bench/harness/equalwork.py`). With `--beside REVISION`, that revision of Hardway takes the place of the real
daemons.

`make programs` fetches etcd, kube-apiserver and Go, and those on the PATH are preferred. Rows that begin with
"Go" are client-go with protobuf and HTTP/2 (`bench/goclient`). The others are JSON over HTTP/1.1, or gRPC.
"""

from __future__ import annotations

import argparse
import contextlib
import platform
import shutil
import statistics
import subprocess
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

import uvloop

from bench import goclient
from bench.api import apiturns
from bench.api.rates import MIB, caller
from bench.cluster.running import python_of
from bench.etcd import turns
from bench.etcd.members import Cluster, three_members
from bench.harness import equalwork, plane
from componentbase.version import VERSION
from deploy import ROOT
from kubeclient.rest import ConnectionFailed, StatusError

PODS = 5_000
RATE, TIME, SIZE = "/s", "ms", "MiB"
SIDES = ("the other side", "this checkout")
PROGRAMS = {"etcd": "--version", "kube-apiserver": "--version", "go": "version"}

# The unit, the measure of the Go client, and its argument.
GO = {
    "Go informer starts, 5,000 pods": (TIME, "informer", 1),
    "Go lists 5,000 pods": (TIME, "pod-list", 1),
    "Go gets a table of 5,000 pods": (TIME, "pod-table", 1),
    "Go opens 1,000 watches": (TIME, "open-watches", 1000),
    "Go, events to 50 watchers": (RATE, "fanout", 50),
    "Go, events to 1,000 watchers of one node each": (RATE, "narrow", 1000),
    "Go creates with a webhook, 1 client": (RATE, "webhook", 1),
    "Go creates with a webhook, 16 clients": (RATE, "webhook", 16),
    "Go gets a pod, 1 client": (RATE, "pod-get", 1),
    "Go gets a pod, 16 clients": (RATE, "pod-get", 16),
    "Go creates a pod, 1 client": (RATE, "pod-create", 1),
    "Go creates a pod, 16 clients": (RATE, "pod-create", 16),
    "Go patches a pod's status, 1 client": (RATE, "pod-status", 1),
    "Go patches a pod's status, 16 clients": (RATE, "pod-status", 16),
    "Go applies a Deployment": (RATE, "apply", 1),
    "Go creates a custom object with CEL rules, 1 client": (RATE, "custom-create", 1),
    "Go creates a custom object with CEL rules, 16 clients": (RATE, "custom-create", 16),
    "Go applies a custom object": (RATE, "custom-apply", 1),
    "Go lists 1,000 custom objects": (TIME, "custom-list", 1),
    "Go, a large CRD until it is served": (TIME, "define", 1),
}
# The unit, and the measure of `apiturns`.
JSON = {
    "GET a pod, 1 client": (RATE, "get"),
    "GET a pod, 64 clients": (RATE, "get, 64 clients"),
    "create a ConfigMap, 1 client": (RATE, "create"),
    "update a ConfigMap, 32 clients": (RATE, "update, 32 clients"),
    "create to event": (TIME, "create to event"),
    "events to 100 watchers": (RATE, "event to 100"),
}
# The measure of `turns`.
ETCD = {
    "etcd put, 1 client": "put-leader",
    "etcd put, 64 clients": "put-64",
    "etcd get, 1 client": "get-leader",
}


@dataclass(frozen=True, slots=True)
class Row:
    """The results of neighbouring turns: the other side's, and ours."""

    name: str
    unit: str
    pairs: Sequence[Sequence[float]]

    @property
    def ratios(self) -> list[float]:
        return [ours / other if self.unit == RATE else other / ours for other, ours in self.pairs]

    def text(self) -> str:
        """A row of a table in Markdown."""
        ratios = self.ratios
        medians = (statistics.median(side) for side in zip(*self.pairs, strict=True))
        cells = [f"{value:,.{1 if value < 20 else 0}f} {self.unit}" for value in medians]
        spread = f" ({min(ratios):.2f} to {max(ratios):.2f})" if len(ratios) > 1 else ""
        return f"| {self.name} | {' | '.join(cells)} | {statistics.median(ratios):.2f}{spread} |"


def summary(rows: Sequence[Row]) -> str:
    """The median and the lowest of the rows' ratios. It counts the rows that have failed."""
    ratios = {row.name: statistics.median(row.ratios) for row in rows if row.pairs}
    failed = f" Rows that failed, and do not count: {len(rows) - len(ratios)}." * (len(ratios) < len(rows))
    if not ratios:
        return failed.strip()
    lowest = min(ratios, key=ratios.__getitem__)
    return (
        f"The median of {len(ratios)} speed ratios is {statistics.median(ratios.values()):.2f}."
        f" The lowest is {ratios[lowest]:.2f} ({lowest}).{failed}"
    )


async def _compare[T](name: str, unit: str, sides: Sequence[T], turn: Callable[[T], Awaitable[float]]) -> Row:
    """Measure and print a row. If a turn fails, the row names its side, and has no results."""
    pairs = [[0.0, 0.0] for _ in range(turns.CYCLES)]
    for cycle, pair in enumerate(pairs):
        for index in (0, 1) if cycle % 2 else (1, 0):
            try:
                pair[index] = await turn(sides[index])
            except (TimeoutError, subprocess.CalledProcessError, StatusError, ConnectionFailed) as error:
                print(f"| {name} | | | failed on {SIDES[index]}: {error!r} |", flush=True)
                return Row(name, unit, [])
    row = Row(name, unit, pairs)
    print(row.text(), flush=True)
    return row


async def _go_rows(program: Path, planes: Sequence[plane.Plane], names: Sequence[str]) -> list[Row]:
    async def row(name: str) -> Row:
        unit, *measure = GO[name]
        return await _compare(name, unit, planes, lambda side: goclient.run(program, side, *measure))

    return [await row(name) for name in names]


async def _json_rows(planes: Sequence[plane.Plane], names: Sequence[str]) -> list[Row]:
    rows = []
    async with contextlib.AsyncExitStack() as stack:
        sides = [apiturns.Side(each, await stack.enter_async_context(caller(each))) for each in planes]
        for side in sides:
            await side.fill()
        for name in names:
            unit, measure = JSON[name]

            async def turn(side: apiturns.Side, unit: str = unit, measure: str = measure) -> float:
                await side.turn(measure)
                rate = side.rates[measure][-1]
                return 1000 / rate if unit == TIME else rate * max(apiturns.MEASURES[measure][2], 1)

            rows.append(await _compare(name, unit, sides, turn))
    return rows


async def _etcd_rows(sides: Sequence[turns.Side], names: Sequence[str]) -> list[Row]:
    rows = []
    for side in sides:
        await side.connect(64)
    for name in names:
        measure = next(each for each in turns.MEASURES if each.name == ETCD[name])

        async def turn(side: turns.Side, measure: turns.Measure = measure) -> float:
            await side.turn(measure)
            return side.rates[measure.name][-1]

        rows.append(await _compare(name, RATE, sides, turn))
    return rows


def _memory(when: str, planes: Sequence[plane.Plane]) -> None:
    sizes = [each.memory()["apiserver"] / MIB for each in planes]
    print(Row(f"memory of the apiserver, {when}", SIZE, [sizes]).text(), flush=True)


def _plane(tree: Path | None) -> AbstractContextManager[plane.Plane]:
    """The control plane of a source tree, or the real one."""
    if tree is None:
        return plane.running(apiserver=plane.NO_ENDPOINTS, real=("etcdlite", "apiserver"))
    flags = equalwork.ETCDLITE_FLAGS
    return plane.running(tree=tree, python=python_of(tree), apiserver=plane.NO_ENDPOINTS, etcd=flags)


def _members(tree: Path | None) -> AbstractContextManager[Cluster]:
    """The etcd members of a source tree, or real ones."""
    if tree is None:
        return three_members("etcd")
    return three_members("etcdlite", tree, python_of(tree), equalwork.ETCDLITE_FLAGS)


def _api_rows(tree: Path | None, go_names: Sequence[str], json_names: Sequence[str]) -> list[Row]:
    program = goclient.build()
    with _plane(tree) as other, _plane(ROOT) as ours:
        _memory("idle", (other, ours))
        for side in (other, ours):
            uvloop.run(goclient.run(program, side, "prepare", PODS))
        rows = uvloop.run(_json_rows((other, ours), json_names)) if json_names else []
        # Large CRDs come last, since an apiserver goes on working on their OpenAPI afterwards.
        rows += uvloop.run(_go_rows(program, (other, ours), go_names))
        _memory("at the end", (other, ours))
    return rows


def _print_versions(revision: str | None) -> None:
    for name, argument in PROGRAMS.items():
        if name == "go" or not revision:
            version = subprocess.check_output([name, argument], text=True).splitlines()[0]
            print(f"{name}: {version}")
    print(f"Hardway: {VERSION} on Python {platform.python_version()}")


def main(arguments: Sequence[str]) -> int:
    """Print the table. Returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench real")
    parser.add_argument("words", nargs="*", metavar="WORD", help="measure only the rows that contain one")
    parser.add_argument(
        "--beside", metavar="REVISION", help="or an installed checkout; replaces the real side"
    )
    options = parser.parse_args(arguments)
    words, revision = options.words, options.beside
    chosen = [
        [name for name in table if not words or any(word in name for word in words)]
        for table in (GO, JSON, ETCD)
    ]
    if not any(chosen):
        print(f"bench real: no row contains {' or '.join(map(repr, words))}", file=sys.stderr)
        return 2
    if lacking := [name for name in PROGRAMS if shutil.which(name) is None]:
        print(f"bench real: not on the PATH: {', '.join(lacking)} (run `make programs`)", file=sys.stderr)
        return 1
    _print_versions(revision)
    print(f"\n| measure | {revision or 'real'} | Hardway | ratio (range) |\n| --- | ---: | ---: | ---: |")
    with turns.source(revision) if revision else contextlib.nullcontext() as tree:
        rows = _api_rows(tree, chosen[0], chosen[1]) if chosen[0] or chosen[1] else []
        if chosen[2]:
            with _members(tree) as other, _members(ROOT) as ours:
                rows += uvloop.run(_etcd_rows([turns.Side(other), turns.Side(ours)], chosen[2]))
    print(f"\n{summary(rows)}")
    return 0
