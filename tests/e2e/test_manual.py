"""The short examples of the manual work as written, on the small cluster that CONTRIBUTING.md starts."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from deploy import ROOT
from tests.e2e.cluster import Cluster, eventually, run
from tests.support import pages

pytestmark = [pytest.mark.needs("containerd", "curl"), pytest.mark.minutes(2)]

PAGES = ("CONTRIBUTING.md", "docs/drills.md", "docs/commands.md", "docs/ingress.md")
BLOCKS = {name: block for page in PAGES for name, block in pages.RUN.findall((ROOT / page).read_text())}


def typed(cluster: Cluster, lines: str) -> str:
    """Run lines of a page. `hardway` is that of this Python, with the state in the cluster's folder."""
    start = f"""
        cd {shlex.quote(str(cluster.state.parent))}
        unset HARDWAY_TOPOLOGY
        export HARDWAY_STATE={shlex.quote(str(cluster.state))}
        export KUBECONFIG={shlex.quote(str(cluster.kubeconfig))}
        hardway() {{ {shlex.quote(sys.executable)} -m hardway "$@"; }}
    """
    script = start + re.sub(r"(sudo )?\.venv/bin/hardway", "hardway", lines)
    return run(["bash", "-euo", "pipefail", "-c", script], timeout=600)


@contextlib.contextmanager
def place() -> Iterator[Cluster]:
    """A folder for a cluster, which is cleaned afterwards."""
    with tempfile.TemporaryDirectory(prefix="hardway-manual-") as folder:
        made = Cluster(Path(folder, "state/topology.yaml"), Path(folder, "state"))
        try:
            yield made
        finally:
            if made.topology.exists():
                made.hardway("clean")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    *start, clean = BLOCKS["try"].splitlines()
    with place() as made:
        typed(made, "\n".join(start))
        yield made
        typed(made, clean)
        assert not made.state.exists()


def test_a_drill_is_repaired(cluster: Cluster) -> None:
    assert "The cluster is healthy" in typed(cluster, BLOCKS["drill"])


def test_an_ingress_responds(cluster: Cluster) -> None:
    cluster.kubectl("create", "deployment", "web", "--image=nginx")
    cluster.kubectl("expose", "deployment", "web", "--port=80")
    cluster.kubectl("rollout", "status", "deployment/web")
    assert "nginx" in typed(cluster, BLOCKS["ingress"])


@pytest.mark.needs("jq")
def test_a_script_finds_the_units_that_do_not_run(cluster: Cluster) -> None:
    assert typed(cluster, BLOCKS["jq"]) == ""
    cluster.on_host("worker-0", "systemctl", "stop", "kube-proxy")
    try:
        assert typed(cluster, f"set +o pipefail; {BLOCKS['jq']}") == "worker-0/kubeproxy\n"
    finally:
        cluster.on_host("worker-0", "systemctl", "start", "kube-proxy")
        eventually("all is well again", lambda: cluster.hardway("status"))


def test_open_serves_the_page(cluster: Cluster) -> None:
    (call,) = pages.hardway_calls((ROOT / "docs/webui.md").read_text())
    argv = [
        sys.executable,
        "-m",
        "hardway",
        "--topology",
        str(cluster.topology),
        "--state",
        str(cluster.state),
        *call,
    ]
    env = {**os.environ, "DISPLAY": "", "WAYLAND_DISPLAY": ""}  # or a browser opens
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=env) as process:
        try:
            address = re.search(r"http://\S+", process.stdout.readline())[0]
            assert "<html" in httpx.get(address, trust_env=False, timeout=60).text
        finally:
            process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0


def test_a_backup_is_restored_under_another_name(cluster: Cluster) -> None:
    page = (ROOT / "docs/backup.md").read_text()
    lines = [line for line in pages.code_lines(page) if "--name copy" in line]
    cluster.kubectl("create", "secret", "generic", "kept", "--from-literal=a=b")
    with place() as copy:
        cluster.hardway("backup", str(copy.state.parent / "lab.tar"))
        typed(copy, "\n".join(lines))
        assert copy.get("secret", "kept")["data"] == {"a": "Yg=="}
        assert (
            copy.get("secret", "kept")["metadata"]["uid"] == cluster.get("secret", "kept")["metadata"]["uid"]
        )
