"""Parses the text of systemd service files into Units. Pure.

The same files work on real machines, so every setting is a standard systemd setting (systemd.service(5)).
USED lists the settings that a simulated host applies, and IDLE lists those that it accepts but ignores. Any
other setting is rejected with an error that names it.
"""

from __future__ import annotations

import math
import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence

from deploy import systemd
from deploy.plan.units import Rules, Unit

ENV = "/usr/bin/env"
PYTHON = (ENV, "python", "-m")
VARIABLE = re.compile(r"\$\{(\w+)\}|\$\$")
SPECIFIER = re.compile(r"%([%A-Za-z0-9])")
# The specifiers from systemd.unit(5), with their values for a system service that is not a template.
FIXED_SPECIFIERS = {
    "%": "%",
    "i": "",
    "I": "",
    "u": "root",
    "U": "0",
    "g": "root",
    "G": "0",
    "h": "/root",
    "s": "/bin/sh",
    "t": "/run",
    "S": "/var/lib",
    "C": "/var/cache",
    "L": "/var/log",
    "E": "/etc",
    "T": "/tmp",
    "V": "/var/tmp",
}
SPECIFIER_FILES = {
    **dict.fromkeys("Hlq", "/proc/sys/kernel/hostname"),
    "v": "/proc/sys/kernel/osrelease",
    "b": "/proc/sys/kernel/random/boot_id",
    "m": "/etc/machine-id",
}
WITH_SPECIFIERS = ("ExecStartPre", "ExecStart", "Environment", "EnvironmentFile", "Requires")
SECONDS: dict[str, float] = {
    **dict.fromkeys(("us", "usec"), 1e-6),
    **dict.fromkeys(("ms", "msec"), 0.001),
    **dict.fromkeys(("", "s", "sec", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
    **dict.fromkeys(("w", "week", "weeks"), 604_800),
}
DURATION = re.compile(r"(\d{1,9}(?:\.\d+)?) *([a-z]*) *")
TYPES = ("simple", "exec", "idle", "notify", "oneshot")
# These have no effect on a simulated host: documentation, boot order, and the accounting and limits that
# simulated hosts do not have.
IDLE = {
    "Unit": {"Description", "Documentation", "After", "Wants", "Before", "StartLimitIntervalSec"},
    "Service": {
        *("StartLimitInterval", "Delegate", "KillMode", "OOMScoreAdjust"),
        *("LimitNOFILE", "LimitNPROC", "LimitCORE", "TasksMax", "CPUAccounting", "MemoryAccounting"),
    },
    "Install": {"WantedBy"},
}
USED = {
    "Unit": {"Requires"},
    "Service": {
        *("Type", "ExecStartPre", "ExecStart", "Environment", "EnvironmentFile", "StandardOutput"),
        *("Restart", "RestartSec", "TimeoutStopSec"),
    },
}


Read = Callable[[str], str]


class UnitFileError(ValueError):
    """A service file is invalid or unsupported on simulated hosts. The message names the file and setting."""


def settings(name: str, text: str) -> Iterator[tuple[str, str, str]]:
    """Yield each setting of a service file as (section, key, value), joining continuation lines.

    Raises UnitFileError for invalid or unsupported settings.
    """
    section = ""
    uncommented = "".join(
        f"{line}\n" for line in text.splitlines() if not line.lstrip().startswith(("#", ";"))
    )
    for line in uncommented.replace("\\\n", " ").splitlines():
        line = line.strip()
        if not line:
            continue
        if line[0] == "[" and line[-1] == "]":
            section = line[1:-1]
            continue
        key, equals, value = line.partition("=")
        if not equals:
            raise UnitFileError(f"{name}.service: {line!r} is neither a section nor a setting")
        key = key.strip()
        if key not in IDLE.get(section, set()) | USED.get(section, set()):
            raise UnitFileError(f"{name}.service: [{section}] {key} is not supported on a simulated host")
        yield section, key, value.strip()


def _words(where: str, text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError as error:
        raise UnitFileError(f"{where}: {str(error).lower()}") from None


def environment_file(text: str) -> dict[str, str]:
    """Parse the NAME=value lines of an `EnvironmentFile=`. Raises UnitFileError."""
    values: dict[str, str] = {}
    for line in text.splitlines():
        line = line.strip()
        if not line or line[0] in "#;":
            continue
        name, equals, value = line.partition("=")
        if not equals or not name.isidentifier():
            raise UnitFileError(f"environment file: {line!r} is not NAME=value")
        values[name] = "".join(_words(name, value)) if value[:1] in "\"'" else value
    return values


def expand(name: str, word: str, environment: Mapping[str, str]) -> str:
    """Expand each `${NAME}` in a word. Unlike systemd, raise UnitFileError if a variable is not set."""

    def value(match: re.Match[str]) -> str:
        if match[1] is None:
            return match[0][0]
        if match[1] not in environment:
            raise UnitFileError(f"{name}.service: ${{{match[1]}}} is not set")
        return environment[match[1]]

    return VARIABLE.sub(value, word)


def _specifier(name: str, letter: str, read: Read) -> str:
    """Return the value of a systemd specifier, such as the host name for `%H`. Raises UnitFileError."""
    known = {**FIXED_SPECIFIERS, "n": f"{name}.service", "N": name, "p": name, "j": name.rpartition("-")[2]}
    if letter in known:
        return known[letter]
    if letter not in SPECIFIER_FILES:
        raise UnitFileError(
            f"{name}.service: the specifier %{letter} is not supported; write %% for a percent sign"
        )
    try:
        value = read(SPECIFIER_FILES[letter]).strip()
    except FileNotFoundError:
        raise UnitFileError(f"{name}.service: %{letter}: {SPECIFIER_FILES[letter]} does not exist") from None
    if letter in "lq":
        return value.partition(".")[0]
    return value.replace("-", "") if letter == "b" else value


def _stop_timeout(name: str, values: Sequence[str]) -> float:
    """Parse TimeoutStopSec= into seconds. As in systemd, both `infinity` and 0 mean no timeout."""
    if not values:
        return Unit.grace
    if values[-1] == "infinity":
        return math.inf
    return _seconds(name, "TimeoutStopSec", values) or math.inf


def time_span(text: str) -> float | None:
    """Parse a time span, such as `1min 30s`, into seconds (systemd.time(7)). Returns None if invalid."""
    parts = DURATION.findall(text)
    if not parts or DURATION.sub("", text) or any(unit not in SECONDS for _, unit in parts):
        return None
    return sum(float(number) * SECONDS[unit] for number, unit in parts)


def _seconds(name: str, key: str, values: Sequence[str]) -> float | None:
    """Parse a setting's last value as a time span. Returns None if it is not set."""
    seconds = time_span(values[-1]) if values else None
    if values and seconds is None:
        raise UnitFileError(f"{name}.service: {key}={values[-1]} is not a number of seconds")
    return seconds


def _choice(name: str, key: str, values: Sequence[str], known: Sequence[str]) -> str:
    """Return a setting's last value, which must be in `known`. The default is the first of `known`."""
    if values and values[-1] not in known:
        raise UnitFileError(f"{name}.service: {key}={values[-1]}: must be {' or '.join(known)}")
    return values[-1] if values else known[0]


def _rules(name: str, values: Mapping[str, Sequence[str]], environment: Mapping[str, str]) -> Rules:
    kind = _choice(name, "Type", values["Type"], TYPES)
    restarts = [rule for rule, ends in systemd.RESTARTS.items() if kind != "oneshot" or "clean" not in ends]
    before = []
    for command in values["ExecStartPre"]:
        program, arguments = _program(name, command.removeprefix("-"), environment)
        before.append((f"-{program}" if command.startswith("-") else program, *arguments))
    # A host has reached all targets before its first unit starts.
    required = [each for each in " ".join(values["Requires"]).split() if not each.endswith(".target")]
    for each in required:
        if not systemd.is_name(each.removesuffix(".service")):
            raise UnitFileError(f"{name}.service: Requires={each}: a simulated host only supports services")
    return Rules(
        type=kind,
        restart=_choice(name, "Restart", values["Restart"], restarts),
        delay=_seconds(name, "RestartSec", values["RestartSec"]),
        before=tuple(before),
        requires=tuple(each.removesuffix(".service") for each in required),
    )


def _program(name: str, command: str, environment: Mapping[str, str]) -> tuple[str, tuple[str, ...]]:
    words: list[str] = []
    for word in _words(f"{name}.service: ExecStart", command):
        if re.fullmatch(r"\$\w+", word):  # `$NAME` expands to any number of words
            words += _words(f"{name}.service: {word}", environment.get(word[1:], ""))
        else:
            words.append(expand(name, word, environment))
    if not words or not words[0].startswith("/"):
        raise UnitFileError(f"{name}.service: a command must begin with an absolute path")
    return words[0], tuple(words[1:])


def gather(name: str, texts: Sequence[str]) -> dict[str, list[str]]:
    """Collect the values of each setting from a service file and its drop-ins. Raises UnitFileError."""
    lists: dict[str, list[str]] = defaultdict(list)
    for each in texts:
        for _, key, value in settings(name, each):
            lists[key] = [*lists[key], value] if value else []  # an empty value resets the list
    _choice(name, "StandardOutput", lists["StandardOutput"], [f"append:/var/log/{name}.log"])
    _choice(name, "Type", lists["Type"], TYPES)
    _choice(name, "Restart", lists["Restart"], list(systemd.RESTARTS))
    return lists


def parse(name: str, text: str | Sequence[str], read: Read, inherited: Mapping[str, str]) -> Unit:
    """Parse `<name>.service` and its drop-ins into a Unit. Raises UnitFileError.

    `read` returns the text of a file on the host. `inherited` is the environment that every unit gets.
    """
    lists = gather(name, [text] if isinstance(text, str) else text)
    for key in WITH_SPECIFIERS:
        lists[key] = [
            SPECIFIER.sub(lambda match: _specifier(name, match[1], read), value) for value in lists[key]
        ]
    commands, words = (
        lists["ExecStart"],
        _words(f"{name}.service: Environment", " ".join(lists["Environment"])),
    )
    if len(commands) != 1:
        hint = "; an empty `ExecStart=` drops the earlier one" if commands else ""
        raise UnitFileError(f"{name}.service: needs exactly one ExecStart, but has {len(commands)}{hint}")
    environment = dict(word.partition("=")[::2] for word in words)
    for file in lists["EnvironmentFile"]:
        environment |= environment_of(name, file, read)
    program, arguments = _program(name, commands[0], {**inherited, **environment})
    return Unit(
        name=name,
        program=program,
        arguments=arguments,
        environment=environment,
        grace=_stop_timeout(name, lists["TimeoutStopSec"]),
        rules=_rules(name, lists, {**inherited, **environment}),
    )


def environment_of(name: str, value: str, read: Read) -> dict[str, str]:
    """Read the variables from the file that an `EnvironmentFile=` value refers to. Raises UnitFileError."""
    optional = value.startswith("-")
    path = value.removeprefix("-")
    try:
        return environment_file(read(path))
    except FileNotFoundError:
        if optional:
            return {}
        raise UnitFileError(f"{name}.service: EnvironmentFile {path} does not exist") from None


def command_line(unit: Unit) -> tuple[str, ...]:
    """Return the ExecStart= command line for a unit's service file.

    Programs are looked up in the PATH of the host's environment file, because their location differs between
    machines.
    """
    if unit.package is not None:
        return (*PYTHON, unit.package, *unit.argv)
    return (ENV, str(unit.program), *unit.argv)
