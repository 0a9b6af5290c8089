"""`hardway chaos run -f` on real containers. The samples must get the same verdicts as when simulated."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from apimachinery import objects as o
from tests.e2e.cluster import Cluster, eventually, run
from tests.hardway.chaos.application.samples import CURED, RACES, SOUND, UNSOUND, Sample, findings_of, text_of

pytestmark = [pytest.mark.chaos, pytest.mark.own_cluster, pytest.mark.timeout(1200)]


def command(cluster: Cluster, folder: Path, samples: Mapping[str, Sample]) -> list[str]:
    file = folder / "application.yaml"
    file.write_text(text_of(samples))
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    return [
        sys.executable,
        "-m",
        "hardway",
        *where,
        "chaos",
        "run",
        "maintenance",
        "-f",
        str(file),
        "-o",
        "json",
    ]


def inventory(cluster: Cluster) -> set[tuple[str, str]]:
    objects = cluster.get("namespaces,pods,services,statefulsets,pvc,pdb", "-A")["items"]
    return {(o.key(obj), o.uid(obj)) for obj in objects if o.namespace(obj) != "kube-system"}


def cordoned(cluster: Cluster) -> set[str]:
    return {o.name(node) for node in cluster.get("nodes")["items"] if node["spec"].get("unschedulable")}


def test_the_samples_get_their_verdicts(cluster: Cluster, tmp_path: Path) -> None:
    before = inventory(cluster)
    text = run(command(cluster, tmp_path, SOUND | UNSOUND), code=1, warnings=False, timeout=1100)
    print(text)
    (result,) = json.loads(text)["runs"]
    races = {(reason, reason) for reason in RACES}
    assert findings_of(result) | races == {(reason, reason) for reason in UNSOUND}
    assert result["notJudged"] == []
    assert (inventory(cluster), cordoned(cluster)) == (before, set())


def test_ctrl_c_undoes_its_own_changes_and_no_others(cluster: Cluster, tmp_path: Path) -> None:
    cluster.kubectl("run", "other", "--image=busybox:1.35", "--", "sleep", "3600")
    cluster.kubectl("cordon", "worker-0")
    before = inventory(cluster)
    blocking = Sample(kind="StatefulSet", has_claim=True, budgets=({"minAvailable": 2},), pre_stop=0)
    try:
        with subprocess.Popen(command(cluster, tmp_path, {"default": blocking})) as process:
            try:
                eventually("a second cordon", lambda: len(cordoned(cluster)) == 2, timeout=300)
            finally:
                process.send_signal(signal.SIGINT)
        assert process.returncode == 130
        assert (inventory(cluster), cordoned(cluster)) == (before, {"worker-0"})
    finally:
        cluster.kubectl("uncordon", "worker-0")


def test_what_exists_is_not_taken_over(cluster: Cluster, tmp_path: Path) -> None:
    line = command(cluster, tmp_path, {"default": Sample()})
    cluster.kubectl("run", "mine", "--image=busybox:1.35", "--labels=app=web", "--", "sleep", "3600")
    assert "it would use Pod default/mine, which exists already" in run(line, code=2)
    cluster.kubectl("create", "service", "clusterip", "web", "--tcp=80")
    before = inventory(cluster)
    assert "Service default/web: it exists already" in run(line, code=2)
    assert inventory(cluster) == before


def test_each_advised_change_cures_its_finding(cluster: Cluster, tmp_path: Path) -> None:
    text = run(command(cluster, tmp_path, CURED), warnings=False, timeout=1100)
    (result,) = json.loads(text)["runs"]
    assert [port["lost"] for port in result["services"]] == [0] * len(CURED)
