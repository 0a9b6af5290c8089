"""A run learns from EndpointSlices which pod was behind a Service, and judges the Service by that."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from componentbase import virtualtime
from hardway.application.inputs.config import Config
from hardway.application.output import summary
from hardway.application.verdict import scope
from hardway.application.verdict.verdict import INCONCLUSIVE, PASSED, decide
from hardway.chaos.checks.observed import NEVER, Membership, Period, PodHistory, ServiceVersion, Snapshot
from hardway.chaos.checks.record import Run
from hardway.chaos.running.maintenance.endpoints import SERVICE_NAME, Endpoints
from hardway.why.chain import Ref
from tests.hardway.application.records import WEB, record
from tests.hardway.application.samples import Sample

SERVICE = Ref("v1", "Service", "shop", "web")
OTHER = SERVICE._replace(name="other")
BY_UID = {"addresses": ["10.0.0.9"], "targetRef": {"uid": "a"}}
BY_ADDRESS = {"addresses": ["10.0.0.1"]}


def endpoint_slice(*endpoints: Any, name: str = "one", service: str = "web") -> Any:
    metadata = {"name": name, "namespace": "shop", "labels": {SERVICE_NAME: service}}
    return {"metadata": metadata, "endpoints": list(endpoints), "ports": [{"name": "sql", "port": 5432}, {}]}


def new_pod() -> PodHistory:
    pod: Any = {"metadata": {"uid": "a"}, "status": {"podIPs": [{"ip": "10.0.0.1"}]}}
    return PodHistory(WEB, pod)


@pytest.mark.parametrize("slice_first", [False, True])
@pytest.mark.parametrize(
    ("endpoint", "is_listed", "is_ready"),
    [
        (BY_UID, True, True),
        (BY_ADDRESS, True, True),
        ({**BY_ADDRESS, "targetRef": {"uid": "of an earlier pod"}}, False, False),
        ({"addresses": ["10.0.0.2"]}, False, False),
        ({**BY_UID, "conditions": {"ready": False}}, True, False),
        ({**BY_UID, "conditions": {"ready": True, "serving": False}}, True, False),
        ({**BY_UID, "conditions": {"ready": True, "serving": True, "terminating": True}}, True, False),
    ],
)
def test_an_endpoint_is_matched_by_uid_or_else_by_address(
    endpoint: Any, is_listed: bool, is_ready: bool, slice_first: bool
) -> None:
    endpoints, history = Endpoints([SERVICE, OTHER]), new_pod()
    if not slice_first:
        endpoints.note_pod(history)
    endpoints.note_slice(None, endpoint_slice(endpoint))
    endpoints.note_slice(None, endpoint_slice(BY_UID, service="not-of-the-application"))
    if slice_first:
        endpoints.note_pod(history)
    found = {ref: (bool(each.ready), each.ports) for ref, each in history.services.items()}
    assert found == ({SERVICE: (is_ready, {"sql": 5432})} if is_listed else {})
    assert endpoints.has_foreign(SERVICE) != is_listed
    assert endpoints.has_any(SERVICE) and not endpoints.has_any(OTHER)


def test_the_record_has_each_period_in_each_service() -> None:
    endpoints, history = Endpoints([SERVICE, OTHER]), new_pod()
    unready, ready = endpoint_slice({**BY_UID, "conditions": {"ready": False}}), endpoint_slice(BY_UID)
    second, moved = endpoint_slice(BY_UID, name="two"), endpoint_slice(BY_UID, name="two", service="other")
    changes = [
        (None, unready),
        (unready, ready),
        (None, second),
        (ready, None),
        (second, moved),
        (None, ready),
    ]

    async def scenario() -> None:
        endpoints.note_pod(history)
        for old, new in changes:
            endpoints.note_slice(old, new)
            await asyncio.sleep(1)
        history.gone = 6
        endpoints.note_pod(history)
        endpoints.note_slice(ready, ready)

    virtualtime.run(scenario())
    assert history.services[SERVICE].listed == [Period(0, 4), Period(5, 6)]
    assert history.services[SERVICE].ready == [Period(1, 4), Period(5, 6)]
    assert history.services[OTHER].listed == [Period(4, 6)]
    assert not endpoints.has_foreign(SERVICE), "a stale endpoint still belongs to the application"


@pytest.mark.parametrize(
    ("in_slice", "expected"),
    [
        (Period(10.4, 50.4), [Period(10, 50)]),
        (Period(9.9, 49.9), [Period(10, 50)]),
        (Period(20, 30), [Period(20, 30)]),
        (Period(20), [Period(20, 50)]),
        (Period(55), []),
    ],
)
def test_a_slice_that_follows_a_pod_takes_its_times(in_slice: Period, expected: list[Period]) -> None:
    history = PodHistory(WEB, new_pod().pod, ready=[Period(10, 50)], deleted=50)
    history.services[SERVICE] = Membership(ready=[in_slice])
    assert history.ready_behind(SERVICE) == expected


# -- which Services get requests


def with_second_service(behind: int, **spec: Any) -> Run:
    """Add the Service `other`, which has so many of the two pods that `web` has."""
    run = record(Sample(), "rollout", [])
    snapshot = run.application.snapshots[0]
    spec = {"type": "ClusterIP", "ports": [{"port": 1, "targetPort": 1, "protocol": "TCP"}], **spec}
    snapshot.objects[OTHER] = {**snapshot.objects[SERVICE], "spec": spec}
    snapshot.objects[OTHER]["metadata"] = {"name": "other", "namespace": "shop"}
    for history in snapshot.pods[:behind]:
        history.services[OTHER] = Membership([Period(0)], [Period(0)])
    return run


ROLE = {"role": "primary"}


@pytest.mark.parametrize(
    ("behind", "spec", "is_foreign", "outcome"),
    [
        (1, {}, False, "requests"),
        (1, {"selector": ROLE}, False, "requests"),
        (1, {"selector": ROLE}, True, "requests"),
        (1, {"selector": ROLE, "clusterIP": "None"}, False, "requests"),
        (2, {"selector": ROLE, "clusterIP": "None"}, False, "note"),
        (1, {"selector": {"apps.kubernetes.io/pod-index": "0"}, "clusterIP": "None"}, False, "note"),
        (1, {"internalTrafficPolicy": "Local"}, False, "not judged"),
        (2, {"internalTrafficPolicy": "Local"}, False, "note"),
        (0, {}, False, "not judged"),
        (0, {"selector": ROLE}, False, "not judged"),
        (0, {"selector": ROLE, "ports": []}, False, "not judged"),
        (0, {}, True, "note"),
        (1, {}, True, "not judged"),
        (0, {"type": "ExternalName"}, False, "note"),
        (0, {"clusterIP": "None", "ports": []}, False, "note"),
    ],
)
def test_a_service_gets_requests_if_its_slices_list_pods_of_the_application(
    behind: int, spec: Any, is_foreign: bool, outcome: str
) -> None:
    run = with_second_service(behind, **spec)
    if is_foreign:
        run.application.newest.with_foreign_endpoints.add(OTHER)
    verdict = decide(run)
    found = {
        "requests": [port.ref for port in scope.choose_ports(run, run.application.newest, Config()).ports],
        "note": [each.about for each in verdict.notes],
        "not judged": [each.about for each in verdict.unjudged if each.reason == "no-requests"],
    }
    assert [name for name, refs in found.items() if OTHER in refs] == [outcome]
    assert verdict.result == (INCONCLUSIVE if outcome == "not judged" else PASSED)


@pytest.mark.parametrize("spec", [{}, {"selector": ROLE}])
@pytest.mark.parametrize("is_simulated", [False, True])
def test_only_a_simulation_advises_a_real_run(spec: Any, is_simulated: bool) -> None:
    run = with_second_service(0, **spec)
    run.simulated = run.simulated if is_simulated else None
    (remark,) = decide(run).unjudged
    assert ("without `--simulate`" in remark.text) == is_simulated


# -- the causes of lost requests


def database(fault: str, lost: list[float], *primaries: tuple[int, float, float], **sample: Any) -> Run:
    """A real run whose Service has no selector. Each primary is the number of a pod, and its period.

    Pod 0 is on the struck worker, and is deleted at second 10. Pod 1 stays.
    """
    run = record(Sample(kind="StatefulSet", **sample), fault, lost)
    run.simulated, observed = None, run.application
    del observed.requests[0].service["spec"]["selector"]
    for history in observed.pods:
        history.services.clear()
    for number, start, end in primaries:
        observed.pods[number].services[SERVICE] = Membership([Period(start, end)], [Period(start, end)])
    return run


def reasons(run: Run) -> list[str]:
    verdict = decide(run)
    return [each.cause.reason for each in verdict.findings] + [each.reason for each in verdict.unjudged]


@pytest.mark.parametrize("fault", ["rollout", "drain", "power-off"])
def test_a_failover_is_an_outage_of_the_only_pod(fault: str) -> None:
    run = database(fault, [10.2, 17], (0, 0, 15), (1, 18, NEVER), pre_stop=0)
    (finding,) = decide(run).findings
    assert (
        finding.cause.reason == "one-replica"
        and "outages: [{object: Service shop/web" in finding.cause.change
    )


def test_an_upgrade_does_not_blame_the_selector_of_a_service_without_one() -> None:
    run = database("upgrade", [10.2, 17], (0, 0, 15), (1, 18, NEVER))
    (port,) = run.application.requests
    port.earlier.append(ServiceVersion(9.95, port.service, "http"))
    assert reasons(run) == ["one-replica"]


@pytest.mark.parametrize(("left_at", "expected"), [(14, ["one-replica"]), (40, [""])])
def test_a_promoted_replica_leaves_its_service_empty(left_at: float, expected: list[str]) -> None:
    """After the end of the drain, at second 30, nothing explains why the pod has left."""
    assert reasons(database("drain", [left_at + 1], (1, 0, left_at))) == expected


@pytest.mark.parametrize("fault", ["rollout", "power-off"])
def test_a_former_primary_does_not_explain_a_loss(fault: str) -> None:
    run = database(fault, [25 if fault == "power-off" else 21], (0, 0, 2), (1, 2, NEVER), pre_stop=0)
    assert reasons(run) == [""]


def test_a_new_pod_without_a_probe_is_blamed_only_in_its_own_service() -> None:
    assert reasons(database("rollout", [21], (1, 0, NEVER), has_probe=False)) == [""]
    both = database("rollout", [21], (1, 0, NEVER), (2, 20, NEVER), has_probe=False)
    assert reasons(both) == ["no-readiness-probe"]


def test_a_snapshot_tells_whether_a_service_has_only_some_pods() -> None:
    first, second, of_another = new_pod(), new_pod(), PodHistory(WEB._replace(name="cache"), new_pod().pod)
    first.services = {SERVICE: Membership(), OTHER: Membership()}
    second.services = {SERVICE: Membership()}
    snapshot = Snapshot("install", 0, {}, [first, second, of_another])
    assert (snapshot.has_some_pods(SERVICE), snapshot.has_some_pods(OTHER)) == (False, True)


@pytest.mark.parametrize("only_connects", [False, True])
def test_the_last_line_says_when_only_connections_were_tested(only_connects: bool) -> None:
    run = record(Sample(), "rollout", [])
    run.application.requests[0].only_connects = only_connects
    words = "For web:80, the run only tested that the port accepts connections."
    assert summary.headline(decide(run)).endswith(words) == only_connects
