"""What the reconciler needs from a type of volume. `csi` and `intree` each have one `Mounter`."""

from __future__ import annotations

import base64
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Protocol

from apimachinery.api import Pod
from apimachinery.persistentvolumes import claim_name
from kubelet.objects.payload import VolumeError
from kubelet.objects.source import Objects
from kubelet.volumes import claims
from kubelet.volumes.attachments import Attachment
from kubelet.volumes.states import Disk, Target


@dataclass(frozen=True, slots=True)
class PodVolume:
    """The volume `name` of a pod, with the storage behind it."""

    pod: Pod
    name: str
    backing: claims.Backing
    has_started: bool = False
    """True if the pod already runs with it, as after a restart of the kubelet."""
    selinux_label: str = ""

    @property
    def uid(self) -> str:
        return self.pod["metadata"]["uid"]

    @property
    def directory_name(self) -> str:
        """The name of an in-tree volume in the pod's directory. Backup tools look for the PersistentVolume's.

        If another volume of the pod has that name, it may be mounted there, so this one uses its own.
        """
        claim_of = {
            each["name"]: claim_name(self.pod, each)
            for each in self.pod["spec"]["volumes"]
            if claim_name(self.pod, each) or self.backing.kind in each
        }
        own_claim = claim_of.get(self.name)
        is_free = claim_of.get(self.backing.name, own_claim) == own_claim
        return self.backing.name if self.backing.name and is_free else self.name

    @property
    def read_only(self) -> bool:
        """A pod can name one claim in two volumes, which share a mount. The runtime restricts the reader."""
        claim_of = {each["name"]: claim_name(self.pod, each) for each in self.pod["spec"]["volumes"]}
        names = {self.name} | {
            name for name, claim in claim_of.items() if claim and claim == claim_of[self.name]
        }
        return names <= claims.read_only(self.pod["spec"]) or bool(self.backing.source.get("readOnly"))


class Description(NamedTuple):
    """Which disk a pod's volume is, and which steps it has."""

    disk: str
    target: Target
    needs_attachment: bool
    can_expand: bool


class Mounter(Protocol):
    """Makes the calls of `states.Step`. Each is idempotent, and does nothing if the volume has no such step.

    A call raises `VolumeError` if it has changed nothing. After any other error, its result is uncertain.
    """

    @property
    def plugins(self) -> Collection[str]:
        """The plugins that it serves, as unique names have them."""

    def reconstruct(self) -> Iterable[Disk]:
        """What an earlier kubelet has left in its directories, one record for each disk. Blocking."""

    async def describe(self, volume: PodVolume) -> Description: ...

    async def wait_for_attachment(self, volume: PodVolume) -> Attachment: ...

    async def stage(self, volume: PodVolume, attachment: Attachment) -> None: ...

    async def publish(self, volume: PodVolume, attachment: Attachment) -> None:
        """Mount the volume for the pod, and give its files to the pod's fsGroup."""

    def path(self, volume: PodVolume) -> Path:
        """The directory of a published volume; for a raw one, its device."""

    async def needs_republish(self, volume: PodVolume) -> bool: ...

    async def expand(self, volume: PodVolume, size: int) -> None: ...

    async def usage(self, volume: PodVolume) -> Mapping[str, int]:
        """The figures of the Summary, such as `usedBytes`. It is empty if there is no response."""

    async def unpublish(self, disk: str, target: Target) -> None:
        """It gets no API objects, because they may be gone."""

    async def unstage(self, disk: str) -> None: ...


async def read_secret(objects: Objects, namespace: str, name: str) -> dict[str, str]:
    """The content of a Secret, for a driver or a login. Raises `VolumeError` if it is missing or no text."""
    secret = await objects.secret(namespace, name)
    if secret is None:
        raise VolumeError(f'secret "{namespace}/{name}" not found')
    try:
        return {key: base64.b64decode(value).decode() for key, value in (secret.get("data") or {}).items()}
    except UnicodeDecodeError as error:
        raise VolumeError(f'secret "{name}" has a value that is not UTF-8') from error
