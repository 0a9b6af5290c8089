"""Attach and detach: a CSI volume is attached to a node before the node's kubelet mounts it.

A VolumeAttachment is the request to the driver's attacher. The node's `status.volumesAttached` shows
the kubelet that this is done. The controller serves only nodes whose kubelet leaves this to it (`MANAGED`),
and only drivers that need it (`CSIDriver.spec.attachRequired`). `volumes.iscsi` adds iSCSI volumes.

A volume that is no longer needed is first removed from the node's status, so that no pod gets it any more,
and then detached. While the kubelet has it mounted (`status.volumesInUse`) it stays attached, unless the node
is out of service, or has not been ready for `LONGEST_UNMOUNT` since the last pod was deleted.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import (
    AttachedVolume,
    CSIDriver,
    CSIPersistentVolumeSource,
    Node,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    VolumeAttachment,
    VolumeAttachmentSpec,
)
from apimachinery.objects import AnyObject, Object, ObjectT
from componentbase.log import V2
from controllers import pods
from controllers import taints as tt
from controllers.runtime import Context, Controller, ignore_not_found, in_namespace, on_node
from controllers.volumeprotection import claims_of
from controllers.volumes import iscsi
from controllers.volumes.iscsi import SHARED
from controllers.volumes.model import refers_to
from kubeclient.informer import Informer, Write
from kubeclient.resources import (
    CSIDRIVERS,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    VOLUMEATTACHMENTS,
)

MANAGED = "volumes.kubernetes.io/controller-managed-attach-detach"
LONGEST_UNMOUNT = 360.0  # seconds; the volume may then be used elsewhere, as in Kubernetes
RETRY = 10.0  # seconds until the next attempt for a volume that is attached to another node


def csi_of(volume: PersistentVolume) -> CSIPersistentVolumeSource:
    return o.spec(volume).get("csi") or {}


def unique_name(volume: PersistentVolume) -> str:
    """The name of a volume in a node's status, as kubelet and controller use it."""
    csi = csi_of(volume)
    return f"kubernetes.io/csi/{csi.get('driver')}^{csi.get('volumeHandle')}"


def attachment_name(volume: PersistentVolume, node: str) -> str:
    """The name depends only on volume, driver and node, so that nothing is attached twice."""
    csi = csi_of(volume)
    text = f"{csi.get('volumeHandle')}{csi.get('driver')}{node}"
    return f"csi-{hashlib.sha256(text.encode()).hexdigest()}"


def attachable(volume: PersistentVolume, drivers: Mapping[str, CSIDriver]) -> bool:
    """True if the volume has to be attached. A driver without a CSIDriver object needs attaching."""
    driver = drivers.get(csi_of(volume).get("driver", ""))
    return bool(csi_of(volume)) and (driver is None or o.spec(driver).get("attachRequired") is not False)


def is_managed(node: Node) -> bool:
    return o.annotations_of(node).get(MANAGED) == "true"


def compute_wanted(
    on_it: Iterable[Pod], claims: Mapping[str, PersistentVolumeClaim], volumes: Mapping[str, PersistentVolume]
) -> dict[str, PersistentVolume]:
    """The volumes, by name, that the pods of a node use.

    A terminating pod still counts, a finished one does not.
    """
    found = {}
    for pod in on_it:
        for name in () if pods.is_finished(pod) else claims_of(pod):
            claim = claims.get(f"{o.namespace(pod)}/{name}")
            volume = volumes.get(o.spec(claim).get("volumeName", "")) if claim is not None else None
            if claim is not None and volume is not None and _is_bound_to(volume, claim):
                found[o.name(volume)] = volume
    return found


def _is_bound_to(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """False for a claim that only names the volume, which may be another claim's."""
    return o.status(claim).get("phase") == "Bound" and refers_to(volume, claim)


@dataclass(frozen=True, slots=True)
class Plan:
    """The attachments to create and to delete, and the node's new status.

    `attached` is the new `status.volumesAttached`; `blocked` volumes are attached elsewhere. `mounted` has
    the attachments that no pod needs, but whose volume the kubelet has mounted.
    """

    attach: tuple[PersistentVolume, ...] = ()
    detach: tuple[VolumeAttachment, ...] = ()
    blocked: tuple[PersistentVolume, ...] = ()
    attached: tuple[AttachedVolume, ...] = ()
    mounted: tuple[VolumeAttachment, ...] = ()


def compute_plan(
    node: str,
    state: Node | None,
    wanted: Mapping[str, PersistentVolume],
    attachments: Sequence[VolumeAttachment],
    volumes: Mapping[str, PersistentVolume],
    lost: Collection[str] = (),
) -> Plan:
    """Compare the volumes that a node needs with its attachments.

    `state` is the Node, or None when it has been deleted; `attachments` are those of all nodes. `lost` has
    the UIDs of attachments that are detached although the volume may still be mounted.
    """
    mine = {volume_of(each): each for each in attachments if o.spec(each).get("nodeName") == node}
    taken = {volume_of(each) for each in attachments if o.spec(each).get("nodeName") != node}
    missing = [volume for name, volume in wanted.items() if name not in mine]
    blocked = [v for v in missing if o.name(v) in taken and not SHARED & set(o.spec(v)["accessModes"])]
    in_use = set(_in_use(state))
    detach, held = [], []
    attached: list[AttachedVolume] = []
    for name, attachment in mine.items():
        volume = volumes.get(name)
        mounted = volume is not None and unique_name(volume) in in_use
        if o.is_terminating(attachment):
            continue
        if name not in wanted and mounted and o.uid(attachment) not in lost:
            held.append(attachment)
        elif name not in wanted:
            detach.append(attachment)
            continue
        if volume is not None and o.status(attachment).get("attached"):
            attached.append({"name": unique_name(volume), "devicePath": ""})
    return Plan(
        attach=tuple(v for v in missing if v not in blocked),
        detach=tuple(detach),
        blocked=tuple(blocked),
        attached=tuple(sorted(attached, key=lambda entry: entry["name"])),
        mounted=tuple(held),
    )


def volume_of(attachment: VolumeAttachment) -> str:
    return str((o.spec(attachment).get("source") or {}).get("persistentVolumeName") or "")


def _in_use(node: Node | None) -> Sequence[str]:
    """The volumes that a node has mounted: none if it is deleted or out of service (KEP-2268)."""
    if node is None or any(taint.get("key") == tt.OUT_OF_SERVICE for taint in tt.taints(node)):
        return ()
    return o.status(node).get("volumesInUse") or ()


class AttachDetachController(Controller):
    """Attaches and detaches the volumes of each node. The keys are nodes."""

    name: ClassVar[str] = "persistentvolume-attach-detach-controller"
    account: ClassVar[str] = "attachdetach-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, component="attachdetach-controller")
        self.nodes = self.watch(NODES, self.enqueue)
        self._blocked: set[str] = set()  # nodes that wait for a volume of another node
        self._silent: dict[str, float] = {}  # attachment -> since when its unready node should unmount it
        self._granted: dict[str, set[str]] = {}  # node -> its iSCSI volumes, which the cache may not show yet
        self.pods = self.watch(PODS, self._on_pod)
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self._on_claim)
        self.volumes = self.watch(PERSISTENTVOLUMES, self._on_volume)
        self.drivers = self.watch(CSIDRIVERS, self._on_driver)
        self._created: list[tuple[VolumeAttachment, Write]] = []
        self.attachments = ctx.informers.informer(VOLUMEATTACHMENTS)
        self.attachments.add_handler(self._on_attachment, self._on_attachment_update, self._on_detached)

    async def sync(self, key: str) -> float | None:
        node = self.nodes.store.get(key)
        self._blocked.discard(key)
        if node is not None and not is_managed(node):
            return None
        drivers, every = _by_name(self.drivers), _by_name(self.volumes)
        volumes = {name: volume for name, volume in every.items() if attachable(volume, drivers)}
        claims = {o.key(claim): claim for claim in self.claims.store.list()}
        used = compute_wanted(on_node(self.pods, key), claims, every) if node is not None else {}
        wanted = {name: volume for name, volume in used.items() if name in volumes}
        mine = self._all_attachments()
        overdue = self.clock.monotonic() - LONGEST_UNMOUNT
        lost = {uid for uid, since in self._silent.items() if since <= overdue}
        plan = compute_plan(key, node, wanted, mine, volumes, lost)
        waiting = self._watch_unmounting(node, plan, mine)
        disks, taken = self._grant_iscsi(key, node, used.values())
        attached = [*plan.attached, *({"name": name, "devicePath": ""} for name in sorted(disks))]
        if node is not None and attached != (o.status(node).get("volumesAttached") or []):
            status = {**o.status(node), "volumesAttached": attached}
            await self.client.update(NODES, o.with_status(node, status), subresource="status")
        for volume in plan.attach:
            await self._attach(volume, key)
        for attachment in plan.detach:
            options = {"preconditions": {"uid": o.uid(attachment)}}
            self.log.log(V2, "attacherDetacher.DetachVolume started", extra=_log_fields(attachment))
            await ignore_not_found(self.client.delete(VOLUMEATTACHMENTS, o.name(attachment), options=options))
        for volume in (*plan.blocked, *taken):
            self._report_blocked(key, volume)
        return RETRY if plan.blocked or taken or waiting else None

    def _all_attachments(self) -> list[VolumeAttachment]:
        """The cached attachments and those just created. Without them a taken volume would seem free."""
        self._created = [(obj, write) for obj, write in self._created if not self.attachments.has_seen(write)]
        created = [attachment for attachment, _ in self._created]
        return [each for each in (*self.attachments.store.list(), *created) if is_csi(each)]

    def _report_blocked(self, node: str, volume: PersistentVolume) -> None:
        """Name the pods that use the volume on other nodes. They are in the namespace of its claim."""
        self._blocked.add(node)
        claim = o.spec(volume).get("claimRef") or {}
        users = [
            o.name(pod)
            for pod in in_namespace(self.pods, claim.get("namespace", ""))
            if pods.node_name(pod) not in ("", node)
            and not pods.is_finished(pod)
            and claim["name"] in claims_of(pod)
        ]
        text = "Volume is already exclusively attached to one node and can't be attached to another"
        if users:
            text = f"Volume is already used by pod(s) {', '.join(sorted(users))}"
        self._report(node, o.name(volume), f'Multi-Attach error for volume "{o.name(volume)}" {text}')

    def _grant_iscsi(
        self, key: str, node: Node | None, used: Iterable[PersistentVolume]
    ) -> tuple[set[str], list[PersistentVolume]]:
        """The node's iSCSI volumes, and those that it must wait for."""
        self._granted.pop(key, None)
        wanted = [volume for volume in used if "iscsi" in o.spec(volume)]
        for pod in on_node(self.pods, key) if node is not None else ():
            wanted += [] if pods.is_finished(pod) else iscsi.inline(pod)
        others = [each for each in self.nodes.store.list() if o.name(each) != key] if wanted else []
        elsewhere = set[str]().union(*self._granted.values(), *map(iscsi.listed, others))
        disks, taken = iscsi.compute_attached(iscsi.listed(node or {}), _in_use(node), wanted, elsewhere)
        if disks:
            self._granted[key] = disks
        return disks, taken

    def _watch_unmounting(
        self, node: Node | None, plan: Plan, attachments: Sequence[VolumeAttachment]
    ) -> bool:
        """Remember how long a node that is not ready has had unneeded volumes. True if there are any."""
        for uid in self._silent.keys() - {o.uid(each) for each in attachments}:
            del self._silent[uid]
        ready = node is not None and o.condition_status(node, "Ready") == "True"
        unmounting = set() if ready else {o.uid(each) for each in plan.mounted}
        for each in attachments:
            if o.uid(each) in unmounting:
                self._silent.setdefault(o.uid(each), self.clock.monotonic())
            elif (
                node is not None and o.spec(each).get("nodeName") == o.name(node) and each not in plan.detach
            ):
                self._silent.pop(o.uid(each), None)  # the node is back, or needs the volume again
        return bool(plan.mounted) and not ready

    async def _attach(self, volume: PersistentVolume, node: str) -> None:
        spec: VolumeAttachmentSpec = {
            "attacher": csi_of(volume)["driver"],
            "nodeName": node,
            "source": {"persistentVolumeName": o.name(volume)},
        }
        body: VolumeAttachment = {"metadata": {"name": attachment_name(volume, node)}, "spec": spec}
        try:
            created = await self.client.create(VOLUMEATTACHMENTS, body)
            self._created.append((created, self.attachments.expect(created)))
            self.log.log(V2, "attacherDetacher.AttachVolume started", extra=_log_fields(body))
        except errors.StatusError as error:
            if not errors.is_already_exists(error):
                raise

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
        if pods.node_name(pod) and (any(claims_of(pod)) or iscsi.inline(pod)):
            self.queue.add(pods.node_name(pod))

    def _on_claim(self, claim: PersistentVolumeClaim) -> None:
        for pod in in_namespace(self.pods, o.namespace(claim)):
            if pods.node_name(pod) and o.name(claim) in claims_of(pod):
                self.queue.add(pods.node_name(pod))

    def _on_attachment(self, attachment: VolumeAttachment) -> None:
        self.queue.add(str(o.spec(attachment).get("nodeName", "")))

    def _on_detached(self, attachment: VolumeAttachment) -> None:
        self._on_attachment(attachment)
        for node in self._blocked:
            self.queue.add(node)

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


def is_csi(attachment: VolumeAttachment) -> bool:
    """True if the attachment has a name that this controller gives; all others are left alone."""
    return o.name(attachment).startswith("csi-") and bool(volume_of(attachment))


def _by_name(informer: Informer[ObjectT]) -> dict[str, ObjectT]:
    return {o.name(each): each for each in informer.store.list()}


def _log_fields(attachment: VolumeAttachment) -> Object:
    spec = o.spec(attachment)
    return {"volumeName": o.dig(spec, "source", "persistentVolumeName"), "node": spec.get("nodeName")}
