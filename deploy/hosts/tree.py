"""Builds a host's file tree, in which the machine's files are visible but writes stay private to the host.

    /           overlays: the machine's file systems below, `<state>/hosts/<host>/root` above
    /etc        the same, with `<state>/hosts/<host>/etc` above
                (except /etc/cni, which is private because packages make the machine's root-only,
                and /etc/kubernetes, because a kubelet must not run the machine's static pods)
    ~/.docker   private, because a kubelet must not pull with the user's `docker login` credentials
    /opt/cni/bin  on a node: the machine's CNI plugins below, `<state>/hosts/<host>/copies/…` above
    /var/lib    `<state>/hosts/<host>/var-lib`
    /var/log    `<state>/hosts/<host>/var-log`
    /run, /tmp  empty at every start, as after a reboot, and so is /dev/shm
    /proc       shows the host's own PID namespace
    /sys        the machine's kernel, with the host's own interfaces and cgroups (`sysfs`)
    /dev        the machine's devices

The daemons need the Python environment and the source tree, so these stay at their paths even below a
replaced folder. The mounts exist only on this host, and the kernel removes them when its last process exits.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import stat
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import deploy
from componentbase import linux, mountinfo
from componentbase.mountinfo import Mount
from deploy.hosts import layers, sysfs
from deploy.hosts.layers import ROOT, Layer, Way
from deploy.system import debs

REPLACED = ("/var/lib", "/var/log", "/run", "/tmp", "/etc", "/proc", "/dev", "/sys")
DEV = Path("/dev")
# The mount point of the machine's tree while the host's tree is being assembled.
MACHINE = Path("/run/machine")
# Without root, an overlay cannot copy up a folder that root owns. These folders are made writable anyway.
OPENED = ("/usr/local/bin", "/usr/local/sbin", "/var/tmp")
QUIET = linux.MS_NOSUID | linux.MS_NODEV
# A remount in a user namespace must keep these flags (mount_namespaces(7), "locked").
LOCKED = linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC  # statvfs(3) has the same bits for them


@dataclass(frozen=True, slots=True)
class Bind:
    """A file or folder of the machine that is bind-mounted into the host."""

    source: Path
    writable: bool = True


def python_paths() -> list[Path]:
    """Return the paths that Python needs to import everything that this process can import."""
    candidates = [Path(sys.prefix), Path(sys.base_prefix), Path(sys.executable)]
    candidates += [Path(entry) for entry in sys.path if entry]
    candidates.append(deploy.ROOT)
    return sorted({path.resolve() for path in candidates if path.exists()})


def program_paths() -> list[Path]:
    """Return the outermost paths of Python and unpacked packages that a host's own mounts would hide.

    For example, a service account may have its home, and so its cache of packages, in /var/lib.
    """
    packages = [folder.resolve() for folder in debs.folders() if os.access(folder, os.X_OK)]
    found = set(hidden([*python_paths(), *packages])) - set(map(Path, REPLACED))
    return sorted(path for path in found if found.isdisjoint(path.parents))


def hidden(paths: Iterable[Path]) -> list[Path]:
    """Return the paths that are below a directory in REPLACED, and so must be mounted again on the host."""
    return [path for path in paths if layers.is_below(path, set(REPLACED) - {"/etc"})]


@dataclass
class Tree:
    """A host's mounted file tree, which pid 1 keeps in sync with the machine's.

    `table` is an open descriptor of the machine's mount table. `overlays` maps each overlay to its device,
    and `origins` maps each path to the machine's mount behind it.
    """

    table: int
    overlays: dict[Path, int] = field(default_factory=dict)
    origins: dict[Path, Mount] = field(default_factory=dict)

    def machine(self) -> list[Mount]:
        """Return the machine's current mounts."""
        with open(self.table, "rb", closefd=False) as file:
            file.seek(0)
            return mountinfo.parse(file.read())

    def keeps_writes(self, folder: Path) -> bool:
        """Return True if the folder is on a writable overlay, so that writes do not reach the machine."""
        return os.access(folder, os.W_OK) and folder.stat().st_dev in self.overlays.values()

    def refresh(self) -> None:
        """Make the machine's new, replaced and removed files visible on the host.

        An overlay caches each name that it has looked up. Remounting it drops the cached names that are not
        in use.
        """
        for path, device in self.overlays.items():
            with contextlib.suppress(OSError):
                if path.stat().st_dev == device and not os.statvfs(path).f_flag & os.ST_RDONLY:
                    linux.mount("none", path, flags=linux.MS_REMOUNT)

    def follow(self) -> None:
        """Unmount what the machine has unmounted, because an overlay would keep that disk busy."""
        present = {(mount.number, mount.device) for mount in self.machine()}
        for path, mount in sorted(self.origins.items(), key=lambda item: item[0], reverse=True):
            if (mount.number, mount.device) not in present and path != ROOT:
                del self.origins[path]
                self.overlays.pop(path, None)
                with contextlib.suppress(OSError):
                    linux.unmount(path, linux.MNT_DETACH)


@dataclass
class Builder:
    """Assembles a host's file tree inside its new mount namespace.

    `base` is the host's state folder, and `stage` is an empty folder where mounts are prepared before they
    are attached.
    """

    base: Path
    stage: Path
    tree: Tree
    in_user_namespace: bool
    say: Callable[[str], None]

    def build(self, binds: Mapping[str, Bind], copies: Mapping[Path, Path] | None = None) -> None:
        """Mount the tree with `binds` in it, and make it the root. Raises OSError.

        `copies` maps paths on the host to folders of the machine that appear there as copy-on-write overlays.
        """
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SLAVE)
        linux.mount("tmpfs", self.stage, "tmpfs", linux.MS_NOSUID, "mode=755")
        table = self.tree.machine()
        bound = {Path(path): Bind(bind.source.resolve(), bind.writable) for path, bind in binds.items()}
        self._open_ways([Path.home(), *map(Path, OPENED), *(path.parent for path in bound)])
        planned = self._plan(table)
        # Mount inner layers first, because the kernel warns about an upper layer inside one that is in use.
        parts = {layer.path: part for layer in reversed(planned) if (part := self._part(layer))}
        parts[Path("/etc")] = Bind(self._overlay(Path("/etc"), self.base / "etc", self.base / "etc-work"))
        copied = self._copies({**(copies or {}), **self._without_docker_login()})
        own = self._devices(table)
        self._enter(parts.pop(ROOT).source)
        self._mount_sysfs(table)
        for path, part in own.items():
            _attach(path, part)
        if own[DEV].source != DEV:
            self.tree.overlays[DEV] = DEV.stat().st_dev
        self._attach_parts(parts, {layer.path: layer.mount for layer in planned}, bound)
        for path, part in copied.items():
            # The mount point would be created in a folder of the machine.
            if not layers.is_below(path, bound):
                with self._optional(path):
                    self._attach_layer(path, part, None)
        linux.unmount(MACHINE, linux.MNT_DETACH)
        MACHINE.rmdir()
        self._hide_hosts()
        # Pods may use mount propagation, as on a machine with systemd. It never reaches the machine.
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SHARED)

    # -- while the machine's tree is the root -------------------------------------------------------------

    def _plan(self, table: Sequence[Mount]) -> list[Layer]:
        """Plan one overlay per file system, or one per top-level folder if the kernel refuses that."""
        tops, left_out = [ROOT, *program_paths()], (*REPLACED, str(self.base.parent))
        probe = self.stage / "probe"
        for name in ("upper", "work"):
            (probe / name).mkdir(parents=True)
        try:
            linux.unmount(self._overlay(ROOT, probe / "upper", probe / "work"))
        except OSError:
            return layers.plan(table, tops, left_out, _entries)
        if _kernel() < (5, 13):  # older kernels refuse an upper layer inside the lower layer
            return layers.plan(table, tops, left_out, _entries, self.base.parents)
        return layers.plan(table, tops, left_out)

    def _open_ways(self, paths: Iterable[Path]) -> None:
        for path in paths if self.in_user_namespace else ():
            with contextlib.suppress(OSError):
                if not layers.is_below(path, REPLACED):
                    self._upper(next(each for each in (path, *path.parents) if each.is_dir()).resolve())

    def _upper(self, path: Path) -> Path:
        """Create and return the overlay's upper folder for `path`. Raises OSError if the host removed it."""
        upper = self.base / "root"
        for original in (*reversed(path.parents), path):
            upper /= original.name
            if not os.path.lexists(upper):
                upper.mkdir(mode=0o755)
                with contextlib.suppress(OSError):  # without root, most owners do not exist here
                    about = original.stat()
                    upper.chmod(stat.S_IMODE(about.st_mode) | stat.S_IRWXU)
                    os.chown(upper, about.st_uid, about.st_gid)
            elif not stat.S_ISDIR(upper.lstat().st_mode):
                raise NotADirectoryError(errno.ENOTDIR, "the host has removed or replaced it")
        return upper

    def _new_folder(self) -> Path:
        folder = self.stage / str(len(list(self.stage.iterdir())))
        folder.mkdir(mode=0o755)
        return folder

    def _overlay(self, lower: Path, upper: Path, work: Path) -> Path:
        """Mount an overlay in the staging folder, and return its mount point.

        The layers are passed as descriptors, because their paths may contain option separators.
        """
        work.mkdir(parents=True, exist_ok=True)
        with contextlib.ExitStack() as stack:
            options = ["index=off", *(["userxattr"] if self.in_user_namespace else [])]
            for name, path in (("lowerdir", lower), ("upperdir", upper), ("workdir", work)):
                descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
                stack.callback(os.close, descriptor)
                options.append(f"{name}=/proc/self/fd/{descriptor}")
            place = self._new_folder()
            linux.mount("overlay", place, "overlay", data=",".join(options))
        return place

    def _part(self, layer: Layer) -> Bind | None:
        """Prepare the mount for a layer: an overlay if possible, or else a read-only bind mount."""
        path = layer.path
        if layer.way is Way.READ_ONLY or not os.path.isdir(path):  # noqa: PTH112 - no error if it is closed
            return Bind(path, writable=False)
        work = self.base / "root-work" / hashlib.sha256(os.fsencode(path)).hexdigest()[:16]
        try:
            is_open = layer.way is Way.COVERED and os.access(path, os.X_OK)
            return Bind(self._overlay(path if is_open else self._skeleton(path), self._upper(path), work))
        except NotADirectoryError:
            return None
        except OSError as error:
            if path == ROOT:
                raise
            self.say(f"{path} is read-only on this host: {error.strerror}")
            return Bind(path, writable=False)

    def _copies(self, copies: Mapping[Path, Path]) -> dict[Path, Bind]:
        """Mount an overlay for each folder. Unlike symlinks, its files can be overwritten by a container."""
        parts = {}
        for path, source in copies.items():
            folder = self.base / "copies" / path.relative_to("/")
            with self._optional(path):
                (folder / "upper").mkdir(parents=True, exist_ok=True)
                parts[path] = Bind(self._overlay(source, folder / "upper", folder / "work"))
        return parts

    def _without_docker_login(self) -> dict[Path, Path]:
        """Map the user's `.docker`, if it exists, to an empty folder that takes its place on the host."""
        folder = Path(os.path.realpath(Path.home() / ".docker"))
        return {folder: self._new_folder()} if os.path.isdir(folder) else {}  # noqa: PTH112 - may be closed

    @contextlib.contextmanager
    def _optional(self, path: Path) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self.say(f"{path} is not available on this host: {error.strerror}")

    def _skeleton(self, path: Path) -> Path:
        """Create a folder with the symlinks of `path`, and an empty mount point for each other entry."""
        folder = self._new_folder()
        for entry in _listing(path):
            with contextlib.suppress(OSError):
                if entry.is_symlink():
                    (folder / entry.name).symlink_to(entry.readlink())
                else:
                    _make_place(folder / entry.name, entry)
        return folder

    def _devices(self, table: Sequence[Mount]) -> dict[Path, Bind]:
        """Prepare the mounts for /dev. With root it is an in-memory overlay, so new devices appear in it."""
        parts = {DEV: Bind(DEV)}
        with contextlib.suppress(OSError):
            if not self.in_user_namespace:  # rootless overlays cannot hold devices, and /dev is not writable
                devices = self._overlay(Path("/dev"), self._new_folder(), self._new_folder())
                inner = [mount.place for mount in layers.visible(table) if mount.place.is_relative_to("/dev")]
                parts |= {place: Bind(place) for place in inner if place.name not in ("shm", "mqueue")}
                parts[Path("/dev")] = Bind(devices)
        return parts

    def _enter(self, root: Path) -> None:
        linux.mount("proc", root / "proc", "proc", QUIET | linux.MS_NOEXEC)
        linux.mount("tmpfs", root / "run", "tmpfs", QUIET, "mode=755")
        old = root / MACHINE.relative_to("/")
        old.mkdir()
        linux.pivot_root(str(root), str(old))
        os.chdir("/")
        self.tree.overlays[ROOT] = ROOT.stat().st_dev

    # -- in the host's tree, where no link leads to the machine's ------------------------------------------

    def _mount_sysfs(self, table: Sequence[Mount]) -> None:
        """Mount a new sysfs, or bind the machine's if the kernel refuses that in a user namespace."""
        try:
            sysfs.mount_sysfs(MACHINE, table)
        except PermissionError as error:
            self.say(f"/sys shows the machine's interfaces: {error.strerror}")
            _attach(sysfs.SYS, Bind(sysfs.SYS))

    def _attach_parts(
        self, parts: Mapping[Path, Bind], origins: Mapping[Path, Mount], binds: Mapping[Path, Bind]
    ) -> None:
        for folder in ("/tmp", "/dev/shm"):
            Path(folder).mkdir(exist_ok=True)
            linux.mount("tmpfs", folder, "tmpfs", QUIET, "mode=1777")
        if Path("/dev/mqueue").is_dir():
            linux.mount("mqueue", "/dev/mqueue", "mqueue", QUIET)
        Path("/run/lock").mkdir()
        for path in sorted({*parts, *binds}):
            if path in binds:
                _attach(path, binds[path])
            elif not layers.is_below(path, set(binds) - set(map(Path, REPLACED))):
                self._attach_layer(path, parts[path], origins.get(path))

    def _attach_layer(self, path: Path, part: Bind, origin: Mount | None) -> None:
        try:
            _attach(path, part)
        except OSError as error:
            if origin is None:
                raise
            self.say(f"the machine's {path} is not available on this host: {error.strerror}")
            return
        if part.writable:
            self.tree.overlays[path] = path.stat().st_dev
        if origin is not None:
            self.tree.origins[path] = origin

    def _hide_hosts(self) -> None:
        """Hide the state folders of all hosts, which hold this host's upper layer and the others' files."""
        if os.path.isdir(self.base.parent):  # noqa: PTH112 - no error if it is closed
            linux.mount("tmpfs", self.base.parent, "tmpfs", QUIET | linux.MS_RDONLY, "mode=700")


def _kernel() -> tuple[int, ...]:
    major, minor = os.uname().release.partition("-")[0].split(".")[:2]
    return int(major), int(minor.rstrip("+"))


def _listing(folder: Path) -> list[Path]:
    try:
        return list(folder.iterdir())
    except OSError:
        return []


def _entries(folder: Path) -> list[Path]:
    return [entry for entry in _listing(folder) if not os.path.islink(entry)]  # noqa: PTH114 - may be closed


def _make_place(path: Path, source: Path) -> None:
    """Create an empty directory or file as the target of a bind mount."""
    if os.path.lexists(path):
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        path.mkdir()
    else:
        path.touch()


def _attach(path: Path, bind: Bind) -> None:
    source = MACHINE / bind.source.relative_to("/")
    _make_place(path, source)
    linux.bind(source, path)
    if bind.writable:
        return
    # Stop propagation, because a later mount on the machine would appear here as writable.
    linux.mount("none", path, flags=linux.MS_REC | linux.MS_PRIVATE)
    for mount in layers.visible(mountinfo.read()):
        if mount.writable and mount.place.is_relative_to(path.resolve()):
            make_read_only(mount.place)


def make_read_only(place: Path) -> None:
    try:
        held = os.statvfs(place).f_flag
    except PermissionError:  # an inaccessible mount cannot be written to either
        return
    kept = held & LOCKED
    linux.mount("none", place, flags=linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY | kept)
