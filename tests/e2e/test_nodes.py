"""Changes of a node: its runtime dies, it gets a certificate and a static pod, it is removed and returns."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
import yaml

from apimachinery.objects import Object
from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually

pytestmark = [groups.NODES, pytest.mark.minutes(2)]
NODE, CONFIG = "worker-2", "/etc/kubernetes/kubelet-config.yaml"
SCHEDULED = "/run/systemd/shutdown/scheduled"
HERE = ("--image=busybox:1.35", "--overrides", json.dumps({"spec": {"nodeName": NODE}}))
STATIC = """
apiVersion: v1
kind: Pod
metadata: {name: manifest, namespace: default}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "busybox:1.35", command: [sleep, "3600"]}]
"""


def ready(cluster: Cluster) -> Object:
    conditions = cluster.get("node", NODE)["status"]["conditions"]
    found: Object = next(each for each in conditions if each["type"] == "Ready")
    return found


def until_ready(cluster: Cluster) -> None:
    eventually(f"{NODE} is ready", lambda: ready(cluster)["status"] == "True", 120)


def put(cluster: Cluster, path: str, text: str) -> None:
    cluster.on_host(NODE, "sh", "-c", f'mkdir -p "$(dirname {path})"; printf %s "$1" > {path}', "sh", text)


@pytest.fixture
def configured(cluster: Cluster) -> Iterator[Cluster]:
    """A kubelet that requests its serving certificate, keeps short logs, and shuts down gracefully."""
    before = cluster.on_host(NODE, "cat", CONFIG)
    fields = {"serverTLSBootstrap": True, "shutdownGracePeriod": "20s"}
    fields |= {"containerLogMaxSize": "16Ki", "containerLogMaxFiles": 2}
    put(cluster, CONFIG, yaml.safe_dump({**yaml.safe_load(before), **fields}))
    cluster.hardway("restart", NODE, "kubelet")
    yield cluster
    cluster.on_host(NODE, "rm", "-f", SCHEDULED)
    put(cluster, CONFIG, before)
    cluster.hardway("restart", NODE, "kubelet")
    until_ready(cluster)


def test_a_manifest_becomes_a_pod_and_leaves_with_its_file(cluster: Cluster) -> None:
    path = "/etc/kubernetes/manifests/one.yaml"
    put(cluster, path, STATIC)
    mirror = f"pod/manifest-{NODE}"

    def runs() -> bool:
        found = cluster.kubectl("get", mirror, "-o", "jsonpath={.status.phase}", code=None)
        return found == "Running"

    eventually("the mirror runs", runs, 90)
    cluster.on_host(NODE, "rm", path)
    eventually("gone", lambda: "NotFound" in cluster.kubectl("get", mirror, code=None), 90)


def test_containers_outlive_their_runtime(cluster: Cluster) -> None:
    cluster.kubectl("run", "survivor", *HERE, "--", "sh", "-c", "while :; do sleep 1; done")
    try:
        cluster.kubectl("wait", "--for=condition=Ready", "pod/survivor", "--timeout=120s")
        cluster.hardway("stop", NODE, "containerd")
        eventually("NotReady", lambda: "container runtime is down" in ready(cluster)["message"], 120)
        assert (ready(cluster)["status"], ready(cluster)["reason"]) == ("False", "KubeletNotReady")
        cluster.hardway("start", NODE, "containerd")
        until_ready(cluster)
        status = cluster.get("pod", "survivor")["status"]["containerStatuses"][0]
        assert status["restartCount"] == 0 and "running" in status["state"]
        assert cluster.kubectl("exec", "survivor", "--", "echo", "here").strip() == "here"
    finally:
        cluster.kubectl("delete", "pod", "survivor", "--now", "--timeout=90s")


def test_a_serving_certificate_is_approved_and_a_going_node_stops_its_pods(configured: Cluster) -> None:
    cluster = configured
    cluster.kubectl("run", "guest", "--restart=Never", *HERE, "--", "sh", "-c", "echo up; exec sleep 3600")
    talk = "seq 9999; until test -e /tmp/go; do sleep 0.2; done; seq 10000 10002; exec sleep 3600"
    cluster.kubectl("run", "talker", "--restart=Never", *HERE, "--", "sh", "-c", talk)

    def asked() -> list[Object]:
        listed = cluster.get("certificatesigningrequests")["items"]
        return [each for each in listed if each["spec"]["signerName"] == "kubernetes.io/kubelet-serving"]

    eventually("a request", lambda: len(asked()) == 1, 90)
    assert asked()[0]["spec"]["username"] == f"system:node:{NODE}"
    cluster.kubectl("certificate", "approve", asked()[0]["metadata"]["name"])
    cluster.kubectl("wait", "--for=condition=Ready", "pod/guest", "--timeout=120s")
    eventually("served", lambda: cluster.kubectl("logs", "guest", code=None) == "up\n", 120)
    files = ("sh", "-c", "cd /var/log/pods/default_talker_*/talker && ls | wc -l")
    eventually("the log is set aside", lambda: cluster.on_host(NODE, *files, code=None).strip() == "2", 90)
    cluster.kubectl("exec", "talker", "--", "touch", "/tmp/go")
    eventually(
        "the new one is written",
        lambda: cluster.kubectl("logs", "talker", "--tail=2") == "10001\n10002\n",
        90,
    )
    put(cluster, SCHEDULED, "MODE=poweroff")
    try:
        eventually("node says so", lambda: "node is shutting down" in ready(cluster)["message"], 90)
        eventually(
            "pod terminated", lambda: cluster.get("pod", "guest")["status"].get("reason") == "Terminated", 90
        )
        assert cluster.get("pod", "guest")["status"]["phase"] == "Failed"
        cluster.on_host(NODE, "rm", SCHEDULED)
        until_ready(cluster)
    finally:
        cluster.kubectl("delete", "pod", "guest", "talker", "--now", "--timeout=90s")
        cluster.kubectl("delete", "csr", "--all")
