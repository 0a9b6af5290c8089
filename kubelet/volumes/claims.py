"""PersistentVolumeClaims: finds the source of the bound volume. Pure.

Every error has a message for the pod's events.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from apimachinery import objects as o
from apimachinery.nodeaffinity import selector_matches_node
from apimachinery.persistentvolumes import claim_name
from apimachinery.volumeprotection import CLAIM_FINALIZER
from kubelet.objects.payload import CONTENT_KINDS, VolumeError, WrongVolumeMode
from kubelet.volumes.intree.plugins import PLUGINS

Object = Mapping[str, Any]
SOURCES = ("hostPath", "csi", *PLUGINS)
GROUP = "pv.beta.kubernetes.io/gid"


@dataclass(frozen=True, slots=True)
class Backing:
    """The source of a volume, with its kind of `SOURCES`. The other fields are a PersistentVolume's."""

    kind: str
    source: Object
    name: str = ""
    options: tuple[str, ...] = ()
    block: bool = False
    volume: Object = field(default_factory=dict, compare=False)
    claim: Object = field(default_factory=dict, compare=False)

    @property
    def plugin(self) -> str:
        """The name of its plugin in Kubernetes, after `kubernetes.io/`."""
        if self.kind in PLUGINS:
            return PLUGINS[self.kind].name
        return "host-path" if self.kind == "hostPath" else self.kind

    @property
    def access_modes(self) -> list[str]:
        return list(o.spec(self.volume).get("accessModes") or ())

    @property
    def single_options(self) -> list[str]:
        """One entry of `mountOptions` may hold several options."""
        return [each.strip() for option in self.options for each in option.split(",")]

    @property
    def group(self) -> int | None:
        """The group that the containers join, if the PersistentVolume names a valid one."""
        text = o.annotations_of(self.volume).get(GROUP, "")
        return int(text) if re.fullmatch(r"[0-9]{1,10}", text) else None


def bound_volume(pod: Object, volume: Object, claim: Object | None) -> str:
    """The name of the bound PersistentVolume. Raises `VolumeError` if the claim is not bound."""
    name, namespace = claim_name(pod, volume), pod["metadata"].get("namespace", "default")
    if claim is None:
        raise VolumeError(f'persistentvolumeclaim "{name}" not found')
    if "ephemeral" in volume and not _owned(claim, pod):
        raise VolumeError(
            f"PVC {namespace}/{name} was not created for pod {namespace}/{pod['metadata']['name']}"
        )
    # The finalizer keeps the claim for as long as the pod exists, so the pod can go on using it.
    if o.is_terminating(claim) and CLAIM_FINALIZER not in (claim["metadata"].get("finalizers") or ()):
        raise VolumeError(f"PVC {namespace}/{name} is being deleted")
    phase = (claim.get("status") or {}).get("phase", "")
    bound = (claim.get("spec") or {}).get("volumeName", "")
    if phase != "Bound" or not bound:
        raise VolumeError(
            f'PVC {namespace}/{name} has non-bound phase ("{phase}") or empty pvc.Spec.VolumeName ("{bound}")'
        )
    return str(bound)


def _owned(claim: Object, pod: Object) -> bool:
    owners = claim["metadata"].get("ownerReferences") or []
    return any(owner.get("uid") == pod["metadata"]["uid"] for owner in owners)


def backing(claim: Object, volume: Object | None, name: str, labels: Mapping[str, str]) -> Backing:
    """The source of the PersistentVolume `name`, for a node with these labels. Raises `VolumeError`."""
    if volume is None:
        raise VolumeError(f'persistentvolume "{name}" not found')
    spec = volume["spec"]
    holder = (spec.get("claimRef") or {}).get("uid")
    if holder != claim["metadata"]["uid"]:
        raise VolumeError(
            f'PV "{name}" is not bound to PVC "{claim["metadata"]["name"]}" (claimRef.uid {holder})'
        )
    block = spec.get("volumeMode") == "Block"
    if not reachable(spec, labels):
        raise VolumeError(f'PV "{name}": no matching NodeSelectorTerms: the volume is on another node')
    if kind := next((kind for kind in SOURCES if kind in spec), None):
        if block and not (kind == "csi" or (kind in PLUGINS and PLUGINS[kind].device)):
            raise VolumeError(f"volumeMode Block is not supported for {kind} volumes")
        return Backing(kind, spec[kind], name, tuple(spec.get("mountOptions") or ()), block, volume, claim)
    kinds = sorted(key for key in spec if isinstance(spec[key], Mapping) and key not in _NOT_SOURCES)
    raise VolumeError(f"persistent volume source {kinds} is not supported")


_NOT_SOURCES = ("capacity", "claimRef", "nodeAffinity")


def check_volume_mode(spec: Object, name: str, *, block: bool) -> None:
    """Raises `WrongVolumeMode`. An ephemeral container is checked at its start, so it holds up no other."""
    mode, wrong_field = ("Block", "volumeMounts") if block else ("Filesystem", "volumeDevices")
    for container in (*spec.get("initContainers", ()), *spec["containers"]):
        if any(entry["name"] == name for entry in container.get(wrong_field) or ()):
            raise WrongVolumeMode(f"volume {name} has volumeMode {mode}, but is specified in {wrong_field}")


def reachable(spec: Object, labels: Mapping[str, str]) -> bool:
    """True if the volume's node affinity matches this node. All expressions of one term must match."""
    required = (spec.get("nodeAffinity") or {}).get("required")
    return not required or selector_matches_node(required, labels)


def read_only(spec: Object) -> frozenset[str]:
    """The names of the volumes that containers cannot write to, whatever their mounts say.

    These include all volumes that the kubelet writes itself, because it relies on their content.
    """
    return frozenset(
        volume["name"]
        for volume in spec.get("volumes", [])
        if any((volume.get(kind) or {}).get("readOnly") for kind in ("persistentVolumeClaim", *SOURCES))
        or any(kind in volume for kind in CONTENT_KINDS)
    )
