"""The `hardway` command line, and its one-line error messages."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from deploy.access.api import APIError, Unreachable
from deploy.plan.state import State
from deploy.system import packages
from deploy.system.packages import Package
from hardway.cli.app import main
from hardway.cli.hosts import signal_number
from hardway.trace.packet import TraceError


@pytest.fixture(autouse=True)
def _no_other_clusters(monkeypatch: pytest.MonkeyPatch) -> None:
    """After `make up`, a cluster has the default address. Commands would report that before anything else."""
    monkeypatch.setattr("deploy.bringup.selection.started.clusters", list)
    monkeypatch.setattr("deploy.bringup.selection._state_folders", list)


@pytest.mark.parametrize(
    ("text", "number"),
    [("KILL", 9), ("sigstop", 19), ("15", 15), ("CONT", signal.SIGCONT), ("RTMIN+2", signal.SIGRTMIN + 2)],
)
def test_signals(text: str, number: int) -> None:
    assert signal_number(text) == number


def test_an_unknown_signal_is_named() -> None:
    with pytest.raises(ValueError, match="unknown signal 'BOOM'"):
        signal_number("BOOM")


def test_programs_are_found_with_the_search_path_of_an_ordinary_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packages.searchpath, "folders", list)
    assert (
        packages.search_path("/home/ann/bin:/usr/bin")
        == "/home/ann/bin:/usr/bin:/usr/local/sbin:/usr/sbin:/sbin"
    )
    assert packages.search_path("/usr/sbin:/sbin") == "/usr/sbin:/sbin:/usr/local/sbin"
    assert packages.search_path("").startswith("/usr/local/bin:/usr/bin:/bin:")


def run(tmp_path: Path, *arguments: str) -> int:
    return main(["--state", str(tmp_path / "state"), *arguments])


@pytest.mark.parametrize(("command", "part", "name"), [("lab", None, "00"), ("chaos", "faults", "kill")])
def test_lists_are_data_too(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str, part: str | None, name: str
) -> None:
    assert run(tmp_path, command, "list", "-o", "json") == 0
    data = json.loads(capsys.readouterr().out)
    assert (data[part] if part else data)[0]["name"] == name


def test_pki_is_made_and_shown(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(tmp_path, "pki", "generate") == 0
    assert "apiserver.pem: absent" in capsys.readouterr().out
    assert run(tmp_path, "pki", "generate") == 0
    assert capsys.readouterr().out == "nothing to do\n"
    assert run(tmp_path, "pki", "status") == 0
    assert "system:node:worker-2" in capsys.readouterr().out
    (tmp_path / "state" / "pki" / "scheduler.pem").unlink()
    assert run(tmp_path, "pki", "status") == 1


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (
            ("exec", "controller-9", "--", "true"),
            "no host 'controller-9' in topology 'lab' (there are controller-0",
        ),
        (("exec", "controller-0", "--", "true"), "host controller-0 is not up"),
        (("exec", "controller-0"), "exec: a command is needed"),
        (("kill", "controller-0", "etcdlite"), "host controller-0 is not up"),
        (("logs", "worker-0", "nothing"), "units on worker-0: supervisor, containerd, kubelet, kubeproxy"),
        (("kill", "worker-0", "kubelet", "--signal", "X"), "unknown signal 'X'"),
        (("smoke",), "there is no cluster yet; run `hardway --state "),
        (("why", "pod/a"), "there is no cluster yet"),
        (("trace", "pod/a", "svc/b"), "there is no cluster yet"),
        (("open", "svc/a"), "there is no cluster yet"),
        (("console",), "there is no cluster yet"),
        (("chaos",), "chaos: these hosts are down: controller-0, controller-1, controller-2, worker-0"),
    ],
)
def test_problems_are_one_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], message: str
) -> None:
    assert run(tmp_path, *arguments) == 1
    error = capsys.readouterr().err
    assert error.startswith("hardway: ")
    assert message in error
    assert error.count("\n") == 1


@pytest.mark.needs("root")
def test_the_second_of_two_that_run_at_once_is_told_so(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with State("lab", tmp_path / "state").lock():
        assert [run(tmp_path, command) for command in ("up", "down")] == [1, 1]
    said = f"hardway: cluster 'lab' is being changed by process {os.getpid()}\n"
    assert capsys.readouterr().err == 2 * said


def test_a_broken_topology_is_one_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "bad.yaml"
    # With the name of a running cluster, `status` would show that cluster.
    path.write_text("name: broken\nhosts: []\n")
    assert main(["--topology", str(path), "status"]) == 1
    assert capsys.readouterr().err == f"hardway: {path}:2: hosts: must not be empty\n"


def test_status_of_a_cluster_that_is_down(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(tmp_path, "status") == 3
    out = capsys.readouterr().out
    assert out.count("host ") >= 7
    assert out.endswith("Cluster 'lab' is down.\n")


def test_doctor_names_absent_packages(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(packages, "PACKAGES", (Package("haproxy", "/absent", "balances the apiservers"),))
    assert run(tmp_path, "doctor") == 1
    out = capsys.readouterr().out
    assert "FAIL  packages          absent: haproxy (balances the apiservers)" in out
    assert "-> hardway install-packages" in out


@pytest.mark.parametrize(
    "refusal",
    [TraceError("no pod a/b"), Unreachable("no response"), APIError(403, "pods is forbidden")],
    ids=lambda each: type(each).__name__,
)
def test_what_cannot_be_traced_is_said_in_one_line(
    refusal: Exception,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def refuse(*_: object) -> int:
        raise refusal

    monkeypatch.setattr("hardway.cli.status.explained_api", refuse)
    assert run(tmp_path, "trace", "a/b", "svc/c") == 1
    assert capsys.readouterr().err == f"hardway: trace: {refusal}\n"


@pytest.mark.slow
@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_a_closed_pipe_stops_a_command_quietly(unbuffered: str) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as pipe:
        command = [sys.executable, "-m", "hardway", "completion", "bash"]
        environment = {**os.environ, "PYTHONUNBUFFERED": unbuffered}
        done = subprocess.run(command, stdout=pipe, stderr=subprocess.PIPE, env=environment, check=False)
    assert (done.returncode, done.stderr) == (141, b"")
