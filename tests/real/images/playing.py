"""Plays a row of the table on a runtime, with the requests that the kubelet would send."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import TypedDict

from google.protobuf.json_format import ParseDict

from kubelet.cri.interface import Runtime, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.security import MASKED_PATHS, READONLY_PATHS
from tests.kubelet.criconfigs import until_exited
from tests.real.images.building import CONTAINERS, Row
from tests.real.images.formats import FORMATS
from tests.real.images.registries import DOMAIN, REGISTRIES, TAGGED

PLAIN = f"plain.{DOMAIN}"
CGROUP_VARIABLE = "TABLE_CGROUP"
GRACE = 30
ATTEMPTS = 3


class Outcome(TypedDict, total=False):
    """A row has an `error`, or else an `output`. `message` is that of the container's status."""

    error: str
    output: str
    message: str


Pod = tuple[str, pb.PodSandboxConfig]


class Player:
    """All rows share one pod, unless they have their own. The methods raise `RuntimeFailure`."""

    def __init__(self, runtime: Runtime, folder: Path) -> None:
        self._runtime, self._folder = runtime, folder
        # The kubelet starts the containers of a pod one after the other. containerd 1.7 depends on that: it
        # waits only 2 s for the pod's shim, which does not respond while it starts another container.
        self._starting = asyncio.Lock()

    async def start(self) -> None:
        self._shared = await self._pod("shared", {})

    async def pull(self, name: str) -> Outcome:
        """A row of `REGISTRIES`."""
        login = REGISTRIES[name].login
        auth = ParseDict(login, pb.AuthConfig()) if login else None
        await self._runtime.pull_image(f"{name}.{DOMAIN}/{name}:1", auth, self._shared[1])
        return {"output": "pulled"}

    async def pull_substitute(self) -> Outcome:
        await self._runtime.pull_image(f"unknown-name.{DOMAIN}/library/nginx:latest", None, self._shared[1])
        return {"output": "pulled"}

    async def run_format(self, name: str) -> Outcome:
        reference = FORMATS[name].reference.format(digest=TAGGED[name]["digest"])
        return await self._run(name, f"{PLAIN}/{name}{reference}", {})

    async def run_row(self, name: str) -> Outcome:
        """A row of `CONTAINERS`."""
        return await self._run(name, f"{PLAIN}/{name}:1", CONTAINERS[name])

    async def _pod(self, name: str, fields: Row) -> Pod:
        config = pb.PodSandboxConfig(
            metadata=pb.PodSandboxMetadata(name=name, uid=name, namespace="default"),
            hostname="pod",
            log_directory=str(self._folder),
            dns_config=pb.DNSConfig(servers=["127.0.0.1"]),
        )
        config.linux.cgroup_parent = f"/{os.environ[CGROUP_VARIABLE]}/{name}"
        config.linux.security_context.namespace_options.pid = pb.CONTAINER
        ParseDict(fields, config)
        return await self._runtime.run_sandbox(config), config

    async def _start(self, sandbox: str, config: pb.ContainerConfig, pod: pb.PodSandboxConfig) -> str:
        """Start a container. Like the kubelet, make a new one if containerd could not reach the pod's shim.

        containerd gives a shim 0.1 s to accept a connection, which a busy machine can miss.
        """
        while True:
            container = await self._runtime.create_container(sandbox, config, pod)
            try:
                await self._runtime.start_container(container)
                return container
            except RuntimeFailure as error:
                config.metadata.attempt += 1
                if "failed to start shim" not in str(error) or config.metadata.attempt == ATTEMPTS:
                    raise

    async def _run(self, name: str, reference: str, row: Row) -> Outcome:
        sandbox, pod = await self._pod(name, row["pod"]) if "pod" in row else self._shared
        await self._runtime.pull_image(reference, None, pod)
        image = await self._runtime.image_status(reference)
        assert image is not None, f"{reference} is missing right after its pull"
        async with self._starting:
            container = await self._start(sandbox, _config(name, image, row, pod), pod)
        log = self._folder / f"{name}.log"
        if "exec" in row or "stop" in row:
            while not _lines(log):  # noqa: ASYNC110
                await asyncio.sleep(0.02)
        if "exec" in row:
            result = await self._runtime.exec_sync(container, ["sh", "-c", row["exec"]], GRACE)
            await self._runtime.stop_container(container, 0)
            return {"output": "\n".join(_lines(log) + (result.stdout + result.stderr).decode().splitlines())}
        if "stop" in row:
            await self._runtime.stop_container(container, GRACE)
        status = await until_exited(self._runtime, container)
        more = [f"exit {status.exit_code}"] if status.exit_code else []
        return {"output": "\n".join(_lines(log) + more), "message": status.message}


def _config(name: str, image: pb.Image, row: Row, pod: pb.PodSandboxConfig) -> pb.ContainerConfig:
    config = pb.ContainerConfig(
        metadata=pb.ContainerMetadata(name=name),
        image=pb.ImageSpec(image=image.id),
        log_path=f"{name}.log",
        command=["sh", "-c", row["sh"]] if "sh" in row else [],
    )
    context = config.linux.security_context
    context.namespace_options.CopyFrom(pod.linux.security_context.namespace_options)
    context.masked_paths.extend(MASKED_PATHS)
    context.readonly_paths.extend(READONLY_PATHS)
    context.seccomp.profile_type = pb.SecurityProfile.RuntimeDefault
    security = dict(row.get("security", {}))
    for field in {"run_as_user", "run_as_group"} & security.keys():
        security[field] = {"value": security[field]}
    ParseDict(security, context)
    if not context.HasField("run_as_user"):
        context.run_as_username = image.username
        if image.HasField("uid"):
            context.run_as_user.value = image.uid.value
    return ParseDict(row.get("container", {}), config)


def _lines(log: Path) -> list[str]:
    """The lines of a log in CRI's format, without their times and streams."""
    return [line.split(" ", 3)[3] for line in log.read_text().splitlines()] if log.exists() else []
