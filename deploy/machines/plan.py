"""Plans the files and systemd units of each machine, based on the plan for a local cluster.

The command lines, configurations and certificates are the same as in a local cluster (`units`, `configs`,
`pki`). Only the parts specific to a local cluster are omitted, and the pod network gets its own daemon
(`podnetwork`).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from componentbase import wellknown
from deploy import systemd
from deploy.addons import folders, leftout, table
from deploy.machines.installer.machine import RESOLVER
from deploy.plan import configs
from deploy.plan.units import ADDONS, CLOUD_CONFIG, ETC, METRICS_PORT, PKI, Unit, overlay, units_for
from deploy.systemd import render
from deploy.systemd.unitfile import command_line
from deploy.topology import API_PORT, Host, Topology
from kubeproxy.overlay.plan import DEVICE
from pki.layout import Inventory

HOME = "/opt/hardway"
PYTHON = f"{HOME}/current/bin"
# Files that a machine has already, or that only a local cluster needs.
LEFT_OUT = frozenset({"/etc/hostname", "/etc/hosts", "/etc/resolv.conf", CLOUD_CONFIG})
# Credentials that no daemon of a machine uses. The administrator's key stays with the administrator.
UNUSED = frozenset({f"{ETC}/{user}.kubeconfig" for user in ("admin", "cloud-controller-manager")})
LOCAL_UNITS = frozenset({"cloudcontroller"})
# Flags that leave the nodes' addresses and routes to a cloud-controller-manager.
LOCAL_FLAGS = frozenset({"cloud-provider"})
# Flags that only machines have: new workers join with bootstrap tokens.
FLAGS: Mapping[str, Mapping[str, str]] = {"apiserver": {"enable-bootstrap-token-auth": "true"}}
JOIN_PORT = 6444
WORKER_TEMPLATE = f"{ETC}/worker-template.json"
# Some virtual machines forbid OOM scores below that of the runtime. On other machines this restriction has no
# effect, because the runtime has the lowest score (SETTINGS).
MACHINE = configs.Machine(restrict_oom=True, python=PYTHON, shared=False, own_cni=False)
SETTINGS = {"containerd": "OOMScoreAdjust=-999\n"}
LOG_ROTATION = """\
%s {
    daily
    rotate 5
    size 50M
    missingok
    copytruncate
}
"""
# Each unit's health check URL on its host. A unit without one only has to be running.
HEALTH: Mapping[str, str] = {
    "etcdlite": f"http://127.0.0.1:{wellknown.ETCD_METRICS_PORT}/health",
    "apiserver": f"https://127.0.0.1:{API_PORT}/readyz",
    "controllers": f"https://127.0.0.1:{wellknown.CONTROLLER_MANAGER_PORT}/healthz",
    "scheduler": f"https://127.0.0.1:{wellknown.SCHEDULER_PORT}/healthz",
    "kubelet": f"http://127.0.0.1:{wellknown.KUBELET_HEALTH_PORT}/healthz",
    "kubeproxy": f"http://127.0.0.1:{wellknown.PROXY_HEALTH_PORT}/healthz",
    "networkpolicy": f"http://127.0.0.1:{wellknown.POLICY_METRICS_PORT}/livez",
}
# The TCP ports of each unit.
PORTS: Mapping[str, tuple[int, ...]] = {
    "etcdlite": (wellknown.ETCD_PORT, wellknown.ETCD_PEER_PORT, wellknown.ETCD_METRICS_PORT),
    "apiserver": (API_PORT,),
    "controllers": (wellknown.CONTROLLER_MANAGER_PORT,),
    "scheduler": (wellknown.SCHEDULER_PORT,),
    "metricsserver": (METRICS_PORT,),
    "kubelet": (wellknown.KUBELET_HEALTH_PORT, wellknown.KUBELET_PORT),
    "kubeproxy": (wellknown.PROXY_METRICS_PORT, wellknown.PROXY_HEALTH_PORT),
    "networkpolicy": (wellknown.POLICY_METRICS_PORT,),
    "haproxy": (API_PORT,),
    "tracecollector": (wellknown.OTLP_PORT,),
    "joining": (JOIN_PORT,),
}
# The daemons that only machines have, with the descriptions of their services.
OWN: Mapping[str, str] = {
    "podnetwork": "Routes between the pods of several machines",
    "joining": "Lets new workers join the cluster",
}


def _lists_nodes(host: Host) -> str:
    """Return the path of a kubeconfig on this host that is allowed to list Nodes."""
    return f"{ETC}/{'kube-proxy' if host.role == 'worker' else 'scheduler'}.kubeconfig"


def _podnetwork(topology: Topology, host: Host) -> Unit:
    flags = {
        "kubeconfig": _lists_nodes(host),
        "hostname-override": host.name,
        "cluster-cidr": str(topology.network.pods),
    }
    if host.role == "worker":
        flags["cni-config"] = configs.CNI_CONF
    if topology.network.is_overlay:
        flags["tunnels"] = DEVICE
    return Unit(name="podnetwork", package="deploy.machines.podnetwork", flags=flags)


def _joining(host: Host) -> Unit:
    flags = {
        "kubeconfig": f"{ETC}/addon-manager.kubeconfig",
        "worker-template": WORKER_TEMPLATE,
        "bind-address": host.address,
        "secure-port": str(JOIN_PORT),
        "client-ca-file": f"{PKI}/ca.pem",
        "tls-cert-file": f"{PKI}/apiserver.pem",
        "tls-private-key-file": f"{PKI}/apiserver-key.pem",
    }
    return Unit(name="joining", package="deploy.machines.joining", flags=flags)


def _flags(unit: Unit, topology: Topology) -> dict[str, str]:
    """Adapt a local cluster's unit flags for a machine. The topology's flags override FLAGS."""
    kept = {flag: value for flag, value in unit.flags.items() if flag not in LOCAL_FLAGS}
    if unit.name == "overlay":
        kept["tunnel-ends"] = ",".join(host.address for host in topology.hosts)
    if unit.package == "etcdlite":  # a machine may be paused during a lease; real etcd has no such flag
        kept.setdefault("lease-reads", "false")
    return {**FLAGS.get(unit.name, {}), **kept}


def units(topology: Topology, host: Host) -> tuple[Unit, ...]:
    """Return a machine's units in start order. Raises TopologyError."""
    absent = {*LOCAL_UNITS, *([leftout.METRICS_UNIT] if leftout.METRICS in topology.left_out else [])}
    planned = tuple(
        replace(unit, flags=_flags(unit, topology))
        for unit in units_for(topology, host, cgroup_root="/")
        if unit.name not in absent
    )
    if host.role == "balancer":
        return planned
    own = [_podnetwork(topology, host)]
    if host.role == "controller":
        own.append(_joining(host))
        if topology.network.is_overlay:  # workers already have it; API servers must reach pods too
            agent = overlay(_lists_nodes(host), host.address)
            own.append(replace(agent, flags=_flags(agent, topology)))
    return (*planned, *own)


def service(unit: Unit) -> str:
    """Render a unit's service file, based on the labs' file, with its command line and environment."""
    lines = [f"Environment={render.quoted(f'{name}={value}')}\n" for name, value in unit.environment.items()]
    settings = SETTINGS.get(unit.name, "") + "".join(lines)
    text = render.service(unit.name, map(render.quoted, command_line(unit)), settings, OWN.get(unit.name, ""))
    # A daemon that is waiting for other daemons may fail repeatedly, and must be restarted every time.
    return text.replace("[Unit]\n", "[Unit]\nStartLimitIntervalSec=0\n", 1)


def credentials(inventory: Inventory, host: Host) -> dict[str, Path]:
    """Return a machine's certificates and keys, as path on the machine -> local file."""
    return {path: file for path, file in inventory.host_files(host.name).items() if path not in UNUSED}


def files(
    topology: Topology, host: Host, values: Mapping[str, str], taken: folders.Identities = frozenset()
) -> dict[str, tuple[bytes, int]]:
    """Render a machine's files as path -> (content, mode). `values` fills in the add-on manifests."""
    kubelet = {"resolvConf": str(RESOLVER), **topology.kubelet}
    rendered = configs.files_for(replace(topology, kubelet=kubelet), host, MACHINE, cgroup_root="/")
    texts = {path: text for path, text in rendered.items() if path not in LEFT_OUT}
    planned = units(topology, host)
    for unit in planned:
        texts[f"{systemd.DIRECTORY}/{unit.name}.service"] = service(unit)
    texts["/etc/logrotate.d/hardway"] = LOG_ROTATION % " ".join(unit.log for unit in planned)
    if host.role == "controller":
        for name, addon in table.ADDONS.items():
            if not addon.local_only:
                texts[f"{ADDONS}/{name}.yaml"] = folders.content(addon, topology, values, taken).decode()
    return {path: (text.encode(), configs.mode(path)) for path, text in texts.items()}
