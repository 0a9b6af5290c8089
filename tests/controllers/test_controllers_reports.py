"""What the controllers tell an operator: their log at the default level, and their metrics."""

from __future__ import annotations

import functools
from collections import Counter

import pytest

from apimachinery import errors
from componentbase import features, metrics, virtualtime
from componentbase.log import V2
from controllers.cronjob import CronJobController
from controllers.deployment import DeploymentController
from controllers.garbage import GarbageCollector
from controllers.job import JobController
from controllers.nodelifecycle import NodeLifecycleController, TaintEvictionController
from controllers.replicaset import ReplicaSetController
from controllers.statefulset import StatefulSetController
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.make import changed
from tests.controllers.statefulsets import statefulset
from tests.controllers.world import World

REPLICA_SETS = functools.partial(ReplicaSetController, workers=1)


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    caplog.set_level(V2)
    return caplog


def scrape() -> Counter[tuple[str, ...]]:
    """Each series by its name and the values of its labels."""
    samples = (sample for family in metrics.REGISTRY.collect() for sample in family.samples)
    return Counter({(sample.name, *sample.labels.values()): sample.value for sample in samples})


def test_the_life_of_a_deployment_is_logged_and_its_rest_is_not(logged: pytest.LogCaptureFixture) -> None:
    async def messages_of_next_minutes(world: World) -> list[str]:
        logged.clear()
        for _ in range(3):
            await world.settle()
            world.kubelets()
            await world.pass_time(60, step=30)
        return logged.messages

    async def scenario() -> None:
        world = World()
        async with world.running(DeploymentController, REPLICA_SETS, GarbageCollector):
            world.api.put(r.DEPLOYMENTS, make.deployment(size=2))
            assert await messages_of_next_minutes(world) == ["Scaled up replica set", "Too few replicas"]
            assert vars(logged.records[0])["deployment"] == "default/web"
            assert vars(logged.records[1]).items() >= {"need": 2, "creating": 2}.items()
            assert await messages_of_next_minutes(world) == []
            world.api.put(r.DEPLOYMENTS, changed(world.api.all(r.DEPLOYMENTS)[0], spec={"replicas": 1}))
            expected = ["Scaled down replica set", "Too many replicas", "Deleting pod"]
            assert await messages_of_next_minutes(world) == expected
            world.api.drop(r.DEPLOYMENTS, "web", "default")
            assert (await messages_of_next_minutes(world)).count("Deleting item") == 2

    virtualtime.run(scenario())


def test_a_failed_sync_names_its_key_and_its_cause(logged: pytest.LogCaptureFixture) -> None:
    def refuse_pods(method: str, path: str) -> None:
        if path.endswith("/pods"):
            raise errors.bad_request("exceeded quota")

    async def scenario() -> None:
        world = World()
        world.api.before = refuse_pods
        world.api.put(r.REPLICASETS, make.replicaset())
        async with world.running(REPLICA_SETS):
            await world.settle()

    virtualtime.run(scenario())
    failure = vars(logged.records[logged.messages.index("Error syncing, retrying")])
    assert (failure["key"], failure["err"]) == ("default/rs", "exceeded quota")


def test_a_lost_node_is_logged_and_counted_once(logged: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(r.NODES, make.node("n1"))
        world.api.put(r.NODES, make.node("n2"))
        world.api.put(r.PODS, make.pod("p", node="n2"))
        async with world.running(NodeLifecycleController, TaintEvictionController):
            for _ in range(12):
                lease = {"metadata": make.meta("n1", "kube-node-lease"), "spec": {"renewTime": world.now()}}
                world.api.put(r.LEASES, lease)
                await world.pass_time(10, step=5)

    before = scrape()
    virtualtime.run(scenario())
    for message in (
        "Node hasn't been updated",
        "Node is unresponsive. Added the NoExecute taint",
        "Deleting pod",
    ):
        assert logged.messages.count(message) == 1
    assert (scrape() - before)["node_collector_evictions_total", ""] == 1
    assert scrape()["node_collector_zone_health", ""] == 50


@pytest.mark.parametrize("mode", ["Indexed", "NonIndexed"])
@pytest.mark.parametrize(
    ("phase", "reason"), [("Succeeded", "CompletionsReached"), ("Failed", "BackoffLimitExceeded")]
)
def test_a_job_and_its_pods_are_counted_once(mode: str, phase: str, reason: str) -> None:
    spec = {"parallelism": 2, "completions": 2, "backoffLimit": 0, "completionMode": mode}

    async def scenario() -> None:
        world = World()
        world.api.put(r.JOBS, changed(make.replicaset("sum"), spec=spec, status=None))
        async with world.running(JobController):
            await world.pass_time(2)
            for pod in world.api.all(r.PODS):
                world.api.put(r.PODS, changed(pod, status={"phase": phase}))
            await world.pass_time(5)

    before = scrape()
    virtualtime.run(scenario())
    grown = scrape() - before
    assert grown["job_controller_jobs_finished_total", mode, phase.lower(), reason] == 1
    assert grown["job_controller_job_pods_finished_total", mode, phase.lower()] == 2
    assert grown["job_controller_job_syncs_total", mode, "success", "pods_created"] == 1
    assert grown["job_controller_job_sync_duration_seconds_count", mode, "success", "pods_created"] == 1


def test_each_job_of_a_cron_job_has_a_skew() -> None:
    async def scenario() -> None:
        world = World()
        spec = {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": make.TEMPLATE}}}
        world.api.put(r.CRONJOBS, {"metadata": make.meta("tick"), "spec": spec})
        async with world.running(CronJobController):
            await world.pass_time(150, step=10)

    before = scrape()
    virtualtime.run(scenario())
    assert (scrape() - before)[("cronjob_controller_job_creation_skew_duration_seconds_count",)] == 2


@pytest.mark.parametrize(
    ("version", "series"), [("1.36", {}), ("1.37", {"max_unavailable": 1, "unavailable_replicas": 2})]
)
def test_a_stateful_set_has_gauges_until_it_is_deleted(version: str, series: dict[str, int]) -> None:
    def gauges() -> dict[str, float]:
        own = {
            key[0]: value for key, value in scrape().items() if key[1:] == ("default", "db", "OrderedReady")
        }
        return {name.removeprefix("statefulset_controller_statefulset_"): own[name] for name in own}

    async def scenario() -> None:
        world = World()
        world.api.put(r.STATEFULSETS, statefulset(3))
        async with world.running(StatefulSetController):
            await world.settle()
            world.kubelets()
            await world.pass_time(1)
            assert gauges() == series
            world.api.drop(r.STATEFULSETS, "db", "default")
            await world.settle()
            assert gauges() == {}

    with features.configured([], [version]):
        virtualtime.run(scenario())
