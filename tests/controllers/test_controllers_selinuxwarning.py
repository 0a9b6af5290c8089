"""Pods that need different SELinux labels for one volume get events, and the conflicts are in the metrics."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from componentbase import metrics
from controllers.selinuxwarning import (
    LABEL,
    MOUNT_OPTION,
    POLICY,
    RECURSIVE,
    Conflict,
    MultipleLabels,
    SELinuxWarningController,
    Use,
    compute_conflicts,
    compute_use,
    differ,
)
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.volumes import claim, volume
from tests.controllers.world import World

LEVEL = {"level": "s0:c1"}


def user(name: str, *levels: str, **context: Any) -> Object:
    """A pod that mounts the claim `data` in one container for each level."""
    containers = [
        {
            "name": f"c{number}",
            "securityContext": {"seLinuxOptions": {"level": level}} if level else {},
            "volumeMounts": [{"name": "v", "mountPath": "/d"}],
        }
        for number, level in enumerate(levels)
    ]
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    spec = {"containers": containers, "volumes": volumes, "securityContext": context}
    return {"metadata": make.meta(name), "spec": spec, "status": {"phase": "Running"}}


@pytest.mark.parametrize(
    ("pod", "supported", "use"),
    [
        (user("p", "s0:c1"), True, Use(":::s0:c1", MOUNT_OPTION)),
        (user("p", "s0:c1"), False, Use("", RECURSIVE)),
        (user("p", ""), True, Use("", RECURSIVE)),
        (user("p", "", seLinuxOptions={**LEVEL, "user": "u"}), True, Use("u:::s0:c1", MOUNT_OPTION)),
        (user("p", "s0:c1", seLinuxOptions={"user": "u"}), True, Use(":::s0:c1", MOUNT_OPTION)),
        (user("p", "s0:c1", seLinuxChangePolicy=RECURSIVE), True, Use("", RECURSIVE)),
        (user("p", "s0:c1", ""), True, Use(":::s0:c1", MOUNT_OPTION)),
    ],
)
def test_how_a_pod_uses_a_volume(pod: Object, supported: bool, use: Use) -> None:
    assert compute_use(pod, "v", supported) == use


def test_two_labels_in_one_pod() -> None:
    with pytest.raises(MultipleLabels):
        compute_use(user("p", "s0:c1", "s0:c2"), "v", True)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        ("u:r:t:s0:c1,c2", "u:r:t:s0:c1,c2", False),
        ("u:r:t:s0:c1,c2", ":::s0:c1,c2", False),  # the node may fill in the rest
        ("u:r:t:s0:c1,c2", ":::s0:c8,c9", True),
        ("u:r:t:s0", "u:r:x:s0", True),
        (":::s0", "", True),
        ("", "", False),
    ],
)
def test_which_labels_differ(one: str, other: str, expected: bool) -> None:
    assert (differ(one, other), differ(other, one)) == (expected, expected)


def test_both_pods_are_told_but_no_names_of_other_namespaces() -> None:
    found = list(compute_conflicts("a/p", {"a/p": Use("", RECURSIVE), "b/q": Use("", MOUNT_OPTION)}))
    mine = Conflict(POLICY, "a/p", RECURSIVE, "b/q", MOUNT_OPTION)
    assert found == [mine, Conflict(POLICY, "b/q", MOUNT_OPTION, "a/p", RECURSIVE)]
    assert "conflicts with another pod that" in mine.message and "q" not in mine.message.split()
    near = Conflict(LABEL, "a/p", ":::s0", "a/q", ":::s1")
    assert near.message.startswith('SELinuxLabel ":::s0" conflicts with pod q that uses the same volume')


def test_conflicts_come_and_go() -> None:
    def conflicts() -> int:
        return metrics.render().count(b"selinux_volume_conflict{")

    async def scenario() -> None:
        world = World()
        disk = volume("disk", claimRef={"namespace": "default", "name": "data"})
        disk["spec"]["csi"] = {"driver": "d", "volumeHandle": "1"}
        world.api.put(r.PERSISTENTVOLUMES, disk)
        world.api.put(r.CSIDRIVERS, {"metadata": make.meta("d", ""), "spec": {"seLinuxMount": True}})
        for name, level in (("p", "s0:c1"), ("q", "s0:c2"), ("same", "s0:c1")):
            world.api.put(r.PODS, user(name, level))
        async with world.running(SELinuxWarningController):
            await world.settle()
            assert world.events.seen == []
            world.api.put(r.PERSISTENTVOLUMECLAIMS, claim(volumeName="disk", phase="Bound"))
            await world.settle()
            assert world.events.reasons == ["SELinuxLabelConflict"] * 4  # q with p and with same
            assert conflicts() == 4
            world.api.drop(r.PODS, "same", "default")
            await world.settle()
            assert conflicts() == 2
            world.api.put(r.CSIDRIVERS, {"metadata": make.meta("d", ""), "spec": {"seLinuxMount": False}})
            await world.settle()
            assert conflicts() == 0 and len(world.events.seen) == 4

    run(scenario())
