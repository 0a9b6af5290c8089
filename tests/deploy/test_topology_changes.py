"""`up` applies a changed topology to a running cluster, or refuses it. Each field is declared."""

from __future__ import annotations

import copy
import json
from pathlib import Path
from typing import Any

import pytest

from apimachinery.userfiles.shapes import walk
from deploy import topology
from deploy.access.control import Control
from deploy.access.goals import Reporter
from deploy.bringup.start import UpError
from deploy.bringup.up import BringUp
from deploy.hosts import started
from deploy.plan import configs
from deploy.plan.state import State
from deploy.plan.units import static_units, units_for
from deploy.topology import Host, Topology
from deploy.topology.changes import RULES, Needs, changes, refused, values
from deploy.topology.fields import TOPOLOGY
from tests.deploy.up import Up

BASE: dict[str, Any] = {
    "name": "one",
    "localRegistry": 5000,
    "network": {"router": "10.240.0.1/24", "clusterDNS": "10.32.0.10"},
    "hosts": [
        {"name": "worker", "role": "worker", "address": "10.240.0.20"},
        {"name": "controller", "role": "controller", "address": "10.240.0.10"},
        {"name": "balancer", "role": "balancer", "address": "10.240.0.30"},
    ],
    "runtimeClasses": {"safe": {"program": "runsc"}, "kata": {"shim": "io.containerd.kata.v2"}},
    "registries": {"example.org": {}},
    "hostPorts": [{"port": 80, "host": "balancer"}],
    "shares": [{"folder": "/srv", "at": "/mnt/a"}],
}
UP, RESTART, NEW = Needs.UP, Needs.RESTART, Needs.NEW_CLUSTER
# A change of each field that has no fields below it: its place in BASE, its new value, and its result.
CHANGES: dict[str, tuple[str, object, Needs]] = {
    "name": ("name", "two", NEW),
    "hosts[].name": ("hosts/1/name", "other", NEW),
    "hosts[].role": ("hosts/0/role", "controller", NEW),
    "hosts[].address": ("hosts/0/address", "10.240.0.21", RESTART),
    "hosts[].podCIDR": ("hosts/0/podCIDR", "10.200.9.0/24", NEW),
    "hosts[].units.UNIT.exec": ("hosts/0/units/kubelet/exec", "/opt/kubelet", RESTART),
    "hosts[].units.UNIT.flags": ("hosts/0/units/kubelet/flags/v", 4, RESTART),
    "hosts[].labels": ("hosts/0/labels/zone", "a", UP),
    "hosts[].taints": ("hosts/0/taints", ["gpu:NoSchedule"], NEW),
    "kubernetesVersion": ("kubernetesVersion", "1.34", RESTART),
    "featureGates": ("featureGates/ImageVolume", False, RESTART),
    "kubeProxy": ("kubeProxy/metricsBindAddress", "0.0.0.0", RESTART),
    "certSANs": ("certSANs", ["api.example.test"], UP),
    "defaultStorageClass": ("defaultStorageClass", "standard", NEW),
    "machineRegistries": ("machineRegistries", [5001], UP),
    "pushFromPods": ("pushFromPods", True, UP),
    "substituteAnyTag": ("substituteAnyTag", True, UP),
    "tracing": ("tracing", True, RESTART),
    "tracingEndpoint": ("tracingEndpoint", "10.240.0.1:4317", RESTART),
    "network.router": ("network/router", "10.240.0.2/24", RESTART),
    "network.pods": ("network/pods", "10.244.0.0/16", NEW),
    "network.nodeMaskSize": ("network/nodeMaskSize", 25, NEW),
    "network.services": ("network/services", "10.32.0.0/16", NEW),
    "network.ipFamily": ("network/ipFamily", "dual", RESTART),
    "network.clusterDNS": ("network/clusterDNS", "10.32.0.11", NEW),
    "network.clusterDomain": ("network/clusterDomain", "example.test", RESTART),
    "network.dnsSearch": ("network/dnsSearch", [], RESTART),
    "network.loadBalancers": ("network/loadBalancers", "127.241.77.0/27", RESTART),
    "network.proxyMode": ("network/proxyMode", "none", RESTART),
    "network.ipvsScheduler": ("network/ipvsScheduler", "lc", RESTART),
    "network.podNetwork": ("network/podNetwork", "none", RESTART),
    "network.outside": ("network/outside", "none", UP),
    "network.outsideAllow": ("network/outsideAllow", ["iscsi"], RESTART),
    **{
        f"addons.{name}": (f"addons/{name}", False, UP)
        for name in ("dns", "storage", "metrics", "ingress", "webui")
    },
    "outside": ("outside", "127.0.0.1:7443", RESTART),
    "runtime": ("runtime", "containerd", RESTART),
    "runtimeClasses.NAME.program": ("runtimeClasses/safe/program", "youki", RESTART),
    "runtimeClasses.NAME.flags": ("runtimeClasses/safe/flags", ["--debug"], RESTART),
    "runtimeClasses.NAME.shim": ("runtimeClasses/kata/shim", "io.containerd.other.v2", RESTART),
    "controlPlane": ("controlPlane", "pods", RESTART),
    "localRegistry": ("localRegistry", "none", UP),
    "registries.HOST.mirrors": ("registries/example.org/mirrors", ["https://mirror.test"], UP),
    "registries.HOST.ca": ("registries/example.org/ca", "/etc/ca.pem", UP),
    "registries.HOST.plainHTTP": ("registries/example.org/plainHTTP", True, UP),
    "registries.HOST.skipVerify": ("registries/example.org/skipVerify", ["example.org"], UP),
    "publishNodePorts": ("publishNodePorts", False, UP),
    "hostPorts[].port": ("hostPorts/0/port", 81, UP),
    "hostPorts[].protocol": ("hostPorts/0/protocol", "UDP", UP),
    "hostPorts[].host": ("hostPorts/0/host", "worker", UP),
    "hostPorts[].listenAddress": ("hostPorts/0/listenAddress", "127.0.0.2", UP),
    "hostPorts[].listenPort": ("hostPorts/0/listenPort", 8080, UP),
    "shares[].folder": ("shares/0/folder", "/home", RESTART),
    "shares[].at": ("shares/0/at", "/mnt/b", RESTART),
    "shares[].writable": ("shares/0/writable", True, RESTART),
    "shares[].hosts": ("shares/0/hosts", ["worker"], RESTART),
    "units.UNIT.exec": ("units/etcdlite/exec", "/usr/bin/etcd", RESTART),
    "units.UNIT.flags": ("units/apiserver/flags/profiling", None, RESTART),
    "kubelet": ("kubelet/evictionHard", {"memory.available": "1Gi"}, RESTART),
}
# These fields exist only in a dual-stack cluster.
IPV6_CHANGES = {
    "network.ipv6.hosts": "fd00:1::/64",
    "network.ipv6.pods": "fd00:2::/56",
    "network.ipv6.services": "fd00:3::/112",
}
MORE = [
    ("network/outsideAllow", ["loopback"], UP),
    ("hosts", [*BASE["hosts"], {"name": "more", "role": "worker", "address": "10.240.0.21"}], UP),
    ("hosts", [*BASE["hosts"], {"name": "more", "role": "controller", "address": "10.240.0.11"}], NEW),
    ("hosts", BASE["hosts"][::-1], UP),
    ("units/apiserver/flags", {}, UP),
]
BEFORE = topology.parse(BASE)


def changed(place: str, value: object) -> Topology:
    document = part = copy.deepcopy(BASE)
    *way, last = place.split("/")
    for key in way:
        part = part[int(key)] if isinstance(part, list) else part.setdefault(key, {})
    part[last] = value
    return topology.parse(document)


def test_each_field_has_a_rule_and_a_row() -> None:
    fields = [where for where, _ in walk(TOPOLOGY)]
    leaves = {one for one in fields if not any(each.startswith((f"{one}.", f"{one}[")) for each in fields)}
    # With `machine`, it is another kind of cluster.
    assert leaves == {*CHANGES, *IPV6_CHANGES, "network.policies", "hosts[].machine"}
    assert set(RULES) <= set(fields)
    general = set(RULES) - {"hosts"}
    assert [one for one in leaves if not any(f"{one}.".startswith((f"{r}.", f"{r}[")) for r in general)] == []


def at_start(found: Topology, host: Host) -> object:
    """The units and files that a host reads only when it starts. `up` rewrites the others."""
    files = configs.files_for(found, host, configs.Machine(restrict_oom=False))
    live = ("/etc/hosts", "/etc/resolv.conf", "/etc/kubernetes/cloud-config.yaml")
    units = (*units_for(found, host, cgroup_root="/"), *static_units(found, host))
    return units, {path: text for path, text in files.items() if path not in live}


@pytest.mark.parametrize(("place", "value", "needs"), [*CHANGES.values(), *MORE])
def test_a_change_is_applied_or_refused(place: str, value: object, needs: Needs) -> None:
    after = changed(place, value)
    pairs = [(old, new) for old in BEFORE.hosts for new in after.hosts if old.name == new.name]
    found = [
        change
        for old, new in pairs
        for change in changes(json.loads(json.dumps(values(BEFORE, old))), after, new)
    ]
    assert {each.needs for each in found} == {needs} - {UP}
    if needs is UP:
        assert [at_start(BEFORE, old) for old, _ in pairs] == [at_start(after, new) for _, new in pairs]
    else:
        assert all(each.where.startswith(place.partition("/")[0]) for each in found)


@pytest.mark.parametrize(("field", "value"), IPV6_CHANGES.items())
def test_a_cluster_keeps_its_ranges_of_ipv6(field: str, value: str) -> None:
    network = BASE["network"] | {"ipFamily": "dual"}
    before = topology.parse(BASE | {"network": network})
    after = topology.parse(BASE | {"network": network | {"ipv6": {field.rpartition(".")[2]: value}}})
    assert [change.where for change in refused(before, after)] == [field]


def test_leaving_policies_to_the_pod_network_needs_a_restart() -> None:
    network = BASE["network"] | {"podNetwork": "none"}
    before = topology.parse(BASE | {"network": network})
    after = topology.parse(BASE | {"network": network | {"policies": False}})
    found = changes(values(before, before.hosts[0]), after, after.hosts[0])
    assert [(each.where, each.needs) for each in found] == [("network.policies", RESTART)]


@pytest.fixture
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> State:
    """The hosts of BASE have started."""
    monkeypatch.setattr(State, "run", tmp_path)
    for host in BEFORE.hosts:
        started.remember(State("one", tmp_path), BEFORE, host)
    return State("one", tmp_path)


def test_the_refusal_names_the_value_once_with_its_remedy(state: State) -> None:
    after = changed("units/apiserver/flags/v", 4)
    with pytest.raises(UpError) as refusal:
        BringUp(Up(after, state), Reporter()).refuse_changes(after.hosts)
    assert str(refusal.value) == (
        "units.apiserver.flags.v: the cluster is running with none, but the topology specifies 4; "
        "this change needs `hardway down` and `hardway up`"
    )


def test_a_host_that_is_down_takes_its_change_when_it_starts(state: State) -> None:
    after = changed("hosts/0/units/kubelet/flags/v", 4)
    assert started.unapplied(state, after, after.hosts[1:]) == []
    assert started.unapplied(state, after, after.hosts)[0].startswith("hosts[worker].units.kubelet.flags.v: ")


@pytest.mark.parametrize("is_up", [True, False])
def test_a_running_host_cannot_leave_the_topology(
    state: State, monkeypatch: pytest.MonkeyPatch, is_up: bool
) -> None:
    monkeypatch.setattr(Control, "is_up", lambda self: is_up)
    after = changed("hosts", BASE["hosts"][1:])
    found = started.unapplied(state, after, after.hosts)
    assert [line.partition(",")[0] for line in found] == ["hosts: worker is up"] * is_up
