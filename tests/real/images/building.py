"""Builds the table's images, in memory."""

from __future__ import annotations

import functools
import struct
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from kubelet.linux.capabilities import CAPABILITIES
from tests.kubelet.containerd import BUSYBOX
from tests.ociimage.making import Entry, layer

Row = Mapping[str, Any]

CONTAINERS: Mapping[str, Row] = yaml.safe_load(Path(__file__).with_name("containers.yaml").read_text())
USERS = """\
root:x:0:0:root:/root:/bin/sh
app:x:999:998::/home/app:/bin/sh
nobody:x:65534:65534::/nonexistent:/bin/false
"""
GROUPS = "root:x:0:\nstaff:x:50:app\napp:x:998:\nnogroup:x:65534:\n"
APPLETS = (
    "awk cat chown cut df echo env find grep head hostname httpd id ls mkdir mkfifo mv nproc pwd rm rmdir "
    "sed sh sleep sort stat su tar touch true wc"
)
BASE = {
    **{f"/bin/{name}": {"link": "busybox"} for name in APPLETS.split()},
    "/usr/bin/env": {"link": "/bin/busybox"},
    "/etc/passwd": {"text": USERS, "mode": "644"},
    "/etc/group": {"text": GROUPS, "mode": "644"},
    "/tmp/": {"mode": "1777"},
}
PATH = "PATH=/usr/local/bin:/usr/bin:/bin"
EFFECTIVE = 0x02000001  # version 2 of a file's capabilities, which take effect at its start


def layer_of(files: Mapping[str, Any]) -> bytes:
    """A layer with these files, and with the directories above them."""
    entries: dict[Path, Entry] = {}
    for path, about in files.items():
        for parent in reversed(Path(path).parents[:-1]):
            entries.setdefault(parent, Entry("dir", str(parent).lstrip("/")))
        entries[Path(path)] = _entry(path, {"text": about} if isinstance(about, str) else about)
    return layer(*entries.values())


def _entry(path: str, about: Mapping[str, Any]) -> Entry:
    user, group = map(int, about.get("owner", "0:0").split(":"))
    mode = int(about.get("mode", "755"), 8)
    entry = Entry("file", path.strip("/"), about.get("text", ""), mode, user, group=group)
    if path.endswith("/"):
        return replace(entry, kind="dir")
    if "link" in about:
        return replace(entry, kind="symlink", text=about["link"])
    if "hardlink" in about:
        return replace(entry, kind="hardlink", text=about["hardlink"].lstrip("/"))
    if "device" in about:
        return replace(entry, kind="device")
    if "busybox" in about:
        entry = replace(entry, text=BUSYBOX.read_bytes().decode(errors="surrogateescape"))
    if "capability" in about:
        permitted = 1 << CAPABILITIES.index(about["capability"])
        value = struct.pack("<5I", EFFECTIVE, permitted, 0, 0, 0)
        entry = replace(entry, attributes={"security.capability": value})
    return entry


@functools.cache
def base_layers() -> tuple[bytes, bytes]:
    """The layer with the program busybox, and the one with all else of a small distribution."""
    return layer_of({"/bin/busybox": {"busybox": True}}), layer_of(BASE)


def layers_of(row: Row) -> list[bytes]:
    base = base_layers()[:1] if row.get("scratch") else base_layers()
    return [*base, *map(layer_of, row.get("layers", ()))]


def settings_of(row: Row) -> dict[str, Any]:
    return {"Env": [PATH], **row.get("image", {})}
