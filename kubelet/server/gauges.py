"""`/metrics`: the counters of the process, and gauges that are computed for each request."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from prometheus_client import CollectorRegistry, Gauge

from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase import metrics, version
from kubelet.base.metrics import UNSUFFIXED_COUNTERS
from kubelet.config.certificates import CLIENT, CertificateStore, serving
from kubelet.pods.lifecycle import Deletion, WorkerState
from kubelet.pods.resize import priority_bucket
from kubelet.pods.spec import used_volumes
from kubelet.pods.static import CONFIG_SOURCE, is_static

if TYPE_CHECKING:
    from kubelet.agent import Kubelet

Sample = tuple[str, str, Mapping[str, str], float]
"""A name, its help text, labels and a value."""

LIFECYCLES = {
    WorkerState.SYNCING: "sync",
    WorkerState.TERMINATING: "terminating",
    WorkerState.TERMINATED: "terminated",
}
# The labels `config` and `static` of a worker.
ORIGINS = (
    ("desired", ""),
    ("desired", "true"),
    ("orphan", ""),
    ("orphan", "true"),
    ("runtime_only", "unknown"),
)
VOLUME_GAUGES = {
    "available_bytes": "availableBytes",
    "capacity_bytes": "capacityBytes",
    "used_bytes": "usedBytes",
    "inodes": "inodes",
    "inodes_free": "inodesFree",
    "inodes_used": "inodesUsed",
}


def _of_pods(kubelet: Kubelet) -> Iterator[Sample]:
    views, pods = [kubelet.cache.view(uid) for uid in kubelet.cache.uids()], kubelet.workers.active_pods()
    yield "kubelet_node_name", "The node's name.", {"node": kubelet.settings.node_name}, 1
    yield "kubernetes_build_info", "The version.", version.build_labels(), 1
    yield "kubelet_running_pods", "Pods with a ready sandbox.", {}, sum(bool(view.sandbox) for view in views)
    states = Counter(each.state for view in views for each in view.containers)
    for state in {"running", *states}:
        yield "kubelet_running_containers", "Containers by state.", {"container_state": state}, states[state]
    for static in (False, True):
        count = sum(is_static(pod) is static for pod in pods)
        yield (
            "kubelet_active_pods",
            "Admitted pods that have not terminated.",
            {"static": "true" * static},
            count,
        )
    for (signer, state), count in kubelet.pod_certificates.states().items():
        labels = {"signer_name": signer, "state": state}
        yield "kubelet_podcertificate_states", "podCertificate sources of projected volumes.", labels, count
    plugins = Counter(kubelet.volumes.plugins())
    missing = sum(len(used_volumes(pod["spec"])) for pod in pods) - plugins.total()
    for state, counts in (("actual", plugins), ("desired", plugins + Counter({"n/a": missing}))):
        for plugin, count in counts.items():
            labels = {"plugin_name": plugin, "state": f"{state}_state_of_world"}
            yield "volume_manager_total_volumes", "Volumes that are set up, and wanted.", labels, count


def _of_workers(kubelet: Kubelet) -> Iterator[Sample]:
    states = kubelet.workers.states()
    working = Counter((state, _origin(pod, deletion)) for pod, state, deletion in states)
    for state, lifecycle in LIFECYCLES.items():
        for config, static in ORIGINS:
            labels = {"config": config, "lifecycle": lifecycle, "static": static}
            yield "kubelet_working_pods", "Pods that have a worker.", labels, working[state, (config, static)]
    from_api = sum(working[state, ("desired", "")] for state in WorkerState)
    for static, count in (("", from_api), ("true", len(kubelet.manifests.wanted_pods()))):
        yield "kubelet_desired_pods", "Pods that the kubelet is told to run.", {"static": static}, count
    yield "kubelet_mirror_pods", "Mirror pods of this node.", {}, kubelet.manifests.count_mirrors()


def _of_resizes(kubelet: Kubelet) -> Iterator[Sample]:
    resizes = kubelet.workers.resizes()
    in_progress = sum(resize.in_progress for _, resize in resizes)
    yield "kubelet_pod_in_progress_resizes", "Resizes that are allocated, but not applied.", {}, in_progress
    pending = Counter((priority_bucket(pod), each.refusal.reason) for pod, each in resizes if each.refusal)
    for (bucket, reason), count in pending.items():
        labels = {"priority_bucket": bucket, "reason": reason.lower()}
        yield "kubelet_pod_pending_resizes", "Resizes that are deferred or infeasible.", labels, count


def _origin(pod: Pod, deletion: Deletion) -> tuple[str, str]:
    if CONFIG_SOURCE not in o.annotations_of(pod):
        return "runtime_only", "unknown"  # housekeeping has found its containers
    config = "orphan" if deletion is Deletion.DONE else "desired"
    return config, "true" if is_static(pod) else ""


async def _of_claims(kubelet: Kubelet) -> list[Sample]:
    pods = kubelet.workers.active_pods()
    found = await asyncio.gather(*(kubelet.volumes.usage(pod, only_claims=True) for pod in pods))
    return [
        (
            f"kubelet_volume_stats_{name}",
            "A figure of the volume of a claim.",
            {"namespace": pod["metadata"]["namespace"], "persistentvolumeclaim": usage.claim},
            usage.stats[figure],
        )
        for pod, usages in zip(pods, found, strict=True)
        for usage in usages
        for name, figure in VOLUME_GAUGES.items()
        if figure in usage.stats
    ]


def _of_certificates(kubelet: Kubelet) -> list[Sample]:
    """As in Kubernetes, only the certificates that the kubelet renews itself have a gauge. Blocking."""
    settings = kubelet.settings
    purposes = {}
    if settings.config.rotate_certificates:
        purposes["client"] = CLIENT
    if settings.config.server_tls_bootstrap:
        purposes["server"] = serving(settings.node_name, settings.node_ips)
    samples: list[Sample] = []
    for side, purpose in purposes.items():
        seconds = CertificateStore(settings.certificates, purpose).seconds_left(kubelet.clock.now())
        name = f"kubelet_certificate_manager_{side}_ttl_seconds"
        samples.append((name, "The time until the certificate expires.", {}, seconds))
    return samples


async def kubelet_metrics(kubelet: Kubelet) -> bytes:
    """All metrics in the Prometheus format."""
    registry, gauges = CollectorRegistry(), dict[str, Gauge]()
    certificates = await asyncio.to_thread(_of_certificates, kubelet)
    samples = [*certificates, *await _of_claims(kubelet), *_of_pods(kubelet), *_of_workers(kubelet)]
    samples += _of_resizes(kubelet)
    for name, text, labels, value in samples:
        if name not in gauges:
            gauges[name] = Gauge(name, text, tuple(labels), registry=registry)
        (gauges[name].labels(**labels) if labels else gauges[name]).set(value)
    counters = metrics.render()
    for name in UNSUFFIXED_COUNTERS:
        counters = counters.replace(f"# TYPE {name} gauge".encode(), f"# TYPE {name} counter".encode())
    return counters + metrics.render(registry)
