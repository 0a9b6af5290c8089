"""The command blocks of README.md and docs/clients.md work as written. test_manual.py has the drill."""

from __future__ import annotations

import os
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from tests import pages
from tests.e2e.cluster import OUTSIDE, Cluster, run
from tests.ports import free_port
from tests.programs.identity import assert_real_etcd

ROOT = Path(__file__).parents[2]
PAGES = "".join((ROOT / name).read_text() for name in ("README.md", "docs/clients.md"))
BLOCKS = dict(pages.RUN.findall(PAGES))


def test_there_are_blocks() -> None:
    assert set(BLOCKS) == {"kubectl", "request", "drill", "curl", "etcdctl", "realetcd"}


@pytest.mark.parametrize(
    "name", [pytest.param("kubectl", marks=pytest.mark.core), "request", "curl", "etcdctl"]
)
def test_block(cluster: Cluster, tmp_path: Path, name: str) -> None:
    """Run a block as written. Only the path of `hardway` and the port are replaced for this cluster."""
    wrapper = tmp_path / "hardway"
    command = f'exec {sys.executable} -m deploy --topology {cluster.topology} --state {cluster.state} "$@"'
    wrapper.write_text(f"#!/bin/sh\n{command}\n")
    wrapper.chmod(wrapper.stat().st_mode | stat.S_IXUSR)
    script = BLOCKS[name].replace(".venv/bin/hardway", str(wrapper)).replace("127.0.0.1:6443", OUTSIDE)
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        capture_output=True,
        text=True,
        timeout=300,
        env={**os.environ, "HOME": str(tmp_path)},
        check=False,
    )
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"


@pytest.mark.etcd
@pytest.mark.needs("etcd")
def test_a_cluster_of_its_own_on_the_real_etcd(tmp_path: Path) -> None:
    """As written, except for the state directory and the outside port."""
    state = tmp_path / "state"
    state.mkdir()
    script = BLOCKS["realetcd"].replace(".state/", f"{state}/").replace(":6453", f":{free_port()}")
    script = script.replace(".venv/bin/hardway", f"{sys.executable} -m deploy")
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
    script = cluster.hardway("up").partition("Use it:")[2] + "\nkubectl delete deployment web"
    output = run(["env", "-C", str(tmp_path), f"HOME={tmp_path}", "bash", "-euc", script])
    assert "started, controller-0" in output
    assert "NamespaceList" in output
