"""kube-scheduler: flags, wiring, and running until it is stopped."""

from __future__ import annotations

import asyncio
import logging
import os
import random
import socket
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import fields, replace
from functools import partial
from pathlib import Path

from apimachinery.api import Namespace, Node, Pod
from apimachinery.objects import AnyObject
from componentbase import commonflags, features, tasks, tracingflags, wellknown
from componentbase import log as logs
from componentbase.flags import Flags, Values
from componentbase.health import Health
from componentbase.version import GIT_VERSION, VERSION_LINE
from componentbase.zpages import Pages, WithPages
from kubeclient import secureserving, transport
from kubeclient.eventseries import SeriesRecorder
from kubeclient.fence import FencedTransport
from kubeclient.informer import Informer, InformerFactory
from kubeclient.leaderelection import LeaderElector, LeaseLost
from kubeclient.resources import (
    CSIDRIVERS,
    CSINODES,
    CSISTORAGECAPACITIES,
    DEVICECLASSES,
    DEVICETAINTRULES,
    NAMESPACES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODDISRUPTIONBUDGETS,
    PODS,
    REPLICASETS,
    REPLICATIONCONTROLLERS,
    RESOURCECLAIMS,
    RESOURCESLICES,
    SERVICES,
    STATEFULSETS,
    STORAGECLASSES,
    VOLUMEATTACHMENTS,
)
from kubeclient.rest import RestClient
from scheduler import metrics
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.config import Configuration, default_profile, load
from scheduler.devices.inventory import Inventory
from scheduler.explain import Archive
from scheduler.framework import Profile
from scheduler.loop import SchedulingLoop
from scheduler.pluginargs import ConfigError
from scheduler.podinfo import PodInfo, pod_key
from scheduler.queue import SchedulingQueue
from scheduler.resourcemetrics import WithResourceMetrics
from scheduler.serving import Debug
from scheduler.workloads import Workloads

log = logging.getLogger(__name__)

COMPONENT = "kube-scheduler"
ELECTION = f"{COMPONENT}/leader-election"


def declare_flags() -> Flags:
    flags = Flags(COMPONENT, "Assigns pods to nodes.", version=VERSION_LINE)
    flags.string("config", "", "KubeSchedulerConfiguration file")
    flags.string("kubeconfig", "", "kubeconfig of the apiserver (default: the pod's service account)")
    flags.number("kube-api-qps", 0.0, "requests per second to the API, without --config; 0 means no limit")
    flags.integer("kube-api-burst", 100, "requests at once when --kube-api-qps is set")
    LeaderElector.add_flags(flags, COMPONENT)
    secureserving.add_flags(flags, wellknown.SCHEDULER_PORT)
    commonflags.add_logging(flags)
    tracingflags.add_flags(flags)
    commonflags.add_delegating(flags, tolerates_lookup_failure=True)
    flags.ignore(commonflags.GO_TUNING, "pod-max-in-unschedulable-pods-duration=5m")
    flags.refuse("write-config-to=")
    return flags


def configuration(values: Values) -> Configuration:
    """The file of `--config`, with what the flags override. Raises ConfigError."""
    if values.config:
        config = load(Path(values.config))
        unused = [name for name in ("kube-api-qps", "kube-api-burst") if values.changed(name)]
        notes = (*config.notes, *(f"--{name} has no effect: --config decides" for name in unused))
        config = replace(config, notes=notes)
    else:
        config = Configuration((default_profile(),), qps=values.kube_api_qps, burst=values.kube_api_burst)
    if not config.kubeconfig and not values.kubeconfig and not values.master:
        try:
            transport.load("")
        except transport.NotInCluster as error:
            missing = "neither --kubeconfig nor clientConnection.kubeconfig was specified"
            raise ConfigError(f"{missing}, and there is no in-cluster configuration: {error}") from None
    election = {
        field.name: getattr(values, f"leader_elect_{field.name}")
        for field in fields(config.leader_election)
        if values.changed(f"leader-elect-{field.name.replace('_', '-')}")
    }
    return replace(config, leader_election=replace(config.leader_election, **election))


def main(argv: Sequence[str]) -> int:
    """Run the scheduler; returns the exit code."""
    values = declare_flags().parse(argv)
    logs.setup("scheduler", values.v, format=values.logging_format)
    tracingflags.apply(COMPONENT, values)
    with features.configured(values.feature_gates, values.emulated_version):
        return _configure_and_run(values)


def _configure_and_run(values: Values) -> int:
    try:
        config = configuration(values)
    except ConfigError as error:
        print(f"{COMPONENT}: {error}", file=sys.stderr)
        return 1
    log.info("Starting", extra={"version": GIT_VERSION})
    for note in config.notes:
        log.info("configuration: %s", note)
    tasks.collect_garbage_rarely()
    return tasks.run(lambda: _run(values, config))


async def _run(values: Values, config: Configuration) -> None:
    kubeconfig = config.kubeconfig or values.kubeconfig
    target = transport.load(kubeconfig, values.master)
    election = RestClient(target, user_agent=ELECTION)  # rate-limited bindings must not delay the renewal
    elector = _elector(election, values, config)
    fenced = FencedTransport(transport.open_transport(target), elector.fence) if elector else None
    async with (
        election,
        RestClient(target, user_agent=COMPONENT) as client,
        # A client of its own: rate-limited bindings must not delay the access reviews of the secure port.
        RestClient(
            target, user_agent=COMPONENT, qps=config.qps, burst=config.burst, transport=fenced
        ) as writer,
    ):
        profiles = {profile.scheduler_name: profile for profile in config.profiles}
        cluster = Cluster(Columns(), _make_queue(config, profiles), profiles)
        factory = _watch(client, cluster)
        recorder = SeriesRecorder(writer, socket.gethostname())
        archive = Archive()
        loop = SchedulingLoop(writer, cluster, profiles, recorder, random.Random(), archive)
        pods: Informer[Pod] = factory.informer(PODS)
        pods.add_handler(on_add=lambda pod: archive.forget(pod_key(pod)))
        health = WithResourceMetrics(Health(), pods.store.list)
        why = Debug(health, lambda key: archive.why(key, cluster.columns, cluster.nominated))

        async with asyncio.TaskGroup() as group:
            if values.secure_port:
                # Without --client-ca-file, the CA of the kubeconfig verifies client certificates.
                client_ca = transport.load_ca(kubeconfig, values.master)
                app = WithPages(why, Pages(COMPONENT, values.texts()), sets_verbosity=True)
                serving = secureserving.serve(app, values, socket.gethostname(), client, client_ca)
                group.create_task(serving, name="secure-port")
            group.create_task(recorder.run(), name="events")
            group.create_task(factory.run(), name="informers")  # a standby keeps its caches up to date
            await factory.until_synced(COMPONENT)
            await _schedule(loop, elector, config)


def _make_queue(config: Configuration, profiles: Mapping[str, Profile]) -> SchedulingQueue:
    """The one queue of all profiles."""

    def run_pre_enqueue_plugins(pod: PodInfo) -> str | None:
        stopwatch = metrics.Stopwatch(pod.scheduler_name)
        reason = profiles[pod.scheduler_name].reason_to_gate(pod)
        stopwatch.finish("PreEnqueue")  # upstream counts a gated pod as a success too
        return reason

    sort_key = config.profiles[0].queue_sort.sort_key
    queue = SchedulingQueue(time.monotonic, run_pre_enqueue_plugins, sort_key, config.backoff)
    metrics.watch_queue(queue)
    return queue


async def _schedule(loop: SchedulingLoop, elector: LeaderElector | None, config: Configuration) -> None:
    """Run the loop. With leader election it runs only while this process leads. Raises LeaseLost."""

    async def lead() -> None:
        log.info("scheduling")
        await loop.run(elector.fence if elector else None)

    if elector:
        await elector.run(lead)
        raise LeaseLost(config.leader_election.resource_name)
    await lead()


def _watch(client: RestClient, cluster: Cluster) -> InformerFactory:
    factory = InformerFactory(client)
    namespaces: Informer[Namespace] = factory.informer(NAMESPACES)
    namespaces.add_handler(cluster.add_namespace, cluster.update_namespace, cluster.delete_namespace)
    nodes: Informer[Node] = factory.informer(NODES)
    nodes.add_handler(cluster.add_node, cluster.update_node, cluster.delete_node)
    pods: Informer[Pod] = factory.informer(PODS)
    pods.add_handler(cluster.add_pod, cluster.update_pod, cluster.delete_pod)
    pods.add_handler(
        before_list=cluster.before_pod_list, after_list=partial(cluster.after_pod_list, pods.store.get)
    )
    _follow(factory.informer(PODDISRUPTIONBUDGETS), cluster.set_budget, cluster.delete_budget)
    _watch_workloads(factory, cluster.columns.workloads)
    _watch_devices(factory, cluster.columns.devices)
    _follow(factory.informer(PERSISTENTVOLUMECLAIMS), cluster.set_claim, cluster.delete_claim)
    _follow(factory.informer(PERSISTENTVOLUMES), cluster.set_volume, cluster.delete_volume)
    _follow(factory.informer(STORAGECLASSES), cluster.set_storage_class, cluster.delete_storage_class)
    _follow(factory.informer(CSINODES), cluster.set_csi_node, cluster.delete_csi_node)
    _follow(factory.informer(CSIDRIVERS), cluster.set_csi_driver, cluster.delete_csi_driver)
    _follow(factory.informer(CSISTORAGECAPACITIES), cluster.set_capacity, cluster.delete_capacity)
    _follow(factory.informer(VOLUMEATTACHMENTS), cluster.set_attachment, cluster.delete_attachment)
    return factory


def _watch_devices(factory: InformerFactory, devices: Inventory) -> None:
    _follow(factory.informer(DEVICECLASSES), devices.set_class, devices.delete_class)
    _follow(factory.informer(RESOURCESLICES), devices.set_slice, devices.delete_slice)
    if features.enabled("DRADeviceTaintRules"):
        _follow(factory.informer(DEVICETAINTRULES), devices.set_taint_rule, devices.delete_taint_rule)
    claims = factory.informer(RESOURCECLAIMS)
    _follow(claims, devices.set_claim, devices.delete_claim)
    claims.add_handler(
        before_list=devices.before_claim_list, after_list=partial(devices.after_claim_list, claims.store.get)
    )


def _watch_workloads(factory: InformerFactory, workloads: Workloads) -> None:
    _follow(factory.informer(SERVICES), workloads.set_service, workloads.remove_service)
    for gvr in (REPLICASETS, STATEFULSETS, REPLICATIONCONTROLLERS):
        on_set = partial(workloads.set_owner, gvr.kind)
        _follow(factory.informer(gvr), on_set, partial(workloads.remove_owner, gvr.kind))


def _follow[ObjectT: AnyObject](
    informer: Informer[ObjectT], on_set: Callable[[ObjectT], None], on_delete: Callable[[ObjectT], None]
) -> None:
    """Handle additions and updates with one function, which needs only the new object."""
    informer.add_handler(on_set, lambda _, new: on_set(new), on_delete)


def _elector(client: RestClient, values: Values, config: Configuration) -> LeaderElector | None:
    election = config.leader_election
    if not (election.leader_elect and values.leader_elect):
        return None
    return LeaderElector(
        client,
        namespace=election.resource_namespace,
        name=election.resource_name,
        identity=f"{socket.gethostname()}_{os.getpid()}_{os.urandom(4).hex()}",
        lease_duration=election.lease_duration,
        renew_deadline=election.renew_deadline,
        retry_period=election.retry_period,
    )
