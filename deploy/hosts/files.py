"""Writes the files of a host: configuration, credentials and services."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from apimachinery import atomicfile, strictpath
from deploy import systemd
from deploy.hosts import keycopies
from deploy.hosts.edits import Edits, Files, refuse_way_out
from deploy.plan.state import State
from deploy.plan.units import Unit
from deploy.systemd import services
from deploy.topology import Topology


def write_file(root: Path, path: Path, content: bytes, mode: int) -> None:
    """Atomically write a host's file below `root`, unless its content and mode already match.

    If this replaces a key, a backup copy is kept. Raises OSError.
    """
    for folder in (root / part for part in reversed(path.relative_to(root).parents[:-1])):
        if folder.is_symlink() and folder.readlink().is_absolute():  # it would resolve on the machine
            raise OSError(
                f"{folder} is an absolute symbolic link; replace it with a relative link or a folder"
            )
        if folder.is_char_device():  # an overlayfs whiteout: the host has removed the folder
            folder.unlink()
    refuse_way_out(root, path)
    with contextlib.suppress(FileNotFoundError):
        if path.is_file() and path.read_bytes() == content and path.stat().st_mode & 0o777 == mode:
            return
    keycopies.keep(path, content)
    atomicfile.write(path, content, mode)


def write_files(root: Path, given: Mapping[str, tuple[bytes, int]]) -> None:
    """Write a host's files below `root`, skipping those that are already up to date."""
    for name, (content, mode) in given.items():
        write_file(root, root / name.lstrip("/"), content, mode)


def write_unedited(edits: Edits, files: Files, gone: Iterable[str] = ()) -> None:
    """Write the files that the user has not edited, and record their digests. Forget the paths in `gone`."""
    allowed = edits.without_edited(files)
    for path, entry in {**allowed, **edits.record(allowed, gone)}.items():
        write_file(edits.root, edits.place(path), *entry)


def prepare(base: Path, files: Files, units: Iterable[Unit]) -> None:
    """Write the files and services of a stopped host, and remove services that are no longer planned."""
    edits = Edits(base)
    planned = {
        f"{systemd.DIRECTORY}/{unit.name}.service": (services.text(unit).encode(), 0o644) for unit in units
    }
    written, edited = edits.written(), edits.edited()
    gone = [path for path in written if path.endswith(".service") and path not in planned]
    for path in gone:
        _link(edits, path).unlink(missing_ok=True)
        if path not in edited:
            edits.place(path).unlink(missing_ok=True)
    for path in planned:
        if not strictpath.exists(edits.place(path)) and not strictpath.is_symlink(_link(edits, path)):
            _link(edits, path).parent.mkdir(parents=True, exist_ok=True)
            _link(edits, path).symlink_to(path)
    # A service file that the user wrote counts as an edit from now on.
    by_hand = {
        path: planned[path] for path in planned if path not in written and _is_user_written(edits, path)
    }
    for path, entry in edits.record(by_hand).items():
        write_file(edits.root, edits.place(path), *entry)
    write_unedited(edits, {**files, **planned}, gone)


def _is_user_written(edits: Edits, service: str) -> bool:
    file = edits.place(service)
    if not strictpath.is_file(file):
        return False
    return file.read_text(errors="replace") != services.lab_service_file(file.stem)


def _link(edits: Edits, service: str) -> Path:
    return edits.place(f"{systemd.WANTS}/{Path(service).name}")


def overrides(state: State, topology: Topology) -> Iterator[str]:
    """Yield a message for each host where the user's edits override the topology."""
    for host in topology.hosts:
        edits = Edits(state.host(host.name))
        all_edited = edits.edited()
        for key in filter(keycopies.holds_key, all_edited):
            yield (
                f"{host.name}: your edited {key} is kept. Do not remove it, because its keys are "
                "needed to decrypt Secrets"
            )
        if edited := [path for path in all_edited if not keycopies.holds_key(path)]:
            yield (
                f"{host.name}: edits there override the topology: {', '.join(edited)}. To reset a file, "
                "delete it: the host's next start writes it again"
            )
        if disabled := edits.disabled():
            yield (
                f"{host.name}: `up` also starts the units that are disabled on this host: "
                f"{', '.join(disabled)}"
            )
