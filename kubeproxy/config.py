"""KubeProxyConfiguration (`kubeproxy.config.k8s.io/v1alpha1`). As upstream, an unknown field is a warning."""

from __future__ import annotations

import dataclasses
import ipaddress
import math
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.userfiles import configfile
from componentbase import commonflags, gates, logconfig, wellknown
from componentbase.flags import parse_duration
from kubeproxy.family import FAMILIES, IPV4, IPV6, IPFamily

API_VERSION = "kubeproxy.config.k8s.io/v1alpha1"


class ConfigError(ValueError):
    """The configuration is unusable; the text names the field."""


USUAL_SCHEDULER = "rr"
PRIMARY = "primary"  # in nodePortAddresses: the first address of the Node
LOCALHOST, ALL = "localhost", "all"  # its other keywords
DEFAULT_MODE = "iptables"  # as upstream; a topology always names its mode
MIN_SYNC_PERIOD, SYNC_PERIOD = 1.0, 30.0


class IpvsOptions(NamedTuple):
    """The settings of mode ipvs. `timeouts` are the seconds of idle TCP, closed TCP and UDP, or 0."""

    scheduler: str = USUAL_SCHEDULER
    strict_arp: bool = False
    timeouts: tuple[int, ...] = (0, 0, 0)


class ConntrackOptions(NamedTuple):
    """The section `conntrack`, with kube-proxy's defaults. Timeouts are seconds. 0 leaves a setting alone."""

    max_per_core: int = 32_768
    minimum: int = 131_072
    tcp_established: int = 86_400
    tcp_close_wait: int = 3_600
    udp: int = 0
    udp_stream: int = 0
    tcp_be_liberal: bool = False


@dataclass(frozen=True, slots=True)
class Config:
    """The settings of one proxy. Durations are seconds; an empty bind address turns the listener off."""

    mode: str = DEFAULT_MODE
    mode_is_default: bool = dataclasses.field(default=False, compare=False)
    kubeconfig: str = ""
    master: str = ""  # the flag of that name; the file has no such field
    enforces_policies: bool = True  # the flag `--policies`, likewise
    qps: float = 0.0
    burst: int = 0
    cluster_cidrs: tuple[str, ...] = ()
    hostname_override: str = ""
    healthz_bind_address: str = f"0.0.0.0:{wellknown.PROXY_HEALTH_PORT}"
    metrics_bind_address: str = f"127.0.0.1:{wellknown.PROXY_METRICS_PORT}"
    node_port_addresses: tuple[str, ...] = ()
    masquerade_all: bool = False
    min_sync_period: float = MIN_SYNC_PERIOD
    sync_period: float = SYNC_PERIOD
    ipvs: IpvsOptions = IpvsOptions()  # noqa: RUF009 - a tuple
    conntrack: ConntrackOptions = ConntrackOptions()  # noqa: RUF009 - a tuple
    oom_score_adj: int | None = None  # unset, it stays: a lab must not outrank the programs of its machine
    feature_gates: tuple[str, ...] = ()  # as in the flag
    verbosity: int = 0
    log_format: str = "text"
    enable_profiling: bool = False  # there is no profiler, but it also opens /debug/flags/v
    notes: tuple[str, ...] = ()  # one for each field that is set and has no effect

    @property
    def families(self) -> tuple[IPFamily, ...]:
        """The IP families that the pods have."""
        return FAMILIES if IPV6.ranges(self.cluster_cidrs) else (IPV4,)


_NO_EFFECT = {
    "bindAddress": "clusterCIDR gives the IP families, so the proxy does not need its node's address",
    "bindAddressHardFail": "an address in use always stops the proxy",
    "clientConnection.acceptContentTypes": commonflags.SENDS_JSON,
    "clientConnection.contentType": commonflags.SENDS_JSON,
    "configSyncPeriod": commonflags.GO_TUNING,
    "detectLocal": "detectLocalMode is ClusterCIDR",
    "ipvs.excludeCIDRs": "the virtual servers of other programs are never deleted",
    "portRange": "Kubernetes does not use it any more",
    "showHiddenMetricsForVersion": "no metric is hidden",
    "windowsRunAsService": "it is for Windows",
    "winkernel": "it is for Windows",
}
MODES = ("nftables", "iptables", "ipvs", "userspace")
SCHEDULERS = ("rr", "wrr", "lc", "wlc", "lblc", "lblcr", "sh", "dh", "sed", "nq", "mh")
_TIMEOUTS = ("tcpTimeout", "tcpFinTimeout", "udpTimeout")
_CONNTRACK_COUNTS = {"maxPerCore": "max_per_core", "min": "minimum"}
_CONNTRACK_TIMEOUTS = {
    "tcpEstablishedTimeout": "tcp_established",
    "tcpCloseWaitTimeout": "tcp_close_wait",
    "udpTimeout": "udp",
    "udpStreamTimeout": "udp_stream",
}
_DURATION = object  # `_duration` checks it, and takes a bare 0 too
_PERIODS = {"minSyncPeriod": _DURATION, "syncPeriod": _DURATION}
_BACKEND = {"masqueradeAll": bool, "masqueradeBit": int, **_PERIODS}
SCHEMA = {
    "bindAddress": str,
    "bindAddressHardFail": bool,
    "clientConnection": configfile.CLIENT_CONNECTION,
    "clusterCIDR": str,
    "configSyncPeriod": _DURATION,
    "conntrack": {
        "tcpBeLiberal": bool,
        **dict.fromkeys(_CONNTRACK_COUNTS, int),
        **dict.fromkeys(_CONNTRACK_TIMEOUTS, _DURATION),
    },
    "detectLocal": {"bridgeInterface": str, "interfaceNamePrefix": str},
    "detectLocalMode": str,
    "enableProfiling": bool,
    "featureGates": {configfile.ANY_KEY: bool},
    "healthzBindAddress": str,
    "hostnameOverride": str,
    "iptables": {**_BACKEND, "localhostNodePorts": bool},
    "ipvs": {
        "scheduler": str,
        "strictARP": bool,
        "excludeCIDRs": [str],
        **_PERIODS,
        **dict.fromkeys(_TIMEOUTS, _DURATION),
    },
    "logging": logconfig.SCHEMA,
    "metricsBindAddress": str,
    "mode": str,
    "nftables": _BACKEND,
    "nodePortAddresses": [str],
    "oomScoreAdj": int,
    "portRange": str,
    "showHiddenMetricsForVersion": str,
    "windowsRunAsService": bool,
    "winkernel": dict,
}


def load(path: str | Path, default_mode: str = DEFAULT_MODE) -> Config:
    """Read a configuration file. Raises ConfigError, which names file and field, or OSError."""
    file = configfile.load(path, ConfigError, lenient=True)
    with file.locating(ConfigError):
        return parse(file.decode(SCHEMA), default_mode)


def parse(document: Mapping[str, Any], default_mode: str = DEFAULT_MODE) -> Config:
    """Check the values of a document that has the types of SCHEMA. Raises ConfigError."""
    if document.get("apiVersion") != API_VERSION or document.get("kind") != "KubeProxyConfiguration":
        raise ConfigError(f"must be apiVersion {API_VERSION}, kind KubeProxyConfiguration")
    clusters = _networks(str(document.get("clusterCIDR") or "").split(","), "clusterCIDR")
    mode = document.get("mode") or default_mode
    if mode not in MODES:
        raise ConfigError(f"mode: {mode!r} is not supported, only {', '.join(MODES)} are")
    if (local := document.get("detectLocalMode") or "ClusterCIDR") != "ClusterCIDR":
        raise ConfigError(f"detectLocalMode: {local!r} is not supported, only ClusterCIDR is")
    client = document.get("clientConnection", {})
    section, backend = _backend(document, mode)
    min_sync_period, sync_period = _sync_periods(document, "ipvs" if mode == "ipvs" else section)
    _check_other_fields(document, mode)
    if mode == "iptables" and _has_several_of_a_family(clusters):
        raise ConfigError("clusterCIDR: mode iptables takes one IPv4 range, and one of IPv6")
    defaults = Config()
    return Config(
        mode=mode,
        mode_is_default=not document.get("mode"),
        kubeconfig=str(client.get("kubeconfig") or ""),
        qps=float(client.get("qps") or 0),
        burst=int(client.get("burst") or 0),
        cluster_cidrs=clusters,
        hostname_override=str(document.get("hostnameOverride") or ""),
        healthz_bind_address=_bind(document, "healthzBindAddress", defaults.healthz_bind_address),
        metrics_bind_address=_bind(document, "metricsBindAddress", defaults.metrics_bind_address),
        node_port_addresses=_node_port_addresses(document.get("nodePortAddresses") or []),
        masquerade_all=bool(backend.get("masqueradeAll")),
        min_sync_period=min_sync_period,
        sync_period=sync_period,
        ipvs=_ipvs(document.get("ipvs", {})),
        conntrack=_conntrack(document),
        oom_score_adj=_oom_score(document.get("oomScoreAdj")),
        feature_gates=gates.as_flag(document.get("featureGates") or {}),
        verbosity=_verbosity(document),
        log_format=logconfig.log_format(document.get("logging") or {}),
        enable_profiling=bool(document.get("enableProfiling")),
        notes=_notes(document),
    )


def _sync_periods(document: Mapping[str, Any], section: str) -> tuple[float, float]:
    shortest = _duration(document.get(section, {}), f"{section}.minSyncPeriod", MIN_SYNC_PERIOD)
    longest = _duration(document.get(section, {}), f"{section}.syncPeriod", SYNC_PERIOD)
    if shortest < 0:
        raise ConfigError(f"{section}.minSyncPeriod: must be greater than or equal to 0")
    if longest < shortest:
        raise ConfigError(f"{section}.syncPeriod: must be at least minSyncPeriod ({shortest:g}s)")
    return shortest, longest


def _check_other_fields(document: Mapping[str, Any], mode: str) -> None:
    """These values would do no harm here. But kube-proxy would not start with them."""
    if _duration(document, "configSyncPeriod", 0) < 0:
        raise ConfigError("configSyncPeriod: must be greater than 0")
    if (document.get("clientConnection", {}).get("burst") or 0) < 0:
        raise ConfigError("clientConnection.burst: must be greater than or equal to 0")
    if not 0 <= (document.get("iptables", {}).get("masqueradeBit") or 0) <= 31:
        raise ConfigError("iptables.masqueradeBit: must be between 0 and 31")
    if mode == "ipvs":
        _networks(document.get("ipvs", {}).get("excludeCIDRs") or [], "ipvs.excludeCIDRs")
    try:
        ipaddress.ip_address(document.get("bindAddress") or "0.0.0.0")
    except ValueError as error:
        raise ConfigError(f"bindAddress: {error}") from None


def _has_several_of_a_family(networks: tuple[str, ...]) -> bool:
    return any(len(family.ranges(networks)) > 1 for family in FAMILIES)


def _oom_score(value: object) -> int | None:
    if value is None or (isinstance(value, int) and -1000 <= value <= 1000):
        return value
    raise ConfigError(f"oomScoreAdj: {value!r} is not between -1000 and 1000")


def _verbosity(document: Mapping[str, Any]) -> int:
    try:
        return logconfig.verbosity(document.get("logging") or {})
    except ValueError as error:
        raise ConfigError(str(error)) from None


def _notes(document: Mapping[str, Any]) -> tuple[str, ...]:
    """A line for each field that is set and has no effect. Raises ConfigError for a changed feature gate."""
    for name, state in (document.get("featureGates") or {}).items():
        if not gates.accepts(name, state):
            raise ConfigError(f"featureGates: {gates.refusal(name, state)}")
    notes = logconfig.notes(document.get("logging") or {})
    notes += gates.notes(document.get("featureGates") or {})
    for path, reason in _NO_EFFECT.items():
        section, _, name = path.rpartition(".")
        value = (document.get(section) or {} if section else document).get(name)
        if any(value.values()) if isinstance(value, Mapping) else value and value not in ("0s", "0.0.0.0"):
            notes.append(f"{path} changes nothing: {reason}")
    if (document.get("iptables") or {}).get("localhostNodePorts"):
        notes.append("iptables.localhostNodePorts changes nothing: node ports are not served on loopback")
    if LOCALHOST in (document.get("nodePortAddresses") or ()):
        notes.append("nodePortAddresses: localhost adds nothing: node ports are not served on loopback")
    return tuple(notes)


def mode_warnings(config: Config) -> dict[str, str]:
    """Warnings about changes that Kubernetes has announced for this mode, by the reason of their event."""
    if config.mode == "ipvs":
        text = "Kubernetes disables the mode ipvs by default in 1.40, and removes it in 1.43. Use nftables."
        return {"IPVSDeprecation": text}
    if config.mode == DEFAULT_MODE and config.mode_is_default:
        text = "No mode is set, so it is iptables. From Kubernetes 1.40 on, the default is nftables."
        return {"KubeProxyDefaultMode": f"{text} To keep iptables, set `mode` or --proxy-mode."}
    return {}


def _conntrack(document: Mapping[str, Any]) -> ConntrackOptions:
    """A field that is missing or null has its default."""
    section = document.get("conntrack", {})
    values: dict[str, Any] = {"tcp_be_liberal": section.get("tcpBeLiberal") or False}
    for name, attribute in (_CONNTRACK_COUNTS | _CONNTRACK_TIMEOUTS).items():
        if (value := section.get(name)) is None:
            continue
        if name in _CONNTRACK_TIMEOUTS:
            value = math.floor(_duration(section, f"conntrack.{name}", 0))
        if value < 0:
            raise ConfigError(f"conntrack.{name}: must be greater than or equal to 0")
        values[attribute] = value
    return ConntrackOptions(**values)


def _ipvs(section: Mapping[str, Any]) -> IpvsOptions:
    scheduler = section.get("scheduler") or USUAL_SCHEDULER
    if scheduler not in SCHEDULERS:
        raise ConfigError(f"ipvs.scheduler: {scheduler!r} is not supported, only {', '.join(SCHEDULERS)} are")
    timeouts = tuple(math.ceil(_duration(section, f"ipvs.{name}", 0)) for name in _TIMEOUTS)
    for name, seconds in zip(_TIMEOUTS, timeouts, strict=True):
        if seconds < 0:
            raise ConfigError(f"ipvs.{name}: must not be negative")
    return IpvsOptions(scheduler, bool(section.get("strictARP")), timeouts)


def _backend(document: Mapping[str, Any], mode: str) -> tuple[str, Mapping[str, Any]]:
    """The name and the content of the section for this mode. Raises ConfigError."""
    # As in kube-proxy, ipvs takes masquerading from the section of iptables, and userspace its periods.
    section = "nftables" if mode == "nftables" else "iptables"
    backend = document.get(section, {})
    if backend.get("masqueradeBit", 14) not in (None, 14):
        raise ConfigError(f"{section}.masqueradeBit: only 14 is supported")
    if mode == "userspace" and backend.get("masqueradeAll"):
        raise ConfigError("iptables.masqueradeAll: mode userspace translates no addresses")
    return section, backend


def _node_port_addresses(texts: list[str]) -> tuple[str, ...]:
    """The ranges, and PRIMARY if it is given. Without any, node ports are served on all addresses."""
    keywords = [text for text in texts if text in (PRIMARY, LOCALHOST, ALL)]
    if repeated := [word for word in keywords if keywords.count(word) > 1]:
        raise ConfigError(f"nodePortAddresses: {repeated[0]} is given twice")
    ranges = [text for text in texts if text not in keywords]
    if LOCALHOST in keywords:
        ranges += [family.loopback for family in FAMILIES]
    networks = _networks(ranges, "nodePortAddresses")
    if ALL in keywords:
        return ()
    return (PRIMARY, *networks) if PRIMARY in keywords else networks


def _networks(texts: list[str], field: str) -> tuple[str, ...]:
    found = []
    for text in texts:
        if not text.strip():
            continue
        try:
            network = ipaddress.ip_network(text.strip(), strict=False)
        except ValueError as error:
            raise ConfigError(f"{field}: {error}") from None
        found.append(str(network))
    return tuple(found)


def _bind(document: Mapping[str, Any], field: str, default: str) -> str:
    text = str(document.get(field) or default)
    if ":" not in text:
        text = f"{text}:{default.rpartition(':')[2]}"
    port = text.rpartition(":")[2]
    if not port.isdecimal() or int(port) > 65535:
        raise ConfigError(f"{field}: {text!r} is not host:port")
    return text


def _duration(section: Mapping[str, Any], field: str, default: float) -> float:
    text = section.get(field.rpartition(".")[2])
    if text is None:
        return default
    try:
        seconds = parse_duration(str(text))
    except ValueError as error:
        raise ConfigError(f"{field}: {error}") from None
    # In this type Go's zero duration means "not set".
    return seconds or default
