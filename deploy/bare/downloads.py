"""The programs that a reader would download, under their real names and sorted as the tutorial sorts them."""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from componentbase import installed
from deploy import systemd
from deploy.bare import access, layout
from deploy.system import packages, proctitle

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
FOR_KUBEADM = Path(__file__).parent / "files/kubeadm"
CHOSEN = ".chosen.json"  # the programs that came from the user's folders
# The tutorial installs it and never runs it.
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


def launcher(name: str) -> str:
    """A script that runs one of our programs from its sources. It works on every host. Pure."""
    return f'#!/bin/sh\nexec {shlex.join([*access.python(proctitle.__name__), name, OURS[name]])} "$@"\n'


def find(folders: Sequence[Path]) -> dict[str, Path]:
    """The programs in the user's folders, by their places. A later folder wins. Raises ValueError."""
    found: dict[str, Path] = {}
    for folder in folders:
        if not folder.is_dir():
            raise ValueError(f"--programs: {folder} is not a folder")
        files = [(place, folder / each) for name, place in PLACES.items() for each in (name, place)]
        here = {place: file for place, file in files if file.is_file()} | _plugins(folder / PLUGINS)
        if not here and any(folder.iterdir()):
            raise ValueError(f"--programs: {folder} has none of {', '.join(PLACES)}, {PLUGINS}/")
        found |= here
    return found


def _plugins(folder: Path) -> dict[str, Path]:
    return {f"{PLUGINS}/{file.name}": file for file in folder.glob("*") if file.is_file()}


def _usual() -> dict[str, Path | str]:
    """Our programs, and the machine's for those that we do not have. A text is a script."""
    plugins = _plugins(installed.cni_folder()).items()
    return {
        PLACES["containerd-stress"]: NO_STRESS,
        **{place: Path(file) for name, place in PLACES.items() if (file := packages.which(name))},
        **{place: file for place, file in plugins if file.name in installed.CNI_PLUGINS},
        **{PLACES[name]: launcher(name) for name in OURS},
        **{f"kubeadm/{file.name}": file for file in FOR_KUBEADM.iterdir()},
    }


def offer(target: Path, given: Mapping[str, Path] | None, *, restrict_oom: bool) -> list[str]:
    """Fill the folder. Without `given`, the last choice stays. Returns that choice. Raises OSError."""
    target.mkdir(exist_ok=True)
    if given is not None or not (target / CHOSEN).exists():
        wanted, chosen = {**_usual(), **(given or {})}, sorted(given or ())
        for file in set(target.glob("*/*")) - {target / place for place in wanted}:
            file.unlink()
    else:
        chosen = json.loads((target / CHOSEN).read_bytes())
        wanted = {place: source for place, source in _usual().items() if place not in chosen}
    if restrict_oom and PLACES["runc"] in wanted:
        wanted |= {REAL_RUNC: wanted[PLACES["runc"]], PLACES["runc"]: LIMITED_RUNC}
    for place, source in wanted.items():
        _put(target / place, source)
    _put(target / CHOSEN, json.dumps(chosen))
    return [Path(place).name for place in chosen]


def _put(file: Path, source: Path | str) -> None:
    file.parent.mkdir(exist_ok=True)
    fresh = file.with_name(".new")
    if isinstance(source, str):
        fresh.write_text(source)
    elif file.exists() and _stamp(file) == _stamp(source):
        return
    else:
        shutil.copy2(source, fresh)
    fresh.chmod(0o755)
    fresh.replace(file)


def _stamp(file: Path) -> tuple[int, int]:
    return file.stat().st_size, file.stat().st_mtime_ns
