"""Rendered configuration files are complete, and valid for the programs that read them."""

from __future__ import annotations

import json
import subprocess
import tomllib
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from apimachinery import yamldoc
from apiserver.auth.authorize import Attributes
from apiserver.request.user import User
from apiserver.rest import auditpolicy
from deploy.plan import configs
from deploy.plan.balancer import haproxy_config
from deploy.plan.configs import Machine, files_for
from deploy.plan.units import ADDONS, units_for
from deploy.topology import TOPOLOGIES, UnitOverride, load, parse
from pki import kubeconfig, layout

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
MACHINE = Machine(restrict_oom=True)


def test_every_file_a_unit_names_is_provided(tmp_path: Path) -> None:
    inventory = layout.generate(tmp_path, TOPOLOGY.cluster_names())
    for host in TOPOLOGY.hosts:
        provided = {*files_for(TOPOLOGY, host, MACHINE), *inventory.host_files(host.name), ADDONS}
        for unit in units_for(TOPOLOGY, host, cgroup_root="/x"):
            for argument in unit.argv:
                path = argument.rpartition("=")[2]
                assert not path.startswith("/etc/") or path in provided, (
                    f"{host.name} {unit.name}: {argument}"
                )


def test_every_file_that_a_file_names_is_provided(tmp_path: Path) -> None:
    inventory = layout.generate(tmp_path, TOPOLOGY.cluster_names())
    worker = TOPOLOGY.host("worker-0")
    provided = {*files_for(TOPOLOGY, worker, MACHINE), *inventory.host_files("worker-0")}
    kubelet = yaml.safe_load(configs.kubelet_config(TOPOLOGY, MACHINE))
    assert kubelet["imageMaximumGCAge"] == "24h"
    assert "imageMaximumGCAge" not in configs.kubelet_config(TOPOLOGY, MACHINE, real=True)
    named = [kubelet["tlsCertFile"], kubelet["tlsPrivateKeyFile"], kubelet["resolvConf"]]
    named.append(kubelet["authentication"]["x509"]["clientCAFile"])
    named.append(yaml.safe_load(configs.kube_proxy_config(TOPOLOGY))["clientConnection"]["kubeconfig"])
    assert set(named) <= provided


@pytest.mark.parametrize("restrict", [True, False])
def test_containerd_config_is_toml(restrict: bool) -> None:
    document = tomllib.loads(configs.containerd_config(Machine(restrict_oom=restrict), {}))
    cri = document["plugins"]["io.containerd.grpc.v1.cri"]
    assert cri["restrict_oom_score_adj"] is restrict
    assert cri["sandbox_image"] == "hardway.internal/pause:1"
    assert cri["enable_unprivileged_ports"] and cri["enable_unprivileged_icmp"]
    assert cri["containerd"]["runtimes"]["runc"]["options"]["SystemdCgroup"] is False


def test_the_default_seccomp_profile_needs_a_machine_that_has_it() -> None:
    for able in (True, False):
        document = yaml.safe_load(configs.kubelet_config(TOPOLOGY, replace(MACHINE, seccomp=able)))
        assert document.get("seccompDefault", False) is able


def test_cni_configuration_takes_the_nodes_range() -> None:
    document = json.loads(configs.cni_conflist("10.200.7.0/24"))
    assert document["plugins"][0]["ipam"]["ranges"] == [[{"subnet": "10.200.7.0/24"}]]
    assert [plugin["type"] for plugin in document["plugins"]] == ["bridge", "portmap"]


def test_pods_send_to_balancers_on_the_loopback_through_their_node() -> None:
    bridge, _, tuning = json.loads(configs.local_conflist(TOPOLOGY, "10.200.7.0/24", MACHINE))["plugins"]
    assert bridge["ipam"]["routes"][-1] == {"dst": "127.240.1.0/27"}
    assert tuning["sysctl"] == {"net.ipv4.conf.eth0.route_localnet": "1"}
    assert "tuning" not in configs.local_conflist(TOPOLOGY, "10.200.7.0/24", replace(MACHINE, tuning=False))
    inside = replace(TOPOLOGY, network=replace(TOPOLOGY.network, load_balancers=TOPOLOGY.network.pods))
    assert configs.local_conflist(inside, "10.200.7.0/24", MACHINE) == configs.cni_conflist("10.200.7.0/24")


def test_a_fixed_range_is_configured_at_once() -> None:
    worker = replace(TOPOLOGY.host("worker-0"), pod_cidr="10.200.9.0/24")
    assert configs.CNI_CONF in files_for(TOPOLOGY, worker, MACHINE)
    assert configs.CNI_CONF not in files_for(TOPOLOGY, TOPOLOGY.host("worker-0"), MACHINE)


def test_hosts_know_each_other() -> None:
    lines = configs.hosts_file(TOPOLOGY).splitlines()
    assert "10.240.0.12 controller-2" in lines
    assert len(lines) == 1 + len(TOPOLOGY.hosts)


@pytest.mark.needs("haproxy")
def test_haproxy_accepts_its_configuration(tmp_path: Path) -> None:
    inventory = layout.generate(tmp_path, TOPOLOGY.cluster_names())
    text = haproxy_config(TOPOLOGY, TOPOLOGY.host("balancer"))
    text = text.replace("/etc/kubernetes/pki/ca.pem", str(inventory.path("ca.pem")))
    path = tmp_path / "haproxy.cfg"
    path.write_text(text)
    command = ["haproxy", "-c", "-f", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "WARNING" not in done.stderr
    for controller in TOPOLOGY.by_role("controller"):
        assert f"server {controller.name} {controller.address}:6443 check" in text


@pytest.mark.parametrize(("least", "limited"), [("VersionTLS12", True), ("VersionTLS13", False)])
def test_the_balancer_checks_with_a_version_of_tls_that_the_apiservers_accept(
    least: str, limited: bool
) -> None:
    changed = replace(TOPOLOGY, units={"apiserver": UnitOverride(flags={"tls-min-version": least})})
    assert ("ssl-max-ver TLSv1.2" in haproxy_config(changed, TOPOLOGY.host("balancer"))) is limited


def test_one_worker_can_run_the_real_kubelet() -> None:
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document["units"] = {"kubelet": {"flags": {"v": 1}}}
    document["hosts"][4]["units"] = {"kubelet": {"exec": "/opt/bin/kubelet", "flags": {"max-pods": 9}}}
    topology = parse(document)
    found = {}
    for host in topology.nodes[:2]:
        (unit,) = (each for each in units_for(topology, host, cgroup_root="/x") if each.name == "kubelet")
        config = yaml.safe_load(files_for(topology, host, MACHINE)["/etc/kubernetes/kubelet-config.yaml"])
        found[host.name] = (
            unit.program,
            unit.flags["v"],
            unit.flags.get("max-pods"),
            config.get("failCgroupV1"),
        )
    assert found == {"worker-0": (None, "1", None, None), "worker-1": ("/opt/bin/kubelet", "1", "9", False)}


def test_each_simulated_host_has_its_own_machine_id() -> None:
    ids = {files_for(TOPOLOGY, host, MACHINE)["/etc/machine-id"] for host in TOPOLOGY.hosts}
    assert len(ids) == len(TOPOLOGY.hosts) and {len(each) for each in ids} == {33}
    assert "/etc/machine-id" not in files_for(TOPOLOGY, TOPOLOGY.hosts[0], replace(MACHINE, shared=False))


@pytest.mark.parametrize(
    ("user", "verb", "group", "resource", "level"),
    [
        ("system:addon-manager", "list", "", "configmaps", "None"),
        ("system:addon-manager", "patch", "", "configmaps", "Metadata"),
        ("system:addon-manager", "list", "", "secrets", "Metadata"),
        ("system:metrics-server", "get", "", "configmaps", "None"),
        ("system:metrics-server", "create", "authorization.k8s.io", "subjectaccessreviews", "None"),
        ("admin", "create", "authorization.k8s.io", "subjectaccessreviews", "Metadata"),
        ("admin", "list", "", "configmaps", "Metadata"),
    ],
)
def test_the_audit_policy_skips_only_the_routine_requests_of_add_ons(
    tmp_path: Path, user: str, verb: str, group: str, resource: str, level: str
) -> None:
    (path := tmp_path / "policy.yaml").write_text(configs.audit_policy())
    assert auditpolicy.load(str(path)).record(Attributes(User(user), verb, group, resource)).level == level


@pytest.mark.parametrize(("given", "expected"), [(None, ["corp.test"]), ([], []), (["a.test"], ["a.test"])])
def test_search_domains(given: list[str] | None, expected: list[str]) -> None:
    text = configs.resolv_conf(
        parse({"network": {"dnsSearch": given}}), replace(MACHINE, search=("corp.test",))
    )
    assert text.partition("search")[2].split() == expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, {"type": "lab.host"}),
        ({"labels": {"node.kubernetes.io/instance-type": "large"}}, {}),
        ({"units": {"kubelet": UnitOverride(flags={"provider-id": "a://b"})}}, {"providerID": "a://b"}),
    ],
)
def test_the_cloud_keeps_what_a_node_says_about_itself(change: dict[str, Any], expected: object) -> None:
    node = replace(TOPOLOGY.nodes[0], **change)
    (entry,) = yaml.safe_load(configs.cloud_config(replace(TOPOLOGY, hosts=(node,))))["instances"]
    assert {key: entry[key] for key in entry.keys() - {"name", "address"}} == expected


@pytest.mark.parametrize("name", ["n", "y", "1e3", "0o7"])
def test_a_name_stays_text_for_the_readers_of_yaml(name: str) -> None:
    """Go's library, and so every daemon, reads more plain words as booleans and numbers than PyYAML does."""
    worker = replace(TOPOLOGY.by_role("worker")[0], name=name)
    topology = replace(TOPOLOGY, hosts=(*TOPOLOGY.by_role("controller"), worker))
    assert yamldoc.load(configs.cloud_config(topology).encode())["instances"][-1]["name"] == name
    assert yamldoc.load(kubeconfig.dump({"current-context": name})) == {"current-context": name}
