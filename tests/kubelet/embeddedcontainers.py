"""Runs containers in the embedded runtime."""

from __future__ import annotations

import asyncio
import contextlib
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
    # As with containerd, a start returns before `runc init` becomes the program. A signal would kill it.
    while _runc_init_runs():  # noqa: ASYNC110
        await asyncio.sleep(0.005)
    return sandbox, container


def _runc_init_runs() -> bool:
    """A scenario has its own PID namespace, so all processes are its own."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has exited
            _, name, state, *_ = (process / "stat").read_text().split()
            if name == "(runc:[2:INIT])" and state != "Z":
                return True
    return False


def alone(*command: str) -> pb.ContainerConfig:
    """A container with its own PID namespace."""
    made = container_config(*command)
    made.linux.security_context.namespace_options.pid = pb.CONTAINER
    return made
