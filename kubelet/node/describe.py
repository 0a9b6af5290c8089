"""Combines the kubelet's settings with what it has found out about its machine."""

from __future__ import annotations

import mmap

from apimachinery import nodefeatures
from componentbase import features, version
from kubelet.config.settings import Settings
from kubelet.linux import cgroups
from kubelet.node.machine import Machine, resolver
from kubelet.node.status import NodeSpec, allocatable
from kubelet.pods.config import NodeFacts
from kubelet.pods.resources import Rules, whole


def describe_for_api(settings: Settings, machine: Machine) -> NodeSpec:
    """What the Node object says about this node."""
    config = settings.config
    max_pods = config.max_pods
    if config.pods_per_core:
        max_pods = min(max_pods, config.pods_per_core * machine.cpus)
    return NodeSpec(
        settings.node_name,
        settings.node_ips,
        config.port,
        max_pods,
        version.GIT_VERSION,
        (config.system_reserved, config.kube_reserved),
        config.taints,
        settings.external_cloud,
        settings.provider_id,
        settings.not_isolated,
        config.max_images,
        config.controller_attaches,
        config.eviction_hard,
        settings.labels,
        _declared_features(),
        machine.in_user_namespace if features.enabled("KubeletInUserNamespace") else None,
    )


def _declared_features() -> list[str]:
    if not features.enabled("NodeDeclaredFeatures"):
        return []
    declared = list(nodefeatures.DECLARED)
    if not features.enabled(nodefeatures.RESTART_ALL):
        declared.remove(nodefeatures.RESTART_ALL)
    return declared


def describe_for_pods(settings: Settings, machine: Machine) -> NodeFacts:
    """What goes into the configuration of every sandbox and container on this node."""
    config = settings.config
    has_memory_qos = features.enabled("MemoryQoS") and cgroups.version() == 2
    rules = Rules(
        memory_capacity=machine.memory,
        cpu_quota=config.cpu_quota,
        cpu_period=round(config.cpu_period * 1_000_000),
        oom_group=cgroups.version() == 2 and not config.single_process_oom_kill,
        swap=cgroups.swap_version(),
        swap_capacity=machine.swap if config.limited_swap else 0,
        pids=config.pod_pids if config.pod_pids > 0 else cgroups.UNLIMITED,
        memory_throttling=(config.memory_throttling or 0.0) if has_memory_qos else 0.0,
        protects_memory=has_memory_qos and config.memory_reservation == "TieredReservation",
        allocatable_memory=whole(allocatable(describe_for_api(settings, machine), machine)["memory"]),
        page_size=mmap.PAGESIZE,
    )
    try:
        host_dns, host_dns_error = resolver(config.resolv_conf), ""
    except OSError as error:
        host_dns = (), (), ()
        host_dns_error = (
            f"The kubelet could not read its resolvConf {config.resolv_conf} at its start: {error.strerror}. "
            "Pods get no name server or search domain from that file"
        )
    return NodeFacts(
        name=settings.node_name,
        ips=settings.node_ips,
        cluster_dns=config.cluster_dns,
        cluster_domain=config.cluster_domain,
        host_dns=host_dns,
        host_dns_error=host_dns_error,
        cgroup_root=config.cgroup_root,
        log_root=settings.log_root,
        rules=rules,
        seccomp_default=config.seccomp_default,
    )
