"""Each setting of a kind configuration reaches the daemons, or is refused with its place in the file."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from apimachinery.userfiles.nodes import Invalid
from componentbase.version import MINORS, NEWEST
from deploy.gateway import plan
from deploy.plan import configs
from deploy.plan.units import units_for
from deploy.topology import HostPort, Share
from tests.hardway.kind.translated import MACHINE, flags, parsed, patches, translate


def test_the_default_is_one_node_that_runs_everything_without_addons_that_kind_lacks() -> None:
    found = parsed("")
    (node,) = found.nodes
    assert (found.name, node.name, node.takes_any_pod) == ("kind-kind", "kind-control-plane", True)
    assert {"etcdlite", "apiserver", "kubelet"} <= {
        each.name for each in units_for(found, node, cgroup_root="/")
    }
    assert (found.network.pod_ranges, found.network.cluster_dns) == ("10.244.0.0/16", "10.96.0.10")
    assert found.left_out == {"metrics", "ingress", "webui"} and found.network.load_balancers is None
    assert (found.outside, found.default_storage_class) == (("127.0.0.1", 40000), "standard")


def test_an_older_image_still_has_a_removed_gate() -> None:
    found = parsed("featureGates: {SidecarContainers: true}", image="kindest/node:v1.36.1")
    assert found.feature_gates == {"SidecarContainers": True}


def test_nodes_have_kinds_names_and_only_workers_take_ordinary_pods() -> None:
    found = parsed(
        "name: x\nnodes: [{role: worker, labels: {a: 1.10}}, {}, {role: worker}, {role: control-plane}]"
    )
    assert [(host.name, host.takes_any_pod) for host in found.nodes] == [
        ("x-worker", True),
        ("x-control-plane", False),
        ("x-worker2", True),
        ("x-control-plane2", False),
    ]
    assert found.nodes[0].labels == {"a": "1.10"}


@pytest.mark.parametrize("name", ["myoperator-test-e2e", "1.36", "n" * 49])
def test_the_option_replaces_the_name_in_the_file(name: str) -> None:
    assert parsed("name: other", name=name).nodes[0].name == f"{name}-control-plane"


@pytest.mark.parametrize(
    ("in_file", "option", "release"),
    [
        ("kindest/node:v1.34.2@sha256:abc", "", "v1.34.2"),
        ("kindest/node:v1.37.0", "", "v1.37.0"),
        ("mirror.example.org/kindest/node:v1.35.0", "", "v1.35.0"),
        ("kindest/node:v1.27.3", "kindest/node:v1.35.1", "v1.35.1"),
    ],
)
def test_the_tag_of_the_image_selects_the_version(in_file: str, option: str, release: str) -> None:
    assert parsed(f"nodes: [{{image: '{in_file}'}}]", image=option).kubernetes_version == release


def test_ports_listen_on_loopback_unless_the_file_names_an_address() -> None:
    dns = "{containerPort: 53, hostPort: 53, protocol: udp, listenAddress: 0.0.0.0}"
    ports = f"[{{containerPort: 80, hostPort: 8080}}, {dns}]"
    found = parsed(f"nodes: [{{extraPortMappings: {ports}}}]")
    node = found.nodes[0].address
    assert found.host_ports == (
        HostPort("TCP", "127.0.0.1", 8080, node, 80),
        HostPort("UDP", "0.0.0.0", 53, node, 53),
    )


def test_a_mount_is_writable_by_default_and_only_on_its_node() -> None:
    read_only = "{hostPath: /srv, containerPath: /mnt/srv, readOnly: true}"
    mounts = f"[{{hostPath: ./data, containerPath: /data}}, {read_only}]"
    assert parsed(f"nodes: [{{}}, {{role: worker, extraMounts: {mounts}}}]").shares == (
        Share(Path("/project/data"), "/data", True, ("kind-worker",)),
        Share(Path("/srv"), "/mnt/srv", False, ("kind-worker",)),
    )


def test_networking() -> None:
    found = parsed(
        "networking: {ipFamily: dual, podSubnet: '10.240.0.0/16,fd00:1::/56', "
        "apiServerPort: 7443, kubeProxyMode: iptables}"
    )
    assert (found.network.pod_ranges, found.network.proxy_mode) == ("10.240.0.0/16,fd00:1::/56", "iptables")
    assert found.outside == ("127.0.0.1", 7443) and str(found.network.router) == "172.30.240.1/24"
    network = parsed("networking: {disableDefaultCNI: true, kubeProxyMode: none}").network
    assert not network.has_pod_network and not network.has_proxy and not network.has_policies
    assert parsed("networking: {kubeProxyMode: none}").network.has_policies


def test_gates_reach_every_component() -> None:
    found = parsed("featureGates: {ImageVolume: false}\nruntimeConfig: {'batch/v1': 'false'}")
    for unit in ("apiserver", "controllers", "scheduler"):
        assert flags(found, "kind-control-plane", unit)["feature-gates"] == "ImageVolume=false"
    assert flags(found, "kind-control-plane", "apiserver")["runtime-config"] == "batch/v1=false"
    for text in (configs.kubelet_config(found, MACHINE), configs.kube_proxy_config(found)):
        assert yaml.safe_load(text)["featureGates"] == {"ImageVolume": False}


def test_a_path_in_a_flag_follows_the_volume_to_the_node() -> None:
    found = parsed(
        patches("""
            kind: ClusterConfiguration
            apiServer:
              certSANs: [api.example.test, 192.0.2.1]
              extraArgs: {audit-log-path: /logs/a.log, audit-log-maxage: 1, audit-policy-file: /logs2/p}
              extraVolumes: [{name: logs, hostPath: /var/log/kubernetes, mountPath: /logs}]
            scheduler:
              extraArgs: [{name: bind-address, value: 0.0.0.0}]
            """)
    )
    server, names = flags(found, "kind-control-plane", "apiserver"), found.cluster_names()
    assert (server["audit-log-path"], server["audit-policy-file"]) == (
        "/var/log/kubernetes/a.log",
        "/logs2/p",
    )
    assert flags(found, "kind-control-plane", "scheduler")["bind-address"] == "0.0.0.0"
    assert "api.example.test" in names.apiserver_names() and "192.0.2.1" in names.apiserver_ips()


def test_the_first_control_plane_node_reads_init_and_the_others_read_join() -> None:
    init = (
        "{kind: InitConfiguration, nodeRegistration: {taints: [], kubeletExtraArgs: {node-labels: a=init}}}"
    )
    join = "{kind: JoinConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: a=join}}}"
    text = patches(init, join) + f"nodes: [{{}}, {{role: worker, kubeadmConfigPatches: ['{init}']}}]"
    found = parsed(text)
    assert [host.labels["a"] for host in found.nodes] == ["init", "join"]
    assert found.nodes[0].takes_any_pod
    assert translate(text).warnings == [
        "line 7: nodes[1].kubeadmConfigPatches[0]: skipped, as in kind: "
        "this node does not read its InitConfiguration"
    ]


def test_the_configurations_of_the_kubelet_and_the_proxy() -> None:
    found = parsed(
        patches(
            "{kind: KubeletConfiguration, maxPods: 7}",
            "{kind: KubeProxyConfiguration, metricsBindAddress: 0.0.0.0}",
        )
    )
    assert yaml.safe_load(configs.kubelet_config(found, MACHINE))["maxPods"] == 7
    assert yaml.safe_load(configs.kube_proxy_config(found))["metricsBindAddress"] == "0.0.0.0"


def test_mirrors() -> None:
    found = parsed("""containerdConfigPatches:
      - |
        [plugins."io.containerd.grpc.v1.cri".registry]
          config_path = "/etc/containerd/certs.d"
        [plugins."io.containerd.grpc.v1.cri".registry.mirrors."kind-registry:5000"]
          endpoint = ["http://kind-registry:5000"]
        [plugins."io.containerd.grpc.v1.cri".registry.mirrors."localhost:5001"]
          endpoint = ["http://kind-registry:5000"]
        [plugins."io.containerd.grpc.v1.cri".registry.mirrors."docker.io"]
          endpoint = ["https://mirror.example.org"]
    """)
    assert found.local_registry == 5001
    assert {name: each.mirrors for name, each in found.registries.items()} == {
        "docker.io": ("https://mirror.example.org",),
        "kind-registry:5000": ("http://localhost:5001",),
    }


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("kind: Cluster\napiVersion: kind.sigs.k8s.io/v1alpha3\nold: 1", "apiVersion: must be one of"),
        ("nodes: [{role: worker}]", "at least one node must have the role control-plane"),
        (f"name: {'n' * 50}", "at most 49 characters"),
        ("name: ../x", "must be a lower-case DNS name"),
        ("nodes: [{extraPortMapping: []}]", "did you mean extraPortMappings"),
        ("nodes: [{image: 'kindest/node:v1.27.3'}]", r"nodes\[0\].image: 'v1.27.3' is not a version"),
        ("nodes: [{image: 'mine:v1.35.0'}]", "nodes do not run from an image"),
        ("nodes: [{}, {image: 'kindest/node:v1.34.0'}]", "all nodes must have one version"),
        (
            "nodes: [{extraMounts: [{hostPath: a, containerPath: /a, propagation: Bidirectional}]}]",
            "propagation: not",
        ),
        (
            "nodes: [{extraMounts: [{hostPath: a, containerPath: /a, readOnly: true, "
            "propagation: HostToContainer}]}]",
            "propagation: not supported with `readOnly`",
        ),
        (
            "nodes: [{image: 'kindest/node:v1.9.11'}]",
            "kindest/node:v1.34.0, or set HARDWAY_KUBERNETES_VERSION=1.34",
        ),
        (
            "nodes: [{image: 'kindest/node:v1.99.0'}]",
            f"kindest/node:{NEWEST}, or set HARDWAY_KUBERNETES_VERSION=1.{MINORS[-1]}",
        ),
        ("featureGates: {SidecarContainers: true}", "which 1.37 has removed"),
        ("featureGates: {Bygone: true}", "featureGates.Bygone: unrecognized"),
        ("networking: {ipFamily: ipv6}", "use dual"),
        ("networking: {podSubnet: 'fd00::/56'}", "needs `ipFamily: dual`"),
        ("networking: {ipFamily: dual, podSubnet: 10.1.0.0/16}", "podSubnet: with `ipFamily: dual`"),
        ("networking: {ipFamily: dual, serviceSubnet: 'fd00::/112,10.1.0.0/16'}", "IPv4 network followed by"),
        ("networking: {serviceSubnet: 10.244.0.0/24}", "networking.serviceSubnet: overlaps"),
        ("runtimeConfig: {resource.k8s.io/v1alpha3: true}", "runtimeConfig: resource.k8s.io/v1alpha3 is not"),
        (
            patches("{kind: ClusterConfiguration, etcd: {external: {a: b}}}"),
            "ClusterConfiguration.etcd.external: not supported",
        ),
        (
            "containerdConfigPatches: ['[debug]\n\n  level=\"debug\"']",
            "debug.level: not supported",
        ),
        ("containerdConfigPatches: ['[']", "not TOML"),
    ],
)
def test_anything_else_is_refused_by_name(text: str, message: str) -> None:
    with pytest.raises(Invalid, match=message):
        translate(text)


def test_a_cluster_has_kinds_defaults_and_publishes_no_node_ports() -> None:
    found = parsed("networking: {apiServerAddress: 0.0.0.0}")
    assert plan.gateway(found, {}).flags["node-address"] == ""
    assert found.network.proxy_mode == "iptables" and found.certificate_names == ("localhost", "0.0.0.0")
    assert not yaml.safe_load(configs.kubelet_config(found, MACHINE))["seccompDefault"]
    (instance,) = yaml.safe_load(configs.cloud_config(found))["instances"]
    assert instance["providerID"] == "kind://docker/kind/kind-control-plane" and "type" not in instance


def test_a_mapping_without_a_host_port_gets_a_free_one() -> None:
    text = "nodes: [{extraPortMappings: [{containerPort: 80}, {containerPort: 81, hostPort: -1}]}]"
    assert [each.listen_port for each in parsed(text).host_ports] == [40001, 40002]
    assert "gets the port 40001" in translate(text).warnings[0]
