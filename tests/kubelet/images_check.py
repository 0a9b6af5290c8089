"""Checks image volumes with a real containerd: they are read-only, and nothing is left of them. Runs as a
program.

Arguments: endpoint, a directory, the cgroup for the container, and the `subPath` of the second volume.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import pytest

from kubelet.cri.client import CriRuntime
from kubelet.cri.interface import ExecResult, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from tests.kubelet.containerd import IMAGE


async def check_that_a_failed_removal_is_retried(runtime: CriRuntime, sandbox: str, mounts: Path) -> None:
    """The kubelet tries again only while the runtime lists the sandbox."""
    await asyncio.to_thread(mounts.mkdir, parents=True, exist_ok=True)
    (obstacle := mounts / "no-folder").touch()
    with pytest.raises(RuntimeFailure, match="not released"):
        await runtime.remove_sandbox(sandbox)
    assert [each.id for each in await runtime.list_sandboxes()] == [sandbox]
    obstacle.unlink()


async def main(endpoint: str, root: Path, group: str, part: str) -> None:
    runtime = CriRuntime(endpoint, root / "images")
    config = pb.PodSandboxConfig(
        metadata=pb.PodSandboxMetadata(name="p", uid="u", namespace="ns"),
        log_directory=str(root / "p"),
        linux=pb.LinuxPodSandboxConfig(cgroup_parent=f"/{group}/kubepods/podu"),
    )
    sandbox = await runtime.run_sandbox(config)
    try:
        image = pb.ImageSpec(image=IMAGE)
        parts = {"/whole": "", "/part": part}
        made = pb.ContainerConfig(
            metadata=pb.ContainerMetadata(name="c"),
            image=image,
            command=["sleep", "1000"],
            mounts=[
                pb.Mount(container_path=path, image=image, image_sub_path=sub, readonly=True)
                for path, sub in parts.items()
            ],
        )
        container = await runtime.create_container(sandbox, made, config)
        await runtime.start_container(container)

        async def run(*command: str) -> ExecResult:
            return await runtime.exec_sync(container, list(command), 10)

        whole = await run("/whole/bin/busybox", "sh", "-c", f"test -e /part/{'sleep' if part else 'bin'}")
        print("read" if whole.exit_code == 0 else whole.stderr)
        print("write" if (await run("mkdir", "/whole/x")).exit_code == 0 else "read-only")
        if part:
            made.mounts[1].image_sub_path = "absent"
            made.metadata.attempt = 1
            try:
                await runtime.create_container(sandbox, made, config)
            except RuntimeFailure as error:
                print("refused" if "/part" in str(error) else error)
        await runtime.stop_sandbox(sandbox)
        await check_that_a_failed_removal_is_retried(runtime, sandbox, root / "images" / sandbox)
    finally:
        await runtime.remove_sandbox(sandbox)
        await runtime.close()
    left = list((root / "images").rglob("*"))
    print(left or "nothing left")


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], Path(sys.argv[2]), sys.argv[3], sys.argv[4]))
