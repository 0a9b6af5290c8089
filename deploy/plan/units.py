"""Defines the daemons of each host and their command lines. Pure.

A unit is either warm or foreign. A warm unit is a Python package whose `app.main` runs in a fork of a process
that has already imported it. A foreign unit is an external program. `topology.units` can replace a warm unit
with a foreign one that gets the same flags, which is how the real etcd or kube-scheduler can run in the
cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from componentbase import version, wellknown
from deploy.topology import API_PORT, Host, Topology, TopologyError, UnitOverride
from deploy.topology.fields import UNITS

ETC = "/etc/kubernetes"
PKI = f"{ETC}/pki"
ADDONS = f"{ETC}/addons"
EMBEDDED = f"embedded://{wellknown.EMBEDDED_ROOT}?images={wellknown.IMAGE_ARCHIVES}"
CONTAINERD_SOCKET = f"unix://{wellknown.CONTAINERD_SOCKET}"
METRICS_PORT = 4443
CLOUD_CONFIG = f"{ETC}/cloud-config.yaml"
ROUTER_NETNS = "/run/hardway/router.netns"
OUTSIDE_FD_VARIABLE = "HARDWAY_OUTSIDE_FD"
AUDIT_POLICY = f"{ETC}/audit-policy.yaml"
# These run with `--v=2`, which logs their decisions but is quiet while the cluster is idle.
VERBOSE_UNITS = frozenset(
    {"apiserver", "controllers", "scheduler", "cloudcontroller", "kubelet", "kubeproxy"}
)
# These take the topology's feature gates as a flag. The kubelet and kube-proxy have them in their files.
GATED_UNITS = frozenset({"apiserver", "controllers", "scheduler"})
TRACE_COLLECTOR = "tracecollector"
NETWORK_POLICY = "networkpolicy"
TRACING_CONFIG = f"{ETC}/tracing-config.yaml"
ETCDCTL = (
    *("env", "ETCDCTL_API=3", "etcdctl", f"--endpoints=https://127.0.0.1:{wellknown.ETCD_PORT}"),
    "--cacert=/etc/etcd/ca.pem",
    *("--cert=/etc/etcd/server.pem", "--key=/etc/etcd/server-key.pem"),
)
# The TLS 1.2 cipher suites with authenticated encryption. All TLS 1.3 suites have it.
TLS_SUITES = tuple(
    f"TLS_ECDHE_{key}_WITH_AES_{size}"
    for key in ("ECDSA", "RSA")
    for size in ("128_GCM_SHA256", "256_GCM_SHA384")
)


@dataclass(frozen=True, kw_only=True)
class Rules:
    """The settings of a service file other than its command. If `delay` is None, restarts back off.

    `before` lists the ExecStartPre= commands. A command whose program begins with `-` is allowed to fail.
    """

    type: str = "simple"
    restart: str = "always"
    delay: float | None = None
    before: tuple[tuple[str, ...], ...] = ()
    requires: tuple[str, ...] = ()


# Add-ons renew their Leases less often than the scheduler, to reduce an idle cluster's load. A leader still
# has 8 s to retry a failed renewal. The period is a multiple of 2 s, so etcd commits all renewals together.
ADDON_ELECTION = {
    "leader-elect-lease-duration": "18s",
    "leader-elect-renew-deadline": "16s",
    "leader-elect-retry-period": "8s",
}


@dataclass(frozen=True, kw_only=True)
class Unit:
    """One supervised process. `package` is set for a warm unit, and `program` for a foreign one.

    - `arguments` come before `flags` on the command line.
    - `grace` is how many seconds the process may take to exit after SIGTERM.
    - `inherits` lists the file descriptors that it inherits from the supervisor.
    - `wrap` is a command that is prepended to its command line.
    - `held` delays its start until the supervisor is told to start it, or for at most HOLD seconds.
    - Without `starts_at_boot`, it stays stopped until it is started by name.
    """

    name: str
    package: str | None = None
    program: str | None = None
    arguments: tuple[str, ...] = ()
    flags: Mapping[str, str] = field(default_factory=dict)
    environment: Mapping[str, str] = field(default_factory=dict)
    grace: float = 5.0
    inherits: tuple[int, ...] = ()
    wrap: tuple[str, ...] = ()
    held: bool = False
    starts_at_boot: bool = True
    rules: Rules = field(default_factory=Rules)

    def __post_init__(self) -> None:
        if (self.package is None) == (self.program is None):
            raise ValueError(f"unit {self.name}: exactly one of package and program must be set")

    @property
    def argv(self) -> tuple[str, ...]:
        """The command-line arguments, without the program name."""
        return (*self.arguments, *(f"--{flag}={value}" for flag, value in self.flags.items()))

    @property
    def log(self) -> str:
        """The path of the unit's log file on its host."""
        return f"/var/log/{self.name}.log"

    def to_json(self) -> dict[str, Any]:
        """Serialize the unit for `from_json`. `rules` is omitted, because only service files set it."""
        return {key: getattr(self, key) for key in self.__dataclass_fields__ if key != "rules"}

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> Unit:
        """Create a unit from the output of `to_json`."""
        tuples = {key: tuple(document[key]) for key in ("arguments", "inherits", "wrap")}
        return cls(**{**document, **tuples})


def _url(address: str, port: int) -> str:
    return f"https://{address}:{port}"


def _etcd(topology: Topology, host: Host) -> Unit:
    members = ",".join(
        f"{peer.name}={_url(peer.address, wellknown.ETCD_PEER_PORT)}"
        for peer in topology.by_role("controller")
    )
    flags = {
        "name": host.name,
        "data-dir": "/var/lib/etcd",
        "cert-file": "/etc/etcd/server.pem",
        "key-file": "/etc/etcd/server-key.pem",
        "trusted-ca-file": "/etc/etcd/ca.pem",
        "client-cert-auth": "true",
        "peer-cert-file": "/etc/etcd/peer.pem",
        "peer-key-file": "/etc/etcd/peer-key.pem",
        "peer-trusted-ca-file": "/etc/etcd/ca.pem",
        "peer-client-cert-auth": "true",
        "initial-advertise-peer-urls": _url(host.address, wellknown.ETCD_PEER_PORT),
        "listen-peer-urls": _url(host.address, wellknown.ETCD_PEER_PORT),
        "listen-client-urls": ",".join(_url(at, wellknown.ETCD_PORT) for at in (host.address, "127.0.0.1")),
        "advertise-client-urls": _url(host.address, wellknown.ETCD_PORT),
        "listen-metrics-urls": f"http://127.0.0.1:{wellknown.ETCD_METRICS_PORT}",
        "initial-cluster": members,
        "initial-cluster-token": f"hardway-{topology.name}",
        "initial-cluster-state": "new",
        "heartbeat-interval": "200",  # idle members wake less often; the election timeout stays 1 s
    }
    return Unit(name="etcdlite", package="etcdlite", flags=flags)


def etcd_servers(topology: Topology, host: Host) -> str:
    """Return the value of --etcd-servers for `host`, with the local etcd member first."""
    stores = [host, *(other for other in topology.by_role("controller") if other != host)]
    return ",".join(_url(store.address, wellknown.ETCD_PORT) for store in stores)


def _apiserver(topology: Topology, host: Host) -> Unit:
    flags = {
        "advertise-address": host.address,
        "allow-privileged": "true",
        "audit-log-maxage": "30",
        "audit-log-maxbackup": "10",
        "audit-log-maxsize": "100",
        "audit-log-path": "/var/log/audit.log",
        "audit-policy-file": AUDIT_POLICY,
        "bind-address": "0.0.0.0",
        "secure-port": str(API_PORT),
        "authorization-mode": "Node,RBAC",
        "client-ca-file": f"{PKI}/ca.pem",
        "enable-admission-plugins": "NamespaceLifecycle,ServiceAccount,NodeRestriction",
        "etcd-servers": etcd_servers(topology, host),
        "etcd-cafile": f"{PKI}/etcd-ca.pem",
        "etcd-certfile": f"{PKI}/apiserver-etcd-client.pem",
        "etcd-keyfile": f"{PKI}/apiserver-etcd-client-key.pem",
        "encryption-provider-config": f"{ETC}/encryption-config.yaml",
        "kubelet-certificate-authority": f"{PKI}/ca.pem",
        "kubelet-client-certificate": f"{PKI}/apiserver-kubelet-client.pem",
        "kubelet-client-key": f"{PKI}/apiserver-kubelet-client-key.pem",
        "kubelet-preferred-address-types": "InternalIP",
        "profiling": "false",
        "proxy-client-cert-file": f"{PKI}/front-proxy-client.pem",
        "proxy-client-key-file": f"{PKI}/front-proxy-client-key.pem",
        "requestheader-allowed-names": "front-proxy-client",
        "requestheader-client-ca-file": f"{PKI}/front-proxy-ca.pem",
        "service-account-issuer": f"https://kubernetes.default.svc.{topology.network.cluster_domain}",
        "service-account-key-file": f"{PKI}/service-account.pem",
        "service-account-signing-key-file": f"{PKI}/service-account-key.pem",
        "service-cluster-ip-range": topology.network.service_ranges,
        "service-node-port-range": wellknown.NODE_PORTS,
        "tls-cert-file": f"{PKI}/apiserver.pem",
        "tls-cipher-suites": ",".join(TLS_SUITES),
        "tls-private-key-file": f"{PKI}/apiserver-key.pem",
    }
    return Unit(name="apiserver", package="apiserver", flags=flags)


def _controllers(topology: Topology, host: Host) -> Unit:
    mask_flag = "node-cidr-mask-size-ipv4" if topology.network.ipv6 else "node-cidr-mask-size"
    flags = {
        "kubeconfig": f"{ETC}/controller-manager.kubeconfig",
        "leader-elect": "true",
        "bind-address": "127.0.0.1",
        "secure-port": str(wellknown.CONTROLLER_MANAGER_PORT),
        "profiling": "false",
        "allocate-node-cidrs": "true",
        "cluster-cidr": topology.network.pod_ranges,
        mask_flag: str(topology.network.node_mask_size),
        "service-cluster-ip-range": topology.network.service_ranges,
        "root-ca-file": f"{PKI}/ca.pem",
        "service-account-private-key-file": f"{PKI}/service-account-key.pem",
        "cluster-signing-cert-file": f"{PKI}/ca.pem",
        "cluster-signing-key-file": f"{PKI}/ca-key.pem",
        "use-service-account-credentials": "true",
        "controllers": "*,bootstrapsigner,tokencleaner",
        "cloud-provider": "external",
    }
    return Unit(name="controllers", package="controllers", flags=flags)


def _election_timings(topology: Topology, host: Host, unit: str) -> dict[str, str]:
    """Return an add-on's slower leader election flags, or none if the topology sets any of them."""
    return ADDON_ELECTION if ADDON_ELECTION.keys().isdisjoint(topology.change_of(host, unit).flags) else {}


def _cloudcontroller(topology: Topology, host: Host) -> Unit:
    flags = {
        "kubeconfig": f"{ETC}/cloud-controller-manager.kubeconfig",
        "leader-elect": "true",
        **_election_timings(topology, host, "cloudcontroller"),
        "bind-address": "127.0.0.1",
        "secure-port": str(wellknown.CLOUD_CONTROLLER_PORT),
        "cloud-provider": "lab",
        "cloud-config": CLOUD_CONFIG,
        "allocate-node-cidrs": "true",
        "cluster-cidr": topology.network.pod_ranges,
    }
    if topology.network.is_overlay:
        flags["configure-cloud-routes"] = "false"
    return Unit(name="cloudcontroller", package="cloudcontroller", flags=flags)


def _scheduler(topology: Topology, host: Host) -> Unit:
    flags = {
        "config": f"{ETC}/scheduler-config.yaml",
        "leader-elect": "true",
        "bind-address": "127.0.0.1",
        "secure-port": str(wellknown.SCHEDULER_PORT),
        "profiling": "false",
    }
    return Unit(name="scheduler", package="scheduler", flags=flags)


def _metricsserver(topology: Topology, host: Host) -> Unit:
    flags = {
        "kubeconfig": f"{ETC}/metrics-server.kubeconfig",
        "bind-address": host.address,
        "secure-port": str(METRICS_PORT),
        "tls-cert-file": f"{PKI}/metrics-server.pem",
        "tls-private-key-file": f"{PKI}/metrics-server-key.pem",
        "kubelet-certificate-authority": f"{PKI}/ca.pem",
        "kubelet-preferred-address-types": "InternalIP",
        "kubelet-use-node-status-port": "true",
        "metric-resolution": "15s",
        "leader-elect": "true",
        **_election_timings(topology, host, "metricsserver"),
    }
    return Unit(name="metricsserver", package="metricsserver", flags=flags)


def _addonmanager(topology: Topology, host: Host) -> Unit:
    flags = {"kubeconfig": f"{ETC}/addon-manager.kubeconfig", "addon-path": ADDONS}
    flags |= _election_timings(topology, host, "addonmanager")
    return Unit(name="addonmanager", package="controllers.addons", flags=flags)


def _containerd(topology: Topology, host: Host) -> Unit:
    flags = {"config": "/etc/containerd/config.toml"}
    return Unit(name="containerd", program="containerd", flags=flags)


def _kubelet(cgroup_root: str, topology: Topology, host: Host) -> Unit:
    flags = {
        "config": f"{ETC}/kubelet-config.yaml",
        "kubeconfig": f"{ETC}/kubelet.kubeconfig",
        "hostname-override": host.name,
        "node-ip": ",".join(topology.network.addresses_of(host.address)),
        "cloud-provider": "external",
        "container-runtime-endpoint": EMBEDDED if topology.runtime == "embedded" else CONTAINERD_SOCKET,
        "cgroup-root": cgroup_root,
    }
    return Unit(name="kubelet", package="kubelet", flags=flags)


def _proxy_flags(host: Host, *, policies_only: bool) -> dict[str, str]:
    flags = {"config": f"{ETC}/kube-proxy-config.yaml", "hostname-override": host.name}
    if policies_only:
        flags["policies-only"] = "true"
        flags["policy-metrics-port"] = str(wellknown.POLICY_METRICS_PORT)
    return flags


def _kubeproxy(topology: Topology, host: Host) -> Unit:
    flags = _proxy_flags(host, policies_only=not topology.network.has_proxy)
    if not topology.network.has_policies and topology.change_of(host, "kubeproxy").exec is None:
        flags["policies"] = "false"
    return Unit(name="kubeproxy", package="kubeproxy", flags=flags)


def _networkpolicy(topology: Topology, host: Host) -> Unit:
    return Unit(name=NETWORK_POLICY, package="kubeproxy", flags=_proxy_flags(host, policies_only=True))


def overlay(kubeconfig: str, address: str, **flags: str) -> Unit:
    """Return the unit of the overlay network's agent for the host with this address."""
    return Unit(
        name="overlay",
        package="kubeproxy.overlay",
        flags={"kubeconfig": kubeconfig, "node-ip": address, **flags},
    )


def _overlay(topology: Topology, host: Host) -> Unit:
    return overlay(f"{ETC}/kube-proxy.kubeconfig", host.address)


def _haproxy(topology: Topology, host: Host) -> Unit:
    # `-db` keeps haproxy in the foreground, as the supervisor requires.
    return Unit(name="haproxy", program="haproxy", arguments=("-db", "-f", "/etc/haproxy/haproxy.cfg"))


def _trace_collector(topology: Topology, host: Host) -> Unit:
    return Unit(name=TRACE_COLLECTOR, package="deploy.tracecollector")


def tracing_endpoint(topology: Topology) -> str:
    return topology.tracing_endpoint or f"127.0.0.1:{wellknown.OTLP_PORT}"


def _tracing_flags(topology: Topology, host: Host, unit: str) -> dict[str, str]:
    """Return a unit's tracing flags. The kubelet has none, because its configuration file enables tracing.

    A real daemon that replaces ours gets only the flags that it supports.
    """
    if not topology.tracing:
        return {}
    config = {"tracing-config-file": TRACING_CONFIG}
    if topology.change_of(host, unit).exec is not None:
        return config if unit == "apiserver" else {}  # etcd's flags differ in each version
    by_unit = {
        "etcdlite": {
            "enable-distributed-tracing": "true",
            "distributed-tracing-address": tracing_endpoint(topology),
        },
        "apiserver": {**config, "trace-objects": "true"},
        "controllers": config,
        "scheduler": config,
    }
    return by_unit.get(unit, {})


def _observed(topology: Topology, host: Host, unit: Unit) -> Unit:
    """Add the flags for log verbosity and tracing to a unit."""
    verbosity = {"v": "2"} if unit.name in VERBOSE_UNITS else {}
    flags = {**verbosity, **unit.flags, **_tracing_flags(topology, host, unit.name)}
    return replace(unit, flags=flags)


def _with_features(topology: Topology, unit: Unit) -> Unit:
    """Add the topology's Kubernetes version and feature gates to a unit."""
    if topology.release != version.NEWEST and unit.package:
        unit = replace(unit, environment={**unit.environment, version.VARIABLE: topology.release})
    if topology.feature_gates and unit.name in GATED_UNITS:
        gates = ",".join(f"{name}={str(value).lower()}" for name, value in topology.feature_gates.items())
        unit = replace(unit, flags={**unit.flags, "feature-gates": gates})
    return unit


def _override(unit: Unit, override: UnitOverride) -> Unit:
    merged = {**unit.flags, **override.flags}
    if (general := unit.flags.get("feature-gates")) and (own := override.flags.get("feature-gates")):
        merged["feature-gates"] = f"{general},{own}"  # the last value of a gate counts
    unit = replace(unit, flags={flag: value for flag, value in merged.items() if value is not None})
    if override.exec is None:
        return unit
    return replace(unit, package=None, program=override.exec)


def unit_names(topology: Topology, host: Host) -> tuple[str, ...]:
    """Return the names of the units on `host`.

    containerd is omitted with the embedded runtime, and the overlay agent unless pods use the overlay.
    """
    absent = {"containerd"} if topology.runtime == "embedded" else set()
    if not topology.network.is_overlay:
        absent.add("overlay")
    if topology.change_of(host, "kubeproxy").exec is None:  # our kube-proxy also enforces the policies
        absent.add(NETWORK_POLICY)
    if not topology.network.has_policies:
        absent |= {NETWORK_POLICY} if topology.network.has_proxy else {NETWORK_POLICY, "kubeproxy"}
    names = () if host.role == "controller" and topology.has_static_pods else UNITS[host.role]
    if host.role == "controller" and topology.runs_pods(host):
        names = (*names, *UNITS["worker"])
    if topology.tracing and not topology.tracing_endpoint and host.role in ("controller", "worker"):
        names = (*names, TRACE_COLLECTOR)
    return tuple(name for name in names if name not in absent)


def units_for(topology: Topology, host: Host, *, cgroup_root: str) -> tuple[Unit, ...]:
    """Return the units of `host` in start order. `cgroup_root` is the parent cgroup of its pods.

    Raises TopologyError if the topology overrides a unit that no host runs.
    """
    return _built(topology, host, unit_names(topology, host), cgroup_root)


def static_units(topology: Topology, host: Host) -> tuple[Unit, ...]:
    """Return the daemons that a controller's kubelet runs as static pods, or nothing for other hosts.

    Raises TopologyError if the topology replaces one of these daemons with another program.
    """
    if not topology.has_static_pods or host.role != "controller":
        return ()
    for name in UNITS["controller"]:
        if topology.change_of(host, name).exec is not None:
            raise TopologyError(
                f"units.{name}.exec: cannot be used with `controlPlane: pods`, because static pods run "
                "an image"
            )
    return _built(topology, host, UNITS["controller"], "")


def _built(topology: Topology, host: Host, names: Iterable[str], cgroup_root: str) -> tuple[Unit, ...]:
    """Build the units with these names, and apply the topology's overrides."""
    builders: dict[str, Callable[[Topology, Host], Unit]] = {
        "etcdlite": _etcd,
        "apiserver": _apiserver,
        "controllers": _controllers,
        "scheduler": _scheduler,
        "cloudcontroller": _cloudcontroller,
        "metricsserver": _metricsserver,
        "addonmanager": _addonmanager,
        "containerd": _containerd,
        "kubelet": partial(_kubelet, cgroup_root),
        "kubeproxy": _kubeproxy,
        NETWORK_POLICY: _networkpolicy,
        "overlay": _overlay,
        "haproxy": _haproxy,
        TRACE_COLLECTOR: _trace_collector,
    }
    built = (_with_features(topology, builders[name](topology, host)) for name in names)
    planned = (_observed(topology, host, unit) for unit in built)
    return tuple(_override(unit, topology.change_of(host, unit.name)) for unit in planned)


def packages_of(units: Iterable[Unit]) -> tuple[str, ...]:
    """Return the packages that must be imported before the hosts are forked."""
    return tuple(dict.fromkeys(unit.package for unit in units if unit.package is not None))
