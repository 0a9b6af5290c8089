"""Parses scenario files. Each is a YAML file that defines a load, a schedule of faults, and checks.

    name: leader-killed                  for the report
    title: The etcd leader is killed every few seconds
    why: |                               explanation for the report
    seed: 1                              optional
    length: 20s                          length of the schedule; recovery comes afterwards
    workload: {storeClients: 4, apiWriters: 3, replicas: 3, toleration: 5s}      all optional
    prepare: [...]                       faults that are active for the whole duration of the load
    faults:
    - {at: 2s, fault: kill, target: leader/etcdlite, every: 4s, times: 4}
    - {at: 2s, fault: partition, target: minority, for: 10s, with: {direction: in}}
    - {at: 2s, fault: power-off, target: any-worker, for: 120s, until: pods-moved}
    expect:                              checks beyond ALWAYS
    - writes-continue

An invalid field is rejected with an error that gives its line number and path.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from apimachinery.userfiles.nodes import Invalid, Node, reading
from apimachinery.userfiles.shapes import Choice, Field, ListOf, MapOf, Parsed, Record, Text, Whole
from componentbase.flags import parse_duration
from hardway.chaos import targets
from hardway.chaos.catalogue import MAINTENANCE, RELEASES, SCHEDULABLE, CatalogueError, Entry, Value

SCENARIOS = Path(__file__).parent
GENERATED = "generated"  # the scenario that a simulation generates from its seed
FOR_APPLICATIONS = "maintenance"  # the default scenario with `-f`
FOR_UPGRADES = "upgrade"  # the default scenario with `--from`
NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")
LONGEST = 366 * 24 * 3600.0

# The checks in ALWAYS run in every scenario, and those in ASKED run only if `expect` lists them. The values
# are the descriptions shown in the report.
ALWAYS: Mapping[str, str] = {
    "acknowledged": "no acknowledged write was lost, in etcd and through the API",
    "linearizable": "all responses are consistent with a single order of all requests",
    "watches": "watches saw every change once and in order",
    "bound-once": "no pod was bound to two nodes",
    "recovered": (
        "after the last fault, etcd had one leader, writes succeeded, and the Deployment and Service worked"
    ),
}
ASKED: Mapping[str, str] = {
    "writes-continue": "etcd acknowledged writes whenever the faults left it a healthy quorum",
    "no-quorum-no-write": "etcd acknowledged no write while no member could reach a majority",
    "service-continues": "the Service responded on every worker that could still reach its pods",
    "pods-moved": "the Deployment's pods were replaced on other nodes while a node was down",
    "pods-stay": "no pod was evicted from a node that could send its heartbeats in time",
    "pods-ready": "every pod stayed Ready on a node that could send its heartbeats in time",
    "no-restart": "no container of the Deployment was restarted, though each has a liveness probe",
    "rolls-out": (
        "after the faults, every node renewed its lease and was Ready, and a new Deployment rolled out"
    ),
    "backups-complete": (
        "the backup taken during each fault could be restored, "
        "and contained every write acknowledged before it began"
    ),
}
# Conditions that end a fault before its `for` duration has elapsed.
UNTIL = ("pods-moved", "rolled-out")


class ScenarioError(ValueError):
    """Raised for an invalid scenario. The message begins with the path of the invalid field."""


@dataclass(frozen=True)
class Work:
    """The settings of the steady test load. Its pods stay on an unreachable node for `toleration` seconds."""

    etcd_clients: int = 4
    etcd_keys: int = 6
    api_writers: int = 3
    replicas: int = 3
    toleration: int = 5
    pause: float = 0.08
    probe_interval: float = 0.5  # seconds between checks of the Deployment and the Service
    tolerated: tuple[str, ...] = ()  # the keys of the taints that the load's pods tolerate


@dataclass(frozen=True)
class Moment:
    """A trigger that injects a generated fault when the simulated cluster reaches a given state.

    The fault starts `delay` seconds after `situation` occurs.
    """

    situation: str
    delay: float
    timeout: float = 22.0  # seconds until the fault is injected anyway; enough for a lease takeover


@dataclass(frozen=True)
class Step:
    """One step of the schedule. Times are seconds since the load became steady."""

    at: float
    fault: str
    target: str
    duration: float | None = None
    values: Mapping[str, Value] = field(default_factory=dict)
    every: float = 0.0
    times: int = 1
    until: str | None = None
    optional: bool = False  # skip the step if it targets a leader and there is none
    moment: Moment | None = None

    @property
    def entry(self) -> Entry:
        return SCHEDULABLE[self.fault]

    @property
    def parameters(self) -> dict[str, Value]:
        """Return the fault parameters to display: non-zero numbers, and values other than the default."""
        shown = {}
        for parameter in self.entry.parameters:
            value = self.values.get(parameter.name, parameter.default)
            if value != parameter.default or (value and not isinstance(value, str)):
                shown[parameter.name] = value
        return shown

    @property
    def ends(self) -> float:
        """Return the latest time at which this step's fault can still be active."""
        waiting = self.moment.timeout + self.moment.delay if self.moment else 0.0
        duration = self.duration or 0.0
        interval = max(self.every, duration)  # each repetition waits for the previous one to end
        return self.at + waiting + interval * (self.times - 1) + duration


def as_options(values: Mapping[str, Value]) -> list[str]:
    """Format fault parameters as command-line options."""
    return [
        f"--{name} {value}" if isinstance(value, str) else f"--{name} {value:.10g}"
        for name, value in values.items()
    ]


@dataclass(frozen=True)
class Scenario:
    """A parsed scenario."""

    name: str
    title: str
    why: str
    length: float
    steps: tuple[Step, ...]
    expect: tuple[str, ...] = ()
    prepare: tuple[Step, ...] = ()
    work: Work = Work()
    seed: int = 1
    file: str = field(default="", compare=False)  # the path as the user typed it

    @property
    def checks(self) -> tuple[str, ...]:
        if (
            "restore" in self.faults
        ):  # a restore discards acknowledged writes, so the history is not linearizable
            return ("recovered", *self.expect)
        return (*ALWAYS, *self.expect)

    @property
    def faults(self) -> list[str]:
        """Return the distinct names of the scenario's faults, sorted."""
        return sorted({step.fault for step in (*self.prepare, *self.steps)})

    @property
    def needs_two_versions(self) -> bool:
        return any(step.fault in RELEASES for step in self.steps)


Fields = Mapping[str, Any]


def _seconds(text: str) -> float:
    """Parse a Go-style duration into seconds. The unit is required, because a bare number is ambiguous."""
    seconds = parse_duration(text.replace(" ", ""))
    if not 0 <= seconds <= LONGEST:
        raise ValueError(text)
    return seconds


SECONDS = Parsed("a duration such as 10s or 1m30s, from 0s to a year", _seconds)
PREPARED = Record(
    Field("fault", Choice(tuple(SCHEDULABLE))),
    Field("target", Text()),
    Field("with", MapOf(Parsed("a number or text", str), Text(), "PARAMETER"), {}),
)
SCHEDULED = Record(
    *PREPARED.fields.values(),
    Field("at", SECONDS),
    Field("for", SECONDS, None),
    Field("every", SECONDS, 0.0),
    Field("times", Whole(1, 1000), 1),
    Field("until", Choice(UNTIL), None, optional=True),
)
WORKLOAD = Record(
    Field("storeClients", Whole(1, 64), Work.etcd_clients),
    Field("storeKeys", Whole(2, 64), Work.etcd_keys),
    Field("apiWriters", Whole(1, 32), Work.api_writers),
    Field("replicas", Whole(1, 50), Work.replicas),
    Field("toleration", SECONDS, Work.toleration),
    Field("pause", SECONDS, Work.pause),
)
SCENARIO = Record(
    Field("name", Text("a lower-case label of at most 40 characters", NAME)),
    Field("title", Text()),
    Field("why", Text(), "", optional=True),
    Field("length", SECONDS),
    Field("faults", ListOf(SCHEDULED)),
    Field("expect", ListOf(Text()), ()),
    Field("prepare", ListOf(PREPARED), ()),
    Field("workload", WORKLOAD, {}),
    Field("seed", Whole(0, 2**31 - 1), 1),
)


def _prepared(where: str, given: Fields) -> Step:
    try:
        targets.check(given["target"])
        return Step(
            0.0, given["fault"], given["target"], values=SCHEDULABLE[given["fault"]].values(given["with"])
        )
    except targets.TargetError as error:
        raise Invalid(f"{where}.target", str(error)) from None
    except CatalogueError as error:
        raise Invalid(f"{where}.with", str(error)) from None


def _scheduled(where: str, given: Fields, length: float) -> Step:
    """Build a scheduled step from its fields, and raise Invalid if they contradict each other."""
    step = _prepared(where, given)
    at, duration, every, times, until = (given[key] for key in ("at", "for", "every", "times", "until"))
    for key, is_wrong, problem in (
        (
            "for",
            duration is None and step.entry.lasting,
            f"required, since {step.fault} lasts until it is undone",
        ),
        (
            "target",
            step.fault == "rollout" and step.target != "all",
            "must be `all`; `with: {workload: NAME}` restarts only one workload",
        ),
        ("target", step.fault in RELEASES and step.target != "all", "must be `all`"),
        ("for", duration == 0.0, "must be greater than 0"),
        ("every", times > 1 and not every, "required with `times`"),
        ("times", every and times == 1, "required with `every`"),
        (
            "until",
            until and (duration is None or times > 1),
            "requires `for` as a time limit, and cannot be used with `times`",
        ),
        (
            "at",
            at + every * (times - 1) > length,
            f"begins after the scenario's `length` ({length:g} s) has elapsed",
        ),
    ):
        if is_wrong:
            raise Invalid(f"{where}.{key}", problem)
    return Step(at, step.fault, step.target, duration, step.values, every, times, until)


def _work(given: Fields) -> Work:
    return Work(
        etcd_clients=given["storeClients"],
        etcd_keys=given["storeKeys"],
        api_writers=given["apiWriters"],
        replicas=given["replicas"],
        toleration=int(given["toleration"]),
        pause=given["pause"],
    )


def _expect(names: tuple[str, ...]) -> tuple[str, ...]:
    for at, name in enumerate(names):
        if name in ALWAYS:
            raise Invalid(f"expect[{at}]", f"{name} is checked in every scenario; remove it from `expect`")
        if name not in ASKED:
            raise Invalid(f"expect[{at}]", f"{name!r} is not one of {', '.join(ASKED)}")
        if names.index(name) != at:
            raise Invalid(f"expect[{at}]", f"{name} appears twice")
    return names


def load(source: Path | Node) -> Scenario:
    """Read a scenario file. Raises ScenarioError with the line and field if it is invalid, or OSError."""
    with reading(source, ScenarioError) as root:
        given = SCENARIO.read(root, "")
        length = given["length"]
        for at, each in enumerate(given["faults"]):
            if each["until"] == "rolled-out" and "rolls-out" not in given["expect"]:
                raise Invalid(f"faults[{at}].until", "needs `rolls-out` in `expect`")
        for at, each in enumerate(given["prepare"]):
            if each["fault"] in MAINTENANCE:
                raise Invalid(
                    f"prepare[{at}].fault",
                    f"{each['fault']} needs the load to be running; move it to `faults`",
                )
        return Scenario(
            name=given["name"],
            title=given["title"],
            why=given["why"].strip(),
            length=length,
            steps=tuple(_scheduled(f"faults[{at}]", each, length) for at, each in enumerate(given["faults"])),
            expect=_expect(given["expect"]),
            prepare=tuple(_prepared(f"prepare[{at}]", each) for at, each in enumerate(given["prepare"])),
            work=_work(given["workload"]),
            seed=given["seed"],
        )


def parse(document: object) -> Scenario:
    """Parse the content of a scenario file. Raises ScenarioError if it is invalid."""
    return load(Node.of(document))


def shipped() -> list[Scenario]:
    """Return the built-in scenarios, in the order of their file names."""
    return [load(path) for path in sorted(SCENARIOS.glob("*.yaml"))]


def for_the_cluster() -> list[Scenario]:
    """Return the built-in scenarios that run by default when no application is given with `-f`."""
    return [scenario for scenario in shipped() if scenario.name not in (FOR_APPLICATIONS, FOR_UPGRADES)]


def find(name: str) -> Scenario:
    """Find a built-in scenario by name, or read one from a file path. Raises ScenarioError or OSError."""
    if name.lower().endswith((".yaml", ".yml", ".json")) or "/" in name:
        return replace(load(Path(name)), file=name)
    known = {scenario.name: scenario for scenario in shipped()}
    if name not in known:
        raise ScenarioError(f"unknown scenario {name!r} (built-in scenarios: {', '.join(known)})")
    return known[name]


def find_for_the_cluster(name: str) -> Scenario:
    """Find a scenario for a run without an application (`-f`).

    Raises ScenarioError if the scenario needs two versions of an application.
    """
    scenario = find(name)
    if scenario.needs_two_versions:
        raise ScenarioError(
            f"the scenario `{scenario.name}` needs two versions of an application: --from OLD -f NEW"
        )
    return scenario
