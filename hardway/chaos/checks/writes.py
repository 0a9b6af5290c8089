"""The expectations about etcd during faults: when it must acknowledge writes, and when it must not. Pure."""

from __future__ import annotations

import bisect
from collections.abc import Iterator, Sequence

from hardway.chaos.checks.outages import Period, Timeline, joined
from hardway.chaos.checks.record import Backup, Outcome, Run, leaders

ELECTION = 4.0  # seconds; enough for a split vote
# A writer may send its last request to a lost leader just before that, wait for it, and pause.
PATIENCE = 8.0
STEPS_PER_WRITE = 16  # with an election; each is slowed down by a slow disk or link
SAMPLE_GAP = 2.0  # seconds in which a leader is seen


def writes_continue(run: Run, timeline: Timeline) -> Outcome:
    """A write shows that etcd went on. Its absence counts only if the quorum had enough time."""
    writes = sorted((call.invoked, call.returned or 0.0) for call in run.etcd_writes())
    judged, violations = 0, []
    for window in _windows_with_quorum(timeline):
        first = bisect.bisect_left(writes, (window.start,))
        last = bisect.bisect_left(writes, (window.end,))
        if any(returned <= window.end for _, returned in writes[first:last]):
            judged += 1
        elif window.seconds >= _patience(window, timeline) and _has_fit_leader(run, window, timeline):
            judged += 1
            members = ", ".join(sorted(window.possible.quorum(timeline.hosts)))
            violations.append(
                f"{'; '.join(window.faults)}: no write was acknowledged in {window.seconds:.1f} s, "
                f"from {window.start - run.start:.1f} s on, though {members} had a quorum"
            )
    return Outcome(violations, judged, f"no fault left the clients a healthy quorum for {PATIENCE:g} s")


def _windows_with_quorum(timeline: Timeline) -> Iterator[Period]:
    """Times of faults in which one quorum stays whole. Short periods are joined to longer ones."""
    window: Period | None = None
    for period in timeline.periods:
        if window is not None:
            longer = joined([window, period], window.start, period.end)
            is_short = window.seconds < _patience(window, timeline)
            if is_short and period.possible and longer.possible.serves_clients(timeline.hosts):
                window = longer
                continue
            yield window
        window = period if period.possible and period.possible.serves_clients(timeline.hosts) else None
    if window is not None:
        yield window


def _patience(window: Period, timeline: Timeline) -> float:
    lost = window.possible
    delays = [lost.delays.get(host, 0.0) for host in timeline.hosts.controllers if not lost.is_too_slow(host)]
    return PATIENCE + STEPS_PER_WRITE * max(delays, default=0.0)


def _has_fit_leader(run: Run, window: Period, timeline: Timeline) -> bool:
    """Raft replaces a leader that is gone, but not one that is slow. So a slow member must not have led."""
    if not window.possible.has_slow_member(timeline.hosts):
        return True
    return any(
        reign.start <= window.start + SAMPLE_GAP and reign.end >= window.end - SAMPLE_GAP
        for reign in leaders(run.samples)
        if reign.host in window.possible.quorum(timeline.hosts)
    )


def no_quorum_no_write(run: Run, timeline: Timeline) -> Outcome:
    """A write needs a majority only at some time between its request and its response."""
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
                f"{'; '.join(meanwhile.faults)}: {call.client} was acknowledged a write "
                f"made at {call.invoked - run.start:.2f} s, while no member reached a majority"
            )
    return Outcome(violations, len(outages), "no fault took the quorum away for certain")


def _begins_in(moment: float, periods: Sequence[Period]) -> bool:
    index = bisect.bisect_right(periods, moment, key=lambda period: period.end)
    return index < len(periods) and periods[index].start <= moment


def backups_complete(run: Run, timeline: Timeline) -> Outcome:
    """Without a quorum, a backup may fail. It may never lack a write."""
    judged, violations = 0, []
    for backup in run.backups:
        if backup.refused and not _had_leader(backup, timeline):
            continue
        judged += 1
        if problem := backup.damaged or backup.refused:
            violations.append(f"{backup.during}: {problem}")
        violations += _missing_writes(run, backup)
    reason = "etcd may have had no leader at each backup" if run.backups else "no fault had a `for`"
    return Outcome(violations, judged, reason)


def _had_leader(backup: Backup, timeline: Timeline) -> bool:
    """True if the same members had a quorum since the time of an election before the backup."""
    hosts, since = timeline.hosts, backup.began - ELECTION
    lost = timeline.during(since, max(backup.began, backup.ended)).possible
    is_steady = lost.quorum(hosts) == timeline.during(since, since).possible.quorum(hosts)
    return is_steady and lost.serves_clients(hosts) and not lost.has_slow_member(hosts)


def _missing_writes(run: Run, backup: Backup) -> list[str]:
    if backup.numbers is None:
        return []
    # A restore takes earlier writes back.
    restores = [each.over for each in run.strikes if each.fault == "restore" and each.ended <= backup.ended]
    since = max(restores, default=0.0)
    before = {seen.key: seen.number for seen in run.counters.writes if since <= seen.at < backup.began}
    return [
        f"{backup.during}: {key} had {number}, the backup has {backup.numbers.get(key)}"
        for key, number in before.items()
        if backup.numbers.get(key, -1) < number
    ]
