"""Creates the parts of one kubelet and connects them. `agent.py` runs them.

No part imports the kubelet. Each gets only the parts and functions that it uses, so a test can run it alone.
Some need each other: the workers read the runtime's cache, and the cache wakes the workers. The part that is
created first then gets a function, which looks up the other only when it is called.

Invariant: creating the parts starts no task, and calls neither the API nor the runtime.

Upstream: `NewMainKubelet` in kubelet.go.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from apimachinery import objects as o
from apimachinery.api import Node, Pod, Service
from apimachinery.objects import AnyObject
from apimachinery.qos import qos_class
from componentbase import features, wellknown
from componentbase.clock import TimerClock
from componentbase.log import V2
from componentbase.tasks import Background
from kubeclient.events import EventRecorder
from kubeclient.informer import Informer
from kubeclient.resources import PODS, SERVICES
from kubeclient.rest import RestClient
from kubeclient.store import Store
from kubelet.base import metrics
from kubelet.base.pluginmanager import PluginHandler, PluginManager
from kubelet.config.settings import Settings
from kubelet.cri.interface import Features, Handler, Runtime
from kubelet.devices.manager import DeviceManager
from kubelet.dra.drivers import Drivers
from kubelet.dra.manager import ClaimManager
from kubelet.linux import cgroups
from kubelet.linux.driver import CgroupDriver
from kubelet.linux.userns import UserRanges
from kubelet.node import reserved
from kubelet.node.agent import NodeAgent
from kubelet.node.describe import describe_for_api, describe_for_pods
from kubelet.node.evictionmanager import EvictionManager, configured_thresholds
from kubelet.node.imagegc import Policy
from kubelet.node.inhibitor import ShutdownManager
from kubelet.node.machine import Machine, inspect, security_modules
from kubelet.node.shutdown import NOT_READY
from kubelet.node.status import allocatable
from kubelet.objects import projectors
from kubelet.objects.podcertificates import PodCertificates
from kubelet.objects.source import TTL, Objects
from kubelet.objects.trustbundles import TrustBundles
from kubelet.objects.watched import Watched
from kubelet.pods.environment import Sources
from kubelet.pods.resources import cgroup_of_pods, cgroup_parent
from kubelet.pods.spec import about_container
from kubelet.pods.static import is_static
from kubelet.runtime.cache import RuntimeCache
from kubelet.runtime.interrupted import Interrupted
from kubelet.runtime.logfiles import LogFiles
from kubelet.runtime.rates import Rates
from kubelet.sync.actions import ActionRunner
from kubelet.sync.admitting import Admitter
from kubelet.sync.configuring import ConfigBuilder, termination_message_file
from kubelet.sync.executor import Executor
from kubelet.sync.housekeeping import Housekeeping
from kubelet.sync.images import ImagePuller
from kubelet.sync.manifests import Manifests
from kubelet.sync.manifesturl import ManifestUrl
from kubelet.sync.mounting import Mounting
from kubelet.sync.podsync import PodSyncer
from kubelet.sync.prober import RunAction, act
from kubelet.sync.probeworkers import Probes
from kubelet.sync.pullrecords import PullRecords
from kubelet.sync.reporting import StatusReporter
from kubelet.sync.resizing import Resizer
from kubelet.sync.startlimit import PrioritySemaphore, starts_at_once
from kubelet.sync.statuses import StatusManager
from kubelet.sync.stopping import Stopper
from kubelet.sync.workers import PodWorkers
from kubelet.volumes import selinux
from kubelet.volumes.attachments import Attachments
from kubelet.volumes.csi import registration
from kubelet.volumes.csi.records import Records
from kubelet.volumes.csi.volumes import CsiVolumes
from kubelet.volumes.expansion import Expander
from kubelet.volumes.intree.volumes import InTreeVolumes
from kubelet.volumes.manager import VolumeManager
from kubelet.volumes.mounter import Mounter
from kubelet.volumes.reconciler import Reconciler
from ociimage import pullrecords

log = logging.getLogger(__name__)


class PodSource(Protocol):
    """The part of a pod informer that the kubelet uses. Simulated nodes share one real informer."""

    @property
    def synced(self) -> bool: ...

    @property
    def store(self) -> Store[Pod]: ...

    def add_handler(
        self,
        on_add: Callable[[Pod], None],
        on_update: Callable[[Pod, Pod], None],
        on_delete: Callable[[Pod], None],
    ) -> object: ...

    async def run(self) -> None: ...


class Parts(ABC):
    """The parts of a kubelet. A simulated node replaces those that would touch the machine."""

    node_agent_type: type[NodeAgent] = NodeAgent
    has_substitutes = True
    executor_type: type[Executor] = Executor
    config_builder_type: type[ConfigBuilder] = ConfigBuilder
    claim_manager_type: type[ClaimManager] = ClaimManager
    probes_type: type[Probes] = Probes
    run_action: RunAction = staticmethod(act)

    def __init__(
        self,
        settings: Settings,
        client: RestClient,
        runtime: Runtime,
        clock: TimerClock,
        tasks: Background,
        event_client: RestClient | None = None,
        heartbeat_client: RestClient | None = None,
    ) -> None:
        """Events can have a client with its own rate limit, so that a flood of them delays no status.

        The Node and its Lease can have one without a limit, so that a busy node does not look dead.
        """
        self._heartbeat_client = heartbeat_client or client
        self.settings = settings
        self.client = client
        self.runtime = runtime
        self.clock = clock
        self._tasks = tasks
        self.recorder = EventRecorder(event_client or client, "kubelet", settings.node_name)
        self.pod_informer, self.service_informer = self._make_informers()
        self._create_node_parts()
        self._create_pod_parts()
        if problem := self.node_facts.host_dns_error:
            log.warning("%s", problem)
            self.record_node_event("Warning", "CheckLimitsForResolvConf", problem)

    def _create_node_parts(self) -> None:
        self.machine: Machine = self._inspect_machine()
        self.spec = describe_for_api(self.settings, self.machine)
        self.node_facts = describe_for_pods(self.settings, self.machine)
        self.allocatable = allocatable(self.spec, self.machine)
        self._share_of_pods = reserved.of_all_pods(self.settings.config, self.machine, self.allocatable)
        self.cgroup_driver = CgroupDriver(lambda: self._runtime_features().systemd_cgroups)
        self.cache = RuntimeCache(
            self.runtime,
            self.clock,
            self._wake_pod,
            self._termination_message_file,
            Interrupted(self.settings.root),
        )
        self.rates = Rates(self.clock.now())
        self.devices = DeviceManager(self.settings.root, self.clock, self._tasks, self._needs_devices)
        dra_drivers = Drivers(self.settings.node_name, self.client, self.clock, self._tasks)
        self.claims = self.claim_manager_type(self.settings.root, self.client, dra_drivers)
        self.node = self._make_node_agent()

    def _create_pod_parts(self) -> None:
        config = self.settings.config
        self.objects = self._make_objects()
        self.pod_certificates = PodCertificates(
            self.client,
            self.clock,
            self._tasks,
            lambda: self.node.object,
            self.recorder.event,
            self._wake_pod,
        )
        self.csi = self._make_csi()
        self.plugin_manager = self._make_plugin_manager(self.csi) if self.csi else None
        self.volume_reconciler = self._make_volume_reconciler(self.csi) if self.csi else None
        self.volumes = self._make_volumes()
        self.images = self._make_image_puller(self.settings.root / pullrecords.DIRECTORY)
        self.probes = self.probes_type(
            self.runtime,
            self.clock,
            self._tasks,
            self._wake_pod,
            self._record_container_warning,
            self.run_action,
        )
        self.manifests = self._make_manifests()
        self.statuses = self._make_statuses()
        syncer = self._make_syncer()
        self.executor = syncer.executor
        self.workers = PodWorkers(
            syncer, self.statuses, self.recorder, self.clock, self._tasks, self.handle_pod_update
        )
        # These three end pods, so they need the workers.
        self.eviction_manager = self._make_eviction_manager()
        self.shutdown = self._make_shutdown_manager()
        self.housekeeping = Housekeeping(
            config,
            self.runtime,
            self.cache,
            self.workers,
            self.volumes,
            self.cgroup_driver,
            self.clock,
            self.executor.logs,
        )

    # -- what the agent does for the parts -------------------------------------------------------------------

    @abstractmethod
    def handle_pod_update(self, pod: Pod) -> None: ...

    @abstractmethod
    async def delete_api_object(self, pod: Pod) -> None: ...

    @abstractmethod
    async def forget_pod(self, pod: Pod) -> None: ...

    # -- the node --------------------------------------------------------------------------------------------

    def _inspect_machine(self) -> Machine:
        return inspect(self.settings.root)

    def _make_node_agent(self) -> NodeAgent:
        config = self.settings.config
        return self.node_agent_type(
            self._heartbeat_client,
            self.runtime,
            self.cache,
            self.clock,
            self.spec,
            self.machine,
            pressures=lambda: self.eviction_manager.conditions,
            problems=lambda: [NOT_READY] if self.shutdown.shutting_down else [],
            record_event=self.record_node_event,
            volumes_in_use=lambda: self.volume_reconciler.in_use() if self.volume_reconciler else [],
            count_devices=self._count_further_resources,
            update_every=config.node_status_update,
            report_every=config.node_status_report,
            lease_seconds=config.node_lease_seconds,
            registers=config.register_node,
            pod_cidr=config.pod_cidr,
            verifies_ips=self.settings.verifies_node_ips,
        )

    def _count_further_resources(self, reported: dict[str, str]) -> tuple[dict[str, str], dict[str, str]]:
        """Capacity and allocatable beyond what the machine shows. `reported` is the Node's capacity."""
        return self.devices.registry.count_devices(reported)

    def _make_eviction_manager(self) -> EvictionManager:
        config = self.settings.config
        images = Policy(
            config.image_gc_high, config.image_gc_low, config.image_minimum_age, config.image_maximum_age
        )
        return EvictionManager(
            self.runtime,
            self.cache,
            self.clock,
            self.machine,
            self.settings.root,
            self.workers,
            thresholds=configured_thresholds(config),
            hold=config.eviction_hold,
            images=images,
            find_cgroup=self._find_cgroup if config.cgroups_per_qos else None,
            record_event=lambda reason, message: self.record_node_event("Warning", reason, message),
        )

    def _find_cgroup(self, pod: Pod | None) -> str:
        """The path of a pod's cgroup; for None, that of all pods."""
        root = self.node_facts.cgroup_root
        name = cgroup_of_pods(root) if pod is None else cgroup_parent(root, o.uid(pod), qos_class(pod))
        return self.cgroup_driver.path(name)

    def _make_image_puller(self, records_directory: Path | None) -> ImagePuller:
        config = self.settings.config
        records = None
        if config.pull_verification != "NeverVerify" and features.enabled("KubeletEnsureSecretPulledImages"):
            records = PullRecords(records_directory, Path(wellknown.IMAGE_ARCHIVES, pullrecords.DIRECTORY))
        return ImagePuller(
            self.runtime,
            self.clock,
            config.parallel_pulls,
            config.pull_qps,
            config.pull_burst,
            records,
            self.settings.login_files,
            has_substitutes=self.has_substitutes,
        )

    def _make_shutdown_manager(self) -> ShutdownManager:
        return ShutdownManager(
            self.settings.config.shutdown_periods,
            self.workers,
            lambda uid: self.cache.view(uid).alive,
            self.node.report,
            self.clock,
        )

    def record_node_event(self, event_type: str, reason: str, message: str) -> None:
        name = self.settings.node_name
        log.log(V2, "Recording event message for node", extra={"node": name, "event": reason})
        # The Node may not exist yet. `kubectl describe node` also finds events with its name as their uid.
        uid = o.dig(self.node.object, "metadata", "uid") or name
        node: Node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "uid": uid}}
        self.recorder.event(node, event_type, reason, message)

    def all_pods_are_known(self) -> bool:
        """False after a start, while a pod without a worker may only not have been read yet."""
        return self.pod_informer.synced and self.manifests.scanned

    def _needs_devices(self, uid: str) -> bool:
        if self.workers.find_pod(uid) is None:
            return not self.all_pods_are_known()
        return not self.workers.has_ended(uid)

    def _may_use_devices(self, uid: str) -> bool:
        """A pod that is gone from the API can still have containers, whose devices must stay prepared."""
        return self._needs_devices(uid) or self.cache.view(uid).alive

    def _runtime_features(self) -> Features:
        return self.node.features or Features()

    def _handler_features(self, name: str) -> Handler:
        """What the runtime can do for one RuntimeClass. An old runtime reports no handlers at all."""
        return self._runtime_features().handlers.get(name, Handler())

    # -- where pods and their data come from -----------------------------------------------------------------

    def _make_informers(self) -> tuple[PodSource, Informer[Service]]:
        # The API server filters, so a node never sees the pods of other nodes.
        pods: Informer[Pod] = Informer(
            self.client, PODS, field_selector=f"spec.nodeName={self.settings.node_name}"
        )
        return pods, Informer(self.client, SERVICES)

    def _make_manifests(self) -> Manifests:
        config, name = self.settings.config, self.settings.node_name
        url = ManifestUrl(config.static_pod_url, config.static_pod_headers, name)
        return Manifests(
            config.static_pod_path,
            name,
            self.client,
            node_object=lambda: self.node.object,
            on_pod=self.handle_pod_update,
            on_gone=lambda pod: self.workers.remove_pod(pod),
            on_mirror=self._report_again,
            terminating=self._has_predecessor,
            url=url if config.static_pod_url else None,
        )

    def _report_again(self, uid: str) -> None:
        self.statuses.resend(uid)
        self.workers.wake_pod(uid)

    def _has_predecessor(self, pod: Pod) -> bool:
        """True while an earlier version of a static pod is terminating. Both may need the same port."""
        # The uid is a hash of the file, so a file that is moved away and back gives the same one.
        if self.workers.find_pod(o.uid(pod)) is not None:
            return True
        return any(is_static(other) and o.key(other) == o.key(pod) for other in self.workers.known_pods())

    def _make_objects(self) -> Objects:
        """The source of ConfigMaps and Secrets: a watch of each, a cache that expires, or plain requests."""
        strategy = self.settings.config.change_detection
        watched = None
        if strategy == "Watch":
            watched = Watched(self.client, self._tasks, lambda uid: self.workers.retry_failed_starts(uid))
        ttl = 0.0 if strategy == "Get" else TTL
        return Objects(self.client, self.clock, watched, ttl)

    def downward_sources(self, pod: Pod) -> Sources:
        """What a pod can learn about itself and its cluster through variables and downwardAPI volumes."""
        status = self.statuses.latest_status(pod)
        return Sources(
            services=self.service_informer.store.list(),
            pod_ips=tuple(entry["ip"] for entry in status.get("podIPs") or []),
            host_ips=self.settings.node_ips,
            allocatable=self.allocatable,
        )

    def _make_csi(self) -> CsiVolumes | None:
        name, config = self.settings.node_name, self.settings.config
        return CsiVolumes(
            Records(self.settings.root, name),
            registration.Drivers(self.client, self.objects, self.clock, lambda: self.node.object),
            Attachments(self.client, self.clock, name, self.node.report, config.controller_attaches),
            self.objects,
        )

    def _make_mounters(self, csi: CsiVolumes) -> list[Mounter]:
        root, name = self.settings.root, self.settings.node_name
        return [csi, InTreeVolumes(root, name, csi.attachments, self.objects, self._may_run_containers)]

    def _may_run_containers(self, uid: str) -> bool:
        return self._needs_devices(uid) or any(each.alive for each in self.cache.view(uid).containers)

    def _make_volume_reconciler(self, csi: CsiVolumes) -> Reconciler:
        return Reconciler(
            self._make_mounters(csi),
            Expander(self.client, self.clock, self.recorder.event),
            lambda: self.node.object,
            self.node.report,
            self.clock,
            self._tasks,
        )

    def _make_plugin_manager(self, csi: CsiVolumes) -> PluginManager:
        handlers: dict[str, PluginHandler] = {
            "CSIPlugin": csi.drivers,
            "DRAPlugin": self.claims.drivers,
            "DevicePlugin": self.devices.registry,
        }
        return PluginManager(self.settings.root, handlers, lambda: bool(self.node.object), self.clock)

    def _make_volumes(self) -> VolumeManager:
        return VolumeManager(
            self.settings.root,
            self.objects,
            self.downward_sources,
            lambda: o.labels(self.node.object),
            self.volume_reconciler,
            selinux.file_context(),
            projectors.enabled(TrustBundles(self.client, self._tasks, self._wake_pod), self.pod_certificates),
        )

    # -- the sync of a pod -----------------------------------------------------------------------------------

    def _make_syncer(self) -> PodSyncer:
        logs = self._make_log_files()
        stopper = Stopper(self.runtime, self.recorder, self.clock, logs, self.run_action)
        executor = self._make_executor(stopper, logs)
        admitter = self._make_admitter()
        resizer = self._make_resizer(admitter, self.volumes.pod_dir)
        reporter = self._make_reporter(resizer)
        return PodSyncer(
            cache=self.cache,
            admitter=admitter,
            mounting=Mounting(self.volumes, self.recorder, self.clock, self._tasks),
            volumes=self.volumes,
            claims=self.claims,
            actions=self._make_action_runner(executor, stopper, resizer, reporter),
            executor=executor,
            stopper=stopper,
            resizer=resizer,
            probes=self.probes,
            reporter=reporter,
            statuses=self.statuses,
            cleanup=self,
            recorder=self.recorder,
            clock=self.clock,
            host_ips=self.settings.node_ips,
            resync_period=self.settings.config.sync_frequency,
        )

    def _make_admitter(self) -> Admitter:
        return Admitter(
            node=self.node,
            devices=self.devices,
            allocatable=self.allocatable,
            allowed_sysctls=self.settings.config.allowed_sysctls,
            security_modules=security_modules(),
            active_pods=lambda: self.workers.active_pods(),
            evict_pod=lambda *arguments: self.workers.evict_pod(*arguments),
            pressure_conditions=lambda: self.eviction_manager.conditions,
            is_shutting_down=lambda: self.shutdown.shutting_down,
            recorder=self.recorder,
            clock=self.clock,
        )

    def _make_action_runner(
        self, executor: Executor, stopper: Stopper, resizer: Resizer, reporter: StatusReporter
    ) -> ActionRunner:
        return ActionRunner(
            cache=self.cache,
            executor=executor,
            stopper=stopper,
            resizer=resizer,
            probes=self.probes,
            reporter=reporter,
            recorder=self.recorder,
            clock=self.clock,
            host_ips=self.settings.node_ips,
            max_crash_backoff=self.settings.config.crash_max,
        )

    def _make_executor(self, stopper: Stopper, logs: LogFiles) -> Executor:
        configs = self.config_builder_type(
            node=self.node_facts,
            objects=self.objects,
            devices=self.devices,
            claims=self.claims,
            runtime_has_cdi=lambda: self._runtime_features().cdi,
            cgroup_driver=self.cgroup_driver,
            user_ranges=UserRanges(self.volumes.root, self.spec.max_pods, self.settings.config.users_per_pod),
            pod_dir=self.volumes.pod_dir,
            volume_groups=self.volumes.groups,
            volumes_keeping_labels=self.volumes.keeps_labels,
            downward_sources=self.downward_sources,
            handler_features=self._handler_features,
        )
        return self.executor_type(
            runtime=self.runtime,
            images=self.images,
            configs=configs,
            claims=self.claims,
            objects=self.objects,
            stopper=stopper,
            logs=logs,
            run_action=self.run_action,
            start_limit=PrioritySemaphore(starts_at_once(self.machine.cpus)),
            node=self.node_facts,
            recorder=self.recorder,
            tasks=self._tasks,
        )

    def _make_resizer(self, admitter: Admitter, pod_dir: Callable[[str], Path] | None) -> Resizer:
        return Resizer(
            self.runtime,
            admitter.check_resize,
            self._set_cgroup_limits,
            self.recorder,
            self.clock,
            self.node_facts.rules,
            pod_dir,
        )

    def _make_reporter(self, resizer: Resizer) -> StatusReporter:
        return StatusReporter(
            statuses=self.statuses,
            probes=self.probes,
            resizer=resizer,
            clock=self.clock,
            host_ips=self.settings.node_ips,
            runtime_name=self.settings.runtime_name,
            default_handler=lambda: self._handler_features(""),
            devices=self.devices,
            claims=self.claims,
        )

    def _make_statuses(self) -> StatusManager:
        return StatusManager(self.client, self.clock, self.manifests.address)

    def _make_log_files(self) -> LogFiles:
        return LogFiles(self.settings.log_root, self.settings.log_links)

    def _wake_pod(self, uid: str) -> None:
        self.workers.wake_pod(uid)

    def _termination_message_file(self, uid: str, container: str, attempt: int) -> Path:
        return termination_message_file(self.volumes.pod_dir(uid), container, attempt)

    def _record_container_warning(self, pod: AnyObject, container: str, reason: str, message: str) -> None:
        self.recorder.event(about_container(pod, container), "Warning", reason, message)

    async def _set_cgroup_limits(self, pod: Pod, before_resize: Pod | None) -> None:
        """Create or update the cgroups of all pods, of the QoS classes and of this pod. Raises OSError."""
        if not self.settings.config.cgroups_per_qos:
            return
        root, rules = self.node_facts.cgroup_root, self.node_facts.rules

        def limits_of(sized: Pod) -> cgroups.Limits:
            return cgroups.with_memory_qos(cgroups.of_pod(sized["spec"], rules), sized, rules)

        # A class's share of the CPU is the sum over its pods, so each pod changes it.
        tiers = cgroups.of_tiers(self.workers.active_pods(), self._share_of_pods, rules)
        metrics.MEMORY_MIN.set(tiers[""].memory_min - tiers[""].memory_low)
        metrics.MEMORY_LOW.set(tiers[""].memory_low)
        groups = {cgroup_of_pods(root, tier): limits for tier, limits in tiers.items()}
        limits = limits_of(pod)
        if before_resize is not None:
            # Some containers still have the old size, and others get the new one. Both must fit.
            limits = cgroups.widest(limits, limits_of(before_resize))
        groups[cgroup_parent(root, o.uid(pod), qos_class(pod))] = limits
        with metrics.CGROUP_SECONDS.labels("create" if before_resize is None else "update").time():
            await self.cgroup_driver.apply(groups)
