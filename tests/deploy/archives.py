"""Image archives in the formats of common tools, made without these tools."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import platform
import tarfile
from pathlib import Path
from typing import Any

from deploy.images.oci import Entry, Image, write_archive
from ociimage import platforms

OURS = platforms.ours().architecture
OTHER = "arm64" if OURS != "arm64" else "amd64"
NAME = "docker.io/library/web:1"


def oci(path: Path, *references: str, text: bytes = b"hello", machine: str = platform.machine()) -> Path:
    """An OCI archive with one image and one file. Another `text` gives another image."""
    entries = [Entry("index.html", 0o644, content=text)]
    write_archive([Image(references=references or (NAME,), entries=entries, machine=machine)], path)
    return path


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def layer(name: str, content: bytes) -> bytes:
    return tar({name: content})


def tar(files: dict[str, bytes], links: dict[str, str] | None = None) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            archive.addfile(info, io.BytesIO(content))
        for name, target in (links or {}).items():
            info = tarfile.TarInfo(name)
            info.type, info.linkname = tarfile.SYMTYPE, target
            archive.addfile(info)
    return buffer.getvalue()


def docker(
    *names: str, packed: bool = False, architecture: str = OURS, diff_ids: list[str] | None = None
) -> bytes:
    """An archive in the format of `docker save` before version 25. A link repeats its second layer."""
    layers = [layer("a", b"1"), layer("b", b"2")]
    ids = [digest(layers[0]), digest(layers[1]), digest(layers[1])]
    config: dict[str, Any] = {"architecture": architecture, "os": "linux", "config": {"Cmd": ["/a"]}}
    config["rootfs"] = {"type": "layers", "diff_ids": diff_ids or ids}
    stored = [gzip.compress(each) if packed else each for each in layers]
    paths = ["one/layer.tar", "two/layer.tar", "three/layer.tar"]
    manifest = [{"Config": "config.json", "RepoTags": list(names) or None, "Layers": paths}]
    files = {"config.json": json.dumps(config).encode(), paths[0]: stored[0], paths[1]: stored[1]}
    return tar({**files, "manifest.json": json.dumps(manifest).encode()}, {paths[2]: "../two/layer.tar"})


def for_many(path: Path, *architectures: str) -> Path:
    """An OCI archive with one image for each of several platforms, and an attestation."""
    files = {}
    listed = []
    for architecture in architectures:
        data = layer("machine", architecture.encode())
        config = {"architecture": architecture, "os": "linux", "rootfs": {"diff_ids": [digest(data)]}}
        parts = [json.dumps(config).encode(), data]
        described = [{"digest": digest(part), "size": len(part)} for part in parts]
        described[0]["mediaType"] = "application/vnd.oci.image.config.v1+json"
        described[1]["mediaType"] = "application/vnd.oci.image.layer.v1.tar"
        manifest = json.dumps({"schemaVersion": 2, "config": described[0], "layers": [described[1]]}).encode()
        listed.append(_manifest(manifest, {"os": "linux", "architecture": architecture}))
        files |= {digest(part): part for part in (*parts, manifest)}
    listed.append(_manifest(b"{}", {"os": "unknown", "architecture": "unknown"}))
    index = json.dumps({"schemaVersion": 2, "manifests": listed}).encode()
    files[digest(index)] = index
    top = {
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "digest": digest(index),
        "size": len(index),
    }
    top["annotations"] = {"io.containerd.image.name": NAME}
    blobs = {"blobs/" + name.replace(":", "/"): content for name, content in files.items()}
    path.write_bytes(tar({"index.json": json.dumps({"manifests": [top]}).encode(), **blobs}))
    return path


def _manifest(data: bytes, machine: dict[str, str]) -> dict[str, Any]:
    kind = "application/vnd.oci.image.manifest.v1+json"
    return {"mediaType": kind, "digest": digest(data), "size": len(data), "platform": machine}
