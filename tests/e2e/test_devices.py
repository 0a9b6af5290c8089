"""A container gets devices from a DRA driver and a device plugin, and keeps them over a kubelet's restart.

The same two programs run under our kubelet and under the real one.
"""

from __future__ import annotations

import json
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from apimachinery.objects import Object
from hardway.testing import nodes
from tests.e2e import devicedrivers
from tests.e2e.cluster import SMALL, Cluster, eventually
from tests.kubelet.deviceplugin import RESOURCE
from tests.kubelet.dradriver import NAME

OURS, REAL = "worker-0", "worker-1"
pytestmark = [
    pytest.mark.own_cluster(hosts=SMALL, real_kubelets=[REAL]),
    pytest.mark.timeout(600),
    pytest.mark.minutes(2),
]

TEMPLATE = {
    "apiVersion": "resource.k8s.io/v1",
    "kind": "ResourceClaimTemplate",
    "metadata": {"name": "gpu"},
    "spec": {"spec": {"devices": {"requests": [{"name": "a", "exactly": {"deviceClassName": NAME}}]}}},
}
USE_DEVICES = """
echo $CLAIM $GPUS
for device in /dev/gpu-*; do [ -c $device ] && echo $device:$(head -c 4 $device | wc -c); done
grep -o /by-cdi /proc/mounts || true
"""


def build_pod(name: str, node: str, *, with_claim: bool) -> Object:
    resources: Object = {"limits": {RESOURCE: 1}}
    command = ["sh", "-c", "until [ -e /exit ]; do sleep 1; done"]
    spec: Object = {
        "terminationGracePeriodSeconds": 1,
        "nodeSelector": {"kubernetes.io/hostname": node},
        "containers": [{"name": "c", "image": "busybox:1.35", "command": command, "resources": resources}],
    }
    if with_claim:
        resources["claims"] = [{"name": "gpu", "request": "a"}]
        spec["resourceClaims"] = [{"name": "gpu", "resourceClaimTemplateName": "gpu"}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def create(cluster: Cluster, *items: Object) -> None:
    cluster.kubectl(
        "apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )


def start_drivers(cluster: Cluster, node: str) -> Future[str]:
    command = (*cluster.python_with_tests(node), "-m", devicedrivers.__name__)
    pool = ThreadPoolExecutor()
    output = pool.submit(cluster.on_host, node, *command, timeout=devicedrivers.LIFETIME + 30)
    pool.shutdown(wait=False)  # after a failure, they end with their host
    eventually("the plugin is registered", lambda: output.done() or has_plugin(cluster, node))
    assert not output.done(), output.result()
    return output


def has_plugin(cluster: Cluster, node: str) -> bool:
    return bool(cluster.get("node", node)["status"]["allocatable"][RESOURCE] == "2")


def devices_in(cluster: Cluster, pod: str, restarts: int = 0) -> list[str]:
    def is_running() -> bool:
        (status,) = cluster.get("pod", pod)["status"]["containerStatuses"]
        assert status["ready"] and status["restartCount"] == restarts, status
        return True

    eventually(f"{pod} runs", is_running)
    return cluster.kubectl("exec", pod, "--", "sh", "-c", USE_DEVICES).split()


@pytest.mark.parametrize("node", [OURS, REAL], ids=["ours", "real"])
def test_a_pod_keeps_its_devices(cluster: Cluster, node: str) -> None:
    metrics = cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/metrics")
    assert ('go_info{version="go1.' in metrics) is (node == REAL)
    output = start_drivers(cluster, node)
    first, second = f"{node}-first", f"{node}-second"
    published = nodes.build_slice(cluster.get("node", node), NAME, [{"name": "a"}])
    create(
        cluster, nodes.build_device_class(NAME), published, TEMPLATE, build_pod(first, node, with_claim=True)
    )
    claim, given, *seen = devices_in(cluster, first)
    assert claim.startswith(f"{first}-gpu-") and seen == ["/dev/gpu-a:4", f"/dev/gpu-{given}:4", "/by-cdi"]

    create(cluster, build_pod(second, node, with_claim=True))
    eventually("why names the holder", lambda: claim in cluster.hardway("why", second, code=None))
    cluster.kubectl("delete", "pod", second)

    cluster.hardway("restart", node, "kubelet")
    eventually("the old slices are deleted", lambda: not cluster.get("resourceslices")["items"])
    eventually("the container runs on", lambda: devices_in(cluster, first) == [claim, given, *seen])
    cluster.kubectl("exec", first, "--", "touch", "/exit", code=None)  # the exit may end this command too
    assert devices_in(cluster, first, restarts=1) == [claim, given, *seen]
    eventually("the plugin is registered again", lambda: has_plugin(cluster, node))
    create(cluster, build_pod(second, node, with_claim=False))
    (other,) = {"x", "y"} - {given}
    assert devices_in(cluster, second) == [other, f"/dev/gpu-{other}:4"]

    cluster.kubectl("delete", "pod", first, second)
    calls = [f"prepare {claim}", f"unprepare {claim}", f"allocate {given}", f"allocate {other}"]
    assert "\n".join(calls) in output.result()
    eventually("the claim is deleted", lambda: not cluster.get("resourceclaims")["items"])
