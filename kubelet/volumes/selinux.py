"""SELinux labels of volumes (KEP-1710).

On a machine with SELinux, a process can only read files with its own label. Normally the runtime changes the
label of each file in a volume. A PersistentVolume can be mounted with the label instead, which takes no time
however many files it has. Pods with different labels then cannot share it. Without the gate SELinuxMount,
that is done only for volumes that one pod uses alone.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from apimachinery.podresources import containers_of
from componentbase import features
from kubelet.base.directories import read_text
from kubelet.objects.payload import VolumeError
from kubelet.pods.security import selinux_options

SETTINGS = Path("/etc/selinux")
ENFORCE = Path("/sys/fs/selinux/enforce")
ALONE = ["ReadWriteOncePod"]


def file_label(options: Mapping[str, str], default: str) -> str:
    """The label of files for a process with these options; "" if the runtime chooses the level.

    Only user and level are those of the process. `default` is the machine's label for containers' files.
    """
    if not options.get("level") or default.count(":") < 3:
        return ""
    user, role, kind, _ = default.split(":", 3)
    return f"{options.get('user') or user}:{role}:{kind}:{options['level']}"


def mount_label(spec: Mapping[str, Any], volume: str, modes: Sequence[str], default: str) -> str:
    """The label with which a pod's persistent volume is mounted; "" if the runtime labels its files.

    Raises `VolumeError` if containers with different labels use the volume.
    """
    if not default or not (features.enabled("SELinuxMount") or list(modes) == ALONE):
        return ""
    of_pod = spec.get("securityContext") or {}
    found = [selinux_options(user.get("securityContext"), of_pod) for user in _users(spec, volume)]
    labels = {file_label(options, default) for options in found if options is not None}
    if len(labels) > 1:
        raise VolumeError(f"multiple SELinux labels found: {','.join(sorted(labels))}")
    if of_pod.get("seLinuxChangePolicy") == "Recursive":
        return ""
    return next(iter(labels), "")


def mount_options(label: str) -> list[str]:
    """The quotes are needed, because a level can contain a comma."""
    return [f'context="{label}"'] if label else []


def _users(spec: Mapping[str, Any], volume: str) -> Iterable[Mapping[str, Any]]:
    """The containers that mount a volume."""
    return (
        container
        for container in containers_of(spec)
        if any(mount["name"] == volume for mount in container.get("volumeMounts") or [])
    )


def file_context(settings: Path = SETTINGS, enforce: Path = ENFORCE) -> str:
    """The machine's label for containers' files; "" without SELinux. Blocking."""
    if not enforce.exists():
        return ""
    policy = _values(settings / "config").get("SELINUXTYPE", "targeted")
    return _values(settings / policy / "contexts" / "lxc_contexts").get("file", "")


def _values(file: Path) -> dict[str, str]:
    lines = read_text(file).splitlines()
    pairs = (line.partition("=") for line in lines if not line.lstrip().startswith("#"))
    return {name.strip(): value.strip().strip('"') for name, _, value in pairs}
