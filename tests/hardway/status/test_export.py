"""No file that `export-logs` writes has a pod's commands, arguments or variables."""

import json
from pathlib import Path

import pytest

from hardway.status.logs import NO_HELM_RELEASES
from kubeclient import resources as r
from tests.hardway.status.world import World
from tests.hardway.why import cluster

pytestmark = pytest.mark.medium

NOT_FOUND = 'exec: "mysql -u root -p{}": executable file not found in $PATH'


@pytest.fixture
def broken(world: World) -> World:
    """A pod with a failing probe, a workload without pods, and an event about a deleted pod."""
    probe = {"exec": {"command": ["sh", "-c", "check `id`,\n--password=MARKER-probe"]}}
    status = cluster.container(
        state={"running": {"startedAt": cluster.ago(90)}}, started=True, restartCount=0
    )
    containers = [{"name": "c", "image": "i", "readinessProbe": probe}]
    pod = cluster.pod(status | cluster.conditions(Ready="False"), nodeName="worker-0", containers=containers)
    template = {"spec": {"containers": [{"name": "c", "env": [{"name": "A", "value": "MARKER-template"}]}]}}
    world.api.objects += [
        cluster.made(r.NAMESPACES, "default"),
        pod,
        cluster.event(pod, "Unhealthy", "Readiness probe failed: ", part="spec.containers{c}"),
        cluster.event(cluster.made(r.PODS, "gone"), "Failed", NOT_FOUND.format("MARKER-gone")),
        cluster.workload(r.REPLICASETS, replicas=0, template=template),
    ]
    log = world.state.log("worker-0", "kubelet")
    log.parent.mkdir(parents=True, exist_ok=True)
    log.write_text(f"err={json.dumps(NOT_FOUND.format('MARKER-log'))}\nA is MARKER-template\n")
    return world


def test_every_file_is_redacted(broken: World, tmp_path: Path) -> None:
    assert "MARKER-probe" in broken.why("namespace/default")["cause"]["advice"]
    files = broken.export_logs(tmp_path / "out")
    assert [name for name, text in files.items() if "MARKER" in text] == []
    assert "The probe runs `REDACTED`" in files["why/default.txt"]
    assert 'exec: "mysql REDACTED": executable' in json.loads(files["events.json"])["items"][1]["message"]
    assert files["worker-0/kubelet.log"].endswith("A is REDACTED\n")


def test_unreadable_secrets_are_only_a_warning(
    broken: World, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    broken.api.responses[f"/api/v1/secrets?{NO_HELM_RELEASES}"] = 500, {"message": "no key"}
    assert {"pods.json", "why/default.txt"} <= broken.export_logs(tmp_path / "out").keys()
    assert "the values in secrets were not removed" in capsys.readouterr().err


def test_why_is_left_out_if_the_values_of_pods_are_unknown(broken: World, tmp_path: Path) -> None:
    broken.api.responses["/api/v1/pods"] = 500, {"message": "too large"}
    files = broken.export_logs(tmp_path / "out")
    assert sorted(files) == ["status.txt", "topology.yaml", "versions.json", "worker-0/kubelet.log"]
    assert "MARKER-log" not in files["worker-0/kubelet.log"]
