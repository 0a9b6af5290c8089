"""The flags of kube-proxy. Most set a field of the configuration, and count only without `--config`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from componentbase import commonflags
from componentbase.flags import Flags, Values
from componentbase.version import VERSION_LINE
from kubeproxy.config import API_VERSION, DEFAULT_MODE, Config, load, parse

TEXT, INTEGER, NUMBER, SWITCH, LIST = Flags.string, Flags.integer, Flags.number, Flags.boolean, Flags.strings
FIELDS: Mapping[str, tuple[str, Callable[..., None]]] = {
    "bind-address": ("bindAddress", TEXT),
    "bind-address-hard-fail": ("bindAddressHardFail", SWITCH),
    "cluster-cidr": ("clusterCIDR", TEXT),
    "config-sync-period": ("configSyncPeriod", TEXT),
    "conntrack-max-per-core": ("conntrack.maxPerCore", INTEGER),
    "conntrack-min": ("conntrack.min", INTEGER),
    "conntrack-tcp-be-liberal": ("conntrack.tcpBeLiberal", SWITCH),
    "conntrack-tcp-timeout-close-wait": ("conntrack.tcpCloseWaitTimeout", TEXT),
    "conntrack-tcp-timeout-established": ("conntrack.tcpEstablishedTimeout", TEXT),
    "conntrack-udp-timeout": ("conntrack.udpTimeout", TEXT),
    "conntrack-udp-timeout-stream": ("conntrack.udpStreamTimeout", TEXT),
    "detect-local-mode": ("detectLocalMode", TEXT),
    "healthz-bind-address": ("healthzBindAddress", TEXT),
    "iptables-localhost-nodeports": ("iptables.localhostNodePorts", SWITCH),
    "iptables-masquerade-bit": ("iptables.masqueradeBit", INTEGER),
    "iptables-min-sync-period": ("iptables.minSyncPeriod", TEXT),
    "iptables-sync-period": ("iptables.syncPeriod", TEXT),
    "ipvs-exclude-cidrs": ("ipvs.excludeCIDRs", LIST),
    "ipvs-min-sync-period": ("ipvs.minSyncPeriod", TEXT),
    "ipvs-scheduler": ("ipvs.scheduler", TEXT),
    "ipvs-strict-arp": ("ipvs.strictARP", SWITCH),
    "ipvs-sync-period": ("ipvs.syncPeriod", TEXT),
    "ipvs-tcp-timeout": ("ipvs.tcpTimeout", TEXT),
    "ipvs-tcpfin-timeout": ("ipvs.tcpFinTimeout", TEXT),
    "ipvs-udp-timeout": ("ipvs.udpTimeout", TEXT),
    "kube-api-burst": ("clientConnection.burst", INTEGER),
    "kube-api-content-type": ("clientConnection.contentType", TEXT),
    "kube-api-qps": ("clientConnection.qps", NUMBER),
    "masquerade-all": ("iptables.masqueradeAll", SWITCH),
    "metrics-bind-address": ("metricsBindAddress", TEXT),
    "nodeport-addresses": ("nodePortAddresses", LIST),
    "oom-score-adj": ("oomScoreAdj", INTEGER),
    "pod-bridge-interface": ("detectLocal.bridgeInterface", TEXT),
    "pod-interface-name-prefix": ("detectLocal.interfaceNamePrefix", TEXT),
    "profiling": ("enableProfiling", SWITCH),
    "proxy-mode": ("mode", TEXT),
    "show-hidden-metrics-for-version": ("showHiddenMetricsForVersion", TEXT),
}


def declare_flags() -> Flags:
    flags = Flags("kube-proxy", "Sends connections to services on to their endpoints.", version=VERSION_LINE)
    flags.string("config", "", "The path to the configuration file (KubeProxyConfiguration).")
    flags.string("hostname-override", "", "The name of this node, if it is not the host's name.")
    flags.string("kubeconfig", "", "The kubeconfig to use when the configuration file names none.")
    flags.boolean("cleanup", False, "Remove this proxy's rules and exit.")
    flags.boolean("policies", True, "Enforce NetworkPolicies. Turn this off if the network plugin does.")
    flags.boolean("policies-only", False, "Only enforce NetworkPolicies, beside another proxy.")
    flags.port("policy-metrics-port", 0, "With --policies-only, serve /metrics and /healthz on loopback.")
    for name, (field, declare) in FIELDS.items():
        declare(flags, name, help=f"Sets {field} if there is no --config.")
    commonflags.add_master(flags)
    commonflags.add_logging(flags)
    commonflags.add_feature_gates(flags)
    flags.ignore(
        "Kubernetes does not use it either",
        """boot-id-file=/proc/sys/kernel/random/boot_id
        machine-id-file=/etc/machine-id,/var/lib/dbus/machine-id""",
        removed=37,
    )
    flags.refuse("init-only=false write-config-to=")
    return flags


def configuration(values: Values, default_mode: str = DEFAULT_MODE) -> Config:
    """The file of `--config`, or else what the flags set. Raises ConfigError, OSError."""
    given = [name for name in FIELDS if values.changed(name)]
    if values.config:
        config = load(values.config, default_mode)
        unused = (f"--{name} has no effect: --config decides" for name in given)
        return replace(config, notes=(*config.notes, *unused))
    document: dict[str, Any] = {"apiVersion": API_VERSION, "kind": "KubeProxyConfiguration"}
    for name in given:
        section, _, field = FIELDS[name][0].rpartition(".")
        target = document.setdefault(section, {}) if section else document
        target[field] = getattr(values, name.replace("-", "_"))
    # The flags for iptables serve nftables too.
    shared = document.get("iptables", {}).items()
    document["nftables"] = {field: value for field, value in shared if field != "localhostNodePorts"}
    return parse(document, default_mode)
