"""A scenario from its set-up to its recovery, on a fake API whose Deployment the test moves by hand."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time

import pytest

from componentbase import virtualtime
from hardway.chaos.checks.counters import lost_writes, stale_reads, watch_violations
from hardway.chaos.checks.record import Backup
from hardway.chaos.running.runner import Execution
from hardway.chaos.scenarios.schema import Scenario, Work
from hardway.chaos.targets import View
from kubeclient import resources as r
from kubeclient.rest import ConnectionFailed, RestClient, Target
from tests.hardway.chaos.running.steps import step
from tests.support.fakeapi.api import FakeApi

WORK = Work(replicas=1, api_writers=1, pause=1.0, probe_interval=1.0)
READY = {"conditions": [{"type": "Ready", "status": "True"}]}


class Bed(FakeApi):
    """The API and the testbed. While a fault is in force, the parts in `breaks` do not work."""

    def __init__(self, *steps, expect=(), breaks=(), heals_after=0.0, work=WORK):
        super().__init__()
        self.scenario = Scenario("own", "", "", 0.0, steps, expect=expect, work=work)
        self.breaks, self.heals_after, self.broken_until = breaks, heals_after, 0.0
        self.said = []

    def is_broken(self, part):
        return part in self.breaks and time.monotonic() < self.broken_until

    def place_pod(self, node):
        metadata = {"name": "web", "namespace": "own", "labels": {"app": "web"}}
        self.put(r.PODS, {"metadata": metadata, "spec": {"nodeName": node}, "status": READY})

    def _create(self, gvr, namespace, body):
        if gvr == r.SERVICES:
            body["spec"]["clusterIP"] = "10.32.0.9"
            asyncio.get_running_loop().call_later(2.5, self.place_pod, "w0")
        if gvr == r.DEPLOYMENTS:
            body["status"] = {"readyReplicas": 1, "availableReplicas": 1}
        return super()._create(gvr, namespace, body)

    async def send(self, request):
        part = "writes" if request.method != "GET" else "pods" if "/pods" in request.path else ""
        if self.is_broken(part):
            raise ConnectionFailed("no server")
        return await super().send(request)

    def hosts(self, role):
        return {"controller": ("c0",), "worker": ("w0", "w1")}.get(role, ())

    async def view(self, *, leaders):
        return View(self.hosts("controller"), self.hosts("worker"), ())

    async def member_problem(self, host):
        return "it starts" if self.is_broken("member") else None

    async def service_responds(self, worker, address):
        return not self.is_broken(worker)

    async def backup(self, namespace, during):
        began = time.monotonic()
        await asyncio.sleep(1)
        return Backup(during, began)

    @contextlib.asynccontextmanager
    async def etcd_load(self, plan, run):
        self.plan = plan
        yield

    async def inject(self, step, targets):
        async def undo():
            self.broken_until = time.monotonic() + self.heals_after

        self.broken_until = math.inf
        if "placement" in self.breaks:
            asyncio.get_running_loop().call_later(3.5, self.place_pod, "w1")
        return undo

    def play(self):
        async def main():
            async with RestClient(Target("http://api"), transport=self) as client:
                execution = Execution(self, self.scenario, 1, client, "own", self.said.append)
                run = await execution.execute()
                self.had_namespace = bool(self.all(r.NAMESPACES))
                await execution.tidy()
                self.ended_at = time.monotonic()
                await execution.tidy()
                assert self.all(r.NAMESPACES) or time.monotonic() == self.ended_at
                return run

        return virtualtime.run(main())


def test_the_faults_come_between_two_times_of_steady_load():
    bed = Bed(step(1, "kill", "w0", 4), breaks=["writes"])
    run = bed.play()
    assert (run.broken, bool(run.lacking), bed.had_namespace, bed.all(r.NAMESPACES)) == ("", False, True, [])
    assert 5 <= run.start <= 5.5, "the pod is seen after 3 s"
    assert 7 <= run.end - run.start <= 8
    counters = run.counters
    assert (len(run.stored), bool(counters.failed_at), bool(counters.reads)) == (4, True, True)
    assert lost_writes(counters, run.stored) + stale_reads(counters) == []
    assert watch_violations(counters, counters.watched) == []
    assert (bed.plan.prefix, bed.plan.pods) == ("/hardway-chaos/own/", "/registry/pods/own/")
    assert (bed.plan.writes_to_each, run.backups, run.rollout.began, run.application.objects) == (
        False,
        [],
        0,
        {},
    )


@pytest.mark.parametrize("part", ["writes", "member", "pods", "w1"])
def test_the_recovery_waits_for_each_part(part):
    run = Bed(step(0, "kill", "w0", 2), breaks=[part], heals_after=10).play()
    assert not run.lacking
    assert 14 <= run.end - run.start <= 15.5


@pytest.mark.parametrize(
    ("part", "lacking"),
    [
        ("writes", "no write through the API was acknowledged"),
        ("pods", "Deployment: unknown of 1 pods ready"),
        ("w1", "the Service is not responding on w1"),
    ],
)
def test_what_does_not_recover_is_named(part, lacking):
    slow = Work(replicas=1, api_writers=1, pause=10.0, probe_interval=10.0)
    bed = Bed(step(0, "kill", "w0", 2), breaks=[part], heals_after=140, work=slow)
    assert bed.play().lacking == f"timed out after 120 s waiting for recovery: {lacking}"
    assert bed.all(r.NAMESPACES) == [], "the deletion is tried again"


def test_a_cluster_that_is_not_healthy_gets_no_load():
    bed = Bed(breaks=["member"])
    bed.broken_until = math.inf
    assert bed.play().broken.startswith("NotReady: timed out after 90 s waiting for the members")
    assert bed.writes == []


@pytest.mark.parametrize(
    ("until", "breaks", "met", "lasts"),
    [("pods-moved", ["placement"], True, 4), ("pods-moved", [], False, 9), (None, ["placement"], None, 9)],
)
def test_a_fault_can_last_until_the_pods_have_left_its_host(until, breaks, met, lasts):
    (strike,) = Bed(step(0, "kill", "w0", 9, until=until), breaks=breaks).play().strikes
    assert (strike.met, strike.ended - strike.began) == (met, pytest.approx(lasts, abs=0.7))


def test_a_rollout_begins_after_the_other_faults_and_ends_the_one_that_waits_for_it():
    steps = step(0, "kill", "w0", 30, until="rolled-out"), step(0, "pause", "w1", 5)
    bed = Bed(*steps, expect=("rolls-out", "writes-continue"))
    run = bed.play()
    assert bed.said[-1].strip() == "5.0 s  nodes Ready: after 0.0 s, new Deployment: after 0.0 s"
    assert (run.strikes[0].met, run.strikes[0].ended - run.start) == (True, pytest.approx(5, abs=0.2))
    assert bed.plan.writes_to_each


def test_a_rollout_has_its_whole_time_after_the_last_fault():
    slow = Work(replicas=1, api_writers=1, pause=20.0, probe_interval=20.0)
    bed = Bed(step(0, "kill", "w0", 10, until="rolled-out"), expect=("rolls-out",), work=slow)
    bed.put(r.NODES, {"metadata": {"name": "w0"}})
    assert bed.play().strikes[0].met is False
    assert bed.said[-1].strip() == "130.0 s  nodes Ready: never, new Deployment: after 0.0 s"


def test_a_backup_is_made_in_the_middle_of_a_fault():
    run = Bed(step(0, "kill", "w0", 8), expect=("backups-complete",)).play()
    (backup,) = run.backups
    assert (backup.began - run.start, backup.ended - run.start) == pytest.approx((4, 5))
