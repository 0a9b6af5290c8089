"""Builds a container's file tree: the image with a writable layer, volumes, and the kernel's file systems.

This runs in the container's first process, in a mount namespace of its own. So the kernel removes all mounts
when the container's last process exits. Standard library only.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
from typing import Any

from componentbase import linux
from kubelet.base import safepaths
from kubelet.embedded import users

DEVICES = ("null", "zero", "full", "random", "urandom", "tty")
OWN = ("pts", "shm", "mqueue", "ptmx", "fd", "stdin", "stdout", "stderr")
# Flags that a remount in a user namespace must keep (mount_namespaces(7), "locked").
_KEPT = {linux.ST_NOSUID: linux.MS_NOSUID, linux.ST_NODEV: linux.MS_NODEV, linux.ST_NOEXEC: linux.MS_NOEXEC}
_KEPT |= {linux.ST_NOATIME: 1024, linux.ST_NODIRATIME: 2048, linux.ST_RELATIME: 1 << 21}
_QUIET = linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC


def build(tree: dict[str, Any], own: int | None = None, first: int = 0) -> None:
    """Mount the tree and make it the root directory. Raises OSError, which names the failed mount.

    `tree` is the part `root` of a process specification. `own` is the user namespace whose users own the
    files. `first` is the host's user id for root in the container.
    """
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SLAVE)
    merged = tree["merged"]
    _image(tree, own, first)
    _kernel(merged, tree)
    # Before the pod's volumes are mounted, so that these paths still contain nothing else.
    for path in tree["masked"]:
        _mask(merged + path)
    for path in tree["readonly_paths"]:
        if os.path.exists(merged + path):
            linux.mount(merged + path, merged + path, flags=linux.MS_BIND | linux.MS_REC)
            _remount_readonly(merged + path)
    for each in tree["mounts"]:
        _given(merged, each, own)
    if tree["readonly"]:
        _remount_readonly(merged)
    _pivot(merged)


def _image(tree: dict[str, Any], own: int | None, first: int) -> None:
    """Mount the image with a writable layer. Without overlayfs, the layer is a copy of the image."""
    merged, upper, image = tree["merged"], tree["upper"], tree["image"]
    for path in (merged, upper, tree["work"]):
        os.makedirs(path, exist_ok=True)
    if own is not None:
        os.chown(upper, first, first)
        image = f"{upper}.lower"
        os.makedirs(image, exist_ok=True)
        users.mount(tree["image"], image, own)
    data = f"lowerdir={image},upperdir={upper},workdir={tree['work']}"
    for options in (data, f"{data},userxattr"):
        with contextlib.suppress(OSError):
            linux.mount("overlay", merged, "overlay", linux.MS_NODEV, options)
            return
    if own is not None:
        raise OSError(errno.ENOTSUP, "a pod with users of its own needs overlayfs")
    copied = f"{upper}.copied"
    if not os.path.exists(copied):
        shutil.copytree(tree["image"], upper, symlinks=True, dirs_exist_ok=True)
        with open(copied, "w"):
            pass
    linux.mount(upper, merged, flags=linux.MS_BIND)


def _kernel(merged: str, tree: dict[str, Any]) -> None:
    """Mount /proc, /dev and /sys. They must not be symbolic links in the image."""
    for name in ("proc", "sys", "dev"):
        if os.path.islink(f"{merged}/{name}"):
            raise OSError(errno.ELOOP, f"/{name} of the image is a symbolic link")
    _directory(f"{merged}/proc")
    if tree["own_processes"]:
        linux.mount("proc", f"{merged}/proc", "proc", _QUIET)
    else:
        linux.mount("/proc", f"{merged}/proc", flags=linux.MS_BIND | linux.MS_REC)
    _directory(f"{merged}/sys")
    try:
        linux.mount("sysfs", f"{merged}/sys", "sysfs", _QUIET | linux.MS_RDONLY)
    except OSError:
        # Only the owner of the network namespace can mount sysfs. Otherwise use the host's.
        linux.mount("/sys", f"{merged}/sys", flags=linux.MS_BIND | linux.MS_REC)
        _remount_readonly(f"{merged}/sys")
    if tree.get("cgroups"):
        _cgroups(f"{merged}/sys/fs/cgroup", tree["cgroups"], writable=tree["all_devices"])
    _devices(f"{merged}/dev", tree)


def _cgroups(path: str, view: dict[str, str], *, writable: bool) -> None:
    """Show the container its own cgroup. A JVM, Go or Node sizes itself by the limits in there."""
    if "" not in view:
        linux.mount("tmpfs", path, "tmpfs", _QUIET, "mode=755")
    for name, directory in view.items():
        _directory(f"{path}/{name}")
        linux.mount(directory, f"{path}/{name}", flags=linux.MS_BIND)
        if not writable:
            _remount_readonly(f"{path}/{name}")
    if not writable:
        _remount_readonly(path)


def _devices(dev: str, tree: dict[str, Any]) -> None:
    _directory(dev)
    linux.mount("tmpfs", dev, "tmpfs", linux.MS_NOSUID, "mode=755,size=65536k")
    for name in os.listdir("/dev") if tree["all_devices"] else DEVICES:
        if os.path.exists(f"/dev/{name}") and name not in OWN:
            (_directory if os.path.isdir(f"/dev/{name}") else _file)(f"{dev}/{name}")
            linux.mount(f"/dev/{name}", f"{dev}/{name}", flags=linux.MS_BIND)
    for name in ("pts", "shm", "mqueue"):
        os.mkdir(f"{dev}/{name}")
    linux.mount(
        "devpts",
        f"{dev}/pts",
        "devpts",
        linux.MS_NOSUID | linux.MS_NOEXEC,
        "newinstance,ptmxmode=0666,mode=0620",
    )
    linux.mount("shm", f"{dev}/shm", "tmpfs", _QUIET, "mode=1777,size=65536k")
    with contextlib.suppress(OSError):  # the kernel may have no message queues
        linux.mount("mqueue", f"{dev}/mqueue", "mqueue", _QUIET)
    links = {"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "/proc/self/fd/0"}
    for name, target in {**links, "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2"}.items():
        os.symlink(target, f"{dev}/{name}")


def _given(merged: str, given: dict[str, Any], own: int | None) -> None:
    """Mount one volume or managed file of the pod.

    Symbolic links in the target path must stay inside the container's tree, and other containers of the pod
    can change them at any time. So the mount is first prepared outside the tree, where containers have no
    access. Then the target is opened once and used by its descriptor.
    """
    source = given["source"]
    if not os.path.exists(source):
        raise FileNotFoundError(2, f"mount source {source} does not exist")
    kind = "directory" if os.path.isdir(source) else "file"
    finished = f"{os.path.dirname(merged)}/{kind}"
    (_directory if kind == "directory" else _file)(finished)
    if own is None:
        linux.mount(source, finished, flags=linux.MS_BIND | linux.MS_REC)
    else:
        users.mount(source, finished, own)
    linux.mount("none", finished, flags=given["propagation"] | linux.MS_REC)
    if given["readonly"]:
        _remount_readonly(finished)
    with safepaths.opened(merged) as tree:
        path = safepaths.resolve(tree, given["target"], as_root=True, make=kind)
    try:
        linux.mount(finished, safepaths.by_descriptor(path), flags=linux.MS_BIND | linux.MS_REC)
    finally:
        os.close(path)
    linux.unmount(finished, linux.MNT_DETACH)


def _mask(path: str) -> None:
    if os.path.isdir(path):
        linux.mount("tmpfs", path, "tmpfs", linux.MS_RDONLY, "size=0k")
    elif os.path.exists(path):
        linux.mount("/dev/null", path, flags=linux.MS_BIND)


def _remount_readonly(path: str) -> None:
    held = os.statvfs(path).f_flag
    kept = sum(flag for seen, flag in _KEPT.items() if held & seen)
    linux.mount("none", path, flags=linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY | kept)


def _directory(path: str) -> None:
    if not os.path.isdir(path):
        os.makedirs(path, exist_ok=True)


def _file(path: str) -> None:
    if not os.path.exists(path):
        _directory(os.path.dirname(path))
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o644))


def _pivot(merged: str) -> None:
    """Replace the root directory and unmount the old one (pivot_root(2), `pivot_root(".", ".")`)."""
    os.chdir(merged)
    linux.pivot_root(".", ".")
    linux.unmount(".", linux.MNT_DETACH)
    os.chdir("/")
