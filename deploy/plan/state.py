"""Defines the paths of a cluster's persistent and runtime state, and the lock that guards it.

`<state>/` survives a reboot. `/run/hardway/<id>/` does not: it holds the sockets and the pinned network
namespace, and the lock file is next to it. A state folder identifies one cluster, whichever path or name is
used to reach it.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from componentbase import mountinfo, wellknown
from deploy.advice import Cluster, hardway
from deploy.plan import folder
from deploy.plan.lock import held
from deploy.topology import ROUTER

RUN = Path("/run/hardway")
# Paths on a host: the image folder and pid 1's socket. INIT is the process name of pid 1.
IMAGES = wellknown.IMAGE_ARCHIVES
INIT_SOCKET = "/run/hardway/init.sock"
INIT = "hardway-init"
# Overlayfs reads these as separators in its mount options.
FORBIDDEN = frozenset(",:\\")


def _digest(path: Path) -> str:
    return hashlib.sha256(os.fsencode(path)).hexdigest()[:8]


def running_from(root: Path) -> str | None:
    """Return the ID of the cluster that is running from this state folder, or None if none is visible.

    The ID is read from the hosts' mount tables: each host mounts the folder's images and a socket in
    `RUN/<id>`.
    """
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            is_host = (process / "comm").read_bytes() == f"{INIT}\n".encode()
            if is_host and (root / "images").samefile(f"{process}/root{IMAGES}"):
                table = mountinfo.read(process / "mountinfo")
                # The kernel appends "//deleted" to the path of a socket that was removed.
                paths = (mount.root for mount in table if str(mount.place) == INIT_SOCKET)
                return next((path.parts[-3 if path.name == "deleted" else -2] for path in paths), None)
    return None


@dataclass(frozen=True)
class State:
    """The file system paths of one cluster. `root` is resolved to an absolute path without links."""

    name: str
    root: Path
    # Earlier releases derived the ID from this path, and `down` must find the hosts that they started.
    given: Path = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        bad = FORBIDDEN & set(str(self.root))
        if bad:
            raise ValueError(f"state directory {self.root}: must not contain {' '.join(sorted(bad))}")
        object.__setattr__(self, "given", self.root)
        object.__setattr__(self, "root", Path(os.path.realpath(self.root)))

    @property
    def short_name(self) -> str:
        """The part of the name that is in the ID. With more, the path of a socket could be too long."""
        return self.name[:15]

    @cached_property
    def id(self) -> str:
        """The name of this cluster in /run and in the cgroups, which all clusters of the machine share.

        A running cluster keeps the ID that it was started with, even if its folder has moved since.
        """
        known = (run.name for path in (self.root, self.given) for run in RUN.glob(f"*-{_digest(path)}"))
        return next(known, None) or running_from(self.root) or f"{self.short_name}-{_digest(self.root)}"

    def make(self) -> None:
        """Create the directories that every cluster needs, accessible only to their owner.

        They contain keys, the pods' Secrets, and all other files of the hosts. Raises ValueError if the state
        folder contains unrelated files, or is in use by a cluster that this command cannot change.
        """
        name = self.id.rpartition("-")[0]
        if name != self.short_name and running_from(self.root):
            down = hardway("down", on=Cluster(("--state", str(self.root))))
            raise ValueError(
                f"{self.root} is in use by the cluster {name!r}, not {self.name!r}: pass that cluster's "
                f"--topology, or stop it with `{down}`"
            )
        if not self.run.exists():
            self.refuse_running()
        folder.claim(self.root)
        self.images.mkdir(exist_ok=True)

    def refuse_running(self) -> None:
        """Raise ValueError if any hosts, such as a rootless cluster's, are running from this folder."""
        if running_from(self.root):
            raise ValueError(
                f"{self.root} is in use by hosts that this command cannot reach: run `{hardway('down')}` as "
                "the user who started them"
            )

    @property
    def run(self) -> Path:
        return RUN / self.id

    @property
    def router_netns(self) -> Path:
        """The outer network namespace, pinned by a mount on this file."""
        return self.run / "router.netns"

    @property
    def lock_file(self) -> Path:
        """The path of the lock file that ensures that only one process changes the cluster at a time.

        The file is next to `run` rather than inside it, because `down` removes `run` while holding the lock.
        Its name contains only the part of the ID that is derived from the state folder.
        """
        return RUN / f"{self.id.rpartition('-')[2]}.lock"

    def socket(self, host: str) -> Path:
        """The control socket of the host's supervisor."""
        return self.run / f"{host}.sock"

    @property
    def node_sockets(self) -> Path:
        """The folder with a hard link to the control socket of each node. The gateway may get to see it."""
        return self.run / "nodes"

    @property
    def images(self) -> Path:
        return self.root / "images"

    @property
    def chaos(self) -> Path:
        """Return the directory for active faults, histories and reports. The first of these creates it."""
        return self.root / "chaos"

    @property
    def kubeconfig(self) -> Path:
        """The kubeconfig that Hardway's own commands use, and pass to any kubectl they start."""
        return self.root / "pki" / "commands.kubeconfig"

    @property
    def exported_kubeconfig(self) -> Path:
        """The kubeconfig exported for the user.

        Hardway's commands must not use it, because its current context may point to any cluster.
        """
        return self.root / "pki" / "admin.kubeconfig"

    def host(self, host: str) -> Path:
        """Return the directory that holds a host's persistent files."""
        return self.root / "hosts" / host

    @property
    def shared_volumes(self) -> Path:
        """The folder that all nodes mount. It is with the router, which no command removes or renames."""
        return self.host(ROUTER) / "var-lib/local-path-shared"

    def log(self, host: str, unit: str) -> Path:
        """Return the path of a unit's log file on the machine."""
        return self.host(host) / "var-log" / f"{unit}.log"

    @property
    def cgroup(self) -> str:
        """The path of the cluster's cgroup, below the root of each hierarchy."""
        return f"/hardway/{self.id}"

    def host_cgroup(self, host: str) -> str:
        return f"{self.cgroup}/{host}"

    @contextlib.contextmanager
    def lock(self, purpose: str = "") -> Iterator[None]:
        """Lock this cluster for a change. Raises Busy at once if another process holds the lock."""
        try:
            with held(self.lock_file, self.name, purpose):
                yield
        finally:
            with contextlib.suppress(OSError):  # unless another cluster uses it
                RUN.rmdir()

    def forget(self) -> None:
        """Remove the cluster's files below /run, except for the lock, which the caller must hold."""
        shutil.rmtree(self.run, ignore_errors=True)
        (RUN / f"{self.id}.lock").unlink(missing_ok=True)  # the lock file of older releases
