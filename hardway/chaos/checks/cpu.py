"""Decides from measurements whether CPU starvation can explain a missed deadline."""

from __future__ import annotations

from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.record import CpuSample, Run

STARVED = 0.03  # healthy daemons miss deadlines if they get less than this share of the CPU time they need
ENOUGH_TO_EXPLAIN = 10.0  # seconds of starvation, or half of the interval if that is less


def shortage(run: Run, during: Interval) -> str:
    """Describe the run's CPU starvation, or return "" if too little of it falls within `during`."""
    samples = starvation(run)
    meanwhile = sum(max(0.0, _overlap(each, during)) for each in samples)
    if not meanwhile or meanwhile < min(ENOUGH_TO_EXPLAIN, during.seconds / 2):
        return ""
    seconds = sum(each.end - each.start for each in samples)
    ran, waited = sum(each.ran for each in samples), sum(each.waited for each in samples)
    percent = 100 * ran / (ran + waited)
    return f"for {seconds:.0f} s, the cluster got only {percent:.1f} % of the CPU time that it needed"


def starvation(run: Run) -> list[CpuSample]:
    """List the samples in which the cluster was starved of CPU, excluding deliberate `starve` faults."""
    return [each for each in run.cpu if _is_starved(each) and not _is_intended(run, each)]


def _overlap(sample: CpuSample, during: Interval) -> float:
    return min(sample.end, during.end) - max(sample.start, during.start)


def _is_starved(sample: CpuSample) -> bool:
    """Return True if on average at least one thread was waiting for a CPU, and the threads hardly ran."""
    has_waited = sample.waited >= sample.end - sample.start
    return has_waited and sample.ran < STARVED * (sample.ran + sample.waited)


def _is_intended(run: Run, sample: CpuSample) -> bool:
    """Return True if the sample overlaps a deliberate `starve` fault, which the cluster must survive."""
    faults = (each for each in (*run.prepared, *run.strikes) if each.fault == "starve")
    return any(_overlap(sample, Interval(each.asked, each.over)) > 0 for each in faults)
