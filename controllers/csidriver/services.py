"""The CSI services of the driver: Identity, Controller and Node, for the volumes of one node.

The specification has a gRPC status code for each kind of refusal. The node stages a volume by a bind mount,
and publishes it by another one.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import grpc

from componentbase import version
from componentbase.csi.pb import csi_pb2 as pb
from controllers.csidriver import store
from controllers.csidriver.store import Full, NoSuchVolume, Refused, Store, VolumeConflict

TOPOLOGY = "topology.csi.hardway.dev/node"
EPHEMERAL = "csi.storage.k8s.io/ephemeral"
SIZE = "size"  # attribute of an inline volume
DEFAULT_SIZE = 1 << 30
_Mode = pb.VolumeCapability.AccessMode
_ONE_NODE = {
    _Mode.SINGLE_NODE_WRITER,
    _Mode.SINGLE_NODE_READER_ONLY,
    _Mode.SINGLE_NODE_SINGLE_WRITER,
    _Mode.SINGLE_NODE_MULTI_WRITER,
}


class Invalid(Exception):
    """The request lacks a field or asks for something that this driver does not have."""


CODES = {
    Invalid: grpc.StatusCode.INVALID_ARGUMENT,
    NoSuchVolume: grpc.StatusCode.NOT_FOUND,
    Refused: grpc.StatusCode.FAILED_PRECONDITION,
    VolumeConflict: grpc.StatusCode.ALREADY_EXISTS,
    Full: grpc.StatusCode.RESOURCE_EXHAUSTED,
    OSError: grpc.StatusCode.INTERNAL,
}


def with_status[Response](
    call: Callable[[Any, Any], Response],
) -> Callable[[Any, Any, grpc.ServicerContext], Response]:
    """A method of a service. Its exceptions become the status codes of the specification."""

    @functools.wraps(call)
    def method(self: Any, request: Any, context: grpc.ServicerContext) -> Response:
        try:
            return call(self, request)
        except tuple(CODES) as error:
            code = next(code for kind, code in CODES.items() if isinstance(error, kind))
            context.abort(code, str(error))

    return method


def needed(request: Any, *names: str) -> None:
    """Raise `Invalid` if a required field is missing."""
    for name in names:
        if not getattr(request, name):
            raise Invalid(f"{name} is missing")


def check_usage(capabilities: Iterable[pb.VolumeCapability]) -> None:
    """Raise `Invalid` if a volume is to be used in a way that a directory of one node cannot offer."""
    for each in capabilities:
        if each.HasField("block"):
            raise Invalid("block volumes are not supported: the volumes are directories")
        if each.access_mode.mode not in _ONE_NODE:
            mode = _Mode.Mode.Name(each.access_mode.mode)
            raise Invalid(f"access mode {mode} is not supported: each volume is on one node")


class Identity:
    def __init__(self, name: str) -> None:
        self._name = name

    @with_status
    def GetPluginInfo(self, request: Any) -> pb.GetPluginInfoResponse:
        return pb.GetPluginInfoResponse(name=self._name, vendor_version=version.GIT_VERSION)

    @with_status
    def GetPluginCapabilities(self, request: Any) -> pb.GetPluginCapabilitiesResponse:
        service, growth = pb.PluginCapability.Service, pb.PluginCapability.VolumeExpansion
        offered = [
            pb.PluginCapability(service=service(type=service.CONTROLLER_SERVICE)),
            pb.PluginCapability(service=service(type=service.VOLUME_ACCESSIBILITY_CONSTRAINTS)),
            pb.PluginCapability(volume_expansion=growth(type=growth.ONLINE)),
        ]
        return pb.GetPluginCapabilitiesResponse(capabilities=offered)

    @with_status
    def Probe(self, request: Any) -> pb.ProbeResponse:
        return pb.ProbeResponse()


class Controller:
    """Creates, expands and deletes volumes."""

    def __init__(self, volumes: Store, node: str) -> None:
        self._store, self._here = volumes, pb.Topology(segments={TOPOLOGY: node})

    @with_status
    def ControllerGetCapabilities(self, request: Any) -> pb.ControllerGetCapabilitiesResponse:
        rpc = pb.ControllerServiceCapability.RPC
        kinds = (rpc.CREATE_DELETE_VOLUME, rpc.GET_CAPACITY, rpc.EXPAND_VOLUME, rpc.SINGLE_NODE_MULTI_WRITER)
        offered = [pb.ControllerServiceCapability(rpc=rpc(type=kind)) for kind in kinds]
        return pb.ControllerGetCapabilitiesResponse(capabilities=offered)

    @with_status
    def CreateVolume(self, request: pb.CreateVolumeRequest) -> pb.CreateVolumeResponse:
        needed(request, "name", "volume_capabilities")
        check_usage(request.volume_capabilities)
        for name in sorted(request.parameters):
            raise Invalid(f"parameter {name!r} is not supported")
        if request.HasField("volume_content_source"):
            raise Invalid("volumes with content from elsewhere are not supported")
        wanted = request.accessibility_requirements.requisite
        if wanted and self._here not in wanted:
            raise Full("this driver creates volumes only on its own node")
        size = request.capacity_range
        made = self._store.create(request.name, size.required_bytes or DEFAULT_SIZE, size.limit_bytes)
        volume = pb.Volume(volume_id=request.name, capacity_bytes=made.size, accessible_topology=[self._here])
        return pb.CreateVolumeResponse(volume=volume)

    @with_status
    def DeleteVolume(self, request: pb.DeleteVolumeRequest) -> pb.DeleteVolumeResponse:
        needed(request, "volume_id")
        self._store.delete(request.volume_id)
        return pb.DeleteVolumeResponse()

    def ControllerPublishVolume(self, request: Any, context: grpc.ServicerContext) -> None:
        context.abort(grpc.StatusCode.UNIMPLEMENTED, "these volumes need no attaching")

    ControllerUnpublishVolume = ControllerPublishVolume

    @with_status
    def ControllerExpandVolume(
        self, request: pb.ControllerExpandVolumeRequest
    ) -> pb.ControllerExpandVolumeResponse:
        needed(request, "volume_id")
        grown = self._store.expand(request.volume_id, request.capacity_range.required_bytes)
        return pb.ControllerExpandVolumeResponse(
            capacity_bytes=grown.size, node_expansion_required=grown.usable < grown.size
        )

    @with_status
    def ValidateVolumeCapabilities(
        self, request: pb.ValidateVolumeCapabilitiesRequest
    ) -> pb.ValidateVolumeCapabilitiesResponse:
        needed(request, "volume_id", "volume_capabilities")
        self._store.describe(request.volume_id)
        try:
            check_usage(request.volume_capabilities)
        except Invalid as error:
            return pb.ValidateVolumeCapabilitiesResponse(message=str(error))
        same = pb.ValidateVolumeCapabilitiesResponse.Confirmed(
            volume_context=request.volume_context, volume_capabilities=request.volume_capabilities
        )
        return pb.ValidateVolumeCapabilitiesResponse(confirmed=same)

    @with_status
    def GetCapacity(self, request: pb.GetCapacityRequest) -> pb.GetCapacityResponse:
        elsewhere = request.HasField("accessible_topology") and request.accessible_topology != self._here
        return pb.GetCapacityResponse(available_capacity=0 if elsewhere else self._store.free())


class Node:
    """Mounts volumes on this node."""

    def __init__(self, volumes: Store, node: str) -> None:
        self._store, self._node = volumes, node

    @with_status
    def NodeGetInfo(self, request: Any) -> pb.NodeGetInfoResponse:
        here = pb.Topology(segments={TOPOLOGY: self._node})
        return pb.NodeGetInfoResponse(node_id=self._node, accessible_topology=here)

    @with_status
    def NodeGetCapabilities(self, request: Any) -> pb.NodeGetCapabilitiesResponse:
        rpc = pb.NodeServiceCapability.RPC
        kinds = (
            rpc.STAGE_UNSTAGE_VOLUME,
            rpc.GET_VOLUME_STATS,
            rpc.EXPAND_VOLUME,
            rpc.SINGLE_NODE_MULTI_WRITER,
        )
        offered = [pb.NodeServiceCapability(rpc=rpc(type=kind)) for kind in kinds]
        return pb.NodeGetCapabilitiesResponse(capabilities=offered)

    @with_status
    def NodeStageVolume(self, request: pb.NodeStageVolumeRequest) -> pb.NodeStageVolumeResponse:
        needed(request, "volume_id", "staging_target_path", "volume_capability")
        check_usage([request.volume_capability])
        self._store.describe(request.volume_id)
        store.bind(self._store.data(request.volume_id), Path(request.staging_target_path))
        return pb.NodeStageVolumeResponse()

    @with_status
    def NodeUnstageVolume(self, request: pb.NodeUnstageVolumeRequest) -> pb.NodeUnstageVolumeResponse:
        needed(request, "volume_id", "staging_target_path")
        store.release(Path(request.staging_target_path))
        return pb.NodeUnstageVolumeResponse()

    @with_status
    def NodePublishVolume(self, request: pb.NodePublishVolumeRequest) -> pb.NodePublishVolumeResponse:
        needed(request, "volume_id", "target_path", "volume_capability")
        check_usage([request.volume_capability])
        if request.volume_context.get(EPHEMERAL) == "true":
            self._store.create(request.volume_id, _size(request.volume_context), ephemeral=True)
            source = self._store.data(request.volume_id)
        else:
            needed(request, "staging_target_path")
            self._store.describe(request.volume_id)
            source = Path(request.staging_target_path)
            if not store.is_mounted(source):
                raise Refused(f"volume {request.volume_id} is not staged at {source}")
        store.bind(source, Path(request.target_path), read_only=request.readonly)
        return pb.NodePublishVolumeResponse()

    @with_status
    def NodeUnpublishVolume(self, request: pb.NodeUnpublishVolumeRequest) -> pb.NodeUnpublishVolumeResponse:
        needed(request, "volume_id", "target_path")
        store.release(Path(request.target_path))
        try:
            if self._store.describe(request.volume_id).ephemeral:
                self._store.delete(request.volume_id)
        except NoSuchVolume:
            pass  # it was deleted by an earlier call
        return pb.NodeUnpublishVolumeResponse()

    @with_status
    def NodeExpandVolume(self, request: pb.NodeExpandVolumeRequest) -> pb.NodeExpandVolumeResponse:
        needed(request, "volume_id", "volume_path")
        return pb.NodeExpandVolumeResponse(capacity_bytes=self._store.adopt(request.volume_id).usable)

    @with_status
    def NodeGetVolumeStats(self, request: pb.NodeGetVolumeStatsRequest) -> pb.NodeGetVolumeStatsResponse:
        needed(request, "volume_id", "volume_path")
        total, used = self._store.describe(request.volume_id).usable, self._store.usage(request.volume_id)
        usage = pb.VolumeUsage(
            unit=pb.VolumeUsage.BYTES, total=total, used=used, available=max(0, total - used)
        )
        return pb.NodeGetVolumeStatsResponse(usage=[usage])


def _size(attributes: Any) -> int:
    """The size of an inline volume, from its attribute `size` in bytes."""
    text = attributes.get(SIZE, str(DEFAULT_SIZE))
    if not text.isdecimal():
        raise Invalid(f"attribute {SIZE} must be a number of bytes, not {text!r}")
    return int(text)
