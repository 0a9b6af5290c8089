"""Lists the files of the machine that a host sees. Everything that is not listed here is absent on a host.

Any pod can mount its node's whole file system, so an entry belongs here only if programs on hosts need it,
and if it holds nothing private on an ordinary machine. `named` adds the paths that a topology names.

Of a listed folder, a host gets only what every user may read (`private`). The programs that hosts run, and
the paths that the user has named, are shown whatever their mode, because `umask 077` makes them all private.
"""

from __future__ import annotations

import contextlib
import glob
import grp
import os
import pwd
import re
import shutil
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from componentbase import installed, mountinfo
from deploy import ROOT
from deploy.hosts import private
from deploy.hosts.layers import is_below, outermost, visible
from deploy.hosts.programs import NODE_TOOLS
from deploy.system import debs, invoker, packages, sources, statedir

ETC = Path("/etc")
_PROGRAM_FOLDERS = ("bin", "sbin", "lib", "lib32", "lib64", "libx32", "libexec")
SYSTEM = (
    *(f"{top}/{name}" for top in ("", "/usr", "/usr/local") for name in _PROGRAM_FOLDERS),
    *("/usr/share", "/usr/local/share"),
    # Package managers that keep their programs and libraries elsewhere.
    *(
        "/nix/store",
        "/gnu/store",
        *(f"/home/linuxbrew/.linuxbrew/{name}" for name in ("Cellar", "lib", "opt")),
    ),
)
# The parts of a Python installation or a virtual environment, whose prefix may be a home folder.
PYTHON = (
    "lib",
    "lib64",
    "pyvenv.cfg",
    "ssl",
    "share/terminfo",
    "share/zoneinfo",
    "bin/python",
    "bin/python3",
)
# Patterns below /etc. Bare hosts copy these entries into their own /etc.
BASIC_SETTINGS = (
    *("alternatives", "ld.so.conf", "ld.so.conf.d/*.conf", "os-release", "lsb-release", "debian_version"),
    *("protocols", "services", "ethertypes", "iproute2/rt_*s", "mime.types", "ssl/openssl.cnf", "login.defs"),
    *("bash.bashrc", "inputrc", "vim/vimrc*", "nanorc", "shells", "python3*/sitecustomize.py"),
    *("crypto-policies", "pki/tls/openssl.cnf", "ca-certificates.conf", "terminfo/?/*"),
)
SETTINGS = (
    *BASIC_SETTINGS,
    *("ld.so.cache", "nsswitch.conf", "gai.conf", "netconfig", "rpc", "nfsmount.conf", "mke2fs.conf"),
    *("ssl/certs", "ssl/cert.pem", "pki/tls/cert.pem", "pki/ca-trust/extracted", "ca-certificates/extracted"),
    "pki/tls/openssl.d",
    # Container runtimes read these to confine containers.
    *("apparmor.d", "apparmor/parser.conf", "selinux/config", "selinux/*/contexts"),
)
# Hosts run these programs, so they see them wherever the user's PATH has them.
PROGRAMS = (
    *NODE_TOOLS,
    *(package.proof for package in packages.PACKAGES if package.look is None),
    *("containerd-shim-runc-v2", "iptables-restore", "ip6tables", "etcd", "openssl", "hardway"),
)
# The empty folders and the links of a newly installed system.
FOLDERS = {
    **dict.fromkeys(("/boot", "/home", "/media", "/mnt", "/opt", "/srv", "/usr/src"), 0o755),
    **dict.fromkeys(("/dev", "/etc", "/proc", "/run", "/sys", "/tmp", "/var/lib", "/var/log"), 0o755),
    **dict.fromkeys(("/etc/default", "/usr/local/bin", "/usr/local/sbin", "/var/cache", "/var/spool"), 0o755),
    "/root": 0o700,
    "/var/tmp": 0o1777,
}
LINKS = {
    "/var/run": "/run",
    "/var/lock": "/run/lock",
    "/etc/mtab": "../proc/self/mounts",
    "/etc/localtime": "/usr/share/zoneinfo/Etc/UTC",
}
LOCALHOST = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n"
FIRST_USER, NOBODY = 1000, 65534
MAXIMUM_LINKS = 40  # as in the kernel


@dataclass(frozen=True)
class View:
    """What a host sees of the machine, at the same paths as on the machine.

    - `mounted` are folders and files. Like the keys of `links` and `texts`, they contain no symbolic links.
    - `public` are those paths in `mounted` whose private entries are kept from the host. Of these,
      `searched` maps the ones that get no filter to their private entries.
    - `texts` are small files in /etc, with the content that they had when the host started.
    - `followed` are single files that may be replaced, or be created, while the host runs. Each maps to its
      path without symbolic links.
    - `bases` are folders that contain several of `mounted`, so that one overlay can serve all of them.
    """

    mounted: frozenset[Path] = frozenset()
    public: frozenset[Path] = frozenset()
    searched: Mapping[Path, Collection[Path]] = field(default_factory=dict)
    links: Mapping[Path, Path] = field(default_factory=dict)
    texts: Mapping[Path, bytes] = field(default_factory=dict)
    followed: Mapping[Path, Path] = field(default_factory=dict)
    bases: frozenset[Path] = frozenset()

    def including(self, paths: Iterable[Path]) -> View:
        """Return this view with those of `paths` that exist, and with the links that lead to them."""
        view = self._with(paths)
        inside = {path for path in view.mounted - self.mounted if is_below(path, self.public)}
        # These need no mount of their own.
        public = {path for path in inside if not self._obstacle(path) and not any(private.find(path))}
        return replace(view, public=self.public | public)

    def including_public(self, paths: Iterable[Path]) -> View:
        """Return this view with the parts of `paths` that every user may read."""
        view = self._with(path for path in paths if not private.is_private(os.path.realpath(path)))
        return replace(view, public=self.public | (view.mounted - self.mounted))

    def including_code(self, paths: Collection[Path]) -> View:
        """Return this view with an installation, and with its private files only if some of them are code."""
        tops = outermost({Path(os.path.realpath(path)) for path in paths} - self.public)
        found = {top: list(private.find(top)) for top in tops}
        if any(self._obstacle(top) or any(map(private.has_code, found[top])) for top in tops):
            return self.including(paths)
        return replace(self.including_public(paths), searched={**self.searched, **found})

    def _with(self, paths: Iterable[Path]) -> View:
        mounted, links, texts = set(self.mounted), dict(self.links), dict(self.texts)
        for path in paths:
            if not os.access(path, os.R_OK):
                continue
            real = _resolve(path, links)
            if ETC not in real.parents or real.is_dir() or is_below(real, mounted):
                mounted.add(real)
            elif not private.is_private(real):
                texts[real] = real.read_bytes()
        return replace(self, mounted=frozenset(mounted), links=links, texts=texts)

    def following(self, paths: Collection[Path]) -> View:
        """Return this view with files that can change while the host runs, and with folders."""
        folders = {path for path in paths if os.path.isdir(path)}  # noqa: PTH112 - no error if it is closed
        view = self.including(folders)
        links, followed = dict(view.links), dict(view.followed)
        for path in set(paths) - folders:
            if not is_below(real := _resolve(path, links), view.mounted) or view._obstacle(real):
                followed[path] = real
        texts = {path: text for path, text in view.texts.items() if path not in followed.values()}
        return replace(view, links=links, followed=followed, texts=texts)

    def searching(self, *, is_rootless: bool) -> View:
        """Return this view with the private entries of the folders that cannot be filtered."""
        mounts = visible(mountinfo.read())
        searched = dict(self.searched)
        for top in set(outermost(self.public)) - searched.keys():
            holder = next((mount for mount in reversed(mounts) if top.is_relative_to(mount.place)), None)
            if is_rootless and str(top) in SYSTEM and not os.access(top, os.W_OK):
                searched[top] = ()  # the kernel already denies the private files of other users
            elif is_rootless or (holder is not None and holder.kind in private.STACKED):
                searched[top] = list(private.find(top))
        return replace(self, searched=searched)

    def hidden(self) -> set[Path]:
        """Return the private entries to cover, including those in the way of a path that the host needs."""
        whole = self.mounted - self.public
        found = {path for paths in self.searched.values() for path in paths}
        found.update(filter(None, map(self._obstacle, (*whole, *self.followed.values(), *self.links))))
        return {path for path in found if not is_below(path.parent, whole)}

    def _obstacle(self, path: Path) -> Path | None:
        return private.on_the_way(path, self.public)

    def shows(self, path: Path) -> bool:
        """Return True if the host sees the machine's file or folder at this path."""
        real = Path(os.path.realpath(path))
        if is_below(real, self.mounted - self.public) or real in (*self.texts, *self.followed.values()):
            return True
        return is_below(real, self.public) and not self._obstacle(real)


def _resolve(path: Path, links: dict[Path, Path]) -> Path:
    """Return the path without symbolic links, and add each link on the way to `links`."""
    done, ahead, count = "/", list(path.absolute().parts[1:]), 0
    while ahead:
        step = os.path.normpath(f"{done.rstrip('/')}/{ahead.pop(0)}")
        if count == MAXIMUM_LINKS or not os.path.islink(step):  # noqa: PTH114 - no error if it is closed
            done = step
            continue
        count += 1
        target = links[Path(step)] = Path(step).readlink()
        done = "/" if target.is_absolute() else done
        ahead = [*target.parts[target.is_absolute() :], *ahead]
    return Path(done)


def for_all_hosts() -> View:
    """Return what every host sees: the system's programs, their settings, and Hardway with its Python."""
    settings = (path for pattern in SETTINGS for path in _matches(ETC, pattern))
    system = [*map(Path, SYSTEM), *filter(private.is_reachable, settings)]
    system.append(Path(f"/boot/config-{os.uname().release}"))  # kubeadm and CNI plugins check it
    texts = {ETC / "hosts": LOCALHOST, ETC / "timezone": "Etc/UTC\n", **_accounts()}
    view = View(
        links={Path(path): Path(target) for path, target in LINKS.items()},
        texts={path: os.fsencode(text) for path, text in texts.items()},
        bases=frozenset(Path(path).resolve() for path in (sys.prefix, sys.base_prefix, ROOT)),
    )
    view = view.including_public([*system, *_from_variable("SSL_CERT_DIR", "*.[0-9]")])
    view = view.including_code([*_python(), *_from_variable("LD_LIBRARY_PATH", "*.so*")])
    unpacked = [debs.SHARED.parent] if sys.prefix != sys.base_prefix else []
    view = view.including([*_ca_files(), *unpacked, *debs.folders(), installed.cni_folder()])
    view = view.including(_imported_from_elsewhere(view.mounted))
    found = [*map(shutil.which, PROGRAMS), installed.busybox()]
    return view.following([Path(program).absolute() for program in found if program])


def _matches(folder: Path, pattern: str) -> list[Path]:
    return [folder / name for name in glob.glob(pattern, root_dir=folder)]  # noqa: PTH207 - never raises


def _folders(variable: str) -> list[Path]:
    return [
        folder for folder in map(Path, os.environ.get(variable, "").split(os.pathsep)) if folder.is_absolute()
    ]


def _from_variable(variable: str, pattern: str) -> Iterator[Path]:
    """Yield the CA certificates or the shared libraries that a variable, which hosts inherit, names."""
    for folder in _folders(variable):
        is_dedicated = folder.name.startswith(("lib", "certs"))
        yield from [folder] if is_dedicated else _matches(folder, pattern)


def _ca_files() -> Iterator[Path]:
    """Yield the CA certificates that the user has chosen, and that may be private because of the umask."""
    if bundle := installed.ca_bundle():
        yield bundle
    for folder in filter(private.is_private, _folders("SSL_CERT_DIR")):
        yield from _matches(folder, "*.[0-9]")


def _python() -> Iterator[Path]:
    """Yield the interpreter, its libraries, and Hardway's packages without the rest of their checkout."""
    yield from (Path(sys.executable), Path(os.__file__).parent)
    for prefix in {Path(sys.prefix), Path(sys.base_prefix)}:
        yield from (path for pattern in PYTHON for path in _matches(prefix, pattern))
    if sys.prefix != sys.base_prefix:
        yield Path(sys.prefix, "bin")
    for entry in {ROOT, *(Path(entry) for entry in sys.path if entry)}:
        if entry.name in ("site-packages", "dist-packages"):
            yield entry
        elif entry == ROOT or os.access(entry / "hardway/importpath.py", os.R_OK):
            yield from sources.packages(entry)
        else:  # such as the working directory, or a folder of `pip install --target`
            for record in _matches(entry, "*.dist-info/RECORD"):
                names = set(re.findall(r"(?m)^\w[^/,]*", record.read_text(errors="replace")))
                yield from (entry / name for name in names)


def _imported_from_elsewhere(mounted: frozenset[Path]) -> Iterator[Path]:
    """Yield the imported top-level modules that are not installed, such as a library that is being edited."""
    for name, module in list(sys.modules.items()):
        file = None if "." in name or name == "__main__" else getattr(module, "__dict__", {}).get("__file__")
        if isinstance(file, str) and not is_below(path := Path(file), mounted):
            yield path.parent if path.stem == "__init__" else path


def _accounts() -> dict[Path, str]:
    """Return a passwd and a group file with the system's accounts and that of the user who ran `sudo`."""
    users = [user for user in _local("passwd") if _is_system(user)]
    groups = [[name, "x", number, ""] for name, _, number, *_ in filter(_is_system, _local("group"))]
    if sudoer := invoker.sudoer():  # hosts look for unpacked packages in this user's home folder
        with contextlib.suppress(KeyError):
            users.append([str(value) for value in pwd.getpwuid(sudoer.uid)])
            groups.append([grp.getgrgid(sudoer.gid).gr_name, "x", str(sudoer.gid), ""])
    users = [[name, "x", uid, gid, name, *rest] for name, _, uid, gid, _, *rest in users]
    return {
        ETC / name: "".join(dict.fromkeys(":".join(entry) + "\n" for entry in entries))
        for name, entries in (("passwd", users), ("group", groups))
    }


def _local(database: str) -> list[list[str]]:
    """Return the entries of /etc/passwd or /etc/group. Unlike `getpwall`, this asks no directory server."""
    try:
        entries = [line.split(":") for line in (ETC / database).read_text(errors="replace").splitlines()]
    except OSError:
        return []
    return [entry for entry in entries if len(entry) == (7 if database == "passwd" else 4)]


def _is_system(entry: list[str]) -> bool:
    return entry[2].isdecimal() and (int(entry[2]) < FIRST_USER or int(entry[2]) == NOBODY)


def state_folders(own: Path) -> set[Path]:
    """Return the state folders of this cluster and of the others, which a shared folder may contain."""
    return {Path(os.path.realpath(folder)) for folder in (own, *statedir.known())}
