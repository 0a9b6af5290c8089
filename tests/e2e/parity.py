"""Plays the tables of tests/real/parity on a cluster with one controller."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from tests.e2e.cluster import Cluster
from tests.real.parity import tables
from tests.real.parity.play import play
from tests.real.parity.tables import Scenario

NEEDS = {
    "disks": pytest.mark.needs("root", "/dev/loop-control"),
    "limits": pytest.mark.needs("freezer-v1"),  # its scripts read the files of cgroup version 1
}


def tables_of(scenarios: Sequence[Scenario]) -> list[object]:
    """The names of the tables, as parameters of a test."""
    names = sorted({each.table for each in scenarios})
    return [pytest.param(name, marks=NEEDS.get(name, ())) for name in names]


def differences(cluster: Cluster, scenarios: Sequence[Scenario], table: str) -> list[str]:
    """Play one table, and compare with its record."""
    chosen, real = [each for each in scenarios if each.table == table], tables.recorded(table)

    async def hardway(*words: str) -> None:
        await asyncio.to_thread(cluster.hardway, *words)

    results = asyncio.run(play(str(cluster.kubeconfig), "worker-0", chosen, hardway))
    return [
        f"{each.name}: {line}"
        for each in chosen
        for line in tables.differences(each, results[each.name], real[each.name])
    ]
