"""What objects count for a quota, and in which scopes."""

from __future__ import annotations

import pytest

from apimachinery import extendedresources, quota
from apimachinery.kinds.pod.placement import PREFERRED, REQUIRED
from apimachinery.objects import Object
from apimachinery.persistentvolumes import CLASS_ANNOTATION
from apimachinery.podresources import format_amounts

DELETED = {"deletionTimestamp": "1970-01-01T00:01:00Z"}


@pytest.mark.parametrize(
    ("metadata", "now", "charged"),
    [
        (DELETED, 999, True),
        ({"deletionGracePeriodSeconds": 0}, 999, True),
        (DELETED | {"deletionGracePeriodSeconds": 0}, 61, False),
        (DELETED | {"deletionGracePeriodSeconds": 30}, 90, True),
        (DELETED | {"deletionGracePeriodSeconds": 30}, 91, False),
    ],
)
def test_a_pod_is_charged_until_its_grace_period_is_over(metadata: Object, now: int, charged: bool) -> None:
    usage = quota.pod_usage({"metadata": metadata, "spec": {}}, now)
    assert set(usage) == ({"count/pods", "pods"} if charged else {"count/pods"})


@pytest.mark.parametrize(
    ("name", "prefixes"),
    [
        ("cpu", ["", "requests.", "limits."]),
        ("hugepages-2Mi", ["", "requests."]),
        ("x.io/gpu", ["requests."]),
    ],
)
def test_the_names_of_a_resource(name: str, prefixes: list[str]) -> None:
    resources = {"requests": {name: "1"}, "limits": {name: "1"}}
    usage = quota.pod_usage({"metadata": {}, "spec": {"containers": [{"resources": resources}]}}, 0)
    assert set(usage) == {"pods", "count/pods", *(prefix + name for prefix in prefixes)}


@pytest.mark.parametrize(
    ("operator", "matching"),
    [("In", ["a"]), ("NotIn", ["", "b"]), ("Exists", ["a", "b"]), ("DoesNotExist", [""])],
)
@pytest.mark.parametrize(
    ("resource", "scope", "member"),
    [
        ("pods", "PriorityClass", "priorityClassName"),
        ("persistentvolumeclaims", "VolumeAttributesClass", "volumeAttributesClassName"),
    ],
)
def test_scopes_by_class(resource: str, scope: str, member: str, operator: str, matching: list[str]) -> None:
    requirement = {"scopeName": scope, "operator": operator, "values": ["a"]}
    scoped = {"spec": {"scopeSelector": {"matchExpressions": [requirement]}}}
    found = [name for name in ("", "a", "b") if quota.in_scope(scoped, {"spec": {member: name}}, resource)]
    assert found == matching
    assert not quota.in_scope(scoped, {}, "services")


@pytest.mark.parametrize(
    ("term", "crosses"),
    [({"namespaces": []}, False), ({"namespaces": ["a"]}, True), ({"namespaceSelector": {}}, True)],
)
def test_affinity_across_namespaces(term: Object, crosses: bool) -> None:
    scoped = {"spec": {"scopes": ["CrossNamespacePodAffinity", "NotTerminating"]}}
    required = {"podAffinity": {REQUIRED: [{}, term]}}
    preferred = {"podAntiAffinity": {PREFERRED: [{"podAffinityTerm": term}]}}
    for affinity in (required, preferred):
        assert quota.in_scope(scoped, {"spec": {"affinity": affinity}}) is crosses


@pytest.mark.parametrize(
    ("spec", "ports"),
    [
        ({"type": "ClusterIP"}, "0"),
        ({"type": "NodePort"}, "2"),
        ({"type": "LoadBalancer"}, "2"),
        ({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False}, "1"),
    ],
)
def test_node_ports(spec: Object, ports: str) -> None:
    usage = quota.service_usage({"spec": {"ports": [{}, {"nodePort": 30000}], **spec}})
    assert format_amounts(usage).get("services.nodeports", "0") == ports
    assert format_amounts(usage).get("services.loadbalancers", "0") == (
        "1" if spec["type"] == "LoadBalancer" else "0"
    )


@pytest.mark.parametrize(("allocated", "counted"), [("1", "2"), ("3", "3")])
def test_a_claim_counts_with_its_larger_size_for_the_annotated_class(allocated: str, counted: str) -> None:
    claim = {
        "metadata": {"annotations": {CLASS_ANNOTATION: "a"}},
        "spec": {"storageClassName": "b", "resources": {"requests": {"storage": "2"}}},
        "status": {"allocatedResources": {"storage": allocated}},
    }
    usage = format_amounts(quota.claim_usage(claim))
    assert usage["requests.storage"] == usage["a.storageclass.storage.k8s.io/requests.storage"] == counted


def test_devices_count_with_the_largest_alternative_of_each_request() -> None:
    every = {"exactly": {"deviceClassName": "a", "allocationMode": "All"}}
    some = {"firstAvailable": [{"deviceClassName": "a", "count": count} for count in (3, 2)]}
    usage = quota.device_usage({"spec": {"devices": {"requests": [every, some]}}}, 0.0, None)
    assert format_amounts(usage)["a.deviceclass.resource.k8s.io/devices"] == "35"


def generated(name: str, created: str, pod_uid: str = "p") -> Object:
    owner = {"kind": "Pod", "name": "p", "uid": pod_uid, "controller": True}
    metadata = {"name": name, "creationTimestamp": created, "ownerReferences": [owner]}
    requests = [{"exactly": {"deviceClassName": "gpu", "count": 3}}]
    marked = metadata | {"annotations": {extendedresources.GENERATED: "true"}}
    return {"metadata": marked, "spec": {"devices": {"requests": requests}}}


@pytest.mark.parametrize(
    ("claim", "named_by_pod", "expected"),
    [
        (generated("early", "2025"), "", "1"),
        (generated("late", "2027"), "", "3"),
        (generated("late", "2027"), "late", "1"),
        (generated("early", "2025"), "other", "3"),
        (generated("early", "2025"), "deleted", "1"),
        (generated("early", "2025", pod_uid="former"), "", "3"),
        ({"spec": generated("", "")["spec"]}, "", "3"),
    ],
)
def test_only_one_claim_of_a_pod_counts_less_by_the_pods_requests(
    claim: Object, named_by_pod: str, expected: str
) -> None:
    device_class = {"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "example.com/gpu"}}
    pod = {
        "metadata": {"uid": "p"},
        "spec": {"containers": [{"resources": {"requests": {"example.com/gpu": "2"}}}]},
        "status": {"extendedResourceClaimStatus": {"resourceClaimName": named_by_pod}},
    }
    related = quota.Related(lambda _: device_class, lambda *_: pod, lambda _: [generated("other", "2026")])
    usage = format_amounts(quota.device_usage(claim, 0.0, related))
    assert usage["requests.example.com/gpu"] == expected
    assert usage["requests.deviceclass.resource.kubernetes.io/gpu"] == "3"
