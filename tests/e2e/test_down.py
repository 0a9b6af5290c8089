"""`make down` leaves the machine as it was, and keeps the cluster's state."""

from __future__ import annotations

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
from tests.e2e.space import Space
from tests.e2e.stopping import stopped_gracefully
from tests.support import skopeo
from tests.support.needs import require

pytestmark = pytest.mark.minutes(2)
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


@pytest.fixture(scope="module")
def sharing(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A running cluster whose hosts have the folder `shared` at /data. The last test removes it."""
    require("containerd")
    folder = tmp_path_factory.mktemp("down")
    (shared := folder / "shared").mkdir()
    made = Cluster(small_topology(folder, NAME), folder / "state")
    document = yaml.safe_load(made.topology.read_text())
    document["shares"] = [{"folder": str(shared), "at": "/data", "writable": True}]
    made.topology.write_text(yaml.safe_dump(document))
    try:
        made.hardway("up")
        yield made
    finally:
        made.hardway("clean", "--grace-period=0")


def test_up_starts_a_host_that_is_still_shutting_down(sharing: Cluster) -> None:
    """An interrupted `down` leaves such a host. A frozen unit makes its shutdown last some seconds."""
    control = Control("controller-0", State(NAME, sharing.state).socket("controller-0"))
    old_pid = control.pid()
    control.call("signal", unit="scheduler", signal=signal.SIGSTOP)
    control.call("shutdown")
    sharing.hardway("up")
    assert control.pid() != old_pid
    assert sharing.kubectl("get", "--raw", "/readyz") == "ok"


def test_pods_get_their_time_and_their_interrupted_work_runs_again(sharing: Cluster) -> None:
    with stopped_gracefully(Space(sharing, "default")):
        sharing.kubectl("get", "--raw", "/readyz", code=1)


def test_clean_lets_a_pod_finish_its_writes_to_a_shared_folder(sharing: Cluster) -> None:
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
    sharing.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(pod))
    sharing.kubectl("wait", "pod/writer", "--for=condition=Ready", "--timeout=100s")
    sharing.hardway("clean")
    assert sharing.state.with_name("shared").joinpath("file").read_text() == "saved\n"
