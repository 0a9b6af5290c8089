"""Faults on test machines, with real systemd, ssh and nftables. The units are small stand-ins for daemons."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from deploy import topology
from pki import layout
from tests.machines import tree
from tests.machines.page import TOPOLOGY
from tests.machines.world import World, machines
from tests.support.polling import poll

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.timeout(900),
    pytest.mark.needs("root", "systemd", tree.SSHD, "ssh", "nft"),
]
HOSTS = [host for host in TOPOLOGY["hosts"] if host["name"] != "worker-1"]
ADDRESSES = {host["name"]: host["machine"].rpartition("@")[2] for host in HOSTS}
UNITS = {"controller-0": "etcdlite", "worker-0": "kubelet", "balancer": "haproxy"}
# Each unit serves the metrics of an etcd leader.
INSTALL = """
echo 'etcd_server_is_leader 1' > /root/metrics
printf '[Service]\\nExecStart=python3 -m http.server -d /root 2381\\nRestart=always\\n' > {file}
systemctl daemon-reload && systemctl start {unit}
"""
CONNECT = "python3 -c \"import socket; socket.create_connection(('{}', 2381), 2)\""


@dataclass
class Site:
    world: World
    folder: Path

    def command(self, line: str) -> list[str]:
        where = ["--topology", str(self.folder / "far.yaml"), "--state", str(self.folder / "state")]
        return [sys.executable, "-m", "hardway", *where, *line.split()]

    def hardway(self, line: str) -> str:
        done = self.world.run(*self.command(line))
        assert done.returncode == 0, done.stdout
        return done.stdout

    def on(self, host: str, command: str) -> str:
        return self.world.on(ADDRESSES[host], command).stdout.strip()

    def pid(self, host: str) -> int:
        return int(self.on(host, f"systemctl show -p MainPID --value {UNITS[host]}"))

    def is_paused(self, host: str) -> bool:
        return "(stopped)" in self.on(host, f"grep State: /proc/{self.pid(host)}/status")

    def reaches(self, source: str, target: str) -> bool:
        return self.world.on(ADDRESSES[source], CONNECT.format(ADDRESSES[target])).returncode == 0

    def processes(self, word: str) -> list[int]:
        """List the processes on the administrator's computer whose command line contains a word."""
        network, found = Path(f"/proc/{self.world.supervisor}/ns/net").stat(), []
        for process in Path("/proc").glob("[0-9]*"):
            try:
                is_ours = os.path.samestat((process / "ns/net").stat(), network)
                if is_ours and word in (process / "cmdline").read_text(errors="replace"):
                    found.append(int(process.name))
            except OSError:  # it has exited
                continue
        return found

    def kill(self, word: str) -> None:
        (pid,) = self.processes(word)
        os.kill(pid, signal.SIGKILL)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("far")
    (folder / "far.yaml").write_text(yaml.safe_dump({**TOPOLOGY, "hosts": HOSTS}))
    layout.generate(folder / "state", topology.load(folder / "far.yaml").cluster_names())
    with machines(ADDRESSES) as world:
        made = Site(world, folder)
        for host, unit in UNITS.items():
            assert made.on(host, INSTALL.format(file=f"/etc/systemd/system/{unit}.service", unit=unit)) == ""
        poll(lambda: all(made.reaches("worker-0", host) for host in UNITS), 120)
        yield made
        assert made.hardway("chaos undo") == ""
        poll(lambda: not made.processes("guarding") and not made.processes("chaos.watchdog"), 120)


@pytest.mark.parametrize(
    ("line", "host"),
    [
        ("kill leader/etcd", "controller-0"),
        ("restart any-worker/kubelet", "worker-0"),
        ("balancer", "balancer"),
    ],
)
def test_a_daemon_gets_a_new_process(site: Site, line: str, host: str) -> None:
    before = site.pid(host)
    assert site.hardway(f"chaos {line}").endswith(": done\n")
    assert site.pid(host) not in (0, before)


def test_the_watchdog_undoes_the_fault_of_a_killed_command(site: Site) -> None:
    enter = ["nsenter", f"--net=/proc/{site.world.supervisor}/ns/net"]
    command = [*enter, *site.command("chaos pause worker-0/kubelet")]
    for number in (signal.SIGINT, signal.SIGKILL):
        with subprocess.Popen(
            command, env=site.world.environment, stdout=subprocess.PIPE, text=True
        ) as process:
            assert process.stdout is not None
            assert process.stdout.readline() == "pause worker-0/kubelet: active for 3600 s\n"
            assert site.is_paused("worker-0") and "pause worker-0/kubelet" in site.hardway("chaos active")
            process.send_signal(number)
            process.wait(120)
        poll(lambda: not site.is_paused("worker-0") and not site.processes("guarding"), 120)


def test_a_partition_spares_ssh_and_its_own_side(site: Site) -> None:
    site.hardway("chaos partition worker-0 balancer --detach")
    assert site.reaches("worker-0", "balancer")
    assert not site.reaches("worker-0", "controller-0") and not site.reaches("controller-0", "balancer")
    assert site.hardway("chaos undo") == "undone: partition worker-0, balancer\n"
    site.hardway("chaos partition worker-0 --from balancer --detach")
    assert site.reaches("worker-0", "controller-0") and not site.reaches("worker-0", "balancer")
    site.hardway("chaos undo")
    assert "numgen" not in site.on("worker-0", "nft list ruleset") and site.reaches("worker-0", "balancer")
    site.hardway("chaos loss worker-0 --percent 99 --detach")
    assert "numgen" in site.on("worker-0", "nft list ruleset")
    site.hardway("chaos undo")
    assert site.on("worker-0", "nft list tables") == ""


@pytest.mark.parametrize("fault", ["kill worker-0/kubelet", "pause worker-0/kubelet", "partition worker-0"])
def test_a_machine_undoes_a_fault_when_the_connection_is_lost(site: Site, fault: str) -> None:
    def works() -> bool:
        return (
            bool(site.pid("worker-0"))
            and not site.is_paused("worker-0")
            and site.reaches("balancer", "worker-0")
        )

    poll(lambda: not site.processes("guarding"), 120)
    site.hardway(f"chaos {fault} --for 30m --detach")
    site.kill("chaos.watchdog")
    assert not works()
    site.kill("guarding")
    poll(works, 120)
    assert site.hardway("chaos active") == ""
