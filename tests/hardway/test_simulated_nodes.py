"""Ordinary workloads at level `nodes`, on nodes that the test describes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from apimachinery.objects import Object
from hardway.testing import Cluster, Namespace, eventually, leftovers, start
from hardway.testing.exploring.baseline import Baseline, StepRecord
from hardway.testing.exploring.environment import Environment
from hardway.testing.exploring.scenario import Scenario
from hardway.testing.exploring.state import Snapshot, State
from hardway.testing.nodes import ZONE
from tests.real.control import certificates

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

DATABASE = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsNonRoot: true}
      containers: [{name: c, image: db, volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with contextlib.closing(start("nodes", nodes=0)) as running:
        yield running


@pytest.fixture
def namespace(cluster: Cluster) -> Iterator[Namespace]:
    """Its nodes go first, so no kubelet is left to confirm the deletion of its pods."""
    made = cluster.namespace()
    yield made
    cluster.sweep(made)
    made.delete()
    cluster.wait_gone()
    assert not made.list("v1", "Node")
    eventually(lambda: not made.list("v1", "PersistentVolume"))


def core(kind: str, name: str, **spec: Any) -> Object:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def pod(name: str, resources: Object, **spec: Any) -> Object:
    return core("Pod", name, containers=[{"name": "c", "image": "any", "resources": resources}], **spec)


def load_balancer(name: str, **spec: Any) -> Object:
    return core("Service", name, type="LoadBalancer", ports=[{"port": 80}], **spec)


def address_of(namespace: Namespace, service: Object) -> str:
    return eventually(lambda: namespace.get(service)["status"]["loadBalancer"]["ingress"][0]["ip"])


def test_a_database_gets_volumes_that_can_grow(namespace: Namespace) -> None:
    namespace.add_nodes()
    namespace.wait_for(namespace.apply(DATABASE), {"status": {"readyReplicas": 2}})
    claim = namespace.get("v1", "PersistentVolumeClaim", "data-db-0")
    namespace.patch(claim, {"spec": {"resources": {"requests": {"storage": "2Gi"}}}})
    namespace.wait_for(claim, {"status": {"capacity": {"storage": "2Gi"}}})


def test_a_claim_that_waits_for_its_pod_is_no_left_over(namespace: Namespace) -> None:
    namespace.add_nodes()
    namespace.wait_for(namespace.apply(DATABASE), {"status": {"readyReplicas": 2}})
    path = f"/api/v1/namespaces/{namespace.name}/persistentvolumeclaims/data-db-0"
    assert namespace.api.request("DELETE", path)["metadata"]["finalizers"]
    assert leftovers.release(namespace.api, namespace.name) == []
    assert namespace.api.find(path) is None


def test_load_balancers_without_a_class_get_addresses(namespace: Namespace) -> None:
    foreign = namespace.create(load_balancer("foreign", loadBalancerClass="example.com/own"))
    ours = namespace.apply(
        [load_balancer("a"), load_balancer("b"), load_balancer("c", loadBalancerIP="192.0.2.7")]
    )
    assert [address_of(namespace, service) for service in ours] == ["198.18.0.1", "198.18.0.2", "192.0.2.7"]
    assert not namespace.get(foreign)["status"]["loadBalancer"]


def test_an_approved_request_is_signed(namespace: Namespace) -> None:
    path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
    signer = "kubernetes.io/kube-apiserver-client"
    spec = {"request": certificates.request("CN=jane"), "signerName": signer, "usages": ["client auth"]}
    request = namespace.api.create(path, {"metadata": {"name": "jane"}, "spec": spec})
    request["status"] = {"conditions": [{"type": "Approved", "status": "True"}]}
    namespace.api.request("PUT", f"{path}/jane/approval", request)
    signed = namespace.wait_for(request, lambda found: found["status"].get("certificate"))
    assert "jane" in str(certificates.issued(signed))


def test_nodes_are_as_described(namespace: Namespace) -> None:
    size = {"cpu": "64500m", "example.com/gpu": "2"}
    added = namespace.add_nodes(3, zones=["a", "b"], taints=["db=only:NoSchedule"], resources=size)
    assert [node["metadata"]["labels"][ZONE] for node in added] == ["a", "b", "a"]
    assert size.items() <= added[0]["status"]["allocatable"].items()
    where = {
        "nodeSelector": {ZONE: "b", "kubernetes.io/os": "linux"},
        "tolerations": [{"key": "db", "value": "only"}],
    }
    large = namespace.wait_for(namespace.create(pod("large", {"limits": size}, **where)), "Ready")
    assert large["spec"]["nodeName"] == added[1]["metadata"]["name"]
    refused = namespace.wait_for(namespace.create(pod("plain", {})), "PodScheduled=False")
    assert "3 node(s) had untolerated taint" in refused["status"]["conditions"][0]["message"]


def test_any_node_is_simulated_unless_it_opts_out(namespace: Namespace) -> None:
    broken = core("Node", "broken") | {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}
    silent = core("Node", "silent")
    silent["metadata"]["annotations"] = {"simulate.hardway.dev/run": "false"}
    small = core("Node", "small") | {"status": {"allocatable": {"cpu": "1", "example.com/gpu": "1"}}}
    namespace.apply([broken, silent, small])
    capacity = namespace.wait_for(small, "Ready")["status"]["capacity"]
    assert (capacity["cpu"], capacity["example.com/gpu"], capacity["pods"]) == ("1", "1", "110")
    assert not any(namespace.get(node)["status"].get("addresses") for node in (broken, silent))


def test_a_declared_device_goes_from_pod_to_pod(namespace: Namespace) -> None:
    large = {"attributes": {"model": "large"}, "capacity": {"memory": "80Gi"}}
    namespace.add_nodes(
        devices={"gpu.example.com": [{"attributes": {"model": "small"}}, large], "nic.example.com": 1}
    )
    selector = {"cel": {"expression": "device.attributes['gpu.example.com'].model == 'large'"}}
    request = {"name": "r", "exactly": {"deviceClassName": "gpu.example.com", "selectors": [selector]}}
    template = core("ResourceClaimTemplate", "t", spec={"devices": {"requests": [request]}})
    namespace.create(template | {"apiVersion": "resource.k8s.io/v1"})
    claims = [{"name": "gpu", "resourceClaimTemplateName": "t"}]
    first, second = (pod(name, {"claims": [{"name": "gpu"}]}, resourceClaims=claims) for name in "pq")
    namespace.wait_for(namespace.create(first), "Ready")
    namespace.wait_for(namespace.create(second), "PodScheduled=False")
    namespace.delete(first)
    namespace.wait_for(second, "Ready")


def test_explored_runs_with_volumes_and_addresses_are_equal() -> None:
    zoned = [core("Node", zone) | {"metadata": {"name": zone, "labels": {ZONE: zone}}} for zone in "ab"]
    states = []
    with contextlib.closing(Environment(Scenario((), "nodes", nodes=1, install=tuple(zoned)))) as environment:
        namespace = environment.namespace
        for order in ("ab", "ba"):
            for name in order:
                address_of(namespace, namespace.create(load_balancer(name)))
            namespace.wait_for(namespace.apply(DATABASE), {"status": {"availableReplicas": 2}})
            environment.moved()
            states.append(environment.snapshot())
            assert environment.clean()
    assert len(State(states[0]).groups["PersistentVolume pvc-<id>"]) == 2
    first, second = (StepRecord(Snapshot({}), each, each) for each in states)
    assert not Baseline([[first]]).judge(0, second)
