"""The start of a daemon under a debugger, and the health endpoint that a restart waits for."""

from __future__ import annotations

import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from deploy.system import preflight
from hardway.develop import debuggee
from hardway.probes import health
from hardway.probes.health import Check

DAEMON = """\
import sys
raise SystemExit(f"{sys.argv[1:]} {sys.breakpointhook.__name__} {sys.modules['debugpy'].calls}")
"""


@pytest.mark.parametrize(
    ("port", "chosen", "hook", "calls"),
    [
        ("0", "", "_enter_pdb", []),
        ("0", "ipdb.set_trace", "breakpointhook", []),
        ("5678", "", "breakpointhook", [{"subProcess": False}, ("127.0.0.1", 5678), "wait"]),
    ],
    ids=["pdb", "the user's debugger", "editor"],
)
def test_the_daemon_starts_after_its_debugger_is_prepared(
    port: str, chosen: str, hook: str, calls: list[object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[object] = []
    debugpy = SimpleNamespace(
        calls=seen,
        configure=lambda **options: seen.append(options),
        listen=seen.append,
        wait_for_client=lambda: seen.append("wait"),
    )
    (tmp_path / "toydebuggee.py").write_text(DAEMON)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "debugpy", debugpy)
    monkeypatch.setattr(sys, "breakpointhook", sys.__breakpointhook__)
    monkeypatch.setenv("PYTHONBREAKPOINT", chosen)
    result = preflight.in_child(lambda: debuggee.main(port, "kubelet", "toydebuggee", "-v"))
    assert result == f"['-v'] {hook} {calls}"


@pytest.mark.parametrize(
    ("name", "flags", "check"),
    [
        ("scheduler", "kube-scheduler", Check(10259, "/healthz")),
        ("scheduler", "--secure-port=1 --bind-address=10.0.0.1", Check(1, "/healthz", True, "10.0.0.1")),
        ("kubelet", "--healthz-port=2 --bind-address=10.0.0.1", Check(2, "/healthz", False)),
        ("kubeproxy", "--policy-metrics-port=3", Check(3, "/healthz", False)),
    ],
)
def test_flags_move_the_health_endpoint(name: str, flags: str, check: Check) -> None:
    assert health.check_of(name, flags.split()) == check
