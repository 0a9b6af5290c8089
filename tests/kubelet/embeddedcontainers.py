"""Runs containers in the embedded runtime."""

from __future__ import annotations

from pathlib import Path

from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.runtime import EmbeddedRuntime
from tests.kubelet.criconfigs import container_config, sandbox_config


async def running(runtime: EmbeddedRuntime, tmp: Path, config: pb.ContainerConfig) -> tuple[str, str]:
    """Run a sandbox with a started container."""
    made = sandbox_config(tmp)
    made.linux.security_context.namespace_options.pid = pb.CONTAINER
    sandbox = await runtime.run_sandbox(made)
    container = await runtime.create_container(sandbox, config, made)
    await runtime.start_container(container)
    return sandbox, container


def alone(*command: str) -> pb.ContainerConfig:
    """A container with its own PID namespace."""
    made = container_config(*command)
    made.linux.security_context.namespace_options.pid = pb.CONTAINER
    return made
