"""The flags that are another way to set a field of KubeletConfiguration. Kubernetes calls them deprecated."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.patch import merge
from apimachinery.tolerations import parse_taint
from apimachinery.userfiles.configfile import ConfigFile, field_of
from componentbase.flags import Flags, Values
from kubelet.config.file import (
    GROUP_VERSION,
    ConfigurationError,
    KubeletConfig,
    decode,
    load,
    load_drop_ins,
    parse,
)
from kubelet.config.thresholds import DEFAULT_HARD


class FlagType(NamedTuple):
    """The declaration of a flag, and the conversion of its value. `convert` raises ValueError."""

    declare: Callable[..., None]
    convert: Callable[[Any], Any] = lambda value: value


def _pairs(items: list[str], separator: str = "=") -> dict[str, str]:
    parts = [item.partition(separator) for item in items if item]
    for key, found, _ in parts:
        if not found:
            raise ValueError(f"{key!r} is not KEY{separator}VALUE")
    return {key.strip(): value.strip() for key, _, value in parts}


def _gates(items: list[str]) -> dict[str, object]:
    switches = {"true": True, "false": False}
    return {name: switches.get(value.lower(), value) for name, value in _pairs(items).items()}


def _headers(items: list[str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for item in items:
        for name, value in _pairs([item], ":").items():
            found.setdefault(name, []).append(value)
    return found


TEXT, NUMBER, SWITCH, LIST = (
    FlagType(Flags.string),
    FlagType(Flags.integer),
    FlagType(Flags.boolean),
    FlagType(Flags.strings),
)
PAIRS, GATES = FlagType(Flags.strings, _pairs), FlagType(Flags.strings, _gates)
THRESHOLDS = FlagType(Flags.strings, lambda items: _pairs(items, "<"))
HEADERS = FlagType(Flags.strings, _headers)
TAINTS = FlagType(Flags.strings, lambda items: [parse_taint(item) for item in items])

FIELDS: Mapping[str, tuple[str, FlagType]] = {
    "address": ("address", TEXT),
    "allowed-unsafe-sysctls": ("allowedUnsafeSysctls", LIST),
    "anonymous-auth": ("authentication.anonymous.enabled", SWITCH),
    "authentication-token-webhook": ("authentication.webhook.enabled", SWITCH),
    "authentication-token-webhook-cache-ttl": ("authentication.webhook.cacheTTL", TEXT),
    "authorization-mode": ("authorization.mode", TEXT),
    "authorization-webhook-cache-authorized-ttl": ("authorization.webhook.cacheAuthorizedTTL", TEXT),
    "authorization-webhook-cache-unauthorized-ttl": ("authorization.webhook.cacheUnauthorizedTTL", TEXT),
    "cgroup-driver": ("cgroupDriver", TEXT),
    "cgroup-root": ("cgroupRoot", TEXT),
    "cgroups-per-qos": ("cgroupsPerQOS", SWITCH),
    "client-ca-file": ("authentication.x509.clientCAFile", TEXT),
    "cluster-dns": ("clusterDNS", LIST),
    "cluster-domain": ("clusterDomain", TEXT),
    "container-log-max-files": ("containerLogMaxFiles", NUMBER),
    "container-log-max-size": ("containerLogMaxSize", TEXT),
    "container-runtime-endpoint": ("containerRuntimeEndpoint", TEXT),
    "contention-profiling": ("enableContentionProfiling", SWITCH),
    "cpu-cfs-quota": ("cpuCFSQuota", SWITCH),
    "cpu-cfs-quota-period": ("cpuCFSQuotaPeriod", TEXT),
    "cpu-manager-policy": ("cpuManagerPolicy", TEXT),
    "cpu-manager-policy-options": ("cpuManagerPolicyOptions", PAIRS),
    "cpu-manager-reconcile-period": ("cpuManagerReconcilePeriod", TEXT),
    "enable-controller-attach-detach": ("enableControllerAttachDetach", SWITCH),
    "enable-debugging-handlers": ("enableDebuggingHandlers", SWITCH),
    "enable-server": ("enableServer", SWITCH),
    "enforce-node-allocatable": ("enforceNodeAllocatable", LIST),
    "event-burst": ("eventBurst", NUMBER),
    "event-qps": ("eventRecordQPS", NUMBER),
    "eviction-hard": ("evictionHard", THRESHOLDS),
    "eviction-max-pod-grace-period": ("evictionMaxPodGracePeriod", NUMBER),
    "eviction-minimum-reclaim": ("evictionMinimumReclaim", PAIRS),
    "eviction-pressure-transition-period": ("evictionPressureTransitionPeriod", TEXT),
    "eviction-soft": ("evictionSoft", THRESHOLDS),
    "eviction-soft-grace-period": ("evictionSoftGracePeriod", PAIRS),
    "fail-cgroupv1": ("failCgroupV1", SWITCH),
    "fail-swap-on": ("failSwapOn", SWITCH),
    "feature-gates": ("featureGates", GATES),
    "file-check-frequency": ("fileCheckFrequency", TEXT),
    "hairpin-mode": ("hairpinMode", TEXT),
    "healthz-bind-address": ("healthzBindAddress", TEXT),
    "healthz-port": ("healthzPort", NUMBER),
    "http-check-frequency": ("httpCheckFrequency", TEXT),
    "image-gc-high-threshold": ("imageGCHighThresholdPercent", NUMBER),
    "image-gc-low-threshold": ("imageGCLowThresholdPercent", NUMBER),
    "image-service-endpoint": ("imageServiceEndpoint", TEXT),
    "kernel-memcg-notification": ("kernelMemcgNotification", SWITCH),
    "kube-api-burst": ("kubeAPIBurst", NUMBER),
    "kube-api-content-type": ("contentType", TEXT),
    "kube-api-qps": ("kubeAPIQPS", NUMBER),
    "kube-reserved": ("kubeReserved", PAIRS),
    "kube-reserved-cgroup": ("kubeReservedCgroup", TEXT),
    "kubelet-cgroups": ("kubeletCgroups", TEXT),
    "local-storage-capacity-isolation": ("localStorageCapacityIsolation", SWITCH),
    "make-iptables-util-chains": ("makeIPTablesUtilChains", SWITCH),
    "manifest-url": ("staticPodURL", TEXT),
    "manifest-url-header": ("staticPodURLHeader", HEADERS),
    "max-open-files": ("maxOpenFiles", NUMBER),
    "max-pods": ("maxPods", NUMBER),
    "memory-manager-policy": ("memoryManagerPolicy", TEXT),
    "minimum-image-ttl-duration": ("imageMinimumGCAge", TEXT),
    "node-status-max-images": ("nodeStatusMaxImages", NUMBER),
    "node-status-update-frequency": ("nodeStatusUpdateFrequency", TEXT),
    "oom-score-adj": ("oomScoreAdj", NUMBER),
    "pod-cidr": ("podCIDR", TEXT),
    "pod-manifest-path": ("staticPodPath", TEXT),
    "pod-max-pids": ("podPidsLimit", NUMBER),
    "pods-per-core": ("podsPerCore", NUMBER),
    "port": ("port", NUMBER),
    "protect-kernel-defaults": ("protectKernelDefaults", SWITCH),
    "qos-reserved": ("qosReserved", PAIRS),
    "read-only-port": ("readOnlyPort", NUMBER),
    "register-node": ("registerNode", SWITCH),
    "register-with-taints": ("registerWithTaints", TAINTS),
    "registry-burst": ("registryBurst", NUMBER),
    "registry-qps": ("registryPullQPS", NUMBER),
    "reserved-cpus": ("reservedSystemCPUs", TEXT),
    "reserved-memory": ("reservedMemory", LIST),
    "resolv-conf": ("resolvConf", TEXT),
    "rotate-certificates": ("rotateCertificates", SWITCH),
    "rotate-server-certificates": ("serverTLSBootstrap", SWITCH),
    "runonce": ("runOnce", SWITCH),
    "runtime-request-timeout": ("runtimeRequestTimeout", TEXT),
    "seccomp-default": ("seccompDefault", SWITCH),
    "serialize-image-pulls": ("serializeImagePulls", SWITCH),
    "streaming-connection-idle-timeout": ("streamingConnectionIdleTimeout", TEXT),
    "sync-frequency": ("syncFrequency", TEXT),
    "system-cgroups": ("systemCgroups", TEXT),
    "system-reserved": ("systemReserved", PAIRS),
    "system-reserved-cgroup": ("systemReservedCgroup", TEXT),
    "tls-cert-file": ("tlsCertFile", TEXT),
    "tls-cipher-suites": ("tlsCipherSuites", LIST),
    "tls-min-version": ("tlsMinVersion", TEXT),
    "tls-private-key-file": ("tlsPrivateKeyFile", TEXT),
    "topology-manager-policy": ("topologyManagerPolicy", TEXT),
    "topology-manager-policy-options": ("topologyManagerPolicyOptions", PAIRS),
    "topology-manager-scope": ("topologyManagerScope", TEXT),
    "volume-plugin-dir": ("volumePluginDir", TEXT),
    "volume-stats-agg-period": ("volumeStatsAggPeriod", TEXT),
}


def declare(flags: Flags) -> None:
    """Add all flags of FIELDS, and those of the real kubelet that do not work here."""
    for name, (field, output_format) in FIELDS.items():
        output_format.declare(flags, name, help=f"overrides {field} of the file of --config")
    flags.ignore("the container runtime chooses the sandbox image", "pod-infra-container-image=")
    cadvisor = "it configures cAdvisor, and statistics come from the container runtime"
    flags.ignore(cadvisor, "runtime-cgroups= housekeeping-interval=10s")
    flags.ignore(
        cadvisor,
        """application-metrics-count-limit=100 boot-id-file=/proc/sys/kernel/random/boot_id
        container-hints=/etc/cadvisor/container_hints.json containerd=/run/containerd/containerd.sock
        containerd-namespace=k8s.io enable-load-reader=false event-storage-age-limit=default=0
        event-storage-event-limit=default=0 global-housekeeping-interval=1m
        log-cadvisor-usage=false machine-id-file=/etc/machine-id,/var/lib/dbus/machine-id
        storage-driver-buffer-duration=1m storage-driver-db=cadvisor storage-driver-host=localhost:8086
        storage-driver-secure=false storage-driver-table=stats storage-driver-user=root""",
        removed=37,
    )
    flags.refuse("storage-driver-password=root", removed=37)
    flags.refuse(
        """exit-on-lock-contention=false experimental-allocatable-ignore-eviction=false
        experimental-mounter-path= image-credential-provider-bin-dir= image-credential-provider-config=
        lock-file= maximum-dead-containers=-1 maximum-dead-containers-per-container=1
        minimum-container-ttl-duration=0s"""
    )


def _merge_files(main: ConfigFile | None, drop_ins: list[ConfigFile]) -> dict[str, Any]:
    """The file of `--config`, with each file of `--config-dir` applied as a JSON merge patch."""
    empty: dict[str, Any] = {"kind": "KubeletConfiguration", "apiVersion": GROUP_VERSION}
    document = decode(main) if main else empty
    if not drop_ins:
        return document
    # Upstream sets these defaults first, so a drop-in with one threshold keeps the others.
    if main and document.get("evictionHard") is None:
        document["evictionHard"] = dict(DEFAULT_HARD)
    for drop_in in drop_ins:
        document = merge.apply(document, decode(drop_in, is_drop_in=True))
    return document


def configuration(values: Values) -> KubeletConfig:
    """The files, with the fields that flags override. Raises `ConfigurationError`."""
    main = load(Path(values.config)) if values.config else None
    drop_ins = load_drop_ins(Path(values.config_dir)) if values.config_dir else []
    document = _merge_files(main, drop_ins)
    for name, (field, output_format) in FIELDS.items():
        if values.changed(name):
            try:
                value = output_format.convert(getattr(values, name.replace("-", "_")))
                document = _with(document, field.split("."), value, merges=output_format is GATES)
            except (TypeError, ValueError) as error:
                raise ConfigurationError(f"--{name}: {error}") from error
    try:
        return parse(document)
    except ConfigurationError as error:
        files = [main, *drop_ins] if main else drop_ins
        raise ConfigurationError(_name_source(error, values, files)) from None


def safer_defaults(values: Values) -> list[str]:
    """Lines for the log. Without `--config`, Kubernetes' kubelet has older defaults that admit everyone."""
    if values.config:
        return []
    notes = []
    if not values.changed("anonymous-auth") and not values.changed("client-ca-file"):
        notes.append(
            "unlike Kubernetes' kubelet without --config, this one refuses anonymous requests. For kubectl "
            "logs and exec, give it --client-ca-file, and kube-apiserver --kubelet-client-certificate and "
            "--kubelet-client-key. Or let anyone in, with --anonymous-auth=true"
        )
    if not values.changed("read-only-port"):
        notes.append(
            "unlike Kubernetes' kubelet without --config, this one has no read-only port. "
            "With --read-only-port=10255, anyone can read /pods there"
        )
    return notes


def without_api_server(config: KubeletConfig, values: Values) -> KubeletConfig:
    """The configuration in standalone mode. Raises `ConfigurationError` for what needs an API server."""
    # Both webhooks are on by default. As in Kubernetes, that is an error only if a file or a flag says so.
    reviews_tokens = values.config or values.changed("authentication-token-webhook")
    reviews_access = values.config or values.changed("authorization-mode")
    if reviews_tokens and config.webhook_authentication:
        problem = "cannot use webhook authentication: set authentication.webhook.enabled to false"
    elif reviews_access and config.authorization_mode == "Webhook":
        problem = "cannot use webhook authorization: set authorization.mode to AlwaysAllow"
    elif values.bootstrap_kubeconfig:
        problem = "cannot keep the result of --bootstrap-kubeconfig"
    elif config.server_tls_bootstrap:
        problem = "cannot request a certificate: set serverTLSBootstrap to false"
    else:
        notes = (
            ["rotateCertificates changes nothing in standalone mode"] if config.rotate_certificates else []
        )
        return replace(config, webhook_authentication=False, notes=(*config.notes, *notes))
    raise ConfigurationError(f"without --kubeconfig (standalone mode), the kubelet {problem}")


def _name_source(error: ConfigurationError, values: Values, files: list[ConfigFile]) -> str:
    """The message, after the flag or file that was the last to set the faulty field."""
    faulty = field_of(error)
    for name, (field, _) in FIELDS.items():
        if field == faulty and values.changed(name):
            return f"--{name}: {error}"
    for file in reversed(files):
        if faulty.partition(".")[0] in file.root.value:
            return file.locate(error)
    return str(error)


def _with(tree: Mapping[str, Any], path: list[str], value: Any, *, merges: bool) -> dict[str, Any]:
    """A copy of the tree with a value at a path. If it `merges`, it is added to the mapping there."""
    key, *rest = path
    if rest or merges:
        below = tree.get(key) or {}
        if not isinstance(below, Mapping):
            raise TypeError(f"{key} of the file: expected dict, got {below!r}")
        value = _with(below, rest, value, merges=merges) if rest else {**below, **value}
    return {**tree, key: value}
