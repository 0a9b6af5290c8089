"""A real container gets a device from a DRA driver, and keeps it over a restart of the kubelet."""

from __future__ import annotations

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from hardway.testing import nodes
from tests.e2e.cluster import Cluster, eventually
from tests.kubelet import dradriver

WORKER = "worker-0"
pytestmark = [pytest.mark.own_cluster(hosts=("controller-0", WORKER, "balancer")), pytest.mark.timeout(600)]

WORKLOAD = """
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: gpu}
spec: {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: gpu.example.com}}]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  terminationGracePeriodSeconds: 1
  resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]
  containers:
  - name: c
    image: busybox:1.35
    command: [sh, -c, "until [ -e /exit ]; do sleep 1; done"]
    resources: {claims: [{name: gpu, request: a}]}
"""
USE_DEVICE = "echo $CLAIM /dev/gpu-*; head -c 4 /dev/gpu-a | wc -c"


def runs_after(cluster: Cluster, restarts: int) -> bool:
    (status,) = cluster.get("pod", "p")["status"]["containerStatuses"]
    return status["ready"] and status["restartCount"] == restarts


def test_a_pod_keeps_its_device(cluster: Cluster) -> None:
    command = (sys.executable, dradriver.__file__, "/var/lib/kubelet", "/var/run/cdi")
    pool = ThreadPoolExecutor()
    driver = pool.submit(cluster.on_host, WORKER, *command, timeout=330)
    pool.shutdown(wait=False)  # after a failure, the driver ends with its host
    published = nodes.build_slice(cluster.get("node", WORKER), dradriver.NAME, [{"name": "a"}])
    for manifest in (json.dumps(nodes.build_device_class(dradriver.NAME)), json.dumps(published), WORKLOAD):
        cluster.kubectl("create", "-f", "-", stdin=manifest)

    eventually("the pod runs", lambda: driver.done() or runs_after(cluster, 0))
    assert not driver.done(), driver.result()
    claim, *seen = cluster.kubectl("exec", "p", "--", "sh", "-c", USE_DEVICE).split()
    assert claim.startswith("p-gpu-") and seen == ["/dev/gpu-a", "4"]

    cluster.hardway("restart", "kubelet")
    eventually("the old slices are deleted", lambda: not cluster.get("resourceslices")["items"])
    eventually("it is told to exit", lambda: cluster.kubectl("exec", "p", "--", "touch", "/exit") == "")
    eventually("the container runs again", lambda: runs_after(cluster, 1))
    assert cluster.kubectl("exec", "p", "--", "sh", "-c", USE_DEVICE).split() == [claim, *seen]

    cluster.kubectl("delete", "pod", "p")
    assert driver.result().splitlines()[:2] == [f"prepare {claim}", f"unprepare {claim}"]
    eventually("the claim is deleted", lambda: not cluster.get("resourceclaims")["items"])
