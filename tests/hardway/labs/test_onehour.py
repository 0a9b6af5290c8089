"""Lab 00 stays short and simple, and its commands leave other clusters alone."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from deploy import topology
from deploy.bringup import clusters
from deploy.system import statedir
from hardway.cli import app, commandline
from hardway.labs import onehour, solo, text

LAB = text.load()[0]
PAGE = LAB.path.read_text()
STARTS = onehour.daemon_starts(LAB)
TERMS = (
    *("container", "pod", "node", "kubelet", "etcd", "API server", "Deployment", "ReplicaSet"),
    *("controller", "scheduler", "Service", "kube-proxy", "watch"),
)


@pytest.mark.parametrize("words", ["ctr run", "kubelet --"], ids=["by hand", "in a pod"])
def test_a_container_runs_within_five_pastes(words: str) -> None:
    """Every block counts, from the first of the page."""
    assert any(words in block.text for block in LAB.commands[:5])


def test_no_daemon_gets_more_than_eight_flags() -> None:
    assert tuple(dict.fromkeys(start.daemon for start in STARTS)) == solo.DAEMONS
    assert [start.command for start in STARTS if not 0 < len(start.flags) <= 8] == []


def test_each_daemon_logs_to_the_file_that_the_check_reads() -> None:
    for start in STARTS:
        assert start.command.endswith(f" > /var/log/{start.daemon}.log 2>&1 &")


def test_each_daemon_comes_after_a_failure_and_its_job_by_hand() -> None:
    steps = re.findall(r"(?ms)^## [1-6]\. .*?(?=^## )", PAGE)
    assert len(steps) == len(solo.DAEMONS)
    for step, daemon in zip(steps, solo.DAEMONS, strict=True):
        assert re.findall(r"(?m)^### (.*)", step) == ["Try it", "By hand", "The daemon"]
        assert f"\n{daemon} --" in step.partition("### The daemon")[2]
        assert re.search(r"\*\*In the code,\*\* \[`[\w.()]+`\]\([\w./]+\.py\)", step)


@pytest.mark.parametrize("term", TERMS)
def test_a_term_links_to_the_page_of_kubernetes(term: str) -> None:
    assert f"[**{term}**](https://kubernetes.io/docs/" in PAGE


@pytest.mark.parametrize(
    ("line", "is_named"),
    [
        *((line, True) for line in ("00", "0", "check 00", "run 00", "run 00-00")),
        *((line, False) for line in ("01", "run", "run 00-12", "run 00 01", "check", "check 10", "list")),
    ],
)
def test_only_a_call_for_this_lab_alone_needs_no_other_cluster(line: str, is_named: bool) -> None:
    assert onehour.is_named(commandline.parse(app.parser(), ["lab", *line.split()])) == is_named


def test_an_exported_state_counts_only_if_it_is_this_labs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(statedir, "state", lambda name: tmp_path / "usual" / name)
    monkeypatch.setenv("HARDWAY_STATE", str(tmp_path / "labs"))
    assert onehour.state_for(None).root == tmp_path / "usual/lab00"
    clusters.write(tmp_path / "labs", solo.DOCUMENT)
    assert onehour.state_for(None).root == tmp_path / "labs"


@pytest.mark.parametrize("name", [topology.DEFAULT_NAME, solo.CLUSTER])
def test_the_folder_of_another_cluster_is_refused(tmp_path: Path, name: str) -> None:
    file = clusters.write(tmp_path, clusters.read(clusters.DEFAULT) | {"name": name})
    before = file.read_bytes()
    with pytest.raises(ValueError, match="has other things in it"):
        onehour.state_for(tmp_path)
    assert file.read_bytes() == before


@pytest.mark.parametrize(
    ("started", "count", "kubelet_flags"),
    [(0, 1, 2), (1, 2, 2), (3, 4, 2), (4, 4, 3), (5, 6, 3), (6, 6, 3)],
)
def test_the_check_asks_for_no_more_than_the_next_step(started: int, count: int, kubelet_flags: int) -> None:
    due = onehour.due(STARTS, set(solo.DAEMONS[:started]))
    assert tuple(start.daemon for start in due) == solo.DAEMONS[:count]
    assert len(due[0].flags) == kubelet_flags


def test_a_complaint_has_the_cause_and_the_cure() -> None:
    start = onehour.DaemonStart(1, "etcd --data-dir=/a > /log 2>&1 &")
    assert onehour.complaint(start, {"etcd": (7, ["--data-dir=/a", "--debug"])}, "") == ""
    assert onehour.complaint(start, {}, None).startswith("etcd has never been started")
    assert onehour.complaint(start, {}, "disk full") == (
        f"etcd does not run. Its log ends with 'disk full'. On solo, type:\n    {start.command}"
    )
    assert onehour.complaint(start, {"etcd": (7, ["--data-dir=/b"])}, "") == (
        f"etcd runs without --data-dir=/a. On solo, type `kill 7`, and then:\n    {start.command}"
    )
