"""Parses the `--config` file, in which a team describes its application, accepts findings and sets limits.

Each entry identifies objects in the format that a verdict prints, and keeps its line number for warnings.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.objects import AnyObject
from apimachinery.userfiles.nodes import Invalid, Node, reading
from apimachinery.userfiles.shapes import Choice, Field, ListOf, Parsed, Record, Text, Whole, suggestion
from hardway.application import reasons
from hardway.chaos.objects import references
from hardway.chaos.running.maintenance import workloads
from hardway.chaos.scenarios.schema import NAME, SECONDS
from hardway.why.chain import Ref

VERSION = 1
MAX_ENTRIES = 2000  # in each list
_PATTERN = re.compile(r"(?P<kind>[\w*-]+)(\s+|/)((?P<namespace>[^/\s]+)/)?(?P<name>[^/]+)")


class ConfigError(ValueError):
    """Raised for an invalid configuration file. The message gives the file, the line and the problem."""


class Pattern(NamedTuple):
    """A pattern for objects: `KIND NAMESPACE/NAME`, or `KIND NAME` for any namespace. `*` is a wildcard."""

    kind: str
    namespace: str
    name: str

    @classmethod
    def parse(cls, text: str) -> Pattern:
        match = _PATTERN.fullmatch("* *" if text == "*" else text)
        if match is None:
            raise ValueError(text)
        return cls(match["kind"].lower(), match["namespace"] or "*", match["name"])

    def matches(self, ref: Ref) -> bool:
        return all(map(fnmatchcase, (ref.kind.lower(), ref.namespace, ref.name), self, strict=True))


@dataclass(frozen=True)
class Entry:
    where: str
    line: int
    objects: Pattern
    scenarios: tuple[str, ...]  # empty means all scenarios
    reason: str

    def holds_in(self, scenario: str) -> bool:
        return not self.scenarios or scenario in self.scenarios

    def covers(self, ref: Ref, scenario: str) -> bool:
        return self.holds_in(scenario) and self.objects.matches(ref)


@dataclass(frozen=True)
class Accept(Entry):
    finding: str
    diff: str  # empty matches any change


@dataclass(frozen=True)
class Outage(Entry):
    seconds: float
    findings: tuple[str, ...]

    def allows(self, reason: str) -> bool:
        return reason in (self.findings or reasons.REPLACED_PODS)


@dataclass(frozen=True)
class MinReady(Entry):
    pods: int


@dataclass(frozen=True)
class IgnoredPort(Entry):
    port: str

    def is_for(self, service: Ref, port: AnyObject) -> bool:
        return self.objects.matches(service) and self.port in (port.get("name"), str(port.get("port")))


@dataclass(frozen=True)
class Times(Entry):
    container: str
    start: float | None
    stop: float | None


@dataclass(frozen=True)
class Config:
    """A parsed `--config` file.

    If several `outages`, `min_ready` or `times` entries match an object, the last one wins.
    """

    file: str = ""
    accept: tuple[Accept, ...] = ()
    outages: tuple[Outage, ...] = ()
    min_ready: tuple[MinReady, ...] = ()
    ignore_ports: tuple[IgnoredPort, ...] = ()
    times: tuple[Times, ...] = ()
    external: tuple[Entry, ...] = ()

    @property
    def entries(self) -> tuple[Entry, ...]:
        return (*self.accept, *self.outages, *self.min_ready, *self.ignore_ports, *self.times, *self.external)

    def is_external(self, ref: Ref) -> bool:
        return any(entry.objects.matches(ref) for entry in self.external)

    def ignores(self, service: Ref, port: AnyObject) -> bool:
        return any(entry.is_for(service, port) for entry in self.ignore_ports)

    def acceptance(self, reason: str, about: Ref, diff: str, scenario: str) -> Accept | None:
        """Return the `accept` entry that covers a finding, or None.

        An entry with a matching `diff` takes precedence over an entry without one.
        """
        entries = [each for each in self.accept if each.finding == reason and each.covers(about, scenario)]
        return next((each for wanted in (diff, "") for each in entries if each.diff == wanted), None)

    def unknown_scenarios(self, known: Collection[str]) -> Iterator[str]:
        """Yield a warning for each unknown scenario name, because a typo silently disables its entry."""
        for entry in self.entries:
            for name in entry.scenarios:
                if name not in known:
                    problem = f"names the scenario {name!r}, which is neither built in nor part of this run"
                    yield self.about(entry, problem + suggestion(name, known))

    def about(self, entry: Entry, problem: str) -> str:
        return f"{self.file}:{entry.line}: {entry.where} {problem}"

    def outage_of(self, service: Ref, scenario: str) -> Outage | None:
        return next((each for each in reversed(self.outages) if each.covers(service, scenario)), None)

    def min_ready_of(self, workload: Ref, scenario: str) -> MinReady | None:
        return next((each for each in reversed(self.min_ready) if each.covers(workload, scenario)), None)


def _object_field(*kinds: str) -> Field:
    def parse(text: str) -> Pattern:
        pattern = Pattern.parse(text)
        if kinds and not any(fnmatchcase(kind.lower(), pattern.kind) for kind in kinds):
            raise ValueError(text)
        return pattern

    title = "`KIND NAME` or `KIND NAMESPACE/NAME`" + (
        f", with the kind {' or '.join(kinds)}" if kinds else ""
    )
    return Field("object", Parsed(title, parse))


class _List(NamedTuple):
    """The schema of one list in the configuration file.

    `own` holds the fields that are specific to the `entry` class, in the order of its constructor.
    """

    entry: Callable[..., Any]
    common: tuple[Field, ...]
    own: tuple[Field, ...] = ()


_SERVICE = _object_field("Service")
_WORKLOAD = _object_field(*workloads.RESOURCES)
_SCENARIOS = Field("scenarios", ListOf(Text("the name of a scenario", NAME)), ())
_REASON = Field("reason", Text(), "", optional=True)
_LISTS: Mapping[str, _List] = {
    "accept": _List(
        Accept,
        (_object_field(), _SCENARIOS, Field("reason", Text())),
        (Field("finding", Text()), Field("diff", Parsed("text", str), "")),
    ),
    "outages": _List(
        Outage,
        (_SERVICE, _SCENARIOS, _REASON),
        (Field("upTo", SECONDS), Field("findings", ListOf(Text()), ())),
    ),
    "minReady": _List(MinReady, (_WORKLOAD, _SCENARIOS, _REASON), (Field("pods", Whole(0, 500)),)),
    "ignorePorts": _List(IgnoredPort, (_SERVICE, _REASON), (Field("port", Parsed("a name or number", str)),)),
    "times": _List(
        Times,
        (_WORKLOAD, _REASON),
        (Field("container", Text(), "*"), Field("start", SECONDS, None), Field("stop", SECONDS, None)),
    ),
    "external": _List(Entry, (_object_field(*(each.kind for each in references.RESOURCES)), _REASON)),
}
_FILE = Record(
    Field("version", Choice((str(VERSION),)), str(VERSION)),
    *(Field(name, ListOf(Record(*each.common, *each.own)), ()) for name, each in _LISTS.items()),
)


def load(source: Path | Node) -> Config:
    """Load and validate a configuration file. Raises ConfigError if it is invalid, or OSError."""
    with reading(source, ConfigError, empty=Node({})) as root:
        given = _FILE.read(root, "")
        lists = [_entries(root, name, given[name]) for name in _LISTS]
        config = Config(str(source) if isinstance(source, Path) else "", *lists)
        _check(config)
        return config


def _entries(root: Node, name: str, records: tuple[Mapping[str, Any], ...]) -> tuple[Any, ...]:
    if len(records) > MAX_ENTRIES:
        raise Invalid(name, f"may have at most {MAX_ENTRIES} entries")
    entries = []
    for number, record in enumerate(records):
        where = f"{name}[{number}]"
        common = (where, root.line_of(where), record["object"], record.get("scenarios", ()), record["reason"])
        own = (record[field.name] for field in _LISTS[name].own)
        entries.append(_LISTS[name].entry(*common, *own))
    return tuple(entries)


def _check(config: Config) -> None:
    for accept in config.accept:
        _check_reason(accept.finding, f"{accept.where}.finding")
    for outage in config.outages:
        for number, reason in enumerate(outage.findings):
            _check_reason(reason, f"{outage.where}.findings[{number}]")
    for times in config.times:
        if times.start is None and times.stop is None:
            raise Invalid(times.where, "needs `start` or `stop`")


def _check_reason(reason: str, where: str) -> None:
    if reason not in reasons.ALL:
        raise Invalid(where, f"unknown finding {reason[:60]!r}{suggestion(reason, reasons.ALL)}")
