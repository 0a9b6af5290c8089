"""Installs one host of a cluster on the machine where it runs. Uses only Python's standard library.

    install.py [--timeout SECONDS]   install this folder, start new or changed units, wait until healthy
      [--without-kubelet]            the same, but leave the kubelet to the next run
    install.py facts                 print the facts that `up` needs about the machine, as JSON
    install.py status                check the health of every unit, and print the problems as JSON
    install.py undo                  roll back the last change
    install.py stop                  stop all units, and disable them so that they do not start at boot
    install.py remove                stop all units, remove them with their data, and restore replaced files
    install.py reserve CA            claim etcd's data folder for this cluster, ahead of a restore

Running the installer again resumes an interrupted installation, and restarts only units whose files have
changed. Each change is first recorded in made.json, and `remove` reverts only the recorded changes.
"""

from __future__ import annotations

import itertools
import json
import os
import shutil
import sys
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from deploy.machines.installer.archives import extract
from deploy.machines.installer.machine import (
    BEFORE,
    CA,
    CNI_CONF,
    ENCRYPTION,
    HOME,
    IMAGES,
    INSTALLED,
    KEPT,
    RESOLVED,
    RESOLVER,
    TIMEOUT,
    active,
    attempt,
    content,
    digest_of,
    entries,
    erase,
    link,
    packed,
    read,
    write,
)
from deploy.machines.installer.records import facts, give_back, record, take
from deploy.machines.installer.services import await_units, start, status
from deploy.machines.installer.uninstall import remove, stop


def unpack(archive: Path, digest: str) -> None:
    """Install a Python environment alongside the current one."""
    place, fresh = HOME / digest, HOME / f".{digest}.new"
    if not place.exists():
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(parents=True, mode=0o755)
        with tarfile.open(archive) as tar:
            extract(tar, fresh)
        fresh.rename(place)


def place_blobs(blobs: Path, manifest: Mapping[str, Any]) -> None:
    """Install the images and the Python environment. Older versions are removed, except those for `undo`."""
    before = read(BEFORE / "manifest.json", {"images": (), "environment": ""})
    IMAGES.mkdir(exist_ok=True)
    for name in manifest["images"]:
        if (blobs / name).exists() or not (IMAGES / name).exists():
            shutil.move(blobs / name, IMAGES / name)
    erase(*(path for path in entries(IMAGES) if path.name not in (*manifest["images"], *before["images"])))
    if digest := manifest["environment"]:
        unpack(blobs / digest, digest)
        link(HOME / "current", digest)
        erase(*(HOME / name for name in set(record()["environments"]) - {digest, before["environment"]}))


def edited(folder: Path, before: Mapping[str, Any]) -> list[str]:
    """Return the user-edited files to preserve: the encryption configuration, if its key was rotated.

    Overwriting it would lose Secrets. A manifest's `key` is the digest of the configuration that we wrote.
    Earlier releases recorded none.
    """
    ours = ("", before.get("key"), digest_of(packed(folder, ENCRYPTION)))
    return [ENCRYPTION] if ENCRYPTION in before["files"] and digest_of(Path(ENCRYPTION)) not in ours else []


def differs(folder: Path, manifest: Mapping[str, Any], before: Mapping[str, Any]) -> bool:
    """Return True if the package in `folder` would change what is installed."""
    if any(manifest[part] != before.get(part) for part in ("environment", "images", "files", "units")):
        return True
    paths = set(manifest["files"]) - set(edited(folder, before))
    return any(content(Path(path)) != content(packed(folder, path)) for path in paths)


def keep(before: Mapping[str, Any]) -> None:
    """Save the current installation in BEFORE, so that `undo` can roll back to it."""
    fresh = BEFORE.with_name(".before.new")
    shutil.rmtree(fresh, ignore_errors=True)
    files = {path: mode for path, mode in before["files"].items() if Path(path).exists()}
    for path, mode in files.items():
        write(packed(fresh, path), Path(path).read_bytes(), mode)
    write(fresh / "manifest.json", json.dumps({"key": "", **before, "files": files, "joins": False}).encode())
    shutil.rmtree(BEFORE, ignore_errors=True)
    fresh.rename(BEFORE)


def save_edits(folder: Path, manifest: Mapping[str, Any], before: Mapping[str, Any]) -> None:
    """Copy each file that the user has edited, before the package in `folder` replaces or removes it."""
    for name, written in before.get("digests", {}).items():
        path, new = Path(name), digest_of(packed(folder, name)) if name in manifest["files"] else ""
        if name != ENCRYPTION and digest_of(path) not in ("", written, new):
            copies = (Path(f"{name}.edited-{number}") for number in itertools.count(1))
            copy = next(each for each in copies if content(each) in (None, content(path)))
            write(copy, path.read_bytes())
            print(f"replaced the edited {name}; your version is in {copy}", flush=True)


def write_files(folder: Path, manifest: Mapping[str, Any], before: Mapping[str, Any]) -> None:
    """Write the files of the package in `folder`, except a user-edited encryption configuration."""
    staying = edited(folder, before)
    # Record the union of the old and new files first, so that an interrupted installation can still be
    # removed completely.
    union = {**manifest, "works": False, "files": {**before["files"], **manifest["files"]}}
    union["key"] = before.get("key", "") if staying else digest_of(Path(ENCRYPTION))
    write(INSTALLED, json.dumps({**union, "digests": before.get("digests", {})}).encode())
    for path, mode in manifest["files"].items():
        if path in staying:
            print(f"kept the edited {path}", flush=True)
        else:
            write(Path(path), packed(folder, path).read_bytes(), mode)
    write(INSTALLED, json.dumps({**union, "key": manifest["key"]}).encode())


def install(folder: Path, timeout: float, *, has_kubelet: bool = True) -> bool:
    """Install the host package in `folder`. Returns True if all its units become healthy."""
    manifest = json.loads((folder / "manifest.json").read_bytes())
    manifest.setdefault("key", digest_of(packed(folder, ENCRYPTION)))  # the manifest in BEFORE has its own
    before = read(INSTALLED, {"host": manifest["host"], "files": {}, "units": []})
    if before["host"] != manifest["host"]:
        sys.exit(f"this machine is already installed as {before['host']}; run `install.py remove` first")
    if os.geteuid() != 0:
        sys.exit("the installer needs root; run it with sudo")
    manifest["digests"] = {path: digest_of(packed(folder, path)) for path in manifest["files"]}
    os.umask(0o022)
    units = [unit["name"] for unit in manifest["units"]]
    files = [*manifest["files"], *([CNI_CONF, str(RESOLVER)] if "kubelet" in units else [])]
    take((content(packed(folder, CA)) or b"").decode(), units, files, manifest["environment"])
    if installer := content(folder / "install.py"):  # so that it can be uninstalled without the cluster
        write(KEPT / "install.py", installer, 0o700)
    if before["units"] and before.get("works", True) and differs(folder, manifest, before):
        keep(before)
    place_blobs(folder / "blobs", manifest)
    save_edits(folder, manifest, before)
    write_files(folder, manifest, before)
    if "kubelet" in units:
        link(RESOLVER, RESOLVED if RESOLVED.exists() and active("systemd-resolved") else "/etc/resolv.conf")
    gone = [name for name in record()["units"] if name not in units]
    for name in gone:
        attempt("systemctl", "disable", "--now", "--quiet", name)
    give_back(gone, [path for path in record()["files"] if path not in files])
    wanted = [unit for unit in manifest["units"] if has_kubelet or unit["name"] != "kubelet"]
    start(manifest, wanted)
    works = await_units(wanted, timeout)
    write(INSTALLED, json.dumps({**manifest, "works": works}).encode())
    return works


def undo(timeout: float) -> bool:
    """Roll back to the installation before the last change. Returns True if all units become healthy."""
    folder = BEFORE.with_name("undoing")
    if not folder.exists():  # if it exists, an earlier `undo` was interrupted
        if not BEFORE.exists():
            sys.exit("nothing has changed here since the installation")
        BEFORE.rename(folder)
    works = install(folder, timeout)
    shutil.rmtree(folder)
    return works


def main(words: Sequence[str]) -> int:
    """Run the subcommand in `words`, and return the exit code."""
    if words[:1] == ["facts"]:
        print(json.dumps(facts(words[1:])))
    elif words == ["status"]:
        print(json.dumps(status()))
    elif words in (["stop"], ["remove"]):
        print(json.dumps(stop() if words == ["stop"] else remove()))
    elif words[:1] == ["reserve"] and len(words) == 2:
        take(words[1], ["etcdlite"])
    elif words[:1] == ["undo"] and len(words) in (1, 3):
        return 0 if undo(float(words[2]) if words[1:2] == ["--timeout"] else TIMEOUT) else 1
    elif not words or (
        words[0] == "--timeout" and len(words) > 1 and words[2:] in ([], ["--without-kubelet"])
    ):
        timeout = float(words[1]) if words else TIMEOUT
        if not install(Path(__file__).resolve().parent, timeout, has_kubelet=not words[2:]):
            return 1
        print("all services are healthy")
    else:
        sys.exit(__doc__)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
