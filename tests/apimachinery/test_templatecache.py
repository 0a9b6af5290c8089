"""A cached result is the one that the computation would give."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from apimachinery.managedfields import manager, types
from apimachinery.objects import Object
from apimachinery.protobuf import decode, encode
from apimachinery.templatecache import MAX_ENTRIES, MAX_KEY_BYTES, TemplateCache

POD = "io.k8s.api.core.v1.Pod"


@pytest.mark.parametrize(
    ("key_size", "result", "others_between", "computations"),
    [
        (MAX_KEY_BYTES, {}, 0, 1),
        (MAX_KEY_BYTES + 1, {}, 0, 2),
        (1, {"too large for JSON": 2**64}, 0, 2),
        (1, {}, MAX_ENTRIES - 1, 1),
        (1, {}, MAX_ENTRIES, 2),
    ],
)
def test_what_is_kept(key_size: int, result: Object, others_between: int, computations: int) -> None:
    cache = TemplateCache()
    compute = Mock(return_value=result)
    assert cache.get(bytes(key_size), compute) == result
    for number in range(others_between):
        cache.get(b"%d" % number, dict)
    assert cache.get(bytes(key_size), compute) == result
    assert compute.call_count == computations


def pod(container: str, label: str = "app") -> Object:
    metadata = {"name": "web", "labels": {label: "web"}}
    spec = {"containers": [{"name": container}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def test_a_change_of_one_decoded_pod_does_not_reach_the_next() -> None:
    for container in ("one", "one", "two", "one"):
        decoded = decode.message(encode.message(pod(container), POD), POD)
        assert decoded["spec"] == {"containers": [{"name": container}]}
        decoded["spec"]["containers"].append({"name": "sidecar"})


def test_each_pod_gets_its_own_manager_time_and_fields() -> None:
    pod_type = types.of_kind("", "v1", "Pod")
    for number, (container, label) in enumerate([("a", "x"), ("a", "x"), ("a", "y"), ("b", "x"), ("a", "x")]):
        write = manager.Write(pod_type, "v1", f"writer-{number}", f"2026-01-01T00:00:0{number}Z")
        (entry,) = manager.update(write, None, pod(container, label))["metadata"]["managedFields"]
        assert (entry["manager"], entry["time"]) == (write.manager, write.now)
        assert list(entry["fieldsV1"]["f:metadata"]["f:labels"]) == [".", f"f:{label}"]
        assert list(entry["fieldsV1"]["f:spec"]["f:containers"]) == [f'k:{{"name":"{container}"}}']
        entry["fieldsV1"].clear()
