"""The fake runtime refuses what a real one refuses, so that the kubelet's mistakes show in tests."""

from __future__ import annotations

import pytest

from componentbase.virtualtime import run
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import NotFound, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb


def start_pod(runtime: FakeRuntime, name: str = "p") -> tuple[str, str]:
    runtime.add_images(["busybox"])
    sandbox = run(
        runtime.run_sandbox(pb.PodSandboxConfig(metadata=pb.PodSandboxMetadata(name=name, uid=name)))
    )
    config = pb.ContainerConfig(image=pb.ImageSpec(image="busybox"))
    container = run(runtime.create_container(sandbox, config, pb.PodSandboxConfig()))
    run(runtime.start_container(container))
    return sandbox, container


@pytest.mark.parametrize(("grace", "code"), [(0, 137), (1, 143)])
def test_a_stopped_container_stays_as_it_is(grace: float, code: int) -> None:
    runtime = FakeRuntime(lambda: 1.0)
    sandbox, container = start_pod(runtime)
    run(runtime.stop_container(container, grace))
    with pytest.raises(RuntimeFailure, match="cannot update"):
        run(runtime.update_container(container, pb.LinuxContainerResources()))
    with pytest.raises(RuntimeFailure, match="CONTAINER_EXITED"):
        run(runtime.start_container(container))
    with pytest.raises(RuntimeFailure, match="not running"):
        run(runtime.exec_sync(container, ["true"], 1))
    assert run(runtime.container_stats()) == []
    run(runtime.stop_sandbox(sandbox))
    assert run(runtime.container_status(container)).exit_code == code


def test_a_sandbox_takes_only_its_own_containers_along() -> None:
    runtime = FakeRuntime(lambda: 1.0)
    (sandbox, removed), (_, kept) = start_pod(runtime), start_pod(runtime, "other")
    for _ in range(2):  # CRI requires these calls to be idempotent
        run(runtime.remove_sandbox(sandbox))
        run(runtime.stop_container(removed, 0))
    assert [(each.id, each.state) for each in run(runtime.list_containers())] == [
        (kept, pb.CONTAINER_RUNNING)
    ]
    with pytest.raises(NotFound, match="sandbox"):
        run(runtime.create_container(sandbox, pb.ContainerConfig(), pb.PodSandboxConfig()))


def test_images_whose_names_begin_alike_have_different_ids() -> None:
    runtime = FakeRuntime(lambda: 0.0)
    runtime.add_images(["an-application-with-a-long-name:1", "an-application-with-a-long-name:2"])
    assert len({image.id for image in runtime.images.values()}) == len(runtime.images)
