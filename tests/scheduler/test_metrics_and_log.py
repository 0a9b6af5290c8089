"""After the same pods, our scheduler and the real one have the same metrics and log the same phrases."""

from __future__ import annotations

import asyncio
import contextlib
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from kubeclient.resources import NODES, PODS, SERVICEACCOUNTS
from kubeclient.rest import MERGE, RestClient
from tests.apiserver import devserver
from tests.scheduler.objects import pod
from tests.support import needs
from tests.support.launcher import Daemon
from tests.support.ports import free_port

PROGRAMS = [
    pytest.param([sys.executable, "-m", "scheduler"], id="ours", marks=pytest.mark.slow),
    pytest.param(
        ["kube-scheduler"], id="real", marks=[pytest.mark.slow, pytest.mark.needs("kube-scheduler")]
    ),
]
# A series is its name, and the values of its labels in the order of their names.
POINT = "scheduler_framework_extension_point_duration_seconds_count"
BEFORE_PREEMPTION = {
    "scheduler_schedule_attempts_total default-scheduler scheduled": 2,
    "scheduler_schedule_attempts_total default-scheduler unschedulable": 1,
    "scheduler_scheduling_attempt_duration_seconds_bucket 16.384 default-scheduler scheduled": 2,
    "scheduler_scheduling_algorithm_duration_seconds_count": 3,
    "scheduler_pod_scheduling_attempts_sum": 2,
    "scheduler_pod_scheduling_sli_duration_seconds_bucket 1 5242.88": 2,
    "scheduler_preemption_attempts_total": 1,
    "scheduler_preemption_victims_count": 0,
    "scheduler_pending_pods active": 0,
    "scheduler_pending_pods backoff": 0,
    "scheduler_pending_pods gated": 1,
    "scheduler_pending_pods unschedulable": 1,
    "scheduler_queue_incoming_pods_total UnscheduledPodAdd active": 3,
    "scheduler_queue_incoming_pods_total UnscheduledPodAdd unschedulable": 1,
    "scheduler_queue_incoming_pods_total ScheduleAttemptFailure unschedulable": 1,
    f"{POINT} PreEnqueue default-scheduler Success": 4,
    f"{POINT} PreFilter default-scheduler Success": 3,
    f"{POINT} Filter default-scheduler Success": 3,
    f"{POINT} PostFilter default-scheduler Unschedulable": 1,
    f"{POINT} PreScore default-scheduler Success": 1,
    f"{POINT} Score default-scheduler Success": 1,
    f"{POINT} Reserve default-scheduler Success": 2,
    f"{POINT} Permit default-scheduler Success": 2,
    f"{POINT} PreBind default-scheduler Success": 2,
    f"{POINT} Bind default-scheduler Success": 2,
    f"{POINT} PostBind default-scheduler Success": 2,
}
RESOURCES = {
    "kube_pod_resource_request default  large 0 cpu default-scheduler cores": 8.5,
    "kube_pod_resource_request default  large 0 memory default-scheduler bytes": 1 << 20,
    "kube_pod_resource_limit default  large 0 memory default-scheduler bytes": 1 << 20,
    "kube_pod_resource_limit default  large 0 cpu default-scheduler cores": None,
    "kube_pod_resource_request default  gated 0 cpu default-scheduler cores": None,
}
AFTER_PREEMPTION = {
    "scheduler_schedule_attempts_total default-scheduler scheduled": 4,
    "scheduler_preemption_victims_sum": 1,
    "scheduler_pending_pods gated": 0,
    "scheduler_queue_incoming_pods_total TargetPodUpdatePodSchedulingGatesEliminated active": 1,
    f"{POINT} PostFilter default-scheduler Success": 1,
}
LINES = [
    ("Successfully bound pod to node", "pod=default/first node=", "evaluatedNodes=2 feasibleNodes=2"),
    ("Unable to schedule pod; no fit; waiting", "pod=default/large err=0/2 nodes are available: 2 Insuff"),
    ("the target node for the preemption is determined", "pod=default/urgent"),
    ("Preemptor Pod preempted victim Pod", "preemptor=default/urgent victim=default/"),
]


@contextlib.contextmanager
def running_scheduler(program: list[str], server: devserver.Running, port: int) -> Iterator[None]:
    pki = server.inventory.directory
    flags = [
        f"--kubeconfig={pki / 'scheduler.kubeconfig'}",
        f"--client-ca-file={pki / 'ca.pem'}",
        "--leader-elect=false",
        "--bind-address=127.0.0.1",
        f"--secure-port={port}",
        "--v=2",
    ]
    with Daemon([*program, *flags], server.directory / "scheduler.log").running():
        yield


async def create_nodes(admin: Path) -> None:
    capacity = {"cpu": "1", "memory": "1Gi", "pods": "10"}
    async with RestClient.from_kubeconfig(admin, user_agent="test") as client:
        await client.create(SERVICEACCOUNTS, {"metadata": {"name": "default", "namespace": "default"}})
        for name in ("n1", "n2"):
            await client.create(NODES, {"metadata": {"name": name}, "status": {"capacity": capacity}})
            await client.patch(NODES, name, {"spec": {"taints": None}}, content_type=MERGE)


async def expect_metrics(http: httpx.AsyncClient, path: str, expected: dict[str, float | None]) -> None:
    """Scrape until the series have these values. None stands for an absent one."""
    observed: dict[str, float | None] = {}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(30):
            while observed != expected:
                await asyncio.sleep(0.2)
                with contextlib.suppress(httpx.ConnectError):
                    response = await http.get(path)
                    series = await asyncio.to_thread(parse_series, response.raise_for_status().text)
                    observed = {name: series.get(name) for name in expected}
    assert observed == expected


def parse_series(text: str) -> dict[str, float]:
    series = {}
    lines = [line for line in text.splitlines() if line.startswith(("scheduler_", "kube_pod_"))]
    for family in text_string_to_metric_families("\n".join(lines)):
        for sample in family.samples:
            values = [sample.labels[label] for label in sorted(sample.labels)]
            series[" ".join([sample.name, *values])] = sample.value
    return series


def with_older_events(expected: dict[str, float | None]) -> dict[str, float | None]:
    """The series as a scheduler before 1.37 names them."""
    return {
        re.sub("UnscheduledPod|TargetPod", "UnschedulablePod", name): value
        for name, value in expected.items()
    }


async def schedule_pods(admin: Path, http: httpx.AsyncClient, *, is_older: bool) -> None:
    named = with_older_events if is_older else dict
    large = pod("large", cpu="8500m")
    large["spec"]["containers"][0]["resources"]["limits"] = {"memory": "1Mi"}
    async with http, RestClient.from_kubeconfig(admin, user_agent="test") as client:
        for count, name in enumerate(("first", "second"), start=1):
            await client.create(PODS, pod(name, cpu="1", terminationGracePeriodSeconds=0))
            await expect_metrics(http, "/metrics", {"scheduler_pod_scheduling_attempts_count": count})
        await client.create(PODS, large)
        await client.create(PODS, pod("gated", cpu="0", schedulingGates=[{"name": "example.com/wait"}]))
        await expect_metrics(http, "/metrics", named(BEFORE_PREEMPTION))
        await expect_metrics(http, "/metrics/resources", RESOURCES)

        await client.patch(PODS, "gated", {"spec": {"schedulingGates": None}}, "default", content_type=MERGE)
        await client.create(PODS, pod("urgent", cpu="1", priorityClassName="system-cluster-critical"))
        await expect_metrics(http, "/metrics", named(AFTER_PREEMPTION))


@pytest.mark.needs("etcd")
@pytest.mark.parametrize("program", PROGRAMS)
def test_metrics_and_log_lines(tmp_path: Path, program: list[str]) -> None:
    port = free_port()
    is_older = program == ["kube-scheduler"] and needs.version_of("kube-scheduler") < (1, 37)
    with devserver.running(tmp_path) as server:
        asyncio.run(create_nodes(server.admin))
        pki = server.inventory.directory
        tls = httpx.create_ssl_context(verify=False)  # a scheduler signs its own certificate
        tls.load_cert_chain(pki / "admin.pem", pki / "admin-key.pem")
        http = httpx.AsyncClient(
            base_url=f"https://127.0.0.1:{port}", verify=tls, trust_env=False, timeout=30
        )
        with running_scheduler(program, server, port):
            asyncio.run(schedule_pods(server.admin, http, is_older=is_older))

    lines = (tmp_path / "scheduler.log").read_text().replace('"', "").splitlines()
    for parts in LINES:
        assert any(all(part in line for part in parts) for line in lines), parts
