"""Packs a Hardway daemon into an image, with the Python interpreter, libraries and packages that it needs.

A separate interpreter imports the daemon and lists the loaded modules, so no dependency is guessed. The paths
inside the image are always below `/usr/lib/hardway`, wherever the environment is on this machine.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib.util
import io
import json
import marshal
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.images import elf
from deploy.images.errors import ImageError
from deploy.images.oci import Entry, Image
from deploy.system import external, proctitle, searchpath, statedir
from deploy.system.sources import SUFFIXES

if TYPE_CHECKING:
    from importlib import metadata

HOME = "/usr/lib/hardway"
VERSION = f"python{sys.version_info.major}.{sys.version_info.minor}"
STDLIB = f"{HOME}/{sys.platlibdir}/{VERSION}"  # `lib`, or `lib64` on Fedora and openSUSE
STDLIB_ZIP = f"{HOME}/{sys.platlibdir}/{VERSION.replace('.', '')}.zip"  # on Python's default path
SITE = f"{HOME}/site"
# Large parts of the standard library that no daemon imports.
LEFT_OUT = frozenset(
    {
        *("test", "idlelib", "tkinter", "turtledemo", "ensurepip", "pydoc_data", "venv"),
        *("site-packages", "dist-packages", "__pycache__"),
    }
)
# Extension modules that only Python's own tests or a display need.
UNUSED = re.compile(r"(_tkinter|_test\w*|_ctypes_test|_xx\w*|xx\w*)\.cpython-")
# Parts of the standard library that no daemon in a pod needs. Most of them pull in large shared libraries.
NOT_IN_PODS = re.compile(rf"{STDLIB}/lib-dynload/(_g?dbm|readline|_curses\w*)\.")
LIBRARY = re.compile(r"\.so(\.\d+)*$")
DYNAMIC_LINKER = re.compile(r"ld(64)?[-.]")
LDD_LINE = re.compile(r"^\s+(.+) \(0x[0-9a-f]+\)$", re.MULTILINE)
TIMEOUT = 60.0
# The kernel drops signals for which a container's first process has no handler, so a daemon that is still
# importing would miss SIGTERM and linger for the whole grace period. Python runs this before any other code.
SITECUSTOMIZE = b"""\
import os, signal
if os.getpid() == 1:
    signal.signal(signal.SIGTERM, lambda number, frame: os._exit(128 + number))
"""
# The search path for this machine's programs.
SEARCH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# Runs in a new interpreter and prints the file of every loaded module, even of namespace packages.
PROBE = """
import importlib, json, runpy, sys
for name in sys.argv[1:]:
    importlib.import_module(name)
# Every Python of the environment loads our import hook. It would bring all that Hardway requires.
sys.modules.pop("_hardway_importhook", None)
print(json.dumps(sorted({getattr(m, "__file__", None) or "" for m in list(sys.modules.values())})))
"""


class PackingError(ImageError):
    """An image could not be packed. The message says what is missing."""


def loaded_files(modules: Sequence[str], root: Path) -> list[Path]:
    """Import `modules` from `root` in a new interpreter, and return all loaded files. Raises PackingError."""
    environment = {
        **os.environ,
        "PYTHONPATH": os.pathsep.join([str(root), *(entry for entry in sys.path if entry)]),
        "SETUPTOOLS_USE_DISTUTILS": "stdlib",  # else setuptools is loaded into every interpreter
    }
    command, failure = [sys.executable, "-c", PROBE, *modules], f"cannot import {', '.join(modules)}"
    output = external.run(
        command, TIMEOUT, PackingError, failure, shorten=external.last_line, cwd=root, env=environment
    )
    return [Path(name) for name in json.loads(output.splitlines()[-1]) if name]


def site_directories() -> list[Path]:
    """Return the resolved paths of the directories that hold installed third-party packages."""
    names = {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
    names.update(entry for entry in sys.path if entry.endswith(("site-packages", "dist-packages")))
    return [Path(name).resolve() for name in sorted(names) if Path(name).is_dir()]


def top_level(files: Iterable[Path], sites: Sequence[Path]) -> list[Path]:
    """Return the top-level packages or modules in `sites` that contain any of `files`."""
    found: set[Path] = set()
    for file in files:
        for site in sites:
            resolved = file.resolve()
            if resolved.is_relative_to(site):
                found.add(site / resolved.relative_to(site).parts[0])
    return sorted(found)


def required_names(requirements: Iterable[str]) -> list[str]:
    """Return the distribution names in PEP 508 requirement lines, skipping those of optional extras."""
    names: list[str] = []
    for line in requirements:
        name = re.match(r"[A-Za-z0-9][A-Za-z0-9._-]*", line)
        if name is not None and not re.search(r"\bextra\s*==", line):
            names.append(name.group())
    return names


def with_requirements(packages: Iterable[Path]) -> list[Path]:
    """Return `packages` plus the contents of their distributions and all transitive requirements.

    The requirements are included because many modules are only imported on first use. A requirement that is
    not installed is meant for another platform or Python version, and is skipped.
    """
    from importlib import metadata  # slow to import, and `status` and `why` import this module

    owners, found = metadata.packages_distributions(), set(packages)
    names = {owner for package in found for owner in owners.get(package.name.partition(".")[0], ())}
    return sorted(found | content_of(names))


def content_of(names: Iterable[str]) -> set[Path]:
    """Return the top-level installed paths of these distributions and of all their dependencies."""
    from importlib import metadata

    found: set[Path] = set()
    pending, done = set(names), set[str]()
    while pending:
        name = pending.pop()
        done.add(name)
        try:
            distribution = metadata.distribution(name)
        except metadata.PackageNotFoundError:
            continue
        found.update(_content(distribution))
        pending.update(set(required_names(distribution.requires or ())) - done)
    return found


def _content(distribution: metadata.Distribution) -> set[Path]:
    """Return the top-level packages, modules and library directories of a distribution."""
    tops = {file.parts[0] for file in distribution.files or () if file.parts[0] not in ("..", "__pycache__")}
    paths = {
        Path(str(distribution.locate_file(top))) for top in tops if not top.endswith((".dist-info", ".pth"))
    }
    return {path.resolve() for path in paths if path.exists()}


def _tree(source: Path, target: str, left_out: frozenset[str]) -> Iterator[Entry]:
    if source.is_file():
        yield Entry(f"{target}/{source.name}", 0o644, source=source)
        return
    for directory, names, files in os.walk(source):
        names[:] = sorted(name for name in names if name not in left_out and not name.startswith("config-"))
        inside = Path(directory).relative_to(source.parent)
        for name in sorted(files):
            if not name.endswith((".pyc", ".pyi", ".a", ".pxd", ".c", ".h")) and not UNUSED.match(name):
                yield Entry(f"{target}/{inside}/{name}", 0o644, source=Path(directory) / name)


def _stdlib_entries() -> Iterator[Entry]:
    stdlib = Path(sysconfig.get_path("stdlib"))
    for child in sorted(stdlib.iterdir()):
        if child.name in LEFT_OUT or child.name.startswith("config-") or child.name.endswith(".a"):
            continue
        yield from _tree(child, STDLIB, LEFT_OUT)


def parse_ldd(output: str) -> list[Path]:
    """Parse the output of `ldd` into library paths, including the dynamic linker.

    A line is `NAME => PATH` or `PATH`. On Arch the linker has two paths, and programs use the first.
    """
    names = (name for line in LDD_LINE.findall(output) for name in line.split(" => ", 1))
    return [Path(name) for name in names if name.startswith("/")]


def libraries(binaries: Sequence[Path], *, needed_from: Sequence[Path] | None = None) -> list[Path]:
    """Run `ldd` to list all shared libraries that `binaries` need.

    With `needed_from`, those folders are searched first, and a missing library raises PackingError.
    """
    environment = {**os.environ, "LC_ALL": "C"}
    environment.pop("LD_PRELOAD", None)
    if needed_from is not None:
        environment["LD_LIBRARY_PATH"] = os.pathsep.join(map(str, needed_from))
    command = ["ldd", *map(str, binaries)]
    done = subprocess.run(command, env=environment, capture_output=True, timeout=TIMEOUT, check=False)
    output = os.fsdecode(done.stdout)
    if needed_from is not None and (absent := re.findall(r"(\S+) => not found", output)):
        raise PackingError(f"library {absent[0]} is not installed on this machine")
    return sorted(set(parse_ldd(output)))


def _library_entries(binaries: Sequence[Path], packed: set[Path]) -> Iterator[Entry]:
    """Yield image entries for the shared libraries that `binaries` need, except those already `packed`.

    The dynamic linker and system libraries keep their paths, so that they are found. Others go to HOME/lib,
    which is in LD_LIBRARY_PATH.
    """
    for library in libraries(binaries):
        resolved = library.resolve()
        if resolved in packed:
            continue
        system = str(library).startswith(("/lib", "/usr/lib")) or DYNAMIC_LINKER.match(library.name)
        place = str(library) if system else f"{HOME}/lib/{library.name}"
        yield Entry(place, 0o755, source=resolved)


def _source_of(package: str, root: Path) -> Path:
    """Return the path of a Hardway package or module. When installed, `root` is inside `hardway/`."""
    above = package.startswith("hardway/") and not statedir.is_checkout(root)
    return (root.parents[1] if above else root) / package


def _own_packages(packages: Sequence[str], root: Path) -> Iterator[Entry]:
    for package in packages:
        if not (source := _source_of(package, root)).exists():
            raise PackingError(f"package {package} is not in {root}")
        yield from _tree(source, str(Path(SITE, package).parent), frozenset({"__pycache__"}))


def python_entries(modules: Sequence[str], packages: Sequence[str], root: Path) -> list[Entry]:
    """Return image entries for all files needed to run these Python modules. Raises PackingError.

    Loaded modules include their bytecode, so that they are not compiled on every start. Binaries are stripped
    of debug information.
    """
    loaded = {file.resolve() for file in loaded_files(modules, root)}
    others = with_requirements(top for top in top_level(loaded, site_directories()) if top.name != "hardway")
    entries = zip_stdlib(entries_with(others, packages, root, without=NOT_IN_PODS), loaded)
    used = (entry for entry in entries if entry.source is not None and entry.source.resolve() in loaded)
    sitecustomize = Entry(f"{SITE}/sitecustomize.py", 0o644, content=SITECUSTOMIZE)
    return [*map(without_debugging, entries), *compiled(used), sitecustomize]


def zip_stdlib(entries: Iterable[Entry], loaded: set[Path]) -> list[Entry]:
    """Pack the standard library's modules into one zip file, so that workers import the image faster.

    Sources are compressed. The `loaded` modules also get uncompressed bytecode, so Python can start without
    zlib.
    """
    others, packed = [], io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for entry in entries:
            name = entry.path.removeprefix(f"{STDLIB}/")
            if entry.source is None or name == entry.path or not name.endswith(".py"):
                others.append(entry)
                continue
            archive.writestr(zipfile.ZipInfo(name), entry.source.read_bytes(), zipfile.ZIP_DEFLATED)
            if entry.source.resolve() in loaded:
                archive.writestr(zipfile.ZipInfo(f"{name}c"), bytecode(entry.source))
    return [*others, Entry(STDLIB_ZIP, 0o644, content=packed.getvalue())]


def without_debugging(entry: Entry) -> Entry:
    """Strip the debug information from an entry if it is a program or shared library."""
    if entry.source is None or not (entry.mode & 0o111 or LIBRARY.search(entry.source.name)):
        return entry
    return replace(entry, source=None, content=elf.loadable(entry.source.read_bytes()))


def entries_with(
    others: Iterable[Path], packages: Sequence[str], root: Path, *, without: re.Pattern[str] | None = None
) -> list[Entry]:
    """Return image entries for the interpreter, third-party packages (`others`) and Hardway's `packages`.

    Standard library paths that match `without` are left out. Raises PackingError.
    """
    interpreter = Path(sys.executable).resolve()
    entries = [Entry(f"{HOME}/bin/python3", 0o755, source=interpreter)]
    entries += (entry for entry in _stdlib_entries() if not (without and without.match(entry.path)))
    for package in others:
        entries += _tree(package, SITE, frozenset({"__pycache__", "tests", "test"}))
    entries += _own_packages(packages, root)
    sources = [entry.source for entry in entries if entry.source is not None]
    binaries = [source for source in sources if LIBRARY.search(source.name)]
    packed = {source.resolve() for source in binaries}
    entries += _library_entries([interpreter, *binaries], packed)
    entries += [Entry("/etc/passwd", 0o644, content=b"root:x:0:0:root:/:/bin/false\n"), Entry("/tmp", 0o1777)]
    return entries


def bytecode(source: Path) -> bytes:
    """Return a module's bytecode as an unchecked .pyc (PEP 552), which is valid whatever the source's mtime.

    The machine's valid caches are reused, because compiling everything takes many seconds.
    """
    head = importlib.util.MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)
    state = source.stat()
    current = (int(state.st_mtime) & 0xFFFFFFFF, state.st_size & 0xFFFFFFFF)
    with contextlib.suppress(OSError):
        cached = Path(importlib.util.cache_from_source(str(source))).read_bytes()
        made_from = tuple(int.from_bytes(cached[at : at + 4], "little") for at in (8, 12))
        if cached[:8] == importlib.util.MAGIC_NUMBER + bytes(4) and made_from == current:
            return head + cached[16:]
    return head + marshal.dumps(compile(source.read_bytes(), source.name, "exec", dont_inherit=True))


def compiled(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield a bytecode entry for each Python module in `entries`, skipping files that do not compile."""
    for entry in entries:
        if entry.source is not None and entry.path.endswith(".py"):
            with contextlib.suppress(SyntaxError, ValueError):
                path = importlib.util.cache_from_source(entry.path)
                yield Entry(path, 0o644, content=bytecode(entry.source))


def unpacked_entries(tree: Path, places: Mapping[str, str]) -> list[Entry]:
    """Return image entries for programs from an unpacked package and for their libraries.

    `places` maps each path in the image to a path in `tree`.
    """
    entries = [Entry(place, source=tree / path) for place, path in places.items()]
    own = sorted(folder for top in ("lib", "usr/lib") for folder in (tree / top).glob("*-linux-*"))
    for library in libraries([tree / path for path in places.values()], needed_from=own):
        inside = library.relative_to(tree) if library.is_relative_to(tree) else library
        entries.append(Entry(str(inside), source=library.resolve()))
    return entries


def program_entries(names: Iterable[str]) -> list[Entry]:
    """Return image entries for installed or unpacked programs and their libraries. Raises PackingError."""
    found, unpacked = {}, []
    for name in names:
        if place := shutil.which(name, path=SEARCH):
            found[name] = Path(place).resolve()
        elif origin := searchpath.origin(name):
            unpacked += unpacked_entries(origin[0], {f"bin/{name}": origin[1]})
        else:
            raise PackingError(f"program {name} is not installed: run `hardway install-packages`")
    entries = [Entry(f"/bin/{name}", 0o755, source=path) for name, path in found.items()]
    return [*entries, *_library_entries(list(found.values()), set()), *unpacked]


def named_entries(programs: Mapping[str, str]) -> list[Entry]:
    """Return launcher scripts that run Hardway packages under other names.

    `programs` maps name to package.
    """
    script = f"#!{HOME}/bin/python3\nimport sys, proctitle\nproctitle.run({{!r}}, {{!r}}, sys.argv[1:])\n"
    entries = [
        Entry(f"{HOME}/bin/{each[0]}", 0o755, content=script.format(*each).encode())
        for each in programs.items()
    ]
    return [*entries, Entry(f"{SITE}/proctitle.py", 0o644, source=Path(proctitle.__file__))]


def fingerprint(packages: Sequence[str], root: Path, other_content: str = "") -> str:
    """Return a 12-digit hash of the packages' sources, the Python version and the installed distributions."""
    digest = hashlib.sha256((sys.version + other_content).encode())
    for site in site_directories():
        digest.update("".join(sorted(path.name for path in site.glob("*.dist-info"))).encode())
    for package in packages:
        source = _source_of(package, root)
        paths = [source, *source.rglob("*")]
        for path in sorted(path for path in paths if path.suffix in SUFFIXES and path.is_file()):
            digest.update(f"{package}/{path.relative_to(source)}".encode())
            digest.update(path.read_bytes())
    for path in (
        Path(__file__),
        Path(proctitle.__file__),
        *map(Path(__file__).with_name, ("elf.py", "oci.py", "standard.py")),
    ):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


def daemon_image(
    references: tuple[str, ...],
    package: str,
    packages: Sequence[str],
    root: Path,
    *,
    others: Sequence[str] = (),
    programs: Sequence[str] = (),
    named: Mapping[str, str] | None = None,
) -> Image:
    """Assemble an image whose entrypoint is `python -m <package>`. Raises PackingError.

    `others` are the modules of additional daemons to include, and `named` maps their program names to
    packages.
    """
    entries = python_entries([f"{package}.app", *others], packages, root)
    if programs:
        entries += program_entries(programs)
    if named:
        entries += named_entries(named)
    return Image(
        references=references,
        entries=entries,
        entrypoint=(f"{HOME}/bin/python3", "-m", package),
        test=(f"{HOME}/bin/python3", "-c", f"import ssl, {package}.app"),
        environment={
            "PATH": f"{HOME}/bin:/bin",
            "PYTHONHOME": HOME,
            "PYTHONPATH": SITE,
            "PYTHONUNBUFFERED": "1",
            "PYTHONDONTWRITEBYTECODE": "1",
            "PYTHONBREAKPOINT": "0",
            "LD_LIBRARY_PATH": f"{HOME}/lib",
            "SSL_CERT_FILE": "/etc/ssl/none",
        },
    )
