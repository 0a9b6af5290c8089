"""Builds a host's file tree, which has only the listed files of the machine, and keeps writes to itself.

    /           an overlay: empty folders below, `<state>/hosts/<host>/root` above
    /etc        an overlay: copies of a few settings below, `<state>/hosts/<host>/etc` above
    /usr/bin, … overlays: each folder in the host's `allowlist.View` below, its place in those two above
    /opt/cni/bin  on a node: the machine's CNI plugins below, `<state>/hosts/<host>/copies/…` above
    /var/lib    `<state>/hosts/<host>/var-lib`
    /var/log    `<state>/hosts/<host>/var-log`
    /run, /tmp  empty at every start, as after a reboot, and so is /dev/shm
    /proc       shows the host's own PID namespace
    /sys        the machine's kernel, with the host's own interfaces and cgroups (`sysfs`)
    /dev        the machine's devices

The mounts exist only on this host, and the kernel removes them when its last process exits.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import stat
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import deploy
from componentbase import linux, mountinfo
from componentbase.mountinfo import Mount
from deploy.hosts import allowlist, layers, private, sysfs
from deploy.hosts.allowlist import ETC, View
from deploy.hosts.followed import FollowedFiles, make_read_only
from deploy.hosts.layers import ROOT, Layer, Way
from deploy.system import statedir

DEV, USR = Path("/dev"), Path("/usr")
# The mount point of the machine's tree while the host's tree is being assembled.
MACHINE = Path("/run/machine")
QUIET = linux.MS_NOSUID | linux.MS_NODEV


@dataclass(frozen=True, slots=True)
class Bind:
    """A file or folder of the machine that is bind-mounted into the host."""

    source: Path
    writable: bool = True


@dataclass
class Tree:
    """A host's mounted file tree, which pid 1 keeps in sync with the machine's.

    `table` is an open descriptor of the machine's mount table. `overlays` maps each mount of an overlay to
    its device, and `origins` maps each path to the machine's mount behind it. `filters` lie below the
    overlays of the public folders.
    """

    table: int
    files: FollowedFiles
    overlays: dict[Path, int] = field(default_factory=dict)
    origins: dict[Path, Mount] = field(default_factory=dict)
    filters: list[private.Filter] = field(default_factory=list)

    @classmethod
    def of_machine(cls) -> Tree:
        """Open the machine's mount table and namespace. Call this before entering a new mount namespace."""
        paths = (mountinfo.MOUNTS, "/proc/self/ns/mnt")
        table, namespace = (os.open(path, os.O_RDONLY | os.O_CLOEXEC) for path in paths)
        return cls(table, FollowedFiles(namespace))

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
        done = set()
        for path, device in self.overlays.items():
            with contextlib.suppress(OSError):
                is_due = device not in done and path.stat().st_dev == device
                if is_due and not os.statvfs(path).f_flag & os.ST_RDONLY:
                    linux.mount("none", path, flags=linux.MS_REMOUNT)
                    done.add(device)
        for each in self.filters:  # after the overlays, whose cached names are in use here
            with contextlib.suppress(OSError):
                each.refresh()
        with contextlib.suppress(OSError, RuntimeError):  # a host that cannot start a thread must go on
            self.files.refresh()

    def follow(self) -> None:
        """Unmount what the machine has unmounted, because an overlay would keep that disk busy."""
        present = {(mount.number, mount.device) for mount in self.machine()}
        for path, mount in sorted(self.origins.items(), key=lambda item: item[0], reverse=True):
            if (mount.number, mount.device) not in present:
                del self.origins[path]
                self.overlays.pop(path, None)
                with contextlib.suppress(OSError):
                    linux.unmount(path, linux.MNT_DETACH)
        for each in list(self.filters):
            if (each.origin.number, each.origin.device) not in present:
                self.filters.remove(each)
                os.close(each.handle)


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
    _uppers: set[Path] = field(default_factory=set)
    _covered: set[Path] = field(default_factory=set)

    def build(self, view: View, binds: Mapping[str, Bind], copies: Mapping[Path, Path]) -> None:
        """Mount the tree with `view` and `binds` in it, and make it the root. Raises OSError.

        `copies` maps paths on the host to folders of the machine that appear there as copy-on-write overlays.
        """
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SLAVE)
        linux.mount("tmpfs", self.stage, "tmpfs", linux.MS_NOSUID, "mode=755")
        table = self.tree.machine()
        bound = {Path(path): Bind(bind.source.resolve(), bind.writable) for path, bind in binds.items()}
        states = allowlist.state_folders(self.base.parents[1])
        self._covered = self._closed(view, states)
        filtered, others = self._plan(table, view)
        planned = [*filtered, *others]
        for path in bound if self.in_user_namespace else ():
            self._open_way(path.parent, view)
        parts = self._parts(planned, {layer.lower for layer in filtered})
        parts |= {path: self._cover(path) for path in self._covered - parts.keys()}
        links = {
            path: target
            for path, target in view.links.items()
            if not layers.is_below(path, view.mounted) or layers.is_below(path, self._covered)
        }
        new = self._new_system(view, links)
        parts[ETC] = Bind(self._overlay(new / "etc", self.base / "etc", self.base / "etc-work"))
        root = self._overlay(new, self._upper(ROOT), self._work(ROOT))
        copied, devices = self._copies(copies), self._devices(table)
        self._enter(root)
        self._mount_kernel(table, devices)
        self._attach_parts(parts, {layer.path: layer.mount for layer in planned}, bound)
        _restore_links(links, bound, self._covered)
        for path, part in copied.items():
            # The mount point would be created in a folder of the machine.
            if not layers.is_below(path, bound):
                with self._optional(path):
                    self._attach_layer(path, part, None)
        _cover_states(states, bound)
        linux.unmount(MACHINE, linux.MNT_DETACH)
        MACHINE.rmdir()
        self.tree.files.paths, self.tree.files.shared = view.followed, _shared(bound)
        self.tree.files.refresh()
        # Pods may use mount propagation, as on a machine with systemd. It never reaches the machine.
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SHARED)

    # -- while the machine's tree is the root -------------------------------------------------------------

    def _closed(self, view: View, states: Collection[Path]) -> set[Path]:
        """Return the state folders, the checkout and the private entries that are inside a listed folder."""
        closed = {*states, *([deploy.ROOT] if statedir.is_checkout() else []), *view.hidden()}
        return {
            path
            for path in layers.outermost(closed, view.mounted)
            if layers.is_below(path.parent, view.mounted)
        }

    def _plan(self, table: Sequence[Mount], view: View) -> tuple[list[Layer], list[Layer]]:
        """Plan the layers that need a filter, and the others.

        The overlays are smaller if the kernel refuses a folder that has submounts.
        """
        whole = layers.outermost(view.mounted - view.public, self._covered)
        public = [
            top for top in layers.outermost(view.public, self._covered) if not layers.is_below(top, whole)
        ]
        filtered = [top for top in public if top not in view.searched]
        # Older kernels refuse an upper layer inside the lower layer.
        apart = self.base.parents if _kernel() < (5, 13) else ()
        folders = {*public, *whole, *view.bases, USR}
        has_submounts = any(layers.is_below(mount.place.parent, folders) for mount in table)
        is_restricted = bool(apart) or (has_submounts and not self._may_overlay_submounts())

        def plan(tops: Sequence[Path], bases: Collection[Path]) -> list[Layer]:
            planned = layers.plan(table, tops, bases, _entries if is_restricted else None, apart)
            return [layer for layer in planned if _is_exposed(layer.path, tops, self._covered)]

        def is_public(layer: Layer) -> bool:
            return not private.on_the_way(layer.path, public) and not layers.is_below(layer.path, whole)

        behind_filter = list(filter(is_public, plan(filtered, [USR])))
        bases = {USR, *view.bases} - {layer.lower for layer in behind_filter}
        searched = filter(is_public, plan([top for top in public if top in view.searched], bases))
        return behind_filter, [*searched, *plan(whole, bases)]

    def _may_overlay_submounts(self) -> bool:
        try:
            linux.unmount(self._overlay(ROOT, self._new_folder(), self._new_folder()))
        except OSError:
            return False
        return True

    def _open_way(self, path: Path, view: View) -> None:
        """Let the host create mount points in a listed folder. Without root, it cannot copy up root's."""
        with contextlib.suppress(OSError):
            folder = next(each for each in (path, *path.parents) if each.is_dir()).resolve()
            if layers.is_below(folder, view.mounted):
                self._upper(folder)

    def _new_system(self, view: View, links: Mapping[Path, Path]) -> Path:
        """Create the lower layer of / and /etc: empty folders, settings, mount points and links."""
        top, wanted = self._new_folder(), {**self._used_links(), **links}
        made = {"/"}

        def make_folder(path: str) -> None:
            if path not in made:
                make_folder(path.rpartition("/")[0] or "/")
                os.mkdir(f"{top}{path}")  # noqa: PTH102 - `Path` would triple the time
                made.add(path)

        def place(path: Path) -> Path:
            make_folder(str(path.parent))
            return Path(f"{top}{path}")

        for path in (*allowlist.FOLDERS, os.path.realpath(os.environ.get("HOME", "/"))):
            if not layers.is_below(Path(path), wanted):
                make_folder(path)
                os.chmod(f"{top}{path}", allowlist.FOLDERS.get(path, 0o755))  # noqa: PTH101
        for point in (*layers.outermost(view.mounted), *filter(os.path.isfile, view.followed.values())):
            if os.path.isdir(point):  # noqa: PTH112 - no error if it is closed
                make_folder(str(point))
            else:
                place(point).touch()
        for file, content in view.texts.items():
            place(file).write_bytes(content)
        for link, target in wanted.items():
            # Below another link, the path could lead out of this folder.
            if not layers.is_below(link.parent, wanted) and not os.path.lexists(place(link)):
                place(link).symlink_to(target)
        return top

    def _used_links(self) -> dict[Path, Path]:
        """Return the machine's links such as /mnt -> var/mnt, if the host has stored files through them."""
        found = {path: Path(os.path.realpath(path)) for path in _listing(ROOT) if path.is_symlink()}
        return {path: path.readlink() for path, real in found.items() if _listing(self._stored(real))}

    def _stored(self, path: Path) -> Path:
        return Path(f"{self.base}{path}" if layers.is_below(path, [ETC]) else f"{self.base}/root{path}")

    def _upper(self, path: Path) -> Path:
        """Create and return the overlay's upper folder for `path`. Raises OSError if the host removed it."""
        upper = self._stored(path)
        if path in self._uppers:
            return upper
        if path not in (ROOT, ETC):
            self._upper(path.parent)
        if not os.path.lexists(upper):
            upper.mkdir(mode=0o755)
            with contextlib.suppress(OSError):  # without root, most owners do not exist here
                about = path.stat()
                upper.chmod(stat.S_IMODE(about.st_mode) | stat.S_IRWXU)
                os.chown(upper, about.st_uid, about.st_gid)
        elif not stat.S_ISDIR(upper.lstat().st_mode):
            raise NotADirectoryError(errno.ENOTDIR, "the host has removed or replaced it")
        self._uppers.add(path)
        return upper

    def _work(self, path: Path) -> Path:
        return self.base / "root-work" / hashlib.sha256(os.fsencode(path)).hexdigest()[:16]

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

    def _parts(self, planned: Sequence[Layer], to_filter: Collection[Path]) -> dict[Path, Bind]:
        """Prepare the mount for each layer: an overlay if possible, or else a read-only bind mount."""
        parts: dict[Path, Bind] = {}
        overlaid: dict[Path, list[Layer]] = {}
        for layer in planned:
            is_folder = os.path.isdir(layer.path)  # noqa: PTH112 - may be closed
            if layer.way is Way.READ_ONLY or not is_folder:
                source = self._filtered([layer]) if is_folder and layer.lower in to_filter else layer.path
                parts[layer.path] = Bind(source, writable=False)
                continue
            # Overlays that copy up the same parent folder would conflict, so all of those are created first.
            with contextlib.suppress(NotADirectoryError):
                self._upper(layer.path)
                overlaid.setdefault(layer.lower, []).append(layer)
        # Mount inner layers first, because the kernel warns about an upper layer inside one that is in use.
        for lower, group in sorted(overlaid.items(), key=lambda item: item[0], reverse=True):
            is_open = group[0].way is Way.COVERED and os.access(lower, os.X_OK)
            source = self._filtered(group) if is_open and lower in to_filter else lower
            try:
                below = source if is_open else self._skeleton(lower)
                top, writable = self._overlay(below, self._stored(lower), self._work(lower)), True
            except OSError as error:
                self.say(f"{lower} is read-only on this host: {error.strerror}")
                top, writable = source, False
            parts |= {layer.path: Bind(top / layer.path.relative_to(lower), writable) for layer in group}
        return parts

    def _filtered(self, group: Sequence[Layer]) -> Path:
        """Return the layers' lower folder behind a filter. If that fails, cover their private entries."""
        lower, place = group[0].lower, self._new_folder()
        try:
            self.tree.filters.append(private.Filter.mount(lower, group[0].mount, place))
        except OSError:
            self._covered.update(path for layer in group for path in private.find(layer.path))
            return lower
        return place

    def _cover(self, path: Path) -> Bind:
        """Return an empty folder or file to mount over `path`."""
        folder = self._new_folder()
        if os.path.isfile(path):  # noqa: PTH113 - may be closed
            (folder / "empty").touch()
            return Bind(folder / "empty")
        return Bind(folder)

    def _copies(self, copies: Mapping[Path, Path]) -> dict[Path, Bind]:
        """Mount an overlay for each folder. Unlike symlinks, its files can be overwritten by a container."""
        parts = {}
        for path, source in copies.items():
            folder = self.base / "copies" / path.relative_to("/")
            with self._optional(path):
                (folder / "upper").mkdir(parents=True, exist_ok=True)
                parts[path] = Bind(self._overlay(source, folder / "upper", folder / "work"))
        return parts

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

    def _mount_kernel(self, table: Sequence[Mount], devices: Mapping[Path, Bind]) -> None:
        """Mount /sys and /dev. /sys is the machine's if the kernel refuses a new one in a user namespace."""
        try:
            sysfs.mount_sysfs(MACHINE, table)
        except PermissionError as error:
            self.say(f"/sys shows the machine's interfaces: {error.strerror}")
            _attach(sysfs.SYS, Bind(sysfs.SYS))
        for path, part in devices.items():
            _attach(path, part)
        if devices[DEV].source != DEV:
            self.tree.overlays[DEV] = DEV.stat().st_dev

    def _attach_parts(
        self, parts: Mapping[Path, Bind], origins: Mapping[Path, Mount], binds: Mapping[Path, Bind]
    ) -> None:
        for folder in ("/tmp", "/dev/shm"):
            Path(folder).mkdir(exist_ok=True)
            linux.mount("tmpfs", folder, "tmpfs", QUIET, "mode=1777")
        if Path("/dev/mqueue").is_dir():
            linux.mount("mqueue", "/dev/mqueue", "mqueue", QUIET)
        Path("/run/lock").mkdir()
        shared = _shared(binds)
        for path in sorted({*parts, *binds}):
            if path in binds:
                _attach(path, binds[path])
            elif not layers.is_below(path, shared):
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


def _is_exposed(path: Path, tops: Collection[Path], covered: Collection[Path]) -> bool:
    """Return False for a mount or an entry that is below one of `tops`, but inside a covered folder."""
    return next(each for each in (path, *path.parents) if each in tops or each in covered) in tops


def _shared(binds: Collection[Path]) -> list[Path]:
    """Return the bind mounts in which no mount point may be created. Python may be installed in /var/lib."""
    return [path for path in binds if str(path) not in allowlist.FOLDERS or path.parent != Path("/var")]


def _restore_links(links: Mapping[Path, Path], binds: Collection[Path], covered: Collection[Path]) -> None:
    """Create the links that the host's own mounts have covered, such as those of a Python in /tmp."""
    mounts = ("/tmp", "/run", "/var/lib", *map(str, covered))
    for link, target in links.items():
        if layers.is_below(link, mounts) and not layers.is_below(link, _shared(binds)):
            with contextlib.suppress(OSError):
                link.parent.mkdir(parents=True, exist_ok=True)
                link.symlink_to(target)


def _cover_states(states: Collection[Path], binds: Mapping[Path, Bind]) -> None:
    """Cover the state folders inside shared folders, because they contain the keys of whole clusters."""
    for path, bind in binds.items():
        for state in (state for state in states if bind.source in state.parents):
            if os.path.isdir(place := path / state.relative_to(bind.source)):  # noqa: PTH112 - may be closed
                linux.mount("tmpfs", place, "tmpfs", QUIET | linux.MS_RDONLY, "mode=700")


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
    source = Path(f"{MACHINE}{bind.source}")
    _make_place(path, source)
    linux.bind(source, path)
    if bind.writable:
        return
    # Stop propagation, because a later mount on the machine would appear here as writable.
    linux.mount("none", path, flags=linux.MS_REC | linux.MS_PRIVATE)
    if not source.is_dir():
        make_read_only(path)
        return
    real = path.resolve()
    for mount in layers.visible(mountinfo.read()):
        if mount.writable and layers.is_below(mount.place, [real]):
            make_read_only(mount.place)
