"""Checks the record of a chaos run against the expectations of its scenario."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from deploy.bringup.finding import Result
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks import cpu, paths, pods, service, writes
from hardway.chaos.checks.counters import longest_gap, lost_writes, stale_reads, watch_violations
from hardway.chaos.checks.etcd.checks import check_history
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.losses import CPU, POWER
from hardway.chaos.checks.outages import RETURN, Timeline, timeline
from hardway.chaos.checks.record import CheckResult, Outcome, Run, Strike
from hardway.chaos.scenarios.schema import ALWAYS, ASKED, GENERATED
from hardway.chaos.targets import CHOICE_TIMEOUT

# A network failure in the testbed never excuses these checks, or the checks in `ALWAYS_CHECKED`.
NEVER_EXCUSED_BY_NETWORK = ("no-quorum-no-write", "backups-complete")
NEED_OTHER_HOSTS = (*MAINTENANCE, "replace-member", "restore", "stall")
INJECTABLE = "the cluster was in a state that allowed each fault, such as having a leader to kill"


@dataclass(frozen=True)
class Back:
    """The recovery time of each component, in seconds after the last fault, or None if it did not recover."""

    parts: Mapping[str, float | None]

    @property
    def all(self) -> float | None:
        times = list(self.parts.values())
        return None if None in times else max(time for time in times if time is not None)


@dataclass(frozen=True)
class Evaluation:
    """The results of all checks of one run."""

    results: tuple[CheckResult, ...]
    back: Back
    gap: float  # the longest time without an acknowledged etcd write since the first fault
    left_out: tuple[str, ...] = ()  # the faults that were skipped because other faults prevented them
    no_verdict: str = ""  # why the run has neither passed nor failed
    is_random: bool = False  # the faults were generated, so it is normal that some are left out

    @property
    def result(self) -> Result:
        """A run passes only if all its faults happened, and all its checks had something to check."""
        if self.violations:
            return Result.FAILED
        has_gap = self.no_verdict or self.not_judged or (self.left_out and not self.is_random)
        return Result.NOT_CHECKED if has_gap or not self.results else Result.PASSED

    @property
    def passed(self) -> bool:
        return self.result is Result.PASSED

    @property
    def has_problem(self) -> bool:
        """True if the cluster or the test bed misbehaved, and not only the scenario lacked a case."""
        return bool(self.violations or self.no_verdict)

    @property
    def not_judged(self) -> list[CheckResult]:
        return [result for result in self.results if result.why_not_judged]

    @property
    def violations(self) -> int:
        return sum(len(result.violations) for result in self.results)

    @property
    def violated(self) -> list[str]:
        """Return the names of the checks that failed."""
        return [result.check for result in self.results if not result.holds]


def back(run: Run, after: float) -> Back:
    """Compute each component's recovery time from `after`, ignoring requests that were sent earlier."""
    etcd = (call.returned for call in run.etcd_writes() if call.invoked >= after)
    api = (seen.at for seen in run.counters.writes if seen.began >= after)
    whole = (look.at for look in run.service.looks if look.at >= after and run.is_whole(look))
    served = [(at, host) for at, host, responded in run.service.responses if responded and at >= after]
    responses = [min((at for at, host in served if host == worker), default=None) for worker in run.workers]
    times = {
        "etcd writes": min((at for at in etcd if at is not None), default=None),
        "API writes": min(api, default=None),
        "members agree": _agreed(run, after),
        "Deployment whole": min(whole, default=None),
        "Service responds": None if None in responses else max((at for at in responses if at), default=after),
    }
    return Back({name: None if at is None else max(0.0, at - after) for name, at in times.items()})


def _agreed(run: Run, after: float) -> float | None:
    """Return the first time at which all etcd members agreed on the term and had exactly one leader."""
    last: dict[str, tuple[int, int]] = {}
    for sample in sorted(run.samples, key=lambda sample: sample.at):
        if sample.at < after:
            continue
        last[sample.host] = (sample.role, sample.term)
        roles = sorted(role for role, _ in last.values())
        one_leads = len(last) == len(run.members) and roles == [0] * (len(last) - 1) + [1]
        if one_leads and len({term for _, term in last.values()}) == 1:
            return sample.at
    return None


def _acknowledged(run: Run, wrong: list[Violation]) -> list[str]:
    """Find acknowledged writes that are missing from the final API objects or from etcd's log."""
    found = [f"API {each.key}: {each.what}" for each in lost_writes(run.counters, run.stored)]
    logged = {(event.revision, event.key) for event in run.etcd.log}
    for call in run.etcd_writes():
        assert call.response is not None
        if not call.response.succeeded:
            continue
        keys = [getattr(op, "key", "") for op in call.request.success]
        missing = [key for key in keys if (call.response.revision, key) not in logged]
        found += [
            f"etcd {key}: acknowledged at revision {call.response.revision}, but is missing"
            for key in missing
        ]
    return found


def _is_about_watches(violation: Violation) -> bool:
    return "watch" in violation.rule


def _linearizable(run: Run, wrong: list[Violation]) -> list[str]:
    found = [str(violation) for violation in wrong if not _is_about_watches(violation)]
    return found + [f"API {each.key}: {each.what}" for each in stale_reads(run.counters)]


def _watches(run: Run, wrong: list[Violation]) -> list[str]:
    found = [str(violation) for violation in wrong if _is_about_watches(violation)]
    return found + [
        f"API {each.key}: {each.what}" for each in watch_violations(run.counters, run.counters.watched)
    ]


def _bound_once(run: Run, wrong: list[Violation]) -> list[str]:
    nodes = _nodes_of_pods(run)
    return [f"pod {uid}: bound to {', then '.join(seen)}" for uid, seen in nodes.items() if len(seen) > 1]


def _nodes_of_pods(run: Run) -> dict[str, list[str]]:
    """Return the nodes on which each pod was seen. The watch of etcd misses pods that were bound earlier."""
    watched = [(uid, node) for _, uid, node in sorted(run.bindings)]
    listed = [pair for look in run.service.looks for pair in (look.nodes or {}).items()]
    nodes: dict[str, list[str]] = {}
    for uid, node in dict.fromkeys([*pods.first_pods(run).items(), *watched, *listed]):
        nodes.setdefault(uid, []).append(node)
    return nodes


def _failures(run: Run, strikes: Iterable[Strike]) -> dict[str, Interval]:
    return {f"{each} at {each.asked - run.start:.1f} s: {each.error}": _attempt(each) for each in strikes}


def _prevented_by_cluster(run: Run) -> dict[str, Interval]:
    """Return the faults that could not be injected, unless another fault or the machine explains that."""
    failed = (each for each in run.strikes if not each.has_happened)
    return _failures(
        run, (each for each in failed if not _is_left_out(run, each) and not _never_happened(run, each))
    )


def _recovered(run: Run) -> Outcome:
    late = _failures(run, (each for each in run.strikes if each.error and each.has_happened))  # not undone
    recovery = Interval(run.healed, run.end)
    if run.lacking:
        late[f"not recovered: {run.lacking}"] = recovery
    if missing := [name for name, time in back(run, run.healed).parts.items() if time is None]:
        late[f"after the last fault: not seen: {', '.join(missing)}"] = recovery
    return Outcome.from_deadlines(late, 1)


def _attempt(strike: Strike) -> Interval:
    """Return the interval that a fault took, including any time spent waiting for a target."""
    return Interval(strike.asked if strike.targets else strike.asked - CHOICE_TIMEOUT, strike.over)


def _never_happened(run: Run, strike: Strike) -> bool:
    """Return True if a fault could not be injected because of the test machine rather than the cluster.

    The cluster is responsible if, for example, etcd has no leader to target or a drain fails. A generated
    scenario has no excuse, so that a search reports the seed.
    """
    if strike.has_happened or run.scenario.name == GENERATED:
        return False
    needs_only_the_machine = bool(strike.targets) and strike.fault not in NEED_OTHER_HOSTS
    return needs_only_the_machine and not _is_left_out(run, strike)


def _is_left_out(run: Run, strike: Strike) -> bool:
    """Return True if a fault failed only because the scenario's other faults removed something it needs."""
    if strike.has_happened:
        return False
    if strike.had_nothing_to_break:
        return True
    since = _attempt(strike).start
    others = [each for each in run.strikes if each is not strike and _is_between(each, since, strike.over)]
    lost, hosts = timeline(replace(run, strikes=others)).during(since, strike.over).possible, run.hosts
    step = run.scenario.steps[strike.step]
    if not strike.targets and "-holder" not in f"{step.target} {step.values.get('from')}":
        return not lost.quorum(hosts) or lost.has_slow_member(hosts) or lost.lacks_anywhere(CPU)
    if not strike.targets or strike.fault in NEED_OTHER_HOSTS:
        return bool(lost)
    is_off = any(lost.lacks(host, POWER) for host in strike.hosts)
    return is_off or any(_is_in_the_way(other, strike) for other in (*run.prepared, *others))


def _is_in_the_way(other: Strike, strike: Strike) -> bool:
    """Return True if the fault `other` prevents `strike` from being injected on the same host.

    A host can have only one delay and one rate limit, and an etcd member that is being replaced has no log to
    damage.
    """
    excludes = other.fault in (strike.fault, "replace-member") and not other.error
    return excludes and not other.hosts.isdisjoint(strike.hosts)


def _is_between(strike: Strike, start: float, end: float) -> bool:
    return strike.asked <= end and start <= strike.over + RETURN


ALWAYS_CHECKED: Mapping[str, Callable[[Run, list[Violation]], list[str]]] = {
    "acknowledged": _acknowledged,
    "linearizable": _linearizable,
    "watches": _watches,
    "bound-once": _bound_once,
}
EXPECTATIONS: Mapping[str, Callable[[Run, Timeline], Outcome]] = {
    "writes-continue": writes.writes_continue,
    "no-quorum-no-write": writes.no_quorum_no_write,
    "backups-complete": writes.backups_complete,
    "service-continues": service.service_continues,
    "pods-moved": pods.pods_moved,
    "pods-stay": pods.pods_stay,
    "pods-ready": pods.pods_ready,
    "no-restart": pods.no_restart,
    "rolls-out": pods.rolls_out,
}


def _missing_evidence(run: Run) -> dict[str, str]:
    """Return the checks of `ALWAYS_CHECKED` for which the clients have recorded nothing, with the reason."""
    has_response = any(call.response is not None for call in run.etcd.calls) or run.counters.reads
    has_event = any(watch.batches for watch in run.etcd.watches)
    evidence = {
        "acknowledged": (run.etcd_writes() or run.counters.writes, "no write was acknowledged"),
        "linearizable": (has_response, "no request got a response"),
        "watches": (has_event, "no watch of etcd received an event"),
        "bound-once": (_nodes_of_pods(run), "no pod was seen on a node"),
    }
    return {check: reason for check, (found, reason) in evidence.items() if not found}


def _check_scenario(run: Run) -> Iterator[CheckResult]:
    # Clients that were stopped early have not read the final state, so all their writes would seem lost.
    if run.broken:
        outcome = Outcome.from_deadlines({run.broken: Interval(run.healed, math.inf)}, 1)
        yield _result(run, "recovered", ALWAYS["recovered"], outcome)
        return
    if run.simulated is not None and run.simulated.cut_short:
        return
    checks = run.scenario.checks
    wrong = check_history(run.etcd) if "linearizable" in checks else []
    for check in checks:
        if check in ALWAYS_CHECKED:
            violations = tuple(ALWAYS_CHECKED[check](run, wrong))
            why_not = "" if violations else _missing_evidence(run).get(check, "")
            yield CheckResult(check, ALWAYS[check], violations, why_not_judged=why_not)
    if prevented := _prevented_by_cluster(run):
        yield _result(run, "injectable", INJECTABLE, Outcome.from_deadlines(prevented, len(prevented)))
    yield replace(_result(run, "recovered", ALWAYS["recovered"], _recovered(run)), judged=None)
    outages = timeline(run)
    for check in run.scenario.expect:
        yield _result(run, check, ASKED[check], EXPECTATIONS[check](run, outages))


def _result(run: Run, check: str, meaning: str, outcome: Outcome) -> CheckResult:
    """Build the result of a check, ignoring missed deadlines that measured CPU starvation explains."""
    if outcome.violations and check not in NEVER_EXCUSED_BY_NETWORK and paths.why_testbed_failed(run):
        return CheckResult(check, meaning, (), 0, why_not_judged=outcome.violations[0])
    shortages = {text: cpu.shortage(run, during) for text, during in outcome.late.items()}
    violations = tuple(text for text in outcome.violations if not shortages.get(text))
    if outcome.violations and not violations:
        seen = outcome.violations[0]
        return CheckResult(check, meaning, (), 0, why_not_judged=seen, cpu_shortage=shortages[seen])
    if violations and (during := outcome.late.get(violations[0])):
        return CheckResult(check, meaning, violations, outcome.judged, at=during.end)
    why_not = "" if outcome.judged or violations else outcome.why_none or "the run had no case for it"
    return CheckResult(check, meaning, violations, outcome.judged, why_not_judged=why_not)


def _why_no_verdict(run: Run, results: Sequence[CheckResult]) -> str:
    """Explain why a run is inconclusive, or return "" if it passed or has a violation."""
    if not all(result.holds for result in results):
        return ""
    reasons = [f"the machine was too slow: {each.cpu_shortage}" for each in results if each.cpu_shortage][:1]
    if gap := paths.why_testbed_failed(run):
        reasons.insert(0, f"the test bed failed: {gap}")
    for strike in run.strikes:
        if _never_happened(run, strike):
            reasons.append(f"{strike} could not be injected: {strike.error}")
    return "; ".join(reasons)


def decide(run: Run) -> Evaluation:
    """Run all checks of the scenario. For a simulated run, append the simulation's rules that had a case."""
    if run.could_not_start:
        reasons = [f"the run could not start: {run.broken}", cpu.shortage(run, Interval(0.0, math.inf))]
        return Evaluation((), Back({}), 0.0, no_verdict="; ".join(filter(None, reasons)))
    rules = run.simulated.results if run.simulated else []
    results = (*_check_scenario(run), *(rule for rule in rules if rule.judged != 0 or rule.violations))
    first = min((strike.asked for strike in run.strikes), default=run.start)
    gap = longest_gap(run.etcd_acknowledged(), first, max(run.end, first))
    rollout = run.rollout.parts if "rolls-out" in run.scenario.expect else {}
    left_out = tuple(f"{strike}: {strike.error}" for strike in run.strikes if _is_left_out(run, strike))
    recovery = Back({**back(run, run.healed).parts, **rollout})
    no_verdict, is_random = _why_no_verdict(run, results), run.scenario.name == GENERATED
    return Evaluation(results, recovery, gap, left_out, no_verdict, is_random)
