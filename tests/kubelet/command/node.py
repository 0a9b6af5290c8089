"""The kubelet as a whole daemon, on a fake runtime. Nothing that it does reaches the machine."""

from __future__ import annotations

import asyncio
import resource
import shutil
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from componentbase import programs, virtualtime
from kubeclient.resources import NODES, PODS
from kubelet import app
from kubelet.base import unixgrpc
from kubelet.base.blocking import BlockingCalls
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.pb import api_pb2 as pb
from kubelet.devices.manager import DeviceManager
from kubelet.linux import accounting, cgroups
from kubelet.node import address, preflight
from tests.support.ports import free_port
from tests.support.wholedaemon.daemon import Daemon

NAME, GIB = "node-7", 1 << 30


class Runtime(FakeRuntime):
    """It records what the kubelet asks of it, and when."""

    def __init__(self) -> None:
        super().__init__(lambda: time.time())
        self.add_images(["busybox:1.36"])
        self.sandboxes: dict[str, pb.PodSandboxConfig] = {}
        self.containers: dict[str, pb.ContainerConfig] = {}  # by the names of their pods
        self.pulls: list[tuple[float, pb.AuthConfig | None]] = []
        self.stops: list[tuple[float, float]] = []  # with the grace period
        self.asked_for_status: list[float] = []

    async def status(self) -> pb.RuntimeStatus:
        self.asked_for_status.append(time.monotonic())
        return await super().status()

    async def create_container(
        self, sandbox_id: str, config: pb.ContainerConfig, sandbox_config: pb.PodSandboxConfig
    ) -> str:
        self.sandboxes[sandbox_config.metadata.name] = sandbox_config
        self.containers[sandbox_config.metadata.name] = config
        return await super().create_container(sandbox_id, config, sandbox_config)

    async def stop_container(self, container_id: str, grace: float) -> None:
        self.stops.append((time.monotonic(), grace))
        await super().stop_container(container_id, grace)

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str:
        self.pulls.append((time.monotonic(), auth))
        await asyncio.Event().wait()
        return ""


class Machine:
    """What the kubelet reads of the machine, and what it would change there."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.disk = SimpleNamespace(total=100 * GIB, free=50 * GIB)
        self.cgroup_version, self.cgroup_mount = 2, folder / "cgroups"
        self.cgroups: dict[str, cgroups.Limits] = {}
        self.measured: set[str] = set()  # the cgroups whose usage was read
        self.proc: dict[str, str] = {}  # the files below /proc that are checked or written at the start
        self.commands: list[str] = []  # each with its input
        self.open_files = 0
        write_text = Path.write_text

        def write(path: Path, text: str, *arguments: Any, **options: Any) -> None:
            if path.is_relative_to("/proc") or path.is_relative_to("/sys"):
                self.proc[str(path)] = text
            else:
                write_text(path, text, *arguments, **options)

        patch.setattr(Path, "write_text", write)
        patch.setattr(preflight, "read_text", lambda path: self.proc.get(str(path), ""))
        patch.setattr(resource, "setrlimit", lambda _, limits: setattr(self, "open_files", limits[0]))
        patch.setattr(address, "_is_own", lambda _: True)
        patch.setattr(shutil, "disk_usage", lambda _: self.disk)
        patch.setattr(programs, "run", self._run)
        patch.setattr(subprocess, "Popen", Mock(side_effect=OSError("this machine has no programs")))
        patch.setattr(cgroups, "version", lambda *_: self.cgroup_version)
        patch.setattr(cgroups, "hierarchies", lambda *_: [self.cgroup_mount])
        patch.setattr(cgroups, "apply", self.cgroups.__setitem__)
        patch.setattr(accounting, "of_group", lambda path, **_: self.measured.add(path) or {})
        patch.setattr(cgroups, "sweep", lambda *_: False)

    async def _run(self, argv: Sequence[str], stdin: bytes | None = None) -> tuple[int, bytes, str]:
        self.commands.append(" ".join([*argv, (stdin or b"").decode()]))
        return 0, b"", ""


class Node(Daemon):
    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        super().__init__(app.main, folder)
        self.machine, self.runtime, self.port = Machine(folder, patch), Runtime(), free_port()
        self.root, self.logs, self.certificates = folder / "root", folder / "logs", folder / "certs"
        self.flags += [
            f"--root-dir={self.root}",
            f"--pod-log-dir={self.logs}",
            f"--cert-dir={self.certificates}",
        ]
        self.flags += [f"--kubeconfig={self.files.kubeconfig()}", f"--hostname-override={NAME}"]
        self.flags += [
            "--node-ip=192.0.2.1",
            "--address=127.0.0.1",
            f"--port={self.port}",
            "--healthz-port=0",
        ]
        self.flags += [f"--resolv-conf={self.files.write('resolv.conf', 'nameserver 192.0.2.53')}"]
        self.flags += ["--eviction-hard=nodefs.available<1"]  # the machine's memory may be short
        patch.setattr(app, "CriRuntime", lambda *_: self.runtime)
        patch.setenv("HOME", str(folder))
        # Virtual time waits only for the threads of the loop's own pool.
        patch.setattr(BlockingCalls, "call", lambda self, uid, name, work: asyncio.to_thread(work))

    def close_ports(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(unixgrpc, "serve", lambda *_: asyncio.Event().wait())
        patch.setattr(DeviceManager, "run", lambda *_: asyncio.Event().wait())
        patch.setattr(virtualtime, "SOCKET_WAIT", 0)  # only the watches of folders remain
        self.flags.append("--enable-server=false")

    @property
    def object(self) -> Object:
        (found,) = self.api.all(NODES)
        return found

    def add_pod(self, name: str = "web", container: Object | None = None, **spec: Any) -> None:
        containers = [{"name": "c", "image": "busybox:1.36", **(container or {})}]
        spec = {"nodeName": NAME, "containers": containers, "terminationGracePeriodSeconds": 30, **spec}
        metadata = {"name": name, "namespace": "default"}
        self.api.put(PODS, {"metadata": metadata, "spec": spec, "status": {"phase": "Pending"}})
