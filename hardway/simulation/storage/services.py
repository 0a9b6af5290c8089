"""Implements the effect of each CSI Controller and Node call on the simulated disks.

The methods are named after the calls. They take no time and do not check the call order, which `driver.py`
does. Nothing is really mounted: a published disk is an empty directory, or an empty file for a raw block
device.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

import grpc.aio
from grpc import StatusCode

from componentbase.csi.pb import csi_pb2 as pb
from hardway.simulation.storage.disks import MULTI_NODE, Call, Disk
from hardway.simulation.storage.objects import LOCAL, NODE_LABEL, ZONE_LABEL

Capability = pb.NodeServiceCapability.RPC
CAPABILITIES = (
    Capability.STAGE_UNSTAGE_VOLUME,
    Capability.GET_VOLUME_STATS,
    Capability.EXPAND_VOLUME,
    Capability.SINGLE_NODE_MULTI_WRITER,
)
DEFAULT_SIZE = 1 << 30
INODES = 1000
REMEMBERED = 1000  # deleted disks, calls and violations
EPHEMERAL = "csi.storage.k8s.io/ephemeral"


def rpc_error(code: StatusCode, message: str) -> grpc.aio.AioRpcError:
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), message)


class Services:
    """The CSI Controller and Node services.

    `zones` maps each node to its zone, and failed calls raise AioRpcError.
    """

    def __init__(self, zones: Mapping[str, str]) -> None:
        self.zones = zones
        self.capabilities: Collection[Capability.Type] = CAPABILITIES
        self.max_volumes = 0  # per node; 0 means unlimited
        self.disks: dict[str, Disk] = {}
        self.deleted: dict[str, Disk] = {}

    def add_disk(self, handle: str, size: int = DEFAULT_SIZE) -> Disk:
        """Create a disk that every node can reach."""
        stages = Capability.STAGE_UNSTAGE_VOLUME in self.capabilities
        self.disks[handle] = Disk(handle, size, needs_staging=stages)
        self.deleted.pop(handle, None)
        return self.disks[handle]

    def topology_of(self, node: str) -> dict[str, str]:
        return {ZONE_LABEL: self.zones[node], NODE_LABEL: node}

    def mount_points(self, node: str) -> list[str]:
        return [path for disk in (self.disks | self.deleted).values() for path in disk.mounts_on(node)]

    def reboot(self, node: str) -> None:
        """Drop all mounts of a node, as a reboot does.

        Its disks stay attached, and the mount directories remain.
        """
        for disk in (self.disks | self.deleted).values():
            disk.staged.pop(node, None)
            disk.published -= {(node, path) for path in disk.targets_on(node)}

    def _find(self, call: Call) -> Disk:
        if call.handle not in self.disks:
            raise rpc_error(StatusCode.NOT_FOUND, f"the disk {call.handle} does not exist")
        return self.disks[call.handle]

    def _find_to_unmount(self, call: Call) -> Disk:
        """Return the disk for an unmount call, even if it was deleted after a forced detach.

        That can happen while the disk's node is down.
        """
        return self.deleted.get(call.handle) or self._find(call)

    # -- the Controller service ------------------------------------------------------------------------------

    def CreateVolume(self, call: Call) -> pb.CreateVolumeResponse:
        if call.handle not in self.disks:
            created = self.add_disk(call.handle, call.request.capacity_range.required_bytes or DEFAULT_SIZE)
            created.topology = _choose_topology(call.request)
        disk = self.disks[call.handle]
        places = [pb.Topology(segments=disk.topology)] if disk.topology else []
        volume = pb.Volume(volume_id=disk.handle, capacity_bytes=disk.size, accessible_topology=places)
        return pb.CreateVolumeResponse(volume=volume)

    def DeleteVolume(self, call: Call) -> pb.DeleteVolumeResponse:
        if call.handle in self.disks:
            self.deleted[call.handle] = self.disks.pop(call.handle)
        if len(self.deleted) > REMEMBERED:
            del self.deleted[next(iter(self.deleted))]
        return pb.DeleteVolumeResponse()

    def ControllerPublishVolume(self, call: Call) -> pb.ControllerPublishVolumeResponse:
        disk = self._find(call)
        if call.node not in self.zones or not disk.topology.items() <= self.topology_of(call.node).items():
            raise rpc_error(StatusCode.NOT_FOUND, f"{call.node} cannot reach the disk {disk.handle}")
        others = [each for each in self.disks.values() if call.node in each.attached and each is not disk]
        if 0 < self.max_volumes <= len(others):
            raise rpc_error(StatusCode.RESOURCE_EXHAUSTED, f"{call.node} already has {len(others)} disks")
        if call.node not in disk.attached:
            disk.attached.add(call.node)
            disk.given_up.discard(call.node)
        return pb.ControllerPublishVolumeResponse(
            publish_context={"device": f"/dev/disk/by-id/{disk.handle}"}
        )

    def ControllerUnpublishVolume(self, call: Call) -> pb.ControllerUnpublishVolumeResponse:
        if call.handle in self.disks:
            self.disks[call.handle].attached.discard(call.node)
        return pb.ControllerUnpublishVolumeResponse()

    def ControllerExpandVolume(self, call: Call) -> pb.ControllerExpandVolumeResponse:
        disk = self._find(call)
        disk.size = max(disk.size, call.request.capacity_range.required_bytes)
        needs_node = Capability.EXPAND_VOLUME in self.capabilities
        return pb.ControllerExpandVolumeResponse(capacity_bytes=disk.size, node_expansion_required=needs_node)

    # -- the Node service ------------------------------------------------------------------------------------

    def NodeGetCapabilities(self, call: Call) -> pb.NodeGetCapabilitiesResponse:
        offered = [pb.NodeServiceCapability(rpc=Capability(type=each)) for each in self.capabilities]
        return pb.NodeGetCapabilitiesResponse(capabilities=offered)

    def NodeGetInfo(self, call: Call) -> pb.NodeGetInfoResponse:
        topology = pb.Topology(segments=self.topology_of(call.node))
        return pb.NodeGetInfoResponse(
            node_id=call.node, max_volumes_per_node=self.max_volumes, accessible_topology=topology
        )

    def NodeStageVolume(self, call: Call) -> pb.NodeStageVolumeResponse:
        disk = self._find(call)
        _require_folder(Path(call.request.staging_target_path))
        _require_access_type(call.request.volume_capability)
        disk.staged[call.node] = call.request.staging_target_path
        disk.file_system_size = disk.file_system_size or disk.size
        return pb.NodeStageVolumeResponse()

    def NodeUnstageVolume(self, call: Call) -> pb.NodeUnstageVolumeResponse:
        disk = self._find_to_unmount(call)
        if disk.staged.get(call.node) == call.request.staging_target_path:
            del disk.staged[call.node]
        return pb.NodeUnstageVolumeResponse()

    def NodePublishVolume(self, call: Call) -> pb.NodePublishVolumeResponse:
        if call.request.volume_context.get(EPHEMERAL) == "true":
            inline = Disk(call.handle, DEFAULT_SIZE, needs_attaching=False, needs_staging=False)
            self.disks.setdefault(call.handle, inline)
        disk = self._find(call)
        target = Path(call.request.target_path)
        _require_folder(target.parent)
        _require_access_type(call.request.volume_capability)
        if call.request.volume_capability.HasField("block"):
            target.write_bytes(b"")
        else:
            target.mkdir(exist_ok=True)
        disk.published.add((call.node, str(target)))
        disk.file_system_size = disk.file_system_size or disk.size
        return pb.NodePublishVolumeResponse()

    def NodeUnpublishVolume(self, call: Call) -> pb.NodeUnpublishVolumeResponse:
        target = Path(call.request.target_path)
        self._find_to_unmount(call).published.discard((call.node, str(target)))
        if target.is_dir():
            target.rmdir()
        else:
            target.unlink(missing_ok=True)
        return pb.NodeUnpublishVolumeResponse()

    def NodeExpandVolume(self, call: Call) -> pb.NodeExpandVolumeResponse:
        disk = self._find(call)
        disk.file_system_size = disk.size
        return pb.NodeExpandVolumeResponse(capacity_bytes=disk.size)

    def NodeGetVolumeStats(self, call: Call) -> pb.NodeGetVolumeStatsResponse:
        size = self._find(call).file_system_size
        used = size // 16  # the overhead of a file system that has only its root directory
        space = pb.VolumeUsage(total=size, used=used, available=size - used, unit=pb.VolumeUsage.BYTES)
        inodes = pb.VolumeUsage(total=INODES, used=1, available=INODES - 1, unit=pb.VolumeUsage.INODES)
        return pb.NodeGetVolumeStatsResponse(usage=[space, inodes])


def _choose_topology(request: pb.CreateVolumeRequest) -> dict[str, str]:
    """Return the topology labels for a new volume.

    A multi-node volume is a file share that all nodes can access, so it gets none.
    """
    preferred = request.accessibility_requirements.preferred
    is_shared = any(each.access_mode.mode in MULTI_NODE for each in request.volume_capabilities)
    if is_shared or not preferred:
        return {}
    label = NODE_LABEL if request.parameters.get(LOCAL) == "true" else ZONE_LABEL
    return {label: preferred[0].segments[label]}


def _require_folder(path: Path) -> None:
    if not path.is_dir():
        raise rpc_error(StatusCode.INVALID_ARGUMENT, f"the caller has not created the folder {path.name}")


def _require_access_type(capability: pb.VolumeCapability) -> None:
    if capability.WhichOneof("access_type") is None:
        raise rpc_error(StatusCode.INVALID_ARGUMENT, "the access type is missing")
