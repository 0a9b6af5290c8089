"""`down` gives each pod a bounded grace period, and says what it waits for."""

from __future__ import annotations

import subprocess
from typing import Any

import pytest

from apimachinery.objects import Object
from deploy import topology
from deploy.bringup import clusters, grace
from deploy.topology import Host

CLAIM = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]


def pod(name: str = "db", namespace: str = "default", phase: str = "Running", **spec: Any) -> Object:
    metadata = {"name": name, "namespace": namespace}
    return {"metadata": metadata, "spec": {"nodeName": "worker-0", **spec}, "status": {"phase": phase}}


@pytest.mark.parametrize(
    ("given", "limit", "seconds"),
    [
        (pod(), None, 5),
        (pod(volumes=CLAIM, terminationGracePeriodSeconds=3600), None, 30),
        (pod(volumes=[{"hostPath": {"path": "/mnt"}}]), None, 30),
        (pod(volumes=CLAIM, terminationGracePeriodSeconds=3), None, 3),
        (pod(terminationGracePeriodSeconds=3600), 120, 120),
        (pod(volumes=CLAIM), 0, 0),
        (pod(phase="Succeeded"), None, 0),
        (pod(namespace="kube-system"), None, 0),
        (pod(namespace="kube-system", volumes=CLAIM), None, 30),
    ],
)
def test_the_seconds_of_a_pod(given: Object, limit: float | None, seconds: float) -> None:
    assert grace.seconds_for(given, limit) == seconds


def test_it_names_the_pods_that_did_not_stop_by_themselves(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grace, "QUIET", 0)
    started, said = [], list[str]()

    def start(host: Host) -> grace.Program:
        started.append(host.name)
        script = "cat > /dev/null; printf 'stopped default/a\\nkilled default/b\\nfailed default/c\\n'"
        return subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    stored = {f"/registry/pods/default/{name}": pod(name) for name in "abc"}
    grace.stop_pods(topology.load(clusters.DEFAULT).nodes, stored, None, said.append, start=start)
    assert started == ["worker-0"]
    assert any(line.startswith("waiting up to 5 s for pods to stop: ") for line in said)
    assert "default/b did not stop in 5 s, and was killed" in said
    assert said[-1] == "warning: default/c could not be stopped gracefully"
