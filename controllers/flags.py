"""The manager's command line: the flags of the real kube-controller-manager, converted to Options."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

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


def _option(declare: Callable[[str, Any, str], None], name: str, help: str) -> None:
    """Declare a flag whose default is the field of the same name in Options."""
    declare(name, getattr(DEFAULTS, name.replace("-", "_")), help)


def _declare_not_implemented(flags: Flags) -> None:
    flags.ignore(
        commonflags.GO_TUNING,
        """attach-detach-reconcile-sync-period=1m concurrent-validating-admission-policy-status-syncs=5
        concurrent-device-taint-eviction-syncs=8 concurrent-resourceclaim-syncs=50
        controller-start-interval=0s disable-attach-detach-reconcile-sync=false
        endpoint-updates-batch-period=0s endpointslice-updates-batch-period=0s min-resync-period=12h
        mirroring-endpointslice-updates-batch-period=0s namespace-sync-period=5m""",
    )
    flags.ignore(
        "the cloud-controller-manager does this",
        """cloud-config= cluster-name=kubernetes configure-cloud-routes=true|false
        external-cloud-volume-plugin= route-reconciliation-period=10s""",
    )
    flags.ignore("the cloud-controller-manager does this", "concurrent-service-syncs=1", removed=37)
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
    _option(flags.duration, "cluster-signing-duration", "Maximum lifetime of a signed certificate.")
    flags.string("service-account-private-key-file", "", "Key that signs tokens in Secrets.")
    flags.duration(
        "legacy-service-account-token-clean-up-period",
        DEFAULTS.legacy_service_account_token_clean_up_period,
        "Time after which unused tokens become invalid.",
    )


def _declare_concurrency(flags: Flags) -> None:
    _option(flags.integer, "concurrent-replicaset-syncs", "Workers.")
    _option(flags.integer, "concurrent-rc-syncs", "Workers.")
    _option(flags.integer, "concurrent-deployment-syncs", "Workers.")
    _option(flags.integer, "concurrent-daemonset-syncs", "Workers.")
    _option(flags.integer, "concurrent-statefulset-syncs", "Workers.")
    _option(flags.integer, "concurrent-disruption-syncs", "Workers.")
    _option(flags.integer, "concurrent-job-syncs", "Workers.")
    _option(flags.integer, "concurrent-cron-job-syncs", "Workers.")
    _option(flags.integer, "concurrent-ttl-after-finished-syncs", "Workers.")
    _option(flags.integer, "concurrent-resource-quota-syncs", "Workers.")
    _option(flags.duration, "resource-quota-sync-period", "Maximum time between checks of a quota.")
    _option(flags.integer, "concurrent-serviceaccount-token-syncs", "Workers.")
    _option(flags.integer, "mirroring-concurrent-service-endpoint-syncs", "Workers.")
    most = DEFAULTS.mirroring_max_endpoints_per_subset
    flags.integer("mirroring-max-endpoints-per-subset", most, "1 to 1000.")
    _option(flags.integer, "concurrent-endpoint-syncs", "Workers.")
    _option(flags.integer, "concurrent-service-endpoint-syncs", "Workers.")
    _option(flags.integer, "concurrent-namespace-syncs", "Workers.")
    _option(flags.integer, "concurrent-gc-syncs", "Workers.")
    _option(flags.integer, "concurrent-ephemeralvolume-syncs", "Workers.")
    _option(flags.duration, "pvclaimbinder-sync-period", "Maximum time between checks of a pending claim.")
    flags.integer("max-endpoints-per-slice", DEFAULTS.max_endpoints_per_slice, "1 to 1000.")
    _option(flags.integer, "terminated-pod-gc-threshold", "Finished pods to keep; <= 0: all.")


def _declare_autoscaling(flags: Flags) -> None:
    _option(flags.integer, "concurrent-horizontal-pod-autoscaler-syncs", "Workers.")
    _option(flags.duration, "horizontal-pod-autoscaler-sync-period", "Time between checks of the metrics.")
    _option(
        flags.duration,
        "horizontal-pod-autoscaler-downscale-stabilization",
        "Time for which a higher recommendation counts.",
    )
    _option(flags.number, "horizontal-pod-autoscaler-tolerance", "Deviation to ignore.")
    _option(
        flags.duration,
        "horizontal-pod-autoscaler-cpu-initialization-period",
        "Time after a pod's start in which CPU may be ignored.",
    )
    _option(
        flags.duration,
        "horizontal-pod-autoscaler-initial-readiness-delay",
        "Changes of readiness in it count as the first.",
    )


def _declare_nodes(flags: Flags) -> None:
    _option(flags.duration, "node-monitor-period", "Time between checks of all nodes.")
    _option(flags.duration, "node-monitor-grace-period", "Time without heartbeats until a node is lost.")
    _option(flags.duration, "node-startup-grace-period", "Time to the first heartbeat of a new node.")
    _option(flags.number, "node-eviction-rate", "Nodes per second in a healthy zone.")
    _option(flags.number, "secondary-node-eviction-rate", "Nodes per second in an unhealthy zone.")
    _option(flags.integer, "large-cluster-size-threshold", "Number of nodes from which a zone is large.")
    _option(flags.number, "unhealthy-zone-threshold", "Fraction of lost nodes that makes a zone unhealthy.")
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
    try:
        ca = Path(values.root_ca_file).read_text() if values.root_ca_file else ""
    except UnicodeDecodeError:
        raise BadFlags(f"--root-ca-file: {values.root_ca_file} is not a PEM file") from None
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
