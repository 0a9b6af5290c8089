"""The mounts and devices of an OCI configuration. Pure."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.isolation import Privileges

Mount = dict[str, Any]
PROPAGATION = {pb.PROPAGATION_PRIVATE: "rprivate", pb.PROPAGATION_HOST_TO_CONTAINER: "rslave"}
RESTRICTED = ("nosuid", "noexec", "nodev")
TTY_GROUP = 5


@dataclass(frozen=True, slots=True)
class Bind:
    """A file or directory of the host in a container. `flags` are those of its mount on the host."""

    source: str
    target: str
    readonly: bool = False
    propagation: pb.MountPropagation = pb.PROPAGATION_PRIVATE
    flags: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Device:
    """A device of the host in a container. `kind` is "b" or "c". `access` has letters of "rwm"."""

    source: str
    target: str
    access: str
    kind: str
    major: int
    minor: int
    mode: int
    uid: int
    gid: int


def clean(path: str) -> str:
    """A path in a container in its shortest form: `conf//sub/` is `/conf/sub`."""
    return posixpath.normpath("/" + path.lstrip("/"))


def kernel_mounts(privileges: Privileges, *, privileged: bool) -> list[Mount]:
    """The file systems of the kernel that every container has."""
    terminals = ["newinstance", "ptmxmode=0666", "mode=0620"]
    if privileges.identities:
        terminals.append(f"gid={TTY_GROUP}")
    mounts = [
        _mount("proc", "/proc", RESTRICTED),
        _mount("tmpfs", "/dev", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
        _mount("devpts", "/dev/pts", ["nosuid", "noexec", *terminals]),
    ]
    if privileges.message_queues:
        mounts.append(_mount("mqueue", "/dev/mqueue", RESTRICTED))
    if privileges.sysfs:
        access = "rw" if privileged and privileges.real_root else "ro"
        mounts.append(_mount("sysfs", "/sys", [*RESTRICTED, access]))
    else:
        mounts.append(bind_mount(Bind("/sys", "/sys", readonly=True, flags=RESTRICTED)))
    return mounts


def cgroup_mount(*, privileged: bool) -> Mount:
    """The container's own cgroup. A JVM, Go or Node sizes itself by the limits in there."""
    return _mount("cgroup", "/sys/fs/cgroup", [*RESTRICTED, "relatime", "rw" if privileged else "ro"])


def _mount(kind: str, target: str, options: Iterable[str]) -> Mount:
    return {"destination": target, "type": kind, "source": kind, "options": list(options)}


def bind_mount(bind: Bind) -> Mount:
    """Raises `RuntimeFailure` if the mount is not supported."""
    if bind.propagation not in PROPAGATION:
        raise RuntimeFailure(
            f"mount {bind.target}: Bidirectional propagation is not supported by the embedded runtime"
        )
    options = ["rbind", PROPAGATION[bind.propagation]]
    if bind.readonly:
        # runc mounts it again with only these options, and a user namespace may not clear a flag.
        options += ["ro", *bind.flags]
    return {"destination": clean(bind.target), "type": "bind", "source": bind.source, "options": options}


def combined(defaults: Sequence[Mount], binds: Sequence[Bind]) -> list[Mount]:
    """All mounts in their order. A bind replaces a default, and an outer one comes before those inside it."""
    own = [bind_mount(bind) for bind in binds]
    own.sort(key=lambda mount: mount["destination"].count("/"))
    taken = {mount["destination"] for mount in own}
    if "/dev" in taken:  # the host's /dev brings its own
        taken |= {"/dev/pts", "/dev/mqueue"}
    return [*(mount for mount in defaults if mount["destination"] not in taken), *own]


def device_files(
    devices: Sequence[Device], *, in_user_namespace: bool
) -> tuple[list[dict[str, Any]], list[Bind]]:
    """The entries of `linux.devices`, and binds for the devices that runc cannot provide.

    Nobody in a user namespace can create a device file. There, runc binds the host's file of the same path.
    """
    nodes, binds = [], []
    for device in devices:
        if in_user_namespace and device.source != device.target:
            binds.append(Bind(device.source, device.target))
        else:
            nodes.append(_device_node(device))
    return nodes, binds


def _device_node(device: Device) -> dict[str, Any]:
    return {
        "path": clean(device.target),
        "type": device.kind,
        "major": device.major,
        "minor": device.minor,
        "fileMode": device.mode,
        "uid": device.uid,
        "gid": device.gid,
    }


def device_rules(devices: Sequence[Device], *, privileged: bool) -> list[dict[str, Any]]:
    """The devices that the cgroup lets a container open. runc adds /dev/null and the other harmless ones."""
    if privileged:
        return [{"allow": True, "access": "rwm"}]
    allowed = [
        {"allow": True, "type": each.kind, "major": each.major, "minor": each.minor, "access": each.access}
        for each in devices
    ]
    return [{"allow": False, "access": "rwm"}, *allowed]
