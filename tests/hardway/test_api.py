"""`hardway.testing` without pytest's fixtures: the API starts within seconds and stops with its user."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from apimachinery import atomicfile
from hardway.testing import ApiError, Cluster, commands, start
from hardway.testing.cluster import eventually
from hardway.testing.controlplane import access, supervisor
from hardway.testing.controlplane.files import RunDirectory
from tests.hardway.crd import CRD

pytestmark = [pytest.mark.medium, pytest.mark.timeout(300)]
CONFIG = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"k": "v"}}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    running = start()
    yield running
    running.close()
    assert not running.folder.exists()


def test_manifests_of_every_form_are_applied(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "b.yaml").write_bytes(
        b"\xef\xbb\xbfapiVersion: v1\r\nkind: ConfigMap\r\nmetadata: {name: b}\r\ndata: {day: 2026-12-21}\r\n"
    )
    namespace = cluster.namespace()
    stored = namespace.apply([CONFIG, tmp_path, "{apiVersion: v1, kind: Secret, metadata: {name: c}}"])
    assert [each["metadata"]["namespace"] for each in stored] == [namespace.name] * 3
    assert namespace.get("v1", "ConfigMap", "b")["data"] == {"day": "2026-12-21"}
    assert [each["metadata"]["name"] for each in namespace.list("v1", "ConfigMap")] == ["a", "b"]


@pytest.mark.parametrize(
    ("manifest", "text"),
    [
        ("kind: [", "the manifest:1: not YAML"),
        ("just text", "not a Kubernetes object"),
        ("{apiVersion: v1, kind: Gadget}", "no kind Gadget in v1"),
        ("{apiVersion: none/v1, kind: Gadget}", "no kind Gadget in none/v1"),
        (7, "not int"),
    ],
)
def test_a_bad_manifest_is_named(cluster: Cluster, manifest: object, text: str) -> None:
    with pytest.raises(ValueError, match=text):
        cluster.namespace().apply(manifest)


def test_a_refusal_is_the_servers_own(cluster: Cluster) -> None:
    with pytest.raises(ApiError, match="must be no more than 253") as refused:
        cluster.namespace().apply({**CONFIG, "metadata": {"name": "x" * 300}})
    assert refused.value.status == 422


def test_custom_resources_are_served_when_install_returns(cluster: Cluster) -> None:
    cluster.install(CRD)
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": {"a": 1}}
    assert cluster.namespace().apply(widget)[0]["spec"] == {"a": 1}


def test_a_namespace_goes_with_everything_in_it(cluster: Cluster) -> None:
    namespace = cluster.namespace()
    namespace.apply(CONFIG)
    namespace.delete()
    cluster.wait_gone()
    with pytest.raises(ApiError) as gone:
        cluster.api.get(f"/api/v1/namespaces/{namespace.name}")
    assert gone.value.status == 404
    assert not namespace.kubeconfig.exists()


USER = """\
import sys, time
from hardway.testing import start
cluster = start()
print(cluster.folder, cluster._access.running.supervisor, flush=True)
time.sleep(600)
"""


def _children(process: int) -> list[int]:
    return [int(each) for each in Path(f"/proc/{process}/task/{process}/children").read_text().split()]


def _is_running(process: int) -> bool:
    try:
        return "Z" not in Path(f"/proc/{process}/stat").read_text().rpartition(")")[2]
    except FileNotFoundError, ProcessLookupError:
        return False


def test_nothing_outlives_a_killed_user(tmp_path: Path) -> None:
    user = subprocess.Popen([sys.executable, "-c", USER], stdout=subprocess.PIPE, text=True, cwd=tmp_path)
    with user:
        assert user.stdout is not None
        folder, supervisor = user.stdout.readline().split()
        daemons = _children(int(supervisor))
        assert len(daemons) >= 2
        user.kill()
    eventually(lambda: not any(_is_running(each) for each in (int(supervisor), *daemons)), 30)
    assert not Path(folder).exists()


def test_the_first_user_may_leave_before_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """That is usual among the workers of pytest-xdist. It gives no ResourceWarning and leaves no zombie."""
    monkeypatch.setattr(access, "STOP_SECONDS", 0.0)
    folder = access.new_folder()
    first, second = access.attach(folder), access.attach(folder)
    first.close()
    del first
    assert _is_running(second.running.supervisor)
    second.close()
    eventually(lambda: not Path(f"/proc/{second.running.supervisor}").exists(), 30)


def test_daemons_exit_with_a_killed_supervisor() -> None:
    cluster = start()
    running = RunDirectory(cluster.folder).running()
    assert running is not None
    daemons = _children(running.supervisor)
    assert len(daemons) >= 2
    os.kill(running.supervisor, signal.SIGKILL)
    eventually(lambda: not any(_is_running(each) for each in daemons), 30)
    cluster.close()
    shutil.rmtree(cluster.folder)


def test_the_command_exits_with_its_parent(tmp_path: Path) -> None:
    ready = tmp_path / "kubeconfig"
    command = [sys.executable, "-m", "hardway", "api", f"--ready-file={ready}", "--port=0"]
    script = "import subprocess, sys; subprocess.run(sys.argv[1:])"
    parent = subprocess.Popen([sys.executable, "-c", script, *command], stdout=subprocess.DEVNULL)
    with parent:
        eventually(ready.exists, 60)
        assert "certificate-authority-data" in ready.read_text()
        assert ready.stat().st_mode & 0o777 == 0o600
        parent.send_signal(signal.SIGKILL)
    eventually(lambda: not ready.exists(), 30)


def test_the_command_is_ready_when_pods_can_be_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the ServiceAccount `default`, pods of manifests and of the first client are refused."""
    steps: list[str] = []

    def ready(*_: object, **__: object) -> None:
        steps.append("ready")
        raise KeyboardInterrupt

    (tmp_path / "kubeconfig").touch()
    fake = SimpleNamespace(
        wait_account=lambda namespace, _: steps.append(f"account of {namespace}"),
        install=lambda _: steps.append("manifests"),
        kubeconfig=tmp_path / "kubeconfig",
        close=lambda: steps.append("end"),
    )
    monkeypatch.setattr(commands, "start", lambda *_, **__: fake)
    monkeypatch.setattr(atomicfile, "replacing", ready)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    assert commands.main(["api", "--level=nodes", f"--ready-file={tmp_path}/x", "--install=y"]) == 0
    assert steps == ["account of default", "manifests", "ready", "end"]


def test_a_port_in_use_is_named(cluster: Cluster) -> None:
    port = cluster.url.rpartition(":")[2]
    exited = subprocess.run(
        [sys.executable, "-m", "hardway", "api", f"--port={port}"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert exited.returncode == 1
    assert len(exited.stderr.splitlines()) == 1
    assert "address already in use" in exited.stderr.lower()


def test_a_full_disk_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert supervisor.full(tmp_path) == ""
    monkeypatch.setattr("shutil.disk_usage", lambda folder: SimpleNamespace(free=0))
    assert supervisor.full(tmp_path) == f" (no space is left in {tmp_path})"
