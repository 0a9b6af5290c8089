"""Requests whose outcomes depend on a feature gate. The real kube-apiserver confirms those for "off"."""

from __future__ import annotations

from typing import Any, NamedTuple

import httpx

from apimachinery.objects import Object

CORE = "/api/v1/namespaces/default"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
_CONTAINER = {"name": "c", "image": "i"}
_PORTS = [{"port": 80}]
_JOB = {"suspend": True, "template": {"spec": {"restartPolicy": "Never", "containers": [_CONTAINER]}}}
_STARTED = {"startTime": "2026-01-01T00:00:00Z", "conditions": [{"type": "Suspended", "status": "True"}]}


def _named(name: str, **fields: Any) -> Object:
    return {"metadata": {"name": name}, **fields}


def _template(**spec: Any) -> Object:
    return {"spec": {"template": {"spec": spec}}}


SET_UP = [
    ("POST", f"{CORE}/serviceaccounts", _named("default")),
    ("POST", f"{CORE}/configmaps", _named("big", data={"a": "a" * 200_000})),
    ("POST", "/api/v1/nodes", {"metadata": {"name": "n", "labels": {"topology.kubernetes.io/zone": "z"}}}),
    ("GET", "/api/v1/nodes/n", None),  # waits for the cache
    ("POST", f"{CORE}/pods", _named("p", spec={"containers": [_CONTAINER]})),
    ("PATCH", f"{CORE}/pods/p/status", {"status": {"nominatedNodeName": "n"}}),
    ("POST", f"{CORE}/pods/p/binding", _named("p", target={"name": "n"})),
    ("POST", JOBS, _named("new", spec=_JOB)),
    ("PATCH", f"{JOBS}/new", {"spec": {"template": {"metadata": {"annotations": {"a": "b"}}}}}),
    ("POST", JOBS, _named("started", spec=_JOB)),
    ("PATCH", f"{JOBS}/started/status", {"status": _STARTED}),
]


class Probe(NamedTuple):
    """The response has `text` if, and only if, the gate has the value `when`."""

    gate: str
    when: bool
    text: str
    path: str
    body: Object | None = None
    method: str = "GET"


PROBES = [
    Probe("APIResponseCompression", True, "gzip", f"{CORE}/configmaps/big"),
    Probe("ClearingNominatedNodeNameAfterBinding", False, '"nominatedNodeName"', f"{CORE}/pods/p"),
    Probe("ComponentFlagz", False, "status 404", "/flagz"),
    Probe("ComponentStatusz", False, "status 404", "/statusz"),
    Probe(
        "MutatingAdmissionPolicy", True, "mutatingadmissionpolicies", "/apis/admissionregistration.k8s.io/v1"
    ),
    Probe("OpenAPIEnums", True, '"enum"', "/openapi/v3/apis/policy/v1"),
    Probe("PodTopologyLabelsAdmission", True, "topology.kubernetes.io/zone", f"{CORE}/pods/p"),
    Probe("StorageVersionHash", True, "storageVersionHash", "/apis/policy/v1"),
    Probe(
        "WatchList",
        False,
        "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled",
        f"{CORE}/pods?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&labelSelector=a"
        "&continue=ends-it-either-way",
    ),
    Probe(
        "RelaxedServiceNameValidation",
        False,
        "a DNS-1035 label",
        f"{CORE}/services",
        _named("1st", spec={"ports": _PORTS}),
        "POST",
    ),
    Probe(
        "StrictIPCIDRValidation",
        False,
        "status 201",
        f"{CORE}/services",
        _named("zeros", spec={"ports": _PORTS, "externalIPs": ["010.0.0.1"]}),
        "POST",
    ),
    Probe(
        "TokenRequestServiceAccountUIDValidation",
        False,
        "status 201",
        f"{CORE}/serviceaccounts/default/token",
        {"metadata": {"uid": "other"}, "spec": {}},
        "POST",
    ),
    Probe(
        "MutablePodResourcesForSuspendedJobs",
        False,
        "field is immutable",
        f"{JOBS}/new",
        _template(containers=[{**_CONTAINER, "resources": {"requests": {"cpu": "1"}}}]),
        "PATCH",
    ),
    Probe(
        "MutableSchedulingDirectivesForSuspendedJobs",
        False,
        "field is immutable",
        f"{JOBS}/started",
        _template(nodeSelector={"a": "b"}),
        "PATCH",
    ),
]


async def observe_gates(http: httpx.AsyncClient) -> dict[str, bool]:
    """The value of each gate, as the behaviour of a fresh server shows it."""

    async def send(method: str, path: str, body: Object | None) -> httpx.Response:
        headers = {"content-type": "application/merge-patch+json"} if method == "PATCH" else {}
        return await http.request(method, path, json=body, headers=headers)

    for step in SET_UP:
        response = await send(*step)
        assert response.is_success, response.text
    values = {}
    for probe in PROBES:
        response = await send(probe.method, probe.path, probe.body)
        shown = f"status {response.status_code} {response.headers.get('content-encoding')} {response.text}"
        values[probe.gate] = (probe.text in shown) == probe.when
    return values
