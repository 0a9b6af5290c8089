"""The installation package for one host, with everything it needs and nothing meant for other hosts."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from deploy.images import pinning
from deploy.images.oci import Entry, write_entries
from deploy.machines import plan, scripts
from deploy.plan.units import Unit
from deploy.topology import Host


@dataclass(frozen=True, kw_only=True)
class Package:
    """The content of one host's package.

    `files` maps a path on the host to (content, mode). `images` maps an archive to the images in it.
    `environment` is the archive of the Python environment, or None if the host needs none. `joins` is true if
    the host's etcd member joins an existing etcd cluster.
    """

    host: Host
    units: tuple[Unit, ...]
    files: Mapping[str, tuple[bytes, int]]
    images: Mapping[Path, tuple[str, ...]]
    environment: Path | None
    joins: bool = False

    @property
    def manifest(self) -> dict[str, Any]:
        """The content of manifest.json, which tells `install.py` what to install."""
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
        """The package's large files: the image archives and the Python environment."""
        return (*self.images, *((self.environment,) if self.environment is not None else ()))

    def write(self, target: IO[bytes], folder: str = "", present: Collection[str] = ()) -> None:
        """Write the package to `target` as a tar archive, with all paths under `folder`.

        Large files whose names are in `present` are skipped, because the host already has them.
        """
        entries = [
            Entry(f"{folder}manifest.json", 0o600, content=json.dumps(self.manifest, indent=1).encode()),
            Entry(f"{folder}install.py", 0o700, content=scripts.inlined(scripts.INSTALL)),
            *(Entry(f"{folder}files{path}", mode, content=data) for path, (data, mode) in self.files.items()),
            *(
                Entry(f"{folder}blobs/{blob.name}", 0o600, blob)
                for blob in self.blobs
                if blob.name not in present
            ),
        ]
        write_entries(entries, target, "w|")
