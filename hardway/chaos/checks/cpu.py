"""Decides from measurements if a lack of CPU time can explain why something came late. Pure."""

from __future__ import annotations

from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.record import CpuSample, Run

STARVED = 0.03  # with a smaller share of the CPU time that they ask for, healthy daemons miss deadlines
ENOUGH_TO_EXPLAIN = 10.0  # seconds of starvation. In a shorter time, half of that time is enough.


def shortage(run: Run, during: Interval) -> str:
    """Describe the run's lack of CPU time, if enough of it falls into this time. Empty otherwise."""
    samples = starvation(run)
    meanwhile = sum(max(0.0, _overlap(each, during)) for each in samples)
    if not meanwhile or meanwhile < min(ENOUGH_TO_EXPLAIN, during.seconds / 2):
        return ""
    seconds = sum(each.end - each.start for each in samples)
    ran, waited = sum(each.ran for each in samples), sum(each.waited for each in samples)
    percent = 100 * ran / (ran + waited)
    return f"for {seconds:.0f} s, the cluster got only {percent:.1f} % of the CPU time that it asked for"


def starvation(run: Run) -> list[CpuSample]:
    """List the samples in which the cluster was starved, and not by its scenario."""
    return [each for each in run.cpu if _is_starved(each) and not _is_intended(run, each)]


def _overlap(sample: CpuSample, during: Interval) -> float:
    return min(sample.end, during.end) - max(sample.start, during.start)


def _is_starved(sample: CpuSample) -> bool:
    """True if on average at least one thread waited, and the threads hardly ran."""
    has_waited = sample.waited >= sample.end - sample.start
    return has_waited and sample.ran < STARVED * (sample.ran + sample.waited)


def _is_intended(run: Run, sample: CpuSample) -> bool:
    """True during the fault `starve`, which the cluster must survive."""
    faults = (each for each in (*run.prepared, *run.strikes) if each.fault == "starve")
    return any(_overlap(sample, Interval(each.asked, each.over)) > 0 for each in faults)
