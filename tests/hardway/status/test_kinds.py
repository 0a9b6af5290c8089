"""What `status` does differently on bare hosts, on the host of lab 00 and on machines."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace

import pytest

from componentbase.wellknown import ETCD_PORT
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.bare import installed
from deploy.hosts import solo
from deploy.topology import Topology
from hardway.probes.layout import next_step_of_lab_00
from tests.hardway.status.world import World
from tests.hardway.why import cluster

pytestmark = pytest.mark.medium

STALE_LEASE = "kube-scheduler runs, but nobody has renewed its lease for 600 s"


def running(name: str) -> UnitStatus:
    return UnitStatus(name, Phase.RUNNING, "running", 7, 600.0)


@pytest.fixture
def bare(world: World) -> World:
    """The tutorial's cluster. Its etcd has no TLS."""
    topology = installed.topology(world.state)
    world.become(
        topology, lambda host: map(running, installed.CONTROL_PLANE if host == "server" else ["kubelet"])
    )
    world.hosts["server"].ports = world.hosts["controller-0"].ports
    world.listen("server", ETCD_PORT, lambda path: (200, world.members["controller-0"]))
    world.api.objects.clear()
    return world


def test_bare_hosts_have_no_router_and_no_hardway_start(bare: World) -> None:
    found = bare.status()
    assert (found["code"], found["members"][0]["role"]) == (0, "leader")
    assert {each["host"] for each in found["units"]} == {"server", "node-0", "node-1"}
    bare.hosts["server"].stop_unit("kube-scheduler")
    bare.hosts["node-0"].go_down()
    assert bare.status()["fixes"] == {
        "node-0: the host is down (host node-0 is not up)": "hardway bare up",
        "server: kube-scheduler does not run (its state is stopped)": "hardway logs server kube-scheduler",
    }


def test_a_bare_host_without_units_degrades_the_cluster(bare: World) -> None:
    bare.hosts["node-1"].statuses.clear()
    found = bare.status()
    assert (found["code"], found["cause"]) == (4, "node-1 10.240.0.21 - not installed")


def test_a_stale_lease_and_a_crash_loop_on_bare_hosts(bare: World) -> None:
    bare.api.objects.append(cluster.lease("kube-scheduler", 600))
    bare.hosts["server"].has_process("kube-scheduler")
    bare.hosts["server"].crash("kube-controller-manager")
    assert list(bare.status()["fixes"].values()) == [
        "hardway logs server kube-controller-manager",
        "hardway logs server kube-scheduler",
    ]


def test_no_command_of_ours_is_advised_for_an_etcd_that_the_user_starts(bare: World) -> None:
    bare.hosts["server"].ports = {}
    (problem,) = bare.inspector.api_problems()
    assert problem.fix.startswith("Start etcd on server, or read its log there.")


def test_a_stopped_static_pod_of_kubeadm_names_its_manifest(bare: World) -> None:
    bare.topology = replace(bare.topology, control_plane="pods")
    bare.hosts["server"].statuses["etcd"] = UnitStatus("etcd", Phase.STOPPED, "stopped", supervised=False)
    remarks = {each["unit"]: each["lastExit"] for each in bare.status()["units"] if each["lastExit"]}
    assert remarks == {"etcd": "see /etc/kubernetes/manifests/etcd.yaml"}


@pytest.fixture
def lab00(world: World) -> World:
    daemons = [replace(running(name), seconds=None, restarts=None, supervised=False) for name in solo.DAEMONS]
    world.become(solo.TOPOLOGY, lambda host: [running("containerd"), *daemons])
    admin = world.inspector.layout.kubeconfig
    world.lead_kubeconfig_to(6443)  # on the host's own loopback
    shutil.copytree(world.pki, admin.parent)
    shutil.move(world.state.kubeconfig, admin)
    world.hosts[solo.NAME].ports[6443] = world.api_port
    world.api.objects.clear()
    return world


def test_lab_00_is_asked_through_its_one_host(lab00: World) -> None:
    found = lab00.status()
    assert (found["code"], {each["host"] for each in found["units"]}) == (0, {solo.NAME})
    assert "nodes" in found and "members" not in found
    assert (found["units"][1]["uptime"], found["units"][1]["restarts"]) == (None, None)


def test_the_daemons_of_lab_00_are_fixed_by_its_page(lab00: World) -> None:
    host = lab00.hosts[solo.NAME]
    host.change("etcd", state="paused")
    host.stop_unit("containerd")
    assert lab00.status()["fixes"] == {
        "solo: containerd does not run (its state is stopped)": "Run `hardway start solo containerd`.",
        "solo: etcd does not run (its state is paused)": next_step_of_lab_00(),
    }
    assert lab00.api.asked == []
    assert [each.fix for each in lab00.inspector.api_problems()] == [next_step_of_lab_00()]
    lab00.inspector.layout.kubeconfig.unlink()
    with pytest.raises(ValueError, match="no API to ask"):
        lab00.why("node/solo")


def test_a_stale_lease_in_lab_00(lab00: World) -> None:
    lab00.api.objects.append(cluster.lease("kube-scheduler", 600))
    lab00.hosts[solo.NAME].has_process("kube-scheduler", seconds=600)
    assert lab00.status()["cause"] == f"solo: {STALE_LEASE}"


def on_machines(topology: Topology) -> Topology:
    return replace(
        topology, hosts=tuple(replace(host, machine=f"ssh://{host.address}") for host in topology.hosts)
    )


def report_health(world: World, host: str, **problems: str) -> None:
    units = [{"name": name, "lacking": problems.get(name, "")} for name in world.hosts[host].statuses]
    world.hosts[host].install("python3", f"echo '{json.dumps(units)}'")


@pytest.fixture
def far(three: World) -> World:
    three.topology = on_machines(three.topology)
    three.state.router_netns.unlink()
    for host in three.topology.hosts:
        report_health(three, host.name)
    return three


def test_machines_check_their_own_health(far: World) -> None:
    report_health(far, "worker-0", kubeproxy="responds with 500")
    far.hosts["worker-1"].install("python3", "echo broken >&2; exit 1")
    found = far.status()
    assert found["fixes"] == {
        "worker-1: the health of its units could not be checked: broken": "",
        "worker-0: kubeproxy: responds with 500": "hardway logs worker-0 kubeproxy",
    }
    assert [each["unit"] for each in found["units"] if each["trouble"]] == ["kubeproxy"]


def test_the_quorum_of_machines(far: World) -> None:
    far.api.failure = 500, {"message": "timeout"}
    report_health(far, "controller-0", etcdlite="responds with 503")
    far.hosts["controller-1"].stop_unit("etcdlite")
    assert "quorum" not in far.text()
    far.hosts["controller-2"].become_unreachable()
    assert "no response from controller-1, controller-2" in far.text()
    details = [str(each) for each in far.inspector.api_problems()]
    assert details[0] == "controller-2: the host could not be reached (it is not reachable)"
    assert "no quorum" in details[-1]
    far.topology = replace(far.topology, control_plane="pods")  # a static pod has no unit that could tell
    assert "quorum" not in far.text()


def test_machines_that_refuse_the_key_are_not_down(far: World) -> None:
    for host in far.hosts.values():
        host.become_unreachable("no key")
    found = far.status()
    assert (found["code"], found["state"], len(found["fixes"]), len(found["nodes"])) == (1, "unknown", 7, 3)
    assert "ssh://10.240.0.10" in found["fixes"][found["cause"]]
    far.api.failure = 500, {"message": "timeout"}
    text = far.text()
    assert text.startswith(
        "The state of cluster 'lab' is unknown: controller-0: the host could not be reached"
    )
    assert "down" not in text and "quorum" not in text
