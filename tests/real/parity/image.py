"""An image with what busybox's lacks: a file capability, volumes and a stop signal."""

from __future__ import annotations

from tests.kubelet.containerd import BUSYBOX
from tests.ociimage.making import BIND_SERVICE, Entry, Layout, layer, named


def archive() -> bytes:
    program = BUSYBOX.read_bytes().decode(errors="surrogateescape")
    files = layer(
        Entry("file", "bin/busybox", program),
        *(Entry("symlink", f"bin/{name}", "busybox") for name in ("sh", "sleep", "stat", "touch")),
        Entry("file", "opt/busybox", program, attributes={"security.capability": BIND_SERVICE}),
        Entry("dir", "data", mode=0o750, owner=1000),
        Entry("file", "data/old", mode=0o600, owner=1000),
    )
    settings = {"Env": ["PATH=/bin"], "Volumes": {"/data": {}, "/absent": {}}, "StopSignal": "SIGUSR1"}
    layout = Layout()
    return layout.archive(named(layout.image(files, config=settings), "docker.io/library/parity:1"))
