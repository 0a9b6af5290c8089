"""Our kubelet gives the results that were recorded from the real one.

The quick scenarios need no cluster: they play on a simulated runtime. All of them play in tests/e2e.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable

import pytest

from apimachinery.kinds.pod.defaults import default_pod, default_pod_resources
from tests.kubelet.conftest import in_memory, play
from tests.kubelet.world import NODE, World
from tests.programs.identity import assert_real_kubelet
from tests.real.parity import fields, observe, tables
from tests.real.parity.tables import Scenario

__all__ = ["in_memory", "play"]

SCENARIOS = tables.scenarios()
RECORDS = {table: tables.recorded(table) for table in {each.table for each in SCENARIOS}}
SPACE = "parity-000000"
NOT_PLAYED = {
    "no kubelet on Linux reads them": """
        Affinity.podAffinity Affinity.podAntiAffinity
        NodeAffinity.preferredDuringSchedulingIgnoredDuringExecution PersistentVolumeClaimSpec.dataSource
        PersistentVolumeClaimSpec.dataSourceRef PersistentVolumeClaimSpec.selector
        PersistentVolumeClaimSpec.volumeAttributesClassName PersistentVolumeClaimSpec.volumeMode
        PersistentVolumeClaimSpec.volumeName PersistentVolumeClaimTemplate.metadata
        PodSecurityContext.windowsOptions PodSpec.preemptionPolicy PodSpec.schedulerName
        PodSpec.schedulingGates PodSpec.schedulingGroup PodSpec.serviceAccount
        PodSpec.topologySpreadConstraints SecurityContext.windowsOptions VolumeResourceRequirements.limits
    """,
    "admission sets them, from the class that a scenario names": "PodSpec.overhead PodSpec.priority",
    "their gates are off": """
        ConfigMapVolumeSource.defaultUser DownwardAPIVolumeFile.user DownwardAPIVolumeSource.defaultUser
        EmptyDirVolumeSource.mode GRPCAction.mode HTTPGetAction.protocol KeyToPath.user Lifecycle.stopSignal
        PodSpec.evictionResponders ProjectedVolumeSource.defaultUser SecretVolumeSource.defaultUser
        ServiceAccountTokenProjection.user VolumeMount.bindMountOptions
    """,
    "they need a signer, and conformance specs cover them": """
        VolumeProjection.clusterTrustBundle VolumeProjection.podCertificate
    """,
    "our kubelet refuses them by name": """
        Volume.awsElasticBlockStore Volume.azureDisk
        Volume.azureFile Volume.cephfs Volume.cinder Volume.fc Volume.flexVolume Volume.flocker
        Volume.gcePersistentDisk Volume.gitRepo Volume.glusterfs Volume.photonPersistentDisk
        Volume.portworxVolume Volume.quobyte Volume.rbd Volume.scaleIO Volume.storageos Volume.vsphereVolume
    """,
    "they need a driver: tests/e2e/test_devices.py": "PodSpec.resourceClaims ResourceRequirements.claims",
    "the real kubelet needs containerd 2.1 for it": "Volume.image",
}
"""The fields that no scenario sets, by the reason."""


def test_every_record_is_from_the_real_kubelet() -> None:
    for table in RECORDS:
        text = (tables.HERE / "recorded" / f"{table}.yaml").read_text()
        assert_real_kubelet(text.partition("\n")[0])


def test_every_scenario_has_a_record() -> None:
    assert {each.name for each in SCENARIOS} == {name for table in RECORDS.values() for name in table}
    assert len({each.name for each in SCENARIOS}) == len(SCENARIOS)


@pytest.mark.parametrize(
    "scenario",
    [
        *(s for s in SCENARIOS if s.given.keys() & {"differs", "varies", "ignore"}),
        *tables.on_embedded([s for s in SCENARIOS if "embedded" in s.given]),
    ],
    ids=lambda s: s.name,
)
def test_an_excuse_is_needed_and_accepts_nothing_else(scenario: Scenario) -> None:
    real, stated = RECORDS[scenario.table][scenario.name], scenario.given.get("differs", {})
    ours = scenario.expected(real)
    assert not tables.differences(scenario, ours, real)
    assert len(tables.differences(scenario, real, real)) == len(stated)
    assert all(difference["why"] for difference in stated.values())
    for part in real | ours:
        assert tables.differences(scenario, {**ours, part: "nonsense"}, real)
    for part, pattern in scenario.given.get("varies", {}).items():
        assert re.fullmatch(pattern, real[part])
    assert all(re.fullmatch(r"[A-Z]\w+", reason) for reason in scenario.given.get("ignore", ()))


def test_the_scenarios_set_every_field_of_the_schema() -> None:
    assert fields.unplayed(SCENARIOS) == {name for names in NOT_PLAYED.values() for name in names.split()}


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [s for s in SCENARIOS if s.given.get("quick")], ids=lambda s: s.name)
def test_on_a_simulated_runtime(play: Callable[..., None], scenario: Scenario) -> None:
    pod = json.loads(json.dumps(scenario.pod("worker-0")).replace(tables.FOREVER, "sleep"))
    pod["metadata"] |= {"namespace": SPACE, "generation": 1}
    default_pod(pod)
    default_pod_resources(pod["spec"])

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


@pytest.mark.parametrize(
    ("message", "is_reached"),
    [('secret "none" not found', True), ("failed to sync secret cache: timed out waiting", False)],
)
def test_a_step_does_not_end_at_an_error_of_a_busy_machine(message: str, is_reached: bool) -> None:
    waiting = {"reason": "CreateContainerConfigError", "message": message}
    container = {"name": "c", "restartCount": 0, "state": {"waiting": waiting}}
    pod = {"metadata": {}, "status": {"phase": "Pending", "containerStatuses": [container]}}
    assert observe.holds("container c ConfigError", pod, []) is is_reached
