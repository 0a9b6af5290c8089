"""Commands for a cluster on machines. `ssh` is a script, and the API server is in memory."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import platform
import socket
import subprocess
import sys
import tarfile
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from deploy import ROOT, topology
from deploy.addons import folders
from deploy.bringup.drain import DrainError
from deploy.bringup.plan import Plan
from deploy.gateway.urls import NotReachable
from deploy.images import standard
from deploy.images.catchup import CatchUp
from deploy.machines import addonfolders, environment, grace, lock, nodeports, plan, roster, sockets, up
from deploy.machines.package import Package
from deploy.machines.reboot import Reboot
from deploy.machines.ssh import FAILED, MachineError
from deploy.plan import folder
from deploy.plan.lock import Busy
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.topology import Topology
from tests.deploy import archives
from tests.deploy.bringup.livecluster import NODES, LiveCluster
from tests.deploy.bringup.stubhosts import Lines, TemporaryState
from tests.deploy.machinetopology import DOCUMENT, FAR, GOOD
from tests.support.memoryapi import Server
from tests.support.privatemachine import PrivateMachine

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
# Each machine is a folder of /run/machines. It responds with the content of its files.
SSH = f"""
for word; do login=$command; command=$word; done
cd /run/machines/${{login#*@}} 2>/dev/null && [ ! -e off ] || {{ echo No route to host >&2; exit 255; }}
trap '[ $? = 0 ] || echo {FAILED} >&2' EXIT
case $command in
    *"python3 - facts"*) cat > /dev/null; cat facts;;
    *"python3 - status"*) cat > /dev/null; cat status;;
    *"python3 - "*) cat > /dev/null; echo "${{command#*- }}" > asked;;
    *"tar -x"*) cat > package;;
    *--timeout*) cat name >> ../installed; echo starts a unit; [ ! -e broken ];;
    *"member list"*) echo '{{"members": []}}';;
    *"member add"*) : > added;;
    *boot_id*) cat boot;;
    *"systemctl reboot"*) echo second > boot; trap - EXIT; exit 255;;
    *"stop kubelet"*) echo '{{"pods": []}}'; cat > stopped;;
    *) eval "$(echo "${{command#sudo -n }}" | sed "s,{ADDONS},$PWD/addons,g")";;
esac
"""
fingerprint = functools.cache(environment.fingerprint)


class Machines:
    def __init__(self, machine: PrivateMachine, state: State) -> None:
        self.state, self.report = state, Lines()
        machine.install("ssh", SSH)
        machine.write("/run/machines/installed")
        for host in FAR.hosts:
            machine.write(self.file(host.name, "name"), f"{host.name}\n")
            self.set_facts(host.name)

    def file(self, host: str, name: str) -> Path:
        address = FAR.host(host).machine.removeprefix("ssh://").rpartition("@")[2].partition(":")[0]
        return Path("/run/machines", address, name)

    def having(self, name: str) -> list[str]:
        return [host.name for host in FAR.hosts if self.file(host.name, name).exists()]

    def set_facts(self, host: str, **changes: object) -> None:
        here = {"machine": platform.machine(), "libc": os.confstr("CS_GNU_LIBC_VERSION"), "time": time.time()}
        self.file(host, "facts").write_text(json.dumps(GOOD | here | changes))

    def package(self, host: str) -> dict[str, bytes]:
        with tarfile.open(self.file(host, "package")) as tar:
            return {each.name: tar.extractfile(each).read() for each in tar}

    def installed(self) -> list[str]:
        return Path("/run/machines/installed").read_text().split()

    def up(self, cluster: Topology = FAR) -> list[str]:
        """Returns the names of the missed goals."""
        run = up.Up(cluster, self.state, self.report, timeout=0)
        return [each.goal.name for each in run.run(lambda: self.report.step("accepted"))]


@pytest.fixture
def machines(machine: PrivateMachine, server: Server, tmp_path: Path) -> Machines:
    return Machines(machine, TemporaryState("far", tmp_path / "state", Path("/run/far")))


@pytest.fixture
def packed(machines: Machines, machine: PrivateMachine) -> Machines:
    """Python and the images are packed already, but that of the Ingress proxy cannot be built."""
    state = machines.state
    machine.hide_programs()
    state.make()
    large = (
        standard.basic(state.images).path,
        Plan(FAR, state).daemons_image.path,
        state.images / "clusterdns-0.tar",
    )
    for path in (*large, state.root / "environment" / fingerprint(ROOT)):
        machine.write(path)
    return machines


def test_new_machines_get_their_packages_and_up_waits_for_the_cluster(
    packed: Machines, machine: PrivateMachine, server: Server
) -> None:
    machine.write(folders.changes_folder(packed.state) / "more/mine.yaml", "# mine")
    packed.set_facts("worker-0", blobs=["basic.tar"])
    assert packed.up() == ["worker-0: node Ready", "cluster DNS ready"]
    assert sorted(packed.installed()) == sorted(packed.having("name")) and packed.having("added") == []
    lines = packed.report.lines
    assert lines[:2] == ["4 machines are reachable", "accepted"] and "balancer: starts a unit" in lines
    assert {"images packed", "Python packed: 0 MB", f"API responds on {FAR.outside_server}"} <= set(lines)
    assert any(line.startswith("the Ingress proxy will not start") for line in lines)
    assert (
        folder.examine(packed.state.root).machines and not (packed.state.images / "clusterdns-0.tar").exists()
    )
    assert server.find("/api/v1/namespaces/kube-public/configmaps/cluster-info")
    packages = {host.name: packed.package(host.name) for host in FAR.hosts}
    manifests = {name: json.loads(files["manifest.json"]) for name, files in packages.items()}
    assert [(each["host"], each["joins"]) for each in manifests.values()] == [
        (name, False) for name in packages
    ]
    assert [sum(name.startswith("blobs/") for name in each) for each in packages.values()] == [3, 3, 2, 0]
    own = {f"files{plan.WORKER_TEMPLATE}", f"files{ADDONS}/more/mine.yaml"}
    assert [len(own & each.keys()) for each in packages.values()] == [2, 2, 0, 0]


def test_new_machines_come_first_and_an_upgrade_stops_at_a_host_that_fails(packed: Machines) -> None:
    for name in ("controller-0", "worker-0", "balancer"):
        packed.set_facts(name, active=["etcdlite" if name == "controller-0" else "other"])
    packed.file("controller-0", "broken").touch()
    with pytest.raises(
        MachineError, match=r"controller-0: the installation failed.*`hardway undo controller-0`"
    ):
        packed.up()
    assert packed.installed() == ["controller-1", "balancer", "controller-0"]
    assert packed.having("added") == ["controller-0"]
    assert json.loads(packed.package("controller-1")["manifest.json"])["joins"]
    assert "controller-1: its etcd data is missing, so the member was replaced" in packed.report.lines


def test_a_new_controller_gets_the_key_that_was_rotated_on_the_others(packed: Machines) -> None:
    key = packed.state.root / "pki/encryption-config.yaml"
    packed.up()
    first = key.read_text()
    packed.set_facts("controller-0", active=["etcdlite"], store=True, editedKey=f"{first}# rotated\n")
    packed.up()
    assert packed.package("controller-1")["files/etc/kubernetes/encryption-config.yaml"].endswith(
        b"rotated\n"
    )
    assert key.with_name(f"{key.name}.replaced-1").read_text() == first


def test_no_controller_is_added_in_the_middle_of_a_rotation(packed: Machines) -> None:
    packed.up()
    third = replace(FAR.host("controller-1"), name="controller-2")
    run = up.Up(replace(FAR, hosts=(*FAR.hosts, third)), packed.state, packed.report)
    run.found = {f"controller-{n}": {"store": n < 2, "editedKey": "rotated" * (n == 0)} for n in range(3)}
    with pytest.raises(MachineError, match="different versions of encryption-config"):
        run.adopt_rotated_key()


def test_a_controller_with_data_and_a_new_worker_change_no_etcd_member(packed: Machines) -> None:
    packed.set_facts("controller-0", active=["etcdlite"])
    packed.set_facts("controller-1", store=True)
    packed.file("worker-0", "broken").touch()
    with pytest.raises(MachineError, match=r"^worker-0: the installation failed[^`]*$"):
        packed.up()
    packed.file("worker-0", "broken").unlink()
    assert packed.up(topology.parse(DOCUMENT | {"addons": {"dns": False}})) == ["worker-0: node Ready"]
    assert packed.having("added") == []
    assert [line for line in packed.report.lines if "disabled" in line] == ["add-on 20-cluster-dns disabled"]


def test_all_problems_are_named_before_anything_is_changed(machines: Machines) -> None:
    machines.set_facts("worker-0", init="sh")
    machines.file("balancer", "off").touch()
    with pytest.raises(
        MachineError, match=r"worker-0: its init process is sh.*\n +balancer: it is not reachable"
    ):
        machines.up()
    assert machines.report.lines == machines.having("package") == [] and not machines.state.root.exists()


def test_the_machine_of_another_cluster_is_not_taken_down(machines: Machines) -> None:
    machines.set_facts("worker-0", ca="another")
    assert [up.take_down(host, machines.state, "remove") for host in FAR.hosts] == [True, True, False, True]
    assert machines.having("asked") == ["controller-0", "controller-1", "balancer"]
    assert machines.file("controller-1", "asked").read_text() == "remove\n"


@pytest.fixture
def cluster(machines: Machines, server: Server) -> LiveCluster:
    machines.state.with_keys()
    return LiveCluster(server, machines.state)


@pytest.mark.parametrize(
    ("ca", "active", "stopped"),
    [("", ["containerd"], ["worker-0"]), ("another", ["containerd"], []), ("", [], [])],
)
def test_pods_are_stopped_only_on_machines_with_our_runtime(
    machines: Machines, cluster: LiveCluster, ca: str, active: list[str], stopped: list[str]
) -> None:
    machines.set_facts("worker-0", ca=ca, active=active)
    grace.stop_pods(machines.state, FAR, FAR.nodes, None, cluster.said.append)
    assert (machines.having("stopped"), cluster.said) == (stopped, [])


@pytest.mark.parametrize(
    ("name", "was_cordoned", "lacking", "has_lease", "missed", "cordoned"),
    [
        ("worker-0", False, "", True, [], []),
        ("worker-0", True, "", True, [], ["worker-0"]),
        ("worker-0", False, "does not run", True, [("everything works", "b does not run")], ["worker-0"]),
        (
            "worker-0",
            False,
            "",
            False,
            [("node Ready", "its kubelet has not renewed its lease yet")],
            ["worker-0"],
        ),
        ("controller-1", False, "", False, [], []),
    ],
)
def test_a_rebooted_worker_is_drained_first_and_takes_pods_again_once_it_works(
    machines: Machines,
    cluster: LiveCluster,
    name: str,
    was_cordoned: bool,
    lacking: str,
    has_lease: bool,
    missed: list[tuple[str, str]],
    cordoned: list[str],
) -> None:
    server, renewed = cluster.server, f"{2999 if has_lease else 2000}-01-01T00:00:00.000000Z"
    if not missed:
        cluster.add("ReplicaSet", "web", "worker-0")
    server.create(LEASES, {"metadata": {"name": name}, "spec": {"renewTime": renewed}})
    server.call("PATCH", f"{NODES}/worker-0", {"spec": {"unschedulable": was_cordoned}})
    machines.file(name, "boot").write_text("first")
    units = [{"name": "a", "lacking": ""}, {"name": "b", "lacking": lacking}]
    machines.file(name, "status").write_text(json.dumps(units))
    machines.set_facts("worker-0", active=["containerd"])
    found = Reboot(
        FAR, machines.state, FAR.host(name), cluster.api, machines.report, timeout=0 if missed else 20
    ).run()
    assert [(each.goal.name.partition(": ")[2], each.problem) for each in found] == missed
    assert machines.having("stopped") == ["worker-0"] * (name == "worker-0")
    assert machines.file(name, "boot").read_text() == "second\n" and cluster.cordoned() == cordoned
    assert missed or cluster.pods() == {"web": ["worker-1" if name == "worker-0" else "worker-0"]}


def test_a_worker_is_not_rebooted_if_a_pod_would_be_lost(machines: Machines, cluster: LiveCluster) -> None:
    cluster.add("Pod", "plain", "worker-0")
    cluster.add("DaemonSet", "agent", "worker-0")
    machines.file("worker-0", "boot").write_text("first")
    with pytest.raises(DrainError, match=r"drained:\n  pod default/plain-0 .*--force\)\nMove"):
        Reboot(FAR, machines.state, FAR.host("worker-0"), cluster.api, machines.report, timeout=0).run()
    assert machines.file("worker-0", "boot").read_text() == "first" and cluster.cordoned() == []
    assert cluster.pods() == {"plain": ["worker-0"], "agent": ["worker-0"]}


def test_the_roster_adds_the_workers_that_have_joined(machines: Machines, cluster: LiveCluster) -> None:
    for name, addresses in {"worker-0": ["10.0.0.20"], "worker-1": ["10.0.0.32", "10.0.0.31"]}.items():
        status = {"addresses": [{"type": "InternalIP", "address": each} for each in addresses]}
        cluster.server.call("PATCH", f"{NODES}/{name}/status", {"status": status})
    without_user = replace(FAR, hosts=FAR.hosts[::-1])
    listed, joined = roster.workers(without_user, machines.state.kubeconfig)
    assert (listed, joined.name, joined.machine) == (FAR.host("worker-0"), "worker-1", "ssh://10.0.0.31")
    assert roster.joined(without_user, cluster.api, "worker-1") == joined
    assert roster.workers(FAR, Path("/absent")) == [listed]
    assert [roster.problem(each) for each in (listed, joined)] == ["", "worker-1: it is not reachable"]


def test_an_add_on_reaches_the_controllers_that_are_up_and_the_state_folder(
    machines: Machines, machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    kept, there = folders.changes_folder(machines.state), machines.file("controller-1", "addons")
    machine.write(there / "deep/old.yaml", "old")
    machines.file("controller-0", "off").touch()
    with addonfolders.fetched(FAR, machines.state) as found:
        assert {name: list(hosts) for name, hosts in found.copies().items()} == {
            "deep/old.yaml": ["controller-1"]
        }
        found.write("new.yaml", b"new")
        assert [(each / "new.yaml").read_text() for each in (kept, there)] == ["new"] * 2
        assert "new.yaml" in found.copies()
        found.remove("new.yaml")
        assert list(found.copies()) == ["deep/old.yaml"] and not [*kept.glob("new*"), *there.glob("new*")]
    assert capsys.readouterr().out.count("controller-0: it is not reachable; run `hardway up` to apply") == 2
    machines.file("controller-1", "off").touch()
    with pytest.raises(MachineError, match="controller-1"), addonfolders.fetched(FAR, machines.state):
        pass


def test_only_one_command_changes_a_cluster_at_a_time(tmp_path: Path) -> None:
    state = State("far", tmp_path / "state")
    with lock.lock(state), pytest.raises(Busy), lock.lock(state):
        pass
    with lock.lock(state):
        assert folder.is_state(state.root)


@pytest.mark.parametrize(
    ("spec", "endpoint", "outcome"),
    [
        ({}, {}, "http://127.0.0.1:30080"),
        ({"ports": [{"port": 443, "nodePort": 30080}]}, {}, "https://127.0.0.1:30080"),
        ({"ports": [{"port": 53, "nodePort": 30053, "protocol": "UDP"}]}, {}, "udp://127.0.0.1:30053"),
        (
            {"ports": [{"port": 80, "nodePort": 30081}]},
            {},
            "is not reachable from this machine at 127.0.0.1:30081",
        ),
        ({}, {"conditions": {"ready": False}}, "no pod behind it is ready"),
        ({}, {"nodeName": None}, "no pod behind it is ready"),
        ({"type": "ClusterIP", "ports": [{"port": 80}]}, {}, "is only reachable from inside the cluster"),
    ],
)
def test_a_service_opens_at_a_node_with_a_ready_pod(
    machine: PrivateMachine, server: Server, spec: dict[str, Any], endpoint: dict[str, Any], outcome: str
) -> None:
    ports = [{"name": "other", "port": 9, "nodePort": 30009}, {"name": "web", "port": 80, "nodePort": 30080}]
    service = {"metadata": {"name": "web"}, "spec": {"type": "NodePort", "ports": ports} | spec}
    server.create("/api/v1/namespaces/default/services", service)
    status = {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}
    server.create(NODES, {"metadata": {"name": "a"}, "status": status})
    metadata = {"name": "web", "labels": {"kubernetes.io/service-name": "web"}}
    endpoints = [{"addresses": ["10.200.0.2"], "nodeName": "a"} | endpoint]
    slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
    server.create(slices, {"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints})
    with socket.create_server(("127.0.0.1", 30080)) as application:
        try:
            said = nodeports.find(server.api, "default/web")
        except NotReachable as error:
            said = str(error)
        application.setblocking(False)
        with pytest.raises(BlockingIOError):
            application.accept()
    assert outcome in said


@pytest.mark.usefixtures("machine")
def test_ports_are_held_open_while_other_machines_try_them() -> None:
    hold = [sys.executable, "-I", "-S", sockets.__file__, "hold"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        socket.create_server(("127.0.0.1", 81)),
        subprocess.Popen([*hold, "127.0.0.1", "81", "82"], **pipes) as held,
    ):
        assert held.stdout.readline() == b"ready\n"
        failures = sockets.reach([f"127.0.0.1:{port}" for port in (81, 82, 83)])
        assert held.poll() is None
    assert failures == {"127.0.0.1:83": "Connection refused"}
    done = subprocess.run([*hold, "192.0.2.1", "81"], input=b"", capture_output=True)
    assert done.stderr.startswith(b"port 81 of 192.0.2.1: Cannot assign")


@pytest.mark.parametrize(
    ("active", "problem", "steps"),
    [
        ([], None, ["--without-kubelet", "import", ""]),
        ([], "its disk is full", ["--without-kubelet", "import"]),
        (["kubelet"], None, [""]),
    ],
)
def test_a_stopped_kubelet_starts_after_the_loaded_images(
    packed: Machines,
    monkeypatch: pytest.MonkeyPatch,
    active: list[str],
    problem: str | None,
    steps: list[str],
) -> None:
    done: list[str] = []

    def run_installer(self: up.Up, package: Package, present: object, option: str = "") -> None:
        done.extend([option] if package.host.role == "worker" else [])

    archives.oci(packed.state.images / "loaded-0123.tar")
    packed.set_facts("worker-0", active=active)
    monkeypatch.setattr(up.Up, "_run_installer", run_installer)
    monkeypatch.setattr(CatchUp, "__call__", lambda _: done.append("import") or problem)
    failure = pytest.raises(MachineError, match=f"^worker-0: its kubelet was not started: {problem}$")
    with failure if problem else contextlib.nullcontext():
        packed.up()
    assert done == steps
