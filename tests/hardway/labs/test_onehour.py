"""Lab 00 stays short and simple, and its commands leave other clusters alone."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from deploy import topology
from deploy.bringup import clusters
from deploy.plan.state import State
from deploy.system import statedir
from hardway.cli import app, commandline
from hardway.labs import onehour, solo, text
from hardway.labs.check.marks import Mark
from hardway.labs.check.verdict import Observations, Problem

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
        assert start.command.endswith(f" >> /var/log/{start.daemon}.log 2>&1 &")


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
    with pytest.raises(ValueError, match="contains other files"):
        onehour.state_for(tmp_path)
    assert file.read_bytes() == before


@pytest.mark.parametrize("line", ["smoke", "why pod/web"])
def test_commands_for_a_whole_cluster_lead_to_the_check(
    tmp_path: Path, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    clusters.write(tmp_path, solo.DOCUMENT)
    assert app.main(["--state", str(tmp_path), *line.split()]) != 0
    assert f"`hardway --state {tmp_path} lab check 00`" in capsys.readouterr().err


def test_status_lists_only_the_host_of_the_lab(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    clusters.write(tmp_path, solo.DOCUMENT)
    assert app.main(["--state", str(tmp_path), "status", "-o", "json"]) == 3
    assert [row["host"] for row in json.loads(capsys.readouterr().out)["units"]] == [solo.NAME]


def said(folder: Path, typed: int, dead: Sequence[str] = (), failing: str = "nothing") -> str:
    """What the check prints after so many starts of the page. A mark fails if it has the word `failing`."""
    state = State(solo.CLUSTER, folder)
    state.log(solo.NAME, "any").parent.mkdir(parents=True)
    for start in STARTS[:typed]:
        state.log(solo.NAME, start.daemon).write_text("disk full\n")
    running: onehour.Processes = {
        start.daemon: (7, [*start.flags, "--v=4"]) for start in STARTS[:typed] if start.daemon not in dead
    }

    def examine(mark: Mark) -> Observations:
        yield Problem(mark.sentence) if failing in mark.text else None

    verdict = onehour.Check(state, LAB, lambda: running, examine).verdict()
    return "\n".join(verdict.lines()) if verdict else ""


@pytest.mark.parametrize(("typed", "step"), list(enumerate([1, 2, 3, 4, 5, 5, 6])))
def test_the_check_asks_for_no_more_than_the_next_step(tmp_path: Path, typed: int, step: int) -> None:
    first, _ = said(tmp_path, typed).splitlines()
    assert f'Next step "{step}. ' in first


@pytest.mark.parametrize("dead", [solo.DAEMONS, ("etcd",)], ids=["the next morning", "after step 7's kill"])
def test_dead_daemons_come_with_their_commands_before_any_check(tmp_path: Path, dead: Sequence[str]) -> None:
    output = said(tmp_path, len(STARTS), dead, failing="etcdctl")
    latest = {start.daemon: start.command for start in STARTS}
    assert re.findall(r"(?m)^    (.*)", output) == [latest[name] for name in dead]
    assert "etcd does not run. Its log says: disk full" in output


def test_another_flag_is_only_a_hint(tmp_path: Path) -> None:
    assert said(tmp_path / "works", len(STARTS)) == ""
    output = said(tmp_path / "fails", len(STARTS), failing="etcdctl")
    assert "Hint: etcd is running with the unexpected argument --v=4" in output
