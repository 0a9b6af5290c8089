"""Checks the scenario's expectations about the pods of the test load.

Kubernetes may evict the pods of a node that has been unreachable for a long time, but must keep all other
pods.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Mapping

from hardway.chaos.checks import gaps
from hardway.chaos.checks.deployments import LOOK_TIMEOUT, Look
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.losses import CPU, PODS, POWER
from hardway.chaos.checks.outages import Period, Timeline, joined
from hardway.chaos.checks.record import Outcome, Run

GRACE_PERIOD = 50.0  # seconds without a heartbeat after which a node is considered lost
# A node's last heartbeat may be 10 s before a fault starts, and its next attempt 10 s after the fault ends.
SAFE_SILENCE = GRACE_PERIOD - 20.0
LEASE = 15.0  # seconds without etcd after which a new controller manager takes over and resets its timers
MOVE = 65.0  # seconds after the grace period for tainting the nodes one by one and starting new pods
ROLLOUT = 60.0  # seconds
MOST_LOST_NODES = 2  # with more, a small cluster may stop all evictions
DISTURBED = "each pod was on a node that was powered off, drained, or unreachable for too long"
NEVER_WHOLE = Outcome(["the Deployment never had all its pods ready"], 1)


def _given_up_at(timeline: Timeline, worker: str) -> float:
    """Return the time from which a worker's pods are allowed to be not Ready or to be replaced."""
    hosts = timeline.hosts
    silence = without_etcd = 0.0
    for period in timeline.periods:
        if period.possible.lacks(worker, POWER, PODS):
            return period.start
        if period.possible.is_ready(hosts, worker):
            silence = without_etcd = 0.0
            continue
        seconds = period.seconds
        if period.certain.can_commit(hosts):
            without_etcd = 0.0
        else:
            seconds = min(seconds, LEASE - without_etcd)
            without_etcd += seconds
        if silence + seconds > SAFE_SILENCE:
            return period.start + SAFE_SILENCE - silence
        silence += seconds
    return math.inf


def _whole_looks(run: Run) -> list[Look]:
    return [look for look in run.service.looks if run.is_whole(look)]


def first_pods(run: Run) -> Mapping[str, str]:
    """Return the Deployment's initial pods, as a map from pod UID to node name."""
    return next((look.nodes or {} for look in _whole_looks(run)), {})


def promised_until(run: Run, timeline: Timeline) -> dict[str, float]:
    """Return, for each of the Deployment's initial pods, the time until which Kubernetes must keep it."""
    by_worker = {worker: _given_up_at(timeline, worker) for worker in run.workers}
    return {uid: by_worker.get(node, math.inf) for uid, node in first_pods(run).items()}


def pods_stay(run: Run, timeline: Timeline) -> Outcome:
    if not (whole := _whole_looks(run)):
        return NEVER_WHOLE
    until = promised_until(run, timeline)
    late = {}
    for uid, moment in sorted(until.items()):
        # A pod that is not Ready is also missing, so only a fully ready Deployment proves a replacement.
        without_it = (look.at for look in whole if look.at < moment and uid not in (look.nodes or ()))
        if (at := next(without_it, None)) is not None:
            late[f"pod {uid} had been replaced as of {at - run.start:.1f} s"] = Interval(run.start, at)
    return Outcome.from_deadlines(late, sum(moment == math.inf for moment in until.values()), DISTURBED)


def pods_ready(run: Run, timeline: Timeline) -> Outcome:
    if not (whole := _whole_looks(run)):
        return NEVER_WHOLE
    # The probes of a starved pod time out.
    starved_at = min(timeline.first(worker, CPU) for worker in run.workers)
    until = {uid: min(moment, starved_at) for uid, moment in promised_until(run, timeline).items()}
    too_few = []
    for look in run.service.looks:
        if look.nodes is None or look.at < whole[0].at:
            continue
        promised = {uid for uid, moment in until.items() if look.at < moment}
        if not promised <= look.nodes.keys() or (promised == until.keys() and not run.is_whole(look)):
            too_few.append((len(look.nodes), look.at))
    late = {}
    if too_few:
        ready, at = min(too_few)
        late[f"at {at - run.start:.1f} s, only {ready} pods were Ready"] = Interval(run.start, at)
    # A pod may fail and recover between two snapshots, which its condition's lastTransitionTime reveals.
    for uid, since in sorted(whole[0].ready_since.items()):
        changed = (look.at for look in whole if look.ready_since.get(uid, since) != since)
        if (at := next(changed, math.inf)) < until[uid]:
            late[f"pod {uid} was not Ready shortly before {at - run.start:.1f} s"] = Interval(run.start, at)
    return Outcome.from_deadlines(late, sum(moment == math.inf for moment in until.values()), DISTURBED)


def no_restart(run: Run, timeline: Timeline) -> Outcome:
    """Check that no container restarts on a node until that node is powered off."""
    used = {node for look in run.service.looks for node in (look.nodes or {}).values()}
    judged, late = 0, {}
    for node in sorted(used):
        until = timeline.first(node, POWER)
        judged += until == math.inf
        if looks := [look for look in run.service.looks if look.at < until and look.restarts.get(node)]:
            restarts = max(look.restarts[node] for look in looks)
            late[f"container restarts on {node}: {restarts}"] = Interval(run.start, looks[0].at)
    return Outcome.from_deadlines(late, judged, "every node that ran one of the pods was powered off")


# -- new pods ----------------------------------------------------------------------------------------------


def pods_moved(run: Run, timeline: Timeline) -> Outcome:
    """Check that the Deployment replaces the pods of each lost node within the deadline."""
    patience = GRACE_PERIOD + run.scenario.work.toleration + MOVE
    whole, attempts = _whole_looks(run), [look.at for look in run.service.looks]
    longest_pause = LOOK_TIMEOUT + 2 * run.scenario.work.probe_interval
    judged, late = 0, {}
    for worker in run.workers:
        moved = [look.at for look in whole if worker not in (look.nodes or {}).values()]
        for silence in _silences(timeline, worker):
            before = [look for look in whole if look.at <= silence.start]
            if not before or worker not in (before[-1].nodes or {}).values():
                continue
            judged += any(silence.start <= at <= silence.end for at in moved)
            not_whole = gaps.without(moved, Interval(silence.start, silence.end))
            for gap in (part for each in not_whole for part in gaps.tried(attempts, each, longest_pause)):
                if gap.seconds >= patience and _can_move(timeline, gap.start, patience):
                    text = f"the Deployment did not replace its pods from {worker} in {gap.seconds:.0f} s"
                    late[f"{silence.circumstances}: {text}"] = gap
    reason = f"no node with a pod was lost for {patience:g} s while the rest of the cluster worked"
    return Outcome.from_deadlines(late, max(judged, len(late)), reason)


def _silences(timeline: Timeline, worker: str) -> Iterator[Period]:
    """Yield the periods in which a worker certainly could not send heartbeats."""

    def is_silent(period: Period) -> bool:
        return not period.certain.reaches_balancer(timeline.hosts, worker, "kubelet")

    for silent, group in itertools.groupby(timeline.periods, key=is_silent):
        if silent:
            periods = list(group)
            yield joined(periods, periods[0].start, periods[-1].end)


def _can_move(timeline: Timeline, start: float, seconds: float) -> bool:
    """Return True if the cluster was stable enough in this interval to reschedule a lost node's pods.

    A worker that is only intermittently reachable may get a new pod, which then waits for another grace
    period.
    """
    hosts, period = timeline.hosts, timeline.during(start, start + seconds)
    ready = [worker for worker in hosts.workers if period.possible.is_ready(hosts, worker)]
    silent = [each for each in hosts.workers if not period.certain.reaches_balancer(hosts, each, "kubelet")]
    is_clear = (
        bool(ready) and len(silent) <= MOST_LOST_NODES and len(ready) + len(silent) == len(hosts.workers)
    )
    is_disturbed = period.possible.lacks_anywhere(PODS, CPU)
    return is_clear and not is_disturbed and period.possible.spares_control_plane(hosts)


def rolls_out(run: Run, timeline: Timeline) -> Outcome:
    """Check that the rollout finishes, at the latest after the faults have ended.

    During a fault with `until: rolled-out`, it must finish only if the workers and the control plane are
    healthy.
    """
    rollout, hosts = run.rollout, timeline.hosts
    violations = [f"not seen: {name}" for name, seconds in rollout.parts.items() if seconds is None]
    for strike in run.strikes:
        if strike.met is not False or run.scenario.steps[strike.step].until != "rolled-out":
            continue
        period = timeline.during(max(rollout.began, strike.began), strike.ended)
        lost = period.possible
        has_nodes = all(lost.is_ready(hosts, each) and not lost.lacks(each, PODS) for each in hosts.workers)
        if period.seconds >= ROLLOUT and has_nodes and lost.spares_control_plane(hosts):
            violations.append(f"{strike}: the rollout did not finish within {period.seconds:.0f} s")
    return Outcome.from_deadlines(dict.fromkeys(violations, Interval(rollout.began, run.end)), 1)
