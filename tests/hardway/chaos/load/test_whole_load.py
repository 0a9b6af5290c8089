"""The load of etcd from its start to its history, and the observers of the Deployments, in virtual time."""

from __future__ import annotations

import asyncio
import json
import time
from collections import Counter

import pytest

from apimachinery import errors
from apimachinery import objects as o
from componentbase import tasks, virtualtime
from hardway.chaos.checks.deployments import Look, Rollout
from hardway.chaos.checks.etcd.checks import check_history
from hardway.chaos.load import etcd, rollout, service, setup
from hardway.chaos.scenarios.schema import Work
from kubeclient import resources as r
from kubeclient.rest import ConnectionFailed, RestClient, Target
from tests.hardway.fakeetcd import Member, Store
from tests.support.fakeapi.api import FakeApi

MEMBERS = {"leader": "1>1", "follower": "2>1", "alone": "3>0", "lost": "down"}
BOUND = json.dumps({"metadata": {"uid": "u"}, "spec": {"nodeName": "worker-0"}}).encode()


class EtcdRun:
    def __init__(self, story, **options):
        self.store, self.connections = Store(), []
        plan = etcd.Plan("/p/", "/pods/", **{"clients": 2, "keys": 3, "pause": 0.1, "seed": 1} | options)

        async def main():
            self.load = etcd.Load(plan, MEMBERS, self._connect)
            async with asyncio.TaskGroup() as group:
                running = group.create_task(self.load.run())
                await self.load.ready.wait()
                await story(self)
                self.load.stop.set()
                stopped_at = time.monotonic()
            self.history, self.ending = running.result(), time.monotonic() - stopped_at

        virtualtime.run(main())

    def _connect(self, urls):
        self.connections.append((urls, Member(self.store)))
        return self.connections[-1][1]

    def calls_of(self, client):
        return [call for call in self.history.calls if call.client == client]


def test_a_run_gives_a_history_that_the_checker_accepts():
    async def story(run):
        run.store.write({b"/pods/bound": BOUND, b"/pods/pending": b'{"metadata": {}}'})
        await asyncio.sleep(8)

    run = EtcdRun(story, writes_to_each=True)
    history, recorder = run.history, run.load.recorder
    assert (check_history(history), run.ending < 2) == ([], True)
    assert (history.base, history.final, history.watches[0].start) == (10, run.store.revision - 1, 11)
    assert history.log == [event for batch in history.watches[0].batches for event in batch.events]
    assert list(run.store.keys) == [b"/pods/bound", b"/pods/pending"]
    assert recorder.bindings == [(11, "u", "worker-0")]
    assert {each[1:] for each in recorder.samples} == {
        *(("leader", 1, 3, 40), ("follower", 0, 3, 40), ("alone", -1, 3, 40), ("lost", -2, 0, 0))
    }
    assert run.connections[0][1].watched_from == [11, 11, 11]
    urls = list(MEMBERS.values())
    assert [each for each, _ in run.connections] == [
        urls[1:] + urls[:1],
        urls,
        urls[1:] + urls[:1],
        *([url] for url in urls),
    ]

    def shape(call):
        return "swap" if call.request.compares else "+".join(type(op).__name__ for op in call.request.success)

    mix = Counter(map(shape, run.calls_of("c0") + run.calls_of("c1")))
    assert [name for name, _ in mix.most_common()] == ["Put", "Get", "swap", "Put+Put"]
    assert {shape(call) for call in run.calls_of("reader of lost")} == {"Get"}
    assert [shape(call) for call in run.calls_of("writer of lost")] == ["Put"] * 8
    last = [(shape(call), call.request.success[0].key) for call in history.calls[-4:]]
    assert last == [("Get", "/p/k0"), ("Get", "/p/k1"), ("Get", "/p/k2"), ("Put", "/p/k0")]


def test_the_clients_back_off_in_an_outage_and_the_watch_misses_nothing():
    async def story(run):
        for _ in range(2):
            await asyncio.sleep(1.5)
            for _, member in run.connections[:2]:
                member.is_down = True
            await asyncio.sleep(2)
            for _, member in run.connections:
                member.is_down = False

    run = EtcdRun(story)
    assert check_history(run.history) == []
    assert not run.calls_of("writer of lost")
    refused = [call.invoked for call in run.calls_of("c0") if call.refused]
    assert 14 <= len(refused) <= 18, "the pause grows, and is short again in the second outage"


def test_the_log_is_read_before_it_is_compacted():
    async def story(run):
        await asyncio.sleep(etcd.LOG_INTERVAL + 5)
        run.store.compacted = run.load.logged

    run = EtcdRun(story, pause=4.0, sample_interval=10)
    assert run.store.compacted > 10
    assert check_history(run.history) == []


def test_a_watch_goes_on_after_what_is_compacted():
    store, taken = Store(), []
    for value in (b"1", b"2", b"3"):
        store.write({b"/p/k": value})
    store.compacted = 13
    virtualtime.run(etcd.follow(Member(store), "/p/", 11, taken.append, lambda: bool(taken)))
    assert [event.kv.value for batch in taken for event in batch.events] == [b"3"]


def test_a_swap_of_a_missing_key_creates_it():
    async def main():
        client = etcd.Client("c", etcd.Plan("/p/", "/pods/", 1, 2, 0, 1), etcd.Recorder(), Member(Store()))
        assert [await client.get("/p/k0"), await client.swap("/p/k0"), await client.swap("/p/k0")] == [
            True
        ] * 3
        return [call.response.succeeded for call in client.recorder.calls]

    assert virtualtime.run(main()) == [True] * 3


# -- Deployments ---------------------------------------------------------------------------------------------


class Api(FakeApi):
    is_down = False

    async def send(self, request):
        if self.is_down:
            raise ConnectionFailed("no server")
        return await super().send(request)

    def _create(self, gvr, namespace, body):
        if gvr == r.SERVICES:
            body["spec"]["clusterIP"] = "10.32.0.9"
        return super()._create(gvr, namespace, body)


def with_api(scenario):
    async def main():
        api = Api()
        async with RestClient(Target("http://api"), transport=api) as client:
            await scenario(api, client)

    virtualtime.run(main())


def web_pod(name, node, ready, restarts):
    conditions = [{"type": "Ready", "status": ready, "lastTransitionTime": "then"}, {"type": "Initialized"}]
    status = {"conditions": conditions, "containerStatuses": [{"restartCount": restarts}]}
    return {
        "metadata": {"name": name, "labels": service.LABELS},
        "spec": {"nodeName": node},
        "status": status,
    }


@pytest.mark.parametrize("liveness", [False, True])
def test_the_observers_record_the_replicas_and_the_responses(liveness):
    async def responds(worker, address):
        await asyncio.sleep(0.25)
        return (worker, address) == ("a", "10.32.0.9")

    async def scenario(api, client):
        work = Work(replicas=1, probe_interval=1.0, tolerated=("spot",))
        load = service.Load(client, "ns", work, workers=["a", "b"], responds=responds, liveness=liveness)
        async with load.running():
            await asyncio.sleep(0.5)
            ready = await client.create(r.PODS, web_pod("ready", "a", "True", 2), "ns")
            await client.create(r.PODS, web_pod("crashing", "a", "False", 3), "ns")
            await client.create(
                r.PODS, {"metadata": {"name": "new", "labels": service.LABELS}, "spec": {}}, "ns"
            )
            deployment = await client.patch(
                r.DEPLOYMENTS, "web", {"status": {"readyReplicas": 1}}, "ns", subresource="status"
            )
            await asyncio.sleep(1)
            api.is_down = True
            await asyncio.sleep(1)
        first, second, third = load.seen.looks
        assert (first.ready, first.nodes, third.nodes) == (0, {}, None)
        assert second == Look(second.at, 1, {o.uid(ready): "a"}, {"a": 5}, {o.uid(ready): "then"})
        assert Counter(each[1:] for each in load.seen.responses) == {("a", True): 3, ("b", False): 3}
        pod = deployment["spec"]["template"]["spec"]
        assert ("livenessProbe" in pod["containers"][0], pod["tolerations"][-1]["key"]) == (liveness, "spot")

    with_api(scenario)


def node(name, ready="True"):
    return {"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}}


def lease(name, at):
    return {
        "metadata": {"name": name},
        "spec": {"renewTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(at))},
    }


@pytest.mark.parametrize(
    ("ready", "renewed_at", "expected"), [("True", 50, True), ("True", 49, False), ("False", 50, False)]
)
def test_a_node_reports_if_it_is_ready_and_has_renewed_its_lease(ready, renewed_at, expected):
    assert (
        rollout.all_report([node("a"), node("b", ready)], [lease("a", 60), lease("b", renewed_at)], 50)
        is expected
    )


@pytest.mark.parametrize(("timeout", "expected"), [(1, (None, None)), (3, (2.5, None)), (9, (2.5, 4.5))])
def test_a_rollout_is_measured_through_an_outage_until_its_timeout(timeout, expected):
    async def scenario(api, client):
        async def cluster():
            await client.create(r.NODES, node("a"))
            api.is_down = True
            await asyncio.sleep(0.05)
            api.is_down = False
            await asyncio.sleep(2.2)
            await client.create(r.LEASES, lease("a", time.time()), "kube-node-lease")
            await asyncio.sleep(2)
            await client.patch(
                r.DEPLOYMENTS, "new", {"status": {"availableReplicas": 1}}, "ns", subresource="status"
            )
            await asyncio.sleep(60)

        result = Rollout()
        await tasks.until_one_returns(cluster(), rollout.measure(client, "ns", result, timeout))
        assert (result.nodes_ready, result.rolled_out) == pytest.approx(expected, abs=0.2)

    with_api(scenario)


@pytest.mark.parametrize(("code", "attempts"), [(499, 1), (429, 2), (428, 1), (430, 1), (500, 2)])
def test_only_an_error_that_can_pass_is_tried_again(code, attempts):
    sent = []

    async def request():
        sent.append(code)
        raise errors.StatusError({"code": code if len(sent) == 1 else 400, "message": "no"})

    with pytest.raises(errors.StatusError):
        virtualtime.run(setup.insist(request))
    assert len(sent) == attempts
