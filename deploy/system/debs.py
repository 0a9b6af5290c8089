"""Downloads and unpacks Debian packages without installing them, so it needs no root and adds no service.

`hardway install-packages` downloads `WANTED` into the virtual environment, and each package is unpacked on
first use. Users who cannot write there get their own cache folder. Downloads and unpacked trees are published
by an atomic rename, so two processes can work at once.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from pathlib import Path

from deploy.system import invoker, unfinished

WANTED = ("docker-registry", "nginx", "nginx-common", "bind9-dnsutils", "netcat-openbsd")
SHARED = Path(sys.prefix) / "share/hardway/debs"
STATUS = Path("/var/lib/dpkg/status")
NAME = re.compile(r"[a-z0-9][a-z0-9+.-]+")  # Debian Policy 5.6.1
LIBRARY = re.compile(r"lib.+|.+-libs|openssh-common")  # in Debian 14, the last one has ssh-keygen
TIMEOUT = 120.0  # for commands that download nothing
SILENCE_SECONDS = 30  # a download fails only if no data arrives for this long
APT = (
    *("apt-get", "--quiet", "--yes", "-o", "Debug::NoLocking=true", "-o", "Dir::Cache::pkgcache="),
    *("-o", "Acquire::Retries=0", "-o", f"Acquire::http::Timeout={SILENCE_SECONDS}"),
)
_cache_options: ContextVar[tuple[str, ...]] = ContextVar("cache_options", default=())


class DebError(Exception):
    """A Debian package could not be downloaded or unpacked. The message gives the cause."""


def unpacked(*names: str, spare: Path | None = None) -> Path:
    """Return a directory that contains these packages and the libraries they need that are not installed.

    Returns `/` if all packages are installed. `spare` is a fallback folder for a user who can write neither
    to the virtual environment nor to a home directory. With HARDWAY_OUTSIDE=none, nothing is downloaded. This
    call blocks. Raises DebError.
    """
    for name in names:
        if not NAME.fullmatch(name):
            raise DebError(f"{name!r} is not a valid Debian package name")
    places = folders(spare)
    try:
        files = _downloaded(names, places)
        if files is None and _installed(names):
            return Path("/")
        if files is None and os.environ.get("HARDWAY_OUTSIDE") == "none":
            raise DebError("not downloaded, and HARDWAY_OUTSIDE is none: run `hardway install-packages`")
        return _tree(_with_libraries(names, files or _download(names, places)), places)
    except (DebError, OSError) as error:
        raise DebError(f"package {', '.join(names)}: {error}") from error


def fetched(name: str, cache: Path | None = None) -> Path:
    """Unpack a package and its libraries, even if it is installed, and return the root. Raises DebError."""
    places = [cache] if cache else folders()
    try:
        files = _downloaded([name], places) or _download([name], places)
        return _tree(_with_libraries([name], files), places)
    except OSError as error:
        raise DebError(str(error)) from error


def is_available_offline(names: Sequence[str]) -> bool:
    """Return True if these packages are already downloaded or installed."""
    return _downloaded(names, folders()) is not None or _installed(names)


def download_wanted(names: Sequence[str] = ()) -> str:
    """Download the packages (default: `WANTED`) unless they are cached. Returns an error message, or ""."""
    places = folders()
    try:
        if _downloaded(names or WANTED, places) is None:
            _download(names or WANTED, places)
    except (DebError, OSError) as error:
        return str(error)
    return ""


def folders(spare: Path | None = None) -> list[Path]:
    """Return the cache folders for downloaded and unpacked packages, in order of preference.

    Nothing is stored under the prefix of the system's Python.
    """
    cache = Path(os.environ.get("XDG_CACHE_HOME") or invoker.home() / ".cache")
    places = [SHARED] if sys.prefix != sys.base_prefix else []
    places += [cache / "hardway/debs"] if cache.is_absolute() else []
    return [*places, spare] if spare else places


def libraries_in(depends: str) -> list[str]:
    """Return the library packages listed in a `Depends` field, including all alternatives."""
    found = (NAME.search(part) for part in re.split(r"[,|]", depends))
    return [name.group() for name in found if name and LIBRARY.fullmatch(name.group())]


@contextlib.contextmanager
def cached_lists() -> Iterator[None]:
    """Make the apt commands run inside the block share a cache of the package lists.

    Container images disable apt's own cache, so each command would otherwise take seconds to parse the lists.
    """
    with tempfile.TemporaryDirectory(prefix="hardway-") as folder:
        token = _cache_options.set(("-o", f"Dir::Cache::srcpkgcache={folder}/lists.bin"))
        try:
            yield
        finally:
            _cache_options.reset(token)


def run(command: Sequence[str | Path], given: bytes = b"", timeout: float | None = TIMEOUT) -> bytes:
    """Run a command and return its output. Raises DebError with the command's first error message."""
    if command[0] in ("apt-get", "apt-cache"):
        command = [command[0], *_cache_options.get(), *command[1:]]
    environment = {**os.environ, "LC_ALL": "C"}
    try:
        done = subprocess.run(
            command, input=given, env=environment, capture_output=True, timeout=timeout, check=False
        )
    except FileNotFoundError:
        raise DebError(f"{command[0]} is not installed on this machine") from None
    except subprocess.TimeoutExpired:
        raise DebError(f"{command[0]} did not exit within {timeout:.0f} s") from None
    if done.returncode != 0:
        lines = done.stderr.decode(errors="replace").strip().splitlines()
        errors = [line.removeprefix("E: ") for line in lines if line.startswith("E: ")]
        raise DebError(f"{command[0]}: {(errors or lines or [f'exit code {done.returncode}'])[0]}")
    return done.stdout


def run_download(command: Sequence[str]) -> None:
    """Run an `APT` command that downloads. Raises DebError.

    There is no timeout, because the connection may be slow. apt itself gives up on an unresponsive server.
    """
    run(command, timeout=None)


def _installed(names: Sequence[str]) -> bool:
    try:
        states = run(["dpkg-query", "--show", "--showformat=${db:Status-Status}\\n", *names])
    except DebError:
        return False
    return set(states.split()) == {b"installed"}


def files_in(download: Path) -> dict[str, Path]:
    """Return the .deb files in a folder, keyed by package name."""
    return {file.name.partition("_")[0]: file for file in download.glob("*.deb")}


def _downloaded(names: Sequence[str], places: Iterable[Path]) -> dict[str, Path] | None:
    """Find a cached download that contains all these packages, and return its files by package name."""
    for place in places:
        with contextlib.suppress(OSError):
            for download in sorted(place.glob("download-*")):
                if (files := files_in(download)).keys() >= set(names):
                    return files
    return None


def _digest(names: Iterable[str]) -> str:
    return hashlib.sha256(" ".join(sorted(names)).encode()).hexdigest()[:12]


@contextlib.contextmanager
def workshop(places: Sequence[Path]) -> Iterator[Path]:
    """Yield a temporary folder inside the first of `places` that this user can write to."""
    for place in places:
        try:
            invoker.make_folders(place)
            folder = unfinished.folder_in(place)
        except OSError:
            continue
        with folder as name:
            yield Path(name).absolute()
        return
    raise DebError(f"none of these folders is writable: {', '.join(map(str, places))}")


def publish(made: Path, target: Path) -> None:
    """Sync a finished folder to disk and rename it to `target`, unless another process got there first."""
    for file in made.rglob("*"):
        if file.is_file() and not file.is_symlink():
            with file.open("rb") as opened:
                os.fsync(opened.fileno())  # otherwise a crash could leave a truncated file in the cache
    try:
        made.rename(target)
    except OSError:
        if not target.is_dir():
            raise


def _download(names: Sequence[str], places: Sequence[Path]) -> dict[str, Path]:
    """Download packages together with their dependencies that are not installed."""
    with workshop(places) as folder:
        made = folder / "archives"
        (made / "partial").mkdir(parents=True)
        apt = [*APT, "-o", f"Dir::Cache::archives={made}"]
        if STATUS.exists():  # use a copy, because another apt may change it
            apt += ["-o", f"Dir::State::status={shutil.copy(STATUS, folder)}"]
        if Path("/proc/self/uid_map").read_text(encoding="ascii").split()[2] == "1":
            apt += ["-o", "APT::Sandbox::User=root"]  # a rootless cluster has no second user
        fetch = [
            "install",
            "--download-only",
            "--reinstall",
            "--fix-broken",
            "--no-install-recommends",
            *names,
        ]
        try:
            run_download([*apt, *fetch])
        except DebError:
            _with_new_lists(apt, fetch, folder / "lists")
        if absent := set(names) - files_in(made).keys():
            raise DebError(f"apt-get did not download {', '.join(sorted(absent))}")
        shutil.rmtree(made / "partial")
        target = folder.with_name(f"download-{_digest(names)}")
        publish(made, target)
    return files_in(target)


def _with_new_lists(apt: Sequence[str], fetch: Sequence[str], lists: Path) -> None:
    """Retry a download with private apt lists, as the machine's may be stale and need root to update."""
    (lists / "partial").mkdir(parents=True)
    own = [*apt, "-o", f"Dir::State::lists={lists}", "-o", "Dir::Cache::srcpkgcache="]
    try:
        run_download([*own, "update", "--error-on=any"])
    except DebError:
        if not any(lists.glob("*_Packages*")):  # otherwise the broken source may be one that we do not need
            raise
    run_download([*own, *fetch])


def _with_libraries(names: Sequence[str], files: Mapping[str, Path]) -> list[Path]:
    """Return the .deb files of these packages and of the libraries in `files` that they depend on."""
    chosen = list(dict.fromkeys(names))
    for name in chosen:  # the list grows during the loop
        fields = run(["dpkg-deb", "--show", "--showformat=${Pre-Depends},${Depends}", files[name]])
        needs = libraries_in(fields.decode())
        chosen += [each for each in dict.fromkeys(needs) if each in files and each not in chosen]
    return [files[name] for name in chosen]


def _drop_set_id(tree: Path) -> None:
    """Clear setuid and setgid bits, so that programs unpacked by root (mount.nfs) grant no privileges."""
    for file in tree.rglob("*"):
        mode = file.lstat().st_mode
        if stat.S_ISREG(mode) and mode & (stat.S_ISUID | stat.S_ISGID):
            file.chmod(mode & 0o777)


def _tree(files: Sequence[Path], places: Sequence[Path]) -> Path:
    name = f"tree-{_digest(file.name for file in files)}"
    for place in places:
        if os.access(place / name, os.R_OK | os.X_OK):
            return place / name
    with workshop(places) as folder:
        made = folder / "tree"
        made.mkdir()
        for file in files:  # `dpkg-deb --extract` sets owners, which a rootless cluster does not have
            content = run(["dpkg-deb", "--fsys-tarfile", file])
            run(["tar", "--extract", "--no-same-owner", "--file=-", "--directory", made], content)
        _drop_set_id(made)
        publish(made, folder.with_name(name))
    return folder.with_name(name)
