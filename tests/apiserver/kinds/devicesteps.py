"""Writes of slices, claims and templates, with their outcomes. Both API servers get them."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from tests.apiserver.admission.optionalplugins import Step

SLICES = "/apis/resource.k8s.io/v1/resourceslices"
CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
TEMPLATES = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates"
_TERM = {"matchExpressions": [{"key": "rack", "operator": "Exists"}]}
_DEVICE = {"driver": "gpu.example", "pool": "p", "device": "d"}
_REQUEST = {"name": "r", "exactly": {"deviceClassName": "gpu", "tolerations": [{"key": "hot"}]}}
_CLAIM = {"devices": {"requests": [_REQUEST]}}


def _slice(code: int, expected: str, **spec: Any) -> Step:
    usual = {"driver": "gpu.example", "pool": {"name": "p", "resourceSliceCount": 1}}
    return Step(SLICES, {"metadata": {"name": "s"}, "spec": usual | spec}, code, expected)


def _device(code: int, expected: str, **device: Any) -> Step:
    return _slice(code, expected, allNodes=True, devices=[{"name": "d", **device}])


def _patch(path: str, code: int, expected: str, **body: Any) -> Step:
    return Step(path, body, code, expected, method="PATCH")


def _status(code: int, expected: str, **status: Any) -> Step:
    return _patch(f"{CLAIMS}/c/status", code, expected, status=status)


def _report(code: int, expected: str, **report: Any) -> Step:
    return _status(code, expected, devices=[_DEVICE | report])


def _allocation(**result: Any) -> Object:
    return {"devices": {"results": [{"request": "r", **_DEVICE, **result}]}}


STEPS = [
    _slice(422, "must have exactly one node selector term", nodeSelector={"nodeSelectorTerms": [_TERM] * 2}),
    _slice(422, "must have at least one node selector term", nodeSelector={}),
    _slice(422, "spec.nodeName: Invalid value", nodeName="No Name"),
    _slice(422, "must be either unset or set to true", nodeName="n", allNodes=False),
    _slice(422, '"{`nodeName`, `allNodes`}"', nodeName="n", allNodes=True),
    _slice(422, "spec.devices[0]: Required value", perDeviceNodeSelection=True, devices=[{"name": "d"}]),
    _device(422, "can only be set if `perDeviceNodeSelection`", nodeName="n"),
    _device(422, "compatible with semver.org", attributes={"firmware": {"version": "1.2"}}),
    _device(422, "attributes[model].string: Too long", attributes={"model": {"string": "x" * 65}}),
    _device(422, "taints[0].value: Invalid", taints=[{"key": "hot", "value": "?", "effect": "NoSchedule"}]),
    _device(201, '"timeAdded":"2', taints=[{"key": "hot", "effect": "NoSchedule"}]),
    _patch(
        f"{SLICES}/s", 200, "rack", spec={"allNodes": None, "nodeSelector": {"nodeSelectorTerms": [_TERM]}}
    ),
    _patch(f"{SLICES}/s", 422, "field is immutable", spec={"nodeSelector": None, "nodeName": "n"}),
    Step(
        TEMPLATES,
        {"metadata": {"name": "t"}, "spec": {"metadata": {"name": "n"}, "spec": _CLAIM}},
        422,
        "spec.metadata.name: Forbidden",
    ),
    Step(CLAIMS, {"metadata": {"name": "c"}, "spec": _CLAIM}, 201, '"operator":"Equal"'),
    _report(422, "must be an allocated device in the claim"),
    _status(422, "results[0].adminAccess: Forbidden", allocation=_allocation(adminAccess=True)),
    _status(422, "nodeSelectorTerms: Required", allocation={**_allocation(), "nodeSelector": {}}),
    _status(422, "config[0].source: Unsupported", allocation={"devices": {"config": [{"source": "x"}]}}),
    _status(200, '"device":"d"', allocation=_allocation()),
    _status(422, "Duplicate value", devices=[_DEVICE] * 2),
    _report(422, "data: Invalid value", data=[1]),
    _report(422, "conditions[0].reason: Required", conditions=[{"type": "Ready", "status": "True"}]),
    _report(422, "must be a valid address in CIDR form", networkData={"ips": ["10.0.0.1"]}),
    _report(422, 'canonical form ("2001:db8::1/64")', networkData={"ips": ["2001:DB8::1/64"]}),
    _report(200, "10.0.0.1/24", networkData={"ips": ["10.0.0.1/24"]}),
    _patch(
        f"{CLAIMS}/c/status", 200, '"metadata":{"creationTimestamp"', metadata={"annotations": {"a": "b"}}
    ),
    _status(200, '"status":{}', allocation=None),
]
