"""Each kind has its own rule for the changes that increase `metadata.generation`."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from tests.apiserver.harness import Harness, run

POD_TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
GENERATIONS: dict[str, tuple[Object, Object, list[int | None]]] = {
    # path: an object, a change, its generations when made, labelled, annotated and changed
    "/apis/apps/v1/namespaces/default/deployments": (
        {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": POD_TEMPLATE}},
        {"spec": {"replicas": 2}},
        [1, 1, 2, 3],
    ),
    "/apis/apps/v1/namespaces/default/replicasets": (
        {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": POD_TEMPLATE}},
        {"spec": {"replicas": 2}},
        [1, 1, 1, 2],
    ),
    "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices": (
        {"addressType": "IPv4", "endpoints": []},
        {"endpoints": [{"addresses": ["10.0.0.1"]}]},
        [1, 2, 2, 3],
    ),
    "/api/v1/namespaces/default/podtemplates": (
        {"template": POD_TEMPLATE},
        {"template": {"metadata": {"labels": {"a": "c"}}}},
        [1, 1, 1, 2],
    ),
    "/apis/scheduling.k8s.io/v1/priorityclasses": ({"value": 1}, {"description": "x"}, [1, 1, 1, 1]),
    "/apis/storage.k8s.io/v1/csidrivers": (
        {"spec": {}},
        {"spec": {"requiresRepublish": True}},
        [None, None, None, 1],
    ),
    "/apis/storage.k8s.io/v1/storageclasses": (
        {"provisioner": "example.com/p"},
        {"allowVolumeExpansion": True},
        [None, None, None, None],
    ),
}


@pytest.mark.parametrize("path", GENERATIONS)
def test_a_generation_counts_what_its_kind_counts(path: str) -> None:
    made, change, expected = GENERATIONS[path]

    async def test(api: Harness) -> None:
        responses = [await api.ok("POST", path, {**made, "metadata": {"name": "counted"}})]
        for patch in (
            {"metadata": {"labels": {"a": "c"}}},
            {"metadata": {"annotations": {"a": "c"}}},
            change,
        ):
            headers = {"content-type": "application/merge-patch+json"}
            responses.append(await api.ok("PATCH", f"{path}/counted", patch, headers=headers))
        assert [response["metadata"].get("generation") for response in responses] == expected

    run(test)
