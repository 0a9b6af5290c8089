"""CSI volumes as the API describes them, and the values that their drivers get. Pure.

Names of directories, annotations and context keys are those of Kubernetes, because drivers, sidecars and the
real kubelet use them too.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.volumes import unique_name
from kubelet.objects.payload import TokenRequest, VolumeError

Object = Mapping[str, Any]
Mode = pb.VolumeCapability.AccessMode
Capability = pb.NodeServiceCapability.RPC
PREFIX = "csi.storage.k8s.io/"
TOKENS = f"{PREFIX}serviceAccount.tokens"
UPDATE_PERIOD = "nodeAllocatableUpdatePeriodSeconds"


@dataclass(frozen=True, slots=True)
class CsiVolume:
    """A volume of a pod. `name` is that of the PersistentVolume, or of the pod's volume if it is inline."""

    driver: str
    handle: str
    name: str
    inline: bool = False
    read_only: bool = False
    block: bool = False
    fs_type: str = ""
    options: tuple[str, ...] = ()
    modes: tuple[str, ...] = ()
    attributes: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    """The Secrets by the call that needs them (stage, publish, expand): namespace and name."""

    @property
    def unique_name(self) -> str:
        """The name of the volume in the status of a Node."""
        return unique_name(self.driver, self.handle)


def persistent(volume: Object, *, read_only: bool = False) -> CsiVolume:
    """A PersistentVolume; `read_only` is from the pod."""
    spec = volume["spec"]
    csi = spec["csi"]
    secrets = {
        call: (str(ref.get("namespace", "")), str(ref["name"]))
        for call in ("stage", "publish", "expand")
        if (ref := csi.get(f"node{call.capitalize()}SecretRef"))
    }
    return CsiVolume(
        driver=csi["driver"],
        handle=csi["volumeHandle"],
        name=volume["metadata"]["name"],
        read_only=read_only or bool(csi.get("readOnly")),
        block=spec.get("volumeMode") == "Block",
        fs_type=csi.get("fsType") or "",
        options=tuple(spec.get("mountOptions") or ()),
        modes=tuple(spec.get("accessModes") or ()),
        attributes=dict(csi.get("volumeAttributes") or {}),
        secrets=secrets,
    )


def inline(pod: Object, volume: Object) -> CsiVolume:
    """A volume that lives as long as its pod (KEP-596)."""
    csi, metadata = volume["csi"], pod["metadata"]
    digest = hashlib.sha256(f"{metadata['uid']}{volume['name']}".encode()).hexdigest()
    ref = csi.get("nodePublishSecretRef")
    return CsiVolume(
        driver=csi["driver"],
        handle=f"csi-{digest}",
        name=volume["name"],
        inline=True,
        read_only=bool(csi.get("readOnly")),
        fs_type=csi.get("fsType") or "",
        attributes=dict(csi.get("volumeAttributes") or {}),
        secrets={"publish": (metadata.get("namespace", "default"), ref["name"])} if ref else {},
    )


# -- CSIDriver -----------------------------------------------------------------------------------------------


def rules_of(driver: Object | None) -> Object:
    """The spec of a CSIDriver. Without such an object all defaults apply."""
    return (driver or {}).get("spec") or {}


def needs_attaching(volume: CsiVolume, rules: Object) -> bool:
    return not volume.inline and rules.get("attachRequired") is not False


def check_lifecycle(volume: CsiVolume, rules: Object) -> None:
    """Raise `VolumeError` if the driver does not support this type of volume."""
    wanted, modes = ("Ephemeral" if volume.inline else "Persistent"), rules.get("volumeLifecycleModes")
    if wanted not in (modes or ["Persistent"]):
        raise VolumeError(
            f'volume mode "{wanted}" not supported by driver {volume.driver} (only supports {modes or []})'
        )


def token_requests(rules: Object) -> list[TokenRequest]:
    """The service account tokens that the driver gets with each NodePublishVolume."""
    return [
        TokenRequest(request.get("audience") or "", int(request.get("expirationSeconds") or 3600))
        for request in rules.get("tokenRequests") or ()
    ]


def pod_context(pod: Object, volume: CsiVolume, rules: Object) -> dict[str, str]:
    """The volume's attributes, with information about the pod if the driver wants it."""
    if not rules.get("podInfoOnMount"):
        return dict(volume.attributes)
    metadata = pod["metadata"]
    return {
        **volume.attributes,
        f"{PREFIX}pod.name": metadata["name"],
        f"{PREFIX}pod.namespace": metadata.get("namespace", "default"),
        f"{PREFIX}pod.uid": metadata["uid"],
        f"{PREFIX}serviceAccount.name": pod["spec"].get("serviceAccountName") or "",
        f"{PREFIX}ephemeral": str(volume.inline).lower(),
    }


# -- messages ------------------------------------------------------------------------------------------------


def capability(
    volume: CsiVolume, capabilities: Collection[int], group: int | None = None
) -> pb.VolumeCapability:
    """The pod's use of the volume. `group` is set if the driver applies the fsGroup itself."""
    mode = Mode(mode=access_mode(volume, finer=Capability.SINGLE_NODE_MULTI_WRITER in capabilities))
    if volume.block:
        return pb.VolumeCapability(block=pb.VolumeCapability.BlockVolume(), access_mode=mode)
    mount = pb.VolumeCapability.MountVolume(
        fs_type=volume.fs_type,
        mount_flags=volume.options,
        volume_mount_group="" if group is None else str(group),
    )
    return pb.VolumeCapability(mount=mount, access_mode=mode)


def access_mode(volume: CsiVolume, *, finer: bool) -> Mode.Mode:
    """The CSI access mode. `finer`: the driver has the modes for one and many writers (KEP-2485)."""
    requested = volume.modes[0] if volume.modes else "ReadWriteOnce"
    if requested == "ReadWriteMany":
        return Mode.MULTI_NODE_MULTI_WRITER
    if requested == "ReadOnlyMany":
        return Mode.MULTI_NODE_READER_ONLY
    if not finer or volume.inline:
        return Mode.SINGLE_NODE_WRITER
    alone = requested == "ReadWriteOncePod"
    return Mode.SINGLE_NODE_SINGLE_WRITER if alone else Mode.SINGLE_NODE_MULTI_WRITER


def volume_stats(response: pb.NodeGetVolumeStatsResponse) -> dict[str, int]:
    """The usage that a driver reports, with the names of the Summary."""
    out: dict[str, int] = {}
    for each in response.usage:
        if each.unit == pb.VolumeUsage.BYTES:
            out |= {"capacityBytes": each.total, "usedBytes": each.used, "availableBytes": each.available}
        elif each.unit == pb.VolumeUsage.INODES:
            out |= {"inodes": each.total, "inodesUsed": each.used, "inodesFree": each.available}
    return out
