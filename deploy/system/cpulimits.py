"""Reads and sets the CPU quota and the freezer state of a cgroup, for cgroup v1 and v2."""

from __future__ import annotations

from pathlib import Path

from deploy.system.cgroups import Hierarchies

PERIOD = 100_000  # microseconds; the kernel's default


def control_file(hierarchies: Hierarchies, path: str, version_1: str, version_2: str) -> Path | None:
    """Return a control file of the cgroup `path`, given its v1 and v2 names, or None if it is missing."""
    name = version_1 if hierarchies.version == 1 else version_2
    files = (root / path.lstrip("/") / name for root in hierarchies.roots)
    return next((file for file in files if file.exists()), None)


def quota_file(hierarchies: Hierarchies, path: str) -> Path | None:
    return control_file(hierarchies, path, "cpu.cfs_quota_us", "cpu.max")


def read_quota(file: Path) -> float | None:
    """Return the CPU quota in cores, or None if the cgroup is unlimited. Raises OSError."""
    quota, *period = file.read_text().split()
    if quota in ("max", "-1"):
        return None
    return int(quota) / int(period[0] if period else file.with_name("cpu.cfs_period_us").read_text())


def write_quota(file: Path, cores: float | None) -> None:
    """Set the CPU quota in cores, or remove it if `cores` is None. Raises OSError."""
    if file.name == "cpu.max":
        file.write_text("max" if cores is None else f"{round(cores * PERIOD)} {PERIOD}")
    else:
        period = int(file.with_name("cpu.cfs_period_us").read_text())
        file.write_text("-1" if cores is None else str(round(cores * period)))


def freezer_file(hierarchies: Hierarchies, path: str) -> Path | None:
    return control_file(hierarchies, path, "freezer.state", "cgroup.freeze")


def is_frozen(file: Path) -> bool:
    """Return True if the cgroup is frozen or freezing, according to its freezer file. Raises OSError."""
    return file.read_text().strip() not in ("THAWED", "0")


def set_frozen(file: Path, frozen: bool) -> None:
    """Freeze or thaw a cgroup and its descendants by writing to its freezer file. Raises OSError."""
    words = ("0", "1") if file.name == "cgroup.freeze" else ("THAWED", "FROZEN")
    file.write_text(words[frozen])
