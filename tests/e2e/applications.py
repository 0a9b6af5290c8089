"""An application for the tests of the local registry."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from deploy.images import oci, standard


def archive(folder: Path) -> Path:
    """An OCI archive that every user can read. Its containers have the variable APP."""
    image = replace(
        standard.busybox_image(), references=("docker.io/library/app:1",), command=("sleep", "600")
    )
    path = folder / "app.tar"
    oci.write_archive([replace(image, environment={**image.environment, "APP": "pushed"})], path)
    path.chmod(0o644)
    return path
