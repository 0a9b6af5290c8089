"""Tables for the Node object that a kubelet registers, and for its status."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from apimachinery import objects as o
from kubelet.cri.pb import api_pb2 as pb
from kubelet.node import status
from kubelet.node.machine import Machine
from kubelet.pods.resources import milli, whole
from tests.kubelet.builders import NOW

MACHINE = Machine(2, 1 << 30, 10 << 30, 1000, "", "", "", "", "amd64")
NODE = status.NodeSpec("worker-0", ("10.240.0.20", "fd00::20"), 10250, 110, "", thresholds={})
ATTACHED = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
TAINT = {"key": "dedicated", "effect": "NoSchedule"}


@pytest.mark.parametrize(
    ("settings", "annotations", "spec"),
    [
        ({}, ATTACHED, {}),
        ({"controller_attaches": False, "provider_id": "lab://0"}, {}, {"providerID": "lab://0"}),
        (
            {"external_cloud": True, "taints": [TAINT]},
            ATTACHED | {"alpha.kubernetes.io/provided-node-ip": "10.240.0.20,fd00::20"},
            {"taints": [TAINT, status.UNINITIALIZED]},
        ),
    ],
)
def test_a_node_registers_only_what_is_configured(settings: Any, annotations: Any, spec: Any) -> None:
    node = status.node_object(replace(NODE, **settings), MACHINE)
    assert (node["metadata"]["annotations"], node["spec"]) == (annotations, spec)


@pytest.mark.parametrize(
    ("reserved", "expected"),
    [
        ([{"cpu": "100m", "memory": "24Mi"}, {"cpu": "1"}], (900, 1000 << 20, 10 << 30)),
        ([{"cpu": "3", "memory": "2Gi", "ephemeral-storage": "11Gi"}], (0, 0, 0)),
    ],
)
def test_reservations_add_up_and_leave_at_least_zero(reserved: Any, expected: Any) -> None:
    left = status.allocatable(replace(NODE, reserved=reserved), MACHINE)
    assert (milli(left["cpu"]), whole(left["memory"]), whole(left["ephemeral-storage"])) == expected


@pytest.mark.parametrize(
    ("conditions", "problems", "lacks_network"),
    [
        ({"RuntimeReady": True, "NetworkReady": False}, ["container runtime network not ready"], True),
        ({"RuntimeReady": True}, ["container runtime network not ready"], True),
        ({"RuntimeReady": False, "NetworkReady": True}, ["container runtime not ready"], False),
    ],
)
def test_the_runtime_must_report_both_conditions(conditions: Any, problems: Any, lacks_network: bool) -> None:
    reported = [pb.RuntimeCondition(type=kind, status=value) for kind, value in conditions.items()]
    runtime = pb.RuntimeStatus(conditions=reported)
    assert [text.partition(":")[0] for text in status.runtime_problems(runtime, relisting=True)] == problems
    assert status.runtime_problems(runtime, relisting=False)[0].startswith("PLEG is not healthy")
    assert status.lacks_network(runtime) == lacks_network


HEALTHY = status.conditions([], [], [], NOW)


def test_a_heartbeat_is_no_change() -> None:
    later = status.conditions([], [], HEALTHY, NOW + 10)
    assert status.essence({"conditions": later}) == status.essence({"conditions": HEALTHY})
    assert {each["reason"]: each["message"] for each in later} == {
        "KubeletHasSufficientMemory": "kubelet has sufficient memory available",
        "KubeletHasNoDiskPressure": "kubelet has no disk pressure",
        "KubeletHasSufficientPID": "kubelet has sufficient PID available",
        "KubeletReady": "kubelet is posting ready status",
    }


@pytest.mark.parametrize(
    ("pressures", "problems", "reason", "message"),
    [
        (["MemoryPressure"], [], "HasInsufficientMemory", "kubelet has insufficient memory available"),
        (["DiskPressure"], [], "HasDiskPressure", "kubelet has disk pressure"),
        (["PIDPressure"], [], "HasInsufficientPID", "kubelet has insufficient PID available"),
        ([], ["one"], "NotReady", "one"),
        ([], ["one", "two"], "NotReady", "[one, two]"),
    ],
)
def test_only_a_changed_condition_gets_a_new_time_and_an_event(
    pressures: list[str], problems: list[str], reason: str, message: str
) -> None:
    later = status.conditions(pressures, problems, HEALTHY, NOW + 10)
    (changed,) = [each for each in later if each["lastTransitionTime"] == o.format_time(NOW + 10)]
    assert (changed["reason"], changed["message"]) == (f"Kubelet{reason}", message)
    assert status.changes(HEALTHY, later) == [f"Node{reason}"]


@pytest.mark.parametrize(("most", "sizes"), [(-1, [3, 2, 1]), (0, []), (2, [3, 2])])
def test_the_largest_images_are_listed(most: int, sizes: list[int]) -> None:
    images = [pb.Image(repo_tags=[f"image:{size}"], size=size) for size in (2, 1, 3)]
    assert [each["sizeBytes"] for each in status.image_list(images, most)] == sizes


@pytest.mark.parametrize(("disk", "text"), [(10 << 30, "10737418240"), (4_096_000, "4096k")])
def test_capacity_and_allocatable_storage_have_decimal_units(disk: int, text: str) -> None:
    for resources in (status.capacity, status.allocatable):
        assert resources(NODE, replace(MACHINE, disk=disk))["ephemeral-storage"] == text
