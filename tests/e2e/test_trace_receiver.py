"""A receiver that is not ours gets one connected trace, also from a control plane of static pods."""

from __future__ import annotations

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from deploy.access.control import Control
from deploy.plan.state import State
from deploy.system import namespaces
from deploy.topology import TOPOLOGIES, load
from hardway.testing import eventually
from tests.e2e.cluster import Cluster
from tests.support.traces import receiving

ADDRESS = load(TOPOLOGIES / "lab.yaml").host("balancer").address
PORT = 4317
DAEMONS = {"apiserver", "etcd", "kube-controller-manager", "kube-scheduler", "kubelet"}
pytestmark = pytest.mark.own_cluster(
    hosts=("controller-0", "worker-0", "balancer"),
    controlPlane="pods",
    tracing=True,
    tracingEndpoint=f"{ADDRESS}:{PORT}",
)


def test_one_trace_of_five_daemons(cluster: Cluster) -> None:
    """The cluster has come up without its receiver, which now starts in the balancer's network."""
    balancer = Control("balancer", State("e2e", cluster.state).socket("balancer")).pid()
    with contextlib.ExitStack() as stack:
        with ThreadPoolExecutor(1) as thread:  # a network namespace belongs to a thread
            thread.submit(namespaces.enter_network, f"/proc/{balancer}/ns/net").result()
            receiver = thread.submit(stack.enter_context, receiving(ADDRESS, PORT)).result()
        cluster.kubectl("create", "deployment", "web", "--image=busybox:1.35", "--", "sleep", "999")
        cluster.kubectl("rollout", "status", "deployment/web")
        annotations = cluster.get("deployment/web")["metadata"]["annotations"]
        trace = annotations["tracing.k8s.io/traceparent"].split("-")[1]

        def daemons_and_roots() -> tuple[set[str], list[str]]:
            spans = {span.id: span for span in receiver.spans if span.trace == trace}
            daemons = {span.attributes["service.name"] for span in spans.values()}
            return daemons, [span.name for span in spans.values() if span.parent not in spans]

        wanted = (DAEMONS, ["POST /apis/apps/v1/namespaces/{:namespace}/deployments"])
        try:
            eventually(lambda: daemons_and_roots() == wanted)
        except TimeoutError:
            assert daemons_and_roots() == wanted
    assert f"Trace {trace} was sent to {ADDRESS}" in cluster.hardway("story", "deployment/web")
