"""Checks the record of a run against the expectations of its scenario. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import dropwhile

from hardway.chaos.checks.counters import longest_gap, lost_writes, stale_reads, watch_violations
from hardway.chaos.checks.etcd.checks import check_history
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.record import CheckResult, Run, Strike
from hardway.chaos.scenarios.schema import ALWAYS, ASKED


@dataclass(frozen=True)
class Back:
    """Seconds from the last fault until each part worked again. None if it did not."""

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
    gap: float  # longest time without an acknowledged write to etcd, from the first fault on

    @property
    def violations(self) -> int:
        return sum(len(result.violations) for result in self.results)

    @property
    def violated(self) -> list[str]:
        """The names of the checks that do not hold."""
        return [result.check for result in self.results if not result.holds]


def back(run: Run, after: float) -> Back:
    """The recovery time of each part, counted from `after`. Requests made earlier do not count."""
    etcd = (call.returned for call in run.etcd_writes() if call.invoked >= after)
    api = (seen.at for seen in run.counters.writes if seen.began >= after)
    whole = (look.at for look in run.service.looks if look.at >= after and run.is_whole(look))
    responses = [
        min(
            (
                at
                for at, host, responded in run.service.responses
                if host == worker and responded and at >= after
            ),
            default=None,
        )
        for worker in run.workers
    ]
    times = {
        "etcd writes": min((at for at in etcd if at is not None), default=None),
        "API writes": min(api, default=None),
        "members agree": _agreed(run, after),
        "Deployment whole": min(whole, default=None),
        "Service responds": None if None in responses else max((at for at in responses if at), default=after),
    }
    return Back({name: None if at is None else max(0.0, at - after) for name, at in times.items()})


def _agreed(run: Run, after: float) -> float | None:
    """The first time at which all members last reported the same term and exactly one leader."""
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
    """Find acknowledged writes that are lost: from the API's objects at the end, or from etcd's log."""
    found = [f"API {each.key}: {each.what}" for each in lost_writes(run.counters, run.stored)]
    logged = {(event.revision, event.key) for event in run.etcd.log}
    for call in run.etcd_writes():
        assert call.response is not None
        if not call.response.succeeded:
            continue
        keys = [getattr(op, "key", "") for op in call.request.success]
        missing = [key for key in keys if (call.response.revision, key) not in logged]
        found += [f"etcd {key}: acknowledged at revision {call.response.revision}, gone" for key in missing]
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
    nodes: dict[str, list[str]] = {}
    for _, uid, node in sorted(run.bindings):
        seen = nodes.setdefault(uid, [])
        if node not in seen:
            seen.append(node)
    return [f"pod {uid}: bound to {', then '.join(seen)}" for uid, seen in nodes.items() if len(seen) > 1]


def _recovered(run: Run, wrong: list[Violation]) -> list[str]:
    found = [f"{strike}: {strike.error}" for strike in run.strikes if strike.error]
    found += [f"not back: {run.lacking}"] if run.lacking else []
    missing = [name for name, time in back(run, run.healed).parts.items() if time is None]
    return found + ([f"after the last fault: not seen: {', '.join(missing)}"] if missing else [])


def _writes_continue(run: Run, wrong: list[Violation]) -> list[str]:
    return [
        f"{strike}: no write was acknowledged in {strike.ended - strike.began:.1f} s"
        for strike in _windows(run)
        if not any(_inside(strike, call.invoked, call.returned) for call in run.etcd_writes())
    ]


def _no_quorum_no_write(run: Run, wrong: list[Violation]) -> list[str]:
    return [
        f"{strike}: {call.client} was acknowledged a write made {call.invoked - strike.began:.2f} s in"
        for strike in _windows(run)
        for call in run.etcd_writes()
        if _inside(strike, call.invoked, call.returned)
    ]


def _inside(strike: Strike, invoked: float, returned: float | None) -> bool:
    return invoked >= strike.began and returned is not None and returned <= strike.ended


def _windows(run: Run) -> list[Strike]:
    """Faults that were in force for some time."""
    return [strike for strike in run.strikes if strike.ended > strike.began and not strike.error]


def _service_continues(run: Run, wrong: list[Violation]) -> list[str]:
    found = []
    for strike in _windows(run):
        for worker in (worker for worker in run.workers if worker not in strike.hosts):
            responses = (at for at, host, good in run.service.responses if host == worker and good)
            if not any(strike.began <= at <= strike.ended for at in responses):
                found.append(f"{strike}: no response from the Service on {worker} meanwhile")
    return found


def _pods_moved(run: Run, wrong: list[Violation]) -> list[str]:
    return [
        f"{strike}: the Deployment did not become whole elsewhere in {strike.ended - strike.began:.0f} s"
        for strike in run.strikes
        if strike.met is False and run.scenario.steps[strike.step].until != "rolled-out"
    ]


def _rolls_out(run: Run, wrong: list[Violation]) -> list[str]:
    found = [f"not seen: {name}" for name, seconds in run.rollout.parts.items() if seconds is None]
    return found + [
        f"{strike}: the rollout was not done in {strike.ended - strike.began:.0f} s"
        for strike in run.strikes
        if strike.met is False and run.scenario.steps[strike.step].until == "rolled-out"
    ]


def _no_restart(run: Run, wrong: list[Violation]) -> list[str]:
    restarts = max((look.restarts for look in run.service.looks), default=0)
    return [f"restarts of containers: {restarts}"] if restarts else []


def _pods_stay(run: Run, wrong: list[Violation]) -> list[str]:
    whole = [look.nodes for look in run.service.looks if look.nodes is not None and run.is_whole(look)]
    if not whole:
        return ["the Deployment was never whole"]
    gone = sorted(set(whole[0] or ()) - set(whole[-1] or ()))
    return [f"pod {uid} was replaced" for uid in gone]


def _pods_ready(run: Run, wrong: list[Violation]) -> list[str]:
    looks = [look for look in run.service.looks if look.nodes is not None]
    since_whole = list(dropwhile(lambda look: not run.is_whole(look), looks))
    if not since_whole:
        return ["the Deployment was never whole"]
    fewest = min(len(look.nodes or ()) for look in since_whole)
    return [] if all(map(run.is_whole, since_whole)) else [f"at times only {fewest} pods were Ready"]


def _backups_complete(run: Run, wrong: list[Violation]) -> list[str]:
    """Without a quorum, a backup may fail. It may never lack a write."""
    found = [] if run.backups else ["no fault lasted, so no backup was made"]
    for backup in run.backups:
        if backup.damaged or (backup.refused and "no-quorum-no-write" not in run.scenario.expect):
            found.append(f"{backup.during}: {backup.damaged or backup.refused}")
        if backup.numbers is not None:
            before = {seen.key: seen.number for seen in run.counters.writes if seen.at < backup.began}
            found += [
                f"{backup.during}: {key} had {number}, the backup has {backup.numbers.get(key)}"
                for key, number in before.items()
                if backup.numbers.get(key, -1) < number
            ]
    return found


CHECKS: Mapping[str, Callable[[Run, list[Violation]], list[str]]] = {
    "acknowledged": _acknowledged,
    "linearizable": _linearizable,
    "watches": _watches,
    "bound-once": _bound_once,
    "recovered": _recovered,
    "writes-continue": _writes_continue,
    "no-quorum-no-write": _no_quorum_no_write,
    "service-continues": _service_continues,
    "pods-moved": _pods_moved,
    "pods-stay": _pods_stay,
    "pods-ready": _pods_ready,
    "no-restart": _no_restart,
    "rolls-out": _rolls_out,
    "backups-complete": _backups_complete,
}


def _check_scenario(run: Run) -> list[CheckResult]:
    # Clients that were stopped early have not read the final state, so all their writes would seem lost.
    if run.broken:
        return [CheckResult("recovered", ALWAYS["recovered"], (run.broken,))]
    if run.simulated is not None and run.simulated.cut_short:
        return []
    checks = run.scenario.checks
    wrong = check_history(run.etcd) if "linearizable" in checks else []
    meanings = {**ALWAYS, **ASKED}
    return [CheckResult(check, meanings[check], tuple(CHECKS[check](run, wrong))) for check in checks]


def decide(run: Run) -> Evaluation:
    """Run all checks of the scenario. In a simulation, the results of its judges follow."""
    judged = run.simulated.results if run.simulated else []
    results = (*_check_scenario(run), *judged)
    first = min((strike.asked for strike in run.strikes), default=run.start)
    gap = longest_gap(run.etcd_acknowledged(), first, max(run.end, first))
    rollout = run.rollout.parts if "rolls-out" in run.scenario.expect else {}
    return Evaluation(results, Back({**back(run, run.healed).parts, **rollout}), gap)
