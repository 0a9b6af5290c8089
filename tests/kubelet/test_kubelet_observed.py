"""A pod's view of the runtime."""

from __future__ import annotations

from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.observed import assemble_view, container_view


def container(attempt, created_at):
    metadata = pb.ContainerMetadata(name="main", attempt=attempt)
    return container_view("sandbox", pb.ContainerStatus(metadata=metadata, created_at=created_at))


def test_a_restarted_container_is_the_latest_although_the_clock_went_back():
    first = container(attempt=0, created_at=100 * 10**9)
    second = container(attempt=1, created_at=10 * 10**9)
    view = assemble_view("uid", "web", "default", [first, second])
    assert (view.latest("main"), view.previous("main")) == (second, first)
