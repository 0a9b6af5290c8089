"""`hardway chaos run -f` on real containers. The samples must get the same verdicts as when simulated."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from apimachinery import objects as o
from tests.e2e.cluster import ONE_CONTROLLER, Cluster, eventually, run
from tests.hardway.application import flaws
from tests.hardway.application.samples import CURED, RACES, SOUND, UNSOUND, Sample, findings_of, text_of
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.own_cluster(hosts=ONE_CONTROLLER),
    pytest.mark.timeout(1200),
    pytest.mark.minutes(6),
]


def command(cluster: Cluster, folder: Path, manifests: str, *options: str) -> list[str]:
    file = folder / "application.yaml"
    file.write_text(manifests)
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    return [sys.executable, "-m", "hardway", *where, "chaos", "run", *options, "-f", str(file), "-o", "json"]


def inventory(cluster: Cluster) -> set[tuple[str, str]]:
    objects = cluster.get("namespaces,pods,services,statefulsets,pvc,pdb", "-A")["items"]
    return {(o.key(obj), o.uid(obj)) for obj in objects if o.namespace(obj) != "kube-system"}


def cordoned(cluster: Cluster) -> set[str]:
    return {o.name(node) for node in cluster.get("nodes")["items"] if node["spec"].get("unschedulable")}


def the_samples_get_their_verdicts(cluster: Cluster, tmp_path: Path) -> None:
    before = inventory(cluster)
    text = run(command(cluster, tmp_path, text_of(SOUND | UNSOUND)), code=1, warnings=False, timeout=1100)
    print(text)
    (result,) = json.loads(text)["runs"]
    races = {(reason, reason) for reason in RACES}
    assert findings_of(result) | races == {(reason, reason) for reason in UNSOUND}
    assert result["notJudged"] == []
    assert (inventory(cluster), cordoned(cluster)) == (before, set())


def each_advised_change_cures_its_finding(cluster: Cluster, tmp_path: Path) -> None:
    text = run(command(cluster, tmp_path, text_of(CURED)), warnings=False, timeout=1100)
    (result,) = json.loads(text)["runs"]
    assert [port["lost"] for port in result["services"]] == [0] * len(CURED)


def data_gets_the_verdict_of_local_disks(cluster: Cluster, tmp_path: Path, is_upgrade: bool = False) -> None:
    samples = flaws.DATA_UPGRADES if is_upgrade else flaws.DATA
    (tmp_path / "old.yaml").write_text(samples.text(changed=False))
    options = ["--from", str(tmp_path / "old.yaml")] if is_upgrade else []
    before = inventory(cluster)
    text = run(command(cluster, tmp_path, samples.text(), *options), code=1, warnings=False, timeout=1100)
    print(text)
    assert flaws.reasons_of(json.loads(text)["runs"][0]) == samples.expected
    assert inventory(cluster) == before


def upgraded_data_gets_its_verdict(cluster: Cluster, tmp_path: Path) -> None:
    data_gets_the_verdict_of_local_disks(cluster, tmp_path, is_upgrade=True)


RUNS = (
    the_samples_get_their_verdicts,
    each_advised_change_cures_its_finding,
    data_gets_the_verdict_of_local_disks,
    upgraded_data_gets_its_verdict,
)


@pytest.mark.parametrize("check", sample(RUNS, 1))
def test_a_run(cluster: Cluster, tmp_path: Path, check: Callable[[Cluster, Path], None]) -> None:
    check(cluster, tmp_path)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_undoes_its_own_changes_and_no_others(cluster: Cluster, tmp_path: Path, number: int) -> None:
    cluster.kubectl("run", f"other-{number}", "--image=busybox:1.35", "--", "sleep", "3600")
    cluster.kubectl("cordon", "worker-0")
    before = inventory(cluster)
    blocking = Sample(kind="StatefulSet", has_claim=True, budgets=({"minAvailable": 2},), pre_stop=0)
    try:
        with subprocess.Popen(command(cluster, tmp_path, text_of({"default": blocking}))) as process:
            try:
                eventually("a second cordon", lambda: len(cordoned(cluster)) == 2, timeout=300)
            finally:
                process.send_signal(number)
        if number == signal.SIGKILL:
            eventually("the watchdog cleans up", lambda: not any(cluster.state.glob("chaos/runs/*")), 300)
        else:
            assert process.returncode == 130
        assert (inventory(cluster), cordoned(cluster)) == (before, {"worker-0"})
    finally:
        cluster.kubectl("uncordon", "worker-0")


def test_what_exists_is_not_taken_over(cluster: Cluster, tmp_path: Path) -> None:
    line = command(cluster, tmp_path, text_of({"default": Sample()}))
    cluster.kubectl("run", "mine", "--image=busybox:1.35", "--labels=app=web", "--", "sleep", "3600")
    assert "it would use Pod default/mine, which already exists" in run(line, code=2)
    cluster.kubectl("create", "service", "clusterip", "web", "--tcp=80")
    before = inventory(cluster)
    assert "Service default/web: the object already exists" in run(line, code=2)
    assert inventory(cluster) == before


def test_a_lost_worker_returns_after_any_number_of_ctrl_cs(cluster: Cluster, tmp_path: Path) -> None:
    before = inventory(cluster)
    line = command(cluster, tmp_path, text_of({"impatient": Sample(pre_stop=0)}), "worker-lost")
    in_force = cluster.state / "chaos" / "active"
    with subprocess.Popen(line, process_group=0) as process:
        try:
            eventually("the fault", lambda: any(in_force.glob("*.json")), timeout=300)
        finally:
            while process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)  # as a terminal does
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(0.3)
    assert (list(in_force.glob("*.json")), inventory(cluster)) == ([], before)
