"""The service files of a host, with their drop-ins. They decide how its units run.

`up` writes one for each unit of its plan. While such a file names the planned package, the unit is still a
fork of pid 1, with the flags of the file.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import replace
from pathlib import Path

from deploy import systemd
from deploy.plan.units import Unit
from deploy.systemd import render, unitfile

# As in the kubelet's package for kubeadm.
KUBELET_DEFAULTS = "/etc/default/kubelet"
KUBELET_EXTRA = "$KUBELET_EXTRA_ARGS"
OUR_DELAY = 1.0  # RestartSec= of our own units. It is for systemd, and a simulated host backs off instead


def text(unit: Unit) -> str:
    """The service file for a planned unit of a local cluster. Its variables are those that `up` had."""
    words = [render.quoted(word) for word in unitfile.command_line(unit)]
    at = len(words) - len(unit.flags)
    lines = [" ".join(words[:at]), *words[at:]]
    if unit.name != "kubelet":
        return render.service(unit.name, lines)
    # The path of the cgroup depends on that of the state, which may be moved.
    lines = [
        "--cgroup-root=${CGROUP_ROOT}" if line.startswith("--cgroup-root=/hardway/") else line
        for line in lines
    ]
    return render.service(unit.name, [*lines, KUBELET_EXTRA], f"EnvironmentFile=-{KUBELET_DEFAULTS}\n")


def of_the_labs(name: str) -> str | None:
    """The file that a reader of the labs writes for a unit. It is no edit, so it stands for the plan."""
    file = systemd.HERE / f"{name}.service"
    return file.read_text() if file.exists() else None


def resolve(name: str, directory: Path | None = None) -> str:
    """The unit that a name stands for. A real daemon's name means ours, unless it has a file of its own."""
    if ((directory or Path(systemd.DIRECTORY)) / f"{name}.service").exists():
        return name
    return systemd.OUR_NAMES.get(name, name)


def files(name: str, directory: Path | None = None) -> list[Path]:
    """The file of a unit, which may be absent, and then its drop-ins in their order."""
    directory = directory or Path(systemd.DIRECTORY)
    real = systemd.REAL_NAMES.get(name, name)
    names = (real, name) if resolve(real, directory) == name else (name,)
    found = {path.name: path for each in names for path in directory.glob(f"{each}.service.d/*.conf")}
    return [directory / f"{name}.service", *(found[key] for key in sorted(found))]


def stamp(name: str) -> str:
    """A text that changes whenever one of the unit's files does."""
    return " ".join(str(path.stat().st_mtime_ns) for path in files(name) if path.exists())


def _read(path: str | Path) -> str:
    return Path(path).read_text(encoding="utf-8-sig", errors="replace")


def read(name: str) -> list[str]:
    """The texts of a unit's file and of its drop-ins. Raises OSError."""
    return [_read(path) for path in files(name)]


def flaws(but: Container[str]) -> Iterator[str]:
    """The unsupported settings in the files of all other units. Their variables may not exist yet."""
    for name in sorted(path.stem for path in Path(systemd.DIRECTORY).glob("*.service")):
        try:
            if name not in but:
                unitfile.gather(name, read(name))
        except (unitfile.UnitFileError, OSError) as error:
            yield str(error)


def load(name: str, texts: list[str], variables: dict[str, str], planned: Unit | None = None) -> Unit:
    """The unit as these texts and its environment files describe it. `variables` are given to every unit.

    Raises UnitFileError, OSError.
    """
    has_defaults = name == "kubelet" and Path(KUBELET_DEFAULTS).exists()
    if planned is not None and texts in ([text(planned)], [of_the_labs(name)]) and not has_defaults:
        return planned
    unit = unitfile.parse(name, texts, _read, variables)
    rules = replace(unit.rules, requires=tuple(map(resolve, unit.rules.requires)))
    is_ours = planned is not None or of_the_labs(name) is not None
    unit = replace(unit, rules=replace(rules, delay=None) if is_ours and rules.delay == OUR_DELAY else rules)
    if planned is None:
        return replace(unit, environment={**variables, **unit.environment})
    return _as_planned(unit, planned)


def _as_planned(found: Unit, planned: Unit) -> Unit:
    """The planned unit with the command line and the variables of its files."""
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
    """A unit whose files cannot be read. It says so in its log, as often as it is started."""
    script = ("-c", 'echo "$0" >&2; exit 78', str(error))
    return Unit(name=planned.name, program="/bin/sh", arguments=script, held=planned.held)
