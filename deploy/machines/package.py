"""The package of one host: all that it needs, and nothing that belongs to another one."""

from __future__ import annotations

import io
import json
import tarfile
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from deploy.images import pinning
from deploy.machines import plan, scripts
from deploy.plan.units import Unit
from deploy.topology import Host


@dataclass(frozen=True, kw_only=True)
class Package:
    """The content of one host's package.

    `files` maps a path on the host to (content, mode). `images` maps an archive to the images in it.
    `environment` is the archive of the Python environment, or None if the host needs none. `joins` is true if
    the host's etcd joins members that exist already.
    """

    host: Host
    units: tuple[Unit, ...]
    files: Mapping[str, tuple[bytes, int]]
    images: Mapping[Path, tuple[str, ...]]
    environment: Path | None
    joins: bool = False

    @property
    def manifest(self) -> dict[str, Any]:
        """The description that `install.py` reads."""
        return {
            "host": self.host.name,
            "joins": self.joins,
            "environment": "" if self.environment is None else self.environment.name,
            "images": {path.name: list(references) for path, references in self.images.items()},
            "pinning": [command for names in self.images.values() for command in pinning.commands(names)],
            "files": {path: mode for path, (_, mode) in sorted(self.files.items())},
            "units": [
                {
                    "name": unit.name,
                    "python": unit.package is not None,
                    "health": plan.HEALTH.get(unit.name, ""),
                }
                for unit in self.units
            ],
        }

    @property
    def blobs(self) -> tuple[Path, ...]:
        """The large files."""
        return (*self.images, *((self.environment,) if self.environment is not None else ()))

    def write(self, target: IO[bytes], folder: str = "", present: Collection[str] = ()) -> None:
        """Write the package as a tar, below `folder`.

        Large files that are `present` on the host are left out.
        """
        with tarfile.open(fileobj=target, mode="w|") as tar:
            _add(tar, f"{folder}manifest.json", json.dumps(self.manifest, indent=1).encode(), 0o600)
            _add(tar, f"{folder}install.py", scripts.whole(scripts.INSTALL), 0o700)
            for path, (content, mode) in self.files.items():
                _add(tar, f"{folder}files{path}", content, mode)
            for blob in self.blobs:
                if blob.name not in present:
                    info = tarfile.TarInfo(f"{folder}blobs/{blob.name}")
                    info.size, info.mode = blob.stat().st_size, 0o600
                    with blob.open("rb") as file:
                        tar.addfile(info, file)


def _add(tar: tarfile.TarFile, name: str, content: bytes, mode: int) -> None:
    info = tarfile.TarInfo(name)
    info.size, info.mode = len(content), mode
    tar.addfile(info, io.BytesIO(content))
