"""`make down` leaves the machine as it was, and keeps the cluster's state."""

from __future__ import annotations

import json
import os
import signal
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from deploy import topology
from deploy.access.control import Control
from deploy.plan.state import State
from tests.deploy.archives import oci
from tests.e2e import machine
from tests.e2e.cluster import Cluster, run, small_topology
from tests.e2e.smallcluster import small_cluster
from tests.support import skopeo

NAME = f"down{os.getpid()}"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """A cluster that has not started yet, on a machine of its own."""
    with tempfile.TemporaryDirectory(prefix="hardway-e2e-") as folder, machine.private() as front:
        made = Cluster(small_topology(Path(folder), NAME), Path(folder) / "state", front)
        yield made
        made.hardway("clean")


@pytest.mark.needs("root", "nft")
def test_a_private_machine_does_not_change_when_another_cluster_stops(tmp_path: Path) -> None:
    other = State("other", tmp_path)
    with ExitStack() as other_cluster:
        other_cluster.enter_context(other.lock())
        other_cluster.callback(other.forget)
        other.run.mkdir()
        other.router_netns.touch()
        run(["unshare", f"--net={other.router_netns}", "true"])
        other_cluster.callback(run, ["umount", str(other.router_netns)])
        with machine.private() as front:
            before = machine.traces(front, NAME)
            assert str(other.router_netns) in Path("/proc/self/mounts").read_text()
            other_cluster.close()
            assert machine.traces(front, NAME) == before


@pytest.mark.needs("containerd", "skopeo")
def test_down_leaves_nothing_and_up_finds_everything(cluster: Cluster, tmp_path: Path) -> None:
    kubectl = [*cluster.front, "kubectl", f"--kubeconfig={cluster.kubeconfig}"]
    stored = f"docker://{topology.load(cluster.topology).local_registry_name}/kept:1"
    before = machine.traces(cluster.front, NAME)
    cluster.hardway("up")
    during = machine.traces(cluster.front, NAME)
    assert {name for name in before if before[name] != during[name]} == {
        "mounts",
        "processes",
        "listeners",
        "cgroups",
    }
    run([*kubectl, "create", "configmap", "kept", "--from-literal=a=b"])
    archive = f"oci-archive:{oci(tmp_path / 'kept.tar')}"
    run([*cluster.front, *skopeo.COPY, archive, stored])
    cluster.hardway("down")
    assert machine.traces(cluster.front, NAME) == before
    cluster.hardway("up")
    assert run([*kubectl, "get", "configmap", "kept", "-o", "jsonpath={.data.a}"]) == "b"
    assert "layers" in run([*cluster.front, "skopeo", "inspect", "--raw", "--tls-verify=false", stored])


@pytest.mark.needs("containerd")
def test_up_starts_a_host_that_is_still_shutting_down(tmp_path: Path) -> None:
    """An interrupted `down` leaves such a host. A frozen unit makes its shutdown last some seconds."""
    cluster = Cluster(small_topology(tmp_path, NAME), tmp_path / "state")
    control = Control("controller-0", State(NAME, cluster.state).socket("controller-0"))
    try:
        cluster.hardway("up")
        old_pid = control.pid()
        control.call("signal", unit="scheduler", signal=signal.SIGSTOP)
        control.call("shutdown")
        cluster.hardway("up")
        assert control.pid() != old_pid
        assert cluster.kubectl("get", "--raw", "/readyz") == "ok"
    finally:
        cluster.hardway("clean")


@pytest.mark.needs("containerd")
def test_clean_lets_a_pod_finish_its_writes_to_a_shared_folder(tmp_path: Path) -> None:
    (shared := tmp_path / "shared").mkdir()
    cluster = Cluster(small_topology(tmp_path, NAME), tmp_path / "state")
    document = yaml.safe_load(cluster.topology.read_text())
    document["shares"] = [{"folder": str(shared), "at": "/data", "writable": True}]
    cluster.topology.write_text(yaml.safe_dump(document))
    script = "trap 'sleep 1; echo saved > /data/file; exit' TERM; touch /tmp/ready; sleep 600 & wait"
    container = {
        "name": "writer",
        "image": "busybox:1.35",
        "command": ["sh", "-c", script],
        "readinessProbe": {"exec": {"command": ["cat", "/tmp/ready"]}, "periodSeconds": 1},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    spec = {"containers": [container], "volumes": [{"name": "data", "hostPath": {"path": "/data"}}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer"}, "spec": spec}
    try:
        cluster.hardway("up")
        cluster.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(pod))
        cluster.kubectl("wait", "pod/writer", "--for=condition=Ready", "--timeout=100s")
    finally:
        cluster.hardway("clean")
    assert (shared / "file").read_text() == "saved\n"


SERVES = """
mkdir -p /www/cgi-bin; cd /www
printf '#!/bin/sh\\necho hooked > /proc/1/fd/1; echo' > cgi-bin/stop; chmod +x cgi-bin/stop
exec httpd -f -p 8080
"""
WORKLOADS = f"""
apiVersion: batch/v1
kind: Job
metadata: {{name: work}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: OnFailure
      initContainers: [{{name: first, image: "busybox:1.35", command: ["true"]}}]
      containers:
        - name: c
          image: busybox:1.35
          command: [sh, -c, "trap 'sleep 6; echo flushed; exit 0' TERM; touch /tmp/ready; sleep 3600 & wait"]
          readinessProbe: {{exec: {{command: [cat, /tmp/ready]}}, periodSeconds: 1}}
---
apiVersion: v1
kind: Pod
metadata: {{name: deaf}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 3600
  containers:
    - name: c
      image: busybox:1.35
      command: {json.dumps(["sh", "-c", SERVES])}
      readinessProbe: {{tcpSocket: {{port: 8080}}, periodSeconds: 1}}
      lifecycle: {{preStop: {{httpGet: {{port: 8080, path: /cgi-bin/stop}}}}}}
"""


def check_down_and_up(cluster: Cluster) -> None:
    """`down` would time out if it waited for the pod whose first process has no handler."""

    def wait_until_ready(restarts: int) -> None:
        count = f"--for=jsonpath={{.status.containerStatuses[0].restartCount}}={restarts}"
        for condition in (count, "--for=condition=Ready"):
            cluster.kubectl("wait", "pod", "--all", condition, "--timeout=100s")

    cluster.kubectl("apply", "-f", "-", stdin=WORKLOADS)
    cluster.kubectl("wait", "job/work", "--for=jsonpath={.status.ready}=1", "--timeout=100s")
    wait_until_ready(0)
    assert "warning" not in cluster.hardway("down")
    cluster.hardway("up")
    wait_until_ready(1)
    assert cluster.kubectl("logs", "job/work", "-c", "c", "--previous") == "flushed\n"
    assert cluster.kubectl("logs", "deaf", "--previous") == "hooked\n"
    assert "conditions" not in cluster.get("job", "work")["status"]


@pytest.mark.needs("containerd")
def test_pods_get_their_time_and_their_interrupted_work_runs_again(tmp_path: Path) -> None:
    cluster = Cluster(small_topology(tmp_path, NAME), tmp_path / "state")
    try:
        cluster.hardway("up")
        check_down_and_up(cluster)
    finally:
        cluster.hardway("clean", "--grace-period=0")


@pytest.mark.parametrize(
    "rootless",
    [False, True],
)
def test_the_same_holds_for_the_embedded_runtime(rootless: bool) -> None:
    with small_cluster("grace", rootless=rootless) as (cluster, _):
        check_down_and_up(cluster)
