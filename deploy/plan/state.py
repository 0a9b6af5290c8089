"""The paths of a cluster.

`<state>/` survives a reboot. `/run/hardway/<id>/` does not: it has the sockets and the pinned network
namespace. The lock file is beside it.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

RUN = Path("/run/hardway")
# Overlayfs reads these as separators in its mount options.
FORBIDDEN = frozenset(",:\\")


class Busy(Exception):
    """Another `up` or `down` is changing this cluster."""


@dataclass(frozen=True)
class State:
    """The paths of one cluster. `root` is absolute; its hash distinguishes clusters with the same name."""

    name: str
    root: Path

    def __post_init__(self) -> None:
        bad = FORBIDDEN & set(str(self.root))
        if bad:
            raise ValueError(f"state directory {self.root}: must not contain {' '.join(sorted(bad))}")

    @property
    def id(self) -> str:
        """The name of this cluster in /run and in the cgroups, which all clusters of the machine share."""
        return f"{self.name}-{hashlib.sha256(os.fsencode(self.root)).hexdigest()[:8]}"

    def make(self) -> None:
        """Make the directories that every cluster needs. Only the owner can enter.

        They contain keys, the Secrets of pods, and all other files of the hosts.
        """
        self.root.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.root.chmod(0o700)
        self.images.mkdir(exist_ok=True)

    @property
    def run(self) -> Path:
        return RUN / self.id

    @property
    def router_netns(self) -> Path:
        """The outer network namespace, pinned by a mount on this file."""
        return self.run / "router.netns"

    @property
    def lock_file(self) -> Path:
        """The lock that lets only one process change the cluster.

        It is beside `run`, not in it: `down` removes `run` while it holds the lock.
        """
        return RUN / f"{self.id}.lock"

    def socket(self, host: str) -> Path:
        """The control socket of the host's supervisor."""
        return self.run / f"{host}.sock"

    @property
    def images(self) -> Path:
        return self.root / "images"

    def host(self, host: str) -> Path:
        """The directory that a host keeps when it restarts."""
        return self.root / "hosts" / host

    def log(self, host: str, unit: str) -> Path:
        """The log of a unit, as a path on the machine."""
        return self.host(host) / "var-log" / f"{unit}.log"

    @property
    def cgroup(self) -> str:
        """The path of the cluster's cgroup, below the root of each hierarchy."""
        return f"/hardway/{self.id}"

    def host_cgroup(self, host: str) -> str:
        return f"{self.cgroup}/{host}"

    @contextlib.contextmanager
    def lock(self) -> Iterator[int]:
        """Lock this cluster for a change. Raises Busy at once if another process holds the lock.

        Yields the descriptor. Children that outlive the caller must close it.
        """
        descriptor = self._locked()
        try:
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
            yield descriptor
        finally:
            os.close(descriptor)

    def _locked(self) -> int:
        while True:
            RUN.mkdir(mode=0o755, exist_ok=True)
            descriptor = os.open(self.lock_file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                if os.path.samestat(os.fstat(descriptor), os.stat(self.lock_file)):  # noqa: PTH116
                    return descriptor
            except BlockingIOError:
                owner = os.pread(descriptor, 32, 0).decode(errors="replace").strip()
                os.close(descriptor)
                raise Busy(
                    f"cluster {self.name!r} is being changed by process {owner or 'unknown'}"
                ) from None
            except FileNotFoundError:
                pass
            # The previous holder removed the file, so this lock is on a file without a name. Try again.
            os.close(descriptor)

    def forget(self) -> None:
        """Remove the cluster's files below /run, the lock file last. The caller must hold the lock."""
        shutil.rmtree(self.run, ignore_errors=True)
        self.lock_file.unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            RUN.rmdir()
