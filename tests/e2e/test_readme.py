"""The command blocks of README.md and docs/clients.md work as written, and print what the README shows."""

from __future__ import annotations

import os
import re
import shlex
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from hardway.labs import pattern
from tests.e2e.cluster import OUTSIDE, Cluster, run
from tests.programs.identity import assert_real_etcd
from tests.support import netns, pages
from tests.support.ports import free_port

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()
BLOCKS = dict(pages.RUN.findall(README + (ROOT / "docs/clients.md").read_text()))
WITH_OUTPUT = re.compile(r"```sh\n(.*?)```\n(?:```text\n(.*?)```)?", re.S)
NEXT_BLOCK = "=== next block ==="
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
        "bare",
        "simulate",
        "edit",
        "curl",
        "etcdctl",
        "realetcd",
    ]
    assert len(WITH_OUTPUT.findall(README)) == len(pages.RUN.findall(README))


@pytest.mark.install
@pytest.mark.timeout(1800)
@pytest.mark.needs("git", "make", "apt")
def test_the_readme_works_as_pasted_into_one_shell_in_a_clean_clone() -> None:
    """Only `make test` is left out. The shell has a network of its own, in which port 6443 is free."""
    blocks = WITH_OUTPUT.findall(README)
    pasted = f"echo; echo {NEXT_BLOCK}\n".join(commands for commands, _ in blocks)
    script = f"""
        ip link set lo up
        sudo() {{ [ "$*" = "make test" ] || "$@"; }}
        # The application has a finding, for which the exit code is 1.
        hardway() {{
            if [[ "$*" = *maintenance* ]]; then command hardway "$@" || [ $? = 1 ]; return; fi
            command hardway "$@"
        }}
        trap '.venv/bin/hardway bare clean; .venv/bin/hardway clean' EXIT
        {pasted}
    """
    with tempfile.TemporaryDirectory(prefix="hardway-readme-") as clone, netns.namespace() as holder:
        run(["git", "clone", "--quiet", str(ROOT), clone])
        unset = [f"--unset={name}" for name in ("HARDWAY_STATE", "HARDWAY_TOPOLOGY", "MAKEFLAGS")]
        newcomer = ["env", f"--chdir={clone}", *unset, "PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin"]
        print(run([*newcomer, "make", ".venv/.system-packages"], timeout=900))  # the downloads of `make up`
        offline = ["nsenter", f"--net=/proc/{holder}/ns/net", *newcomer]
        transcript = run([*offline, "bash", "-euo", "pipefail", "-c", script], timeout=900)
    print(transcript)
    for (commands, shown), printed in zip(blocks, transcript.split(NEXT_BLOCK), strict=True):
        assert pattern.compare(as_pattern(shown), printed) is None, commands


def as_pattern(shown: str) -> str:
    """The README shows an excerpt of one run. Other runs have other numbers."""
    lines = [re.sub(r"\d+", "<number>", line).replace("…", "<any>") for line in shown.splitlines()]
    return "\n".join([pattern.GAP, *lines, pattern.GAP])


@pytest.mark.parametrize("name", [pytest.param("kubectl", marks=pytest.mark.core), "curl", "etcdctl"])
def test_block(cluster: Cluster, tmp_path: Path, name: str) -> None:
    """Run a block as written. Only the path of `hardway` and the port are replaced for this cluster."""
    wrapper = tmp_path / "hardway"
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    command = f'exec {shlex.join([sys.executable, "-m", "deploy", *where])} "$@"'
    wrapper.write_text(f"#!/bin/sh\n{command}\n")
    wrapper.chmod(wrapper.stat().st_mode | stat.S_IXUSR)
    script = BLOCKS[name] + (ROLL_OUT_AND_DELETE if name == "kubectl" else "")
    script = script.replace(".venv/bin/hardway", str(wrapper)).replace("127.0.0.1:6443", OUTSIDE)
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
    script = script.replace(".venv/bin/hardway", f"{shlex.quote(sys.executable)} -m deploy")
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
