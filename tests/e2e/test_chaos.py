"""`hardway chaos`: single faults, interrupted runs, and an etcd with errors that the check must find."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy import ROOT, topology
from deploy.access.control import Control
from deploy.plan.state import State
from hardway.chaos import active
from hardway.chaos.cluster import Cluster as ChaosCluster
from hardway.chaos.faults import disks
from tests.e2e.cluster import CONTROLLERS, DEBUG_LOGS, Cluster, eventually, run
from tests.support import pages

pytestmark = [pytest.mark.own_cluster(units=DEBUG_LOGS), pytest.mark.minutes(6)]
STALE = """\
name: stale
title: The leader is cut off from the other members, not from clients
length: 8s
faults:
  - {at: 1s, fault: partition, target: leader, for: 7s, with: {from: controllers}}
"""


def control(cluster: Cluster, host: str) -> Control:
    return Control(host, State("e2e", cluster.state).socket(host))


def test_power_loss_and_up(cluster: Cluster) -> None:
    """All hosts are killed at once. After `up`, the objects exist and the pods run again."""
    cluster.kubectl("create", "configmap", "survivor", "--from-literal=a=b")
    cluster.kubectl("create", "deployment", "again", "--image=busybox:1.35", "--", "sleep", "3600")
    cluster.kubectl("rollout", "status", "deployment/again", "--timeout=90s")
    names = [*CONTROLLERS, *(f"worker-{n}" for n in range(3)), "balancer"]
    run(["kill", "-9", *(str(control(cluster, name).pid()) for name in names)])
    print(cluster.hardway("up", timeout=300))
    assert cluster.get("configmap", "survivor")["data"] == {"a": "b"}

    def runs() -> bool:
        pod = cluster.get("pods", "-l", "app=again")["items"][0]["metadata"]["name"]
        return cluster.kubectl("exec", pod, "--", "echo", "alive").strip() == "alive"

    eventually("the deployment's pod responds again", runs, 120)
    cluster.kubectl("delete", "deployment/again", "configmap/survivor")


@pytest.mark.needs("guest")  # its scenario is the first half of `minority-partition`
def test_an_etcd_cluster_that_serves_stale_reads_is_found_out(cluster: Cluster, tmp_path: Path) -> None:
    """All members are replaced by ones that serve reads without asking the others."""
    file = tmp_path / "stale.yaml"
    file.write_text(STALE)
    to_flags = 'until [ "${1#--}" != "$1" ]; do shift; done'
    [python] = {shlex.join(cluster.python_with_tests(host)) for host in CONTROLLERS}
    liar = f'{to_flags}; exec {python} -m tests.robustness.broken stale-reads "$@"'
    try:
        restart_store(cluster, wrap=["sh", "-c", liar, "sh"])
        text = cluster.hardway(
            "chaos", "run", str(file), "--report", str(tmp_path / "r.html"), timeout=600, code=1
        )
        print(text)
        assert "VIOLATED  linearizable" in text
        assert f"replay: hardway chaos run {file} --seed 1" in text
    finally:
        restart_store(cluster)


def restart_store(cluster: Cluster, **changes: object) -> None:
    for host in CONTROLLERS:
        cluster.hardway("stop", host, "etcdlite", "--signal", "KILL")
    for host in CONTROLLERS:
        control(cluster, host).call("start", unit="etcdlite", **changes)
    eventually("etcd serves again", lambda: cluster.get("namespaces")["items"], 120)


def unit(cluster: Cluster, host: str, name: str) -> dict[str, object]:
    found: dict[str, object] = control(cluster, host).call("status")["units"][name]
    return found


def test_a_fault_is_undone_by_itself_and_by_command(cluster: Cluster) -> None:
    cluster.hardway("chaos", "kill", "worker-0/kubeproxy", "--detach", "--for", "3s")
    assert unit(cluster, "worker-0", "kubeproxy")["state"] != "running"
    eventually(
        "the watchdog starts it again", lambda: unit(cluster, "worker-0", "kubeproxy")["state"] == "running"
    )
    assert cluster.hardway("chaos", "active") == ""

    cluster.hardway("chaos", "partition", "worker-0", "--detach")
    assert "chaos_" in cluster.on_host("worker-0", "nft", "list", "tables")
    assert "partition worker-0" in cluster.hardway("chaos", "active")
    assert "undone: partition worker-0" in cluster.hardway("chaos", "undo")
    assert "chaos_" not in cluster.on_host("worker-0", "nft", "list", "tables")


def serves(cluster: Cluster, host: str) -> bool:
    """True if this host's member reports that it is healthy."""
    return '"true"' in cluster.on_host(host, "curl", "-s", "http://127.0.0.1:2381/health", code=None)


def test_disks(cluster: Cluster) -> None:
    """Full, slow and corrupt disks, each seen from inside the host. Afterwards the disk works again."""
    host = "controller-1"
    chaos = ChaosCluster(topology.load(cluster.topology), State("e2e", cluster.state), cluster.topology)
    cluster.hardway("chaos", "disk-full", host, "--detach")
    write = ["sh", "-c", "head -c 100000 /dev/zero > /var/lib/etcd/probe"]
    assert "No space left on device" in cluster.on_host(host, *write, code=1)
    cluster.hardway("chaos", "undo")
    assert not disks.is_small(chaos, host)

    cluster.hardway("chaos", "disk-slow", host, "--ms", "50", "--detach")
    assert disks.is_watched(chaos, host)
    assert "0.05" in cluster.on_host(host, "cat", disks.RULE)
    eventually("a member on a slow disk serves", lambda: serves(cluster, host), 120)
    cluster.hardway("chaos", "undo")
    assert not disks.is_watched(chaos, host)

    cluster.hardway("chaos", "corrupt-wal", host, "--detach")
    eventually("the member refuses", lambda: "damaged at offset" in cluster.hardway("logs", host, "etcdlite"))
    cluster.hardway("chaos", "undo")
    eventually("the member serves again", lambda: serves(cluster, host), 120)


def test_a_wrong_clock_is_the_units_alone(cluster: Cluster) -> None:
    cluster.hardway("chaos", "clock", "controller-1/scheduler", "--seconds", "86400", "--detach")
    number = unit(cluster, "controller-1", "scheduler")["pid"]
    assert "FAKETIME=+86400" in cluster.on_host("controller-1", "cat", f"/proc/{number}/environ")
    cluster.hardway("chaos", "undo")
    number = unit(cluster, "controller-1", "scheduler")["pid"]
    assert "FAKETIME" not in cluster.on_host("controller-1", "cat", f"/proc/{number}/environ")


def test_a_worthless_certificate_is_refused_and_replaced(cluster: Cluster) -> None:
    ask = ["curl", "-sS", "--cacert", "/etc/kubernetes/pki/ca.pem", "https://controller-2:6443/livez"]
    cluster.hardway("chaos", "certificate", "controller-2/apiserver", "--flaw", "expired", "--detach")
    eventually("it is refused", lambda: "expired" in cluster.on_host("controller-2", *ask, code=60))
    cluster.hardway("chaos", "undo")
    eventually("it is trusted", lambda: "ok" in cluster.on_host("controller-2", *ask, code=None))


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["kill", "worker-9/kubelet"], "'worker-9' is neither a host"),
        (["delay", "controller-0/etcdlite"], "delay: this fault targets a whole host"),
        (["clock", "worker-0/containerd"], "not one of Hardway's own daemons"),
        (["certificate", "worker-0/kubeproxy"], "kubeproxy has no serving certificate"),
        (["undo", "nonsense"], "no active fault has the ID 'nonsense'"),
        (["run", "sunshine"], "unknown scenario 'sunshine'"),
        (["disk-slow", "controller-0", "--ms", "slow"], "ms: 'slow' is not a number"),
    ],
)
def test_bad_input_is_refused_by_name(cluster: Cluster, arguments: list[str], words: str) -> None:
    assert words in cluster.hardway("chaos", *arguments, code=1)


def test_a_fault_ends_with_its_command(cluster: Cluster) -> None:
    """Ctrl-C undoes a fault. If the command is killed, its watchdog process undoes the fault."""
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    argv = [sys.executable, "-m", "hardway", *where, "chaos", "pause", "worker-1/kubeproxy"]
    for number in (signal.SIGINT, signal.SIGKILL):
        process = subprocess.Popen(argv, stdout=subprocess.PIPE, text=True)
        assert process.stdout is not None
        assert "active until you press Ctrl-C" in process.stdout.readline()
        process.send_signal(number)
        process.communicate(timeout=60)
        eventually("it is undone", lambda: cluster.hardway("chaos", "active") == "")


@contextlib.contextmanager
def paused_proxy(cluster: Cluster, folder: Path, seconds: int) -> Iterator[subprocess.Popen[str]]:
    """Start a run with one harmless fault. The block begins with that fault."""
    file = folder / "paused.yaml"
    fault = f"{{at: 0s, fault: pause, target: worker-0/kube-proxy, for: {seconds}s}}"
    file.write_text(f"name: paused\ntitle: Paused\nlength: {seconds}s\nfaults: [{fault}]\n")
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    argv = [sys.executable, "-m", "hardway", *where, "chaos", "run", str(file)]
    with subprocess.Popen(
        argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, process_group=0
    ) as process:
        assert any("s  pause" in line for line in process.stdout)
        yield process


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_nothing_outlives_a_run(cluster: Cluster, tmp_path: Path, number: int) -> None:
    with paused_proxy(cluster, tmp_path, 120) as process:
        send = os.killpg if number == signal.SIGINT else os.kill
        send(process.pid, number)
        output, _ = process.communicate(timeout=100)  # the load has this pipe too, so it has ended
    assert "Traceback" not in output
    if number == signal.SIGKILL:
        eventually("the watchdog cleans up", lambda: not any(cluster.state.glob("chaos/runs/*")), 120)
    assert cluster.hardway("chaos", "active") == ""
    assert "chaos-" not in cluster.kubectl("get", "namespaces")


def test_a_cut_that_no_fault_explains_is_charged_to_the_test_bed(cluster: Cluster, tmp_path: Path) -> None:
    chaos = ChaosCluster.open(state=cluster.state, topology=cluster.topology)
    with paused_proxy(cluster, tmp_path, 20) as process:
        # On a busy machine, a command might start only after the run.
        active.inject(chaos, "partition", "worker-1", 8, **{"from": "worker-2"})
        output, _ = process.communicate(timeout=300)
    assert re.search("NO VERDICT  the test bed failed: a pod on worker-[12] .* on worker-[12] ", output)
    assert process.returncode == 2


def test_the_commands_of_the_page(cluster: Cluster) -> None:
    run_one, by_hand, listing = pages.hardway_calls((ROOT / "docs/chaos.md").read_text())
    assert list(run_one) == ["chaos", "run", "leader-killed"], "test_etcd_leader.py runs this command"
    assert "partition" in cluster.hardway(*by_hand)
    assert "leader-killed" in cluster.hardway(*listing)


@pytest.mark.parametrize("fails", [False, True])
def test_the_program_of_the_page_kills_the_leader_and_undoes_that(cluster: Cluster, fails: bool) -> None:
    (program,) = re.findall(r"```python\n(.*?)```", (ROOT / "docs/chaos.md").read_text(), re.DOTALL)
    if fails:
        # The program goes on after the exception, so it is not the watchdog that undoes the fault.
        program = "import contextlib\n" + program.replace(
            "with ", "with contextlib.suppress(ZeroDivisionError), "
        )
        program = program.replace("etcd_leader))\n", "etcd_leader)); 1 / 0\n")
        assert "1 / 0" in program
    where = [f"HARDWAY_TOPOLOGY={cluster.topology}", f"HARDWAY_STATE={cluster.state}"]
    output = run(["env", *where, sys.executable, "-c", program])
    old_leader, new_leader, faults = (line.split()[-1] for line in output.splitlines())
    assert len({old_leader, new_leader} & set(CONTROLLERS)) == 2
    assert faults == "[]"
    eventually("all members are healthy", lambda: cluster.hardway("status"))
