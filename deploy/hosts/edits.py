"""Detects which of the files that `up` wrote on a host have been edited since, to preserve those edits.

The host stores a digest of each such file in RECORD. Certificates, their keys and kubeconfigs are excluded,
because `up` must be able to renew them. The encryption key is included, because overwriting it would make
Secrets unreadable.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from apimachinery import strictpath
from deploy import systemd
from deploy.plan.configs import HOST_ENV
from deploy.systemd import services
from pki.exported import unused_path

RECORD = "/etc/hardway/written.json"
SET_ASIDE = "/etc/hardway/former-edits"
FORMAT = 1
ALWAYS_OURS = (".pem", ".kubeconfig", "/etc/hostname", HOST_ENV)
Files = Mapping[str, tuple[bytes, int]]


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def _may_be_ours(path: Path) -> bool:
    is_service = path.name.endswith(".service")
    return ".." not in path.parts and (not is_service or path.parent == Path(systemd.DIRECTORY))


def refuse_way_out(root: Path, path: Path) -> None:
    """Raise OSError if a symlink or `..` makes the parent folder of `path` resolve outside `root`."""
    if not Path(os.path.realpath(path.parent)).is_relative_to(os.path.realpath(root)):
        raise OSError(f"{path.parent} points outside {root}; replace the link with a folder")


@dataclass(frozen=True)
class Edits:
    """Tracks edits to a host's generated files.

    `root` is the host's state folder, or its root file system if `runs` is true.
    """

    root: Path
    runs: bool = False

    def place(self, path: str) -> Path:
        """Return the local path of a file under the host's /etc."""
        if not self.runs and f"{path}/".startswith(f"{systemd.DIRECTORY}/"):
            return self.root / "systemd" / Path(path).relative_to(systemd.DIRECTORY)
        return self.root / path.lstrip("/")

    def written(self) -> dict[str, str]:
        """Return the digest of each file as `up` last wrote it, by path."""
        return self._read_record() or {}

    def _read_record(self) -> dict[str, str] | None:
        try:
            files = dict(json.loads(self.place(RECORD).read_bytes())["files"])
            # A restored record may come from anywhere, and `up` deletes the services that it names.
            return {path: digest for path, digest in files.items() if _may_be_ours(Path(path))}
        except OSError, ValueError, TypeError, KeyError:
            return None

    def services(self) -> list[str]:
        """Return the units whose service files `up` wrote. A host set up in the labs has none."""
        return [Path(path).stem for path in self.written() if path.endswith(".service")]

    def is_lab_host(self) -> bool:
        """Return True if the host was set up in the labs: it has services, but `up` wrote none of them."""
        return not self.services() and any(strictpath.glob(self.place(systemd.DIRECTORY), "*.service"))

    def _is_edited(self, path: str, written: Mapping[str, str]) -> bool:
        if path.endswith(ALWAYS_OURS) or not strictpath.is_file(self.place(path)):
            return False
        if path not in written:  # service files were only ever written by hand, or for the labs
            return path.endswith(".service")
        return _digest(self.place(path).read_bytes()) != written[path]

    def without_edited(self, files: Files) -> dict[str, tuple[bytes, int]]:
        """Return `files` without those that the user has edited. Raises ValueError for a damaged record."""
        if self._read_record() is None and strictpath.exists(self.place(RECORD)):
            # Treating the host as new would overwrite all edits, including a rotated encryption key.
            raise ValueError(
                f"{self.place(RECORD)} is damaged, so Hardway cannot tell which files you have edited; save "
                "your edits on this host and its encryption configuration, then remove that file"
            )
        written = self.written()
        return {
            path: entry
            for path, entry in files.items()
            if not self._is_edited(path, written) or self.place(path).read_bytes() == entry[0]
        }

    def record(self, files: Files, gone: Iterable[str] = ()) -> dict[str, tuple[bytes, int]]:
        """Return the updated RECORD file, with the digests of `files` and without the paths in `gone`."""
        digests = {path: _digest(entry[0]) for path, entry in files.items() if not path.endswith(ALWAYS_OURS)}
        kept = {path: digest for path, digest in self.written().items() if path not in set(gone)}
        record = {"format": FORMAT, "files": kept | digests}
        return {RECORD: (json.dumps(record, indent=1, sort_keys=True).encode(), 0o644)}

    def edited(self) -> list[str]:
        """Return the edited files and drop-ins that override what `up` wrote."""
        written = self.written()
        found = [path for path in written if self._is_edited(path, written)]
        directory = self.place(systemd.DIRECTORY)
        for name in self.services():
            drop_ins = services.files(name, directory)[1:]
            found += [f"{systemd.DIRECTORY}/{path.relative_to(directory)}" for path in drop_ins]
        if "kubelet" in self.services() and self.place(services.KUBELET_DEFAULTS).is_file():
            found.append(services.KUBELET_DEFAULTS)
        return found

    def set_aside(self, paths: Iterable[str]) -> None:
        """Move edited files into SET_ASIDE, so that `up` regenerates the originals. Raises OSError."""
        for path in paths:
            target = unused_path(self.place(SET_ASIDE + path))
            for each in (self.place(path), target):
                refuse_way_out(self.root, each)
            target.parent.mkdir(parents=True, exist_ok=True)
            self.place(path).rename(target)

    def disabled(self) -> list[str]:
        """Return the units that `up` installed and the user has disabled."""
        return [
            name for name in self.services() if not self.place(f"{systemd.WANTS}/{name}.service").is_symlink()
        ]
