"""Checks that the test load's Service keeps responding during faults.

kube-proxy sends each request to a random pod, which a fault may have made unavailable, so a single failure
proves nothing. Neither does a single response, which may come from the only reachable pod. The check reports
a violation if far more requests fail in some period than the unavailable pods explain.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from hardway.chaos.checks import pods
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.losses import CONTAINERS, CPU, POWER
from hardway.chaos.checks.outages import Period, Timeline
from hardway.chaos.checks.record import Outcome, Run

BAD_LUCK = 1e-6  # failures that are less likely than this count as a violation
STRAY = 0.005  # the share of requests that may fail without any cause; three in a row are then too many
ON_A_BAD_LINK = 0.5  # the share of requests that may time out on a slow or lossy link
LONGEST_SERIES = 200  # the maximum number of consecutive requests that are checked together


class Request(NamedTuple):
    """A request that could have succeeded. `risk` is the highest probability that the faults make it fail."""

    period: Period
    responded: bool
    risk: float


def service_continues(run: Run, timeline: Timeline) -> Outcome:
    """Check that no worker lost far more requests to the Service than the faults explain."""
    judged, late = 0, {}
    for worker in run.workers:
        requests = list(_requests(run, timeline, worker))
        judged += sum(each.responded for each in requests if each.period.possible)
        if series := _worst_series(requests):
            period = timeline.during(series[0].period.start, series[-1].period.end)
            failed = sum(not each.responded for each in series)
            explained = int(sum(each.risk for each in series))
            text = (
                f"{period.circumstances}: no response from the Service on {worker} "
                f"to {failed} of {len(series)} requests in {period.seconds:.1f} s, "
                f"starting at {period.start - run.start:.1f} s; "
                f"the faults explain {f'about {explained}' if explained else 'none'}"
            )
            late[text] = Interval(period.start, period.end)
            judged += failed
    return Outcome.from_deadlines(late, judged, "no worker could reach a pod for long enough during a fault")


def _requests(run: Run, timeline: Timeline, worker: str) -> Iterator[Request]:
    """Yield the requests that a worker sent while it could reach at least one pod.

    Each request was sent after the previous request had finished.
    """
    nodes, until = pods.first_pods(run), pods.promised_until(run, timeline)
    sent, has_rules = run.start, True
    for at, host, responded in run.service.responses:
        if host != worker or not run.start < at <= run.end:
            continue
        period = timeline.during(sent, at)
        sent = at
        # A power loss erases kube-proxy's rules, and CPU-starved pods fail their probes. Afterwards, only a
        # response proves that the rules route to pods again.
        has_rules = (has_rules or responded) and not period.possible.lacks(worker, POWER, CPU)
        risk = _risk(nodes, until, worker, period)
        if has_rules and risk < 1 and not period.possible.lacks(worker, "kubeproxy", CONTAINERS):
            yield Request(period, responded, max(risk, STRAY))


def _risk(nodes: Mapping[str, str], until: Mapping[str, float], worker: str, period: Period) -> float:
    """Return the largest fraction of a worker's requests that can fail because of the faults."""
    lost = period.possible
    kept = [nodes[uid] for uid, moment in until.items() if moment > period.end]
    reached = 0.0
    for node in kept:
        if lost.connects(worker, node) and not lost.lacks(node, CONTAINERS):
            has_bad_link = node != worker and (worker in lost.delays or node in lost.delays)
            reached += 1 - ON_A_BAD_LINK if has_bad_link else 1
    endpoints = 2 * len(nodes) - len(kept)  # a pod that may have been evicted may also have a replacement
    return 1 - reached / endpoints if endpoints else 1.0


def _worst_series(requests: Sequence[Request]) -> Sequence[Request]:
    """Return the consecutive requests whose failures are least likely, or nothing if chance explains them."""
    worst, lowest = slice(0), math.log(BAD_LUCK)
    for first in (index for index, request in enumerate(requests) if not request.responded):
        failed, expected = 0, 0.0
        for count, request in enumerate(requests[first : first + LONGEST_SERIES], start=1):
            failed += not request.responded
            expected += request.risk
            if (chance := _log_chance(count, failed, expected)) < lowest:
                worst, lowest = slice(first, first + count), chance
    return requests[worst]


def _log_chance(count: int, failed: int, expected: float) -> float:
    """Return the log probability that `failed` of `count` requests fail, estimated by the Chernoff bound."""
    if failed <= expected:
        return 0.0
    chance = failed * math.log(expected / failed)
    if responded := count - failed:
        chance += responded * math.log((count - expected) / responded)
    return chance
