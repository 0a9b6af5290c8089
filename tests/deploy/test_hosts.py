"""Real hosts on the real kernel (needs root): isolation, restarts, and no traces after their end."""

from __future__ import annotations

import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from componentbase import linux
from deploy import ROOT
from deploy.access.control import Control
from deploy.bringup import doctor, down
from deploy.bringup.plan import Plan
from deploy.hosts import network
from deploy.hosts import start as hosts
from deploy.hosts.start import HostPlan
from deploy.plan.state import State
from deploy.plan.units import Unit
from deploy.system import cgroups, namespaces
from deploy.topology import TOPOLOGIES, Topology, load
from tests.deploy.waiting import DEADLINE, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.needs("root", "ip")]
TOPOLOGY = load(TOPOLOGIES / "lab.yaml")

# A tiny server: says its host's name and how often this host has started it, from a file in /var/lib.
SERVER = """
import pathlib, socket, sys
count = pathlib.Path("/var/lib/count")
number = int(count.read_text()) + 1 if count.exists() else 1
count.write_text(str(number))
print("started", number, flush=True)
server = socket.create_server(("0.0.0.0", 80))
while True:
    connection, _ = server.accept()
    connection.sendall(f"{socket.gethostname()} {number}".encode())
    connection.close()
"""


@dataclass
class Cluster:
    """Two hosts with one unit each."""

    state: State
    topology: Topology
    names: tuple[str, ...] = ("controller-0", "worker-0")

    def plan(self, name: str) -> HostPlan:
        unit = Unit(name="server", program=sys.executable, arguments=("-c", SERVER), grace=0.5)
        files = {"/etc/hostname": (f"{name}\n".encode(), 0o644), "/etc/secret": (b"s", 0o600)}
        return HostPlan(host=self.topology.host(name), units=(unit,), files=files)

    def up(self, *names: str) -> None:
        self.state.run.mkdir(parents=True, exist_ok=True)
        self.state.images.mkdir(parents=True, exist_ok=True)
        network.open_router(self.state.router_netns, self.topology.network)
        plans = [self.plan(name) for name in names]
        hosts.start_hosts(self.state, self.topology, plans, cgroups.find(), warn=print)

    def control(self, name: str) -> Control:
        return Control(name, self.state.socket(name))

    def unit(self, name: str) -> dict[str, Any]:
        response: dict[str, Any] = self.control(name).call("status")["units"]["server"]
        return response

    def ask(self, asker: str, address: str) -> str:
        """The response of the server at `address` to a client on the host `asker`."""
        with namespaces.dial(f"/proc/{self.control(asker).pid()}/ns/net", address, 80, 1.0) as connection:
            return connection.recv(100).decode()

    def inside(self, name: str, *command: str) -> str:
        argv = namespaces.inside(self.control(name).pid(), command)
        return subprocess.run(argv, capture_output=True, text=True, check=True).stdout


def machine() -> dict[str, object]:
    """The parts of the machine in which a cluster could leave traces."""
    groups = cgroups.find()
    netns = Path("/run/netns")
    return {
        "mounts": Path("/proc/self/mounts").read_text(),
        "links": subprocess.run(["ip", "-o", "link"], capture_output=True, text=True, check=True).stdout,
        "routes": subprocess.run(
            ["ip", "route", "show", "table", "all"], capture_output=True, text=True, check=True
        ).stdout,
        "netns": sorted(path.name for path in netns.iterdir()) if netns.is_dir() else [],
        "cgroups": [str(root) for root in groups.everywhere if (root / "hardway").exists()],
        "forwarding": Path("/proc/sys/net/ipv4/ip_forward").read_text(),
    }


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(State("test", tmp_path / "state"), TOPOLOGY)
    try:
        yield made
    finally:
        down.stop(made.state, made.topology)


@pytest.mark.serial  # compares the machine before and after
def test_two_hosts_talk_and_leave_nothing(cluster: Cluster) -> None:
    before = machine()
    cluster.up(*cluster.names)
    assert eventually(lambda: cluster.ask("controller-0", "10.240.0.20")) == "worker-0 1"
    assert eventually(lambda: cluster.ask("worker-0", "10.240.0.10")) == "controller-0 1"
    during = machine()
    assert during["links"] == before["links"]
    assert during["routes"] == before["routes"]
    # A process stays in /proc until the machine's init collects it, but its pidfd is readable once it exits.
    with ExitStack() as stack:
        inits = [linux.open_process(cluster.control(name).pid()) for name in cluster.names]
        for init in inits:
            stack.callback(os.close, init)
        assert select.select(inits, [], [], 0)[0] == []
        stopped = down.stop(cluster.state, cluster.topology)
        assert select.select(inits, [], [], 0)[0] == inits
    assert stopped == down.Stopped(cluster.names, ())
    assert machine() == before
    assert not cluster.state.run.exists()


def test_what_a_host_sees(cluster: Cluster) -> None:
    cluster.up("worker-0")
    assert cluster.inside("worker-0", "hostname") == "worker-0\n"
    assert cluster.inside("worker-0", "cat", "/etc/hostname") == "worker-0\n"
    assert cluster.inside("worker-0", "stat", "-c", "%a", "/etc/secret") == "600\n"
    assert cluster.inside("worker-0", "cat", "/proc/1/comm") == "hardway-init\n"
    links = cluster.inside("worker-0", "ip", "-j", "link")
    assert {link["ifname"] for link in json.loads(links)} == {"lo", "eth0"}
    assert cluster.inside("worker-0", "cat", "/proc/sys/net/ipv4/ip_forward") == "1\n"
    # The interpreter that runs this test must be there, wherever it lies.
    path = f"PYTHONPATH={ROOT}"
    assert (
        cluster.inside("worker-0", "env", path, sys.executable, "-c", "import yaml, deploy; print(1)")
        == "1\n"
    )


def test_a_host_sees_only_its_own_cgroups(cluster: Cluster) -> None:
    cluster.up(*cluster.names)
    for name in cluster.names:
        memberships = cluster.inside(name, "cat", "/proc/1/cgroup").split()
        assert {line.split(":")[2] for line in memberships} == {"/system"}
        for root in cgroups.find().roots:
            assert cluster.inside(name, "find", str(root), "-type", "d") == f"{root}\n{root}/system\n"
            cluster.inside(name, "mkdir", f"{root}/made")
            assert Path(f"{root}{cluster.state.host_cgroup(name)}/made").is_dir()


def test_the_pods_of_a_running_host_stay_in_its_cgroup(cluster: Cluster) -> None:
    cluster.up("worker-0")
    units = {unit.name: unit for unit in Plan(TOPOLOGY, cluster.state).units(cluster.plan("worker-0").host)}
    of_daemons = Path(units["kubelet"].flags["cgroup-root"]) / cgroups.DAEMONS
    assert f":{of_daemons}\n" in cluster.inside("worker-0", "cat", "/proc/1/cgroup")


def test_commands_reach_a_host(cluster: Cluster) -> None:
    cluster.up("worker-0")
    host = cluster.control("worker-0")
    with host.start(["cat", "/etc/hostname", "/nowhere"]) as program:
        said = program.communicate()[0]
    assert said.startswith("worker-0\n") and "/nowhere" in said
    with eventually(lambda: host.dial(80, DEADLINE)) as connection:
        assert connection.recv(100) == b"worker-0 1"


def test_changes_of_a_host_stay_on_it(cluster: Cluster) -> None:
    cluster.up(*cluster.names)
    cluster.inside("worker-0", "sh", "-c", "echo x > /etc/hardway-test; echo x > /run/hardway-test")
    assert not Path("/etc/hardway-test").exists()
    assert not Path("/run/hardway-test").exists()
    with pytest.raises(subprocess.CalledProcessError):
        cluster.inside("controller-0", "cat", "/etc/hardway-test")


def test_a_killed_unit_is_started_again(cluster: Cluster) -> None:
    cluster.up("worker-0")
    eventually(lambda: cluster.ask("worker-0", "127.0.0.1"))
    cluster.control("worker-0").call("signal", unit="server", signal=signal.SIGKILL)
    assert eventually(lambda: cluster.ask("worker-0", "127.0.0.1") == "worker-0 2")
    unit = cluster.unit("worker-0")
    assert (unit["state"], unit["restarts"], unit["last_exit"]) == ("running", 1, "killed by SIGKILL")
    assert (
        "server: died (killed by SIGKILL), starts again in 0.1 s"
        in cluster.state.log("worker-0", "supervisor").read_text()
    )
    assert cluster.state.log("worker-0", "server").read_text() == "started 1\nstarted 2\n"


def test_stop_start_and_freeze(cluster: Cluster) -> None:
    cluster.up("worker-0")
    control = cluster.control("worker-0")
    eventually(lambda: cluster.ask("worker-0", "127.0.0.1"))
    control.call("stop", unit="server")
    eventually(lambda: cluster.unit("worker-0")["state"] == "stopped")
    with pytest.raises(ConnectionRefusedError):
        cluster.ask("worker-0", "127.0.0.1")
    control.call("start", unit="server")
    assert eventually(lambda: cluster.ask("worker-0", "127.0.0.1")) == "worker-0 2"
    control.call("signal", unit="server", signal=signal.SIGSTOP)
    with pytest.raises(TimeoutError):
        cluster.ask("worker-0", "127.0.0.1")
    control.call("signal", unit="server", signal=signal.SIGCONT)
    assert eventually(lambda: cluster.ask("worker-0", "127.0.0.1")) == "worker-0 2"


def test_bad_commands_get_an_error(cluster: Cluster) -> None:
    cluster.up("worker-0")
    control = cluster.control("worker-0")
    for command, arguments, message in (
        ("stop", {"unit": "nothing"}, "no unit 'nothing' \\(there are server\\)"),
        ("dance", {"unit": "server"}, "unknown command 'dance'"),
        ("signal", {"unit": "server", "signal": "x"}, "bad request"),
    ):
        with pytest.raises(Exception, match=message):
            control.call(command, **arguments)
    with socket.socket(socket.AF_UNIX) as raw:
        raw.connect(os.fspath(cluster.state.socket("worker-0")))
        raw.sendall(b"not json\n")
        assert b"bad request" in raw.recv(1000)
    assert cluster.unit("worker-0")["state"] == "running"


def test_killing_pid_1_stops_the_host_and_up_brings_it_back_with_its_state(cluster: Cluster) -> None:
    cluster.up(*cluster.names)
    eventually(lambda: cluster.ask("worker-0", "127.0.0.1"))
    pid = cluster.control("worker-0").pid()
    inside = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: not cluster.control("worker-0").is_up())
    eventually(lambda: not any(Path(f"/proc/{child}").exists() for child in inside))
    cluster.up("worker-0")
    assert eventually(lambda: cluster.ask("controller-0", "10.240.0.20")) == "worker-0 2"


def test_killing_everything_is_survived(cluster: Cluster) -> None:
    cluster.up(*cluster.names)
    eventually(lambda: cluster.ask("controller-0", "10.240.0.20"))
    assert cgroups.kill(cgroups.find(), cluster.state.cgroup) >= 4
    eventually(lambda: not any(cluster.control(name).is_up() for name in cluster.names))
    cluster.up(*cluster.names)
    assert eventually(lambda: cluster.ask("controller-0", "10.240.0.20")) == "worker-0 2"


def test_a_reboot_is_survived(cluster: Cluster) -> None:
    """It stops all processes and empties /run. What is on the disk stays."""
    cluster.up(*cluster.names)
    eventually(lambda: cluster.ask("controller-0", "10.240.0.20"))
    cgroups.kill(cgroups.find(), cluster.state.cgroup)
    eventually(lambda: not any(cluster.control(name).is_up() for name in cluster.names))
    linux.unmount(cluster.state.router_netns)
    shutil.rmtree(cluster.state.run)
    cluster.up(*cluster.names)
    assert eventually(lambda: cluster.ask("controller-0", "10.240.0.20")) == "worker-0 2"


@pytest.mark.serial  # compares the machine before and after
def test_down_finds_processes_whose_sockets_were_lost(cluster: Cluster) -> None:
    before = machine()
    cluster.up("worker-0")
    pid = cluster.control("worker-0").pid()
    cluster.state.socket("worker-0").unlink()
    assert down.stop(cluster.state, cluster.topology).leftovers == ()
    eventually(lambda: not Path(f"/proc/{pid}").exists())
    assert machine() == before


def test_a_host_that_cannot_start_says_why(cluster: Cluster) -> None:
    cluster.state.run.mkdir(parents=True)
    cluster.state.images.mkdir(parents=True)
    network.open_router(cluster.state.router_netns, cluster.topology.network)
    base = cluster.state.host("worker-0")
    base.mkdir(parents=True)
    (base / "etc").symlink_to("/nonexistent")
    with pytest.raises((hosts.HostError, OSError), match=r"worker-0|etc"):
        hosts.start_hosts(
            cluster.state, cluster.topology, [cluster.plan("worker-0")], cgroups.find(), warn=print
        )


def test_doctor_finds_this_machine_fit(tmp_path: Path) -> None:
    results = {one.topic: one for one in doctor.examine(TOPOLOGY, tmp_path / "state", cluster_up=True)}
    for name in ("python", "root", "cgroups", "namespaces", "overlayfs"):
        assert results[name].ok, results[name]
    assert list(tmp_path.iterdir()) == []
