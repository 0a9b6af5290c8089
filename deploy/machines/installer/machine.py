"""The paths of a machine, and the ways to read and change it."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

HOME = Path("/opt/hardway")
KEPT = Path("/var/lib/hardway")
UNITS = Path("/etc/systemd/system")
INSTALLED = KEPT / "manifest.json"
STARTED = KEPT / "started.json"
IMAGES = KEPT / "images"
BEFORE = KEPT / "before"  # the installation before the last change, as a folder that can be installed again
ETCD_DATA = Path("/var/lib/etcd")
JOIN = Path("/run/systemd/system/etcdlite.service.d/join.conf")  # in /run, since a member joins only once
MADE = "made.json"  # in KEPT, beside the replaced `files`
KUBELET, CONTAINERD = Path("/var/lib/kubelet"), Path("/var/lib/containerd")
RUNTIME, TASKS = Path("/run/containerd"), Path("/run/containerd/io.containerd.runtime.v2.task")
CA = "/etc/kubernetes/pki/ca.pem"
CNI_CONF = "/etc/cni/net.d/10-bridge.conflist"  # a daemon writes it
# The kubelet reads this link. Pods cannot reach the loopback address that systemd-resolved puts into /etc.
RESOLVER, RESOLVED = Path("/etc/hardway/resolv.conf"), Path("/run/systemd/resolve/resolv.conf")
TIMEOUT = 120.0


def read(path: Path, default: Any = None) -> Any:
    """The JSON in a file, or `default` if there is none."""
    try:
        return json.loads(path.read_bytes())
    except (FileNotFoundError, ValueError):
        return default


def write(path: Path, content: bytes, mode: int = 0o600) -> None:
    """Replace a file atomically, unless it is right already.

    The installer is one script that runs before Hardway is on the machine, so it lacks `atomicfile`.
    """
    with contextlib.suppress(FileNotFoundError):
        if path.read_bytes() == content and path.stat().st_mode & 0o777 == mode:
            return
    path.parent.mkdir(parents=True, exist_ok=True)
    fresh = path.with_name(f".{path.name}.new")
    fresh.unlink(missing_ok=True)
    with os.fdopen(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)
        file.flush()
        os.fchmod(file.fileno(), mode)
        os.fsync(file.fileno())
    fresh.replace(path)


def run(*command: str) -> str:
    """Run a program. Exits with its message if it fails."""
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{command[0]} {command[1]}: {(done.stderr or done.stdout).strip()}")
    return done.stdout


def attempt(*command: str) -> str | None:
    """The output of a program, or None if it is absent or fails."""
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=TIMEOUT).stdout
    return None


class Deadline:
    """A time to wait that passes more slowly on a busy machine.

    If three programs wait for each processor, everything takes three times as long, and that is no fault.
    """

    def __init__(self, seconds: float) -> None:
        self._left = seconds
        self._seen = time.monotonic()

    def is_over(self) -> bool:
        """True if the time has passed."""
        before, self._seen = self._seen, time.monotonic()
        self._left -= (self._seen - before) / max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1))
        return self._left < 0


def listeners() -> dict[int, str]:
    """The TCP ports in use: port -> name of the program."""
    inodes = {}
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with contextlib.suppress(FileNotFoundError):
            for line in Path(table).read_text().splitlines()[1:]:
                words = line.split()
                if words[3] == "0A":  # LISTEN
                    inodes[f"socket:[{words[9]}]"] = int(words[1].rpartition(":")[2], 16)
    found = dict.fromkeys(inodes.values(), "another program")
    for link in Path("/proc").glob("[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            port = inodes.get(str(link.readlink()))
            if port:
                found[port] = (link.parent.parent / "comm").read_text().strip()
    return found


def free(path: Path) -> int:
    """The free bytes on the disk of `path`, which need not exist yet."""
    while not path.exists():
        path = path.parent
    return shutil.disk_usage(path).free


def active(name: str) -> bool:
    """True if systemd runs this unit."""
    return attempt("systemctl", "is-active", "--quiet", name) is not None


def entries(folder: Path) -> list[Path]:
    """The content of a folder, which may be absent or a disk of its own."""
    return [path for path in folder.glob("*") if path.name != "lost+found"]


def shims() -> dict[int, str]:
    """The processes that hold the containers of this containerd: pid -> namespace."""
    found = {}
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError, ValueError, IndexError):
            words = path.read_text().split("\0")
            is_shim = Path(words[0]).name == "containerd-shim-runc-v2"
            if is_shim and words[words.index("-address") + 1] == f"{RUNTIME}/containerd.sock":
                found[int(path.parent.name)] = words[words.index("-namespace") + 1]
    return found


def link(path: Path, target: str | Path) -> None:
    """Make or replace a symbolic link atomically."""
    fresh = path.with_name(f".{path.name}.new")
    fresh.unlink(missing_ok=True)
    fresh.symlink_to(target)
    fresh.replace(path)


def packed(folder: Path, path: str) -> Path:
    """The place of a host's file in a package."""
    return folder / "files" / path.lstrip("/")


def content(path: Path) -> bytes | None:
    """The content of a file, or None."""
    return path.read_bytes() if path.exists() else None


def ctr(*words: str) -> list[str] | None:
    """The words that containerd returns about the pods' namespace. None if it fails."""
    said = attempt("ctr", "--connect-timeout", "5s", "-n", "k8s.io", *words)
    return None if said is None else said.split()


def mounts() -> list[Path]:
    """The places of all mounts, the last one first."""
    fields = [line.split(b" ")[1] for line in Path("/proc/self/mounts").read_bytes().splitlines()]
    return [Path(os.fsdecode(each.decode("unicode_escape").encode("latin-1"))) for each in reversed(fields)]


def erase(*paths: Path) -> None:
    """Remove files and trees, except those in which something is mounted."""
    for path in paths:
        if any(mount.is_relative_to(path.parent.resolve() / path.name) for mount in mounts()):
            print(f"{path} stays, since something is mounted there", file=sys.stderr)
        elif path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)
