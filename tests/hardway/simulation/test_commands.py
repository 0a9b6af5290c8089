"""Simulations from the command line. Each has its own process, and its own folder for temporary files."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from hardway.chaos.scenarios import schema
from hardway.cli import app
from hardway.simulation import faults
from tests.hardway.console import contrast
from tests.hardway.console.webdriver import chromium
from tests.support.seeds import sample

pytestmark = pytest.mark.timeout(900)

OWN_SCENARIO = """
name: own
title: Faults that no shipped scenario has
length: 60s
workload: {storeClients: 1, apiWriters: 1, pause: 1s}
faults:
- {at: 1s, fault: lose-responses, target: controllers-holder, for: 4s}
- {at: 1s, fault: loss, target: any-worker, for: 4s}
- {at: 2s, fault: clock, target: worker-0/kubelet, for: 4s, with: {seconds: 30}}
- {at: 3s, fault: restart, target: leader/etcdlite}
- {at: 4s, fault: fail-writes, target: all, for: 4s, with: {percent: 50}}
- {at: 4s, fault: fail-csi, target: all, for: 4s}
- {at: 9s, fault: compact, target: all}
- {at: 15s, fault: restore, target: all, for: 5s}
- {at: 40s, fault: restore, target: all, for: 10s, with: {revision: kept}}
"""

# It runs STATEMENT whenever an API server has served a request, and then the command line.
CHANGED_DAEMON = """
import logging, sys, time
from apiserver.rest.metrics import RequestMetrics
from hardway.main import main

def record(metrics, request, *durations):
    creates = request.info.resource if request.info.verb == "create" else ""
    STATEMENT

RequestMetrics.record = record
sys.exit(main())
"""
BUG = 'if creates == "services" and request.named == "back": logging.error("", exc_info=KeyError("back"))'
BREAKPOINT = 'if creates == "deployments": breakpoint()'


def start(folder: Path, line: str, statement: str = "") -> subprocess.Popen[str]:
    program = ["-m", "hardway"]
    environment = {**os.environ, "TMPDIR": str(folder), "PYTHONHASHSEED": "random"}
    if statement:
        program = ["-c", CHANGED_DAEMON.replace("STATEMENT", statement)]
        environment["PYTHONHASHSEED"] = "0"  # otherwise the command would start again, without the change
    return subprocess.Popen(
        [sys.executable, *program, "chaos", *line.split()],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=environment,
        start_new_session=True,
    )


def chaos(folder: Path, line: str, *, statement: str = "", typed: str = "", exit_code: int = 0) -> str:
    with start(folder, line, statement) as process:
        try:
            output, _ = process.communicate(typed, timeout=800)
        finally:
            process.kill()
    assert process.returncode == exit_code, output
    return output


def value(output: str, name: str) -> str:
    """The rest of the last line with `name:`."""
    return str(re.findall(rf"\b{name}: (.*)", output)[-1])


@pytest.mark.slow
def test_a_few_seeds_pass(tmp_path: Path) -> None:
    output = chaos(tmp_path, "search --seeds 3 --length 15s --jobs 1 --shrink 0")
    assert "3 passed, 0 failed" in output
    assert re.search(r"(?m)^Raft commits +[1-9]\d+ +0 ", output)
    reached, _, not_reached = " ".join(output.split()).partition("Not reached:")
    assert "3 a pod is bound" in reached
    assert "a disk waits for its node to expand it" in not_reached  # the user expands none so early
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "line", ["generated", "leader-killed --only 3", "--length 1m", "leader-killed --stop-at 0"]
)
def test_options_of_simulations_are_refused_for_a_real_cluster(
    line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert app.main(["chaos", "run", *line.split()]) == 1
    assert re.search("needs? --simulate", capsys.readouterr().err)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sample(
        [
            each.name
            for each in schema.shipped()
            if not (faults.why_not_simulated(each) or each.needs_two_versions)
        ],
        3,
    ),
)
@pytest.mark.minutes(3)
def test_a_shipped_scenario_passes(tmp_path: Path, name: str) -> None:
    assert "0 violations in 1 scenario" in chaos(tmp_path, f"run {name} --simulate")


@pytest.mark.slow
def test_a_users_file_passes_twice_with_the_same_history(tmp_path: Path) -> None:
    (tmp_path / "own.yaml").write_text(OWN_SCENARIO)
    first, second = (chaos(tmp_path, f"run {tmp_path}/own.yaml --simulate") for _ in range(2))
    assert value(first, "history") == value(second, "history")


@pytest.mark.slow
def test_nothing_runs_if_one_scenario_is_refused(tmp_path: Path) -> None:
    output = chaos(tmp_path, "run leader-killed machine-starved --simulate", exit_code=1)
    assert output.startswith("hardway: chaos: machine-starved: the fault starve cannot be simulated")


@pytest.mark.slow
def test_a_failure_is_shrunk_and_replays(tmp_path: Path) -> None:
    found = chaos(tmp_path, "search --seeds 1 --length 10s --jobs 1 --shrink 4", statement=BUG, exit_code=1)
    events = re.findall(r"(?m)^ +\d+\.\d s  (.*)", found)
    assert [event.split()[:4] for event in events] == [["kubectl", "create", "service", "back"]]
    assert "KeyError: 'back'" in Path(value(found, "logs")).read_text()
    assert value(found, "replay") in Path(value(found, "report")).read_text()
    line = value(found, "replay").removeprefix("hardway chaos ")
    replayed = chaos(tmp_path, line, statement=BUG, exit_code=1)
    assert value(replayed, "history") == value(found, "history")


@pytest.mark.slow
def test_time_stands_still_at_a_breakpoint(tmp_path: Path) -> None:
    line = "run generated --simulate --only none"
    typed = "p request.named\n!before = time.time()\np time.time() - before\ncontinue\n"
    debugged = chaos(tmp_path, line, statement=BREAKPOINT, typed=typed)
    assert "(Pdb) 'web'" in debugged
    assert "(Pdb) 0.0\n" in debugged
    assert value(debugged, "history") == value(chaos(tmp_path, line, statement="pass"), "history")
    assert "VIOLATED" not in chaos(tmp_path, line, statement=BREAKPOINT, typed="quit\n", exit_code=130)


DARK_SCENARIO = """
name: dark
title: No API server and no member of etcd runs
length: 60s
workload: {storeClients: 1, apiWriters: 1, replicas: 1, pause: 3s}
faults: [{at: 1s, fault: power-off, target: controllers, for: 50s}]
"""
LOOK = """
kubectl get deployments -A --no-headers
kubectl get nodes --chunk-size=1 -o name
kubectl delete namespace chaos-dark
server=$(kubectl config view -o 'jsonpath={..server}')
echo "server: $server"
kubectl --kubeconfig=/dev/null --server="$server" --insecure-skip-tls-verify --token=x get --raw /api
exit 7
"""


@pytest.mark.slow
@pytest.mark.needs("kubectl")
@pytest.mark.parametrize("command", ["", "-- sh -s --"])
def test_kubectl_reads_the_stopped_cluster(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path_factory.mktemp("home")
    (home / ".bashrc").write_text("export KUBECONFIG=/dev/null\n")
    (home / "bash").write_text('#!/bin/sh\nexec bash "$@" -i\n')  # as in a terminal
    (home / "bash").chmod(0o755)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("SHELL", str(home / "bash"))
    file = tmp_path / "dark.yaml"
    file.write_text(DARK_SCENARIO)
    output = chaos(tmp_path, f"run {file} --simulate --stop-at 20s {command}", typed=LOOK, exit_code=7)
    assert re.search(r"(?m)^chaos-dark +web +1/1 +1 +1 +2\ds$", output), output  # the age is simulated
    assert "node/worker-0\nnode/worker-1\nnode/worker-2\n" in output
    assert "forbidden: the simulation has stopped at 20 s" in output
    assert value(output, "server").startswith("https://127.0.0.1:")
    assert (f"KUBECONFIG is {tmp_path}/" in output) == (not command)
    assert "You must be logged in" in output
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("generated --only none --stop-at 1h -- true", "this run ends at"),
        ("generated --stop-at 1s kubectl", "put the command to run after --"),
        ("generated --stop-at 1s -- no-such-program", "no such program"),
    ],
)
def test_a_stop_that_cannot_work_is_refused(tmp_path: Path, words: str, message: str) -> None:
    assert message in chaos(tmp_path, f"run --simulate {words}", exit_code=1)


@pytest.mark.slow
def test_ctrl_c_leaves_no_process_and_no_file(tmp_path: Path) -> None:
    statement = 'if creates == "deployments": print("at work", flush=True)'
    with start(tmp_path, "search --jobs 2 --for 2m", statement) as process:
        assert process.stdout is not None
        assert "at work\n" in process.stdout
        os.killpg(process.pid, signal.SIGINT)
        rest = process.stdout.read()
    assert process.returncode == 130
    assert "Interrupted.\n0 passed, 0 failed" in rest
    assert "Traceback" not in rest
    assert list(tmp_path.iterdir()) == []
    with pytest.raises(ProcessLookupError):
        os.killpg(process.pid, 0)


CUT_LINK = """
name: cut
title: One link is cut, and then both followers die
length: 12s
workload: {storeClients: 1, apiWriters: 1, pause: 1s}
faults:
  - {at: 1s, fault: partition, target: leader, for: 6s, with: {from: follower}}
  - {at: 11s, fault: kill, target: follower/etcd, for: 8s}
  - {at: 12s, fault: kill, target: follower/etcd, for: 6s}
expect: [writes-continue, no-quorum-no-write]
"""


@pytest.mark.slow
def test_the_report_has_the_failed_elections_of_the_scenario(tmp_path: Path) -> None:
    (tmp_path / "cut.yaml").write_text(CUT_LINK)
    output = chaos(tmp_path, f"run {tmp_path / 'cut.yaml'} --simulate")
    assert "NOT JUDGED" not in output
    leader, follower = re.search(r"partition (\S+) --from (\S+) --for 6s", output).groups()
    page = Path(value(output, "Report")).read_text()
    cut, alone, *later = re.findall(r"<summary>[\d.]+ s: ([^<]*)", page)
    assert re.fullmatch(rf"{follower} campaigns .* fails \d times; .* it follows {leader}", cut)
    assert "ignored, because the receiver is the leader or has recently heard from it" in page
    assert alone.startswith(f"{leader} campaigns")
    assert sum("wins the election" in title for title in later) == 1


@pytest.mark.slow
@pytest.mark.needs("chromedriver")
def test_the_report_shows_an_election_step_by_step(tmp_path: Path) -> None:
    output = chaos(tmp_path, "run leader-killed --simulate --seed 7 -o json")
    assert '"leader-killed"' in json.dumps(json.JSONDecoder().raw_decode(output, output.index("{\n"))[0])
    with chromium() as page:
        page.open(Path(value(output, "Report")).as_uri())
        assert "This run was simulated" in page.text(".simulated")
        assert value(output, "history") in page.text(".simulated")
        assert sum("wins the election" in each for each in page.all(".election summary")) == 7
        names = iter(page.all(".election[open] strong"))
        in_order = ("Fault", "PreVoteRequest", "PreVoteReply", "VoteRequest", "VoteReply", "AppendRequest")
        assert all(name in names for name in in_order)
        term = page.text(".election summary").split()[-1]
        first_row = page.text(".election[open] tbody tr:first-child")
        last_row = page.text(".election[open] tbody tr:last-child")
        assert f"leader, term {int(term) - 1}, commit" in first_row
        assert f"leader, term {term}, commit" in last_row
        assert "down" in last_row
        assert term in page.all(".election[open] tr:last-child .committed sub")
        page.click(".election:not([open]) summary")
        assert len(page.all(".election[open]")) == 2
        assert contrast.problems(page) == []
        assert "the shade changes with each term, and the tooltip names it" in page.text("body")
        tooltips = page.run(
            "return [...document.querySelectorAll('.leader title')].map((each) => each.textContent)"
        )
        assert any(each.endswith(f" leads in term {term}") for each in tooltips)
        assert page.overflow() <= 0
        with page.phone(320):
            assert page.overflow() <= 0
        assert page.complaints() == []
