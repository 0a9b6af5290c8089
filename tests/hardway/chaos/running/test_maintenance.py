"""Rollouts and drains that cannot finish, on one small simulated cluster without requests."""

from __future__ import annotations

import pytest

from apimachinery import objects as o
from hardway.application.release.release import Release
from hardway.application.run.tracker import Tracker
from hardway.application.simulated.cluster import QUIET_CONTROLLER
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.owned import Owned
from hardway.chaos.running.maintenance.faults import RESTARTED_AT, Maintenance, set_cordon
from hardway.chaos.running.maintenance.observer import Observer
from hardway.simulation.cluster import simulate
from kubeclient import resources as r
from tests.hardway.application import flaws
from tests.hardway.application.cases import budget, in_shop, version
from tests.hardway.application.samples import Sample
from tests.hardway.chaos import runs
from tests.hardway.chaos.running.steps import step

pytestmark = [pytest.mark.medium, pytest.mark.timeout(300)]
ROLLOUT, DRAIN = step(0, "rollout", "all"), step(0, "drain", "workers")


def application():
    """All pods run on worker-0. A quota blocks the rollout of `shop`, and a budget blocks its eviction."""
    shop = Sample(replicas=1, pod_quota=2, budgets=({"minAvailable": 1},), pre_stop=0).objects("shop")
    pinned = Sample(replicas=1, pre_stop=0).objects("pinned")[:1]
    for objects in (shop, pinned):
        flaws.template(objects)["spec"]["nodeSelector"] = {"kubernetes.io/hostname": "worker-0"}
    bare = in_shop("v1", "Pod", "bare", spec=flaws.template(shop)["spec"])
    return version(*shop, *pinned, bare, budget("other"))


async def refuses_what_is_impossible(maintenance, client):
    await set_cordon(client, "other", "worker-1", cordoned=True)
    for fault, target, problem in (
        (ROLLOUT, "moon", "there is no running workload named 'moon'"),
        (DRAIN, "moon", "moon is not a worker"),
        (DRAIN, "worker-0", "no other worker accepts pods"),
    ):
        with pytest.raises(FaultError, match=problem):
            await maintenance.inject(fault, target)
    await set_cordon(client, "other", "worker-1", cordoned=False)


async def reverts_only_a_stuck_rollout(maintenance, client):
    with pytest.raises(FaultError, match=r"because of Deployment shop/web$"):
        await maintenance.inject(ROLLOUT, "all")
    deployments = (await client.list(r.DEPLOYMENTS))["items"]
    assert [
        o.namespace(each)
        for each in deployments
        if RESTARTED_AT in o.annotations_of(each["spec"]["template"])
    ] == ["pinned"]


async def uncordons_after_a_blocked_drain(maintenance, client):
    with pytest.raises(FaultError, match=r"because of Deployment shop/web, Pod shop/bare$"):
        await maintenance.inject(DRAIN, "worker-0")
    assert not (await client.get(r.NODES, "worker-0"))["spec"].get("unschedulable")


async def skips_the_workloads_that_blocked_an_earlier_drain(maintenance, client):
    await maintenance.settle()
    undo = await maintenance.inject(DRAIN, "worker-0")
    assert (await client.get(r.NODES, "worker-0"))["spec"]["unschedulable"]
    assert [o.status(each)["phase"] for each in (await client.list(r.PODS, "pinned"))["items"]] == ["Pending"]
    await undo()


@pytest.mark.slow
def test_a_stuck_step_is_recorded_with_its_cause_and_reverted():
    run, planned = runs.quiet(), application()

    async def scenario(cluster):
        async with cluster.client() as client:
            observer = Observer(client, run, [each.obj for each in planned.everything])
            tracker = Tracker(Release(Owned(client), run.application), observer)
            async with observer.watching():
                await tracker.release.install(planned)
                assert await observer.wait_until(tracker.has_settled) == []
                for stage in (
                    refuses_what_is_impossible,
                    reverts_only_a_stuck_rollout,
                    uncordons_after_a_blocked_drain,
                    skips_the_workloads_that_blocked_an_earlier_drain,
                ):
                    await stage(Maintenance(client, observer), client)

    simulate(1, scenario, controllers=1, workers=2, flags=QUIET_CONTROLLER)
    stalls = run.application.stalls
    assert [
        (each.step, each.workload.name, bool(each.refusal), list(map(o.name, each.budgets)))
        for each in stalls
    ] == [
        ("rollout", "web", False, []),
        ("drain", "web", True, ["web-0"]),
        ("drain", "bare", False, []),
    ]
    assert any("quota" in each.words for each in stalls[0].chain)
    assert list(map(str, run.application.notes)) == [
        "Pod shop/bare: The workload was not restarted, because a Pod does not support rollouts."
    ]
