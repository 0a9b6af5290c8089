"""Combines the spec and the status of each container in a pod."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import references
from hardway.why.clusterstate import ClusterState

# The kubelet writes the files of these volumes, and always mounts them read-only.
GENERATED = ("configMap", "secret", "projected", "downwardAPI")


class Mount(NamedTuple):
    """A container's volumeMount, together with the volume that it mounts."""

    spec: Object
    volume: Object

    @property
    def kind(self) -> str:
        """Return the volume's type, such as `configMap`."""
        return next((key for key in self.volume if key != "name"), "emptyDir")

    def __str__(self) -> str:
        return f"the {self.kind} volume {self.spec['name']} at {self.spec['mountPath']}"


class Container(NamedTuple):
    """A container's spec and status. `field` is its path in the pod spec, such as `containers[0]`."""

    pod: Object
    spec: Object
    status: Object
    field: str

    @property
    def name(self) -> str:
        return str(self.spec["name"])

    @property
    def is_sidecar(self) -> bool:
        return self.field.startswith("init") and self.spec.get("restartPolicy") == "Always"

    @property
    def must_exit(self) -> bool:
        """Return True for a regular init container, which must exit before the pod can start."""
        return self.field.startswith("init") and not self.is_sidecar

    @property
    def may_exit(self) -> bool:
        """Return True if the container is not restarted after it exits successfully."""
        own_policy = None if self.is_sidecar else self.spec.get("restartPolicy")
        return self.must_exit or (own_policy or o.spec(self.pod).get("restartPolicy")) != "Always"

    @property
    def is_running(self) -> bool:
        return o.dig(self.status, "state", "running") is not None

    @property
    def command(self) -> list[str]:
        """Return the container's `command` and `args`, without the image's entrypoint, which is unknown."""
        return [*(self.spec.get("command") or ()), *(self.spec.get("args") or ())]

    def security(self, key: str) -> Any:
        """Return a field of the container's securityContext, falling back to the pod's securityContext."""
        own = o.dig(self.spec, "securityContext", key)
        return o.dig(self.pod, "spec", "securityContext", key) if own is None else own

    def mount_at(self, path: str) -> Mount | None:
        """Return the innermost mount that contains a path."""
        mounts = self.spec.get("volumeMounts") or ()
        around = [each for each in mounts if f"{path}/".startswith(each["mountPath"].rstrip("/") + "/")]
        found = max(around, key=lambda each: len(each["mountPath"]), default=None)
        return Mount(found, references.volume_of(self.pod, found)) if found else None

    def events(self, cluster: ClusterState, *reasons: str) -> list[Object]:
        found = cluster.events(self.pod, *reasons)
        return [
            e for e in found if (o.dig(e, "involvedObject", "fieldPath") or "").endswith(f"{{{self.name}}}")
        ]


def in_pod(pod: Object) -> Iterator[Container]:
    for specs, statuses in (("initContainers", "initContainerStatuses"), ("containers", "containerStatuses")):
        known = {each["name"]: each for each in o.status(pod).get(statuses) or ()}
        for index, spec in enumerate(o.spec(pod).get(specs) or ()):
            yield Container(pod, spec, known.get(spec["name"], {}), f"{specs}[{index}]")
