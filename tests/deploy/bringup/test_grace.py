"""Every pod gets its own grace period, after the pods that may need it, and each wait has an end."""

import contextlib
import json
import socket
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import virtualtime
from componentbase.virtualtime import VirtualClock
from deploy.access.control import HostDown
from deploy.bringup import grace, nfs, stoporder
from deploy.bringup.stoporder import RunningPod, Stage
from tests.deploy.bringup import stoppods

CLAIM = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
SERVICE = {"metadata": {"name": "db", "namespace": "default"}, "spec": {"selector": {"app": "db"}}}
NFS = "31 20 0:50 / /var/lib/kubelet/pods/writer/volumes/kubernetes.io~nfs/v rw - nfs4 a:/ rw,addr=10.0.0.9"


def pod(name: str, namespace: str = "default", owner: str = "", **spec: Any) -> Object:
    metadata = {"name": name, "uid": name, "namespace": namespace, "labels": {"app": name}}
    return {"metadata": metadata | {"ownerReferences": [{"kind": owner}]}, "spec": spec}


def running(of: Object, *, is_static: bool = False) -> RunningPod:
    seconds = o.spec(of).get("terminationGracePeriodSeconds", 30)
    return RunningPod(
        o.spec(of).get("nodeName", "a"), o.uid(of), o.namespace(of), o.name(of), seconds, is_static
    )


def stored(*pods: Object) -> dict[str, Object]:
    services = {"db": SERVICE, "external": SERVICE | {"spec": {}}}
    found = {stoporder.SERVICES + name: each for name, each in services.items()}
    return found | {f"/registry/pods/{o.key(each)}": each for each in pods}


def stage_of(given: RunningPod, objects: dict[str, Object]) -> Stage:
    [stage] = (stage for stage, pods in stoporder.in_stages([given], objects, {"writer"}).items() if pods)
    return stage


@pytest.mark.parametrize(
    ("given", "stage"),
    [
        (pod("writer", "kube-system"), Stage.NFS_CLIENT),
        (pod("job", volumes=CLAIM), Stage.CLIENT),
        (pod("db", "other"), Stage.CLIENT),
        (pod("db"), Stage.SERVER),
        (pod("db", volumes=CLAIM), Stage.STORE),
        (pod("shipper", "kube-system"), Stage.AGENT),
        (pod("db", owner="DaemonSet"), Stage.AGENT),
        (pod("dns", "kube-system", priorityClassName="system-cluster-critical"), Stage.CLUSTER_CRITICAL),
        (pod("network", owner="DaemonSet", priorityClassName="system-node-critical"), Stage.NODE_CRITICAL),
        (
            pod("csi", volumes=[{"hostPath": {"path": "/var/lib/kubelet/plugins_registry"}}]),
            Stage.NODE_CRITICAL,
        ),
    ],
)
def test_the_stage_of_a_pod(given: Object, stage: Stage) -> None:
    assert stage_of(running(given), stored(given)) is stage


def test_the_stage_of_a_pod_that_the_api_does_not_have() -> None:
    names = ("kube-scheduler-a", "kube-apiserver-a", "etcd-a")
    static = [stage_of(running(pod(name, "kube-system"), is_static=True), {}) for name in names]
    assert static == [Stage.STATIC, Stage.API_SERVER, Stage.ETCD]
    assert stage_of(running(pod("dns", "kube-system")), {}) is Stage.AGENT
    assert stage_of(replace(running(pod("db")), uid="predecessor"), stored(pod("db"))) is Stage.CLIENT


@dataclass
class Node:
    """A node with the stand-in for the program. The node `down` is down, and on `broken` it fails."""

    name: str
    pods: Sequence[Object]
    journal: Path

    def mounts(self) -> bytes:
        return NFS.encode() if any(o.name(each) == "writer" for each in self.pods) else b""

    def module(self, name: str) -> list[str]:
        return ["sh", "-c", f"echo flushed >> {self.journal}"]

    def start_program(self) -> contextlib.AbstractContextManager[socket.socket]:
        if self.name == "down":
            raise HostDown("host down is not up")
        pods = [{k: v for k, v in asdict(running(each)).items() if k != "node"} for each in self.pods]
        variables = [f"PODS={json.dumps(pods)}", f"JOURNAL={self.journal}"]
        program = ["env", *variables, sys.executable, "-I", "-S", stoppods.__file__]
        return grace.spawned(["echo", '{"error": "no runtime"}'] if self.name == "broken" else program)


def stop(
    folder: Path, *pods: Object, limit: float | None = None, said: list[str] | None = None
) -> list[object]:
    """Stop the pods, and return what the nodes were asked to do."""
    (journal := folder / "journal").touch()
    names = dict.fromkeys(running(each).node for each in pods)
    nodes = [Node(name, [each for each in pods if running(each).node == name], journal) for name in names]
    grace.stop_pods(nodes, lambda: stored(*pods), limit, ([] if said is None else said).append)
    steps = (line.removeprefix("pods stopped ") for line in journal.read_text().splitlines())
    return [step if step == "flushed" else json.loads(step) for step in steps]


def test_each_pod_gets_its_own_grace_period_and_the_stages_span_the_nodes(tmp_path: Path) -> None:
    pods = [
        pod("shipper", "kube-system"),
        pod("db", nodeName="b", terminationGracePeriodSeconds=3600),
        pod("flusher", terminationGracePeriodSeconds=25),
        pod("writer", nodeName="b"),
    ]
    assert stop(tmp_path, *pods) == [
        {"writer": 30},
        "flushed",
        {"flusher": 25},
        {"db": 3600},
        {"shipper": 30},
    ]


def test_the_limit_is_for_all_stages_together(tmp_path: Path) -> None:
    clock = VirtualClock()

    class Said(list[str]):
        def append(self, line: str) -> None:
            clock.advance(7 if "was killed" in line else 0)  # as long as the slow pod has taken

    with virtualtime.replace_time(clock):
        pods = pod("slow"), pod("short", terminationGracePeriodSeconds=4), pod("db")
        assert stop(tmp_path, *pods, limit=10, said=Said()) == [{"slow": 10, "short": 4}, {"db": 3}]


def test_with_a_limit_of_zero_only_the_nfs_data_is_written(tmp_path: Path) -> None:
    assert stop(tmp_path, pod("writer"), pod("db"), limit=0) == ["flushed"]


def test_problems_are_named_and_do_not_affect_other_nodes(tmp_path: Path) -> None:
    said: list[str] = []
    pods = [pod(name, nodeName=name) for name in ("down", "broken", "crash", "slow", "db")]
    with virtualtime.replace_time(VirtualClock()):
        assert stop(tmp_path, *pods, said=said)[-1] == {"db": 30}
    assert said == [
        "warning: the pods on down could not be stopped gracefully: host down is not up",
        "warning: the pods on broken could not be stopped gracefully: no runtime",
        "warning: default/slow was killed",
        "warning: default/crash could not be stopped gracefully",
    ]


def test_a_program_that_hangs_is_waited_for_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Hurried(VirtualClock):
        """Once the program has its request, time passes whenever somebody reads it."""

        def monotonic(self) -> float:
            self.advance(11 * bool((tmp_path / "journal").read_text()))
            return super().monotonic()

    said: list[str] = []
    monkeypatch.setattr(grace, "EXIT", 0)
    with virtualtime.replace_time(Hurried()):
        assert stop(tmp_path, pod("hang"), pod("db"), said=said) == [{"hang": 30}]
    assert said == [
        "waiting up to 30 s for pods to stop: default/hang",
        "warning: default/hang could not be stopped gracefully",
        "warning: default/db could not be stopped gracefully",
    ]


def test_an_export_that_was_given_up_is_named(tmp_path: Path) -> None:
    class GivingUp(Node):
        def module(self, name: str) -> list[str]:
            return ["echo", "nas:/old: no route"]

    said: list[str] = []
    nfs.flush(nfs.clients([GivingUp("worker-0", [pod("writer")], tmp_path)]), said.append)
    assert said[-1] == "warning: worker-0 loses any data that it has not yet written to nas:/old: no route"
