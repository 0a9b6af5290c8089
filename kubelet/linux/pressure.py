"""Pressure stall information (PSI): how long the processes of a cgroup waited for CPU, memory and I/O.

Only kernels with PSI and cgroup version 2 measure it. Without them there is nothing to report.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from apimachinery.objects import Object
from kubelet.linux import cgroups

RESOURCES = ("cpu", "memory", "io")
Pressure = Mapping[str, Object]
"""The statistics of one cgroup, by resource."""


def parse(text: str) -> Object:
    """Parse one file: averages in percent, and the total in microseconds. Raises ValueError. Pure.

    `some` is the time in which at least one process waited, `full` that in which all did.
    """
    lines = {kind: rest for kind, _, rest in (line.partition(" ") for line in text.splitlines())}
    return {kind: _parse_line(lines.get(kind, "")) for kind in ("full", "some")}


def _parse_line(text: str) -> Object:
    given = dict(field.split("=") for field in text.split())
    averages = {name: float(given.get(name, 0)) for name in ("avg10", "avg60", "avg300")}
    return {"total": int(given.get("total", 0)), **averages}


def read(path: str, mount: Path = cgroups.MOUNT) -> Pressure:
    """The pressure of a cgroup. Resources that the kernel does not measure are left out. Blocking."""
    if cgroups.version(mount) != 2:
        return {}
    found = {}
    for name in RESOURCES:
        try:
            found[name] = parse((mount / path.lstrip("/") / f"{name}.pressure").read_text())
        except OSError, ValueError:
            continue  # the cgroup is gone, or PSI is off
    return found


def with_pressure(usage: Object, found: Pressure) -> Object:
    """An entry of the Summary with the pressure of its cgroup. Pure."""
    time = usage["cpu"]["time"]
    added = {name: {**usage.get(name, {"time": time}), "psi": stats} for name, stats in found.items()}
    return {**usage, **added}
