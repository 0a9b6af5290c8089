"""Runs a containerd for tests, with its own network and mount namespaces and directories, and a small image.

On the machine it changes only the cgroup below `/<name>`, which `stop` removes.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from componentbase import installed
from deploy.system import pinned
from kubelet.linux.cgroups import hierarchies
from tests.programs import pins
from tests.support.sockets import short_folder

BUSYBOX = installed.busybox() or Path("/bin/busybox")
IMAGE = "docker.io/library/busybox:1.36"
PAUSE = "registry.k8s.io/pause:3.6"
NEEDS = (
    "containerd",
    "runc",
    "ctr",
    "unshare",
    "nsenter",
    "ip",
    "busybox",
    f"{installed.cni_folder()}/bridge",
)

CONFIG = """version = 2
root = "{root}/root"
state = "{root}/state"
[grpc]
  address = "{root}/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  restrict_oom_score_adj = true
  sandbox_image = "{pause}"
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "{snapshotter}"
    # Without a runtime in this section, version 2 ignores the snapshotter.
    runtimes.runc.runtime_type = "io.containerd.runc.v2"
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "{plugins}"
    conf_dir = "{root}/cni"
[[plugins."io.containerd.transfer.v1.local".unpack_config]]
  platform = "linux"
  snapshotter = "{snapshotter}"
"""
OWN_FOLDER = """[plugins."io.containerd.snapshotter.v1.{snapshotter}"]
  root_path = "{root}/snapshots"
"""


def path_with_version_2() -> str:
    """A PATH on which containerd 2 and its own shim come first."""
    return f"{pinned.folder_of(pins.CONTAINERD_2)}/root/usr/bin:{os.environ['PATH']}"


def oci_image(name: str, command: list[str], **more_settings: object) -> bytes:
    """An OCI layout as a tar: one image with one layer, which has busybox and its command names."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        for directory in ("bin", "tmp", "etc"):
            entry = tarfile.TarInfo(directory)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o755
            tar.addfile(entry)
        _file(tar, "bin/busybox", BUSYBOX.read_bytes(), 0o755)
        for applet in ("sh", "sleep", "cat", "echo", "true", "false", "httpd", "wc", "stty", "mkdir"):
            entry = tarfile.TarInfo(f"bin/{applet}")
            entry.type, entry.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(entry)
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        content = layer.getvalue()
        base = _blob(tar, content)
        settings = {
            "architecture": "amd64",
            "os": "linux",
            "config": {"Env": ["PATH=/bin"], "Cmd": command, **more_settings},
            "rootfs": {"type": "layers", "diff_ids": [base["digest"]]},
        }
        config = _blob(tar, json.dumps(settings).encode())
        kind = "application/vnd.oci.image"
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{kind}.manifest.v1+json",
            "config": {"mediaType": f"{kind}.config.v1+json", **config},
            "layers": [{"mediaType": f"{kind}.layer.v1.tar", **base}],
        }
        named = {"mediaType": f"{kind}.manifest.v1+json", **_blob(tar, json.dumps(manifest).encode())}
        index = {
            "schemaVersion": 2,
            "manifests": [{**named, "annotations": {"io.containerd.image.name": name}}],
        }
        _file(tar, "index.json", json.dumps(index).encode())
        _file(tar, "oci-layout", b'{"imageLayoutVersion":"1.0.0"}')
    return out.getvalue()


def _file(tar: tarfile.TarFile, name: str, content: bytes, mode: int = 0o644) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = len(content), mode
    tar.addfile(entry, io.BytesIO(content))


def _blob(tar: tarfile.TarFile, content: bytes) -> dict[str, object]:
    digest = hashlib.sha256(content).hexdigest()
    _file(tar, f"blobs/sha256/{digest}", content)
    return {"digest": f"sha256:{digest}", "size": len(content)}


@dataclass
class Containerd:
    """The running daemon."""

    root: Path
    name: str
    process: subprocess.Popen[bytes]
    snapshotter: str

    @property
    def endpoint(self) -> str:
        return f"unix://{self.root}/containerd.sock"

    def inside(self, *command: str) -> list[str]:
        """A command line that runs in the daemon's network and mount namespaces."""
        return ["nsenter", "-t", str(self.process.pid), "-n", "-m", *command]

    def load(self, name: str, command: list[str]) -> None:
        archive = self.root / "image.tar"
        archive.write_bytes(oci_image(name, command))
        socket = f"{self.root}/containerd.sock"
        load = ["ctr", "-a", socket, "-n", "k8s.io", "images", "import", "--snapshotter", self.snapshotter]
        subprocess.run(self.inside(*load, str(archive)), check=True, capture_output=True)

    def stop(self) -> None:
        """Stop the daemon and its shims, and remove the remaining cgroups."""
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(10)
        for hierarchy in hierarchies():
            for path in sorted((hierarchy / self.name).rglob("*"), reverse=True):
                if path.is_dir():
                    with suppress(OSError):
                        path.rmdir()
            with suppress(OSError):
                (hierarchy / self.name).rmdir()


def start(root: Path, name: str, snapshotter: str = "overlayfs", config: str = CONFIG) -> Containerd:
    """Start a daemon and load its images. Raises RuntimeError with its log if it does not start."""
    for directory in ("root", "state", "cni"):
        (root / directory).mkdir(parents=True)
    config = config.format(root=root, pause=PAUSE, plugins=installed.cni_folder(), snapshotter=snapshotter)
    (root / "config.toml").write_text(config)
    ipam = {"type": "host-local", "subnet": "10.222.0.0/24", "dataDir": f"{root}/ipam"}
    plugins = [{"type": "bridge", "bridge": "test0", "isGateway": True, "ipam": ipam}]
    (root / "cni" / "10-test.conflist").write_text(
        json.dumps({"cniVersion": "0.4.0", "name": "test", "plugins": plugins})
    )
    prepare = "ip link set lo up && mount -t tmpfs tmpfs /run && mkdir -p /run/containerd /run/netns"
    script = f"{prepare} && exec containerd -c $0"
    log = (root / "log").open("wb")
    process = subprocess.Popen(
        ["unshare", "-n", "-m", "sh", "-c", script, str(root / "config.toml")], stdout=log, stderr=log
    )
    log.close()
    made = Containerd(root, name, process, snapshotter)
    deadline = time.monotonic() + 20
    while not (root / "containerd.sock").exists():
        if process.poll() is not None or time.monotonic() > deadline:
            raise RuntimeError((root / "log").read_text()[-2000:])
        time.sleep(0.05)
    made.load(IMAGE, ["sh"])
    made.load(PAUSE, ["sleep", "2147483647"])
    return made


@contextmanager
def running(name: str, snapshotter: str = "overlayfs", config: str = CONFIG) -> Iterator[Containerd]:
    """Run a daemon during the block, in a folder that is short enough for its sockets."""
    with short_folder() as root:
        daemon = start(root, name, snapshotter, config)
        try:
            yield daemon
        finally:
            daemon.stop()
