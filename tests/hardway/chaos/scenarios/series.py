"""Runs several scenarios in a row on one simulated cluster, as `hardway chaos run` does on a real one.

The start of a cluster and its last checks cost more CPU time than a short scenario. Here they are shared.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import CheckResult, Run, Simulated
from hardway.chaos.running.runner import Execution
from hardway.chaos.scenarios.schema import Scenario
from hardway.simulation.cluster import SimulatedCluster, simulate
from hardway.simulation.judges.judges import Judges
from hardway.simulation.rafttrace import RaftTrace
from hardway.simulation.runner import POLL
from hardway.simulation.testbed import SimulatedTestbed


async def _until_violation(execution: Execution, judges: Judges) -> Run:
    """A broken etcd may crash again and again, and each start costs CPU time. So the judges end the run."""
    # The machine owns the task, and ends it with all others.
    work = asyncio.get_running_loop().create_task(execution.execute(), name="scenario")
    while not work.done() and not judges.violations:
        await asyncio.wait([work], timeout=POLL)
    return execution.run


def run_series(scenarios: Sequence[Scenario], on_run: Callable[[Run], None], *, with_judges: bool) -> None:
    """Report each run. The first one that fails is the last, since it may leave the cluster broken."""

    async def main(cluster: SimulatedCluster) -> None:
        judges = Judges(cluster)
        async with cluster.client() as client, judges.watching() if with_judges else contextlib.nullcontext():
            for scenario in scenarios:
                testbed = SimulatedTestbed(cluster, judges, RaftTrace(cluster))
                execution = Execution(
                    testbed, scenario, scenario.seed, client, scenario.name, lambda line: None
                )
                run = await _until_violation(execution, judges)
                testbed.add_etcd_record(run)
                if not judges.violations:
                    await execution.tidy()
                if with_judges and scenario is scenarios[-1] and not (run.broken or run.lacking):
                    await judges.check_convergence()
                results = [CheckResult(each.rule, "", (each.what,)) for each in judges.violations]
                run.simulated = Simulated(results=results, cut_short=not run.end and not run.broken)
                on_run(run)
                if decide(run).has_problem:
                    return

    simulate(scenarios[0].seed, main)
