"""The cluster of `hardway bare up --kubeadm`, with the commands and drills of any other cluster.

`HARDWAY_BARE_STATE=FOLDER` uses hosts that have it already. The last test resets them.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy import ROOT
from deploy.bare import installed
from deploy.plan.state import State
from hardway.drills import catalogue, engine, needs
from hardway.drills.executor import Executor
from tests.bare.hosts import Hosts
from tests.hardway.drills.sample_solutions import SOLUTIONS, Solution, assert_verdict
from tests.support import pages
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(8),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "etcdctl"),
    pytest.mark.timeout(1800),
]
OF_KUBEADM = ("api-refuses-connections", "api-is-not-trusted", "application-is-gone")
OTHERS = ("service-refuses", "static-pod-is-missing")


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    if given := os.environ.get("HARDWAY_BARE_STATE"):
        yield Hosts(State(Path(given).name, Path(given)))
        return
    made = Hosts(State("bare-test", tmp_path_factory.mktemp("cluster") / "state"))
    try:
        made.tool("bare", "up", "--kubeadm")
        yield made
    finally:
        made.must("clean")


def kubectl(hosts: Hosts, *words: str) -> str:
    """On the machine."""
    return subprocess.check_output(
        ["kubectl", "--kubeconfig", hosts.tool("kubeconfig").strip(), *words], text=True
    )


def test_the_machine_and_the_jumpbox_reach_the_cluster(hosts: Hosts) -> None:
    nodes = "node/node-0\nnode/node-1\nnode/server\n"
    assert kubectl(hosts, "get", "nodes", "-o", "name") == nodes
    assert hosts.sh("jumpbox", "kubectl get nodes -o name; ssh node-0 sudo hostname") == f"{nodes}node-0\n"


def test_a_second_up_builds_nothing(hosts: Hosts) -> None:
    assert "kubeadm init" not in hosts.must("up", "--kubeadm")
    assert "bare reset" in hosts.tool("bare", "up", "--kubeadm", "--control-planes", "3", code=1)


def test_status_shows_a_stopped_kubelet(hosts: Hosts) -> None:
    assert [member["role"] for member in json.loads(hosts.tool("status", "-o", "json"))["members"]] == [
        "leader"
    ]
    hosts.sh("node-1", "systemctl stop kubelet")
    try:
        units = json.loads(hosts.tool("status", "-o", "json", code=4))["units"]
    finally:
        hosts.sh("node-1", "systemctl start kubelet")
    assert [(each["host"], each["unit"]) for each in units if each["state"] != "running"] == [
        ("node-1", "kubelet")
    ]


def test_logs_come_from_journals_and_pods(hosts: Hosts) -> None:
    sources = {line.split()[0] for line in hosts.tool("logs", "-n", "100000").splitlines()}
    assert sources >= {"server/etcd", "server/kube-apiserver", "node-0/kubelet", "node-1/containerd"}
    assert len(hosts.tool("logs", "node-0", "kubelet", "-n", "2").splitlines()) == 2


def test_why_names_a_missing_image_and_load_brings_it(hosts: Hosts, tmp_path: Path) -> None:
    kubectl(hosts, "run", "mine", "--image=example.org/mine:1", "--image-pull-policy=Never")
    hosts.sh("jumpbox", "eventually sh -c 'kubectl get pod mine | grep ErrImageNeverPull'")
    assert "example.org/mine:1" in hosts.tool("why", "pod/mine")
    (tmp_path / "word").write_text("loaded\n")
    hosts.tool(
        "load",
        str(tmp_path),
        "--base=busybox",
        "--to=/srv",
        "--as=example.org/mine:1",
        "--command=sleep 9999",
    )
    kubectl(hosts, "wait", "pod/mine", "--for=condition=Ready", "--timeout=3m")
    assert kubectl(hosts, "exec", "mine", "--", "cat", "/srv/word") == "loaded\n"


def test_pods_of_the_lessons_on_capabilities_and_dns_work(hosts: Hosts) -> None:
    container = {"name": "lesson", "securityContext": {"capabilities": {"add": ["NET_ADMIN", "SYS_TIME"]}}}
    patch = ["--override-type=strategic", f"--overrides={json.dumps({'spec': {'containers': [container]}})}"]
    kubectl(hosts, "run", "lesson", "--image=busybox:1.28", *patch, "--", "sleep", "9999")
    kubectl(hosts, "wait", "pod/lesson", "--for=condition=Ready", "--timeout=3m")
    assert "CapEff:\t00000000aa0435fb" in kubectl(hosts, "exec", "lesson", "--", "cat", "/proc/1/status")
    for name in ("kubernetes", "kubernetes.default", "kubernetes.default.svc.cluster.local"):
        assert "Address: 10.96.0.1\n" in kubectl(
            hosts, "exec", "lesson", "--", "sh", "-c", f"nslookup {name}"
        )
    assert "NXDOMAIN" in kubectl(hosts, "exec", "lesson", "--", "sh", "-c", "! nslookup no.such")


@pytest.mark.parametrize("name", [*sample(OTHERS, 1), *OF_KUBEADM])
def test_a_drill_is_solved_and_reset(hosts: Hosts, name: str) -> None:
    solve(hosts, name)


def solve(hosts: Hosts, name: str) -> None:
    hosts.tool("drill", "start", name, "--yes")
    hosts.tool("drill", "check", "--wait=0", code=1)
    assert "is repaired" in hosts.tool("drill", "solve")
    assert "The cluster is healthy" in hosts.tool("drill", "reset")


@pytest.mark.needs("HARDWAY_LONG=1")
def test_all_other_drills_that_fit_are_solved(hosts: Hosts) -> None:
    for drill in catalogue.everything():
        if drill.name not in (*OTHERS, *OF_KUBEADM) and not needs.unmet(
            drill.needs, installed.topology(hosts.state)
        ):
            solve(hosts, drill.name)


@contextmanager
def started(hosts: Hosts, name: str) -> Iterator[engine.Run]:
    """Start a drill. Afterwards, `reset` must give a healthy cluster."""
    hosts.tool("drill", "start", name, "--yes")
    executor = Executor(installed.topology(hosts.state), hosts.state, engine.NAMESPACE, "node-1")
    try:
        yield engine.Run(executor, catalogue.find(name))
    finally:
        assert "The cluster is healthy" in hosts.tool("drill", "reset")


@pytest.mark.needs("HARDWAY_LONG=1")
@pytest.mark.parametrize("name", OF_KUBEADM)
def test_half_a_repair_fails_and_is_reset(hosts: Hosts, name: str) -> None:
    with started(hosts, name) as run:
        run.executor.run(run.drill.half, "half")
        hosts.tool("drill", "check", code=1)


@pytest.mark.parametrize(
    "solution", sample((each for each in SOLUTIONS if each.drill in OF_KUBEADM), 1), ids=str
)
def test_a_sample_solution_is_judged_correctly(hosts: Hosts, solution: Solution) -> None:
    with started(hosts, solution.drill) as run:
        assert_verdict(run, solution)


def test_the_offered_add_ons_work(hosts: Hosts) -> None:
    commands = dict(pages.RUN.findall((ROOT / "docs/bare.md").read_text()))["addons"]
    hosts.sh("jumpbox", commands + (Path(__file__).parent / "addons.sh").read_text(), timeout=900)
    rows = json.loads(hosts.tool("status", "-o", "json"))["leftOut"]
    assert [row["leftOut"] for row in rows if row["state"] != "replaced"] == ["load balancers"]


def test_reset_undoes_any_work_on_the_nodes(hosts: Hosts, tmp_path: Path) -> None:
    (tmp_path / "word").touch()
    hosts.tool("load", str(tmp_path), "--base=busybox", "--to=/srv", "--as=example.org/kept:1")
    hosts.tool("drill", "start", "account-is-forbidden")
    hosts.sh("jumpbox", "echo kept > notes; ssh server 'touch mine; rm -r /etc/kubernetes/pki'")
    hosts.tool("bare", "reset")
    hosts.tool("status")
    assert "drill" not in kubectl(hosts, "get", "namespaces")
    assert hosts.tool("drill", "reset") == "No drill is running.\n"
    assert hosts.sh("jumpbox", "ssh server test ! -e mine; cat notes") == "kept\n"
    assert "example.org/kept" in hosts.sh("node-0", "crictl images")
