"""Builds Kubernetes apt repositories for bare hosts: one per minor version, at the upstream URL paths.

Each package contains one program, and its file name gives the program and version: `kubeadm_1.36.2.deb`.
The kubelet's package also contains its systemd service, and enables it when it is first installed.
"""

from __future__ import annotations

import email.utils
import functools
import hashlib
import io
import platform
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from apimachinery import atomicfile
from deploy.bare import aptkey, layout
from deploy.images.oci import Entry, write_layer
from ociimage import platforms

REVISION = "1.1"  # as in the real packages
PATH = re.compile(r"/core:/stable:/v(?P<minor>1\.\d{1,3})/deb/+(\./)?(?P<file>[\w.]+)")
KUBEADM_FILES = Path(__file__).parent / "files/kubeadm"
KUBELET_UNITS = {
    "kubelet.service": KUBEADM_FILES / "kubelet.service",
    "kubelet.service.d/10-kubeadm.conf": KUBEADM_FILES / "10-kubeadm.conf",
}
# The second argument of `postinst` is the previous version, so an upgrade leaves a disabled service alone.
ENABLE_KUBELET = b'#!/bin/sh\n[ -n "$2" ] || systemctl enable --quiet kubelet\n'


def _control(name_and_version: str) -> str:
    name, version = name_and_version.split("_")
    return (
        f"Package: {name}\n"
        f"Version: {version}-{REVISION}\n"
        f"Architecture: {platforms.named(platform.machine()).architecture}\n"
        "Maintainer: Hardway\n"
        f"Description: {name} for bare hosts\n"
    )


def _tar(entries: Sequence[Entry]) -> bytes:
    packed = io.BytesIO()
    write_layer(entries, packed)
    return packed.getvalue()


def pack(program: Path, folder: Path) -> None:
    """Build the .deb package for a program such as `kubeadm_1.36.2`, unless it is up to date.
    Raises OSError.
    """
    package = folder / f"{program.name}.deb"
    name = program.name.partition("_")[0]
    control = [Entry("./control", 0o644, content=_control(program.name).encode())]
    data = [Entry(f"./usr/bin/{name}", source=program)]
    if name == "kubelet":
        control.append(Entry("./postinst", content=ENABLE_KUBELET))
        data += [Entry(f".{layout.UNITS}/{unit}", 0o644, source=file) for unit, file in KUBELET_UNITS.items()]
    modified = max(entry.source.stat().st_mtime_ns for entry in data if entry.source)
    if package.exists() and package.stat().st_mtime_ns == modified:
        return
    members = {"debian-binary": b"2.0\n", "control.tar": _tar(control), "data.tar": _tar(data)}
    folder.mkdir(exist_ok=True)
    with atomicfile.replacing(package, modified_ns=modified) as file:
        file.write(b"!<arch>\n")
        for member, content in members.items():
            # Name, time, owner, group, mode and size. Each size is even, so no member needs padding.
            file.write(f"{member:16}{0:<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n".encode())
            file.write(content)


@functools.lru_cache(maxsize=256)
def _index_entry(package: Path, size: int, _modified: int) -> str:
    with package.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return f"{_control(package.stem)}Filename: {package.name}\nSize: {size}\nSHA256: {digest}\n\n"


def _index(packages: Sequence[Path]) -> bytes:
    entries = (_index_entry(each, each.stat().st_size, each.stat().st_mtime_ns) for each in packages)
    return "".join(entries).encode()


@dataclass(frozen=True)
class Repositories:
    """Serves the packages in one folder as flat apt repositories (see sources.list(5))."""

    folder: Path
    keys: Path

    def find(self, path: str) -> Path | bytes | None:
        """Return the file or generated content for a URL path, or None if there is none.

        This call blocks. Raises OSError.
        """
        wanted = PATH.fullmatch(path)
        if wanted is None:
            return None
        if wanted["file"] == "Release.key":
            return aptkey.public(self.keys)
        packages = sorted(self.folder.glob(f"*_{wanted['minor']}.*.deb"))
        if not packages:
            return None
        match wanted["file"]:
            case "Packages":
                return _index(packages)
            case "Release":
                return self._release(packages)
            case "Release.gpg":
                return aptkey.sign(self.keys, self._release(packages))
            case name:
                return next((each for each in packages if each.name == name), None)

    def _release(self, packages: Sequence[Path]) -> bytes:
        """Generate the Release file.

        Its date must be stable, because apt fetches the signature separately.
        """
        date = email.utils.formatdate(self.folder.stat().st_mtime, usegmt=True)
        index = _index(packages)
        digest = hashlib.sha256(index).hexdigest()
        return f"Origin: Hardway\nDate: {date}\nSHA256:\n {digest} {len(index)} Packages\n".encode()
