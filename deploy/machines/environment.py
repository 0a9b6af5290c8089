"""Packs this process's Python interpreter, its dependencies and our daemons for installation on machines."""

from __future__ import annotations

import gzip
import hashlib
import tomllib
from dataclasses import replace
from importlib import metadata
from pathlib import Path
from typing import BinaryIO, cast

from apimachinery import atomicfile
from deploy.images import oci, python
from deploy.images.oci import Entry

# Every package that a host runs, and the packages that those import.
PACKAGES = (
    *("apimachinery", "apiserver", "clusterdns", "componentbase", "controllers", "deploy", "etcdlite"),
    *("kubeclient", "kubelet", "kubeproxy", "metricsserver", "ociimage", "pki", "scheduler"),
)
# Starts the interpreter with its own libraries, wherever the folder is.
PYTHON = b"""\
#!/bin/sh
home=$(dirname "$(dirname "$(readlink -f "$0")")")
export PYTHONHOME="$home" PYTHONPATH="$home/site" LD_LIBRARY_PATH="$home/lib"
exec "$home/bin/python3" "$@"
"""


def fingerprint(root: Path) -> str:
    """Return a 16-digit hash of our packages below `root` and of the Python environment."""
    digest = hashlib.sha256(python.fingerprint((), root).encode())
    for package in PACKAGES:
        for path in sorted((root / package).rglob("*")):
            if path.is_file() and "__pycache__" not in path.parts:
                digest.update(str(path.relative_to(root)).encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()[:16]


def _requirements(root: Path) -> list[str]:
    """Return Hardway's dependencies, from the checkout's pyproject.toml or from the installed package."""
    project = root / "pyproject.toml"
    if project.exists():
        return list(tomllib.loads(project.read_text())["project"]["dependencies"])
    return metadata.requires("hardway") or []


def _entries(root: Path) -> list[Entry]:
    """List the files of the Python environment to pack, without the system's own libraries.

    Bytecode is included, because otherwise every daemon would compile the modules that it imports.
    """
    others = python.content_of(python.required_names(_requirements(root)))
    packed = python.entries_with(sorted(others), PACKAGES, root)
    packed += python.compiled(packed)
    prefix = f"{python.HOME}/"
    return [
        Entry("bin/python", 0o755, content=PYTHON),
        *(
            replace(entry, path=entry.path.removeprefix(prefix))
            for entry in packed
            if entry.path.startswith(prefix)
        ),
    ]


def build(directory: Path, root: Path) -> Path:
    """Build the Python environment's archive in `directory` unless it exists, and return its path.

    The archive is named after its fingerprint. Raises PackingError or OSError.
    """
    archive = directory / fingerprint(root)
    if archive.exists():
        return archive
    directory.mkdir(parents=True, exist_ok=True)
    for other in directory.iterdir():
        other.unlink()
    with atomicfile.replacing(archive) as file, gzip.open(file, "wb", compresslevel=1) as packed:
        oci.write_layer(_entries(root), cast(BinaryIO, packed))
    return archive
