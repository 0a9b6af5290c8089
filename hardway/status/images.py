"""Reports the space that unused images take, and warns before the cluster's disk is full."""

from __future__ import annotations

import shutil
from collections.abc import Iterable

from deploy.advice import hardway
from deploy.bringup import diagnostics
from deploy.bringup.finding import Finding, Topic
from deploy.images import usage
from deploy.inventory import unusedimages
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.status.report import Row

# A disk is nearly full if less than a tenth of it is free, unless that is more than these bytes.
AMPLE = 10 << 30


def megabytes(size: int) -> str:
    return f"{size / 1e6:.1f} MB"


def unused(topology: Topology, state: State) -> list[Row]:
    """Return the rows of the table of unused images."""
    try:
        return _rows(topology, state)
    except unusedimages.FAILURES as error:
        return [("not checked", "", "", str(error))]


def disk_problems(state: State, known: Iterable[Finding]) -> list[Finding]:
    """Return a warning if the cluster's disk is nearly full, unless a `known` finding says so."""
    if any(each.topic is Topic.DISK for each in known):
        return []
    total = shutil.disk_usage(diagnostics.existing(state.root)).total
    return nearly_full(str(state.root), diagnostics.free_space(state.root).size, total)


def _rows(topology: Topology, state: State) -> list[Row]:
    if not (found := unusedimages.versions(topology, state)):
        return []
    mentioned = usage.mentioned(state.kubeconfig)
    untagged, every = (unusedimages.unused(found, mentioned, tagged=tagged) for tagged in (False, True))
    rows: list[Row] = []
    if untagged.chosen:
        rows.append(
            ("without a tag", str(len(untagged.chosen)), megabytes(untagged.size()), hardway("load --prune"))
        )
    if len(every.chosen) > len(untagged.chosen):
        rows.append(("all", str(len(every.chosen)), megabytes(every.size()), hardway("load --prune --all")))
    return rows


def nearly_full(path: str, free: int, total: int) -> list[Finding]:
    """Return a warning if a disk with these bytes is nearly full. Pure."""
    if free >= min(total // 10, AMPLE):
        return []
    text = f"the disk of {path} is {100 - 100 * free // total} % full: {free >> 20} MiB are free"
    fix = f"free some space there, for example with `{hardway('load --prune')}`"
    return [Finding(Topic.DISK, "", text, fix, fatal=False)]
