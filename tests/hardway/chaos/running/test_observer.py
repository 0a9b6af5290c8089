"""How the observer records pods, and how long it waits for a workload."""

from __future__ import annotations

import asyncio
import time
from typing import Any
from unittest.mock import Mock

import pytest

from componentbase import virtualtime
from hardway.chaos.checks.observed import NEVER, Period
from hardway.chaos.checks.record import Strike
from hardway.chaos.running.maintenance import workloads
from hardway.chaos.running.maintenance.observer import Observer
from hardway.why.chain import Ref
from tests.hardway.application.cases import in_shop, rows
from tests.hardway.chaos import runs

SET = in_shop(
    "apps/v1",
    "StatefulSet",
    "db",
    spec={"replicas": 1, "minReadySeconds": 7},
    status={"updatedReplicas": 1, "availableReplicas": 1},
)
DB = Ref.to(SET)


def pod(*states: str, uid: str = "1", owner: str = "apps/v1 StatefulSet db", phase: str = "Running") -> Any:
    reference = dict(zip(("apiVersion", "kind", "name"), owner.split(), strict=True), controller=True)
    metadata = {"name": "db-0", "namespace": "shop", "uid": uid, "ownerReferences": [reference]}
    if "deleted" in states:
        metadata["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    conditions = [
        {"type": "Ready", "status": str("ready" in states)},
        {"type": "PodScheduled", "status": str("unschedulable" not in states)},
    ]
    spec = {
        "containers": [],
        "terminationGracePeriodSeconds": 20,
        "nodeName": "" if "pending" in states else "w0",
    }
    return {"metadata": metadata, "spec": spec, "status": {"phase": phase, "conditions": conditions}}


def observing() -> tuple[Observer, list[Strike]]:
    run = runs.quiet()
    run.application.objects[DB] = SET
    batch = [in_shop("batch/v1", "CronJob", "nightly"), in_shop("batch/v1", "Job", "nightly-2")]
    return Observer(Mock(), run, [SET, *batch]), run.strikes


async def watch(observer: Observer, *versions: Any, every: float = 1) -> None:
    """Deliver each version of a pod as the informer would, the first one immediately."""
    for old, new in zip((versions[0], *versions), versions, strict=False):
        observer._note_update(old, new)
        await asyncio.sleep(every)


@rows(
    {
        "pending": ([pod("pending")], (NEVER, [], NEVER, NEVER)),
        "a whole life": (
            [
                pod("pending"),
                pod(),
                pod("ready"),
                pod("ready"),
                pod("ready", "deleted"),
                pod("deleted"),
                pod("deleted", phase="Succeeded"),
            ],
            (1, [Period(2, 4)], 4, 6),
        ),
        "ready again": (
            [pod("ready"), pod(), pod(), pod("ready")],
            (0, [Period(0, 1), Period(3)], NEVER, NEVER),
        ),
        "failed while ready": (
            [pod("ready"), pod(phase="Failed"), pod(phase="Failed")],
            (0, [Period(0, 1)], 1, 1),
        ),
        "replaced under the same name": ([pod("ready"), pod(uid="2")], (0, [Period(0, 1)], 1, 1)),
    }
)
def test_the_history_of_a_pod(case: Any) -> None:
    observer, _ = observing()

    async def main() -> float:
        began = time.monotonic()
        await watch(observer, *case[0])
        return began

    began, history = virtualtime.run(main()), observer.observed.pods[0]

    def since(at: float) -> float:
        return round(at - began, 3)

    ready = [Period(since(each.start), since(each.end)) for each in history.ready]
    assert (since(history.scheduled), ready, since(history.deleted), since(history.gone)) == case[1]


@pytest.mark.parametrize(
    ("owner", "recorded"),
    [
        ("batch/v1 Job nightly-1", ["CronJob shop/nightly"]),
        ("batch/v1 Job nightly-2", ["Job shop/nightly-2"]),
        ("batch/v1 Job nightly-other", []),
        ("batch/v1 Other nightly-1", []),
    ],
)
def test_the_pod_of_a_job_belongs_to_its_cron_job(owner: str, recorded: list[str]) -> None:
    observer, _ = observing()
    virtualtime.run(watch(observer, pod(owner=owner)))
    assert ([str(each.workload) for each in observer.observed.job_pods], observer.observed.pods) == (
        recorded,
        [],
    )


@rows(
    {
        "ready": ([pod("ready")], True, 1),
        "not ready": ([pod()], False, 1),
        "not scheduled": ([pod("pending")], False, 0),
        "one too many": ([pod("ready"), pod("ready", uid="2")], False, 2),
    }
)
def test_a_complete_workload_has_exactly_its_ready_pods(case: Any) -> None:
    observer, _ = observing()
    for each in case[0]:
        virtualtime.run(watch(observer, each))
    assert (observer.is_complete(DB), len(observer.movable_pods())) == case[1:]


JOB = "batch/v1 Job nightly-2"


@rows(
    {
        "an unschedulable pod needs no time": ([pod("pending", "unschedulable")], None, False, 30),
        "a starting pod": ([pod()], None, False, 120),
        "a ready pod needs minReadySeconds": ([pod("ready")], None, False, 37),
        "a deleted pod needs its grace period": ([pod("deleted")], None, False, 50),
        "progress after ten seconds adds twenty": ([pod(), pod("ready")], None, False, 57),
        "a crash loop is no progress": ([pod("ready"), pod(), pod("ready")], None, False, 37),
        "a Job is no progress": ([pod(owner=JOB), pod("ready", owner=JOB)], None, False, 30),
        "a fault postpones the timeout": ([pod("ready")], "kill", False, 57),
        "unless faults are ignored": ([pod("ready")], "kill", True, 37),
        "a drain does not": ([pod("ready")], "drain", False, 37),
    }
)
def test_the_seconds_after_which_a_workload_is_stuck(case: Any) -> None:
    versions, fault, despite_faults, seconds = case
    observer, strikes = observing()

    async def main() -> float:
        began = time.monotonic()
        if fault:
            strikes.append(Strike(0, fault, (), began, began, began + 10))
        async with asyncio.TaskGroup() as group:
            group.create_task(watch(observer, *versions, every=10))
            assert await observer.wait_until(lambda ref: False, despite_faults=despite_faults) == [DB]
        return time.monotonic() - began

    assert virtualtime.run(main()) == pytest.approx(seconds + 0.25, abs=0.3)


def test_a_wait_ends_even_if_a_fault_never_does() -> None:
    observer, strikes = observing()
    strikes.append(Strike(0, "kill", (), 0))
    with pytest.raises(TimeoutError, match="StatefulSet shop/db was still making progress"):
        virtualtime.run(observer.wait_until(lambda ref: False))


def changed(spec: Any = None, kind: str = "StatefulSet", generation: int = 0, **status: int) -> Any:
    return in_shop("apps/v1", kind, "db", spec={"replicas": 2, **(spec or {})}, status=status) | {
        "metadata": {"generation": generation}
    }


@rows(
    {
        "all updated and available": (changed(updatedReplicas=2, availableReplicas=2), True),
        "one not updated": (changed(updatedReplicas=1, availableReplicas=2), False),
        "one not available": (changed(updatedReplicas=2, availableReplicas=1), False),
        "an old status": (changed(generation=1, updatedReplicas=2, availableReplicas=2), False),
        "a partition": (
            changed(
                {"updateStrategy": {"rollingUpdate": {"partition": 1}}},
                updatedReplicas=1,
                availableReplicas=2,
            ),
            True,
        ),
        "OnDelete": (changed({"updateStrategy": {"type": "OnDelete"}}), True),
        "a ReplicaSet": (changed(kind="ReplicaSet"), True),
        "a Pod": (changed(kind="Pod", generation=1), True),
        "a DaemonSet": (
            changed(kind="DaemonSet", desiredNumberScheduled=1, updatedNumberScheduled=1, numberAvailable=1),
            True,
        ),
    }
)
def test_when_a_rollout_is_complete(case: Any) -> None:
    assert workloads.is_rolled_out(case[0]) == case[1]
