"""The command blocks of README.md and docs/clients.md, and the real etcd's in docs/etcd.md, work as written.

See also `test_first_day.py`.
"""

from __future__ import annotations

import os
import shlex
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, run
from tests.programs.identity import assert_real_etcd
from tests.support import pages
from tests.support.ports import free_port

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()
BLOCKS = dict(pages.RUN.findall(README + (ROOT / "docs/clients.md").read_text()))
BLOCKS["realetcd"] = dict(pages.RUN.findall((ROOT / "docs/etcd.md").read_text()))["realetcd"]
ROLL_OUT_AND_DELETE = """
kubectl get nodes -o wide
curl --fail $(.venv/bin/hardway open web --url)
kubectl get deployment,pods,service -l app=web -o wide
kubectl set image deployment/web nginx=nginx:stable
kubectl rollout status deployment/web
kubectl rollout undo deployment/web
kubectl scale deployment/web --replicas=1
kubectl delete deployment,service web
"""


def test_there_are_blocks() -> None:
    assert list(BLOCKS) == [
        "start",
        "kubectl",
        "request",
        "chaos",
        "simulate",
        "edit",
        "bare",
        "token",
        "curl",
        "etcdctl",
        "realetcd",
    ]
    assert len(pages.WITH_OUTPUT.findall(README)) == len(pages.RUN.findall(README))


@pytest.mark.parametrize(
    "name", [pytest.param("kubectl", marks=pytest.mark.core), "token", "curl", "etcdctl"]
)
def test_block(cluster: Cluster, tmp_path: Path, name: str) -> None:
    """Run a block as written. Only the path of `hardway` and the port are replaced for this cluster."""
    wrapper = tmp_path / "hardway"
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    command = f'exec {shlex.join([sys.executable, "-m", "hardway", *where])} "$@"'
    wrapper.write_text(f"#!/bin/sh\n{command}\n")
    wrapper.chmod(wrapper.stat().st_mode | stat.S_IXUSR)
    script = BLOCKS[name] + (ROLL_OUT_AND_DELETE if name == "kubectl" else "")
    script = script.replace(".venv/bin/hardway", str(wrapper)).replace("127.0.0.1:6443", cluster.outside)
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        capture_output=True,
        text=True,
        timeout=300,
        env={**os.environ, "HOME": str(tmp_path), "PATH": f"{tmp_path}:{os.environ['PATH']}"},
        check=False,
    )
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"


@pytest.mark.needs("etcd")
def test_a_cluster_of_its_own_on_the_real_etcd(tmp_path: Path) -> None:
    """As written, except for the state directory and the outside port."""
    state = tmp_path / "state"
    state.mkdir()
    script = BLOCKS["realetcd"].replace(".state/", f"{state}/").replace(":6453", f":{free_port()}")
    script = script.replace("{ hardway ", f"{{ {shlex.quote(sys.executable)} -m hardway ")
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", f"trap 'onetcd clean' EXIT; {script}"],
        capture_output=True,
        text=True,
        timeout=600,
        cwd=ROOT,
        check=False,
    )
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    assert_real_etcd(done.stdout)
    assert " 0 failed" in done.stdout, done.stdout


def test_the_commands_that_up_prints_work_when_pasted(cluster: Cluster, tmp_path: Path) -> None:
    script = cluster.hardway("up").partition("Use it:")[2] + "\nkubectl delete deployment hello"
    output = run(["env", "-C", str(tmp_path), f"HOME={tmp_path}", "bash", "-euc", script])
    assert "started, controller-0" in output
    assert "NamespaceList" in output
