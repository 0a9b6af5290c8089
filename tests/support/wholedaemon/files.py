"""The files that a daemon's flags name: certificates, kubeconfigs and configuration."""

from __future__ import annotations

import functools
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from pki.layout import ClusterNames, generate

SERVER = "http://api.test"


@functools.cache
def _pki() -> dict[str, bytes]:
    hosts = {"controllers": {"controller-0": "127.0.0.1"}, "workers": {"worker-0": "127.0.0.1"}}
    names = ClusterNames(name="test", service_ip="10.32.0.1", server=SERVER, outside_server=SERVER, **hosts)
    with tempfile.TemporaryDirectory() as folder:
        top = generate(Path(folder), names).directory
        return {str(file.relative_to(top).with_suffix("")): file.read_bytes() for file in top.rglob("*.pem")}


class Files:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def pem(self, stem: str) -> Path:
        """A file of a cluster's PKI, such as "ca" or "admin-key". See `pki/layout.py`."""
        file = self.folder / f"{stem.replace('/', '-')}.pem"
        if not file.exists():
            file.write_bytes(_pki()[stem])
        return file

    def pair(self, stem: str) -> tuple[Path, Path]:
        """A certificate and its key."""
        return self.pem(stem), self.pem(f"{stem}-key")

    def write(self, name: str, content: str | Mapping[str, Any]) -> Path:
        """Write a text or a YAML document."""
        file = self.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content if isinstance(content, str) else yaml.safe_dump(content))
        return file

    def kubeconfig(self, name: str = "kubeconfig", server: str = SERVER, **cluster: str) -> Path:
        """A kubeconfig without credentials."""
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "c", "cluster": {"server": server, **cluster}}],
            "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "current-context": "c",
        }
        return self.write(name, document)
