"""Settings of the controllers, with the defaults of the real kube-controller-manager."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of all controllers. Durations are in seconds, rates in nodes per second."""

    concurrent_replicaset_syncs: int = 5
    concurrent_rc_syncs: int = 5
    concurrent_deployment_syncs: int = 5
    concurrent_daemonset_syncs: int = 2
    concurrent_statefulset_syncs: int = 5
    concurrent_disruption_syncs: int = 1
    concurrent_job_syncs: int = 5
    concurrent_cron_job_syncs: int = 5
    concurrent_ttl_after_finished_syncs: int = 5
    concurrent_resource_quota_syncs: int = 5
    resource_quota_sync_period: float = 300.0
    concurrent_serviceaccount_token_syncs: int = 5
    concurrent_horizontal_pod_autoscaler_syncs: int = 5
    mirroring_concurrent_service_endpoint_syncs: int = 5
    mirroring_max_endpoints_per_subset: int = 1000
    concurrent_endpoint_syncs: int = 5
    concurrent_service_endpoint_syncs: int = 5
    concurrent_namespace_syncs: int = 10
    concurrent_gc_syncs: int = 20
    concurrent_ephemeralvolume_syncs: int = 5
    pvclaimbinder_sync_period: float = 15.0
    max_endpoints_per_slice: int = 100
    terminated_pod_gc_threshold: int = 12500

    horizontal_pod_autoscaler_sync_period: float = 15.0
    horizontal_pod_autoscaler_downscale_stabilization: float = 300.0
    horizontal_pod_autoscaler_tolerance: float = 0.1
    horizontal_pod_autoscaler_cpu_initialization_period: float = 300.0
    horizontal_pod_autoscaler_initial_readiness_delay: float = 30.0

    node_monitor_period: float = 5.0
    node_monitor_grace_period: float = 50.0
    node_startup_grace_period: float = 60.0
    node_eviction_rate: float = 0.1
    secondary_node_eviction_rate: float = 0.01
    large_cluster_size_threshold: int = 50
    unhealthy_zone_threshold: float = 0.55

    allocate_node_cidrs: bool = False
    cluster_cidr: str = ""
    service_cluster_ip_range: str = ""
    node_cidr_mask_size: int = 24  # of IPv4
    node_cidr_mask_size_ipv6: int = 64
    root_ca_pem: str = ""
    signing_files: Mapping[str, tuple[str, str]] = field(default_factory=dict)  # signer -> certificate, key
    cluster_signing_duration: float = 8760 * 3600.0
    service_account_private_key_file: str = ""
    legacy_service_account_token_clean_up_period: float = 8760 * 3600.0
