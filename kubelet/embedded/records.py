"""The state of sandboxes and containers on disk. A restarted kubelet finds everything there.

  <root>/sandboxes/<id>/    config.pb  about.json  network.json  started.json  lock  stopped
  <root>/containers/<id>/   config.pb  about.json  spec.json  started.json  exited.json  lock  layer/

A lock shows that the process is alive (`detach.held`); process ids are not used for this. Functions
here block only briefly.
"""

from __future__ import annotations

import contextlib
import functools
import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import detach

CONFIG = "config.pb"
ABOUT = "about.json"
NETWORK = "network.json"
STOPPED = "stopped"
LAYER = "layer"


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

    @functools.cached_property
    def user(self) -> pb.ContainerUser | None:
        """The identity of the first process of a started container. None if the runtime could not set it."""
        process = self.read(detach.SPEC).get("process", {})
        if process.get("uid") is None:
            return None
        linux = pb.LinuxContainerUser(
            uid=process["uid"], gid=process["gid"], supplemental_groups=process["groups"]
        )
        return pb.ContainerUser(linux=linux)

    @property
    def started_at(self) -> int:
        return int(self.started.get("at", 0))

    @property
    def exited(self) -> Exit | None:
        """The exit of the container; None while it runs.

        If the shim died without writing a result, the container died with it (255, Unknown).
        """
        if self._exited is None:
            # Before the file is read, because the shim writes it and then releases the lock.
            alive = self.alive
            found = self.read(detach.EXITED)
            if found:
                self._exited = Exit(found["code"], found["reason"], found["message"], found["at"])
            elif self.started and not alive:
                self._exited = Exit(255, "Unknown", "", self.started_at)
        return self._exited

    @property
    def state(self) -> pb.ContainerState:
        if self.exited is not None:
            return pb.CONTAINER_EXITED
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
                self.containers[directory.name] = Container(directory, about, made)

    def _directories(self, kind: str) -> list[Path]:
        parent_dir = self.root / kind
        parent_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        found = sorted(parent_dir.iterdir())
        for directory in found:
            if not (directory / ABOUT).exists():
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
        (directory / LAYER).mkdir()
        (directory / CONFIG).write_bytes(config)
        detach.write_whole(str(directory / ABOUT), about)
        return directory

    def of_sandbox(self, sandbox: str) -> list[Container]:
        return [container for container in self.containers.values() if container.sandbox == sandbox]
