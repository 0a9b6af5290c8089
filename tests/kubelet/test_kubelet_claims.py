"""PersistentVolumeClaims: the directory of a bound claim, and the messages for one that is not bound."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from apimachinery.persistentvolumes import claim_name
from apimachinery.volumeprotection import CLAIM_FINALIZER
from kubelet.objects.payload import VolumeError
from kubelet.volumes.claims import (
    Backing,
    backing,
    bound_volume,
    reachable,
    read_only,
)
from tests.kubelet.builders import container, pod
from tests.kubelet.claims import CLAIM, VOLUME, bind_claim, pv
from tests.kubelet.world import World

LABELS = {"kubernetes.io/hostname": "worker-0"}


def test_a_bound_claim_is_its_volume() -> None:
    assert bound_volume(pod(), VOLUME, CLAIM) == "pv"
    assert backing(CLAIM, pv(local={"path": "/d"}), "pv", LABELS) == Backing("local", {"path": "/d"}, "pv")


@pytest.mark.parametrize(
    ("claim", "message"),
    [
        (None, 'persistentvolumeclaim "data" not found'),
        ({**CLAIM, "status": {"phase": "Pending"}}, "non-bound phase"),
        ({**CLAIM, "metadata": {**CLAIM["metadata"], "deletionTimestamp": "x"}}, "being deleted"),
    ],
)
def test_until_it_is_bound(claim: dict[str, Any] | None, message: str) -> None:
    with pytest.raises(VolumeError, match=message):
        bound_volume(pod(), VOLUME, claim)


@pytest.mark.parametrize(
    ("volume", "message"),
    [
        (None, "not found"),
        (pv("worker-1", local={"path": "/d"}), "another node"),
        (pv(rbd={"image": "i"}), r"\['rbd'\] is not supported"),
        (pv(nfs={"server": "s", "path": "/"}, volumeMode="Block"), "volumeMode Block"),
        (pv(local={"path": "/d"}, claimRef={"uid": "other"}), "not bound to PVC"),
    ],
)
def test_volumes_that_cannot_be_mounted(volume: dict[str, Any] | None, message: str) -> None:
    with pytest.raises(VolumeError, match=message):
        backing(CLAIM, volume, "pv", LABELS)


def test_an_ephemeral_claim_must_be_the_pods_own() -> None:
    volume = {"name": "scratch", "ephemeral": {}}
    assert claim_name(pod(), volume) == "p-scratch"
    with pytest.raises(VolumeError, match="was not created for pod"):
        bound_volume(pod(), volume, CLAIM)
    owned = {**CLAIM, "metadata": {**CLAIM["metadata"], "ownerReferences": [{"uid": "uid-1"}]}}
    assert bound_volume(pod(), volume, owned) == "pv"


def test_affinity_terms_are_alternatives() -> None:
    terms = [
        {"matchExpressions": [{"key": "a", "operator": "Exists"}]},
        {"matchExpressions": [{"key": "n", "operator": "Gt", "values": ["3"]}]},
    ]
    spec = {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}
    assert reachable(spec, {"n": "4"})
    assert not reachable(spec, {"n": "3"})
    assert reachable({}, {})


def test_a_terminating_claim_is_usable_while_it_is_protected() -> None:
    metadata = {
        **CLAIM["metadata"],
        "deletionTimestamp": "2026-01-01T00:00:00Z",
        "finalizers": [CLAIM_FINALIZER],
    }
    assert bound_volume(pod(), VOLUME, {**CLAIM, "metadata": metadata}) == "pv"


def test_a_pod_waits_for_its_claim_and_mounts_it(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        directory = world.root / "disk"
        directory.mkdir()
        volume = {"name": "v", "persistentVolumeClaim": {"claimName": "data", "readOnly": True}}
        mount = {"name": "v", "mountPath": "/data"}
        container = {"name": "c", "image": "busybox:1.36", "volumeMounts": [mount]}
        assert read_only({"volumes": [volume]}) == {"v"}
        await world.pod("p", volumes=[volume], containers=[container])
        await world.api.until(lambda: world.api.events("FailedMount"))
        path = "/api/v1/namespaces/default/persistentvolumeclaims/data"
        held = pv(local={"path": str(directory)})
        status = {"phase": "Bound"}
        made = {
            **held,
            "metadata": {"name": "pv", "annotations": {"pv.beta.kubernetes.io/gid": "77"}},
            "status": status,
        }
        await world.api.write("/api/v1/persistentvolumes/pv", made)
        claim = {"metadata": {"name": "data", "namespace": "default", "uid": "c1"}, "spec": CLAIM["spec"]}
        await world.api.write(path, {**claim, "status": status})
        await world.until_ready("p")
        (running,) = world.living()
        seen = {m.container_path: m for m in world.runtime.config_of(running).mounts}
        assert (seen["/data"].host_path, seen["/data"].readonly) == (str(directory), True)
        assert world.runtime.config_of(running).linux.security_context.supplemental_groups == [77]

    play(scenario)


@pytest.mark.parametrize(("mode", "field"), [("Block", "volumeMounts"), ("Filesystem", "volumeDevices")])
def test_a_volume_of_the_wrong_mode_is_not_mounted(play: Callable[..., None], mode: str, field: str) -> None:
    async def scenario(world: World) -> None:
        await bind_claim(world, "c1", volumeMode=mode)
        entry = {"name": "v", "mountPath" if field == "volumeMounts" else "devicePath": "/v"}
        await world.pod("p", volumes=[VOLUME], containers=[container(**{field: [entry]})])
        await world.api.until(lambda: world.api.events("FailedMount"))
        assert world.api.events("FailedMount")[0]["message"] == (
            f"Unable to attach or mount volumes: volume v has volumeMode {mode}, but is specified in {field}"
        )
        assert not await world.runtime.list_sandboxes()

    play(scenario)
