"""Writes a container's OCI bundle. It looks up on the disk what `spec` needs to know. Blocking."""

from __future__ import annotations

import contextlib
import json
import os
import stat
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from componentbase import linux
from kubelet.cri.imagevolumes import part_of
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import detach, holder, mounts, programs, rootfs, runc, spec
from kubelet.embedded.accounts import Accounts
from kubelet.embedded.isolation import Privileges
from kubelet.embedded.mounts import Bind, Device
from kubelet.embedded.records import Container, Sandbox
from kubelet.embedded.usage import Group

MOUNT_FLAGS = {linux.ST_NOSUID: "nosuid", linux.ST_NODEV: "nodev", linux.ST_NOEXEC: "noexec"}
OWN_IN_DEV = ("pts", "ptmx", "shm", "mqueue", "console")  # even a privileged container gets not the host's


def write(
    container: Container,
    sandbox: Sandbox,
    image_settings: Mapping[str, Any],
    privileges: Privileges,
    target_pid: int,
) -> None:
    """Write `config.json` for runc, and the shim's settings. Raises `RuntimeFailure`, OSError.

    The container's images must be unpacked.
    """
    context = container.config.linux.security_context
    binds = _binds(container, sandbox, image_settings)
    users = None
    if spec.has_user_namespace(context.namespace_options):
        users = _prepare_user_namespace(container, sandbox, binds)
        binds = [replace(bind, source=users["mounts"][bind.source]) for bind in binds]
    facts = spec.Facts(
        image=image_settings,
        accounts=Accounts.of(container.tree),
        hostname=sandbox.hostname,
        cgroup=spec.cgroup_path(sandbox.config, container.id),
        holder_pid=sandbox.pid,
        target_pid=target_pid,
        binds=binds,
        devices=_devices(container.config),
        local_seccomp=_local_seccomp(context),
    )
    config = spec.for_container(container.config, facts, privileges)
    container.write(runc.CONFIG, config)
    container.write(detach.SETTINGS, shim_settings(container, config, users))


def shim_settings(
    container: Container, config: Mapping[str, Any], users: Mapping[str, Any] | None
) -> dict[str, Any]:
    """What the shim must know beside the OCI configuration `config`."""
    request = container.config
    cgroup = config["linux"].get("cgroupsPath")
    return {
        "runc": programs.find_runc(),
        "image": str(container.tree),
        "users": users,
        "owner": config["process"]["user"]["uid"] + (users["root"] if users else 0),
        "has_cgroups": cgroup is not None,
        "memory_events": Group(cgroup).events() if cgroup else "",
        "shares_pids": request.linux.security_context.namespace_options.pid != pb.CONTAINER,
        "tty": request.tty,
        "stdin": request.stdin,
        "stdin_once": request.stdin_once,
        "log": container.log,
    }


def _prepare_user_namespace(container: Container, sandbox: Sandbox, binds: list[Bind]) -> dict[str, Any]:
    """The pod's user namespace, the host's id of its root, and where the shim puts ID-mapped mounts."""
    root = container.config.linux.security_context.namespace_options.userns_options.uids[0].host_id
    # runc sets the container up as that user, so it must be able to reach the root file system.
    container.directory.parent.chmod(0o711)
    os.chown(container.directory, -1, root)
    container.directory.chmod(0o710)
    return {
        "namespace": f"/proc/{sandbox.pid}/ns/user",
        "root": root,
        "mounts": {bind.source: f"{container.directory}/mount-{number}" for number, bind in enumerate(binds)},
    }


def _binds(container: Container, sandbox: Sandbox, image_settings: Mapping[str, Any]) -> list[Bind]:
    """The mounts that the kubelet asks for. Where it has none: the pod's files and the image's volumes."""
    binds = [_requested(mount, container) for mount in container.config.mounts]
    taken = {mounts.clean(bind.target) for bind in binds}
    readonly_root = container.config.linux.security_context.readonly_rootfs
    for target, source in holder.shared_files(sandbox).items():
        if target not in taken:
            binds.append(Bind(source, target, readonly=readonly_root and target != "/dev/shm"))
            taken.add(target)
    declared = {mounts.clean(path) for path in image_settings.get("Volumes") or ()}
    for number, target in enumerate(sorted(declared - taken)):
        volume = container.directory / f"volume-{number}"
        _make_volume(container.tree, target, volume)
        binds.append(Bind(str(volume), target))
    return [replace(bind, flags=_mount_flags(bind.source)) if bind.readonly else bind for bind in binds]


def _requested(mount: pb.Mount, container: Container) -> Bind:
    if mount.HasField("image"):
        source = part_of(container.trees[mount.image.image], mount.image_sub_path)
        return Bind(source, mount.container_path, readonly=True)
    if not Path(mount.host_path).exists():
        Path(mount.host_path).mkdir(parents=True, exist_ok=True)  # as containerd does
    return Bind(mount.host_path, mount.container_path, mount.readonly, mount.propagation)


def _make_volume(tree: Path, path: str, volume: Path) -> None:
    """A `VOLUME` of an image begins with the image's files at its path. It ends with the container."""
    try:
        content = part_of(tree, path)
    except FileNotFoundError:
        volume.mkdir()
        volume.chmod(0o755)
    else:
        rootfs.copy_tree(content, str(volume))


def _mount_flags(path: str) -> tuple[str, ...]:
    flags = os.statvfs(path).f_flag
    return tuple(name for flag, name in MOUNT_FLAGS.items() if flags & flag)


def _devices(config: pb.ContainerConfig) -> list[Device]:
    """The devices that the kubelet asks for. A privileged container also gets all of the host."""
    by_target = {}
    if config.linux.security_context.privileged:
        by_target = {device.target: device for device in _devices_at(Path("/dev"), "/dev", "rwm")}
    for wanted in config.devices:
        source = Path(wanted.host_path).resolve()
        found = list(_devices_at(source, mounts.clean(wanted.container_path), wanted.permissions))
        if not found:
            raise RuntimeFailure(f"{wanted.host_path}: not a device node")
        by_target |= {device.target: device for device in found}
    return list(by_target.values())


def _devices_at(source: Path, target: str, access: str) -> Iterator[Device]:
    """The device `source`, or all devices below that directory."""
    about = source.lstat()
    if stat.S_ISDIR(about.st_mode):
        for entry in sorted(source.iterdir()):
            if entry.name not in OWN_IN_DEV:
                with contextlib.suppress(FileNotFoundError, PermissionError):
                    yield from _devices_at(entry, f"{target}/{entry.name}", access)
    elif stat.S_ISBLK(about.st_mode) or stat.S_ISCHR(about.st_mode):
        yield Device(
            source=str(source),
            target=target,
            access=access,
            kind="b" if stat.S_ISBLK(about.st_mode) else "c",
            major=os.major(about.st_rdev),
            minor=os.minor(about.st_rdev),
            mode=stat.S_IMODE(about.st_mode),
            uid=about.st_uid,
            gid=about.st_gid,
        )


def _local_seccomp(context: pb.LinuxContainerSecurityContext) -> dict[str, Any] | None:
    """The content of a profile of type Localhost. Such a file has the format of OCI."""
    if context.privileged or context.seccomp.profile_type != pb.SecurityProfile.Localhost:
        return None
    path = context.seccomp.localhost_ref
    problem = f'cannot load seccomp profile "{path}"'
    try:
        profile = json.loads(Path(path).read_bytes())
    except OSError as error:
        raise RuntimeFailure(f"{problem}: open {path}: {str(error.strerror).lower()}") from error
    except ValueError as error:
        raise RuntimeFailure(f"{problem}: {error}") from error
    if not isinstance(profile, dict) or not profile.get("defaultAction"):  # runc would apply no filter
        raise RuntimeFailure(f"{problem}: it has no defaultAction")
    return profile
