"""Reads `KubeletConfiguration` (kubelet.config.k8s.io/v1beta1).

A value that is not supported is an error. A field that Kubernetes does not know either is only a warning.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from apimachinery.userfiles import configfile
from componentbase import features, gates, logconfig, tracing, tracingflags, wellknown
from kubelet.base import defaults
from kubelet.config.fields import FIXED, MOOT, MOOT_VALUES, USED, flag, number, seconds, text, words
from kubelet.config.graceperiods import GracePeriod, grace_periods
from kubelet.config.thresholds import DEFAULT_HARD, FOLLOWING, SIGNALS, amount, in_effect
from kubelet.pods.resources import CPU_PERIOD

GROUP_VERSION = "kubelet.config.k8s.io/v1beta1"
PATH_FIELDS = (
    "staticPodPath",
    "authentication.x509.clientCAFile",
    "tlsCertFile",
    "tlsPrivateKeyFile",
    "resolvConf",
    "podLogsDir",
)
RESERVABLE = ("cpu", "memory", "ephemeral-storage", "pid")
LONGEST_CRASH_BACKOFF = 300.0  # seconds; the configuration can only shorten it


class ConfigurationError(Exception):
    """The configuration is invalid or not supported. The message names the field."""


@dataclass(frozen=True, slots=True)
class KubeletConfig:
    """The configuration with Kubernetes' defaults. Durations are in seconds, sizes in bytes."""

    address: str = "0.0.0.0"
    port: int = wellknown.KUBELET_PORT
    read_only_port: int = 0
    enable_server: bool = True
    debugging_handlers: bool = True
    debug_flags_handler: bool = True
    system_log_handler: bool = True
    system_log_query: bool = False
    healthz_bind_address: str = "127.0.0.1"
    healthz_port: int = wellknown.KUBELET_HEALTH_PORT
    tls_cert_file: str = ""
    tls_private_key_file: str = ""
    tls_cipher_suites: tuple[str, ...] = ()
    tls_min_version: str = "VersionTLS12"
    client_ca_file: str = ""
    anonymous: bool = False
    webhook_authentication: bool = True
    authentication_ttl: float = 120.0
    authorization_mode: str = "Webhook"
    authorized_ttl: float = 300.0
    unauthorized_ttl: float = 30.0
    api_qps: int = 0
    """0 means no limit. It is the default here, because the apiserver has its own flow control."""
    api_burst: int = 100
    event_qps: int = 50
    event_burst: int = 100
    pull_qps: int = 5
    pull_burst: int = 10
    serialize_pulls: bool = True
    parallel_pulls: int | None = 1  # None is no limit
    cluster_dns: tuple[str, ...] = ()
    cluster_domain: str = wellknown.CLUSTER_DOMAIN
    resolv_conf: str = "/etc/resolv.conf"
    max_pods: int = 110
    pods_per_core: int = 0
    pod_pids: int = -1
    cpu_quota: bool = True
    cpu_period: float = CPU_PERIOD / 1e6
    single_process_oom_kill: bool | None = None
    seccomp_default: bool = False
    users_per_pod: int = 65536
    node_status_update: float = 10.0
    node_status_report: float = 300.0
    node_lease_seconds: int = 40
    max_images: int = defaults.MAX_IMAGES
    cgroup_root: str = defaults.CGROUP_ROOT
    kubelet_cgroup: str = ""
    runtime_endpoint: str = f"unix://{wellknown.CONTAINERD_SOCKET}"
    image_endpoint: str = ""
    runtime_timeout: float = defaults.RUNTIME_TIMEOUT
    register_node: bool = True
    controller_attaches: bool = True
    provider_id: str = ""
    taints: tuple[Mapping[str, Any], ...] = ()
    system_reserved: Mapping[str, str] = field(default_factory=dict)
    kube_reserved: Mapping[str, str] = field(default_factory=dict)
    change_detection: str = "Watch"
    system_reserved_cgroup: str = ""
    kube_reserved_cgroup: str = ""
    enforced: tuple[str, ...] = ("pods",)  # enforceNodeAllocatable
    limited_swap: bool = False
    memory_throttling: float | None = None
    memory_reservation: str = "None"
    pod_cidr: str = ""
    volume_plugin_dir: str = wellknown.FLEX_VOLUME_PLUGINS
    static_pod_url: str = ""
    static_pod_headers: Mapping[str, tuple[str, ...]] = field(default_factory=dict, repr=False)
    http_check: float = 20.0
    static_pod_path: str = ""
    file_check: float = 1.0  # can only shorten `CHECK` of kubelet/sync/manifests.py
    sync_frequency: float = 60.0
    rotate_certificates: bool = False
    server_tls_bootstrap: bool = False
    eviction_hard: Mapping[str, str] = field(default_factory=lambda: dict(DEFAULT_HARD))
    eviction_soft: Mapping[str, str] = field(default_factory=dict)
    eviction_soft_grace: Mapping[str, str] = field(default_factory=dict)  # as text, such as "1m30s"
    eviction_max_pod_grace: int = 0
    eviction_minimum_reclaim: Mapping[str, str] = field(default_factory=dict)
    eviction_hold: float = 300.0
    image_gc_high: int = defaults.IMAGE_GC_HIGH
    image_gc_low: int = defaults.IMAGE_GC_LOW
    pull_verification: str = "NeverVerifyPreloadedImages"
    image_minimum_age: float = defaults.IMAGE_MINIMUM_AGE
    image_maximum_age: float = 0.0
    allowed_sysctls: tuple[str, ...] = ()
    log_root: str = defaults.LOG_ROOT
    log_max_size: str = "10Mi"
    log_max_files: int = 5
    log_workers: int = 1
    log_interval: float = 10.0
    crash_max: float = LONGEST_CRASH_BACKOFF
    shutdown_periods: tuple[GracePeriod, ...] = ()
    cgroups_per_qos: bool = True
    oom_score_adj: int | None = None
    max_open_files: int = 1_000_000
    protect_kernel_defaults: bool = False
    closes_loopback: bool = True
    fail_swap_on: bool = True
    fail_cgroup_v1: bool = False
    feature_gates: tuple[str, ...] = ()  # as in the flag
    verbosity: int = 0
    log_format: str = "text"
    tracing_config: tracing.Config | None = None
    notes: tuple[str, ...] = ()
    """One message for each field of the file that has no effect here."""


def load(path: Path) -> configfile.ConfigFile:
    """The file of `--config`, or a drop-in. Raises `ConfigurationError`."""
    try:
        file = configfile.load(path, ConfigurationError, lenient=True)
    except OSError as error:
        raise ConfigurationError(f"{path}: {error}") from error
    with file.locating(ConfigurationError):
        if (file.text_of("apiVersion"), file.text_of("kind")) != (GROUP_VERSION, "KubeletConfiguration"):
            raise ValueError(f"needs apiVersion {GROUP_VERSION}, kind KubeletConfiguration")
    return file


def load_drop_ins(directory: Path) -> list[configfile.ConfigFile]:
    """The files `*.conf` below `--config-dir`, sorted by their paths. Raises `ConfigurationError`."""
    if not directory.is_dir():
        raise ConfigurationError(f"--config-dir: {directory} is not a directory")
    return [load(path) for path in sorted(directory.rglob("*.conf")) if not path.is_dir()]


def decode(file: configfile.ConfigFile, *, is_drop_in: bool = False) -> dict[str, Any]:
    """The known fields of a file. In a drop-in, null removes a field. Raises `ConfigurationError`."""
    with file.locating(ConfigurationError):
        document = file.decode(SCHEMA, keep_nulls=is_drop_in)
    if not is_drop_in:
        _resolve_paths(document, file.path.absolute().parent)
    return document


def _has_type(document: Mapping[str, Any]) -> bool:
    return document.get("kind") == "KubeletConfiguration" and document.get("apiVersion") == GROUP_VERSION


def _resolve_paths(document: dict[str, Any], directory: Path) -> None:
    """A relative path in the file starts at the file's directory."""
    for path in PATH_FIELDS:
        *parents, name = path.split(".")
        section: Any = document
        for parent in parents:
            section = section.get(parent) if isinstance(section, dict) else None
        value = section.get(name) if isinstance(section, dict) else None
        if isinstance(value, str) and value and not value.startswith("/"):
            section[name] = str(directory / value)


def parse(document: Mapping[str, Any]) -> KubeletConfig:
    """Convert a decoded document. Raises `ConfigurationError`, which names the field."""
    if not _has_type(document):
        raise ConfigurationError(f"expected KubeletConfiguration of {GROUP_VERSION}")
    values: dict[str, Any] = {}
    notes = []
    for name, value in document.items():
        if name in ("kind", "apiVersion") or value is None or name in TOGETHER:
            continue
        try:
            if name in USED:
                _use(name, value, values)
            elif name in MOOT:
                notes.append(f"{name} changes nothing: {MOOT[name]}")
            elif name in MOOT_VALUES and value == MOOT_VALUES[name][0]:
                notes.append(f"{name}: {str(value).lower()} changes nothing: {MOOT_VALUES[name][1]}")
            elif name in FIXED:
                if value not in FIXED[name].values:
                    raise ValueError(f"{value!r} is not supported")
            else:
                STRUCTURES[name](_mapping(value), values)
        except (TypeError, ValueError) as error:
            raise ConfigurationError(f"{name}: {error}") from error
    _depend(document, values)
    notes += _check_memory_qos(values)
    notes += logconfig.notes(document.get("logging") or {})
    notes += gates.notes(document.get("featureGates") or {})
    for name in ("systemReserved", "kubeReserved"):
        others = (resource for resource in document.get(name) or () if resource not in RESERVABLE)
        notes += [f"{name}: {resource} changes nothing: it cannot be reserved" for resource in others]
    for name in ("evictionHard", "evictionSoft"):
        ignored = (signal for signal in FOLLOWING if signal in (document.get(name) or {}))
        notes += [f"{name}: {signal} changes nothing: it follows nodefs or imagefs" for signal in ignored]
    return KubeletConfig(**values, notes=tuple(notes))


def _use(name: str, value: Any, values: dict[str, Any]) -> None:
    known = USED[name]
    given = known.read(value)
    if given or known.zero:
        values[known.attribute] = given


def _mapping(value: Any) -> Mapping[str, Any]:
    if not isinstance(value, Mapping):
        raise TypeError(f"expected dict, got {value!r}")
    return value


def _depend(document: Mapping[str, Any], values: dict[str, Any]) -> None:
    """Check and set the fields that depend on each other."""
    try:
        values["enforced"] = _enforced(document.get("enforceNodeAllocatable"), values)
    except (TypeError, ValueError) as error:
        raise ConfigurationError(f"enforceNodeAllocatable: {error}") from error
    if "node_status_update" in values:
        values.setdefault("node_status_report", values["node_status_update"])
    if values.get("parallel_pulls", 1) > 1 and values.get("serialize_pulls"):
        raise ConfigurationError("maxParallelImagePulls: must be 1 with serializeImagePulls")
    values.setdefault("serialize_pulls", values.get("parallel_pulls", 1) == 1)
    values.setdefault("parallel_pulls", 1 if values["serialize_pulls"] else None)
    if values.get("image_gc_low", defaults.IMAGE_GC_LOW) >= values.get(
        "image_gc_high", defaults.IMAGE_GC_HIGH
    ):
        raise ConfigurationError("imageGCLowThresholdPercent: must be less than imageGCHighThresholdPercent")
    values["eviction_hard"] = _thresholds(document)
    for signal in in_effect(values.get("eviction_soft", {})):
        if signal not in values.get("eviction_soft_grace", {}):
            raise ConfigurationError(f"evictionSoftGracePeriod: the soft threshold {signal} needs one")
    values["shutdown_periods"] = _shutdown(document)


def _check_memory_qos(values: Mapping[str, Any]) -> list[str]:
    """Lines for the log about the fields that need the gate MemoryQoS. Raises `ConfigurationError`."""
    with features.configured(values.get("feature_gates", ())):
        if features.enabled("MemoryQoS"):
            return []
    if values.get("memory_reservation", "None") != "None":
        raise ConfigurationError("memoryReservationPolicy: needs the feature gate MemoryQoS")
    note = "memoryThrottlingFactor changes nothing: the feature gate MemoryQoS is off"
    return [note] if "memory_throttling" in values else []


def _enforced(given: object, values: Mapping[str, Any]) -> tuple[str, ...]:
    """The parts of the node whose cgroups get limits. Raises TypeError, ValueError."""
    enforced = ("pods",) if given is None else words(given)
    if enforced in ((), ("none",)):
        return ()
    parts = [name.removesuffix("-compressible") for name in enforced]
    for name, part in zip(enforced, parts, strict=True):
        if name != "pods" and part not in ("system-reserved", "kube-reserved"):
            known = "pods, system-reserved, kube-reserved, their -compressible forms, or none alone"
            raise ValueError(f"{name!r} is not supported here, only {known}")
        if parts.count(part) > 1:
            raise ValueError(f"{part} is given twice")
        if part != "pods" and not values.get(f"{part.replace('-', '_')}_cgroup"):
            raise ValueError(f"{name} needs {part.removesuffix('-reserved')}ReservedCgroup")
    if not values.get("cgroups_per_qos", True):
        raise ValueError("must be [] without cgroupsPerQOS")
    return enforced


SHUTDOWN = ("shutdownGracePeriod", "shutdownGracePeriodCriticalPods", "shutdownGracePeriodByPodPriority")
TOGETHER = (*SHUTDOWN, "enforceNodeAllocatable", "evictionHard", "mergeDefaultEvictionSettings")
"""Fields that `_depend` reads."""


def _shutdown(document: Mapping[str, Any]) -> tuple[GracePeriod, ...]:
    """The grace periods at node shutdown. They are configured either in total or by priority."""
    total, critical = (_duration(name, document.get(name) or "0") for name in SHUTDOWN[:2])
    by_priority = document.get(SHUTDOWN[2]) or []
    if by_priority and (total or critical):
        raise ConfigurationError(f"{SHUTDOWN[2]}: cannot be combined with {SHUTDOWN[0]}")
    if critical > total:
        raise ConfigurationError(f"{SHUTDOWN[1]}: must be no longer than {SHUTDOWN[0]}")
    for name, time in zip(SHUTDOWN, (total, critical), strict=False):
        if 0 < time < 1:
            raise ConfigurationError(f"{name}: must be either zero or at least 1s")
    try:
        given = [(int(each["priority"]), int(each["shutdownGracePeriodSeconds"])) for each in by_priority]
    except (KeyError, TypeError, ValueError) as error:
        raise ConfigurationError(
            f"{SHUTDOWN[2]}: priority and shutdownGracePeriodSeconds are needed"
        ) from error
    return tuple(GracePeriod(*each) for each in sorted(given)) or grace_periods(total, critical)


def _duration(name: str, value: object) -> float:
    try:
        return float(seconds()(str(value)))
    except ValueError as error:
        raise ConfigurationError(f"{name}: {error}") from error


def _thresholds(document: Mapping[str, Any]) -> dict[str, str]:
    """The hard eviction thresholds by signal.

    Signals that are not listed have no threshold, unless the defaults are merged. 0% and
    100% disable a signal.
    """
    given = document.get("evictionHard")
    if given is None:
        return dict(DEFAULT_HARD)
    out = dict(DEFAULT_HARD) if document.get("mergeDefaultEvictionSettings") else {}
    for signal, threshold in given.items():
        if signal in FOLLOWING:
            continue
        if signal not in SIGNALS:
            raise ConfigurationError(f"evictionHard: unknown eviction signal {signal}")
        try:
            amount(str(threshold), 100)
        except ValueError as error:
            raise ConfigurationError(f"evictionHard: {signal}: {error}") from error
        out[signal] = str(threshold)
    return in_effect(out)


def _leaves(prefix: str, tree: Mapping[str, Any]) -> dict[str, Any]:
    out: dict[str, Any] = {}
    for key, value in tree.items():
        if isinstance(value, Mapping):
            out.update(_leaves(f"{prefix}.{key}", value))
        elif value is not None:
            out[f"{prefix}.{key}"] = value
    return out


def _authentication(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    for name, value in _leaves("authentication", tree).items():
        if name == "authentication.x509.clientCAFile":
            values["client_ca_file"] = text(value)
        elif name == "authentication.anonymous.enabled":
            values["anonymous"] = flag(value)
        elif name == "authentication.webhook.enabled":
            values["webhook_authentication"] = flag(value)
        elif name == "authentication.webhook.cacheTTL":
            values["authentication_ttl"] = _duration(name, value) or 120.0
        else:
            raise ConfigurationError(f"{name}: {value!r} has the wrong type")


def _authorization(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    for name, value in _leaves("authorization", tree).items():
        if name == "authorization.mode":
            if value not in ("", "Webhook", "AlwaysAllow"):
                raise ConfigurationError(f"{name}: {value!r} is not supported")
            values["authorization_mode"] = value or "Webhook"
        elif name == "authorization.webhook.cacheAuthorizedTTL":
            values["authorized_ttl"] = _duration(name, value) or 300.0
        elif name == "authorization.webhook.cacheUnauthorizedTTL":
            values["unauthorized_ttl"] = _duration(name, value) or 30.0
        else:
            raise ConfigurationError(f"{name}: {value!r} has the wrong type")


def _logging(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    try:
        values["verbosity"] = logconfig.verbosity(tree)
        values["log_format"] = logconfig.log_format(tree)
    except ValueError as error:
        raise ConfigurationError(str(error)) from None


def _tracing(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    try:
        values["tracing_config"] = tracing.Config.parse(tree)
    except ValueError as error:
        raise ConfigurationError(str(error)) from None


def _memory_swap(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    if (value := tree.get("swapBehavior")) not in (None, "", "NoSwap", "LimitedSwap"):
        raise ConfigurationError(f"memorySwap.swapBehavior: {value!r} is neither NoSwap nor LimitedSwap")
    values["limited_swap"] = value == "LimitedSwap"


def _crash_back_off(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    if (value := tree.get("maxContainerRestartPeriod")) is not None:
        values["crash_max"] = seconds(1.0, LONGEST_CRASH_BACKOFF)(value)


def _user_namespaces(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    if (value := tree.get("idsPerPod")) is not None:
        values["users_per_pod"] = number(65536, 2**32 - 1)(value)
        if value % 65536:
            raise ConfigurationError("userNamespaces.idsPerPod: must be a multiple of 65536")


def _feature_gates(tree: Mapping[str, Any], values: dict[str, Any]) -> None:
    for name, value in tree.items():
        if not gates.is_known(name):
            raise ConfigurationError(f"featureGates: {gates.refusal(name, value)}")
        if not gates.accepts(name, value):
            raise ConfigurationError(f"featureGates.{name}: {value!r} is not supported")
    values["feature_gates"] = gates.as_flag(tree)


STRUCTURES = {
    "authentication": _authentication,
    "authorization": _authorization,
    "logging": _logging,
    "tracing": _tracing,
    "memorySwap": _memory_swap,
    "crashLoopBackOff": _crash_back_off,
    "userNamespaces": _user_namespaces,
    "featureGates": _feature_gates,
}
SCHEMA = {
    # `parse` checks the types of these, because flags set them too.
    **dict.fromkeys((*USED, *FIXED, *MOOT, *STRUCTURES, *TOGETHER), object),
    "authentication": {
        "anonymous": {"enabled": bool},
        "webhook": {"enabled": bool, "cacheTTL": str},
        "x509": {"clientCAFile": str},
    },
    "authorization": {"mode": str, "webhook": {"cacheAuthorizedTTL": str, "cacheUnauthorizedTTL": str}},
    "crashLoopBackOff": {"maxContainerRestartPeriod": str},
    "evictionHard": dict,
    "featureGates": {configfile.ANY_KEY: bool},
    "logging": logconfig.SCHEMA,
    "memorySwap": {"swapBehavior": str},
    "mergeDefaultEvictionSettings": bool,
    "registerWithTaints": [{"key": str, "value": str, "effect": str, "timeAdded": str}],
    "shutdownGracePeriodByPodPriority": [{"priority": int, "shutdownGracePeriodSeconds": int}],
    "tracing": tracingflags.SCHEMA,
    "userNamespaces": {"idsPerPod": int},
}
