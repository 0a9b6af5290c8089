"""How a run follows its release, and when it considers a workload settled or moved."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from componentbase import virtualtime
from controllers.taints import UNREACHABLE
from hardway.application.run import workerloss
from hardway.application.run.tracker import Tracker
from hardway.chaos.checks.observed import NEVER, Stall
from hardway.why.chain import Ref
from tests.hardway.application.cases import Case, autoscaler, in_shop, rows


def tracking(case: Case) -> Any:
    """Return a tracker whose observer shows the pods of the case, on a cluster with no other objects."""
    observer = Mock(
        observed=case.observed,
        workloads=[case.ref],
        pods=lambda ref: case.pods,
        current=lambda ref: case.workload,
    )
    release = Mock(objects=case.snapshot.objects)
    release.owned.client = AsyncMock(**{"list.return_value": {"items": []}})
    return Tracker(release, observer)


def test_the_workloads_under_test_follow_the_release() -> None:
    case = Case()
    tracker = tracking(case)
    broken, added = (in_shop("apps/v1", "Deployment", name) for name in ("broken", "added"))
    case.observed.stalls.append(Stall("start", 1, Ref.to(broken), []))
    for obj in (case.workload, broken, added, added, in_shop("v1", "Secret", "a")):
        tracker.release.on_change(Ref.to(obj), obj)
    assert tracker.observer.workloads == [case.ref, Ref.to(added)]
    for ref in (case.ref, Ref.to(broken)):
        tracker.release.on_change(ref, None)
    assert (tracker.observer.workloads, case.port.is_removed) == ([Ref.to(added)], False)


def port(number: int = 80, protocol: str = "TCP") -> Any:
    return {"port": number, "protocol": protocol, "targetPort": 1}


@rows(
    {
        "another target port": ({"ports": [port(81), port()]}, False),
        "another port": ({"ports": [port(81)]}, True),
        "another protocol": ({"ports": [port(protocol="UDP")]}, True),
        "another address": ({"ports": [port()], "clusterIP": "10.96.0.2"}, True),
    }
)
def test_a_port_is_removed_if_its_clients_can_no_longer_reach_it(case: Any) -> None:
    spec, is_removed = case
    case = Case().set("service.clusterIP", "10.96.0.1")
    tracking(case).release.on_change(
        case.service_ref, in_shop("v1", "Service", "web", spec=case.service | spec)
    )
    assert (case.port.is_removed, case.port.target_port, len(case.port.earlier)) == (
        (True, "http", 0) if is_removed else (False, 1, 1)
    )


@pytest.mark.parametrize(
    ("is_complete", "pods", "expected"),
    [(True, 2, True), (True, 1, False), (True, 0, True), (False, 2, False)],
)
def test_a_workload_settles_at_the_minimum_of_its_autoscaler_or_at_zero(
    is_complete: bool, pods: int, expected: bool
) -> None:
    scaler = autoscaler()
    scaler["spec"]["minReplicas"] = 2
    case = Case().add(scaler)
    del case.pods[pods:]
    tracker = tracking(case)
    tracker.observer.is_complete.return_value = is_complete
    assert tracker.has_settled(case.ref) == expected


@rows(
    {
        "settled endpoints": ({}, True, 0, 1),
        "endpoints that still change": ({}, True, 5, 6),
        "one Service stays empty": ({}, False, 0, 30),
        "an ExternalName has none": ({"type": "ExternalName"}, False, 0, 1),
        "nor has a Service without ports": ({"ports": []}, False, 0, 1),
    }
)
def test_the_seconds_that_a_run_waits_for_endpoints(case: Any) -> None:
    spec, has_endpoints, last_change, seconds = case
    case = Case()
    tracker = tracking(case.add(in_shop("v1", "Service", "second", spec=case.service | spec)))

    async def main() -> float:
        began = time.monotonic()
        tracker.observer.endpoints = Mock(
            changed_at=began + last_change, has_any=lambda ref: has_endpoints or ref.name == "web"
        )
        await tracker.wait_for_endpoints()
        return time.monotonic() - began

    assert virtualtime.run(main()) == pytest.approx(seconds)


def test_a_snapshot_has_only_the_current_pods_and_their_current_services() -> None:
    case = Case()
    case.new.services[case.service_ref].listed[-1].end = 30
    tracker = tracking(case)
    virtualtime.run(tracker.take_snapshot("upgrade", 10))
    snapshot = case.observed.newest
    assert [(pod.deleted, list(pod.services)) for pod in snapshot.pods] == [
        (NEVER, [case.service_ref]),
        (NEVER, []),
    ]
    assert snapshot.with_foreign_endpoints == {case.service_ref}


@rows(
    {
        "all replicas are elsewhere": (Case(), "worker-0", True),
        "a ready pod remains": (Case(replicas=1), "worker-1", False),
        "an extra ready pod remains": (Case().set("old.ready.0.end", NEVER), "worker-0", False),
        "a replica is missing": (Case().set("new.ready", []), "worker-0", False),
        "a DaemonSet does not move": (
            Case(kind="DaemonSet", replicas=1).set("new.ready", []),
            "worker-0",
            True,
        ),
    }
)
def test_whether_a_workload_has_left_a_worker(case: Any) -> None:
    case, worker, expected = case
    assert workerloss.has_left(tracking(case).observer, {worker}, case.ref) == expected


def test_only_the_simulated_built_in_scenario_loses_each_worker() -> None:
    run = Case().scenario("worker-lost").run
    others = (
        replace(run, simulated=None),
        replace(run, scenario=replace(run.scenario, file="own.yaml")),
        Case().run,
    )
    assert [workerloss.is_wanted(each) for each in (run, *others)] == [True, False, False, False]


@pytest.mark.parametrize(
    ("tolerations", "seconds"),
    [
        ([{"key": UNREACHABLE, "tolerationSeconds": 3600}], 3600),
        ([{"key": UNREACHABLE, "tolerationSeconds": 3601}], 0),
        ([{"key": UNREACHABLE, "tolerationSeconds": 9}, {"tolerationSeconds": 5}], 5),
        ([{"key": UNREACHABLE}, {"key": "other", "tolerationSeconds": 5}], 0),
    ],
)
def test_the_time_for_which_a_run_waits_for_an_eviction(tolerations: Any, seconds: float) -> None:
    pod: Any = {"spec": {"tolerations": tolerations}}
    assert workerloss._toleration_seconds(pod) == seconds


def test_a_cron_job_runs_only_on_request() -> None:
    case = Case()
    purge = in_shop("batch/v1", "CronJob", "purge", spec={"schedule": "0 0 29 2 *", "jobTemplate": {}})
    case.snapshot.objects[Ref.to(purge)] = purge
    tracker = tracking(case)
    asyncio.run(tracker.run_cron_jobs())
    tracker.release.owned.create.assert_not_called()
    assert [str(note).partition(". ")[0] for note in case.observed.notes] == [
        "CronJob shop/purge: The CronJob was not tested"
    ]
