"""Simulates generated scenario files, and prints the verdict of each.

    python -m tests.hardway.chaos.scenarios 1-200
    python -m tests.hardway.chaos.scenarios 1-20 --bug stale-reads --clients-only
    python -m tests.hardway.chaos.scenarios 1-10 --also-real --write FOLDER

Ten seeds in a row share a cluster. The first seed of each ten decides its history.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from multiprocessing.connection import Connection
from pathlib import Path

import yaml

from etcdlite.raft import election, quorum, replication
from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import Run
from hardway.chaos.running import campaign
from hardway.chaos.scenarios import schema
from hardway.chaos.scenarios.schema import Scenario
from hardway.simulation import options
from tests.hardway.chaos.scenarios.generate import generate
from tests.hardway.chaos.scenarios.series import run_series
from tests.robustness import broken

IN_A_ROW = 10


def votes_for_old_logs() -> None:
    """The change of the lab `raft`."""
    election._candidate_log_suffices = lambda raft, request: True


def acknowledges_alone() -> None:
    """A leader never steps down. It commits alone once its followers are some entries behind."""

    class Impatient:
        def __getattr__(self, name: str) -> object:
            return getattr(quorum, name)

        def reached(self, voters, value_of, nothing):
            majority, most = quorum.reached(voters, value_of, nothing), max(map(value_of, voters))
            return most if most > majority + 1 else majority

    replication.quorum = Impatient()
    election._check_quorum = lambda raft: True


BUGS: dict[str, Callable[[], None]] = {
    "old-logs": votes_for_old_logs,
    "stale-reads": broken.stale_reads,  # the change of the lab `stale`
    "no-quorum": acknowledges_alone,
}


def write(seed: int, folder: Path, *, also_real: bool) -> Scenario:
    """The scenario of a seed, read from its file."""
    file = folder / f"seed-{seed}.yaml"
    file.write_text(yaml.safe_dump(generate(seed, also_real=also_real), sort_keys=False, width=200))
    return schema.find(str(file))


def _work(scenarios: Sequence[Scenario], arguments: argparse.Namespace, pipe: Connection) -> None:
    if arguments.bug:
        BUGS[arguments.bug]()
    run_series(scenarios, pipe.send, with_judges=not arguments.clients_only)


def simulate(scenarios: Sequence[Scenario], arguments: argparse.Namespace) -> Iterator[Run]:
    """The runs of one cluster. It needs a process of its own, whose death fails the current scenario."""
    receiving, sending = multiprocessing.Pipe(duplex=False)
    process = multiprocessing.get_context("fork").Process(target=_work, args=(scenarios, arguments, sending))
    process.start()
    sending.close()
    try:
        for scenario in scenarios:
            try:
                run = receiving.recv()
            except EOFError:
                run = Run(scenario, scenario.seed, broken="the simulation has crashed")
            yield run
            if decide(run).has_problem:
                return
    finally:
        process.join()


def tell(run: Run) -> bool:
    """Print the verdict of a run. True if it has passed."""
    evaluation = decide(run)
    judged = [each.check for each in evaluation.results if each.check in schema.ASKED and each.judged]
    verdict = "FAILED" if evaluation.has_problem else "passed"
    print(f"seed {run.seed}: {verdict}; {len(run.strikes)} faults; judged: {', '.join(judged)}", flush=True)
    if evaluation.has_problem:
        print(Path(run.scenario.file).read_text())
        campaign.print_outcome(campaign.Result(run, evaluation))
    return not evaluation.has_problem


def parse(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("seeds", type=options.parse_numbers, help="such as 3,7-9")
    parser.add_argument("--bug", choices=BUGS, help="put it into etcd, and stop when it is found")
    parser.add_argument("--clients-only", action="store_true", help="only the checks of a real cluster")
    parser.add_argument("--also-real", action="store_true", help="only faults that a real cluster has too")
    parser.add_argument("--write", type=Path, metavar="FOLDER", help="keep the files there")
    return parser.parse_args(words)


def main() -> int:
    if sys.flags.hash_randomization:  # the order in sets is part of the history
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "PYTHONHASHSEED": "0"})
    arguments = parse(sys.argv[1:])
    failed = []
    with tempfile.TemporaryDirectory() as temporary:
        folder = arguments.write or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        left = [write(seed, folder, also_real=arguments.also_real) for seed in arguments.seeds]
        while left and not (failed and arguments.bug):
            for run in simulate(left[:IN_A_ROW], arguments):
                del left[0]
                if not tell(run):
                    failed.append(run.seed)
    print(f"failed: {options.format_numbers(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
