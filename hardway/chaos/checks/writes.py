"""Checks that during faults etcd acknowledges writes when it has a quorum, and never without one."""

from __future__ import annotations

import bisect
from collections.abc import Iterator, Sequence

from hardway.chaos.checks import gaps
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.outages import Period, Timeline, joined
from hardway.chaos.checks.record import Backup, Outcome, Run, leaders

ELECTION = 4.0  # seconds; enough for a split vote
# A writer may send a request to the failed leader just before the election ends, wait for the timeout, and
# pause.
PATIENCE = 8.0
STEPS_PER_WRITE = 16  # including an election; a slow disk or link delays each step
LONGEST_PAUSE = 4.0  # seconds between two attempts of a writer: its timeout, its pause, and some slack


def writes_continue(run: Run, timeline: Timeline) -> Outcome:
    """Check for long gaps between acknowledged writes while clients kept trying and etcd had a quorum."""
    acknowledged, attempts = run.etcd_acknowledged(), run.etcd_attempts()
    late: dict[str, Interval] = {}
    longest = 0.0
    for gap in gaps.without(acknowledged, run.window):
        if _owed_write(run, timeline, gap) is None:
            continue
        longest = max(longest, gap.seconds)
        for part in gaps.tried(attempts, gap, LONGEST_PAUSE):
            if window := _owed_write(run, timeline, part):
                members = ", ".join(sorted(window.possible.quorum(timeline.hosts)))
                text = (
                    f"{window.circumstances}: no write was acknowledged in {window.seconds:.1f} s, from "
                    f"{window.start - run.start:.1f} s on, although {members} still had a quorum"
                )
                late[text] = Interval(window.start, window.end)
    if longest and not late:
        return Outcome([], 0, f"the clients themselves sent no writes during a gap of {longest:.0f} s")
    with_quorum = [
        period for period in timeline.periods if period.possible and period.possible.serves_clients(run.hosts)
    ]
    judged = len(late) + sum(_has_any(period, acknowledged) for period in with_quorum)
    return Outcome.from_deadlines(
        late, judged, f"the clients never had a healthy quorum for {PATIENCE:g} s during a fault"
    )


def _has_any(period: Period, times: Sequence[float]) -> bool:
    return bisect.bisect_left(times, period.start) < bisect.bisect_left(times, period.end)


def _owed_write(run: Run, timeline: Timeline, gap: Interval) -> Period | None:
    """Return the longest part of a gap with a stable quorum, or None if none was long enough for a write."""
    if gap.seconds < PATIENCE:
        return None
    owed = (
        window
        for window in _windows_with_quorum(timeline, gap)
        if window.seconds >= _patience(window, timeline) and not _may_have_slow_leader(run, window)
    )
    return max(owed, key=lambda window: window.seconds, default=None)


def _windows_with_quorum(timeline: Timeline, gap: Interval) -> Iterator[Period]:
    """Yield each run of consecutive periods in a gap throughout which clients could reach one quorum."""
    periods = timeline.between(*gap)
    for index, first in enumerate(periods):
        window = first
        for last in periods[index:]:
            window = joined([window, last], max(first.start, gap.start), min(last.end, gap.end))
            if not window.possible.serves_clients(timeline.hosts):
                break
            yield window


def _patience(window: Period, timeline: Timeline) -> float:
    lost = window.possible
    delays = [lost.delays.get(host, 0.0) for host in timeline.hosts.controllers if not lost.is_too_slow(host)]
    return PATIENCE + STEPS_PER_WRITE * max(delays, default=0.0)


def _may_have_slow_leader(run: Run, window: Period) -> bool:
    """Return True if a slow etcd member may have been the leader during the window.

    Raft replaces a dead leader, but not a slow leader. A slow member may also fail to report its status in
    time, so it may have been the leader in any term whose leader was not observed.
    """
    lost = window.possible
    if not lost.has_slow_member(run.hosts):
        return False
    with_leader = [sample for sample in run.samples if sample.role >= 0 and sample.at <= window.end]
    first_term = max((sample.term for sample in with_leader if sample.at <= window.start), default=0)
    terms = {first_term, *(sample.term for sample in with_leader if sample.term > first_term)}
    fit_terms = {reign.term for reign in leaders(run.samples) if not lost.is_too_slow(reign.host)}
    return not terms <= fit_terms


def no_quorum_no_write(run: Run, timeline: Timeline) -> Outcome:
    """Find writes that were acknowledged without a quorum.

    A write needs a majority only at some time between its request and its response.
    """
    hosts = timeline.hosts
    outages = [period for period in timeline.periods if not period.certain.can_commit(hosts)]
    violations = []
    for call in run.etcd_writes():
        assert call.returned is not None
        if not _begins_in(call.invoked, outages):
            continue
        meanwhile = timeline.during(call.invoked, call.returned)
        if not meanwhile.certain.can_commit(hosts):
            violations.append(
                f"{meanwhile.circumstances}: etcd acknowledged a write that {call.client} "
                f"sent at {call.invoked - run.start:.2f} s, although no member could reach a majority"
            )
    attempts = run.etcd_attempts()
    judged = sum(_has_any(outage, attempts) for outage in outages)
    reason = (
        "no client wrote while the quorum was lost" if outages else "no fault was certain to break the quorum"
    )
    return Outcome(violations, judged, reason)


def _begins_in(moment: float, periods: Sequence[Period]) -> bool:
    index = bisect.bisect_right(periods, moment, key=lambda period: period.end)
    return index < len(periods) and periods[index].start <= moment


def backups_complete(run: Run, timeline: Timeline) -> Outcome:
    """Check that each backup contains all acknowledged writes. A backup may fail only without a quorum."""
    judged, violations, late = 0, [], {}
    for backup in run.backups:
        if backup.refused and not _had_leader(backup, timeline):
            continue
        judged += 1
        if problem := backup.damaged or backup.refused:
            violations.append(f"{backup.during}: {problem}")
        if backup.refused:
            late[violations[-1]] = Interval(backup.began, backup.ended)
        violations += _missing_writes(run, backup)
    reason = (
        "etcd may have been leaderless during every backup"
        if run.backups
        else "no fault had a `for` duration"
    )
    return Outcome(violations, judged, reason, late)


def _had_leader(backup: Backup, timeline: Timeline) -> bool:
    """Return True if etcd had a stable quorum from one election timeout before the backup until its end."""
    hosts, since = timeline.hosts, backup.began - ELECTION
    lost = timeline.during(since, max(backup.began, backup.ended)).possible
    is_steady = lost.quorum(hosts) == timeline.during(since, since).possible.quorum(hosts)
    return is_steady and lost.serves_clients(hosts) and not lost.has_slow_member(hosts)


def _missing_writes(run: Run, backup: Backup) -> list[str]:
    if backup.numbers is None:
        return []
    # A restore rolls back earlier writes.
    restores = [each.over for each in run.strikes if each.fault == "restore" and each.ended <= backup.ended]
    since = max(restores, default=0.0)
    before = {seen.key: seen.number for seen in run.counters.writes if since <= seen.at < backup.began}
    return [
        f"{backup.during}: {key} had {number}, but the backup has {backup.numbers.get(key)}"
        for key, number in before.items()
        if backup.numbers.get(key, -1) < number
    ]
