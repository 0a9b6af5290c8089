"""The tools show a bug in a daemon's code, and survive it."""

from __future__ import annotations

import logging
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from componentbase import log, stacks
from deploy import ROOT
from deploy.plan.state import State
from deploy.topology import Host
from hardway.probes import health, tracebacks
from hardway.probes.placement import Instance
from hardway.status import daemons


def logged(formatter: logging.Formatter, message: str, at: float, level: int = logging.ERROR) -> list[str]:
    try:
        raise KeyError("replicas")
    except KeyError:
        record = logging.LogRecord("d", level, "d.py", 1, message, (), sys.exc_info())
    record.created = at
    return formatter.format(record).splitlines()


@pytest.mark.parametrize("prefix", ["", "2026-01-01T00:00:00.1Z stderr F "])
@pytest.mark.parametrize("formatter", [log.LineFormatter("d"), log.JsonFormatter(), log.EtcdFormatter()])
def test_only_present_bugs_are_found(formatter: logging.Formatter, prefix: str) -> None:
    lines = [
        "    the rest of a record",
        "{not JSON",
        *logged(formatter, "before the restart", 50),
        *logged(formatter, "a detail", 101, logging.DEBUG),
        *logged(formatter, "Unhandled Error", 102),
        *logged(formatter, stacks.STALLED, 103),
        *logged(formatter, stacks.RESUMED, 104, logging.WARNING),
    ]
    (found,) = tracebacks.find([prefix + line for line in lines], since=100)
    assert found.message.endswith("Unhandled Error")
    assert found.lines()[-1] == "KeyError: 'replicas'" and found.place.endswith(" in logged")


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        (200, None),
        (401, None),
        (500, "/healthz returned 500: [-]b"),
        (None, "/healthz does not respond within 5 s"),
    ],
)
def test_a_health_endpoint(status: int | None, problem: str | None) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.settimeout(0.01)
        if status:
            theirs.sendall(b"HTTP/1.1 %d X\r\nContent-Length: 9\r\n\r\n[+]a\n[-]b" % status)
        control = SimpleNamespace(dial=lambda *_: ours)
        instance = Instance(Host("a", "controller", "10.240.0.10"), "scheduler")
        found = daemons.health_finding(control, instance, health.Check(1, "/healthz", has_tls=False))
        assert (found and found.text) == (problem and f"scheduler on a: {problem}")


@pytest.mark.slow
def test_down_works_while_the_code_does_not_import(tmp_path: Path) -> None:
    for package in (init.parent for init in ROOT.glob("*/__init__.py") if init.parent.name != "tests"):
        shutil.copytree(package, tmp_path / package.name, ignore=shutil.ignore_patterns("last-good*"))

    def hardway(*words: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "hardway", "--state", str(tmp_path / "state"), *words]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=100, check=False)

    assert hardway("version").returncode == 0
    # `down` imports the code of chaos late, and only for a cluster that has had a fault.
    State("lab", tmp_path / "state").make()
    (tmp_path / "state/chaos").mkdir()
    (tmp_path / "hardway/chaos/active.py").write_text("misspelt\n")
    late = hardway("down")
    assert (late.returncode, late.stdout) == (0, "the cluster was already down\n")
    assert 'active.py", line 1' in late.stderr
    # A command does not need the code of others, and leaves the saved copy alone while that code is broken.
    (tmp_path / "hardway/cli/down.py").write_text("def unfinished(:\n")
    (tmp_path / "hardway/cli/general.py").touch()
    assert hardway("version").stderr == ""
    (tmp_path / "apimachinery/objects.py").write_text("misspelt\n")
    (tmp_path / "kubeclient/informer.py").write_text("def unfinished(:\n")
    (tmp_path / "kubeproxy/config.py").unlink()
    down = hardway("down")
    assert (down.returncode, down.stdout) == (0, "the cluster was already down\n")
    refused = hardway("restart", "scheduler")
    assert refused.returncode == 1
    assert 'objects.py", line 1' in refused.stderr and "only these commands work" in refused.stderr
