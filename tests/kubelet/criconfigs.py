"""Configurations of sandboxes and containers for tests of a runtime."""

from __future__ import annotations

from pathlib import Path

from kubelet.cri.interface import Runtime
from kubelet.cri.pb import api_pb2 as pb
from tests.kubelet import containerd
from tests.support import forks
from tests.support.polling import poll_async


def cgroup_name() -> str:
    """Tests that run at the same time have different ones."""
    return f"kubelet-test-{forks.worker_pid()}"


def sandbox_config(tmp: Path, name: str = "p", attempt: int = 0) -> pb.PodSandboxConfig:
    return pb.PodSandboxConfig(
        metadata=pb.PodSandboxMetadata(name=name, uid=f"uid-{name}", namespace="ns", attempt=attempt),
        hostname=name,
        log_directory=str(tmp / name),
        labels={"io.kubernetes.pod.uid": f"uid-{name}"},
        annotations={"a": "b"},
        linux=pb.LinuxPodSandboxConfig(cgroup_parent=f"/{cgroup_name()}/kubepods/poduid-{name}"),
    )


def container_config(*command: str) -> pb.ContainerConfig:
    return pb.ContainerConfig(
        metadata=pb.ContainerMetadata(name="c", attempt=3),
        image=pb.ImageSpec(image=containerd.IMAGE),
        command=list(command),
        labels={"io.kubernetes.container.name": "c"},
        annotations={"io.kubernetes.container.restartCount": "3"},
        log_path="c/0.log",
    )


async def until_exited(runtime: Runtime, container_id: str) -> pb.ContainerStatus:
    async def final_status() -> pb.ContainerStatus | None:
        status = await runtime.container_status(container_id)
        return status if status.state == pb.CONTAINER_EXITED else None

    return await poll_async(final_status, pause=0.02)
