"""Fills the bare hosts' downloads folder with programs, named and arranged as the tutorial expects."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from apimachinery import atomicfile, strictpath
from componentbase import installed, version
from deploy import systemd
from deploy.bare import access, addons, apt, layout
from deploy.system import packages, pinned, proctitle
from deploy.topology import OUTSIDE_VARIABLE

FOLDERS = {
    "client": ("etcdctl", "etcdutl", "kubectl", "kubeadm"),
    "controller": ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"),
    "worker": (
        *("kubelet", "kube-proxy", "crictl", "runc", "ctr"),
        *("containerd", "containerd-shim-runc-v2", "containerd-stress"),
    ),
}
PLACES = {name: f"{folder}/{name}" for folder, names in FOLDERS.items() for name in names}
OURS = {real: package for package, real in systemd.REAL_NAMES.items() if real in PLACES}
OURS |= {"kubelet": "kubelet", "crictl": "kubelet.crictl", "etcdutl": "etcdlite.etcdutl"}
PLUGINS = "cni-plugins"
# An upgrade needs several versions of these programs. The arguments make each one print its version.
VERSIONED = {
    "kubeadm": ("version", "--output=short"),
    "kubectl": ("version", "--client", "--output=json"),
    "kubelet": ("--version",),
}
VERSIONS = "versions"  # the folder for those versions, with names such as `kubeadm_1.36.2`
PACKAGES = "packages"  # the same programs as apt packages
VERSION_TIMEOUT = 60.0
CHOSEN = ".chosen.json"  # the programs that came from the user's folders
# The tutorial installs containerd-stress but never runs it.
NO_STRESS = '#!/bin/sh\necho "this machine\'s package of containerd has no containerd-stress" >&2\nexit 127\n'
REAL_RUNC = ".runc"
LIMITED_RUNC = f"""\
#!/bin/sh
# Root of this machine lacks CAP_SYS_RESOURCE. So runc would fail to lower the OOM score of a container.
previous=
for word; do
    [ "$previous" != --bundle ] ||
        sed -i -E "s/(\\"oomScoreAdj\\": ?)-[0-9]+/\\\\1$(cat /proc/self/oom_score_adj)/" "$word/config.json"
    previous=$word
done
exec {layout.DOWNLOADS}/{REAL_RUNC} "$@"
"""


def launcher(name: str, release: str = "") -> str:
    """Return a shell script that runs a Hardway program from source under its upstream name."""
    setting = f"export {version.VARIABLE}={release}\n" if release else ""
    command = shlex.join([*access.python(proctitle.__name__), name, OURS[name]])
    return f'#!/bin/sh\n{setting}exec {command} "$@"\n'


def find(folders: Sequence[Path]) -> dict[str, Path]:
    """Find programs in the user's folders, keyed by download path. Later folders win. Raises ValueError."""
    found: dict[str, Path] = {}
    for folder in folders:
        if not folder.is_dir():
            raise ValueError(f"--programs: {folder} is not a folder")
        files = [(place, folder / each) for name, place in PLACES.items() for each in (name, place)]
        here = {place: file for place, file in files if file.is_file()} | _plugins(folder / PLUGINS)
        if not here and any(folder.iterdir()):
            raise ValueError(f"--programs: {folder} has none of {', '.join(PLACES)}, {PLUGINS}/")
        found |= here
        for name in VERSIONED:
            program = here.get(PLACES[name])
            if program and (number := _version_of(name, program)):
                found[f"{VERSIONS}/{name}_{number}"] = program
    return found


def _version_of(name: str, program: Path) -> str | None:
    """Run a program to get its Kubernetes version.

    Returns None if it reports none; it is then not packaged.
    """
    try:
        with tempfile.TemporaryDirectory() as scratch:
            if not os.access(program, os.X_OK):  # a fresh download is often not executable
                program = Path(shutil.copy(program, scratch))
                program.chmod(0o700)
            command = [str(program.absolute()), *VERSIONED[name]]
            done = subprocess.run(
                command, input=b"", capture_output=True, timeout=VERSION_TIMEOUT, check=False
            )
    except OSError, subprocess.TimeoutExpired:
        return None
    found = re.search(rb"\bv(1\.\d+\.\d+)", done.stdout)
    return found[1].decode() if found else None


def _our_kubelets(chosen: Collection[str]) -> dict[str, str]:
    """Return kubelet launchers for each supported minor version and each version the user supplied."""
    if PLACES["kubelet"] in chosen:
        return {}
    numbers = [f"1.{minor}.0" for minor in version.MINORS]
    numbers += [place.partition("_")[2] for place in chosen if place.startswith(f"{VERSIONS}/")]
    return {
        f"{VERSIONS}/kubelet_{number}": launcher("kubelet", number)
        for number in numbers
        if version.minor_of(number) in version.MINORS
    }


def _plugins(folder: Path) -> dict[str, Path]:
    return {f"{PLUGINS}/{file.name}": file for file in folder.glob("*") if file.is_file()}


def _outside_snap(program: Path) -> Path:
    """Resolve a snap's launcher, such as Ubuntu's kubectl, to the real binary, since hosts have no snapd."""
    binary = program.parent.parent / program.name / "current" / program.name
    return binary if program.resolve().name == "snap" and binary.is_file() else program


def _default_downloads() -> dict[str, Path | str]:
    """Return the default downloads: Hardway's programs, or else the machine's. Strings are file contents."""
    plugins = _plugins(installed.cni_folder()).items()
    return {
        PLACES["containerd-stress"]: NO_STRESS,
        **{
            place: _outside_snap(Path(file))
            for name, place in PLACES.items()
            if (file := packages.which(name))
        },
        **{place: file for place, file in plugins if file.name in installed.CNI_PLUGINS},
        **{PLACES[name]: launcher(name) for name in OURS},
        **{f"kubeadm/{file.name}": file for file in apt.KUBEADM_FILES.iterdir()},
        **{f"kubeadm/{name}": text for name, text in addons.manifests().items()},
        "kubeadm/hosts": "".join(f"{node.address}\t{node.name}\n" for node in layout.NODES),
    }


def _fetch(name: str, source: pinned.Source) -> Path:
    """Download a pinned package and return the path of one of its programs. Raises OSError."""
    advice = "Put the binary in a folder, and pass that folder with --programs"
    if os.environ.get(OUTSIDE_VARIABLE) == "none" and not pinned.folder_of(source).exists():
        raise OSError(f"cannot download {name}, because {OUTSIDE_VARIABLE} is none. {advice}")
    try:
        return pinned.fetch(source) / "bin" / name
    except pinned.FetchError as error:
        raise OSError(f"cannot fetch {name}: {error}. {advice}") from error


def _kubeadm_programs(chosen: Collection[str]) -> dict[str, Path]:
    """Find or download kubeadm and kubectl, unless the user has supplied them."""
    found = {}
    for name, source in (("kubeadm", pinned.NODE), ("kubectl", pinned.CLIENT)):
        if PLACES[name] not in chosen:
            found[PLACES[name]] = program = _outside_snap(Path(packages.which(name) or _fetch(name, source)))
            if number := _version_of(name, program):
                found[f"{VERSIONS}/{name}_{number}"] = program
    return found


def _pinned_kubectl(places: Collection[str]) -> dict[str, Path]:
    """Return the kubectl that belongs to the pinned kubeadm, because the one on the PATH may be newer."""
    number = pinned.CLIENT.file.split("-")[2]
    program, place = pinned.folder_of(pinned.CLIENT) / "root/bin/kubectl", f"{VERSIONS}/kubectl_{number}"
    is_missing = f"{VERSIONS}/kubeadm_{number}" in places and place not in places
    return {place: program} if is_missing and program.exists() else {}


def offer(
    target: Path,
    given: Mapping[str, Path] | None,
    *,
    restrict_oom: bool,
    needs_kubeadm: bool = False,
    release: str = version.NEWEST,
) -> list[str]:
    """Fill the downloads folder, and return the names of the user-supplied programs. Raises OSError.

    If `given` is None, the programs that the user supplied last time are kept. `release` is the hosts'
    version, which the script `install` uses by default.
    """
    target.mkdir(exist_ok=True)
    if given is not None or not strictpath.exists(target / CHOSEN):
        wanted, chosen = {**_default_downloads(), **(given or {})}, sorted(given or ())
        for file in set(target.glob("*/*")) - {target / place for place in wanted}:
            file.unlink()
    else:
        chosen = json.loads((target / CHOSEN).read_bytes())
        wanted = {place: source for place, source in _default_downloads().items() if place not in chosen}
    brought = _kubeadm_programs(chosen) if needs_kubeadm else {}
    offered = [*chosen, *brought]
    wanted |= {**brought, **_pinned_kubectl(offered), **_our_kubelets(offered)}
    wanted["kubeadm/version"] = f"{release}\n"
    if restrict_oom and PLACES["runc"] in wanted:
        wanted |= {REAL_RUNC: wanted[PLACES["runc"]], PLACES["runc"]: LIMITED_RUNC}
    for place, source in wanted.items():
        _put(target / place, source)
    for program in (target / VERSIONS).glob("kube*"):
        apt.pack(program, target / PACKAGES)
    _put(target / CHOSEN, json.dumps(chosen))
    return [Path(place).name for place in chosen if not place.startswith(f"{VERSIONS}/")]


def _put(file: Path, source: Path | str) -> None:
    file.parent.mkdir(exist_ok=True)
    if isinstance(source, str):
        atomicfile.write(file, source.encode(), 0o755)
    elif not file.exists() or _stamp(file) != _stamp(source):
        modified = source.stat().st_mtime_ns
        with source.open("rb") as original, atomicfile.replacing(file, 0o755, modified_ns=modified) as copy:
            shutil.copyfileobj(original, copy)


def _stamp(file: Path) -> tuple[int, int]:
    return file.stat().st_size, file.stat().st_mtime_ns
