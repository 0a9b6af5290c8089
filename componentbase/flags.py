"""Command-line flags with the syntax of Go daemons (spf13/pflag), so that real unit files and manifests work.

The forms are `--name=value`, `--name value`, `--switch` and `--switch=false`. If a flag is given
twice, the last value counts. A list flag (`strings`) collects all values, and splits them at commas.
Unknown flags are refused. With an environment prefix (etcd's `ETCD_`), a variable sets a flag that the
command line does not set.

A flag of the real program that does not work here stands in a table, as `name=default`. `Flags.ignore`
takes the flags that have no meaning here: each is accepted with one line on stderr. `Flags.refuse` takes
those that would change behaviour or security: only their default is accepted. The default shows the type.
Further values after a bar, as in `profiling=true|false`, state what we do anyway, and are simply accepted.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NoReturn

from componentbase.version import MINOR

_UNIT_SECONDS = {
    "ns": 1e-9,
    "us": 1e-6,
    "µs": 1e-6,
    "μs": 1e-6,
    "ms": 1e-3,
    "s": 1.0,
    "m": 60.0,
    "h": 3600.0,
}
_DURATION_PART = re.compile(r"(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h)")
_PASSWORD = re.compile(r"(?<=://)[^/@\s]*@")
_VERSION = frozenset({"--version", "--version=true", "--version=raw", "-version"})
_TRUE = frozenset({"1", "t", "T", "true", "TRUE", "True"})
_FALSE = frozenset({"0", "f", "F", "false", "FALSE", "False"})


class FlagError(Exception):
    """The command line is invalid. The message names the flag."""


def parse_duration(text: str) -> float:
    """Seconds in a Go duration such as "1m30s", "100ms" or "0".

    Raises ValueError for anything that Go's `time.ParseDuration` refuses.
    """
    sign, rest = (-1.0, text[1:]) if text.startswith("-") else (1.0, text.removeprefix("+"))
    if rest == "0":
        return 0.0
    total, position = 0.0, 0
    while position < len(rest):
        part = _DURATION_PART.match(rest, position)
        if part is None:
            break
        total += float(part[1]) * _UNIT_SECONDS[part[2]]
        position = part.end()
    if not rest or position != len(rest):
        raise ValueError(f'invalid duration "{text}"')
    return sign * total


def format_duration(seconds: float) -> str:
    """The duration as Go's `Duration.String` prints it: "1h0m0s", "1m30s", "1.5s", "100ms", "0s"."""
    nanoseconds = round(abs(seconds) * 1e9)
    sign = "-" if seconds < 0 and nanoseconds else ""
    if nanoseconds == 0:
        return "0s"
    for unit, size in (("ns", 1), ("µs", 1_000), ("ms", 1_000_000)):
        if nanoseconds < size * 1_000:
            return f"{sign}{_decimal(nanoseconds, size)}{unit}"
    minutes, rest = divmod(nanoseconds, 60_000_000_000)
    hours, minutes = divmod(minutes, 60)
    text = f"{_decimal(rest, 1_000_000_000)}s"
    if hours or minutes:
        text = f"{minutes}m{text}"
    return f"{sign}{hours}h{text}" if hours else sign + text


def _decimal(value: int, size: int) -> str:
    whole, fraction = divmod(value, size)
    digits = f"{fraction:0{len(str(size)) - 1}d}".rstrip("0") if fraction else ""
    return f"{whole}.{digits}" if digits else str(whole)


def _parse_bool(text: str) -> bool:
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise ValueError(f'parsing "{text}": invalid syntax')


def _parse_int(text: str) -> int:
    try:
        return int(text, 0)
    except ValueError:
        raise ValueError(f'strconv.ParseInt: parsing "{text}": invalid syntax') from None


def _parse_port(text: str) -> int:
    if not 0 <= (port := _parse_int(text)) <= 65535:
        raise ValueError("must be between 0 and 65535")
    return port


def _parse_strings(text: str) -> list[str]:
    return text.split(",") if text else []


@dataclass(frozen=True, slots=True)
class _Flag:
    name: str
    default: Any
    help: str
    type_name: str
    convert: Callable[[str], Any]
    choices: tuple[str, ...] = ()
    ignored: str = ""  # the reason why the flag has no effect
    refused: bool = False
    removed: int | None = None  # the minor version of Kubernetes from which the flag is an error
    holds: tuple[Any, ...] = ()  # the values of an ignored or refused flag that are true here

    @property
    def attribute(self) -> str:
        return self.name.replace("-", "_")

    def parse(self, text: str) -> Any:
        try:
            value = self.convert(text)
        except ValueError as error:
            raise FlagError(f'invalid argument "{text}" for "--{self.name}" flag: {error}') from None
        if self.choices and value not in self.choices:
            allowed = ", ".join(repr(choice) for choice in self.choices)
            raise FlagError(f'invalid argument "{text}" for "--{self.name}" flag: must be one of {allowed}')
        if self.refused and value != self.default and value not in self.holds:
            only = f"only with its default, {self.text(self.default)}" if self.default != "" else "only empty"
            raise FlagError(f"--{self.name} is not supported: it is accepted {only}")
        return value

    def text(self, value: Any) -> str:
        """A value as Go prints it. Passwords in URLs are left out."""
        if isinstance(value, bool):
            return str(value).lower()
        if isinstance(value, list):
            return f"[{','.join(map(self.text, value))}]"
        if self.type_name == "duration":
            return format_duration(value)
        return f"{value:g}" if isinstance(value, float) else _PASSWORD.sub("CLASSIFIED@", str(value))


def _table(text: str) -> list[_Flag]:
    """The flags of a table; see the module's description."""
    found = []
    for word in text.split():
        name, _, values = word.partition("=")
        default, *holds = values.split("|")
        type_name, convert = _type_of(default)
        found.append(_Flag(name, convert(default), "", type_name, convert, holds=tuple(map(convert, holds))))
    return found


def _type_of(default: str) -> tuple[str, Callable[[str], Any]]:
    if default in ("true", "false"):
        return "bool", _parse_bool
    if default.removeprefix("-").isdigit():
        return "int", _parse_int
    if default == "0.0":
        return "float", float
    return ("duration", parse_duration) if _DURATION_PART.match(default) else ("string", str)


class Values:
    """Values of all flags, one attribute per flag, with underscores for dashes.

    mypy takes their names and types from the declarations, by the plugin tests/fieldnames/flagtypes.py.
    """

    def __init__(self, values: dict[str, Any], changed: frozenset[str], flags: Sequence[_Flag] = ()) -> None:
        self._values = values
        self._changed = changed
        self._flags = flags

    def __getattr__(self, attribute: str) -> Any:
        try:
            return self.__dict__["_values"][attribute]
        except KeyError:
            raise AttributeError(f"no flag is called {attribute!r}") from None

    def override(self, name: str, value: object) -> None:
        """Set a flag's attribute to a computed value. `texts` and `as_dict` still give the parsed one."""
        setattr(self, name.replace("-", "_"), value)

    def texts(self) -> dict[str, str]:
        """All flags by name, with their values as text."""
        return {flag.name: flag.text(self._values[flag.attribute]) for flag in self._flags}

    def changed(self, name: str) -> bool:
        """True if the flag was given on the command line or in the environment."""
        return name in self._changed

    def notes(self) -> list[str]:
        """One line for each flag that was given and has no effect."""
        return [
            f"Flag --{flag.name} has no effect here: {flag.ignored}"
            for flag in self._flags
            if flag.ignored and self.changed(flag.name) and self._values[flag.attribute] not in flag.holds
        ]

    def as_dict(self) -> dict[str, Any]:
        return dict(self._values)


class Flags:
    """The flags of one daemon. Declare them, then `parse(argv)`.

    With `go_flag`, the syntax is that of Go's own package flag, which etcd uses: one dash is as good as two.
    """

    def __init__(
        self, prog: str, description: str, *, env_prefix: str = "", version: str = "", go_flag: bool = False
    ) -> None:
        self._go_flag = go_flag
        self._prog = prog
        self._description = description
        self._env_prefix = env_prefix
        self._version = version
        self._flags: dict[str, _Flag] = {}
        self._short: dict[str, str] = {}

    def string(
        self,
        name: str,
        default: str = "",
        help: str = "",
        *,
        choices: Sequence[str] = (),
        short: str = "",
        check: Callable[[str], object] = len,
    ) -> None:
        """A text. `check` may raise ValueError."""

        def convert(text: str) -> str:
            check(text)
            return text

        self._add(_Flag(name, default, help, "string", convert, tuple(choices)), short)

    def integer(self, name: str, default: int = 0, help: str = "", *, short: str = "") -> None:
        self._add(_Flag(name, default, help, "int", _parse_int), short)

    def port(self, name: str, default: int = 0, help: str = "") -> None:
        self._add(_Flag(name, default, help, "int", _parse_port))

    def number(self, name: str, default: float = 0.0, help: str = "") -> None:
        self._add(_Flag(name, default, help, "float", float))

    def boolean(self, name: str, default: bool = False, help: str = "") -> None:
        self._add(_Flag(name, default, help, "bool", _parse_bool))

    def duration(self, name: str, default: float | str = 0.0, help: str = "") -> None:
        """A Go duration. The attribute holds seconds; `default` may have either form."""
        seconds = parse_duration(default) if isinstance(default, str) else float(default)
        self._add(_Flag(name, seconds, help, "duration", parse_duration))

    def strings(
        self,
        name: str,
        default: Sequence[str] = (),
        help: str = "",
        *,
        check: Callable[[list[str]], object] = len,
    ) -> None:
        """A list. `check` may raise ValueError."""

        def convert(text: str) -> list[str]:
            check(items := _parse_strings(text))
            return items

        self._add(_Flag(name, list(default), help, "strings", convert))

    def ignore(self, reason: str, table: str, *, removed: int | None = None) -> None:
        """Accept the flags of the table, and report that they have no effect.

        With `removed=37`, only a daemon of a version before 1.37 accepts them.
        """
        reason += f"; an error from 1.{removed} on" if removed else ""
        for flag in _table(table):
            self._add(replace(flag, ignored=reason, removed=removed))

    def refuse(self, table: str, *, removed: int | None = None) -> None:
        """Accept the flags of the table only with their defaults."""
        for flag in _table(table):
            self._add(replace(flag, refused=True, removed=removed))

    def _add(self, flag: _Flag, short: str = "") -> None:
        if flag.name in self._flags:
            raise ValueError(f"flag redefined: {flag.name}")
        self._flags[flag.name] = flag
        if short:
            self._short[short] = flag.name

    def parse(self, argv: Sequence[str], environ: Mapping[str, str] | None = None) -> Values:
        """Parse the command line, or exit.

        The status is 0 after `--help` or `--version`. After an error it is 2, with a message.

        `environ` is used only with an environment prefix.
        """
        if "--help" in argv or "-h" in argv:
            print(self.usage())
            raise SystemExit(0)
        if self._version and not _VERSION.isdisjoint(argv):
            print(self._version)
            raise SystemExit(0)
        try:
            values = self.parse_or_raise([word for word in argv if word != "--version=false"], environ)
        except FlagError as error:
            self._fail(str(error))
        for note in values.notes():
            print(note, file=sys.stderr)
        return values

    def _fail(self, message: str) -> NoReturn:
        print(
            f"{self._prog}: {message}" if not message.startswith("unknown flag") else message, file=sys.stderr
        )
        raise SystemExit(2)

    def parse_or_raise(self, argv: Sequence[str], environ: Mapping[str, str] | None = None) -> Values:
        """Parse the command line. Raises FlagError."""
        values: dict[str, Any] = {}
        self._read_environment(environ or {}, values)
        from_command_line: set[str] = set()
        remaining = list(argv)
        while remaining:
            flag, value = self._next(remaining)
            if isinstance(flag.default, list) and flag.name in from_command_line:
                value = values[flag.name] + value
            values[flag.name] = value
            from_command_line.add(flag.name)
        changed = frozenset(values)
        flags = self._all()
        return Values({flag.attribute: values.get(flag.name, flag.default) for flag in flags}, changed, flags)

    def names(self) -> list[str]:
        """The names of all flags, long and short, without dashes."""
        return [*self._flags, *self._short]

    def _all(self) -> list[_Flag]:
        return list(self._flags.values())

    def _read_environment(self, environ: Mapping[str, str], values: dict[str, Any]) -> None:
        if not self._env_prefix:
            return
        for flag in self._all():
            text = environ.get(self._env_prefix + flag.name.upper().replace("-", "_"))
            if text or (text is not None and not (flag.ignored or flag.refused)):
                values[flag.name] = flag.parse(text)

    def _next(self, remaining: list[str]) -> tuple[_Flag, Any]:
        word = remaining.pop(0)
        if word[:1] == "-" and word[1:2] in self._short and word[2:].isdigit():
            word = f"{word[:2]}={word[2:]}"  # as in -v2
        name, equals, text = word.partition("=")
        flag = self._lookup(word, name)
        if equals:
            return flag, flag.parse(text)
        if flag.type_name == "bool":
            return flag, True
        if not remaining:
            raise FlagError(f"flag needs an argument: --{flag.name}")
        return flag, flag.parse(remaining.pop(0))

    def _lookup(self, word: str, name: str) -> _Flag:
        if self._go_flag and name.startswith("-"):
            if (flag := self._flags.get(bare := name[1:].removeprefix("-"))) is None:
                raise FlagError(f"flag provided but not defined: -{bare}")
            return flag
        if name.startswith("--") and len(name) > 2:
            flag = self._flags.get(name[2:].replace("_", "-"))
            if flag is None:
                raise FlagError(f"unknown flag: {name}")
            if flag.removed is not None and flag.removed <= MINOR:
                raise FlagError(f"unknown flag: {name}, which 1.{flag.removed} has removed")
            return flag
        if name.startswith("-") and name[1:] in self._short:
            return self._flags[self._short[name[1:]]]
        if name.startswith("-") and len(name) > 1:
            raise FlagError(f"unknown shorthand flag: {name[1:2]!r} in {word}")
        raise FlagError(f'unknown command "{word}" for "{self._prog}"')

    def usage(self) -> str:
        lines = [self._description, "", "Usage:", f"  {self._prog} [flags]", "", "Flags:"]
        flags = sorted(self._all(), key=lambda each: each.name)
        for flag in (each for each in flags if not each.ignored and not each.refused):
            default = format_duration(flag.default) if flag.type_name == "duration" else flag.default
            suffix = f" (default {default})" if flag.default not in ("", False, 0, []) else ""
            lines.append(f"      --{flag.name} {flag.type_name}\n            {flag.help}{suffix}")
        if ignored := [f"      --{flag.name} ({flag.ignored})" for flag in flags if flag.ignored]:
            lines += ["", "Flags that are accepted and have no effect:", *ignored]
        if refused := [f"      --{flag.name} {flag.text(flag.default)!r}" for flag in flags if flag.refused]:
            lines += ["", "Flags that are accepted only with these defaults:", *refused]
        return "\n".join(lines)
