"""The commands for hosts and units leave fake hosts in the right state, locally and on machines."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from pathlib import Path

import pytest

from deploy import topology
from deploy.access.control import HostDown, Refused
from deploy.access.host import HostUnreachable
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Topology
from hardway.cli import app, commandline, table
from hardway.cli.context import Context
from hardway.probes import hosts as inspections
from hardway.probes import tracebacks
from hardway.smoke import runner
from hardway.smoke.clients import Failed
from hardway.trace.packet import PROXY_CONFIG, proxy_modes
from tests.deploy.machines import DOCUMENT
from tests.support.fakehost import FakeHosts

LOCAL, FAR = topology.load(TOPOLOGIES / "lab.yaml"), topology.parse(DOCUMENT)
PARSER = app.parser()


@dataclass
class Cluster:
    topology: Topology
    state: State
    hosts: FakeHosts

    def hardway(self, line: str) -> int:
        """Call the function that the table of commands has for this kind of cluster."""
        arguments = commandline.parse(PARSER, line.split())
        command = table.COMMANDS[arguments.verb]
        run = command.machines if self.topology.on_machines else command.local
        assert run is not None
        return run(Context(self.topology, self.state, arguments, chooser=self.hosts))

    def stopped(self) -> list[str]:
        units = ((name, unit) for name, host in self.hosts.items() for unit in host.statuses.values())
        return [f"{name}/{unit.name}" for name, unit in units if not unit.is_running]

    def signals(self) -> list[tuple[str, str, int]]:
        return [(name, *sent) for name, host in self.hosts.items() for sent in host.signals]


@pytest.fixture(params=[LOCAL, FAR], ids=["local", "machines"])
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Cluster:
    return Cluster(request.param, State("lab", tmp_path), FakeHosts(request.param, tmp_path / "fakes"))


@pytest.mark.parametrize(
    ("line", "number", "stopped"),
    [
        ("stop worker-1 kube-proxy", signal.SIGTERM, ["worker-1/kubeproxy"]),
        ("stop worker-1 kubeproxy --signal KILL", signal.SIGKILL, ["worker-1/kubeproxy"]),
        ("restart worker-1 kube-proxy", signal.SIGTERM, []),
        ("restart worker-1 kubeproxy --signal quit", signal.SIGQUIT, []),
        ("kill worker-1 kube-proxy", signal.SIGKILL, []),
        ("kill worker-1 kubeproxy --signal 1", signal.SIGHUP, []),
    ],
)
def test_only_the_named_unit_gets_the_signal(
    cluster: Cluster, line: str, number: int, stopped: list[str]
) -> None:
    before = cluster.hosts["worker-1"].statuses["kubeproxy"].pid
    assert cluster.hardway(line) == 0
    assert (cluster.signals(), cluster.stopped()) == ([("worker-1", "kubeproxy", number)], stopped)
    assert cluster.hosts["worker-1"].statuses["kubeproxy"].pid != before


def test_start_starts_only_the_named_unit(cluster: Cluster) -> None:
    for name in ("worker-0", "worker-1"):
        cluster.hosts[name].stop_unit("kubeproxy")
    assert cluster.hardway("start worker-0 kube-proxy") == 0
    assert cluster.stopped() == ["worker-1/kubeproxy"]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("stop worker-0 kubelet --signal BOOM", "unknown signal 'BOOM'"),
        ("restart worker-0 kubelet --signal 99", "unknown signal '99'"),
        ("stop worker-0 sshd", "no unit 'sshd'"),
        ("kill worker-9 kubelet", "no host 'worker-9'"),
        ("restart kubelet", "specify a host and a unit"),
        ("restart worker-0 kubelet --watch", "omit --watch"),
        ("logs worker-0 kubelet --lines -1", "must not be negative"),
        ("logs worker-0 nothing", "no log of nothing"),
        ("logs worker-0 nothing --for web", "worker-0 has no unit 'nothing'"),
    ],
)
def test_a_mistake_changes_nothing(cluster: Cluster, line: str, message: str) -> None:
    with pytest.raises((ValueError, Refused), match=message):
        cluster.hardway(line)
    assert (cluster.signals(), cluster.stopped()) == ([], [])


@pytest.mark.parametrize("verb", ["stop", "start", "restart", "kill", "logs"])
def test_a_host_that_is_unreachable_is_an_error(cluster: Cluster, verb: str) -> None:
    cluster.hosts["worker-0"].become_unreachable()
    with pytest.raises(HostUnreachable, match=r"^worker-0: it is not reachable$"):
        cluster.hardway(f"{verb} worker-0 kubelet")


def test_exec_runs_on_the_named_host_and_returns_its_code(cluster: Cluster) -> None:
    host = cluster.hosts["worker-1"]
    host.install("note", 'echo "$1,$2" > noted; exit 7')
    assert cluster.hardway("exec worker-1 -- note x --a") == 7
    assert (host.folder / "noted").read_text() == "x,--a\n"
    host.go_down()
    with pytest.raises(HostDown):
        cluster.hardway("shell worker-1")


def test_logs_of_one_unit_and_of_all_hosts(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    early, middle, late = (f"2026-01-02T03:04:0{second}.000Z INFO line" for second in range(3))
    cluster.hosts["worker-0"].write_log("kubeproxy", early, late)
    cluster.hosts["worker-1"].write_log("kubeproxy", middle)
    cluster.hosts["worker-1"].write_log("kubelet", late)
    for line, printed in (
        ("logs worker-0 kube-proxy -n 1", [late]),
        ("logs worker-0 kubelet", ["(empty)"]),
        ("logs kube-proxy -n 2", [f"worker-1/kubeproxy {middle}", f"worker-0/kubeproxy {late}"]),
    ):
        assert cluster.hardway(line) == 0
        assert capsys.readouterr().out.splitlines() == printed


def test_trace_reads_the_proxy_mode_of_the_nodes_that_it_reaches(cluster: Cluster) -> None:
    nodes = [cluster.hosts[name] for name in ("worker-0", "worker-1")]
    for node in nodes:
        (node.root / PROXY_CONFIG[1:]).parent.mkdir(parents=True)
        (node.root / PROXY_CONFIG[1:]).write_text("mode: ipvs\n")
    nodes[0].become_unreachable()
    assert proxy_modes([*nodes, cluster.hosts["balancer"]]) == {"worker-1": "ipvs"}


def test_a_check_of_smoke_fails_with_the_words_of_the_host(cluster: Cluster) -> None:
    host = cluster.hosts["worker-0"]
    host.install("curl", 'echo "$1"; [ "$1" = good ] || { echo refused >&2; exit 7; }')
    assert runner.on_host(host, ["curl", "good"]) == "good\n"
    with pytest.raises(Failed, match=r"^refused$"):
        runner.on_host(host, ["curl", "bad"])
    host.become_unreachable("no route")
    with pytest.raises(Failed, match=r"^worker-0: no route$"):
        runner.on_host(host, ["curl", "good"])


def test_each_host_that_is_not_inspected_has_its_reason(cluster: Cluster) -> None:
    cluster.hosts["worker-0"].become_unreachable("no route")
    cluster.hosts["worker-1"].go_down()
    cluster.hosts["balancer"].inspection = "a warning\npython3 is not installed\n"
    reasons = {
        "worker-0": "no route",
        "worker-1": "host worker-1 is not up",
        "balancer": "python3 is not installed",
    }
    hosts = [cluster.topology.host(name) for name in reasons]
    assert inspections.inspect_all(cluster.topology, cluster.state, hosts, {}, cluster.hosts) == ({}, reasons)


def test_tracebacks_are_those_of_running_daemons_since_their_start(cluster: Cluster) -> None:
    frame = '    File "a.py", line 1, in sync'
    for name in ("worker-0", "worker-1", "controller-0"):
        host = cluster.hosts[name]
        host.runs_local_sources = name != "controller-0"
        for unit in host.statuses:
            host.write_log(
                unit, "2001-01-01T00:00:00Z ERROR old", frame, "2999-01-01T00:00:00Z ERROR new", frame
            )
    cluster.hosts["worker-0"].stop_unit("kubeproxy")
    for only, instances in (("kube-proxy", ["kubeproxy on worker-1"]), ("scheduler", [])):
        found = list(tracebacks.of_cluster(cluster.topology, cluster.state, only, cluster.hosts))
        assert [str(instance) for instance, _ in found] == instances
        assert all([record.message for record in records] == ["new"] for _, records in found)
