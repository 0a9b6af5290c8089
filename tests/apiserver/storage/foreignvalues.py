"""Values that an older Kubernetes or another program has put into etcd, and what a server makes of them.

`test_foreign_values.py` runs them on our server, and `tests/real/test_kube_apiserver.py` on the real one.
"""

from __future__ import annotations

from dataclasses import dataclass

import orjson

from apimachinery.objects import Object, dig
from apiserver.request import protobuf

PEARS = "/apis/a.test/v1/namespaces/default/pears"
_EMBEDDED = {
    "type": "object",
    "x-kubernetes-embedded-resource": True,
    "x-kubernetes-preserve-unknown-fields": True,
}
_SCHEMA = {"type": "object", "properties": {"one": _EMBEDDED, "many": {"type": "array", "items": _EMBEDDED}}}
CRD = {
    "metadata": {"name": "pears.a.test"},
    "spec": {
        "group": "a.test",
        "scope": "Namespaced",
        "names": {"kind": "Pear", "plural": "pears"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": _SCHEMA}}],
    },
}


@dataclass(frozen=True)
class Case:
    key: str
    value: bytes
    path: str
    expected: Object  # by the dotted path of a field; None if it must be absent

    def fields_of(self, served: Object) -> Object:
        return {path: dig(served, *path.split(".")) for path in self.expected}


_NAMED = {"name": "a", "namespace": "default"}
_MALFORMED = {"annotations": {"port": 80, "fine": "yes"}, "labels": {"invalid": "a b"}, "colour": "red"}


def _pear(fields: Object, expected: Object) -> Case:
    pear = {"apiVersion": "a.test/v1", "kind": "Pear", "metadata": _NAMED, **fields}
    return Case("/registry/a.test/pears/default/a", orjson.dumps(pear), f"{PEARS}/a", expected)


def _in_each_encoding(stored: Object, resource: str, expected: dict[str, Object]) -> dict[str, Case]:
    """`expected` has the fields for each API version that serves the object."""
    version = stored["apiVersion"]
    kind = stored["kind"]
    values = {
        "JSON": orjson.dumps(stored),
        "JSON with a newline": orjson.dumps(stored) + b"\n",
        "protobuf": protobuf.enveloped(version, kind, protobuf.item(stored, version, kind)),
    }
    cases = {}
    for served, fields in expected.items():
        path = f"/{'api' if served == 'v1' else 'apis'}/{served}/namespaces/default/{resource}/a"
        for encoding, value in values.items():
            case = Case(f"/registry/{resource}/default/a", value, path, {"apiVersion": served, **fields})
            cases[f"{kind} in {encoding}, read as {served}"] = case
    return cases


_EVENT = {
    "apiVersion": "events.k8s.io/v1",
    "kind": "Event",
    "metadata": _NAMED,
    "note": "hello",
    "regarding": _NAMED,
}
_MEMORY = '[{"type":"Resource","resource":{"name":"memory","targetAverageUtilization":70}}]'
_AUTOSCALER = {
    "apiVersion": "autoscaling/v1",
    "kind": "HorizontalPodAutoscaler",
    "metadata": {**_NAMED, "annotations": {"autoscaling.alpha.kubernetes.io/metrics": _MEMORY}},
    "spec": {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "maxReplicas": 3,
        "targetCPUUtilizationPercentage": 60,
    },
}


def _utilization(resource: str, percent: int) -> Object:
    target = {"type": "Utilization", "averageUtilization": percent}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


CASES = {
    "malformed metadata": _pear(
        {"metadata": {**_NAMED, **_MALFORMED}},
        {"metadata.annotations": None, "metadata.colour": None, "metadata.labels": {"invalid": "a b"}},
    ),
    "unknown metadata": _pear({"metadata": {**_NAMED, "colour": "red"}}, {"metadata.colour": None}),
    "no generation": _pear({}, {"metadata.generation": 1}),
    "a generation": _pear({"metadata": {**_NAMED, "generation": 7}}, {"metadata.generation": 7}),
    "malformed embedded resources": _pear(
        {"one": {"apiVersion": 1, "kind": "A", "data": 2}, "many": [{"metadata": _MALFORMED}]},
        {"one": {"kind": "A", "data": 2}, "many": [{"metadata": {"labels": {"invalid": "a b"}}}]},
    ),
    **_in_each_encoding(
        _EVENT,
        "events",
        {
            "v1": {"message": "hello", "involvedObject": _NAMED, "note": None},
            "events.k8s.io/v1": {"note": "hello", "regarding": _NAMED, "message": None},
        },
    ),
    **_in_each_encoding(
        _AUTOSCALER,
        "horizontalpodautoscalers",
        {
            "autoscaling/v1": {
                "spec": {**_AUTOSCALER["spec"], "minReplicas": 1},
                "metadata.annotations": _AUTOSCALER["metadata"]["annotations"],
            },
            "autoscaling/v2": {
                "spec.metrics": [_utilization("memory", 70), _utilization("cpu", 60)],
                "spec.minReplicas": 1,
                "metadata.annotations": None,
            },
        },
    ),
}
