"""Loads the service files and drop-ins that determine how a simulated host's units run.

`up` writes a service file for each unit. Unless the user changes the program in `ExecStart`, PID 1 starts the
daemon by forking, with the flags from that file.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import replace
from pathlib import Path

from deploy import systemd
from deploy.plan.units import Unit
from deploy.systemd import render, unitfile

# The same as in the kubelet package that kubeadm uses.
KUBELET_DEFAULTS = "/etc/default/kubelet"
KUBELET_EXTRA = "$KUBELET_EXTRA_ARGS"
OUR_DELAY = 1.0  # RestartSec= of our own units; only systemd uses it, and a simulated host backs off


def text(unit: Unit) -> str:
    """Render the service file for a planned unit of a local cluster."""
    words = [render.quoted(word) for word in unitfile.command_line(unit)]
    at = len(words) - len(unit.flags)
    lines = [" ".join(words[:at]), *words[at:]]
    if unit.name != "kubelet":
        return render.service(unit.name, lines)
    # The cgroup's path depends on the state folder's path, which may change.
    lines = [
        "--cgroup-root=${CGROUP_ROOT}" if line.startswith("--cgroup-root=/hardway/") else line
        for line in lines
    ]
    return render.service(unit.name, [*lines, KUBELET_EXTRA], f"EnvironmentFile=-{KUBELET_DEFAULTS}\n")


def lab_service_file(name: str) -> str | None:
    """Return the labs' service file for a unit, or None if there is none.

    A host that uses this file is treated as running the planned unit.
    """
    file = systemd.HERE / f"{name}.service"
    return file.read_text() if file.exists() else None


def resolve(name: str, directory: Path | None = None) -> str:
    """Map an upstream daemon name to Hardway's unit name, unless a service file has the upstream name."""
    if ((directory or Path(systemd.DIRECTORY)) / f"{name}.service").exists():
        return name
    return systemd.OUR_NAMES.get(name, name)


def files(name: str, directory: Path | None = None) -> list[Path]:
    """Return the path of a unit's service file, which may not exist, followed by its drop-ins in order."""
    directory = directory or Path(systemd.DIRECTORY)
    real = systemd.REAL_NAMES.get(name, name)
    names = (real, name) if resolve(real, directory) == name else (name,)
    found = {path.name: path for each in names for path in directory.glob(f"{each}.service.d/*.conf")}
    return [directory / f"{name}.service", *(found[key] for key in sorted(found))]


def stamp(name: str) -> str:
    """Return a string that changes whenever one of the unit's files is modified."""
    return " ".join(str(path.stat().st_mtime_ns) for path in files(name) if path.exists())


def _read(path: str | Path) -> str:
    return Path(path).read_text(encoding="utf-8-sig", errors="replace")


def read(name: str) -> list[str]:
    """Read a unit's service file and drop-ins. Raises OSError."""
    return [_read(path) for path in files(name)]


def file_errors(but: Container[str]) -> Iterator[str]:
    """Yield an error message for each invalid or unsupported service file, except for the units in `but`.

    Variables are not expanded, because they may not exist yet.
    """
    for name in sorted(path.stem for path in Path(systemd.DIRECTORY).glob("*.service")):
        try:
            if name not in but:
                unitfile.gather(name, read(name))
        except (unitfile.UnitFileError, OSError) as error:
            yield str(error)


def load(name: str, texts: list[str], variables: dict[str, str], planned: Unit | None = None) -> Unit:
    """Build a Unit from its service file, drop-ins and environment files. Raises UnitFileError or OSError.

    `variables` is the environment that every unit gets.
    """
    has_defaults = name == "kubelet" and Path(KUBELET_DEFAULTS).exists()
    if planned is not None and texts in ([text(planned)], [lab_service_file(name)]) and not has_defaults:
        return planned
    unit = unitfile.parse(name, texts, _read, variables)
    rules = replace(unit.rules, requires=tuple(map(resolve, unit.rules.requires)))
    is_ours = planned is not None or lab_service_file(name) is not None
    unit = replace(unit, rules=replace(rules, delay=None) if is_ours and rules.delay == OUR_DELAY else rules)
    if planned is None:
        return replace(unit, environment={**variables, **unit.environment})
    return _as_planned(unit, planned)


def _as_planned(found: Unit, planned: Unit) -> Unit:
    """Return the planned unit, updated with the command line and environment from its service files."""
    usual = unitfile.environment_of(planned.name, "-/etc/hardway/host.env", _read)
    own = {name: value for name, value in found.environment.items() if usual.get(name) != value}
    unit = replace(
        planned, environment={**planned.environment, **own}, grace=found.grace, rules=found.rules, flags={}
    )
    words, start = (str(found.program), *found.arguments), unitfile.command_line(replace(unit, arguments=()))
    if words[: len(start)] != start:
        environment = {**planned.environment, **found.environment}
        return replace(unit, package=None, program=words[0], arguments=words[1:], environment=environment)
    rest = words[len(start) :]
    flags = dict(word[2:].split("=", 1) for word in rest if word.startswith("--") and "=" in word)
    return (
        replace(unit, arguments=(), flags=flags) if len(flags) == len(rest) else replace(unit, arguments=rest)
    )


def failing(planned: Unit, error: Exception) -> Unit:
    """Return a placeholder for a unit with unreadable files, which logs the error and exits on each start."""
    script = ("-c", 'echo "$0" >&2; exit 78', str(error))
    return Unit(name=planned.name, program="/bin/sh", arguments=script, held=planned.held)
