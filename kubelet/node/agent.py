"""Registers the node, reports its status and renews its Lease.

The node is registered once. If somebody deletes the Node, it stays away until the kubelet restarts, or it
would return without its cordon and taints. Upstream: `kubelet_node_status.go`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Any

from apimachinery import objects as o
from apimachinery.api import Lease, Node
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.tasks import forever
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import LEASES, NODES
from kubeclient.rest import STRATEGIC, RestClient
from kubelet.base.supervisor import reason
from kubelet.cri.interface import Features, Runtime, RuntimeFailure
from kubelet.node.address import flaw_of
from kubelet.node.machine import Machine
from kubelet.node.status import (
    NodeSpec,
    adoption_patch,
    changes,
    conditions,
    essence,
    extended_allocatable,
    lacks_network,
    node_object,
    node_status,
    platform_labels,
    runtime_problems,
    without_stale_entries,
)
from kubelet.objects.owners import with_present_owner
from kubelet.runtime.cache import RuntimeCache

log = logging.getLogger(__name__)

LEASE_NAMESPACE = "kube-node-lease"
QUICK = 0.25  # seconds until the first repeated check of a runtime that is not ready
STARTING, NETWORK_POLL = 120.0, 0.1  # for how long, and how often, a new kubelet checks a missing network


class NodeAgent:
    """Keeps the Node object and its Lease up to date."""

    def __init__(
        self,
        client: RestClient,
        runtime: Runtime,
        cache: RuntimeCache,
        clock: Clock,
        spec: NodeSpec,
        machine: Machine,
        pressures: Callable[[], frozenset[str]],
        problems: Callable[[], list[str]],
        record_event: Callable[[str, str, str], None],
        volumes_in_use: Callable[[], list[str]] = list,
        *,
        count_devices: Callable[[dict[str, str]], tuple[dict[str, str], dict[str, str]]],
        update_every: float,
        report_every: float,
        lease_seconds: int,
        registers: bool = True,
        verifies_ips: bool = False,
        pod_cidr: str = "",
    ) -> None:
        self._configured_cidr, self._told_cidr = pod_cidr, ""
        self._registers = registers
        self._verifies_ips = verifies_ips
        self.restored_labels = platform_labels(machine)
        self.removes_stale_entries = True
        self._count_devices = count_devices
        self._client, self._runtime, self._cache, self._clock = client, runtime, cache, clock
        self._spec, self._machine, self._pressures, self._problems = spec, machine, pressures, problems
        self._record_event, self._volumes_in_use = record_event, volumes_in_use
        self._update_every, self._report_every = update_every, report_every
        self._lease_seconds = lease_seconds
        # A request on a silent connection must end in time for another try before the node counts as lost.
        self._heartbeat_timeout = min(update_every, lease_seconds)
        self._node: Node = {}
        self._lease: Lease | None = None
        self._reported: Object | None = None
        self._stored: Object = {}  # what the API made of the last report
        self._reported_at = 0.0
        self._reporting = asyncio.Lock()
        self._cordoned = False
        self._lacks_network = False
        self.ready = False
        self.features: Features | None = None  # None until the runtime has responded

    @property
    def object(self) -> Node:
        """The Node as last seen; empty before registration."""
        return self._node

    async def refresh(self) -> None:
        """Read the Node. Otherwise it is as old as the last report. Without a response it stays as it is."""
        try:
            self._node = await self._client.get(NODES, self._spec.name)
        except Exception as error:
            log.warning("node not read: %s", reason(error))

    async def register(self) -> None:
        """Create the Node, or update an existing one. Repeats until it succeeds."""
        backoff = Backoff(0.1, 7.0)
        wanted = node_object(self._spec, self._machine)
        wanted["status"] = await self._status()
        while True:
            try:
                self._node = await self._create_or_adopt(wanted)
                return
            except Exception as error:
                fields = {"node": self._spec.name, "err": reason(error)}
                log.error("Unable to register node with API server", extra=fields)
                await self._clock.sleep(backoff.next())

    async def _create_or_adopt(self, wanted: Object) -> Node:
        if not self._registers:  # someone else creates the Node and sets its labels
            return await self._client.get(NODES, self._spec.name)
        try:
            created = await self._client.create(NODES, wanted)
            log.info("Successfully registered node", extra={"node": self._spec.name})
            return created
        except StatusError as refusal:
            # Authorization and admission answer before the name is looked up, so any error may hide a 409.
            try:
                existing = await self._client.get(NODES, self._spec.name)
            except StatusError:
                raise refusal from None
        log.info("Node was previously registered", extra={"node": self._spec.name})
        patch = adoption_patch(existing, wanted)
        if patch is None:
            return existing
        return await self._client.patch(NODES, self._spec.name, patch, content_type=STRATEGIC)

    async def run(self) -> None:
        """Register the node, then report its status until cancelled."""
        await self.register()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._report_for_ever(), name="node-status")
            group.create_task(self._renew_for_ever(), name="node-lease")

    async def _renew_for_ever(self) -> None:
        period = self._lease_seconds * 0.25
        # Upstream's back-off. With a longer one, the node could turn Unknown after the API has returned.
        backoff = Backoff(0.2, 7.0)
        await forever("lease renewal", self._renew, period, jitter=0.04, backoff=backoff, clock=self._clock)

    async def _report_for_ever(self) -> None:
        period = self._update_every
        backoff = Backoff(min(0.2, period), period)
        waiting = Backoff(min(QUICK, period), period, 1.3)
        starting_until = self._clock.monotonic() + STARTING
        while True:
            try:
                await self.report()
                await self._restore_labels()
                backoff.reset()
                if self.ready:
                    waiting.reset()
                delay = self._update_every if self.ready else waiting.next()
            except Exception as error:
                log.error("Error updating node status, will retry", extra={"err": reason(error)})
                delay = backoff.next()
            if self._lacks_network and self._clock.monotonic() < starting_until:
                await self._wait_for_network(delay)
            else:
                await self._clock.sleep(delay)

    async def _restore_labels(self) -> None:
        if self.restored_labels.items() <= o.labels(self._node).items():
            return
        patch = {"metadata": {"labels": self.restored_labels}}
        async with self._client.within(self._heartbeat_timeout):
            self._node = await self._client.patch(NODES, self._spec.name, patch, content_type=STRATEGIC)

    async def _wait_for_network(self, seconds: float) -> None:
        """Sleep for `seconds`, or until the runtime has a network. It costs the API nothing."""
        end = self._clock.monotonic() + seconds
        while self._lacks_network and (left := end - self._clock.monotonic()) > 0:
            await self._clock.sleep(min(NETWORK_POLL, max(left, 0.001)))
            with contextlib.suppress(RuntimeFailure):
                self._lacks_network = lacks_network(await self._runtime.status())

    async def _status(self) -> Object:
        runtime = version = None
        images: list[Any] = []
        await self._tell_pod_cidr()
        try:
            runtime = await self._runtime.status()
            self._lacks_network = lacks_network(runtime)
            await self.read_features()
            version = await self._runtime.version()
            images = await self._runtime.list_images()
        except RuntimeFailure as error:
            log.error("Container runtime sanity check failed", extra={"err": error})
        able = self.features or Features()
        problems = runtime_problems(runtime, self._cache.healthy) + self._problems()
        old = (self._node.get("status") or {}).get("conditions") or []
        made = conditions(self._pressures(), problems, old, self._clock.now())
        self.ready = not problems
        status = node_status(self._spec, self._machine, version=version, images=images, able=able, made=made)
        status["allocatable"] |= extended_allocatable(self._node.get("status") or {})
        devices, healthy_devices = self._count_devices(o.status(self._node).get("capacity") or {})
        status["capacity"] |= devices
        status["allocatable"] |= healthy_devices
        if not self._may_report_addresses():
            del status["addresses"]
        if (used := self._volumes_in_use()) or (self._node.get("status") or {}).get("volumesInUse"):
            status["volumesInUse"] = used or None
        return status

    async def _tell_pod_cidr(self) -> None:
        """Pass the node's pod range on. containerd can write a CNI configuration from it (conf_template)."""
        ranges = ",".join(o.spec(self._node).get("podCIDRs") or ()) or self._configured_cidr
        if not ranges or ranges == self._told_cidr:
            return
        try:
            await self._runtime.set_pod_cidr(ranges)
        except RuntimeFailure as error:
            log.error("Pod CIDR update failed", extra={"err": error})
            return
        log.info("Updating Pod CIDR", extra={"originalPodCIDR": self._told_cidr, "newPodCIDR": ranges})
        self._told_cidr = ranges

    def _may_report_addresses(self) -> bool:
        # A wrong address does not stop the kubelet, because its interface may still come up.
        for ip in self._spec.ips if self._verifies_ips else ():
            if flaw := flaw_of(ip):
                fields = {"node": self._spec.name, "err": f"failed to validate nodeIP: {flaw}"}
                log.error("Failed to set some node status fields", extra=fields)
                return False
        # After registration, the cloud controller manager sets them.
        return not (self._spec.external_cloud and o.status(self._node).get("addresses"))

    async def read_features(self) -> None:
        """Read the runtime's features. Raises `RuntimeFailure`."""
        self.features = await self._runtime.features()

    async def report(self) -> None:
        """Write the status if it changed, or if it was not written for `report_every` seconds.

        It is also written if others have changed its conditions, for example because the node was regarded as
        lost while this process was suspended. Raises the client's errors.
        """
        # One at a time: an older status that arrived last would take a disk out of `volumesInUse`.
        async with self._reporting:
            await self._report()

    async def _report(self) -> None:
        # From the server's cache. If the response is old, this costs only one unnecessary patch.
        async with self._client.within(self._heartbeat_timeout):
            self._node = await self._client.get(NODES, self._spec.name, params={"resourceVersion": "0"})
        status = await self._status()
        held = self._node.get("status") or {}
        before = held.get("conditions") or []
        self._record_schedulable()
        now = self._clock.monotonic()
        if self._stands(status) and now - self._reported_at < self._report_every:
            return
        patch = without_stale_entries(status, held) if self.removes_stale_entries else status
        async with self._client.within(self._heartbeat_timeout):
            self._node = await self._client.patch(
                NODES, self._spec.name, {"status": patch}, content_type=STRATEGIC, subresource="status"
            )
        self._log_if_not_ready(status)
        self._reported, self._reported_at = status, now
        self._stored = o.status(self._node)
        for change in changes(before, status["conditions"]):
            self._record_event("Normal", change, f"Node {self._spec.name} status is now: {change}")
        boot, last = self._machine.boot_id, (held.get("nodeInfo") or {}).get("bootID")
        if last and last != boot:
            text = f"Node {self._spec.name} has been rebooted, boot id: {boot}"
            self._record_event("Warning", "Rebooted", text)

    def _log_if_not_ready(self, status: Object) -> None:
        """Log the cause with each status that is written, so when it changes and every few minutes."""
        ready = o.find_condition(status["conditions"], "Ready")
        if ready is not None and ready["status"] != "True":
            log.info("Node became not ready", extra={"node": self._spec.name, "err": ready["message"]})

    def _record_schedulable(self) -> None:
        """Record an event if someone has cordoned or uncordoned the node."""
        cordoned = bool((self._node.get("spec") or {}).get("unschedulable"))
        if cordoned != self._cordoned:
            change = "NodeNotSchedulable" if cordoned else "NodeSchedulable"
            self._record_event("Normal", change, f"Node {self._spec.name} status is now: {change}")
        self._cordoned = cordoned

    def _stands(self, status: Object) -> bool:
        """True if the last written status equals this one and the Node still has it."""
        if self._reported is None or essence(self._reported) != essence(status):
            return False
        # A restore of etcd can bring back an old capacity, or lose a volume that is in use.
        present = o.status(self._node)
        if any(present.get(field) != self._stored.get(field) for field in status if field != "conditions"):
            return False
        return all(
            o.condition_status(self._node, each["type"]) == each["status"] for each in status["conditions"]
        )

    async def _renew(self) -> None:
        """Renew the Lease. After a conflict or a timeout, the next call reads it again."""
        spec = {
            "holderIdentity": self._spec.name,
            "leaseDurationSeconds": self._lease_seconds,
            "renewTime": o.format_micro_time(self._clock.now()),
        }
        if self._lease is None:
            async with self._client.within(self._heartbeat_timeout):
                self._lease = await self._find_lease(spec)
        self._lease = with_present_owner(self._lease, self._node) or self._lease
        try:
            async with self._client.within(self._heartbeat_timeout):
                self._lease = await self._client.update(LEASES, {**self._lease, "spec": spec})
        except StatusError, TimeoutError:
            self._lease = None
            raise

    async def _find_lease(self, spec: Object) -> Lease:
        name = self._spec.name
        if found := await ignore_not_found(self._client.get(LEASES, name, LEASE_NAMESPACE)):
            return found
        # This fails if the Node was deleted. The garbage collector would only delete a new Lease again.
        self._node = await self._client.get(NODES, name)
        owner = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": self._node["metadata"]["uid"]}
        lease = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": name, "namespace": LEASE_NAMESPACE, "ownerReferences": [owner]},
            "spec": spec,
        }
        return await self._client.create(LEASES, lease, LEASE_NAMESPACE)
