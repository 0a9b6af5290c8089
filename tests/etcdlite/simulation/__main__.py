"""Run the simulation with many seeds, on all cores. Stop at the first one that breaks a rule."""

from __future__ import annotations

import argparse
import logging
import multiprocessing
import sys
import time
import traceback
from concurrent.futures import ProcessPoolExecutor
from dataclasses import fields

from etcdlite.simulation.leases import LeaseScenario
from etcdlite.simulation.scenario import Outcome, Scenario


def run(seed: int) -> list[Outcome] | str:
    """The outcomes of a seed, or what led to its failure and the traceback."""
    outcomes = []
    for kind in (Scenario, LeaseScenario):
        scenario = None
        try:
            scenario = kind(seed)
            outcomes.append(scenario.run())
        except Exception:
            history = scenario.world.describe() if scenario else "The members did not start."
            return f"{history}\n\n{traceback.format_exc()}"
    return outcomes


def main() -> int:
    """The exit status is 1 if a seed fails. The seed is printed."""
    parser = argparse.ArgumentParser(prog="python -m tests.etcdlite.simulation")
    parser.add_argument("--seeds", type=int, default=300, help="how many")
    parser.add_argument("--start", type=int, default=0, help="the first")
    options = parser.parse_args()
    began, outcomes = time.monotonic(), []
    seeds = range(options.start, options.start + options.seeds)
    forks = multiprocessing.get_context("fork")  # a new process cannot import a package's __main__
    # Most seeds tear a write, and the warnings about that would bury the result.
    with ProcessPoolExecutor(
        mp_context=forks, initializer=logging.disable, initargs=(logging.WARNING,)
    ) as pool:
        for seed, result in zip(seeds, pool.map(run, seeds), strict=True):
            if isinstance(result, str):
                print(result, file=sys.stderr)
                replay = f"python -m tests.etcdlite.simulation --seeds 1 --start {seed}"
                print(f"seed {seed} FAILED; replay: {replay}")
                pool.shutdown(cancel_futures=True)
                return 1
            outcomes += result
    print(f"{options.seeds} seeds in {time.monotonic() - began:.1f} s, 0 violations")
    for name in [field.name for field in fields(Outcome) if field.name != "seed"]:
        print(f"{sum(getattr(outcome, name) for outcome in outcomes):>10} {name}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
