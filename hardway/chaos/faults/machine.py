"""Faults that starve or freeze a whole local cluster, through the cgroup that holds its hosts and pods."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from pathlib import Path

from apimachinery import atomicfile
from deploy.system import cgroups, cpulimits
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Target

BEFORE = "before"  # the key that stores the cgroup's original setting
Find = Callable[[cgroups.Hierarchies, str], Path | None]
Settings = dict[str, float | None]
CONTROL_FILES: Mapping[str, Find] = {"starve": cpulimits.quota_file, "sleep": cpulimits.freezer_file}


def control_file(cluster: Cluster, fault: str) -> Path:
    """Return the cgroup control file to which a fault writes. Raises FaultError if the cluster has none."""
    if (file := CONTROL_FILES[fault](cgroups.find(), cluster.state.cgroup)) is None:
        raise FaultError(
            f"{fault}: the cluster has no cgroup for this fault; the cluster must be running, "
            "and must have been started as root"
        )
    return file


def _stacked(
    cluster: Cluster,
    name: str,
    own: tuple[str, float],
    read: Callable[[Path], float | None],
    write: Callable[[Path, float | None], None],
) -> Fault:
    """Build a fault that sets a limit on the cluster's cgroup. If several overlap, the lowest limit applies.

    A file records each fault's limit under its key, so that any process can undo them in any order.
    """
    record, (key, limit) = cluster.state.run / f"chaos-{name}.json", own

    def change(file: Path, settings: Settings) -> None:
        atomicfile.write(record, json.dumps(settings).encode(), durable=False)
        write(file, min((each for each in settings.values() if each is not None), default=None))
        if settings.keys() == {BEFORE}:
            record.unlink()

    def apply() -> None:
        file = control_file(cluster, name)
        settings = json.loads(record.read_text()) if record.exists() else {BEFORE: read(file)}
        change(file, {**settings, key: limit})

    def undo() -> None:
        if record.exists() and (file := CONTROL_FILES[name](cgroups.find(), cluster.state.cgroup)):
            settings: Settings = json.loads(record.read_text())
            change(file, {other: value for other, value in settings.items() if other != key})

    return Fault(apply, undo, lambda: not record.exists())  # the record does not survive a reboot


def starved(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that limits the whole cluster to a percentage of one CPU core."""

    def write(file: Path, cores: float | None) -> None:
        try:
            cpulimits.write_quota(file, cores)
        except OSError as error:
            hint = (
                "cgroup v1 rejects a quota that is below a pod's CPU limit or above the parent cgroup's quota"
            )
            raise FaultError(f"starve: {file}: {error.strerror}. {hint}") from error

    cores = float(str(values["percent"])) / 100
    return _stacked(cluster, "starve", (key, cores), cpulimits.read_quota, write)


def asleep(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that freezes every process of the cluster while the clocks keep running."""

    def write(file: Path, limit: float | None) -> None:
        cpulimits.set_frozen(file, limit is not None)

    return _stacked(cluster, "sleep", (key, 0.0), lambda _: None, write)
