"""The data recorded during one run of a scenario, from which the checks, table and report are computed."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from deploy.advice import hardway
from hardway.chaos.catalogue import Values
from hardway.chaos.checks.cases import Tally
from hardway.chaos.checks.counters import Counters
from hardway.chaos.checks.deployments import Look, Rollout, Seen
from hardway.chaos.checks.elections import Election
from hardway.chaos.checks.etcd.history import Call, History
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.journal import Journal
from hardway.chaos.checks.observed import Observed
from hardway.chaos.scenarios.schema import Scenario, as_options
from hardway.chaos.targets import Target, View

NOT_UNDONE = "could not be undone"  # the prefix of the error message for a fault that could not be undone


@dataclass(slots=True)
class Strike:
    """The record of one injected fault. All times are monotonic seconds.

    `asked` is when the injection started, and `began` is when the fault took effect. `ended` is when undoing
    it started, or when a one-shot fault had completed. `undone` is when undoing it finished. `met` is True if
    the `until` condition came true. `had_nothing_to_break` means that `error` does not count as a failure.
    """

    step: int
    fault: str
    targets: tuple[str, ...]
    asked: float
    began: float = 0.0
    ended: float = 0.0
    met: bool | None = None
    error: str = ""
    undone: float = 0.0
    had_nothing_to_break: bool = False
    parameters: Values = field(default_factory=dict)  # the step's parameters, with `from` resolved

    @property
    def over(self) -> float:
        return max(self.asked, self.ended, self.undone)

    @property
    def has_happened(self) -> bool:
        return not self.error or self.error.startswith(NOT_UNDONE)

    @property
    def victims(self) -> list[Target]:
        return [Target(*target.split("/")[:2]) for target in self.targets]

    @property
    def hosts(self) -> set[str]:
        return {target.split("/")[0] for target in self.targets}

    def __str__(self) -> str:
        return " ".join([self.fault, ", ".join(self.targets), *as_options(self.parameters)]).rstrip()


@dataclass(frozen=True, slots=True)
class Sample:
    """An etcd member's status at one time.

    `role` is 1 (leader), 0 (follower), -1 (no leader) or -2 (down).
    """

    at: float
    host: str
    role: int
    term: int
    applied: int


@dataclass(frozen=True, slots=True)
class CpuSample:
    """The total seconds that the cluster's threads spent running and waiting for a CPU during an interval."""

    start: float
    end: float
    ran: float
    waited: float


@dataclass(frozen=True, slots=True)
class PathGap:
    """A series of consecutive datagrams lost between pods on two workers. `lost` holds their send times."""

    source: str
    destination: str
    family: str
    lost: list[float]


@dataclass(frozen=True, slots=True)
class Backup:
    """A backup that started during a fault. `numbers` holds the API load's counters in it, if readable."""

    during: str
    began: float
    numbers: Mapping[str, int] | None = None
    refused: str = ""  # why the backup could not be taken
    damaged: str = ""  # why the backup cannot be restored
    ended: float = 0.0


@dataclass(frozen=True)
class Outcome:
    """The result of checking one expectation on `judged` cases. `why_none` explains why there may be no case.

    `late` holds the violations that a slow machine could also cause, each with the interval that it concerns.
    """

    violations: Sequence[str]
    judged: int
    why_none: str = ""
    late: Mapping[str, Interval] = field(default_factory=dict)

    @classmethod
    def from_deadlines(cls, late: Mapping[str, Interval], judged: int, why_none: str = "") -> Outcome:
        """Build the outcome of an expectation whose violations are all missed deadlines."""
        return cls(list(late), judged, why_none, late)


@dataclass(frozen=True)
class CheckResult:
    """The result of one check, with all violations."""

    check: str
    meaning: str
    violations: tuple[str, ...] = ()
    judged: int | None = None  # the number of cases, if the check counts them
    excused: int = 0  # additional cases, for which Kubernetes gives no guarantee
    why_not_judged: str = ""  # why the check had no case, or the violation that `cpu_shortage` explains
    at: float = math.inf  # the end of the interval that the first violation refers to, if known
    cpu_shortage: str = ""  # the measured CPU starvation that explains all missed deadlines

    @property
    def holds(self) -> bool:
        return not self.violations


@dataclass(slots=True)
class Simulated:
    """The additional data that is recorded only for a simulated run."""

    options: tuple[str, ...] = ()  # the options that a replay needs in addition to the seed
    settings: tuple[str, ...] = ()  # the cluster settings that the seed selected
    history_hash: str = ""
    seconds: float = 0.0  # of simulated time
    actions: list[tuple[float, str]] = field(default_factory=list)  # what the user did, and when
    results: list[CheckResult] = field(default_factory=list)  # the judges' results
    cases: Tally = field(default_factory=Tally)
    situations: Counter[str] = field(default_factory=Counter)  # how often each rare situation occurred
    elections: list[Election] = field(default_factory=list)
    violations: list[Violation] = field(default_factory=list)  # in the order in which they were found
    journal: Journal = field(default_factory=Journal)
    log: str = ""  # the file with the logs of all daemons
    cut_short: bool = False  # the run ended at a violation, so the clients' record is incomplete


@dataclass(slots=True)
class Run:
    """The record of one run of a scenario.

    `start` is when the load became steady, and `end` is when the load stopped.
    """

    scenario: Scenario
    seed: int
    start: float = 0.0
    end: float = 0.0
    strikes: list[Strike] = field(default_factory=list)
    prepared: list[Strike] = field(default_factory=list)  # the faults from `prepare`
    counters: Counters = field(default_factory=Counters)
    stored: dict[str, int] = field(default_factory=dict)
    etcd: History = field(default_factory=History)
    samples: list[Sample] = field(default_factory=list)
    cpu: list[CpuSample] = field(default_factory=list)  # a simulation has none
    path_gaps: list[PathGap] = field(default_factory=list)  # a simulation has none
    bindings: list[tuple[int, str, str]] = field(default_factory=list)
    backups: list[Backup] = field(default_factory=list)
    service: Seen = field(default_factory=Seen)
    rollout: Rollout = field(default_factory=Rollout)
    members: tuple[str, ...] = ()
    workers: tuple[str, ...] = ()
    balancers: tuple[str, ...] = ()
    lacking: str = ""  # the part that had not recovered when waiting ended
    broken: str = ""  # the error that stopped the scenario
    simulated: Simulated | None = None
    application: Observed = field(default_factory=Observed)
    id: str = "simulated"  # labels the run's changes in a cluster that has other users

    @property
    def hosts(self) -> View:
        return View(self.members, self.workers, self.balancers)

    @property
    def window(self) -> Interval:
        return Interval(self.start, self.end)

    @property
    def could_not_start(self) -> bool:
        """Return True if the run failed before it started, for a reason that does not count as a violation.

        A simulated cluster is always new, so if it fails to start without any `prepare` fault, that is a bug.
        """
        is_excused = self.simulated is None or bool(self.scenario.prepare and self.members)
        return bool(self.broken) and not self.start and is_excused

    @property
    def replay(self) -> str:
        """Return the command line that repeats this run."""
        scenario, seed = self.scenario.file or self.scenario.name, ("--seed", self.seed)
        if self.simulated is None:
            return hardway("chaos run", scenario, *seed)
        return hardway("chaos run", scenario, "--simulate", *seed, *self.simulated.options)

    def lasted(self, strike: Strike) -> Interval:
        """Return the interval from the start of a fault's injection until the fault was undone."""
        is_left = strike.error.startswith(NOT_UNDONE)
        return Interval(strike.asked, max(strike.over, self.end) if is_left else strike.over)

    def describe(self, strike: Strike) -> str:
        """Format a fault with its parameters and its planned duration, as on the command line."""
        step = self.scenario.steps[strike.step]
        duration = "" if step.duration is None else f" --for {step.duration:g}s"
        condition = f", or until {step.until}" if step.until else ""
        return f"{strike}{duration}{condition}"

    def events(self) -> list[tuple[float, str]]:
        """Return the faults and user actions in chronological order, with their seconds since the start."""
        events = list(self.simulated.actions) if self.simulated else []
        events += [(strike.asked, self.describe(strike)) for strike in self.strikes]
        return sorted((at - self.start, text) for at, text in events)

    @property
    def measures_recovery(self) -> bool:
        """Return True if the run has a recovery time: it injected a fault and was not cut short."""
        return bool(self.strikes) and not (self.simulated and self.simulated.cut_short)

    @property
    def healed(self) -> float:
        """Return the time at which the last fault ended."""
        return max((strike.ended for strike in self.strikes), default=self.start)

    def etcd_writes(self) -> list[Call]:
        """Return the acknowledged etcd requests that can write, in the order of their responses."""
        done = [call for call in self.etcd.calls if call.response is not None and call.request.may_write]
        return sorted(done, key=lambda call: call.returned or 0.0)

    def etcd_acknowledged(self) -> list[float]:
        """Return the times at which etcd acknowledged a write."""
        return [call.returned for call in self.etcd_writes() if call.returned is not None]

    def etcd_attempts(self) -> list[float]:
        """Return the times at which a client sent a write to etcd."""
        return sorted(call.invoked for call in self.etcd.calls if call.request.may_write)

    def etcd_failed(self) -> list[float]:
        """Return the times at which a request to etcd failed or timed out."""
        return sorted(call.returned or call.invoked for call in self.etcd.calls if call.response is None)

    def api_acknowledged(self) -> list[float]:
        return [seen.at for seen in self.counters.writes]

    def is_whole(self, look: Look) -> bool:
        """Return True if the Deployment has its desired number of ready pods in this snapshot."""
        wanted = self.scenario.work.replicas
        return look.nodes is not None and look.ready == wanted and len(look.nodes) == wanted


@dataclass(slots=True)
class Reign:
    """The period in which one etcd member was leader for a term, from its first report to its last."""

    host: str
    term: int
    start: float
    end: float


def leaders(samples: Sequence[Sample]) -> list[Reign]:
    """Return etcd's leaders in order of term, ignoring stale reports from a leader whose term has ended."""
    found: list[Reign] = []
    for sample in sorted(samples, key=lambda sample: sample.at):
        last = found[-1] if found else None
        if sample.role != 1 or (last is not None and sample.term < last.term):
            continue
        if last is not None and (last.host, last.term) == (sample.host, sample.term):
            last.end = sample.at
        else:
            found.append(Reign(sample.host, sample.term, sample.at, sample.at))
    return found
