"""Renders each host's configuration files from the topology, as a map from path to text. Pure."""

from __future__ import annotations

import ipaddress
import json
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePath
from typing import Any

from apimachinery import yamldoc
from apimachinery.patch import merge
from apimachinery.tolerations import parse_taint
from componentbase import dualstack, wellknown
from componentbase.flags import parse_duration
from deploy.plan import balancer, handlers
from deploy.plan.units import (
    AUDIT_POLICY,
    CLOUD_CONFIG,
    CONTAINERD_SOCKET,
    ETC,
    PKI,
    ROUTER_NETNS,
    TLS_SUITES,
    TRACING_CONFIG,
    etcd_servers,
    tracing_endpoint,
)
from deploy.topology import Handler, Host, Topology
from deploy.topology.fields import PROXY_MODES
from ociimage import ownimages

DEFAULT_ROUTES = {4: "0.0.0.0/0", 6: "::/0"}
CNI_CONF = "/etc/cni/net.d/10-bridge.conflist"
CNI_LEASES = "/run/cni/networks"
CNI_BIN = wellknown.CNI_BIN  # the plugins on a simulated node, where DaemonSets add theirs
HOST_ENV = "/etc/hardway/host.env"
# Only root can read the files below these folders, whether or not they hold secrets.
CLOSED = (f"{ETC}/", "/etc/cni/")
# The process limit per pod: far more than a pod needs, and far below the machine's limit.
POD_PIDS = 4096
# The kubelet removes a pulled image that no pod has used for this long.
IMAGE_MAXIMUM_AGE = "24h"
# Keeps pods without a toleration away from controllers that are nodes.
CONTROL_PLANE_TAINT = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
INSTANCE_TYPE = ".kubernetes.io/instance-type"  # the end of the label's current name, and of its old one
# Settings for a kubelet that shares its disk with the machine. A full disk must not evict pods, but memory
# pressure still must.
SHARED_DISK: Mapping[str, Any] = {
    "evictionHard": {
        "nodefs.available": "0%",
        "nodefs.inodesFree": "0%",
        "imagefs.available": "0%",
        "imagefs.inodesFree": "0%",
    },
    "imageGCHighThresholdPercent": 100,
}
# The search path for programs on a host. The folder of the host's Python comes before it.
SEARCH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True)
class Machine:
    """The properties of the real machine that the configuration files depend on.

    - `restrict_oom` is true if CAP_SYS_RESOURCE is missing, so runc cannot lower a process's oom_score_adj.
    - `limits` is false if cgroups cannot be created.
    - `python` is the folder of the interpreter in which the daemons are installed.
    - `search` lists the machine's DNS search domains.
    - `seccomp` is true if the kernel can filter system calls.
    - `shared` is false if the host has its own disk.
    - `cni` is the folder of the CNI plugins, and `tuning` is true if it contains the plugin `tuning`.
    - `own_cni` is true if a node can have its own plugins in CNI_BIN.
    - `bridge_filter` is true if the packet filter sees bridged traffic.
    """

    restrict_oom: bool
    limits: bool = True
    python: str = "/opt/hardway/.venv/bin"
    search: tuple[str, ...] = ()
    seccomp: bool = True
    shared: bool = True
    cni: str = "/usr/lib/cni"
    own_cni: bool = True
    bridge_filter: bool = True
    tuning: bool = True


def mode(path: str) -> int:
    """Return the permission bits for a rendered file."""
    if path.startswith(handlers.SCRIPTS):
        return 0o755
    return 0o600 if path.startswith(CLOSED) else 0o644


def _yaml(document: Mapping[str, Any]) -> str:
    return yamldoc.text(dict(document))


def hosts_file(topology: Topology) -> str:
    """Render /etc/hosts, with an entry for every host of the cluster."""
    lines = ["127.0.0.1 localhost", *(f"{other.address} {other.name}" for other in topology.hosts)]
    return "\n".join(lines) + "\n"


def host_environment(topology: Topology, host: Host, machine: Machine, cgroup_root: str) -> str:
    """Render a host's environment file, which the service files in deploy/systemd read."""
    values = {
        "HOST": host.name,
        "ADDRESS": host.address,
        "PATH": f"{machine.python}:{SEARCH}",
    }
    if host.role == "controller":
        values["ETCD_SERVERS"] = etcd_servers(topology, host)
    if topology.runs_pods(host):
        values["CGROUP_ROOT"] = cgroup_root
    return "".join(f"{name}={value}\n" for name, value in values.items())


def resolv_conf(topology: Topology, machine: Machine) -> str:
    """Render /etc/resolv.conf. With egress, the router forwards queries to the machine's name servers."""
    network = topology.network
    inherited = machine.search if network.is_open else ()
    domains = inherited if network.dns_search is None else network.dns_search
    search = f"search {' '.join(domains)}\n" if domains else ""
    if network.is_open:
        return f"nameserver {network.router.ip}\n{search}"
    note = "# Hosts know each other by /etc/hosts; pods ask the cluster's own DNS."
    return f"{note}\n{search}options timeout:1 attempts:1\n"


def _bridge(
    subnets: Sequence[dualstack.Network], routes: list[dict[str, str]], mtu: int | None
) -> dict[str, Any]:
    """Return the settings of the CNI plugin `bridge`. Pods get `routes` in addition to a default route."""
    bridge: dict[str, Any] = {
        "type": "bridge",
        "bridge": "cni0",
        "isGateway": True,
        "ipMasq": False,
        "hairpinMode": True,
        "ipam": {
            "type": "host-local",
            "ranges": [[{"subnet": str(subnet)}] for subnet in subnets],
            "routes": [*({"dst": DEFAULT_ROUTES[subnet.version]} for subnet in subnets), *routes],
            # Leases of containers that exited in a crash must not survive a restart of the host.
            "dataDir": CNI_LEASES,
        },
    }
    if mtu is not None:
        bridge["mtu"] = mtu
    return bridge


def cni_conflist(
    subnet: str,
    mtu: int | None = None,
    *,
    routed: bool = False,
    balancers: ipaddress.IPv4Network | None = None,
    tuning: bool = True,
) -> str:
    """Render a node's CNI configuration: a bridge whose pods get their addresses from `subnet`.

    For a dual-stack node, `subnet` contains two ranges separated by a comma.

    With `routed`, traffic between pods on the same node also goes through the node, so that its rules see
    those packets without br_netfilter. This works by adding routes to the two halves of the range, which are
    more specific than the route that comes with the pod's address.

    If `balancers` is in 127.0.0.0/8, a pod would treat those addresses as its own loopback. A route sends
    them to the node instead, which the kernel allows only with `route_localnet`. That sysctl is set by the
    plugin `tuning`, or by the runtime itself if it does not use plugins.
    """
    local = [{"dst": str(balancers)}] if balancers is not None and balancers.is_loopback else []
    subnets = dualstack.parse_ranges(subnet, "podCIDRs")
    halves = [{"dst": str(half)} for each in subnets for half in each.subnets()] if routed else []
    bridge = _bridge(subnets, [*halves, *local], mtu)
    portmap = {"type": "portmap", "capabilities": {"portMappings": True}}
    tuned = (
        [{"type": "tuning", "sysctl": {"net.ipv4.conf.eth0.route_localnet": "1"}}] if local and tuning else []
    )
    document = {"cniVersion": "0.4.0", "name": "bridge", "plugins": [bridge, portmap, *tuned]}
    return json.dumps(document, indent=2) + "\n"


def local_conflist(topology: Topology, subnet: str, machine: Machine) -> str:
    """Render the CNI configuration for a node of this topology."""
    network, routed = topology.network, not machine.bridge_filter
    return cni_conflist(
        subnet, network.pod_mtu, routed=routed, balancers=network.load_balancers, tuning=machine.tuning
    )


_CONTAINERD = """\
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
oom_score = 0

[grpc]
  address = "{socket}"

# The collector looks for garbage every (duration of a run / pause_threshold): about once a second.
[plugins."io.containerd.gc.v1.scheduler"]
  pause_threshold = 0.002

[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"

[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  restrict_oom_score_adj = {restrict}
  enable_cdi = true
  # As in containerd 2: any user of a pod may listen on port 80, and send pings.
  enable_unprivileged_ports = true
  enable_unprivileged_icmp = true
  disable_tcp_service = true
  stream_server_address = "127.0.0.1"
  stream_server_port = "0"

  [plugins."io.containerd.grpc.v1.cri".registry]
    config_path = "/etc/containerd/certs.d"

  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "overlayfs"
    default_runtime_name = "runc"

    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"

      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
        SystemdCgroup = false

{others}  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = {cni}
    conf_dir = "/etc/cni/net.d"
"""
# The runtime handler that every cluster has, unless its topology defines one with the same name.
_CRUN = """\
    # The handler `crun` of a RuntimeClass: the same shim, another program.
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.crun]
      runtime_type = "io.containerd.runc.v2"

      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.crun.options]
        BinaryName = "crun"
        SystemdCgroup = false

"""


def containerd_config(machine: Machine, more: Mapping[str, Handler]) -> str:
    """Render containerd's config.toml with the extra handlers in `more`.

    It uses version 2 of the format, which containerd 1.6 can also read.
    """
    return _CONTAINERD.format(
        socket=CONTAINERD_SOCKET.removeprefix("unix://"),
        pause=ownimages.SANDBOX,
        restrict=str(machine.restrict_oom).lower(),
        others=("" if "crun" in more else _CRUN) + handlers.tables(more),
        cni=json.dumps(CNI_BIN if machine.own_cni else machine.cni),
    )


def _for_the_real_kubelet(machine: Machine) -> dict[str, Any]:
    """Return the settings that let the real kubelet run with cgroup v1 and limited privileges."""
    limited = {"oomScoreAdj": 0, "featureGates": {"KubeletInUserNamespace": True}}
    return {"failCgroupV1": False, **(limited if machine.restrict_oom else {})}


def _kubelet_server() -> dict[str, Any]:
    """Return the kubelet's serving settings: its addresses, TLS, authentication and authorization."""
    return {
        "address": "0.0.0.0",
        "port": wellknown.KUBELET_PORT,
        "healthzBindAddress": "127.0.0.1",
        "healthzPort": wellknown.KUBELET_HEALTH_PORT,
        "authentication": {
            "anonymous": {"enabled": False},
            "webhook": {"enabled": True},
            "x509": {"clientCAFile": f"{PKI}/ca.pem"},
        },
        "authorization": {"mode": "Webhook"},
        "tlsCertFile": f"{PKI}/kubelet.pem",
        "tlsPrivateKeyFile": f"{PKI}/kubelet-key.pem",
        "tlsCipherSuites": list(TLS_SUITES),
    }


def _taints(host: Host) -> list[dict[str, str]]:
    """Return the taints with which a host's node registers."""
    own = [parse_taint(each) for each in host.taints]
    return own if host.has_role("worker") or CONTROL_PLANE_TAINT in own else [CONTROL_PLANE_TAINT, *own]


def kubelet_config(
    topology: Topology, machine: Machine, host: Host | None = None, *, real: bool = False
) -> str:
    """Render the KubeletConfiguration of a worker, or of a controller that runs pods.

    Set `real` if another program, such as the real kubelet, replaces Hardway's kubelet.
    """
    own = _for_the_real_kubelet(machine) if real else {}
    gates = {
        **own.get("featureGates", {}),
        **topology.feature_gates,
        **topology.kubelet.get("featureGates", {}),
    }
    return _yaml(
        {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            **_kubelet_server(),
            "cgroupDriver": "cgroupfs",
            "clusterDomain": topology.network.cluster_domain,
            "clusterDNS": [topology.network.cluster_dns],
            "resolvConf": "/etc/resolv.conf",
            "failSwapOn": False,
            "serializeImagePulls": False,
            **(SHARED_DISK if machine.shared else {}),
            **({} if "evictionHard" in topology.kubelet else {"mergeDefaultEvictionSettings": True}),
            "staticPodPath": f"{ETC}/manifests",
            **({"seccompDefault": True} if machine.seccomp else {}),
            **(
                {"podPidsLimit": POD_PIDS}
                if machine.limits
                else {"cgroupsPerQOS": False, "enforceNodeAllocatable": []}
            ),
            **({"registerWithTaints": taints} if host and (taints := _taints(host)) else {}),
            # The real kubelet would also collect images that it cannot pull again.
            **(own if real else {"imageMaximumGCAge": IMAGE_MAXIMUM_AGE}),
            **({"tracing": {"endpoint": tracing_endpoint(topology)}} if topology.tracing else {}),
            **topology.kubelet,
            **({"featureGates": gates} if gates else {}),
        }
    )


def shutdown_seconds(topology: Topology) -> float:
    """Return a worker's total grace period for pods at shutdown, from the topology's kubelet settings."""
    by_priority = topology.kubelet.get("shutdownGracePeriodByPodPriority") or ()
    total = sum(float(each["shutdownGracePeriodSeconds"]) for each in by_priority)
    return total + parse_duration(str(topology.kubelet.get("shutdownGracePeriod") or "0"))


def kube_proxy_config(topology: Topology, *, real: bool = False) -> str:
    """Render the KubeProxyConfiguration.

    Set `real` for the real kube-proxy, which by default exits if it cannot raise the conntrack limit.
    """
    ipvs = {"ipvs": {"scheduler": topology.network.ipvs_scheduler}}
    usual = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": f"{ETC}/kube-proxy.kubeconfig"},
        "mode": topology.network.proxy_mode if topology.network.has_proxy else PROXY_MODES[0],
        **({"conntrack": {"maxPerCore": 0}} if real else {}),
        **(ipvs if topology.network.proxy_mode == "ipvs" else {}),
        **({"featureGates": dict(topology.feature_gates)} if topology.feature_gates else {}),
        "clusterCIDR": topology.network.pod_ranges,
        "healthzBindAddress": f"0.0.0.0:{wellknown.PROXY_HEALTH_PORT}",
        "metricsBindAddress": f"127.0.0.1:{wellknown.PROXY_METRICS_PORT}",
    }
    return _yaml(merge.apply(usual, topology.kube_proxy))


def scheduler_config() -> str:
    """Render the KubeSchedulerConfiguration."""
    return _yaml(
        {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": f"{ETC}/scheduler.kubeconfig"},
            "leaderElection": {"leaderElect": True},
        }
    )


def audit_policy() -> str:
    """Render the audit policy, which logs metadata for Secret reads, writes and connections to pods."""
    often = [
        {"group": "", "resources": ["events"]},
        {"group": "events.k8s.io", "resources": ["events"]},
        {"group": "coordination.k8s.io", "resources": ["leases"]},
    ]
    guarded = ["secrets", "configmaps", "serviceaccounts/token"]
    entered = [f"pods/{name}" for name in ("exec", "attach", "portforward", "proxy")]
    entered += ["services/proxy", "nodes/proxy"]
    reads = {"verbs": ["get", "list", "watch"], "resources": [{"group": "", "resources": ["configmaps"]}]}
    reviews = [{"group": "authorization.k8s.io", "resources": ["subjectaccessreviews"]}]
    return _yaml(
        {
            "apiVersion": "audit.k8s.io/v1",
            "kind": "Policy",
            "omitStages": ["RequestReceived"],
            "rules": [
                {"level": "None", "resources": often},
                {"level": "None", "users": ["system:addon-manager", "system:metrics-server"], **reads},
                {"level": "None", "users": ["system:metrics-server"], "resources": reviews},
                {"level": "Metadata", "resources": [{"group": "", "resources": guarded + entered}]},
                {"level": "Metadata", "verbs": ["create", "update", "patch", "delete", "deletecollection"]},
            ],
        }
    )


def _instance(topology: Topology, host: Host) -> dict[str, str]:
    """Describe a node to the cloud controller, which must not replace the node's own ID or instance type."""
    entry = {"name": host.name, "address": ",".join(topology.network.addresses_of(host.address))}
    flags = topology.change_of(host, "kubelet").flags
    if provider_id := flags.get("provider-id") or topology.kubelet.get("providerID"):
        return entry | {"providerID": provider_id}
    has_type = any(INSTANCE_TYPE in each for each in (*host.labels, flags.get("node-labels") or ""))
    return entry if has_type else entry | {"type": "lab.host"}


def cloud_config(topology: Topology) -> str:
    """Render the cloud-controller-manager's configuration: the router, load balancer pool and instances."""
    pool = topology.network.load_balancers
    document: dict[str, Any] = {"cluster": topology.name, "router": {"netns": ROUTER_NETNS}}
    if pool is not None:
        document["balancers"] = {"pool": str(pool)}
    document["instances"] = [_instance(topology, host) for host in topology.nodes]
    return _yaml(document)


def tracing_config(topology: Topology) -> str:
    """Render the TracingConfiguration.

    It sets no sampling rate, so only users' writes start traces, and an idle cluster produces none.
    """
    document = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "TracingConfiguration",
        "endpoint": tracing_endpoint(topology),
    }
    return yamldoc.text(document)


def files_for(topology: Topology, host: Host, machine: Machine, *, cgroup_root: str = "/") -> dict[str, str]:
    """Render all configuration files of `host`. `cgroup_root` is the parent cgroup of its pods."""
    files = {
        "/etc/hostname": host.name + "\n",
        "/etc/hosts": hosts_file(topology),
        "/etc/resolv.conf": resolv_conf(topology, machine),
        HOST_ENV: host_environment(topology, host, machine, cgroup_root),
    }
    if machine.shared:
        files["/etc/machine-id"] = uuid.uuid5(uuid.NAMESPACE_DNS, f"{host.name}.{topology.name}").hex + "\n"
    if host.role == "controller":
        files[f"{ETC}/scheduler-config.yaml"] = scheduler_config()
        files[AUDIT_POLICY] = audit_policy()
        files[CLOUD_CONFIG] = cloud_config(topology)
        if topology.tracing:
            files[TRACING_CONFIG] = tracing_config(topology)
    if topology.runs_pods(host):
        real = topology.change_of(host, "kubelet").exec is not None
        files[f"{ETC}/kubelet-config.yaml"] = kubelet_config(topology, machine, host, real=real)
        real = topology.change_of(host, "kubeproxy").exec is not None or not topology.network.has_proxy
        files[f"{ETC}/kube-proxy-config.yaml"] = kube_proxy_config(topology, real=real and machine.shared)
        if any(PurePath(share.at) in PurePath(CNI_BIN).parents for share in topology.shares):
            machine = replace(machine, own_cni=False)
        if topology.runtime != "embedded":
            files["/etc/containerd/config.toml"] = containerd_config(machine, topology.handlers)
            files |= handlers.scripts(topology.handlers)
        if host.pod_cidr is not None and topology.network.has_pod_network:
            files[CNI_CONF] = local_conflist(topology, host.pod_cidr, machine)
    if host.role == "balancer":
        files["/etc/haproxy/haproxy.cfg"] = balancer.haproxy_config(topology, host)
    return files
