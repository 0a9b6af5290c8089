"""`doctor` on a made-up machine that has everything, and on one with a single problem."""

from __future__ import annotations

import json
import shutil
import socket
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from deploy import ROOT, topology
from deploy.bringup import doctor, extras
from deploy.bringup.finding import Finding, check, render
from deploy.gateway import claim
from deploy.system import rootless
from deploy.topology import Handler, Topology, UnitOverride
from tests.deploy import healthymachine
from tests.deploy.bringup.stubhosts import DOCUMENT, TemporaryState
from tests.deploy.healthymachine import STATE, resize
from tests.support.needs import NOBODY
from tests.support.privatemachine import PrivateMachine

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root", "busybox"),
    pytest.mark.usefixtures("healthy"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]
LAB = topology.parse(DOCUMENT | {"runtime": "containerd"})
DUAL = topology.parse(DOCUMENT | {"network": DOCUMENT["network"] | {"ipFamily": "dual"}})
EMBEDDED = replace(LAB, runtime="embedded")
KERNEL = ["cgroups", "namespaces", "overlayfs", "network", "bridge filter", "CAP_SYS_RESOURCE"]
ALL = [
    *("python", "root", "packages", "tools", "programs", "containerd", "disk", *KERNEL),
    *("inotify", "memory", "addresses", "port", "load balancers"),
]
FAILS = "echo it is broken >&2; exit 1"
Change = Callable[[PrivateMachine], object]


def network(base: Topology = LAB, **fields: object) -> Topology:
    return replace(base, network=replace(base.network, **fields))


@pytest.fixture
def healthy(machine: PrivateMachine) -> Iterator[None]:
    with healthymachine.equipped(machine):
        yield


def examine(cluster: Topology = LAB, state: Path = STATE, *, is_up: bool = False) -> dict[str, Finding]:
    return {each.topic: each for each in doctor.before_start(cluster, state, cluster_up=is_up)}


def problems(results: dict[str, Finding]) -> str:
    return " ".join(render(each for each in results.values() if not each.ok).split())


def test_a_machine_that_has_everything_passes_every_check(machine: PrivateMachine) -> None:
    results = examine()
    assert list(results) == ALL and problems(results) == ""
    assert results["root"].text == "running as root"
    assert results["port"].text == "127.0.0.1:6443 is free"
    assert results["load balancers"].text == str(LAB.network.load_balancers)
    assert results["CAP_SYS_RESOURCE"].text == "present"
    assert results["bridge filter"].text == "br_netfilter is loaded"
    assert results["inotify"].text.startswith("1 of 33 instances in use, 32 wanted")
    assert results["overlayfs"].text == f"works on {STATE.parent}" and not any(STATE.parent.iterdir())
    assert results["namespaces"].text.endswith("can be created")
    assert results["containerd"].text == "1.7.0, CNI plugins in /run/cni"
    assert machine.commands("modprobe", "ipvsadm") == []


def script(program: str, text: str = FAILS) -> Change:
    return lambda machine: machine.install(program, text)


def without(*programs: str) -> Change:
    return lambda machine: machine.uninstall(*programs)


def file(path: str, text: str) -> Change:
    return lambda machine: machine.write(path, text)


def removed(path: str) -> Change:
    return lambda _: shutil.rmtree(path)


def refusing(word: str) -> Change:
    """An `ip` that cannot make links of one type."""
    return script("ip", f'[ "$1" = -batch ] && grep -q "type {word}" && {{ {FAILS}; }}; echo []')


NO_CGROUPS = file("/proc/self/mounts", "")
PROBLEMS: dict[str, tuple[Topology, Change, str, list[str]]] = {
    "a needed program": (
        LAB,
        without("haproxy"),
        "FAIL packages absent: haproxy (load-balances the API servers) -> hardway install-packages",
        ["programs", "containerd", "network"],
    ),
    "a new proto file": (
        LAB,
        lambda machine: (machine.write(ROOT / "proto/new.proto"), machine.install(sys.executable, FAILS)),
        "FAIL generated code new_pb2.py: generated from an earlier version of proto/ -> run `make generate`",
        [],
    ),
    "a tool": (LAB, without("curl", "slirp4netns", "ipvsadm", "mount.nfs"), "warn tools absent: curl (", []),
    "a broken program": (LAB, script("runc"), "FAIL programs runc: it is broken -> reinstall", []),
    "a broken containerd": (LAB, script("containerd"), "FAIL containerd containerd: it is broken", []),
    "containerd 1.6": (LAB, script("containerd", "echo 1.6"), "warn containerd 1.6 can lose", []),
    "the topology's containerd": (
        replace(LAB, units={"containerd": UnitOverride(exec="/run/own")}),
        script("/run/own", "echo 1.5.9"),
        "FAIL containerd 1.5.9 does not serve CRI v1",
        [],
    ),
    "a runtime class": (
        replace(LAB, handlers={"fast": Handler(program="crun"), "safe": Handler(program="runsc")}),
        without(),
        "warn class safe absent: runsc",
        [],
    ),
    "a full disk": (LAB, lambda machine: resize(machine, "size=1m"), "FAIL disk the disk of", ["overlayfs"]),
    "a small disk": (LAB, lambda machine: resize(machine, "size=32m"), "warn disk 32 MiB free", []),
    "no cgroups": (LAB, NO_CGROUPS, "FAIL cgroups no cgroup hierarchy is writable", []),
    "no limits": (EMBEDDED, NO_CGROUPS, "warn cgroups no cgroup is writable by this user", ["containerd"]),
    "an unusable cgroup": (
        LAB,
        lambda machine: machine.empty("/sys/fs/cgroup", options="nr_inodes=1"),
        "FAIL cgroups a process cannot join a new group",
        [],
    ),
    "a missing controller": (
        EMBEDDED,
        file("/sys/fs/cgroup/cgroup.controllers", "cpu pids"),
        "warn cgroups no controller for memory: those pod limits are not enforced -> boot with",
        ["containerd"],
    ),
    "no veth": (LAB, refusing("veth"), "FAIL network no bridge or veth pair: it is broken", []),
    "no nftables": (LAB, script("nft"), "FAIL network the kernel rejected kube-proxy's rules: it is", []),
    "no VXLAN": (network(pod_network="overlay"), refusing("vxlan"), "FAIL tunnels it is broken", []),
    "no IPVS": (network(proxy_mode="ipvs"), script("ipvsadm"), "FAIL IPVS the kernel rejected it", []),
    "no dummy link": (network(proxy_mode="ipvs"), refusing("dummy"), "FAIL IPVS the kernel rejected it", []),
    "no ipvsadm": (network(proxy_mode="ipvs"), without("ipvsadm"), "FAIL IPVS absent: ipvsadm", []),
    "no IPv6": (DUAL, removed("/proc/sys/net/ipv6"), "FAIL IPv6 dual stack needs IPv6", ["containerd"]),
    "no plugins": (DUAL, removed("/run/cni"), "FAIL IPv6 dual stack needs the CNI plugins", ["containerd"]),
    "few inotify instances": (
        LAB,
        file("/proc/sys/fs/inotify/max_user_instances", "32"),
        "warn inotify 1 of 32 instances in use",
        [],
    ),
    "little memory": (LAB, file("/proc/meminfo", "MemAvailable: 2097151 kB"), "warn memory 2047 MiB", []),
}


@pytest.mark.slow
@pytest.mark.parametrize(("cluster", "change", "text", "skipped"), PROBLEMS.values(), ids=list(PROBLEMS))
def test_one_problem_is_named_once_and_the_checks_that_depend_on_it_are_skipped(
    machine: PrivateMachine, cluster: Topology, change: Change, text: str, skipped: list[str]
) -> None:
    change(machine)
    results = examine(cluster)
    assert problems(results).startswith(text) and sum(not each.ok for each in results.values()) == 1
    assert problems(results).count("(") <= 1, "only one package is listed"
    assert [name for name in ALL if name not in results] == skipped


def test_what_a_topology_does_not_use_may_be_missing(machine: PrivateMachine) -> None:
    machine.install("nft", FAILS)
    shutil.rmtree("/proc/sys/net/ipv6")
    shutil.rmtree("/proc/sys/fs")
    cluster = network(proxy_mode="iptables", load_balancers=None)
    results = examine(replace(cluster, units={"containerd": UnitOverride(flags={"log-level": "debug"})}))
    assert problems(results) == "" and results["load balancers"].text == "no addresses"


def test_an_overlay_with_ipvs_and_two_families_passes(machine: PrivateMachine) -> None:
    results = examine(network(DUAL, pod_network="overlay", proxy_mode="ipvs", ipvs_scheduler="lc"))
    assert problems(results) == "" and results.keys() - ALL == {"tunnels", "IPVS", "IPv6"}
    assert results["tunnels"].text == "VXLAN devices can be created"
    assert machine.commands("modprobe", "ipvsadm") == [
        "modprobe dummy numdummies=0",
        "ipvsadm -A -t 192.0.2.1:80 -s lc",
    ]


@pytest.mark.parametrize(
    ("modules", "advice"), [("overlay", "choose --state"), ("", "sudo modprobe overlay")]
)
def test_a_state_folder_that_takes_no_overlay_is_refused(
    machine: PrivateMachine, modules: str, advice: str
) -> None:
    machine.write("/proc/filesystems", modules)
    assert examine()["overlayfs"].ok
    result = examine(state=Path(sys.prefix))["overlayfs"]
    assert not result.ok and "Read-only" in result.text and result.fix.startswith(advice)


def test_without_root_the_kernel_is_not_tried(machine: PrivateMachine) -> None:
    with machine.as_user(NOBODY):
        results = examine()
    assert problems(results).startswith(f"warn root running as uid {NOBODY}: the kernel checks are skipped")
    assert [name for name in ALL if name not in results] == KERNEL


def test_without_namespaces_nothing_is_tried_in_them(
    machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(rootless.WHO, "1000")
    with machine.as_user(NOBODY):
        results = examine()
    assert results["root"].ok and results["root"].text.endswith("outside uid 1000")
    assert not results["namespaces"].ok and "not permitted" in results["namespaces"].text
    assert [name for name in ALL if name not in results] == ["overlayfs", "network"]


@pytest.mark.parametrize(
    ("is_up", "is_rootless", "modprobe", "loads", "detail"),
    [
        (False, False, "", True, "`up` loads br_netfilter"),
        (True, False, FAILS, False, "no br_netfilter (it is broken)"),
        (False, True, "", False, "no br_netfilter (loading it needs root)"),
    ],
)
def test_the_bridge_filter_is_loaded_only_by_root_and_before_the_cluster_starts(
    machine: PrivateMachine,
    monkeypatch: pytest.MonkeyPatch,
    is_up: bool,
    is_rootless: bool,
    modprobe: str,
    loads: bool,
    detail: str,
) -> None:
    shutil.rmtree("/proc/sys/net/bridge")
    machine.install("modprobe", modprobe)
    if is_rootless:
        monkeypatch.setenv(rootless.WHO, "1000")
    result = examine(is_up=is_up)["bridge filter"]
    assert result.text.startswith(detail) and result.ok is loads
    assert ("modprobe br_netfilter" in machine.commands()) is loads


def test_the_port_and_addresses_of_another_cluster_are_noticed() -> None:
    assert LAB.network.load_balancers
    with socket.create_server(LAB.outside), claim.claim(LAB.network.load_balancers):
        found = problems(examine())
        assert "FAIL port 127.0.0.1:6443 is in use" in found and "belong to another running cluster" in found
        assert list(examine(is_up=True)) == ALL[:-2]


def test_a_port_is_free_although_a_connection_of_the_last_cluster_lingers() -> None:
    with socket.create_server(LAB.outside) as server, socket.create_connection(LAB.outside):
        server.accept()[0].close()
    assert "FAIL port" not in problems(examine())


@pytest.mark.parametrize(("count", "ending"), [(0, ""), (3, "vpn2: pods"), (4, "vpn2; and 1 more: pods")])
def test_at_most_three_overlapping_routes_are_listed(
    machine: PrivateMachine, count: int, ending: str
) -> None:
    routes = [{"dst": f"10.200.{number}.0/24", "dev": f"vpn{number}"} for number in range(count)]
    machine.install("ip", f"echo '{json.dumps([*routes, {'dst': '10.0.0.0/7'}])}'")
    result = doctor.addresses(LAB)
    assert result.ok is (count == 0) and ending in result.text and not result.fatal


def test_a_route_to_all_private_addresses_overlaps_every_range() -> None:
    assert len(doctor.overlaps(LAB, [{"dst": "10.0.0.0/8"}])) == 3


@pytest.mark.parametrize(
    ("outside", "closed", "absent", "text"),
    [
        ("machine", "", [], "ok egress pods and hosts can reach whatever this machine can reach"),
        ("none", "", [], "ok egress pods and hosts can reach nothing beyond the cluster"),
        ("none", "tun is missing", [], "warn egress closed, since tun is missing -> modprobe tun"),
        ("none", "it is", ["slirp4netns"], "warn egress closed, since it is -> hardway install-packages"),
    ],
)
def test_the_state_of_egress(
    machine: PrivateMachine, outside: str, closed: str, absent: list[str], text: str
) -> None:
    machine.uninstall(*absent)
    assert " ".join(render([doctor.egress(network(outside=outside), closed)]).split()).startswith(text)


def test_volumes_name_the_module_or_program_that_is_missing(machine: PrivateMachine) -> None:
    def found() -> list[str]:
        return [each.text for each in extras.volumes(network(outside_allow=("iscsi",))) if not each.ok]

    machine.install("modprobe", FAILS)
    assert found() == ["the kernel has no module iscsi_tcp (it is broken)"]
    machine.write("/sys/class/iscsi_transport/tcp")
    machine.uninstall("mount.nfs", "mkfs.ext4")
    assert found() == ["absent: mount.nfs", "absent: mkfs.ext4", "absent: iscsiadm"]
    machine.write("/proc/filesystems", "nodev\tnfsd\n")
    assert found()[0] == "the kernel has no module nfs (it is broken)"


def test_the_embedded_runtime_has_no_runtime_classes() -> None:
    [result] = extras.runtimes(replace(EMBEDDED, handlers={"fast": Handler(program="crun")}))
    assert (result.ok, result.text) == (False, "the embedded runtime has no handlers")


@pytest.mark.parametrize("is_installed", [False, True])
def test_the_report_adds_what_up_does_not_check(
    machine: PrivateMachine, state: TemporaryState, is_installed: bool
) -> None:
    machine.install("dpkg-query", "echo installed" if is_installed else FAILS)
    machine.empty("/usr/local/bin")
    results = {each.topic: each for each in doctor.report(LAB, state, "")}
    added = ["egress", "NFS volumes", "disk volumes", "iSCSI volumes", "offline", "speed"]
    assert list(results) == [*ALL, *added] and results["speed"].ok
    assert (results["offline"].ok, results["offline"].text == "available") == (is_installed, is_installed)


def test_the_facts_of_the_machine_decide_the_runtimes_configuration(machine: PrivateMachine) -> None:
    machine.empty("/etc", "/opt")
    machine.write("/etc/resolv.conf", "domain old\n\nsearch a.example b.example\nnameserver 192.0.2.1\n")
    facts = doctor.machine()
    assert (facts.restrict_oom, facts.limits, facts.seccomp, facts.own_cni) == (False, True, True, True)
    assert (facts.search, facts.bridge_filter, facts.tuning) == (("a.example", "b.example"), True, False)
    machine.write("/proc/self/status", "Name:\tpython\nCapEff:\t00000000feffffff\n")
    machine.write("/etc/resolv.conf", "nameserver 192.0.2.1\n")
    facts = doctor.machine()
    assert (facts.restrict_oom, facts.seccomp, facts.search) == (True, False, ())
    assert doctor.capability_note().text.startswith("missing")


def test_only_a_problem_with_a_fix_gets_a_second_line() -> None:
    results = [
        check("a", True, "fine", "x"),
        check("b", False, "bad"),
        check("c", False, "", "y"),
    ]
    assert [line.split() for line in render(results).splitlines()] == [
        ["ok", "a", "fine"],
        ["FAIL", "b", "bad"],
        ["FAIL", "c"],
        ["->", "y"],
    ]


@pytest.mark.parametrize("is_up", [False, True])
def test_an_address_that_the_machine_has_lost_is_not_blamed_on_another_program(is_up: bool) -> None:
    moved = replace(LAB, outside=("192.0.2.77", 6443))
    found = problems(examine(moved, is_up=is_up))
    assert "no longer has the address 192.0.2.77" in found and "another program" not in found
