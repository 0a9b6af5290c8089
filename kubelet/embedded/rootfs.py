"""Mounts what runc expects to find: above all the image with a writable layer. Standard library only.

These mounts are in a mount namespace of the caller's own. So the kernel removes them when the shim exits, and
the removal of a bundle can never reach into a volume. All functions raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import os
import subprocess
from typing import Any

from componentbase import linux

ROOTFS = "rootfs"
CGROUPS = "/sys/fs/cgroup"
COPY_TIMEOUT = 600.0


def unshare_mounts() -> None:
    """Give this thread a mount namespace. Later mounts of the host appear in it, but none go back."""
    linux.unshare(linux.CLONE_NEWNS)
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SLAVE)


def prepare_for_runc(bundle: str, *, has_cgroups: bool, has_user_namespace: bool) -> None:
    """Enter the mount namespace in which this thread then calls runc."""
    unshare_mounts()
    if not has_cgroups:
        _mount_read_only_cgroups()
    if has_user_namespace:
        # The kernel lets a user namespace mount these only if an existing mount shows all of their files.
        # A host may have covered some files of its own /proc and /sys.
        for kind in ("proc", "sysfs"):
            os.mkdir(f"{bundle}/{kind}")
            linux.mount(kind, f"{bundle}/{kind}", kind)


def _mount_read_only_cgroups() -> None:
    """runc has no switch to leave cgroups alone, but it gives up on a read-only hierarchy.

    It would fail on a machine that has none mounted. And it would create cgroups in the user's login session,
    if systemd has delegated that.
    """
    linux.unshare(linux.CLONE_NEWCGROUP)  # in the machine's, a mount would reset the options of the hierarchy
    linux.mount("tmpfs", CGROUPS, "tmpfs")  # a file system cannot be mounted right on itself
    linux.mount("cgroup2", CGROUPS, "cgroup2")
    linux.mount("none", CGROUPS, flags=linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY)


def mount_image(bundle: str, image: str, users: dict[str, Any] | None) -> None:
    """Mount the image with a writable layer. `users` describes the pod's user namespace, if it has one."""
    rootfs, upper, work = f"{bundle}/{ROOTFS}", f"{bundle}/upper", f"{bundle}/work"
    for path in (rootfs, upper, work):
        os.mkdir(path)
    os.chmod(upper, 0o755)  # noqa: S103 - it becomes the mode of the container's root directory
    lower = image
    if users is not None:
        os.chown(upper, users["root"], users["root"])
        lower = f"{bundle}/lower"
        mount_idmapped(image, lower, users["namespace"])
    with contextlib.suppress(OSError):
        options = [f"lowerdir={lower}", f"upperdir={upper}", f"workdir={work}", *_attribute_options(work)]
        linux.mount("overlay", rootfs, "overlay", linux.MS_NODEV, ",".join(options))
        return
    if users is not None:
        raise OSError(errno.ENOTSUP, "a pod with a user namespace needs overlayfs")
    os.rmdir(rootfs)
    copy_tree(image, rootfs)


def _attribute_options(directory: str) -> list[str]:
    """The options with which overlayfs can set its extended attributes there. Raises OSError if none do.

    Without the attributes the mount succeeds, but no directory of the image can be removed or replaced.
    By default they are `trusted.*`, which only the machine's root may set.
    """
    try:
        os.setxattr(directory, "trusted.hardway", b"")
    except OSError:
        os.setxattr(directory, "user.hardway", b"")
        return ["userxattr"]
    return []


def mount_idmapped(source: str, target: str, namespace: str) -> None:
    """Show `source` at the new path `target`, with the owners that its files have inside a user namespace.

    Root of such a pod is an ordinary user on the host, who owns no files. runc does this itself only from
    version 1.2 on.
    """
    if os.path.isdir(source):
        os.mkdir(target)
    else:
        os.mknod(target)
    with open(namespace, "rb") as handle:
        linux.bind_idmapped(source, target, handle.fileno())


def copy_tree(source: str, target: str) -> None:
    """Copy a directory to a new path. `shutil.copytree` would lose owners and hard links."""
    try:
        done = subprocess.run(
            ["cp", "-a", source, target], capture_output=True, timeout=COPY_TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from error
    if done.returncode != 0:
        raise OSError(done.stderr.decode(errors="replace").partition("\n")[0])
