"""The console reads the units and the etcd members of local hosts and of machines."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import uvloop

from deploy.access.etcdmember import Member
from deploy.plan.state import State
from deploy.topology import Host
from hardway.chaos.catalogue import FAULTS
from hardway.chaos.cluster import Cluster
from hardway.console import view
from hardway.console.chaosfaults import ChaosFaults
from hardway.console.localhosts import LocalHosts
from hardway.console.remote import MachineHosts
from tests.hardway.status.machines import RunningMachines
from tests.hardway.status.world import LAB, SMALL, World
from tests.support.polling import poll_async

pytestmark = pytest.mark.medium

ETCDCTL = """#!/bin/sh
echo '[{"Status": {"header": {"member_id": 7, "revision": 5}, "leader": 7, "raftTerm": 3, "dbSize": 9}}]'
"""


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RunningMachines]:
    made = RunningMachines(tmp_path)
    monkeypatch.setenv("PATH", f"{made.ssh}:{os.environ['PATH']}")
    with made.running():
        yield made


def watch(machines: RunningMachines) -> tuple[dict[str, view.Data], view.Data]:
    """Watch until every machine has responded. Returns the page's data of the hosts and of the member."""
    watcher, found = MachineHosts(machines.topology), list[Member]()

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(watcher.members(found.append))
            hosts = machines.topology.hosts
            await poll_async(lambda: all(each.units or each.error for each in map(watcher.host, hosts)))
            watching.cancel()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(run())
    return {host.name: view.host(watcher.host(host)) for host in machines.topology.hosts}, view.member(
        found[0]
    )


def test_machines_are_watched_over_ssh(machines: RunningMachines) -> None:
    machines.program(machines.folder("controller-0") / "etcdctl", ETCDCTL)
    machines.set_unit("balancer", "haproxy", "auto-restart", restarts=2)
    machines.unplug("worker-0")
    hosts, member = watch(machines)
    assert hosts["balancer"]["units"] == [
        {"name": "haproxy", "state": "auto-restart", "works": False, "restarts": 2}
    ]
    assert [(each["up"], each["unreachable"]) for each in hosts.values()] == [
        (True, False),
        (False, True),
        (True, False),
    ]
    assert (member["host"], member["role"], member["revision"], member["size"]) == (
        "controller-0",
        "leader",
        5,
        9,
    )


def test_programs_that_fail_on_a_machine(machines: RunningMachines) -> None:
    machines.program(machines.folder("balancer") / "systemctl", "#!/bin/sh\nexit 1\n")
    hosts, member = watch(machines)
    assert hosts["balancer"]["unreachable"]
    assert member == {"host": "controller-0", "role": "unreachable", "error": "is not there"}


async def first_results(watcher: LocalHosts, count: int) -> list[Member]:
    """Watch until this many members have a result."""
    found: dict[str, Member] = {}
    async with asyncio.TaskGroup() as group:
        watching = group.create_task(watcher.members(lambda each: found.update({each.host: each})))
        await poll_async(lambda: len(found) >= count)
        watching.cancel()
    return sorted(found.values())


def test_a_member_that_hangs_does_not_delay_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    resumed = threading.Event()

    def ask(_: LocalHosts, host: Host) -> Member:
        if host.name == "controller-0":
            resumed.wait(60)
        return Member(host.name)

    monkeypatch.setattr(LocalHosts, "_ask", ask)
    found = asyncio.run(first_results(LocalHosts(LAB, State("lab", tmp_path)), 2))
    resumed.set()
    assert [each.host for each in found] == ["controller-1", "controller-2"]


def test_only_targets_that_a_fault_accepts_are_offered(tmp_path: Path) -> None:
    cluster = Cluster(SMALL, State("lab", tmp_path), tmp_path / "topology.yaml")
    targets = {kind["name"]: kind["targets"] for kind in ChaosFaults(cluster).kinds()}
    assert list(targets) == list(FAULTS)
    assert targets["certificate"] == ["controller-0/etcdlite", "controller-0/apiserver", "worker-0/kubelet"]
    assert (targets["disk-full"], targets["replace-member"]) == (["controller-0/etcdlite"], [])
    assert targets["delay"] == [host.name for host in SMALL.hosts]
    assert "worker-0/kubelet" in targets["clock"] and "balancer/haproxy" not in targets["clock"]
    assert targets["starve"] == targets["sleep"] == ["all"]


def test_local_hosts_whose_members_are_silent(tmp_path: Path) -> None:
    with World(tmp_path, LAB) as world:
        world.state.router_netns.unlink()
        world.hosts["controller-0"].stop_unit("etcdlite")
        world.hosts["controller-1"].go_down()
        watcher = LocalHosts(LAB, world.state, world.inspector.chooser)
        found = asyncio.run(first_results(watcher, 3))
        hosts = list(map(watcher.host, LAB.hosts))
    assert [view.member(each)["role"] for each in found] == ["unreachable"] * 3
    assert "`hardway start controller-0 etcdlite`. `hardway up` starts" in view.lost_quorum(found, hosts)
    assert view.host(hosts[1]) == {
        "name": "controller-1",
        "role": "controller",
        "address": "10.240.0.11",
        "up": False,
        "unreachable": False,
        "units": [],
    }
