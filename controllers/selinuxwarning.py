"""Reports pods that cannot use a volume on one node, because they need different SELinux labels (KEP-1710).

On machines with SELinux, the kubelet mounts a volume with the label of a pod if the CSI driver supports it.
This controller compares all pods with the same volume. It writes events and a metric for each conflict, and
changes nothing. It is off by default, and of use only in clusters whose nodes have SELinux.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import ClassVar, NamedTuple

from apimachinery import objects as o
from apimachinery.api import (
    CSIDriver,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    Volume,
)
from apimachinery.persistentvolumes import claim_name
from apimachinery.podresources import containers_of
from componentbase import metrics
from controllers import pods
from controllers.runtime import Context, Controller, in_namespace
from controllers.volumeprotection import claims_of
from controllers.volumes.attachments import disk_of
from kubeclient.resources import CSIDRIVERS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS

RECURSIVE, MOUNT_OPTION = "Recursive", "MountOption"
LABEL, POLICY = "SELinuxLabel", "SELinuxChangePolicy"
LEVEL = 3  # the place of the level in a label; nodes have no default for it
CONFLICTS = metrics.gauge(
    "selinux_warning_controller_selinux_volume_conflict",
    "Conflict between two Pods using the same volume",
    ["property", "pod1_namespace", "pod1_name", "pod1_value", "pod2_namespace", "pod2_name", "pod2_value"],
)


class MultipleLabels(Exception):
    """The containers of one pod use a volume with different labels."""


class Use(NamedTuple):
    """One use of a volume by a pod: the label, and who applies it."""

    label: str
    policy: str


class Conflict(NamedTuple):
    """A conflict of a pod with another one. Each conflict exists in both directions."""

    about: str  # the property in which they differ
    pod: str
    value: str
    other: str
    other_value: str

    @property
    def message(self) -> str:
        (namespace, _), (theirs, name) = self.pod.split("/"), self.other.split("/")
        end = "If both pods land on the same node, only one of them may access the volume."
        if namespace != theirs:  # a pod of another namespace is not named
            same = f"uses the same volume as this pod with a different {self.about}"
            return f'{self.about}"{self.value}" conflicts with another pod that {same}. {end}'
        same = f'uses the same volume as this pod with {self.about} "{self.other_value}"'
        return f'{self.about} "{self.value}" conflicts with pod {name} that {same}. {end}'


def label_of(pod: Pod, volume: str) -> str:
    """The label with which a pod uses one of its volumes, as far as the pod specifies it.

    Parts that only the node knows are empty. Raises `MultipleLabels`.
    """
    spec, labels = o.spec(pod), set()
    for container in containers_of(spec):
        if all(mount["name"] != volume for mount in container.get("volumeMounts") or ()):
            continue
        for context in (container.get("securityContext"), spec.get("securityContext")):
            if (options := (context or {}).get("seLinuxOptions")) is not None:
                parts = [str(options.get(part) or "") for part in ("user", "role", "type", "level")]
                labels.add(":".join(parts) if any(parts) else "")
                break
    if len(labels) > 1:
        raise MultipleLabels
    return labels.pop() if labels else ""


def compute_use(pod: Pod, volume: str, supported: bool) -> Use:
    """A use of a volume. `supported`: its driver can mount with a label. Raises `MultipleLabels`."""
    label = label_of(pod, volume)
    policy = (o.spec(pod).get("securityContext") or {}).get("seLinuxChangePolicy") or MOUNT_OPTION
    if not supported or not label or policy == RECURSIVE:
        return Use("", RECURSIVE)
    return Use(label, str(policy))


def differ(one: str, other: str) -> bool:
    """True if two labels cannot be the same on any node. Only the level has to be given on both sides."""
    if one == other:
        return False
    left, right = ((label.split(":", LEVEL) + [""] * LEVEL)[: LEVEL + 1] for label in (one, other))
    return left[LEVEL] != right[LEVEL] or any(a and b and a != b for a, b in zip(left, right, strict=True))


def compute_conflicts(pod: str, users: Mapping[str, Use]) -> Iterator[Conflict]:
    """The conflicts of one pod with the other users of a volume, in both directions."""
    mine = users[pod]
    for other, theirs in users.items():
        for about, value, other_value, found in (
            (POLICY, mine.policy, theirs.policy, mine.policy != theirs.policy),
            (LABEL, mine.label, theirs.label, differ(mine.label, theirs.label)),
        ):
            if found:
                yield Conflict(about, pod, value, other, other_value)
                yield Conflict(about, other, other_value, pod, value)


class SELinuxWarningController(Controller):
    name: ClassVar[str] = "selinux-warning-controller"
    queue_name: ClassVar[str] = "selinux_warning"
    account: ClassVar[str] = "selinux-warning-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, component="selinux_warning")
        self.pods = self.watch(PODS, self.enqueue)
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self._on_claim)
        self.volumes = self.watch(PERSISTENTVOLUMES, self._on_volume)
        self.drivers = self.watch(CSIDRIVERS, self._on_driver)
        self._users: dict[str, dict[str, Use]] = defaultdict(dict)  # of each volume, by pod
        self._conflicts: dict[str, set[Conflict]] = defaultdict(set)  # of each volume

    async def sync(self, key: str) -> float | None:
        pod = self.pods.store.get(key)
        wanted = {} if pod is None or pods.is_finished(pod) else dict(self._uses(pod))
        for volume in [name for name, users in self._users.items() if key in users and name not in wanted]:
            self._forget(volume, key)
        for volume, use in wanted.items():
            if self._users[volume].get(key) != use:
                self._forget(volume, key)
                self._users[volume][key] = use
                self._report(volume, list(compute_conflicts(key, self._users[volume])))
        return None

    def _uses(self, pod: Pod) -> Iterator[tuple[str, Use]]:
        """The persistent CSI volumes of a pod, as far as their claims are bound."""
        for volume in o.spec(pod).get("volumes") or ():
            found = self._persistent(pod, volume)
            if found is None or "csi" not in o.spec(found):
                continue
            driver = self.drivers.store.get(o.spec(found)["csi"]["driver"]) or {}
            supported, name = bool(o.spec(driver).get("seLinuxMount")), volume["name"]
            try:
                yield disk_of(found), compute_use(pod, name, supported)
            except MultipleLabels:
                text = f'Volume "{name}" is mounted twice with different SELinux labels inside this pod'
                self.warn(pod, PODS, "MultipleSELinuxLabels", text)

    def _persistent(self, pod: Pod, volume: Volume) -> PersistentVolume | None:
        """The PersistentVolume behind a pod's volume."""
        claim = self.claims.store.get(f"{o.namespace(pod)}/{claim_name(pod, volume)}") or {}
        return self.volumes.store.get(o.spec(claim).get("volumeName") or "")

    def _forget(self, volume: str, pod: str) -> None:
        """Remove a pod from the users of a volume, with its conflicts."""
        self._users[volume].pop(pod, None)
        gone = {each for each in self._conflicts[volume] if pod in (each.pod, each.other)}
        self._conflicts[volume] -= gone
        if not self._users[volume]:
            del self._users[volume], self._conflicts[volume]
        for conflict in gone.difference(*self._conflicts.values()):
            CONFLICTS.remove(*_labels(conflict))

    def _report(self, volume: str, found: Iterable[Conflict]) -> None:
        for conflict in found:
            self._conflicts[volume].add(conflict)
            CONFLICTS.labels(*_labels(conflict)).set(1)
            if (pod := self.pods.store.get(conflict.pod)) is not None:
                self.event(pod, PODS, f"{conflict.about}Conflict", conflict.message)

    def _on_claim(self, claim: PersistentVolumeClaim) -> None:
        for pod in in_namespace(self.pods, o.namespace(claim)):
            if o.name(claim) in claims_of(pod):
                self.enqueue(pod)

    def _on_volume(self, volume: PersistentVolume) -> None:
        if holder := o.spec(volume).get("claimRef"):
            self._on_claim(
                {"metadata": {"namespace": holder.get("namespace", ""), "name": holder.get("name", "")}}
            )

    def _on_driver(self, driver: CSIDriver) -> None:
        """Look at all users of the driver's volumes again. None may be compared with an old result."""
        own = f"kubernetes.io/csi/{o.name(driver)}^"
        for volume in [name for name in self._users if name.startswith(own)]:
            for pod in list(self._users[volume]):
                self._forget(volume, pod)
                self.queue.add(pod)


def _labels(conflict: Conflict) -> list[str]:
    return [
        conflict.about,
        *(*conflict.pod.split("/"), conflict.value),
        *(*conflict.other.split("/"), conflict.other_value),
    ]
