"""`status`, `why`, `lab check` and `bare check` print on real hosts what `recordings/` has.

The recording of machines needs no cluster, so `test_machines.py` compares it.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.plan.state import State
from deploy.topology import TOPOLOGIES
from hardway.labs import executor, onehour, solo, text
from tests.bare.hosts import Hosts
from tests.e2e.cluster import Cluster, run
from tests.hardway.status.recording import HARDWAY, Recording
from tests.support.ports import free_port

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.needs("root", "containerd", "kubectl", "etcdctl"),
    pytest.mark.timeout(1800),
]

STATUS = "status -o json"
# With this port in its kubeconfig, a scheduler runs and is healthy, but cannot renew its lease.
WRONG_PORT = "cp {0} /tmp/good; sed -i s/:6443/:6/ {0}"


@pytest.fixture
def folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="hardway-") as name:
        yield Path(name)


@pytest.fixture
def cluster(folder: Path) -> Iterator[Cluster]:
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document |= {"outside": f"127.0.0.1:{free_port()}", "localRegistry": "none"}
    document["addons"] = dict.fromkeys(("storage", "metrics", "ingress", "webui"), False)
    document["hosts"] = [each for each in document["hosts"] if not each["name"].endswith(("-1", "-2"))]
    (folder / "lab.yaml").write_text(yaml.safe_dump(document))
    made = Cluster(folder / "lab.yaml", folder / "state")
    try:
        yield made
    finally:
        made.hardway("clean")


@pytest.mark.fork_group("recorded-simulated-hosts")
def test_simulated_hosts(cluster: Cluster) -> None:
    cluster.hardway("up", timeout=600)
    recording = Recording("simulated", ["--topology", str(cluster.topology), "--state", str(cluster.state)])
    look, node, file = recording.look, "why node/worker-0 -o json", "/etc/kubernetes/scheduler.kubeconfig"
    look("healthy", STATUS, code=0)
    look("healthy", node, "'healthy'")
    look("healthy", "why -n kube-system deployment/clusterdns -o json", "'healthy'")

    cluster.hardway("stop", "controller-0", "scheduler")
    cluster.kubectl("run", "waiting", "--image=busybox")
    look("scheduler stopped", STATUS, code=4)
    look("scheduler stopped", "why pod/waiting -o json", "given up the lease")
    cluster.kubectl("delete", "pod", "waiting")

    cluster.on_host("controller-0", "sh", "-c", f"{WRONG_PORT.format(file)}; systemctl start scheduler")
    look("scheduler without lease", STATUS, "renewed its lease")
    cluster.on_host("controller-0", "sh", "-c", f"rm {file}; systemctl restart scheduler", code=None)
    look("scheduler crashes", STATUS, "'waiting'")
    cluster.on_host("controller-0", "sh", "-c", f"cp /tmp/good {file}; systemctl restart scheduler")

    cluster.hardway("kill", "worker-0", "kubeproxy", "--signal", "STOP")
    look("proxy paused", STATUS, "paused")
    look("proxy paused", node, "paused")
    cluster.hardway("kill", "worker-0", "kubeproxy", "--signal", "CONT")

    cluster.hardway("chaos", "power-off", "worker-0", "--detach")
    look("worker down", node, "the host is down")

    cluster.hardway("stop", "controller-0", "etcdlite")
    look("etcd stopped", node, "quorum")
    look("etcd stopped", STATUS, "quorum")
    cluster.hardway("down")
    look("down", STATUS, code=3)
    look("down", node)
    recording.compare()


def test_the_host_of_lab_00(folder: Path) -> None:
    state = State(solo.CLUSTER, folder / "state")
    program = [*HARDWAY, "--state", str(state.root)]
    recording, node = Recording("lab00", program[-2:]), "why node/solo -o json"
    look = recording.look
    blocks = [block for block in text.load()[0].commands if block.where == solo.NAME]
    pause = next(at for at, block in enumerate(blocks) if "kill -KILL %etcd" in block.text)
    try:
        run([*program, "lab", "00"], timeout=600)
        look("not begun", STATUS)
        look("not begun", node)
        look("not begun", "lab check 00")
        with contextlib.closing(onehour.Terminal(state)) as terminal:
            for block in blocks[:pause]:
                assert executor.perform(terminal, block, solo.NAME) is None, block.text
            look("healthy", STATUS, code=0)
            look("healthy", node, "'healthy'")
            look("healthy", "lab check 00")
            terminal.type(solo.NAME, "kill -STOP %kube-proxy; kill %kube-scheduler")
            look("scheduler stopped, proxy paused", STATUS, "'stopped'")
            look("scheduler stopped, proxy paused", node)
            look("scheduler stopped, proxy paused", "lab check 00")
            terminal.type(solo.NAME, "kill -CONT %kube-proxy; kill -KILL %etcd")
            look("etcd stopped", STATUS, "etcd does not run")
        run([*program, "down"])
        look("down", STATUS, code=3)
    finally:
        run([*program, "clean"])
    recording.compare()


def test_the_checks_of_labs_06_and_07(folder: Path) -> None:
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document |= {"outside": f"127.0.0.1:{free_port()}", "localRegistry": "none"}
    (folder / "lab.yaml").write_text(yaml.safe_dump(document, sort_keys=False))
    cluster = Cluster(folder / "lab.yaml", folder / "state")
    options = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    recording = Recording("labs", options)
    look, file = recording.look, "/etc/systemd/system/etcdlite.service"
    try:
        run([*HARDWAY, *options, "lab", "06"], timeout=600)
        look("before lab 06", "lab check 06", code=1)
        run([*HARDWAY, *options, "lab", "07"], timeout=600)
        look("before lab 07", "lab check 06", code=0)
        look("before lab 07", "lab check 07", code=1)

        cluster.on_host("controller-1", "systemctl", "stop", "etcdlite")
        look("etcd stopped", "lab check 06", "is stopped")
        mistype = f"sed -i s/--data-dir/--datadir/ {file}; systemctl daemon-reload; systemctl start etcdlite"
        cluster.on_host("controller-1", "sh", "-c", mistype, code=None)
        look("etcd crashes", "lab check 06", "--datadir")
    finally:
        run([*HARDWAY, *options, "clean"])
    recording.compare()


@pytest.mark.fork_group("recorded-bare-hosts")
def test_bare_hosts(folder: Path) -> None:
    hosts = Hosts(State("bare-recorded", folder / "state"), HARDWAY)
    recording = Recording("bare", ["--name", hosts.state.name, "--state", str(hosts.state.root)])
    look, check, node = recording.look, "bare check", "why node/node-0 -o json"
    try:
        hosts.must("up")
        look("not begun", check)
        look("not begun", STATUS)
        for number in range(2, 12):
            hosts.chapter(number)
        look("healthy", check, "chapter 11  complete")
        look("healthy", STATUS, code=0)
        look("healthy", node, "'healthy'")

        hosts.sh("node-0", "systemctl stop kube-proxy")
        look("proxy stopped", check, "kube-proxy")
        look("proxy stopped", STATUS, code=4)
        look("proxy stopped", node, "kube-proxy")

        hosts.sh("server", "systemctl stop etcd")
        look("etcd stopped", check, "etcd is not started")
        look("etcd stopped", STATUS, "etcd does not run")
        hosts.must("down")
        look("down", check)
        look("down", STATUS, code=3)
    finally:
        hosts.must("clean")
    recording.compare()
