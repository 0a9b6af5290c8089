"""The manager's command line: the flags of the real kube-controller-manager, converted to Options."""

from __future__ import annotations

from pathlib import Path

from componentbase import commonflags, tracingflags, wellknown
from componentbase.flags import Flags, Values
from componentbase.version import VERSION_LINE
from controllers.certificates import signing
from controllers.options import Options
from kubeclient.manager import process
from kubeclient.manager.process import BadFlags

AGENT = "kube-controller-manager"
DEFAULTS = Options()
# The signers by their names in flags.
SIGNERS = {
    "kube-apiserver-client": signing.CLIENT,
    "kubelet-client": signing.KUBELET_CLIENT,
    "kubelet-serving": signing.KUBELET_SERVING,
    "legacy-unknown": signing.LEGACY,
}


def declare_flags() -> Flags:
    """All flags of this manager; any other is refused by name."""
    flags = Flags(AGENT, "Runs the control loops of the cluster.", version=VERSION_LINE)
    process.add_flags(flags, AGENT, wellknown.CONTROLLER_MANAGER_PORT)
    tracingflags.add_flags(flags)
    flags.strings(
        "controllers", ["*"], "Controllers to run: '*' (the default ones), 'foo' (also), '-foo' (not)."
    )
    flags.boolean("use-service-account-credentials", False, "Give each controller its own service account.")
    flags.string("root-ca-file", "", "CA bundle published to every namespace (default: the kubeconfig's).")
    _declare_concurrency(flags)
    _declare_signing(flags)
    _declare_autoscaling(flags)
    _declare_nodes(flags)
    _declare_not_implemented(flags)
    return flags


def _declare_not_implemented(flags: Flags) -> None:
    flags.ignore(
        commonflags.GO_TUNING,
        """attach-detach-reconcile-sync-period=1m concurrent-validating-admission-policy-status-syncs=5
        controller-start-interval=0s disable-attach-detach-reconcile-sync=false
        endpoint-updates-batch-period=0s endpointslice-updates-batch-period=0s min-resync-period=12h
        mirroring-endpointslice-updates-batch-period=0s namespace-sync-period=5m""",
    )
    flags.ignore(
        "the cloud-controller-manager does this",
        """cloud-config= cluster-name=kubernetes concurrent-service-syncs=1 configure-cloud-routes=true|false
        external-cloud-volume-plugin= route-reconciliation-period=10s""",
    )
    flags.ignore("FlexVolume is not supported", f"flex-volume-plugin-dir={wellknown.FLEX_VOLUME_PLUGINS}")
    flags.refuse(
        """cidr-allocator-type=RangeAllocator disable-force-detach-on-timeout=false
        enable-dynamic-provisioning=true enable-garbage-collector=true enable-hostpath-provisioner=false
        enable-leader-migration=false leader-migration-config=
        pv-recycler-increment-timeout-nfs=30 pv-recycler-minimum-timeout-hostpath=60
        pv-recycler-minimum-timeout-nfs=300 pv-recycler-pod-template-filepath-hostpath=
        pv-recycler-pod-template-filepath-nfs= pv-recycler-timeout-increment-hostpath=30"""
    )


def _declare_signing(flags: Flags) -> None:
    flags.string("cluster-signing-cert-file", "", "CA certificate that signs approved requests.")
    flags.string("cluster-signing-key-file", "", "Its key.")
    for part, signer in SIGNERS.items():
        flags.string(f"cluster-signing-{part}-cert-file", "", f"CA certificate of {signer} alone.")
        flags.string(f"cluster-signing-{part}-key-file", "", "Its key.")
    flags.duration(
        "cluster-signing-duration",
        DEFAULTS.cluster_signing_duration,
        "Maximum lifetime of a signed certificate.",
    )
    flags.string("service-account-private-key-file", "", "Key that signs tokens in Secrets.")
    flags.duration(
        "legacy-service-account-token-clean-up-period",
        DEFAULTS.legacy_service_account_token_clean_up_period,
        "Time after which unused tokens become invalid.",
    )


def _declare_concurrency(flags: Flags) -> None:
    flags.integer("concurrent-replicaset-syncs", DEFAULTS.concurrent_replicaset_syncs, "Workers.")
    flags.integer("concurrent-rc-syncs", DEFAULTS.concurrent_rc_syncs, "Workers.")
    flags.integer("concurrent-deployment-syncs", DEFAULTS.concurrent_deployment_syncs, "Workers.")
    flags.integer("concurrent-daemonset-syncs", DEFAULTS.concurrent_daemonset_syncs, "Workers.")
    flags.integer("concurrent-statefulset-syncs", DEFAULTS.concurrent_statefulset_syncs, "Workers.")
    flags.integer("concurrent-job-syncs", DEFAULTS.concurrent_job_syncs, "Workers.")
    flags.integer("concurrent-cron-job-syncs", DEFAULTS.concurrent_cron_job_syncs, "Workers.")
    flags.integer(
        "concurrent-ttl-after-finished-syncs", DEFAULTS.concurrent_ttl_after_finished_syncs, "Workers."
    )
    flags.integer("concurrent-resource-quota-syncs", DEFAULTS.concurrent_resource_quota_syncs, "Workers.")
    flags.duration(
        "resource-quota-sync-period",
        DEFAULTS.resource_quota_sync_period,
        "Maximum time between checks of a quota.",
    )
    flags.integer(
        "concurrent-serviceaccount-token-syncs", DEFAULTS.concurrent_serviceaccount_token_syncs, "Workers."
    )
    syncs = DEFAULTS.mirroring_concurrent_service_endpoint_syncs
    flags.integer("mirroring-concurrent-service-endpoint-syncs", syncs, "Workers.")
    most = DEFAULTS.mirroring_max_endpoints_per_subset
    flags.integer("mirroring-max-endpoints-per-subset", most, "1 to 1000.")
    flags.integer("concurrent-endpoint-syncs", DEFAULTS.concurrent_endpoint_syncs, "Workers.")
    flags.integer("concurrent-service-endpoint-syncs", DEFAULTS.concurrent_service_endpoint_syncs, "Workers.")
    flags.integer("concurrent-namespace-syncs", DEFAULTS.concurrent_namespace_syncs, "Workers.")
    flags.integer("concurrent-gc-syncs", DEFAULTS.concurrent_gc_syncs, "Workers.")
    flags.integer("concurrent-ephemeralvolume-syncs", DEFAULTS.concurrent_ephemeralvolume_syncs, "Workers.")
    flags.duration(
        "pvclaimbinder-sync-period",
        DEFAULTS.pvclaimbinder_sync_period,
        "Maximum time between checks of a pending claim.",
    )
    flags.integer("max-endpoints-per-slice", DEFAULTS.max_endpoints_per_slice, "1 to 1000.")
    flags.integer(
        "terminated-pod-gc-threshold",
        DEFAULTS.terminated_pod_gc_threshold,
        "Finished pods to keep; <= 0: all.",
    )


def _declare_autoscaling(flags: Flags) -> None:
    syncs = DEFAULTS.concurrent_horizontal_pod_autoscaler_syncs
    flags.integer("concurrent-horizontal-pod-autoscaler-syncs", syncs, "Workers.")
    prefix = "horizontal-pod-autoscaler"
    flags.duration(
        f"{prefix}-sync-period",
        DEFAULTS.horizontal_pod_autoscaler_sync_period,
        "Time between checks of the metrics.",
    )
    flags.duration(
        f"{prefix}-downscale-stabilization",
        DEFAULTS.horizontal_pod_autoscaler_downscale_stabilization,
        "Time for which a higher recommendation counts.",
    )
    flags.number(f"{prefix}-tolerance", DEFAULTS.horizontal_pod_autoscaler_tolerance, "Deviation to ignore.")
    flags.duration(
        f"{prefix}-cpu-initialization-period",
        DEFAULTS.horizontal_pod_autoscaler_cpu_initialization_period,
        "Time after a pod's start in which CPU may be ignored.",
    )
    flags.duration(
        f"{prefix}-initial-readiness-delay",
        DEFAULTS.horizontal_pod_autoscaler_initial_readiness_delay,
        "Changes of readiness in it count as the first.",
    )


def _declare_nodes(flags: Flags) -> None:
    flags.duration("node-monitor-period", DEFAULTS.node_monitor_period, "Time between checks of all nodes.")
    flags.duration(
        "node-monitor-grace-period",
        DEFAULTS.node_monitor_grace_period,
        "Time without heartbeats until a node is lost.",
    )
    flags.duration(
        "node-startup-grace-period",
        DEFAULTS.node_startup_grace_period,
        "Time to the first heartbeat of a new node.",
    )
    flags.number("node-eviction-rate", DEFAULTS.node_eviction_rate, "Nodes per second in a healthy zone.")
    flags.number(
        "secondary-node-eviction-rate",
        DEFAULTS.secondary_node_eviction_rate,
        "Nodes per second in an unhealthy zone.",
    )
    flags.integer(
        "large-cluster-size-threshold",
        DEFAULTS.large_cluster_size_threshold,
        "Number of nodes from which a zone is large.",
    )
    flags.number(
        "unhealthy-zone-threshold",
        DEFAULTS.unhealthy_zone_threshold,
        "Fraction of lost nodes that makes a zone unhealthy.",
    )
    flags.boolean("allocate-node-cidrs", DEFAULTS.allocate_node_cidrs, "Give every node a pod CIDR.")
    flags.string("cluster-cidr", "", "CIDR of all pods, or one of each IP family.")
    flags.string("service-cluster-ip-range", "", "Range of cluster IPs, which no node gets.")
    flags.integer("node-cidr-mask-size", 0, "Prefix length of a node's pod CIDR, with one IP family.")
    flags.integer("node-cidr-mask-size-ipv4", 0, "Prefix length of a node's IPv4 range (default 24).")
    flags.integer("node-cidr-mask-size-ipv6", 0, "Prefix length of a node's IPv6 range (default 64).")
    flags.string("cloud-provider", "", "external: a cloud-controller-manager runs.", choices=("", "external"))


def to_options(values: Values) -> Options:
    """The options for the controllers. Raises BadFlags, or OSError for a file that cannot be read."""
    process.check_flags(values)
    given = values.as_dict()
    if values.allocate_node_cidrs and not values.cluster_cidr:
        raise BadFlags("--allocate-node-cidrs needs --cluster-cidr")
    if not 1 <= values.max_endpoints_per_slice <= 1000:
        raise BadFlags("--max-endpoints-per-slice must be between 1 and 1000")
    if not 1 <= values.mirroring_max_endpoints_per_subset <= 1000:
        raise BadFlags("--mirroring-max-endpoints-per-subset must be between 1 and 1000")
    for name, value in given.items():
        if name.startswith(("concurrent_", "mirroring_concurrent_")) and value < 1:
            raise BadFlags(f"--{name.replace('_', '-')} must be at least 1")
    given["node_cidr_mask_size"], given["node_cidr_mask_size_ipv6"] = _mask_sizes(values)
    if values.legacy_service_account_token_clean_up_period <= 0:
        raise BadFlags("--legacy-service-account-token-clean-up-period must be greater than 0")
    ca = Path(values.root_ca_file).read_text() if values.root_ca_file else ""
    known = {name: given[name] for name in Options.__dataclass_fields__ if name in given}
    return Options(**known, root_ca_pem=ca, signing_files=_signing_files(values))


def _mask_sizes(values: Values) -> tuple[int, int]:
    """The prefix lengths of a node's ranges of IPv4 and IPv6. 0 means that a flag is not set."""
    ipv4, ipv6 = values.node_cidr_mask_size_ipv4, values.node_cidr_mask_size_ipv6
    if not values.node_cidr_mask_size:
        return ipv4 or DEFAULTS.node_cidr_mask_size, ipv6 or DEFAULTS.node_cidr_mask_size_ipv6
    if ipv4:
        raise BadFlags("--node-cidr-mask-size-ipv4 is not allowed if --node-cidr-mask-size is set")
    if "," in values.cluster_cidr:
        raise BadFlags(
            "usage of --node-cidr-mask-size is not allowed with dual-stack clusters:"
            " use --node-cidr-mask-size-ipv4 and --node-cidr-mask-size-ipv6"
        )
    return values.node_cidr_mask_size, ipv6 or values.node_cidr_mask_size


def _signing_files(values: Values) -> dict[str, tuple[str, str]]:
    """The certificate and key of each signer that has them."""

    def pair(start: str) -> tuple[str, str]:
        cert, key = (getattr(values, f"{start}_{end}_file".replace("-", "_")) for end in ("cert", "key"))
        if bool(cert) != bool(key):
            raise BadFlags(f"--{start}-cert-file and --{start}-key-file go together")
        return cert, key

    shared = pair("cluster-signing")
    own = {signer: pair(f"cluster-signing-{part}") for part, signer in SIGNERS.items()}
    own = {signer: files for signer, files in own.items() if all(files)}
    if all(shared) and own:
        raise BadFlags("--cluster-signing-cert-file cannot be given with the files of single signers")
    return dict.fromkeys(SIGNERS.values(), shared) if all(shared) else own
