"""A run removes its own cordon without a trace, and leaves that of anybody else."""

from __future__ import annotations

import pytest

from apimachinery import objects as o
from componentbase import virtualtime
from hardway.chaos.running.maintenance.faults import CORDONED_BY, set_cordon
from kubeclient.resources import NODES
from kubeclient.rest import RestClient, Target
from tests.support.fakeapi.api import FakeApi


@pytest.mark.parametrize(
    ("spec", "annotations"),
    [({}, {}), ({"unschedulable": True}, {}), ({"unschedulable": True}, {CORDONED_BY: "another run"})],
)
def test_after_a_drain_the_node_is_as_it_was(spec: dict[str, bool], annotations: dict[str, str]) -> None:
    async def scenario() -> None:
        async with RestClient(Target("http://api"), transport=FakeApi()) as client:
            metadata = {"name": "w0", "annotations": annotations}
            await client.create(NODES.untyped, {"metadata": metadata, "spec": spec})
            await set_cordon(client, "run", "w0", cordoned=True)
            assert (await client.get(NODES, "w0"))["spec"]["unschedulable"]
            await set_cordon(client, "run", "w0", cordoned=False)
            node = await client.get(NODES, "w0")
            assert node["spec"].get("unschedulable", False) == spec.get("unschedulable", False)
            assert o.annotations_of(node) == annotations

    virtualtime.run(scenario())
