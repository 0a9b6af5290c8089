"""The schedule injects each fault on time, undoes it, and records what has happened."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time

import pytest

from componentbase import virtualtime
from hardway.chaos.checks.deployments import Look
from hardway.chaos.checks.record import NOT_UNDONE
from hardway.chaos.faults.fault import FaultError, NothingToBreak
from hardway.chaos.running.runner import Execution, describe_error
from hardway.chaos.running.testbed import NotReady
from hardway.chaos.scenarios.schema import Moment, Scenario, Work
from hardway.chaos.targets import CHOICE_TIMEOUT, View
from tests.hardway.chaos.running.steps import step


class Bed:
    """A testbed that notes when each fault begins and ends."""

    def __init__(self, *steps, prepare=(), length=0.0):
        self.events, self.said, self.errors = [], [], {}
        self.leader_at = self.healthy_at = self.start = 0.0
        scenario = Scenario("own", "", "", length, steps, prepare=prepare, work=Work(replicas=1))
        self.execution = Execution(
            self, scenario, 1, None, "own", self.said.append, wait_for_moment=self.moment
        )
        self.run = self.execution.run

    @property
    def now(self):
        return round(time.monotonic() - self.start, 1)

    def hosts(self, role):
        return {"controller": ("c0", "c1", "c2"), "worker": ("w0", "w1")}.get(role, ())

    async def view(self, *, leaders):
        leader = "c1" if leaders and self.now >= self.leader_at else None
        return View(self.hosts("controller"), self.hosts("worker"), (), leader)

    async def member_problem(self, host):
        return "it starts" if host == "c2" and self.now < self.healthy_at else None

    async def service_responds(self, worker, address):
        return True

    async def moment(self, moment):
        await asyncio.sleep(moment.delay)

    async def inject(self, step, targets):
        async def note(sign):
            name = f"{sign}{' '.join(map(str, targets))}"
            if name in self.errors:
                raise self.errors[name]
            self.events.append((self.now, name))

        await note("+")
        return lambda: note("-")

    def play(self, work=None):
        async def main():
            self.run.start = self.start = time.monotonic()
            await (work or self.execution.schedule)()
            self.took = self.now

        virtualtime.run(main())
        return self


def test_a_step_repeats_on_time_and_the_schedule_lasts_for_its_length():
    bed = Bed(
        step(1, "kill", "leader", 2, every=5, times=2),
        step(2, "restart", "w0", moment=Moment("", 0.5)),
        length=20,
    ).play()
    assert bed.events == [(1, "+c1"), (2.5, "+w0"), (2.5, "-w0"), (3, "-c1"), (6, "+c1"), (8, "-c1")]
    assert [line.strip() for line in bed.said] == [
        "1.0 s  kill c1 --for 2s",
        "2.5 s  restart w0",
        "6.0 s  kill c1 --for 2s",
    ]
    assert ([(each.met, each.error) for each in bed.run.strikes], bed.took) == ([(None, "")] * 3, 20)


def test_a_step_waits_for_a_leader_but_not_for_ever():
    def play(leader_at, planned):
        bed = Bed(planned)
        bed.leader_at = leader_at
        return bed.play()

    assert play(3, step(0, "kill", "leader")).events[0] == (3, "+c1")
    assert play(3, step(0, "kill", "leader", optional=True)).run.strikes == []
    for planned in (step(0, "kill", "leader"), step(0, "partition", "w0", 1, {"from": "leader"})):
        bed = play(math.inf, planned)
        assert (bed.events, [each.error for each in bed.run.strikes]) == (
            [],
            [f"no host matched `leader` within {CHOICE_TIMEOUT:g} s"],
        )


def test_a_selector_avoids_a_host_with_a_fault_and_prefers_a_worker_with_pods():
    bed = Bed(
        step(0, "pause", "c0", 9),
        step(0, "pause", "c2", 1),
        *[step(at, "kill", "follower") for at in range(2, 8)],
    ).play()
    assert {each.targets for each in bed.run.strikes[2:]} == {("c2",)}
    bed = Bed(*[step(at, "kill", "any-worker") for at in range(6)], step(7, "kill", "workers"))
    bed.execution.faults.preferred_workers = lambda: {"w1", "gone"}
    assert [each.targets for each in bed.play().run.strikes] == [("w1",)] * 6 + [("w0", "w1")]


@pytest.mark.parametrize(
    ("name", "error", "events", "recorded"),
    [
        ("+w1", FaultError("no"), ["+w0", "-w0"], "FaultError: no"),
        ("+w0", NothingToBreak("none"), [], "NothingToBreak: none"),
        ("-w1", OSError("stuck"), ["+w0", "+w1", "-w0"], f"{NOT_UNDONE}: OSError: stuck"),
    ],
)
def test_a_fault_is_in_force_on_all_its_targets_or_on_none(name, error, events, recorded):
    bed = Bed(step(1, "delay", "workers", 2))
    bed.errors[name] = error
    (strike,) = bed.play().run.strikes
    assert ([text for _, text in bed.events], strike.error) == (events, recorded)
    assert (strike.had_nothing_to_break, strike.began - bed.start) == (not events, 1)


def test_prepared_faults_come_one_by_one_and_lasting_ones_stay():
    bed = Bed(prepare=(step(0, "restart", "w0"), step(0, "small-disk", "controllers")))
    bed.healthy_at = 5

    async def work():
        async with bed.execution.faults.prepared():
            await asyncio.sleep(10)

    names = [(round(at), name.partition("/")[0]) for at, name in bed.play(work).events]
    assert names == [
        (0, "+w0"),
        (0, "-w0"),
        (5, "+c0"),
        (5, "+c1"),
        (5, "+c2"),
        (15, "-c2"),
        (15, "-c1"),
        (15, "-c0"),
    ]
    assert [each.ended for each in bed.run.prepared] == [math.inf] * 3
    bed.healthy_at = math.inf
    with pytest.raises(
        NotReady, match="timed out after 90 s waiting for the members after restart w0: c2: it starts"
    ):
        bed.play(work)


def test_a_run_does_not_start_without_healthy_members_or_the_target_of_its_preparation():
    bed = Bed(prepare=(step(0, "restart", "leader"),))
    bed.healthy_at = bed.leader_at = math.inf
    assert (
        bed.play(bed.execution.execute).run.broken
        == "NotReady: timed out after 90 s waiting for the members: c2: it starts"
    )
    bed.play(bed.execution.tidy)  # there is no namespace, and so no request
    with pytest.raises(NotReady, match=r"prepare\[0\]: no host matched `leader`"):
        bed.play(lambda: contextlib.AsyncExitStack().enter_async_context(bed.execution.faults.prepared()))


@pytest.mark.parametrize(
    ("until", "at", "nodes", "ends", "met"),
    [
        ("pods-moved", 3, {"p": "w1"}, 3, True),
        ("pods-moved", 3, {"p": "w0"}, 11, False),
        ("pods-moved", 3, {}, 11, False),
        ("pods-moved", 3, None, 11, False),
        ("pods-moved", 0, {"p": "w1"}, 11, False),
        ("rolled-out", 3, {"p": "w1"}, 5, True),
        (None, 3, {"p": "w1"}, 11, None),
    ],
)
def test_a_fault_ends_early_when_its_condition_is_met(until, at, nodes, ends, met):
    bed = Bed(step(1, "power-off", "w0", 10, until=until))

    async def cluster():
        await asyncio.sleep(at)
        bed.run.service.looks.append(Look(time.monotonic(), len(nodes or ()), nodes))
        await asyncio.sleep(2)
        bed.run.rollout.nodes_ready = bed.run.rollout.rolled_out = 1.0

    bed.execution.alongside = cluster
    (strike,) = bed.play().run.strikes
    assert (strike.ended - bed.start, strike.met) == (pytest.approx(ends, abs=0.15), met)


@pytest.mark.parametrize(
    ("missing", "lacking"),
    [
        ("", ""),
        ("write", "no write through the API was acknowledged"),
        ("member", "c2: it starts"),
        ("look", "Deployment: 1 of 1 pods ready"),
        ("pod", "Deployment: 0 of 1 pods ready"),
        ("API", "Deployment: unknown of 1 pods ready"),
        ("any look", "Deployment: unknown of 1 pods ready"),
        ("request", "the Service is not responding on w1"),
        ("response", "the Service is not responding on w1"),
    ],
)
def test_recovery_needs_a_new_success_of_each_part(missing, lacking):
    bed = Bed()
    bed.healthy_at = math.inf if missing == "member" else 0

    async def recover():
        def when(part):
            return time.monotonic() - (missing == part)

        nodes = {"pod": {}, "API": None}.get(missing, {"p": "w0"})
        bed.run.counters.acknowledge("key", 1, when("write"), when("write"))
        if missing != "any look":
            bed.run.service.looks.append(Look(when("look"), len(nodes or ()), nodes))
        bed.run.service.responses += [
            (when("request"), "w1", missing != "response"),
            (time.monotonic(), "w0", True),
        ]
        await bed.execution.recover()

    assert (
        bed.play(recover).run.lacking.removeprefix("timed out after 120 s waiting for recovery: ") == lacking
    )


def test_a_single_error_of_a_group_is_named():
    assert describe_error(ExceptionGroup("", [ExceptionGroup("", [KeyError(1)])])) == "KeyError: 1"
    assert describe_error(ExceptionGroup("two", [KeyError(1), KeyError(2)])).startswith("ExceptionGroup: two")


def test_a_prepared_fault_of_the_whole_cluster_is_injected_once():
    bed = Bed(prepare=(step(0, "starve", "all"),))

    async def prepare():
        async with bed.execution.faults.prepared():
            pass

    assert [text for _, text in bed.play(prepare).events] == ["+c0 c1 c2 w0 w1", "-c0 c1 c2 w0 w1"]


def test_a_moment_is_ignored_on_a_testbed_that_cannot_wait_for_it():
    bed = Bed(step(1, "kill", "any-worker", moment=Moment("", 5)))
    bed.execution.faults.wait_for_moment = None
    assert [(at, text[:2]) for at, text in bed.play().events] == [(1, "+w"), (1, "-w")]
