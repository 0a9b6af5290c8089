"""The rules of Nodes."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import cells, kind_of, made
from tests.apiserver.kinds.writes import refused, with_metadata, write

NODE = kind_of("", "nodes")


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"podCIDR": "10.200.1.0/24"}, ""),
        ({"podCIDR": "10.200.1/24"}, "podCIDRs[0] Invalid"),
        ({"podCIDRs": ["10.200.1.0/24", "10.200.2.0/24"]}, "podCIDRs Invalid"),
    ],
)
def test_an_update_sets_only_valid_ranges(spec: Object, expected: str) -> None:
    assert refused(made(NODE, spec=spec), made(NODE)) == expected


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("taints", '[{"Key": "a", "effect": "NoSchedule"}]', ""),
        ("taints", '[{"key": "a"}]', "scheduler.alpha.kubernetes.io/taints[0].effect Required"),
        ("taints", "[", "Invalid"),
        (
            "preferAvoidPods",
            '{"preferAvoidPods": [{"podSignature": {"podController": {"controller": true}}}]}',
            "",
        ),
        (
            "preferAvoidPods",
            '{"preferAvoidPods": [{}]}',
            "scheduler.alpha.kubernetes.io/preferAvoidPods[0].PodSignature Required",
        ),
        ("preferAvoidPods", "5", "AvoidPods Invalid"),
    ],
)
def test_the_alpha_annotations(name: str, text: str, expected: str) -> None:
    node = with_metadata(made(NODE), annotations={f"scheduler.alpha.kubernetes.io/{name}": text})
    assert refused(node, below="metadata.annotations") == expected


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["A", "B/part"], ""),
        (["B", "A"], "[1] Invalid"),
        (["A", "A"], "[1] Duplicate"),
        (["a"], "[0] Invalid"),
    ],
)
def test_declared_features(names: list[str], expected: str) -> None:
    node = made(NODE, status={"declaredFeatures": names})
    assert refused(node, made(NODE), below="status.declaredFeatures", status=True) == expected


def test_the_dynamic_configuration_is_dropped() -> None:
    node = made(NODE, spec={"configSource": {}}, status={"config": {}})
    for stored, _ in (write(node), write(node, made(NODE)), write(node, made(NODE), status=True)):
        assert "configSource" not in stored["spec"] and "config" not in stored["status"]


def test_the_table_has_the_architecture() -> None:
    node = made(NODE, status={"nodeInfo": {"kernelVersion": "6.1", "architecture": "arm64"}})
    assert cells(NODE, node)["Kernel-Version"] == "6.1 (arm64)"
