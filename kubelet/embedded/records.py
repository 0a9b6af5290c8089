"""The state of sandboxes and containers on disk. A restarted kubelet finds everything there.

  <root>/sandboxes/<id>/    config.pb  about.json  config.json  started.json  lock  network.json  stopped
  <root>/containers/<id>/   config.pb  about.json  config.json  started.json  lock  shim.json  exited.json

Each directory is an OCI bundle: `config.pb` is the kubelet's request, and `config.json` what runc gets.
A lock shows that the process is alive (`detach.held`); process ids are not used for this. Functions
here block only briefly.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shutil
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery import strictpath
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import detach, runc

CONFIG = "config.pb"
ABOUT = "about.json"
NETWORK = "network.json"
STOPPED = "stopped"
FORMAT = 2
# The fields that the first format did not have. `Records.load` adds them.
_NOT_IN_FORMAT_1: dict[str, Any] = {"trees": {}, "stop_signal": signal.SIGTERM}


def _read(path: Path) -> dict[str, Any]:
    try:
        found: dict[str, Any] = json.loads(path.read_bytes())
    except FileNotFoundError:
        return {}
    return found


class Record:
    """The common part of sandboxes and containers."""

    def __init__(self, directory: Path, about: dict[str, Any]) -> None:
        self.directory = directory
        self.id = directory.name
        self.about = about
        self._started: dict[str, Any] = {}

    @property
    def is_known_to_runc(self) -> bool:
        return (self.directory / runc.STATE / self.id).exists()

    @property
    def alive(self) -> bool:
        """True if the holder or shim is alive."""
        return detach.held(str(self.directory))

    @property
    def started(self) -> dict[str, Any]:
        """The data that the holder or shim wrote at its start; empty before that."""
        if not self._started:
            self._started = _read(self.directory / detach.STARTED)
        return self._started

    @property
    def pid(self) -> int:
        """The id of the first process; 0 if there is none yet."""
        return int(self.started.get("pid", 0))

    @property
    def created_at(self) -> int:
        return int(self.about["created_at"])

    def write(self, name: str, document: dict[str, Any]) -> None:
        detach.write_whole(str(self.directory / name), document)

    def read(self, name: str) -> dict[str, Any]:
        return _read(self.directory / name)

    def forget(self) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)


class Sandbox(Record):
    """The sandbox of a pod: its namespaces and configuration."""

    def __init__(self, directory: Path, about: dict[str, Any], config: pb.PodSandboxConfig) -> None:
        super().__init__(directory, about)
        self.config = config
        self._stopped = (directory / STOPPED).exists()

    @property
    def ready(self) -> bool:
        return not self._stopped and self.alive

    @property
    def hostname(self) -> str:
        return self.config.hostname or os.uname().nodename

    def stop(self) -> None:
        """Mark the sandbox as stopped, also on disk.

        If the disk is full, a later kubelet sees from the holder's lock that it has stopped.
        """
        self._stopped = True
        with contextlib.suppress(OSError):
            (self.directory / STOPPED).touch()

    @property
    def host_network(self) -> bool:
        return bool(self.config.linux.security_context.namespace_options.network == pb.NODE)


@dataclass(frozen=True, slots=True)
class Exit:
    """The exit of a container. `at` is in nanoseconds."""

    code: int
    reason: str
    message: str
    at: int


class Container(Record):
    def __init__(self, directory: Path, about: dict[str, Any], config: pb.ContainerConfig) -> None:
        super().__init__(directory, about)
        self.config = config
        self._exited: Exit | None = None

    @property
    def sandbox(self) -> str:
        return str(self.about["sandbox"])

    @property
    def log(self) -> str:
        return str(self.about["log"])

    @property
    def trees(self) -> dict[str, Path]:
        """The unpacked images that the container uses, by the names in its request."""
        return {name: Path(path) for name, path in self.about["trees"].items()}

    @property
    def tree(self) -> Path:
        """The unpacked image of its root file system."""
        return self.trees[self.config.image.image]

    @functools.cached_property
    def user(self) -> pb.ContainerUser | None:
        """The identity of the first process of a started container. None if the runtime could not set it."""
        user = self.read(runc.CONFIG).get("process", {}).get("user", {})
        if "additionalGids" not in user:
            return None
        linux = pb.LinuxContainerUser(
            uid=user["uid"], gid=user["gid"], supplemental_groups=user["additionalGids"]
        )
        return pb.ContainerUser(linux=linux)

    @property
    def started_at(self) -> int:
        return int(self.started.get("at", 0))

    @property
    def exited(self) -> Exit | None:
        """The exit of the container; None while it may run."""
        if self._exited is None and (found := self.read(detach.EXITED)):
            self._exited = Exit(found["code"], found["reason"], found["message"], found["at"])
        return self._exited

    def mark_lost(self) -> None:
        """The container is gone, and no shim has seen its exit code."""
        self._exited = Exit(255, "Unknown", "", self.started_at or self.created_at)

    @property
    def state(self) -> pb.ContainerState:
        """It is unknown if the shim has died, because the container's processes may live on."""
        if self._exited is not None:
            return pb.CONTAINER_EXITED
        # A shim takes the lock, reserves space for the exit, writes the exit, and releases the lock.
        # It may do any of that meanwhile, so the order of these three looks matters.
        has_begun = self.started or detach.is_reserved(str(self.directory / detach.EXITED))
        has_no_shim = has_begun and not self.alive
        if self.exited is not None:
            return pb.CONTAINER_EXITED
        if has_no_shim:
            return pb.CONTAINER_UNKNOWN
        return pb.CONTAINER_RUNNING if self.started else pb.CONTAINER_CREATED


class Records:
    """All sandboxes and containers, in memory and on disk."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.sandboxes: dict[str, Sandbox] = {}
        self.containers: dict[str, Container] = {}

    def load(self) -> None:
        """Read the state from disk. Incomplete directories are removed."""
        for directory in self._directories("sandboxes"):
            about = _read(directory / ABOUT)
            if about:
                config = pb.PodSandboxConfig.FromString((directory / CONFIG).read_bytes())
                self.sandboxes[directory.name] = Sandbox(directory, about, config)
        for directory in self._directories("containers"):
            about = _read(directory / ABOUT)
            if about:
                made = pb.ContainerConfig.FromString((directory / CONFIG).read_bytes())
                self.containers[directory.name] = Container(directory, _NOT_IN_FORMAT_1 | about, made)

    def _directories(self, kind: str) -> list[Path]:
        parent_dir = self.root / kind
        parent_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        found = sorted(parent_dir.iterdir())
        for directory in found:
            if not strictpath.exists(directory / ABOUT):
                shutil.rmtree(directory, ignore_errors=True)
        return [directory for directory in found if directory.exists()]

    def add_sandbox(self, name: str, config: pb.PodSandboxConfig, about: dict[str, Any]) -> Sandbox:
        """Store a new sandbox. `about.json` is written last; without it the directory is incomplete."""
        directory = self._add("sandboxes", name, config.SerializeToString(), about)
        self.sandboxes[name] = Sandbox(directory, about, config)
        return self.sandboxes[name]

    def add_container(self, name: str, config: pb.ContainerConfig, about: dict[str, Any]) -> Container:
        directory = self._add("containers", name, config.SerializeToString(), about)
        self.containers[name] = Container(directory, about, config)
        return self.containers[name]

    def _add(self, kind: str, name: str, config: bytes, about: dict[str, Any]) -> Path:
        directory = self.root / kind / name
        directory.mkdir(mode=0o700, parents=True)
        (directory / CONFIG).write_bytes(config)
        detach.write_whole(str(directory / ABOUT), about)
        return directory

    def of_sandbox(self, sandbox: str) -> list[Container]:
        return [container for container in self.containers.values() if container.sandbox == sandbox]

    def trees_in_use(self) -> set[Path]:
        """The unpacked images that containers need. Any thread may call it."""
        living = [container for container in list(self.containers.values()) if container.exited is None]
        return {tree for container in living for tree in container.trees.values()}
