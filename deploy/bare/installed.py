"""Discovers the cluster that the user installed on the bare hosts. It works even while they are down.

It only reads the hosts' files. This gives commands such as `status` a topology and a kubeconfig, as for any
other cluster.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path

from deploy import systemd
from deploy.bare import layout
from deploy.bringup import clusters
from deploy.plan.state import State
from deploy.topology import API_PORT, Share, Topology, load, loopback_of
from pki import exported, kubeconfig
from pki.kubeconfig import Kubeconfig
from pki.layout import INSIDE_KUBECONFIG, export

CONTROL_PLANE = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
DAEMONS = (*CONTROL_PLANE, "containerd", "kubelet", "kube-proxy")
ADMIN_FILES = (layout.ADMIN_CONF, "/root/admin.kubeconfig")  # kubeadm's and the tutorial's
# Every guide puts this name in the API server's certificate, but none adds the machine's address.
SERVER_NAME = "kubernetes"


def file_of(state: State, host: str, path: str) -> Path | None:
    """Return the local path of a file on a host, or None if it does not exist.

    Symbolic links are ignored, because they may point to the machine's files.
    """
    file = state.host(host) / "own" / path.lstrip("/")
    return file if file.is_file() and file.resolve() == file else None


def services(state: State, host: str) -> list[str]:
    """Return the daemons in DAEMONS that have a unit file on the host."""
    folders = (systemd.DIRECTORY, str(layout.UNITS))
    return [name for name in DAEMONS if any(file_of(state, host, f"{at}/{name}.service") for at in folders)]


def pod_log(state: State, host: str, container: str) -> Path | None:
    """Return the newest log file of a kube-system container. Log files are named by restart count."""
    logs = state.host(host).glob(f"var-log/pods/kube-system_*/{container}/*.log")
    return max(logs, key=lambda path: path.lstat().st_mtime, default=None)


def topology_of(state: State) -> Topology:
    """Return the topology of the bare hosts: the default network, with kubeadm's default Service range."""
    default = load(clusters.DEFAULT)
    services = IPv4Network("10.96.0.0/12")
    return replace(
        default,
        is_bare=True,
        network=replace(
            default.network, services=services, cluster_dns=str(services[10]), load_balancers=None
        ),
        outside=(f"{loopback_of(str(state.root))}.1", API_PORT),
        runtime="containerd",
        local_registry=None,
        substitute_any_tag=True,
        name=state.name,
        hosts=(layout.REGISTRY, *layout.HOSTS),
        shares=(Share(state.root / layout.SHARED / "downloads", layout.DOWNLOADS),),
    )


def topology(state: State) -> Topology:
    """Return the topology of the installed cluster, with node roles detected from the hosts' files."""
    by_kubeadm = [node for node in layout.NODES if file_of(state, node.name, "/etc/kubernetes/pki/sa.key")]
    controllers = by_kubeadm or [layout.SERVER]
    return replace(
        topology_of(state),
        hosts=tuple(
            replace(node, role="controller" if node in controllers else "worker") for node in layout.NODES
        ),
        control_plane="pods" if by_kubeadm else "units",
    )


def _admin_files(state: State, found: Topology) -> Iterator[Path]:
    for host in found.by_role("controller"):
        yield from filter(None, (file_of(state, host.name, path) for path in ADMIN_FILES))


def _admin_of(file: Path) -> Kubeconfig:
    """Load the admin context that kubeadm or the tutorial created, even if it is not current.
    Raises OSError.
    """
    contexts = exported.entries(kubeconfig.read_all(file), "context")
    by_kubeadm = (name for name in contexts if name.startswith("kubernetes-admin@"))
    by_the_tutorial = "default" if "default" in contexts else ""
    return kubeconfig.load(file, next(by_kubeadm, by_the_tutorial))


def admin(state: State) -> Kubeconfig | None:
    """Return the cluster's admin credentials, or None if no controller has a usable kubeconfig."""
    for file in _admin_files(state, topology(state)):
        try:
            found = _admin_of(file)
        except OSError:
            continue
        # A host's paths would refer to other files here.
        is_embedded = not found.ca_file and not found.user_files
        if is_embedded and found.ca_pem and found.cert_pem and found.key_pem:
            return found
    return None


def export_kubeconfig(state: State) -> str:
    """Export the cluster's admin credentials to the machine, and return a warning for the user or "".

    If the kubeconfigs on the hosts are unusable, the previous export is kept.
    """
    if (found := admin(state)) is None:
        return ""
    pki = state.kubeconfig.parent
    pki.mkdir(mode=0o700, exist_ok=True)
    from_outside = replace(found, server=topology_of(state).outside_server, server_name=SERVER_NAME)
    exported.write(state.kubeconfig, exported.merged({}, state.name, from_outside))
    exported.write(pki / INSIDE_KUBECONFIG, exported.merged({}, state.name, found))
    _, warning = export(pki, state.name)
    return warning
