"""One small simulated run of each built-in scenario.

A run takes seconds, so a single test makes all checks on its record.
"""

from __future__ import annotations

import copy
import itertools
from typing import Any

import pytest

from hardway.application.inputs.subject import Subject
from hardway.application.options import Workers
from hardway.application.simulated.cluster import run_in_this_process
from hardway.application.verdict.verdict import decide
from hardway.chaos.checks.observed import NEVER, PROXY_DELAY
from hardway.chaos.checks.record import Run
from hardway.chaos.scenarios import schema
from hardway.why.chain import Ref
from tests.hardway.application import flaws
from tests.hardway.application.cases import Case, in_shop, version
from tests.hardway.application.samples import Sample

pytestmark = [pytest.mark.medium, pytest.mark.timeout(300)]


def simulated(scenario: str, subject: Subject, workers: int = 2, **options: Any) -> Run:
    return run_in_this_process(
        Workers(workers, **options), subject, schema.find(scenario), 1, lambda line: None
    )


def sample(namespace: str, **fields: Any) -> flaws.Objects:
    return copy.deepcopy(Sample(**{"budgets": (), **fields}).objects(namespace))


def cron_job(name: str, script: str = "true", **spec: Any) -> Any:
    template = {"spec": flaws.job("", {"job": name}, script)["spec"]}
    return in_shop(
        "batch/v1", "CronJob", name, spec={"schedule": "0 3 29 2 *", "jobTemplate": template, **spec}
    )


def findings(run: Run) -> set[tuple[str, str]]:
    assert not run.broken
    return {(each.cause.about.namespace, each.cause.reason) for each in decide(run).findings}


def stalls(run: Run) -> list[tuple[str, str]]:
    return [(each.step, str(each.workload)) for each in run.application.stalls]


def run_maintenance() -> Run:
    shop, idle, nowhere = (
        sample("shop"),
        sample("idle", replicas=0)[:1],
        sample("nowhere", kind="DaemonSet")[:1],
    )
    flaws.container(shop)["envFrom"] = [{"secretRef": {"name": "key"}}]
    flaws.template(nowhere)["spec"]["nodeSelector"] = {"no": "worker"}
    flaws.own_webhook(shop)
    shop[-1]["webhooks"][0]["failurePolicy"] = "Ignore"
    shop[-1]["webhooks"].append({"name": "other.example.com", "clientConfig": {"url": "https://localhost"}})
    batch = [
        cron_job("works"),
        cron_job("fails", "exit 1"),
        cron_job("paused", suspend=True),
        flaws.job("broken", {}, "exit 1"),
        flaws.job("done", {}, "true"),
        flaws.job("later", {}, hook="pre-upgrade"),
        in_shop(
            "v1",
            "Service",
            "elsewhere",
            spec={"type": "ExternalName", "externalName": "example.com", "ports": [{"port": 1}]},
        ),
    ]
    application = version(
        *shop, *sample("hasty", pre_stop=0, budgets=({"maxUnavailable": 1},)), *idle, *nowhere, *batch
    )
    return simulated("maintenance", Subject(application, config=Case().configured(external={}).config))


def check_maintenance_loses_only_the_requests_of_a_pod_without_a_hook(maintenance: Run) -> None:
    assert findings(maintenance) == {("hasty", "no-prestop")}
    assert [(str(each), each.error) for each in maintenance.strikes] == [
        ("rollout all", ""),
        ("drain worker-0", ""),
        ("drain worker-1", ""),
    ]
    assert {port.ref.namespace: bool(port.lost) for port in maintenance.application.requests} == {
        "shop": False,
        "hasty": True,
    }
    assert maintenance.application.recovered


def check_requests_are_counted_at_a_steady_rate_from_the_start_of_the_scenario(maintenance: Run) -> None:
    for port in maintenance.application.requests:
        assert port.sent == pytest.approx(40 * (maintenance.end - maintenance.start), rel=0.01)
    assert maintenance.application.loop_lags == []
    assert maintenance.start < 60  # no wait before the first fault has run into its timeout


def check_what_does_not_run_is_recorded_before_the_first_fault(maintenance: Run) -> None:
    assert stalls(maintenance) == [
        ("start", "DaemonSet nowhere/web"),
        ("job", "CronJob shop/fails"),
        ("job", "Job shop/broken"),
    ]
    assert sorted(map(str, maintenance.application.notes)) == [
        "CronJob shop/paused: The CronJob is suspended, so it did not run.",
        "Deployment idle/web: The workload has 0 replicas.",
        "Job shop/later: This hook runs only in the `upgrade` scenario.",
    ]
    assert [each.reason for each in maintenance.application.unjudged] == ["left-out"]
    assert maintenance.application.self_admitting == set()


def run_upgrade() -> Run:
    old = [*sample("shop"), *sample("moved", start=2), *sample("gone", replicas=1)]
    flaws.use_port_number(old[2:])
    flaws.name_the_port(old)
    new = copy.deepcopy(old[:4])
    flaws.container(new)["image"] = "busybox:1.36"
    new[1]["spec"]["ports"].append({"name": "new", "port": 81, "targetPort": "http"})
    flaws.moved_port(new[2:])
    new += [
        cron_job("fails", "exit 1"),
        flaws.job("broken", {}, "exit 1"),
        flaws.job("hook", {}, "true", hook="post-upgrade"),
    ]
    flaws.add_policy(old, policyTypes=["Ingress"], podSelector={"matchLabels": {"a": "b"}})
    old[-1]["metadata"]["namespace"] = "gone"
    return simulated("upgrade", Subject(version(*new), version(*old, cron_job("old", "exit 1"))), workers=1)


def check_an_upgrade_is_blamed_for_a_moved_port_and_a_removed_service(upgrade: Run) -> None:
    assert findings(upgrade) == {("moved", "service-mismatch"), ("gone", "service-removed")}
    assert [(each.fault, each.error) for each in upgrade.strikes] == [("upgrade", ""), ("rollback", "")]
    ports = {
        each.ref.namespace: (each.port, bool(each.lost), each.is_removed, len(each.earlier), each.unserved_at)
        for each in upgrade.application.requests
    }
    assert ports == {
        "shop": (80, False, False, 2, NEVER),
        "moved": (80, True, False, 2, NEVER),
        "gone": (80, False, True, 0, NEVER),
    }
    assert len(upgrade.application.requests) == 3
    assert upgrade.application.unjudged == upgrade.application.notes == []


def check_each_snapshot_has_the_pods_and_policies_of_its_version(upgrade: Run) -> None:
    snapshots = upgrade.application.snapshots
    assert [(each.step, each.is_complete, len(each.pods), len(each.policies)) for each in snapshots] == [
        ("install", True, 5, 1),
        ("upgrade", True, 4, 0),
        ("rollback", True, 5, 1),
    ]
    images = [
        {pod.pod["spec"]["containers"][0]["image"] for pod in each.pods if pod.workload.namespace == "shop"}
        for each in snapshots
    ]
    assert images == [{"busybox:1.35"}, {"busybox:1.36"}, {"busybox:1.35"}]
    assert {"shop", "moved", "gone"} <= {each["metadata"]["name"] for each in snapshots[0].namespaces}
    assert all(not each.with_foreign_endpoints for each in snapshots)


def check_only_the_jobs_of_the_new_version_run(upgrade: Run) -> None:
    assert stalls(upgrade) == [("job", "CronJob shop/fails"), ("job", "Job shop/broken")]


def run_worker_lost() -> Run:
    applications = [sample("shop"), sample("db", kind="StatefulSet", replicas=1, has_claim=True)]
    for objects in applications:
        flaws.template(objects)["spec"]["tolerations"] = [
            {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
        ]
    return simulated("worker-lost", Subject(version(*itertools.chain(*applications))), zones=("a",))


def check_each_worker_is_lost_but_not_the_only_zone(worker_lost: Run) -> None:
    assert [(str(each), each.error) for each in worker_lost.strikes] == [
        ("power-off worker-0", ""),
        ("power-off worker-1", ""),
    ]
    assert worker_lost.application.zones == {"worker-0": "a", "worker-1": "a"}
    assert findings(worker_lost) == {("db", "single-writer")}
    assert (stalls(worker_lost), worker_lost.application.recovered) == ([], True)


def check_only_a_pod_with_a_disk_needs_the_out_of_service_taint(worker_lost: Run) -> None:
    assert {each.about for each in worker_lost.application.notes} == {
        Ref("apps/v1", "StatefulSet", "db", "web")
    }
    assert [ref.name for ref in worker_lost.application.newest.claims] == ["data-web-0"]


def check_only_the_moved_pods_are_spread_again_before_the_next_loss(worker_lost: Run) -> None:
    first, second = worker_lost.strikes
    pods = worker_lost.application.pods
    moved = [pod for pod in pods if first.asked < pod.created < first.ended]
    assert moved and moved == [pod for pod in pods if first.ended < pod.deleted < second.asked]
    assert second.asked > max(pod.deleted for pod in moved) + PROXY_DELAY
    ready = sorted(
        pod.node for pod in pods if pod.workload.namespace == "shop" and pod.was_ready(second.asked)
    )
    assert ready == ["worker-0", "worker-1"]


def test_an_application_without_a_workload_gets_no_fault() -> None:
    run = simulated("maintenance", Subject(version(in_shop("v1", "ConfigMap", "a"))), workers=1)
    assert (run.broken, run.strikes) == ("", [])
    assert list(map(str, run.application.unjudged)) == ["No workload is running, so no fault was injected."]


@pytest.mark.slow
def test_maintenance() -> None:
    run = run_maintenance()
    check_maintenance_loses_only_the_requests_of_a_pod_without_a_hook(run)
    check_requests_are_counted_at_a_steady_rate_from_the_start_of_the_scenario(run)
    check_what_does_not_run_is_recorded_before_the_first_fault(run)


@pytest.mark.slow
def test_upgrade() -> None:
    run = run_upgrade()
    check_an_upgrade_is_blamed_for_a_moved_port_and_a_removed_service(run)
    check_each_snapshot_has_the_pods_and_policies_of_its_version(run)
    check_only_the_jobs_of_the_new_version_run(run)


def test_worker_lost() -> None:
    run = run_worker_lost()
    check_each_worker_is_lost_but_not_the_only_zone(run)
    check_only_a_pod_with_a_disk_needs_the_out_of_service_taint(run)
    check_only_the_moved_pods_are_spread_again_before_the_next_loss(run)
