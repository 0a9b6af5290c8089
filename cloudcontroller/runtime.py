"""The base classes of this manager's loops: the shared ones, with its flags and the cloud as options."""

from __future__ import annotations

from dataclasses import dataclass

from cloudcontroller.cloud import Cloud
from kubeclient.manager import loops


@dataclass(frozen=True, kw_only=True)
class Options:
    """The cloud, and flags with the names of cloud-controller-manager. The flags take these defaults."""

    cloud: Cloud
    allocate_node_cidrs: bool = False
    configure_cloud_routes: bool = True
    cluster_cidr: str = ""
    route_reconciliation_period: float = 10.0
    node_monitor_period: float = 5.0
    node_status_update_frequency: float = 300.0
    concurrent_service_syncs: int = 1
    concurrent_node_lifecycle_syncs: int = 1


Context = loops.Context[Options]
Controller = loops.Controller[Options]
Periodic = loops.Periodic[Options]
