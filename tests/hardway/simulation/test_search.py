"""A search counts its runs, keeps the first failure and shrinks it. Its runs simulate nothing here."""

from __future__ import annotations

import asyncio
import math
import os
import re
import signal
from collections import Counter

import pytest

from apiserver.storage.interface import Compacted, FutureRevision, Stored
from hardway.chaos.checks import elections
from hardway.chaos.checks.cases import Tally
from hardway.chaos.checks.elections import Election, Member, RaftStep
from hardway.chaos.checks.record import CheckResult, Run, Simulated
from hardway.chaos.reports.report import draw_elections
from hardway.cli import app
from hardway.simulation import commands, search
from hardway.simulation.frozen import FrozenStore
from hardway.simulation.plan import generate_plan
from hardway.simulation.situations import Situation

pytestmark = pytest.mark.medium

LENGTH = 3


def record(plan, log):
    """A seed that is a multiple of 3 breaks a rule if its user creates the Service `back`."""
    log.write_text(f"seed {plan.seed}")
    is_wrong = plan.seed % 3 == 0 and any(
        (each.verb, each.name) == ("create", "back") for each in plan.actions
    )
    cases = Tally(Counter(quiet=4), Counter(quiet=1), Counter(quiet=3), Counter(quiet=1))
    simulated = Simulated(plan.options, seconds=60, cases=cases, cut_short=True)
    simulated.results = [CheckResult("quiet", "it is quiet", ("back is wrong\nmore",) * is_wrong)]
    simulated.situations[Situation.BINDING.value] = 5
    simulated.actions = [(number, f"action {number}") for number in range(1, 32)]
    return Run(plan.scenario, plan.seed, 1, 99, simulated=simulated)


def run(folder, seeds, simulate=record, keep_going=False, seconds=math.inf):
    found = search.Search(simulate, folder, jobs=1)
    found.run((generate_plan(seed, LENGTH) for seed in seeds), seconds, keep_going=keep_going)
    return found


@pytest.mark.parametrize(("keep_going", "counts"), [(False, (1, 1)), (True, (2, 2))])
def test_a_search_keeps_only_the_log_of_its_first_failure(tmp_path, capsys, keep_going, counts):
    found = run(tmp_path, [1, 3, 4, 6], keep_going=keep_going)
    assert (found.passed, found.failed) == counts
    assert [each.read_text() for each in tmp_path.iterdir()] == [found.failure.log.read_text()] == ["seed 3"]
    assert (
        "seed 3 violates quiet: back is wrong\n  replay: hardway chaos run generated --simulate --seed 3"
        in capsys.readouterr().out
    )
    assert run(tmp_path, [1], seconds=0).passed == 0


def test_the_coverage_adds_up_the_runs_and_names_what_they_have_missed(tmp_path):
    found = run(tmp_path, [1, 2])
    assert found.summary().startswith("2 passed, 0 failed, 2 min simulated")
    table, missed, starved = re.split(
        "Not reached:|These rules had no cases to check:", " ".join(found.coverage().split())
    )
    assert re.search(
        r"FAULTS quiet 8 2 75 % of 8 .* 0 0 - all 8 2 75 % of 8 RUNS SITUATION 2 a pod is bound $", table
    )
    assert (Situation.BINDING in missed, Situation.VOTE in missed) == (False, True)
    assert ("quiet" in starved, "Raft votes" in starved) == (False, True)


def test_a_failure_is_shrunk_to_the_event_that_causes_it(tmp_path, capsys):
    found = run(tmp_path, [3])
    found.shrink(LENGTH, runs=12)
    assert re.search(r"--only \d+$", found.failure.result.run.replay)
    search.print_history(found.failure.result)
    output = capsys.readouterr().out
    for words in (
        "Shrinking its",
        "(1 earlier events are in the report)\n     1.0 s  action 2\n",
        "VIOLATED  quiet",
    ):
        assert words in output


@pytest.mark.parametrize(
    ("end", "how"),
    [
        (lambda: os._exit(3), "exited with status 3"),
        (lambda: signal.raise_signal(signal.SIGKILL), "was killed by SIGKILL"),
    ],
)
def test_the_death_of_a_simulator_is_a_failure(tmp_path, end, how):
    found = run(tmp_path, [1], lambda plan, log: end())
    assert found.failure.result.run.broken == f"the simulator's process {how}"


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        (
            "run leader-killed --simulate --length 1m",
            "--length and --only apply only to the scenario `generated`",
        ),
        (
            "run leader-killed --simulate --only 1",
            "--length and --only apply only to the scenario `generated`",
        ),
        ("search machine-starved", "the fault starve cannot be simulated"),
        ("run generated leader-killed --simulate --stop-at 1", "--stop-at needs exactly one scenario"),
        ("run generated --simulate --stop-at 1 --report r.html", "--report cannot be used with --stop-at"),
        ("run generated --simulate --stop-at 1 -- no-such-program", "no-such-program: no such program"),
        ("run generated --simulate --seed 7 --length 5s --only 9000", "seed 7 has .* events in 5 s"),
        ("run generated --simulate --only 9000", "seed 1 has .* events in 120 s"),
        ("run generated --simulate --report .", "must be a file in a directory"),
        ("search --report .", "must be a file in a directory"),
    ],
)
def test_a_simulation_that_cannot_work_is_refused_before_it_starts(line, problem):
    options, _, command = line.partition(" -- ")
    arguments = app.parser().parse_args(["chaos", *options.split()])
    arguments.command = command.split()
    with pytest.raises((ValueError, OSError), match=problem):
        commands.run(arguments)


def test_a_stopped_cluster_has_one_revision():
    store = FrozenStore({key: Stored(key, b"value", 3) for key in ("/a/2", "/a/1", "/a/3", "/b")}, 5, 0, 0)

    async def read():
        page = await store.list("/a/", start="/a/2", limit=1, revision=5)
        assert page == type(page)([store.keys["/a/2"]], 5, 2)
        assert await store.list("/b") == type(page)([store.keys["/b"]], 5, 1)
        assert [await store.value_if_current(*each) for each in (("/b", 3), ("/b", 2), ("/c", 3))] == [
            b"value",
            None,
            None,
        ]
        for revision, error in ((6, FutureRevision), (4, Compacted), (1, Compacted)):
            with pytest.raises(error):
                await store.list("/a/", revision=revision)

    asyncio.run(read())


def test_the_table_of_an_election_marks_what_has_changed():
    follower, leader = (Member(role, 2, 1, ((1, 1), (2, 2))) for role in ("follower", "leader"))
    steps = [
        RaftStep(1, "", "", "Fault", "", {"a": follower}),
        RaftStep(2, "a", "b", "VoteReply", "", {"a": leader}),
    ]
    won, failed = Election(2, "a", 2, steps), Election(3, "b", 3, steps, is_won=False, attempts=1)
    page = draw_elections([won, failed], ["a", "b"], 0)
    assert re.findall(r"<details[^>]*?( open)?><summary>([^<]*)", page) == [
        (" open", "2.0 s: a wins the election for term 2"),
        ("", "3.0 s: b campaigns for term 3 and fails once; the run ends first"),
    ]
    assert re.findall("<mark>(.*?)</mark>", page) == ["leader"] * 2
    assert [
        page.count(words)
        for words in ("&rarr;", "member acts", ">down<", "entry committed", "Only the first")
    ] == [2, 2, 4, 4, 0]
    assert "Only the first" in draw_elections([won, *[failed] * elections.MAX_ELECTIONS], ["a"], 0)
    assert "No member has campaigned" in draw_elections([], ["a"], 0)
    failed.attempts = 2
    assert "fails 2 times" in str(failed)
