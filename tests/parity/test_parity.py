"""Our kubelet gives the results that were recorded from the real one.

The quick scenarios need no cluster: they play on a simulated runtime. All of them play in tests/e2e.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable

import pytest

from apimachinery.kinds.pod.defaults import default_pod
from apimachinery.schema.table import load
from tests.kubelet.conftest import in_memory, play
from tests.kubelet.world import NODE, World
from tests.parity import observe, tables
from tests.parity.tables import Scenario

__all__ = ["in_memory", "play"]

SCENARIOS = tables.scenarios()
RECORDS = {table: tables.recorded(table) for table in {each.table for each in SCENARIOS}}
SPACE = "parity-000000"
NOT_PLAYED = {
    "PodSpec": {
        *(
            "preemptionPolicy",
            "schedulerName",
            "schedulingGates",
            "schedulingGroup",
            "topologySpreadConstraints",
        ),
        *("priority", "priorityClassName"),  # only under pressure and at shutdown
        *("serviceAccount", "serviceAccountName", "overhead"),  # admission sets them
        *("ephemeralContainers", "resourceClaims", "tolerations"),  # a step adds the first
    },
    "Container": {"volumeDevices"},
}
"""The fields that no scenario sets: the kubelet does not read them, refuses them, or gets them otherwise."""


def test_every_scenario_has_a_record() -> None:
    assert {each.name for each in SCENARIOS} == {name for table in RECORDS.values() for name in table}
    assert len({each.name for each in SCENARIOS}) == len(SCENARIOS)


@pytest.mark.parametrize("definition", NOT_PLAYED)
def test_the_scenarios_use_every_field(definition: str) -> None:
    specs = [each.pod("n")["spec"] for each in SCENARIOS]
    parts = specs if definition == "PodSpec" else [c for spec in specs for c in spec["containers"]]
    unused = set(load()[f"io.k8s.api.core.v1.{definition}"].fields) - {
        name for part in parts for name in part
    }
    assert unused <= NOT_PLAYED[definition]


@pytest.mark.parametrize("scenario", [s for s in SCENARIOS if s.given.get("quick")], ids=lambda s: s.name)
def test_on_a_simulated_runtime(play: Callable[..., None], scenario: Scenario) -> None:
    pod = json.loads(json.dumps(scenario.pod("worker-0")).replace(tables.FOREVER, "sleep"))
    pod["metadata"] |= {"namespace": SPACE, "generation": 1}
    default_pod(pod)

    async def played(world: World) -> None:
        def events() -> list[dict[str, object]]:
            return [obj for path, obj in world.api.objects.items() if f"{SPACE}/events/" in path]

        def differences() -> list[str]:
            result = {
                **observe.look(world.api.pod(scenario.name, SPACE) or {}),
                "events": observe.reasons(events()),
            }
            return tables.differences(scenario, result, RECORDS[scenario.table][scenario.name])

        world.runtime.add_images([tables.IMAGE])
        for obj in tables.SHARED[:2]:
            named = {**obj, "metadata": {**obj["metadata"], "namespace": SPACE}}
            await world.api.write(
                f"/api/v1/namespaces/{SPACE}/{obj['kind'].lower()}s/{obj['metadata']['name']}", named
            )
        await world.api.until(lambda: world.condition(NODE, "Ready") == "True")
        await world.api.add_pod(pod)
        with contextlib.suppress(TimeoutError):
            await world.api.until(lambda: not differences())
        assert not differences(), "\n".join(differences())

    play(played)
