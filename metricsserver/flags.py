"""The command line: metrics-server's own flags, and the leader election of the other daemons."""

from __future__ import annotations

import ipaddress

from componentbase import commonflags, secureport, wellknown
from componentbase.flags import Flags, Values
from kubeclient.leaderelection import LeaderElector
from metricsserver.storage import RESOLUTION

AGENT = "metrics-server"
ADDRESS_TYPES = ["Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"]
MINIMUM_RESOLUTION = 10.0  # seconds; kubelets do not measure containers much more often


def declare_flags() -> Flags:
    """All flags of this server; any other is refused by name."""
    flags = Flags(AGENT, "Serves the resource usage of nodes and pods as metrics.k8s.io.")
    flags.string("kubeconfig", "", "Path to the kubeconfig (default: the pod's service account).")
    secureport.add_flags(flags, 443, "Port of the API, health and metrics.")
    flags.duration("metric-resolution", RESOLUTION, "Time between two rounds of scrapes, at least 10s.")
    flags.boolean("kubelet-insecure-tls", False, "Do not verify kubelets' certificates.")
    flags.string("kubelet-certificate-authority", "", "CA of kubelets (default: the cluster's).")
    flags.string("kubelet-client-certificate", "", "Client certificate (default: the kubeconfig's).")
    flags.string("kubelet-client-key", "", "Its key.")
    flags.boolean("kubelet-use-node-status-port", False, "Take kubelets' port from nodes' status.")
    flags.integer(
        "kubelet-port", wellknown.KUBELET_PORT, "Port of kubelets, unless it is taken from nodes' status."
    )
    flags.strings("kubelet-preferred-address-types", ADDRESS_TYPES, "Types of nodes' addresses, best first.")
    flags.duration("kubelet-request-timeout", "10s", "Time limit for the response of a kubelet.")
    # The real metrics-server has no leader election. The Service of the leader has the name of the lease.
    LeaderElector.add_flags(flags, AGENT, default=False)
    commonflags.add_logging(flags)
    return flags


def complaint(values: Values) -> str | None:
    """The reason why the flags are unusable; None when they are usable. Pure."""
    if values.metric_resolution < MINIMUM_RESOLUTION:
        return f"--metric-resolution must be at least {MINIMUM_RESOLUTION:g}s"
    if values.kubelet_request_timeout > values.metric_resolution * 0.9:
        return "--kubelet-request-timeout must be shorter than nine tenths of --metric-resolution"
    for one, other in (
        ("tls_cert_file", "tls_private_key_file"),
        ("kubelet_client_certificate", "kubelet_client_key"),
    ):
        if bool(getattr(values, one)) != bool(getattr(values, other)):
            return f"--{one} and --{other} go together".replace("_", "-")
    if values.leader_elect and not _reachable(values.bind_address):
        return "--leader-elect needs the address that others reach as --bind-address"
    return None


def _reachable(address: str) -> bool:
    """True if the address can be that of an endpoint."""
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return False
    return not (parsed.is_unspecified or parsed.is_loopback or parsed.is_link_local or parsed.is_multicast)
