"""Measures once a second which daemons are delayed by a fault.

A daemon counts as delayed while it is down or paused, its cache is stale, or its requests are slow or fail.
The rules excuse only a measured delay and not the fault itself, because most daemons keep working during most
faults.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from http import HTTPStatus

import orjson

from apimachinery import objects as o
from apiserver.storage.cacher import Cacher
from hardway.simulation.changes import Writer
from hardway.simulation.cluster import SimulatedCluster
from hardway.simulation.commits import Finished, Traffic
from hardway.simulation.judges import informers
from hardway.simulation.judges.history import ELECTIONS, Delay, History
from hardway.simulation.judges.rules.catalogue import NODE_AGENTS
from hardway.simulation.judges.rules.common import DAEMONS, POD_CONTROLLERS
from hardway.simulation.machine.processes import Process
from hardway.simulation.machine.taps import CANCELLED
from hardway.simulation.storage.objects import SIDECARS
from kubeclient.reflector import Reflector

INTERVAL = 1.0
SLOW = 0.3  # seconds per request; a sync with a few such requests exceeds the normal lag
SETTLING = 1.5  # seconds for a daemon to finish work that it started while it was delayed
RENEWAL = 4.0  # seconds; a leader renews its lease every 2 seconds
LONGEST_BACKOFF = 60.0  # seconds
LONGEST_QUEUE_BACKOFF = 1000.0
_EXPECTED = (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT, HTTPStatus.GONE)
_REFUSED = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY)


@dataclass
class _Record:
    """The recent delays and retries of one process."""

    held_up_at: float = -math.inf
    retries: dict[str, tuple[int, float]] = field(default_factory=dict)
    """By request path: the number of consecutive failures, and the latest possible end of the back-off."""


def _backoff(first: float, failures: int, longest: float) -> float:
    return min(first * 2.0 ** min(failures, 20), longest)


def _can_block_work(request: Writer) -> bool:
    """Return True unless the request is for an Event, because Events never block a daemon's work."""
    return "/events" not in request.path


class Delays:
    """Tracks which daemons are delayed, and updates `History.delays` and each `Traffic.current_at`."""

    def __init__(self, cluster: SimulatedCluster, history: History) -> None:
        self._cluster = cluster
        self._history = history
        self._earlier_revision = 0
        self._measured_at = -math.inf
        self._refusals: dict[str, int] = {}  # consecutive pod rejections, by workload UID

    def measure(self, *, had_fault: bool) -> None:
        """Record which daemons are currently delayed, but only if there was a recent fault."""
        history = self._history
        reasons = dict.fromkeys(ELECTIONS.values(), "it has no leader")
        for host in self._cluster.hosts("worker"):
            reasons |= {f"{host}/{unit}": "it is down" for unit in NODE_AGENTS}
        for process in self._cluster.processes(*DAEMONS):
            reason = self._measure_process(process, had_fault)
            leader = history.leaders.get(process.unit)
            if process.unit in NODE_AGENTS:
                reasons[str(process)] = reason
            elif process.unit == SIDECARS:
                reasons[SIDECARS] = reason
            elif leader and leader.pid == process.pid and history.now < leader.renewed_at + RENEWAL:
                # A restart can happen between two measurements, and it still resets the new leader's timers.
                is_new = leader.since > self._measured_at
                reasons[process.unit] = "it has just taken over" if is_new else reason
        for daemon, reason in reasons.items():
            if reason and had_fault:
                last = history.delays.get(daemon)
                goes_on = last is not None and history.now < last.at + INTERVAL + SETTLING
                since = last.since if last and goes_on else history.now - RENEWAL
                history.delays[daemon] = Delay(since, history.now, reason)
        self._earlier_revision = history.revision
        self._measured_at = history.now

    def _measure_process(self, process: Process, had_fault: bool) -> str:
        """Update a process's record, and return why the process is delayed, or "" if it is not."""
        now = self._history.now
        record: _Record = process.state.setdefault(_Record, _Record())
        traffic = self._cluster.commits.traffic_of(process)
        had_trouble = self._take_requests(traffic, record)
        reason = ""
        if had_fault:
            reason = "its requests are slow or fail" if had_trouble else self._why_behind(process)
        if reason:
            record.held_up_at = now
        elif now > record.held_up_at + SETTLING:
            traffic.current_at = now
        record.retries = {path: retry for path, retry in record.retries.items() if now < retry[1]}
        return reason or ("it is backing off after a failed request" if record.retries else "")

    def _take_requests(self, traffic: Traffic, record: _Record) -> bool:
        """Consume a process's finished requests, and return True if any failed, was slow or is overdue."""
        now = self._history.now
        had_trouble = any(
            _can_block_work(request) and now - request.sent_at > SLOW for request in traffic.pending
        )
        while traffic.finished:
            finished = request, status, at = traffic.finished.popleft()
            if not _can_block_work(request):
                continue
            self._note_admission(finished)
            was_slow = at - request.sent_at > SLOW
            was_needless = status == CANCELLED and not was_slow
            has_failed = request.has_failed and status not in (*_EXPECTED, *_REFUSED) and not was_needless
            had_trouble |= has_failed or was_slow
            failures, _ = record.retries.pop(request.path, (0, 0.0))
            if has_failed:
                # The slowest work queues start with a back-off of one second and double it each time.
                backoff = _backoff(1.0, failures + 1, LONGEST_BACKOFF)
                record.retries[request.path] = failures + 1, at + backoff
        return had_trouble

    def _note_admission(self, finished: Finished) -> None:
        """Record whether the API server rejected a workload's pod.

        A workload cannot converge while its pods are being rejected.
        """
        request, status, at = finished
        if request.method != "POST" or not request.path.endswith("/pods"):
            return
        history = self._history
        owner = history.controller_of(orjson.loads(request.body), *POD_CONTROLLERS)
        self._refusals = {uid: count for uid, count in self._refusals.items() if uid in history.refused_until}
        # An unreachable webhook causes a 500, and a StatefulSet pod whose name is taken causes a 409.
        if owner is not None and status in (*_REFUSED, HTTPStatus.INTERNAL_SERVER_ERROR, HTTPStatus.CONFLICT):
            count = self._refusals[o.uid(owner)] = self._refusals.get(o.uid(owner), 0) + 1
            # The default back-off starts at 5 ms. For Jobs it starts at one second and is capped at a minute.
            backoff = max(
                _backoff(0.005, count, LONGEST_QUEUE_BACKOFF), _backoff(1.0, count, LONGEST_BACKOFF)
            )
            history.refused_until[o.uid(owner)] = at + backoff
        elif owner is not None and not request.has_failed:
            history.refused_until.pop(o.uid(owner), None)

    def _why_behind(self, process: Process) -> str:
        history = self._history
        if process.loop.paused:
            return "it is paused"
        for cacher in process.state.get(Cacher, ()):
            if not cacher.watching.is_set() or cacher.revision < self._earlier_revision:
                return "its cache is behind"
        if process.unit in NODE_AGENTS and not process.state.get(Reflector):
            return "it is starting"
        for reflector in process.state.get(Reflector, ()):
            if not informers.is_followed(reflector.selection, history):
                continue
            if reflector.is_listing:
                return "it is listing"
            if informers.is_behind(reflector.selection, int(reflector.resource_version), history):
                return "its cache is behind"
        return ""
