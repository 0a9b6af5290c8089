"""The program with which `hardway bare check` reads a host. Scripts stand for systemd and etcdctl."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from hardway.barecheck import collect, facts, probe
from hardway.barecheck.facts import Response

pytestmark = pytest.mark.medium

Install = Callable[[str, str], None]
JOURNALCTL = """\
case "$*" in
    *_PID=1*) printf '%s\\n' Reloading "etcd.service:3: Unknown key '--v'" ;;
    *) printf '%s\\n' "the last line" ;;
esac"""


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Install:
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def write(name: str, script: str) -> None:
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    write("journalctl", JOURNALCTL)
    return write


def show(state: str, folder: Path, started: float) -> str:
    """Make a `systemctl` that shows this for every unit."""
    return (
        f"echo ActiveState={state}; echo FragmentPath={folder}/unit; "
        f"echo 'ExecStart={{ path=x ; argv[]={folder}/etcd --cert-file={folder}/cert --v=2 ; pid=1 }}'; "
        f"echo ExecMainStartTimestampMonotonic={int(started * 1e6)}"
    )


def test_a_unit_whose_files_have_changed_since_its_start(tmp_path: Path, install: Install) -> None:
    install("systemctl", show("failed", tmp_path, time.monotonic() - 1000))
    for name in ("unit", "cert", "etcd"):
        install(name, name)
    host = probe.probe(facts.SERVER, "10.0.0.1", str(tmp_path))
    unit = host.units["etcd"]
    assert list(host.units) == ["etcd", *facts.CONTROL_PLANE]
    assert unit["argv"] == [f"{tmp_path}/etcd", f"--cert-file={tmp_path}/cert", "--v=2"]
    assert unit["newer"] == [f"{tmp_path}/unit", f"{tmp_path}/cert"]
    assert (unit["complaint"], unit["ignored"]) == ("the last line", "etcd.service:3: Unknown key '--v'")
    assert 999 < unit["age"] < 2000 and unit["state"]["NRestarts"] == ""
    assert host.executable[f"{tmp_path}/etcd"] and host.texts[f"{tmp_path}/cert"] == "#!/bin/sh\ncert\n"
    assert (host.folder, host.responses, host.has_shim) == (facts.HOME, {}, False)


def test_a_node_whose_units_run(tmp_path: Path, install: Install) -> None:
    install("cert", "")
    install(facts.SHIM, "")
    install("systemctl", show("active", tmp_path, time.monotonic() + 1000))
    host = probe.probe("node-0", "10.0.0.2", str(tmp_path))
    unit = host.units["kubelet"]
    assert (unit["newer"], unit["complaint"], unit["ignored"], host.has_shim) == ([], "", "", True)


@pytest.mark.parametrize(
    ("script", "response"),
    [
        ("echo '{\"kvs\": []}'", {"error": "", "body": {"kvs": []}}),
        ("echo text", {"error": "", "body": "text\n"}),
        ("echo first >&2; echo last >&2; exit 1", {"error": "last", "body": ""}),
    ],
)
def test_an_etcd_that_runs_is_asked(
    tmp_path: Path, install: Install, script: str, response: Response
) -> None:
    install("systemctl", 'for unit; do :; done; [ "$unit" != etcd ] || echo ActiveState=active')
    install("etcdctl", script)
    assert probe.probe(facts.SERVER, "10.0.0.1", str(tmp_path)).responses == {"etcd": response}


def test_a_systemd_that_fails_is_no_mistake_of_the_reader(tmp_path: Path, install: Install) -> None:
    install("systemctl", "exit 1")
    with pytest.raises(SystemExit, match="systemctl: systemctl failed"):
        probe.probe("node-0", "10.0.0.2", str(tmp_path))


def test_the_node_port_of_nginx_is_tried() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        spec = {"ports": [{"nodePort": server.getsockname()[1]}]}
        items = [{"metadata": {"name": "kubernetes"}}, {"metadata": {"name": "nginx"}, "spec": spec}]
        services = Response(error="", body={"items": items})
        pods = Response(error="", body={"items": [{"status": {"hostIP": "127.0.0.1"}}]})
        assert probe._node_port(services, pods)["error"] == ""
    assert "refused" in probe._node_port(services, pods)["error"]


@pytest.mark.parametrize(
    ("code", "errors", "cause"),
    [
        (-9, "", "the probe was killed by SIGKILL"),
        (143, "", "the probe was killed by SIGTERM"),
        (1, "first\nlast\n", "last"),
        (1, "", "the probe exited with code 1"),
    ],
)
def test_the_cause_of_a_failed_probe(code: int, errors: str, cause: str) -> None:
    assert collect._cause(code, errors) == cause
