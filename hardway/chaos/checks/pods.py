"""The expectations about the load's pods and their Service. Pure.

Kubernetes may give up the pods of a node that is silent for long, and must not give up any others.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Mapping

from hardway.chaos.checks.deployments import Look
from hardway.chaos.checks.losses import CONTAINERS, CPU, PODS, POWER
from hardway.chaos.checks.outages import Period, Timeline, joined
from hardway.chaos.checks.record import Outcome, Run

GRACE_PERIOD = 50.0  # seconds of silence after which a node is taken for lost
# Its last heartbeat may be 10 s old at a fault, and its next attempt may come 10 s after the end.
SAFE_SILENCE = GRACE_PERIOD - 20.0
LEASE = 15.0  # seconds without etcd after which a new controller-manager begins, and counts anew
MOVE = 65.0  # seconds after the grace period, in which nodes are tainted one by one and new pods start
ROLLOUT = 60.0  # seconds
MOST_LOST_NODES = 2  # with more, a small cluster may stop all evictions
FEWEST_REQUESTS = 3
BAD_LUCK = 1e-6  # the chance that all requests go to lost pods, below which we accuse the Service
DISTURBED = "each pod was on a node that was switched off, drained, or silent for too long"
NEVER_WHOLE = Outcome(["the Deployment was never whole"], 1)


def _given_up_at(timeline: Timeline, worker: str) -> float:
    """The time from which the pods of a worker may rightly be not Ready or replaced."""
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


def _first_pods(run: Run) -> Mapping[str, str]:
    """The node of each pod that the Deployment began with."""
    return next((look.nodes or {} for look in _whole_looks(run)), {})


def _promised_until(run: Run, timeline: Timeline) -> dict[str, float]:
    """For each of the first pods, the time until which Kubernetes must keep it."""
    by_worker = {worker: _given_up_at(timeline, worker) for worker in run.workers}
    return {uid: by_worker.get(node, math.inf) for uid, node in _first_pods(run).items()}


def pods_stay(run: Run, timeline: Timeline) -> Outcome:
    if not (whole := _whole_looks(run)):
        return NEVER_WHOLE
    promised = sorted(uid for uid, until in _promised_until(run, timeline).items() if until == math.inf)
    gone = [uid for uid in promised if uid not in (whole[-1].nodes or ())]
    return Outcome([f"pod {uid} was replaced" for uid in gone], len(promised), DISTURBED)


def pods_ready(run: Run, timeline: Timeline) -> Outcome:
    if not (whole := _whole_looks(run)):
        return NEVER_WHOLE
    # The probes of a starved pod time out.
    starved_at = min(timeline.first(worker, CPU) for worker in run.workers)
    until = {uid: min(moment, starved_at) for uid, moment in _promised_until(run, timeline).items()}
    too_few = []
    for look in run.service.looks:
        if look.nodes is None or look.at < whole[0].at:
            continue
        promised = {uid for uid, moment in until.items() if look.at < moment}
        if not promised <= look.nodes.keys() or (promised == until.keys() and not run.is_whole(look)):
            too_few.append(len(look.nodes))
    violations = [f"at times only {min(too_few)} pods were Ready"] if too_few else []
    return Outcome(violations, sum(moment == math.inf for moment in until.values()), DISTURBED)


def no_restart(run: Run, timeline: Timeline) -> Outcome:
    """Containers start anew when their host has lost its power."""
    used = {node for look in run.service.looks for node in (look.nodes or {}).values()}
    until = min((timeline.first(node, POWER) for node in used), default=math.inf)
    restarts = max((look.restarts for look in run.service.looks if look.at < until), default=0)
    violations = [f"restarts of containers: {restarts}"] if restarts else []
    return Outcome(violations, int(until == math.inf), "a node with one of the pods was switched off")


# -- the Service -------------------------------------------------------------------------------------------


def service_continues(run: Run, timeline: Timeline) -> Outcome:
    """A request may go to a lost pod. So one response is enough, and only many failures count."""
    until = _promised_until(run, timeline)
    judged, violations = 0, []
    for worker in run.workers:
        requests = [(at, good) for at, host, good in run.service.responses if host == worker]
        for period in (period for period in timeline.periods if period.possible):
            results = [good for at, good in requests if period.start <= at <= period.end]
            responded_at = max((at for at, good in requests if good and at < period.start), default=run.start)
            if not _has_rules(timeline, worker, responded_at, period) or not results:
                continue
            if any(results):
                judged += 1
                continue
            chance = _share_of_lost_pods(run, until, worker, period) ** len(results)
            if len(results) >= FEWEST_REQUESTS and chance < BAD_LUCK:
                judged += 1
                faults = "; ".join(period.faults)
                violations.append(f"{faults}: no response from the Service on {worker} meanwhile")
    return Outcome(violations, judged, "no fault left a worker with a way to a pod for long enough")


def _has_rules(timeline: Timeline, worker: str, responded_at: float, period: Period) -> bool:
    """After a loss of power, only a response shows that kube-proxy has written them again."""
    if timeline.during(responded_at, period.end).possible.lacks(worker, POWER):
        return False
    return not period.possible.lacks(worker, "kubeproxy", CONTAINERS, CPU)


def _share_of_lost_pods(run: Run, until: Mapping[str, float], worker: str, period: Period) -> float:
    """At most this share of a worker's requests goes astray. A pod that was given up may have a successor."""
    lost, nodes = period.possible, _first_pods(run)
    kept = [nodes[uid] for uid, moment in until.items() if moment > period.end]
    reached = [node for node in kept if lost.connects(worker, node) and not lost.lacks(node, CONTAINERS)]
    endpoints = 2 * len(nodes) - len(kept)
    return 1 - len(reached) / endpoints if endpoints else 1.0


# -- new pods ----------------------------------------------------------------------------------------------


def pods_moved(run: Run, timeline: Timeline) -> Outcome:
    patience = GRACE_PERIOD + run.scenario.work.toleration + MOVE
    judged, violations = 0, []
    for worker in run.workers:
        for silence in _silences(timeline, worker):
            before = [look for look in _whole_looks(run) if look.at <= silence.start]
            if not before or worker not in (before[-1].nodes or {}).values():
                continue
            meanwhile = (look for look in _whole_looks(run) if silence.start <= look.at <= silence.end)
            if any(worker not in (look.nodes or {}).values() for look in meanwhile):
                judged += 1
            elif silence.seconds >= patience and _can_move(timeline, silence.start, patience):
                judged += 1
                violations.append(
                    f"{'; '.join(silence.faults)}: the Deployment did not become whole "
                    f"without {worker} in {silence.seconds:.0f} s"
                )
    reason = f"no node with a pod was lost for {patience:g} s while the rest of the cluster worked"
    return Outcome(violations, judged, reason)


def _silences(timeline: Timeline, worker: str) -> Iterator[Period]:
    """The times in which a worker certainly sent no heartbeat."""

    def is_silent(period: Period) -> bool:
        return not period.certain.reaches_balancer(timeline.hosts, worker, "kubelet")

    for silent, group in itertools.groupby(timeline.periods, key=is_silent):
        if silent:
            periods = list(group)
            yield joined(periods, periods[0].start, periods[-1].end)


def _can_move(timeline: Timeline, start: float, seconds: float) -> bool:
    """A worker that comes and goes may get a new pod, which then waits for another grace period."""
    hosts, period = timeline.hosts, timeline.during(start, start + seconds)
    ready = [worker for worker in hosts.workers if period.possible.is_ready(hosts, worker)]
    silent = [each for each in hosts.workers if not period.certain.reaches_balancer(hosts, each, "kubelet")]
    is_clear = (
        bool(ready) and len(silent) <= MOST_LOST_NODES and len(ready) + len(silent) == len(hosts.workers)
    )
    is_disturbed = period.possible.lacks_anywhere(PODS, CPU)
    return is_clear and not is_disturbed and period.possible.spares_control_plane(hosts)


def rolls_out(run: Run, timeline: Timeline) -> Outcome:
    """It must end after the faults. A fault with `until: rolled-out` need not let it end earlier."""
    rollout, hosts = run.rollout, timeline.hosts
    violations = [f"not seen: {name}" for name, seconds in rollout.parts.items() if seconds is None]
    for strike in run.strikes:
        if strike.met is not False or run.scenario.steps[strike.step].until != "rolled-out":
            continue
        period = timeline.during(max(rollout.began, strike.began), strike.ended)
        lost = period.possible
        has_nodes = all(lost.is_ready(hosts, each) and not lost.lacks(each, PODS) for each in hosts.workers)
        if period.seconds >= ROLLOUT and has_nodes and lost.spares_control_plane(hosts):
            violations.append(f"{strike}: the rollout was not done in {period.seconds:.0f} s")
    return Outcome(violations, 1)
