"""The fields of KubeletConfiguration v1beta1 that have simple values: used, fixed or without effect. Pure.

In Kubernetes a zero value usually means the default. Fields for which zero has its own meaning are marked.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from apimachinery import quantity
from componentbase import ciphers, commonflags
from componentbase.flags import parse_duration
from kubelet.config import thresholds

Reader = Callable[[Any], Any]
"""Checks and converts a value. Raises TypeError, ValueError."""


class Field(NamedTuple):
    """A field that sets an attribute of `KubeletConfig`."""

    attribute: str
    read: Reader
    zero: bool = False
    """True if 0, "" or false is a value of its own and does not mean the default."""


def text(value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError(f"expected str, got {value!r}")
    return value


def flag(value: Any) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"expected bool, got {value!r}")
    return value


def number(low: int, high: int = 2**63 - 1) -> Reader:
    def read(value: Any) -> int:
        if not isinstance(value, int) or isinstance(value, bool):
            raise TypeError(f"expected int, got {value!r}")
        if not low <= value <= high:
            raise ValueError(f"{value} is not between {low} and {high}")
        return value

    return read


def seconds(low: float = 0.0, high: float = float("inf")) -> Reader:
    def read(value: Any) -> float:
        given = parse_duration(text(value))
        if not low <= given <= high:
            raise ValueError(f"{value} is not between {low:g}s and {high:g}s")
        return given

    return read


def fraction(value: Any) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise TypeError(f"expected a number, got {value!r}")
    if not 0 < value <= 1:
        raise ValueError(f"{value} must be greater than 0 and at most 1")
    return float(value)


def words(value: Any) -> tuple[str, ...]:
    if not isinstance(value, list):
        raise TypeError(f"expected list, got {value!r}")
    return tuple(text(each) for each in value)


def objects(value: Any) -> tuple[Mapping[str, Any], ...]:
    if not isinstance(value, list) or not all(isinstance(each, Mapping) for each in value):
        raise TypeError(f"expected list of objects, got {value!r}")
    return tuple(value)


def table(value: Any) -> dict[str, str]:
    if not isinstance(value, Mapping):
        raise TypeError(f"expected dict, got {value!r}")
    return {text(key): str(each) for key, each in value.items()}


def quantities(value: Any) -> dict[str, str]:
    given = table(value)
    for name, amount in given.items():
        try:
            quantity.parse(amount)
        except ValueError as error:
            raise ValueError(f"{name}: {error}") from error
    return given


def url(value: Any) -> str:
    parts = urlsplit(text(value))
    if value and (parts.scheme not in ("http", "https") or not parts.hostname):
        raise ValueError("must be a URL that begins with http:// or https://")
    return str(value)


def socket_url(value: Any) -> str:
    if text(value) and not value.startswith("unix://"):
        raise ValueError(f"{value!r} is not supported: use unix:// and the path of the socket")
    return str(value)


def runtime_endpoint(value: Any) -> str:
    return str(value) if text(value).startswith("embedded:") else socket_url(value)


def headers(value: Any) -> dict[str, tuple[str, ...]]:
    if not isinstance(value, Mapping):
        raise TypeError("expected a list of values for each header")
    return {text(name): words(values) for name, values in value.items()}


def by_signal(check: Reader) -> Reader:
    """Reads a table whose keys are eviction signals. Its values stay text."""

    def read(value: Any) -> dict[str, str]:
        given = table(value)
        for signal, entry in given.items():
            if signal not in (*thresholds.SIGNALS, *thresholds.FOLLOWING):
                raise ValueError(f"unknown eviction signal {signal}")
            try:
                check(entry)
            except ValueError as error:
                raise ValueError(f"{signal}: {error}") from error
        return given

    return read


def one_of(*choices: str) -> Reader:
    def read(value: Any) -> str:
        if value not in choices:
            raise ValueError(f"{value!r} is not supported, only {' and '.join(filter(None, choices))}")
        return str(value)

    return read


def suites(value: Any) -> tuple[str, ...]:
    given = words(value)
    ciphers.check(given)
    return given


PORT = number(0, 65535)
USED: Mapping[str, Field] = {
    "enableServer": Field("enable_server", flag, True),
    "staticPodPath": Field("static_pod_path", text),
    "staticPodURL": Field("static_pod_url", url),
    "staticPodURLHeader": Field("static_pod_headers", headers),
    "httpCheckFrequency": Field("http_check", seconds()),
    "podCIDR": Field("pod_cidr", text),
    "volumePluginDir": Field("volume_plugin_dir", text),
    "podLogsDir": Field("log_root", text),
    "syncFrequency": Field("sync_frequency", seconds()),
    "fileCheckFrequency": Field("file_check", seconds()),
    "address": Field("address", text),
    "port": Field("port", PORT),
    "readOnlyPort": Field("read_only_port", PORT),
    "tlsCertFile": Field("tls_cert_file", text),
    "tlsPrivateKeyFile": Field("tls_private_key_file", text),
    "tlsCipherSuites": Field("tls_cipher_suites", suites),
    "tlsMinVersion": Field("tls_min_version", one_of(*ciphers.VERSIONS)),
    "rotateCertificates": Field("rotate_certificates", flag),
    "serverTLSBootstrap": Field("server_tls_bootstrap", flag),
    "registryPullQPS": Field("pull_qps", number(0), True),
    "registryBurst": Field("pull_burst", number(0)),
    "eventRecordQPS": Field("event_qps", number(0), True),
    "eventBurst": Field("event_burst", number(0)),
    "enableDebuggingHandlers": Field("debugging_handlers", flag, True),
    "healthzPort": Field("healthz_port", PORT, True),
    "healthzBindAddress": Field("healthz_bind_address", text),
    "oomScoreAdj": Field("oom_score_adj", number(-1000, 1000), True),
    "clusterDomain": Field("cluster_domain", text),
    "clusterDNS": Field("cluster_dns", words),
    "nodeStatusUpdateFrequency": Field("node_status_update", seconds()),
    "nodeStatusReportFrequency": Field("node_status_report", seconds()),
    "nodeLeaseDurationSeconds": Field("node_lease_seconds", number(0)),
    "imagePullCredentialsVerificationPolicy": Field(
        "pull_verification", one_of("", "NeverVerifyPreloadedImages", "NeverVerify")
    ),
    "imageMinimumGCAge": Field("image_minimum_age", seconds()),
    "imageMaximumGCAge": Field("image_maximum_age", seconds()),
    "imageGCHighThresholdPercent": Field("image_gc_high", number(0, 100), True),
    "imageGCLowThresholdPercent": Field("image_gc_low", number(0, 100), True),
    "kubeletCgroups": Field("kubelet_cgroup", text),
    "cgroupRoot": Field("cgroup_root", text),
    "cgroupsPerQOS": Field("cgroups_per_qos", flag, True),
    "singleProcessOOMKill": Field("single_process_oom_kill", flag, True),
    "runtimeRequestTimeout": Field("runtime_timeout", seconds()),
    "maxPods": Field("max_pods", number(0)),
    "podPidsLimit": Field("pod_pids", number(-(2**63)), True),
    "resolvConf": Field("resolv_conf", text, True),
    "cpuCFSQuota": Field("cpu_quota", flag, True),
    "cpuCFSQuotaPeriod": Field("cpu_period", seconds(0.001, 1.0), True),
    "nodeStatusMaxImages": Field("max_images", number(-1), True),
    "maxOpenFiles": Field("max_open_files", number(0)),
    "kubeAPIQPS": Field("api_qps", number(0), True),
    "kubeAPIBurst": Field("api_burst", number(0)),
    "serializeImagePulls": Field("serialize_pulls", flag, True),
    "maxParallelImagePulls": Field("parallel_pulls", number(1), True),
    "evictionPressureTransitionPeriod": Field("eviction_hold", seconds()),
    "evictionSoft": Field("eviction_soft", by_signal(thresholds.check_threshold)),
    "evictionSoftGracePeriod": Field("eviction_soft_grace", by_signal(seconds())),
    "evictionMaxPodGracePeriod": Field("eviction_max_pod_grace", number(-(2**31), 2**31 - 1)),
    "evictionMinimumReclaim": Field("eviction_minimum_reclaim", by_signal(thresholds.check_reclaim)),
    "podsPerCore": Field("pods_per_core", number(0)),
    "enableControllerAttachDetach": Field("controller_attaches", flag, True),
    "protectKernelDefaults": Field("protect_kernel_defaults", flag),
    "makeIPTablesUtilChains": Field("closes_loopback", flag, True),
    "failSwapOn": Field("fail_swap_on", flag, True),
    "containerLogMaxSize": Field("log_max_size", text),
    "containerLogMaxFiles": Field("log_max_files", number(2), True),
    "containerLogMaxWorkers": Field("log_workers", number(1), True),
    "containerLogMonitorInterval": Field("log_interval", seconds(3.0), True),
    "configMapAndSecretChangeDetectionStrategy": Field("change_detection", one_of("Watch", "Cache", "Get")),
    "systemReserved": Field("system_reserved", quantities),
    "kubeReserved": Field("kube_reserved", quantities),
    "systemReservedCgroup": Field("system_reserved_cgroup", text),
    "kubeReservedCgroup": Field("kube_reserved_cgroup", text),
    "allowedUnsafeSysctls": Field("allowed_sysctls", words),
    "providerID": Field("provider_id", text),
    "enableSystemLogHandler": Field("system_log_handler", flag, True),
    "enableSystemLogQuery": Field("system_log_query", flag, True),
    "enableDebugFlagsHandler": Field("debug_flags_handler", flag, True),
    "memoryThrottlingFactor": Field("memory_throttling", fraction),
    "memoryReservationPolicy": Field("memory_reservation", one_of("", "None", "TieredReservation")),
    "seccompDefault": Field("seccomp_default", flag, True),
    "registerWithTaints": Field("taints", objects),
    "registerNode": Field("register_node", flag, True),
    "containerRuntimeEndpoint": Field("runtime_endpoint", runtime_endpoint),
    "imageServiceEndpoint": Field("image_endpoint", socket_url),
    "failCgroupV1": Field("fail_cgroup_v1", flag, True),
}


@dataclass(frozen=True, slots=True)
class Only:
    """The only values that a field may have, because they describe what this kubelet does anyway."""

    values: tuple[Any, ...]


NONE = Only(("", None))
EMPTY = Only(({}, [], None))
FIXED: Mapping[str, Only] = {
    "tlsCurvePreferences": EMPTY,
    "preloadedImagesVerificationAllowlist": EMPTY,
    "enableContentionProfiling": Only((False,)),
    "enableProfilingHandler": Only((False,)),
    "systemCgroups": NONE,
    "cgroupDriver": Only(("", "cgroupfs")),
    "cpuManagerPolicy": Only(("", "none")),
    "cpuManagerPolicyOptions": EMPTY,
    "memoryManagerPolicy": Only(("", "None")),
    "topologyManagerPolicy": Only(("", "none")),
    "topologyManagerPolicyOptions": EMPTY,
    "qosReserved": EMPTY,
    "runOnce": Only((False,)),
    "reservedSystemCPUs": NONE,
    "showHiddenMetricsForVersion": NONE,
    "kernelMemcgNotification": Only((False,)),
    "reservedMemory": EMPTY,
    "defaultPodSysctls": EMPTY,
    "localStorageCapacityIsolation": Only((True,)),
}
"""Fields of which only these values are supported."""

MOOT_VALUES: Mapping[str, tuple[object, str]] = {
    "cgroupDriver": ("systemd", "the runtime's driver counts"),
    "enableContentionProfiling": (True, commonflags.NO_PROFILER),
    "enableProfilingHandler": (True, commonflags.NO_PROFILER),
}
"""Further values of fixed fields, which have no effect here, with the reason. The log repeats it."""

MOOT: Mapping[str, str] = {
    "streamingConnectionIdleTimeout": "Kubernetes does not use it any more",
    "iptablesMasqueradeBit": "Kubernetes does not use it any more",
    "iptablesDropBit": "Kubernetes does not use it any more",
    "hairpinMode": "the CNI plugin decides",
    "volumeStatsAggPeriod": "volumes are measured each time storage is looked at",
    "cpuManagerReconcilePeriod": "cpuManagerPolicy is none",
    "draManagerReconcilePeriod": "devices are not supported",
    "topologyManagerScope": "topologyManagerPolicy is none",
    "contentType": commonflags.SENDS_JSON,
}
"""Fields that have no effect here, with the reason. The log repeats it."""
