"""Attach and detach: a disk is attached to a node before the node's kubelet mounts it.

A VolumeAttachment is the request to the driver's attacher. The node's `status.volumesAttached` shows
the kubelet that this is done. The controller serves only nodes whose kubelet leaves this to it (`MANAGED`),
and only drivers that need it (`CSIDriver.spec.attachRequired`).

`volumes/attachments.py` has the record of a disk, and chooses the next step. Caches can lag, so whatever
gives a disk away is first confirmed by the API.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import (
    Node,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    VolumeAttachment,
    VolumeAttachmentSpec,
)
from apimachinery.objects import AnyObject
from apimachinery.persistentvolumes import refers_to
from componentbase.csi.volumes import CSI, ISCSI, State, driver_and_handle, plugin_of
from componentbase.log import V2
from controllers import pods
from controllers.runtime import Context, Controller, ignore_not_found, in_namespace, on_node
from controllers.volumeprotection import claims_of
from controllers.volumes import attachments
from controllers.volumes.attachments import Record, Step, key_of, next_step
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import (
    CSIDRIVERS,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    VOLUMEATTACHMENTS,
)

MANAGED = "volumes.kubernetes.io/controller-managed-attach-detach"
RETRY = 10.0  # seconds between two looks at a disk that waits for a kubelet, an attacher or another node
ATTACH_TIMEOUT = 120.0  # seconds after which pods get an event about a silent attacher

Records = dict[str, Record]
"""The records of one node, by their keys."""


def is_managed(node: Node) -> bool:
    return o.annotations_of(node).get(MANAGED) == "true"


def volume_of(attachment: VolumeAttachment) -> str:
    return str((o.spec(attachment).get("source") or {}).get("persistentVolumeName") or "")


def is_csi(attachment: VolumeAttachment) -> bool:
    """True if the attachment has a name that this controller gives; all others are left alone."""
    return o.name(attachment).startswith("csi-") and bool(volume_of(attachment))


class AttachDetachController(Controller):
    """Attaches and detaches the disks of each node. The keys are nodes."""

    name: ClassVar[str] = "persistentvolume-attach-detach-controller"
    account: ClassVar[str] = "attachdetach-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, component="attachdetach-controller")
        self._records: dict[str, Records] = {}  # by node
        self._blocked: set[str] = set()  # nodes that wait for a disk of another node
        self.nodes = self.watch(NODES, self.enqueue)
        self.pods = self.watch(PODS, self._on_pod)
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self._on_claim)
        self.volumes = self.watch(PERSISTENTVOLUMES, self._on_volume)
        self.drivers = self.watch(CSIDRIVERS, self._on_driver)
        self.attachments = ctx.informers.informer(VOLUMEATTACHMENTS)
        self.attachments.add_handler(self._on_attachment, self._on_attachment_update, self._on_detached)

    async def sync(self, key: str) -> float | None:
        node = self.nodes.store.get(key)
        self._blocked.discard(key)
        if node is not None and not is_managed(node) and key not in self._records:
            return None
        records = self._records.setdefault(key, {})
        self._find_attachments(key, node, records)
        await self._read_attachments(records)
        self._observe(key, node, records)
        if any(next_step(record) in (Step.DETACH, Step.FORGET) for record in records.values()):
            # The kubelet may have reported a mount that the cache does not show yet.
            node = await ignore_not_found(self.client.get(NODES, key))
            self._observe(key, node, records)

        # A disk leaves the list before it is detached. If the kubelet claims it first, this write fails.
        await self._write_list(node, records)
        await self._take_steps(key, node, records)
        if not records:
            del self._records[key]
        is_settled = all(record.pods and record.attached is State.YES for record in records.values())
        return None if is_settled and key not in self._blocked else RETRY

    # -- the records -----------------------------------------------------------------------------------------

    def _find_attachments(self, node_name: str, node: Node | None, records: Records) -> None:
        """Make records for what an earlier controller has begun."""
        for attachment in self.attachments.store.list():
            if o.spec(attachment).get("nodeName") == node_name and is_csi(attachment):
                records.setdefault(o.name(attachment), Record(o.name(attachment)))
        for disk in attachments.listed(node):
            if plugin_of(disk) in (CSI, ISCSI):
                key = key_of(disk, node_name)
                records.setdefault(key, Record(key)).disk = disk

    async def _read_attachments(self, records: Records) -> None:
        for record in records.values():
            if record.has_attacher:
                # The cache may lack one that was just created, perhaps by a request without a response.
                cached = None if record.is_detaching else self.attachments.store.get(record.key)
                record.attachment = cached or await ignore_not_found(
                    self.client.get(VOLUMEATTACHMENTS, record.key)
                )

    def _observe(self, node_name: str, node: Node | None, records: Records) -> None:
        """Update the records. It never waits, so two nodes cannot both find a disk free."""
        self._note_pods(node_name, records, may_attach=node is not None and is_managed(node))
        for disk in attachments.in_use(node):
            if record := records.get(key_of(disk, node_name)):
                record.disk = disk
        for record in list(records.values()):
            attachments.observe(record, node, self.clock.monotonic())
            if next_step(record) is Step.ATTACH and self._is_taken(record, node_name):
                del records[record.key]
                self._report_blocked(node_name, record)

    def _note_pods(self, node_name: str, records: Records, *, may_attach: bool) -> None:
        """A pod wants a disk until it has finished or is gone, whatever becomes of its claim."""
        active = [pod for pod in on_node(self.pods, node_name) if not pods.is_finished(pod)]
        active_uids = {o.uid(pod) for pod in active}
        for record in records.values():
            record.pods &= active_uids if self._needs_attaching(record.disk) else set()
        for pod in active:
            for volume in self._volumes_of(pod):
                disk = attachments.disk_of(volume)
                key = key_of(disk, node_name)
                if self._needs_attaching(disk) and (may_attach or key in records):
                    record = records.setdefault(key, Record(key))
                    record.disk = disk
                    record.volume = volume
                    record.pods.add(o.uid(pod))

    def _volumes_of(self, pod: Pod) -> Iterator[PersistentVolume]:
        yield from attachments.inline_volumes(pod)
        for name in claims_of(pod):
            claim = self.claims.store.get(f"{o.namespace(pod)}/{name}")
            if claim is None or o.status(claim).get("phase") != "Bound":
                continue
            volume = self.volumes.store.get(o.spec(claim).get("volumeName", ""))
            # A claim can name a volume that is another claim's.
            if volume is not None and refers_to(volume, claim):
                yield volume

    def _needs_attaching(self, disk: str) -> bool:
        """A driver without a CSIDriver object needs attaching."""
        if plugin_of(disk) != CSI:
            return plugin_of(disk) == ISCSI
        driver = self.drivers.store.get(driver_and_handle(disk)[0])
        return driver is None or o.spec(driver).get("attachRequired") is not False

    def _is_taken(self, record: Record, node_name: str) -> bool:
        """True if the disk is for one node, and another one may have it."""
        if attachments.is_shared(record.volume or {}):
            return False
        disk = record.disk
        holders = {name for name, records in self._records.items() if key_of(disk, name) in records}
        # After a restart, the other node may not have had its turn yet.
        for attachment in self.attachments.store.list():
            other = str(o.spec(attachment).get("nodeName"))
            if o.name(attachment) == key_of(disk, other):
                holders.add(other)
        holders |= {o.name(node) for node in self.nodes.store.list() if disk in attachments.listed(node)}
        return bool(holders - {node_name})

    # -- the steps -------------------------------------------------------------------------------------------

    async def _write_list(self, node: Node | None, records: Records) -> None:
        disks = sorted(record.disk for record in records.values() if attachments.is_listed(record))
        if node is not None and disks != attachments.listed(node):
            entries = [{"name": disk, "devicePath": ""} for disk in disks]
            await self.client.update_status(NODES, node, {**o.status(node), "volumesAttached": entries})

    async def _take_steps(self, node_name: str, node: Node | None, records: Records) -> None:
        """One disk whose request is refused does not hold up the others."""
        refusal = None
        for record in list(records.values()):
            try:
                match next_step(record):
                    case Step.ATTACH if record.has_attacher and node is not None:
                        await self._attach(record, node_name)
                    case Step.DETACH:
                        await self._detach(record, node_name)
                    case Step.FORGET:
                        del records[record.key]
                        self._wake_with_blocked(node_name)
                    case _:
                        self._report_if_overdue(record, node_name)
            except errors.StatusError as error:
                refusal = error
        if refusal is not None:
            raise refusal

    async def _attach(self, record: Record, node_name: str) -> None:
        volume_name = o.name(record.volume or {})
        if attachments.disk_of(self.volumes.store.get(volume_name) or {}) != record.disk:
            return  # the attacher finds the disk by this name, which is gone or now means another one
        spec: VolumeAttachmentSpec = {
            "attacher": driver_and_handle(record.disk)[0],
            "nodeName": node_name,
            "source": {"persistentVolumeName": volume_name},
        }
        record.attached = State.UNCERTAIN
        fields = {"volumeName": volume_name, "node": node_name}
        self.log.log(V2, "attacherDetacher.AttachVolume started", extra=fields)
        attachment = {"metadata": {"name": record.key}, "spec": spec}
        await ignore_already_exists(self.client.create(VOLUMEATTACHMENTS, attachment))

    async def _detach(self, record: Record, node_name: str) -> None:
        record.is_detaching = True
        record.attached = State.UNCERTAIN
        fields = {"volumeName": volume_of(record.attachment or {}) or record.disk, "node": node_name}
        if record.mounted is State.NO:
            self.log.log(V2, "attacherDetacher.DetachVolume started", extra=fields)
        else:
            self.log.warning(
                "attacherDetacher.DetachVolume started by force: it may be mounted", extra=fields
            )
        if record.attachment is not None:
            await ignore_not_found(self.client.delete_object(VOLUMEATTACHMENTS, record.attachment))

    # -- events ----------------------------------------------------------------------------------------------

    def _report_if_overdue(self, record: Record, node_name: str) -> None:
        now = self.clock.monotonic()
        has_error = o.status(record.attachment or {}).get("attachError")
        if not record.pods or record.attached is not State.UNCERTAIN or has_error:
            record.attach_deadline = None
        elif record.attach_deadline is None:
            record.attach_deadline = now + ATTACH_TIMEOUT
        elif record.attach_deadline <= now:
            record.attach_deadline = now + ATTACH_TIMEOUT
            driver, handle = driver_and_handle(record.disk)
            volume = o.name(record.volume or {})
            why = f"timed out waiting for external-attacher of {driver} CSI driver to attach volume {handle}"
            self._report(node_name, volume, f'AttachVolume.Attach failed for volume "{volume}" : {why}')

    def _report_blocked(self, node: str, record: Record) -> None:
        """Name the pods that use the volume on other nodes. They are in the namespace of its claim."""
        self._blocked.add(node)
        volume = record.volume or {}
        claim = o.spec(volume).get("claimRef") or {}
        users = [
            o.name(pod)
            for pod in in_namespace(self.pods, claim.get("namespace", ""))
            if pods.node_name(pod) not in ("", node)
            and not pods.is_finished(pod)
            and claim["name"] in claims_of(pod)
        ]
        text = "Volume is already exclusively attached to one node, "
        text += "waiting on detach before it can be attached to another node"
        if users:
            text = f"Volume is already used by pod(s) {', '.join(sorted(users))}"
        self._report(node, o.name(volume), f'Waiting for detach for volume "{o.name(volume)}" {text}')

    def _report(self, node: str, volume: str, message: str, *, good: bool = False) -> None:
        """Record an event on every pod of the node that uses the volume."""
        reason, kind = ("SuccessfulAttachVolume", "Normal") if good else ("FailedAttachVolume", "Warning")
        for pod in on_node(self.pods, node):
            for name in claims_of(pod):
                claim = self.claims.store.get(f"{o.namespace(pod)}/{name}")
                if claim is not None and o.spec(claim).get("volumeName") == volume:
                    self.event(pod, PODS, reason, message, kind)

    # -- waking up -------------------------------------------------------------------------------------------

    def _on_pod(self, pod: Pod) -> None:
        if pods.node_name(pod) and (any(claims_of(pod)) or attachments.inline_volumes(pod)):
            self.queue.add(pods.node_name(pod))

    def _on_claim(self, claim: PersistentVolumeClaim) -> None:
        for pod in in_namespace(self.pods, o.namespace(claim)):
            if pods.node_name(pod) and o.name(claim) in claims_of(pod):
                self.queue.add(pods.node_name(pod))

    def _on_attachment(self, attachment: VolumeAttachment) -> None:
        self.queue.add(str(o.spec(attachment).get("nodeName", "")))

    def _on_detached(self, attachment: VolumeAttachment) -> None:
        self._wake_with_blocked(str(o.spec(attachment).get("nodeName", "")))

    def _wake_with_blocked(self, node_name: str) -> None:
        """A disk has left this node, so others may get it now."""
        for name in (node_name, *sorted(self._blocked)):
            self.queue.add(name)

    def _on_volume(self, volume: PersistentVolume) -> None:
        if claim := o.spec(volume).get("claimRef"):
            self._on_claim(
                {"metadata": {"namespace": claim.get("namespace", ""), "name": claim.get("name", "")}}
            )

    def _on_driver(self, _: AnyObject) -> None:
        for node in self.nodes.store.list():
            self.enqueue(node)

    def _on_attachment_update(self, old: VolumeAttachment, new: VolumeAttachment) -> None:
        self._on_attachment(new)
        node, volume = str(o.spec(new).get("nodeName", "")), volume_of(new)
        if o.status(new).get("attached") and not o.status(old).get("attached"):
            self._report(node, volume, f'AttachVolume.Attach succeeded for volume "{volume}" ', good=True)
        failed = o.status(new).get("attachError")
        if failed and failed != o.status(old).get("attachError"):
            why = failed.get("message", "")
            self._report(node, volume, f'AttachVolume.Attach failed for volume "{volume}" : {why}')
