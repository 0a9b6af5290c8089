"""The provisioner of local volumes: tables of its steps, then the loop together with the volume binder."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.objects import Object
from controllers.localpath import plan as p
from controllers.localpath.controller import LocalPathController
from controllers.localpath.plan import Settings, Step
from controllers.runtime import Context, TryAgain
from controllers.volumeprotection import VolumeProtectionController
from controllers.volumes.binder import VolumeBinderController
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.bench import BROKEN, EXISTS, GONE, Bench
from tests.controllers.conftest import run
from tests.controllers.volumes import bound, claim, storage_class
from tests.controllers.world import World
from tests.support.fakeapi.api import FakeApi

SETTINGS = Settings()
CLASS = storage_class("local", SETTINGS.provisioner, "WaitForFirstConsumer")
CALLED = {pv.STORAGE_PROVISIONER: SETTINGS.provisioner, pv.SELECTED_NODE: "n1"}


def called(**spec: Any) -> Object:
    notes = CALLED | spec.pop("annotations", {})
    return claim(**{"storageClassName": "local", "annotations": notes, **spec})


def made(phase: str = "Bound", **extra: Any) -> Object:
    volume = p.new_volume(called(), CLASS, "n1", SETTINGS)
    volume["spec"] |= extra.pop("spec", {})
    volume["metadata"] |= extra
    return {**volume, "status": {"phase": phase}}


def helper(task: str, phase: str = "", **meta: Any) -> Object:
    pod = p.helper(task, "pvc-x", "n1", SETTINGS)
    pod["metadata"] |= meta
    return {**pod, "status": {"phase": phase} if phase else {}}


MAKING = {p.MAKE: helper(p.MAKE, "Running")}
MADE = {p.MAKE: helper(p.MAKE, "Succeeded")}
REMOVING = {p.REMOVE: helper(p.REMOVE, "Running")}
REMOVED = {p.REMOVE: helper(p.REMOVE, "Succeeded")}
GOING = {"deletionTimestamp": make.START}
KEEP = {"persistentVolumeReclaimPolicy": "Retain"}


@pytest.mark.parametrize(
    ("of", "volume", "helpers", "step"),
    [
        (None, None, {}, Step.NOTHING),
        (claim(), None, {}, Step.NOTHING),  # nobody called
        (called(), None, {}, Step.START_MAKE),
        (called(), None, MAKING, Step.WAIT),
        (called(), None, MADE, Step.CREATE_VOLUME),
        (called(), None, {p.MAKE: helper(p.MAKE, "Failed")}, Step.RETRY),
        (called(), None, {p.MAKE: helper(p.MAKE, "Failed", **GOING)}, Step.WAIT),
        (called(), None, REMOVED, Step.CLEAN),
        (called(volumeName="other"), None, MADE, Step.START_REMOVE),
        (None, None, MAKING, Step.WAIT),  # the claim went away: never beside each other
        (None, None, MADE, Step.START_REMOVE),
        (None, None, {**MADE, **REMOVING}, Step.WAIT),
        (None, None, {**MADE, **REMOVED}, Step.CLEAN),
        (called(volumeName="pvc-x"), made(), MADE, Step.CLEAN),
        (called(volumeName="pvc-x"), made(), {}, Step.NOTHING),
        (None, made("Released"), {}, Step.START_REMOVE),
        (None, made("Released"), MADE, Step.START_REMOVE),
        (None, made("Released"), REMOVING, Step.WAIT),
        (None, made("Released"), REMOVED, Step.DROP_VOLUME),
        (None, made("Released", **GOING), REMOVED, Step.DROP_VOLUME),
        (None, made("Released", **GOING, finalizers=[]), REMOVED, Step.CLEAN),
        (None, made("Released", spec=KEEP), {}, Step.NOTHING),
        (None, made("Released", spec=KEEP, **GOING), {}, Step.DROP_VOLUME),
        (called(), made("Bound", **GOING), {}, Step.NOTHING),  # until it is no longer bound
    ],
)
def test_one_step_at_a_time(
    of: Object | None, volume: Object | None, helpers: dict[str, Object], step: Step
) -> None:
    assert p.next_step(p.View(of, CLASS, volume, helpers), SETTINGS) is step


def test_a_node_that_is_gone_took_the_directory_with_it() -> None:
    gone = p.View(None, None, made("Released"), {}, node_exists=False)
    assert p.next_step(gone, SETTINGS) is Step.DROP_VOLUME
    half = p.View(None, None, None, MADE, node_exists=False)
    assert p.next_step(half, SETTINGS) is Step.CLEAN


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"volumeMode": "Block"}, "volumeMode Block is not supported"),
        ({"accessModes": ["ReadWriteMany"]}, "access mode ReadWriteMany is not supported"),
        ({"selector": {"matchLabels": {"a": "b"}}}, "selector is not supported"),
        ({"dataSource": {"kind": "VolumeSnapshot"}}, "dataSource is not supported"),
        ({"annotations": {pv.SELECTED_NODE: ""}}, "volumeBindingMode must be WaitForFirstConsumer"),
    ],
)
def test_what_these_volumes_are_not_is_refused_by_name(change: dict[str, Any], why: str) -> None:
    assert p.check(called(), CLASS, SETTINGS) == "n1"
    with pytest.raises(p.Unprovisionable, match=why):
        p.check(called(**change), CLASS, SETTINGS)


def test_a_storage_class_that_asks_for_more_is_refused() -> None:
    for extra, why in (({"parameters": {"fs": "xfs"}}, "'fs'"), ({"mountOptions": ["ro"]}, "mountOptions")):
        with pytest.raises(p.Unprovisionable, match=why):
            p.check(called(), {**CLASS, **extra}, SETTINGS)


def test_growing_is_up_to_the_class_and_ends() -> None:
    mine = called(size="8Gi", phase="Bound", volumeName="v")
    mine["status"]["capacity"] = {"storage": "5Gi"}
    volume = p.new_volume(mine, CLASS, "n1", SETTINGS)
    assert p.grown(mine, volume, CLASS) == ""
    assert p.grown(mine, volume, {**CLASS, "allowVolumeExpansion": True}) == "8Gi"
    mine["status"]["capacity"] = {"storage": "8Gi"}
    assert p.grown(mine, volume, {**CLASS, "allowVolumeExpansion": True}) == ""


# -- at work -------------------------------------------------------------------------------------------------


def provisioner(ctx: Context) -> LocalPathController:
    return LocalPathController(ctx, SETTINGS)


EVERYONE = (VolumeBinderController, VolumeProtectionController, provisioner)


class Disks:
    """The directories on the nodes, as helper pods change them. If `broken` is set, the pods fail."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.there: set[tuple[str, str]] = set()
        self.broken = False

    def __call__(self) -> None:
        """Simulate the kubelet for helper pods."""
        for pod in self.world.api.all(r.PODS, SETTINGS.namespace):
            name, task, where = o.name(pod), o.labels(pod)[p.TASK_LABEL], o.spec(pod)["nodeName"]
            if o.is_terminating(pod):
                self.world.api.drop(r.PODS, name, SETTINGS.namespace)
            elif o.status(pod).get("phase") not in ("Succeeded", "Failed"):
                directory = (where, o.labels(pod)[p.VOLUME_LABEL])
                if not self.broken:
                    (self.there.add if task == p.MAKE else self.there.discard)(directory)
                phase = "Failed" if self.broken else "Succeeded"
                self.world.api.put(r.PODS, {**pod, "status": {"phase": phase}})


def prepared() -> tuple[World, Disks]:
    world = World()
    world.api.put(r.STORAGECLASSES, {**CLASS, "reclaimPolicy": "Delete", "allowVolumeExpansion": True})
    world.api.put(r.NODES, make.node("n1", labels={p.HOSTNAME: "n1"}))
    return world, Disks(world)


def only_volume(api: FakeApi) -> Object:
    return (api.all(r.PERSISTENTVOLUMES) or [{}])[0]


def test_a_volume_comes_grows_and_goes_with_its_claim() -> None:
    async def scenario() -> None:
        world, disks = prepared()
        api = world.api
        mine = api.put(r.PERSISTENTVOLUMECLAIMS, called())
        name = p.volume_name(mine)
        async with world.running(*EVERYONE):
            await world.until(lambda: bound(api) == name and not api.all(r.PODS), each=disks)
            assert disks.there == {("n1", name)}
            assert o.spec(only_volume(api))["local"] == {"path": f"/var/lib/local-path/{name}"}
            found = api.get(r.PERSISTENTVOLUMECLAIMS, "data", "default") or {}
            found["spec"]["resources"]["requests"]["storage"] = "8Gi"
            api.put(r.PERSISTENTVOLUMECLAIMS, found)
            await world.until(lambda: "VolumeResizeSuccessful" in world.events.reasons, each=disks)
            assert pv.capacity(only_volume(api)) == pv.size("8Gi")
            api.drop(r.PERSISTENTVOLUMECLAIMS, "data", "default")
            await world.until(lambda: not api.all(r.PERSISTENTVOLUMES) and not api.all(r.PODS), each=disks)
            assert disks.there == set()

    run(scenario())


def test_a_claim_that_goes_while_its_directory_is_made_leaves_nothing() -> None:
    async def scenario() -> None:
        world, disks = prepared()
        world.api.put(r.PERSISTENTVOLUMECLAIMS, called())
        async with world.running(*EVERYONE):
            await world.until(lambda: world.api.all(r.PODS))
            world.api.drop(r.PERSISTENTVOLUMECLAIMS, "data", "default")
            await world.until(lambda: not world.api.all(r.PODS), each=disks)
            assert disks.there == set() and not world.api.all(r.PERSISTENTVOLUMES)

    run(scenario())


@pytest.mark.parametrize("mode", ["ReadWriteMany", "ReadOnlyMany"])
@pytest.mark.parametrize("is_bound_first", [True, False])
def test_a_shared_volume_is_on_no_node_and_is_removed_from_any(mode: str, is_bound_first: bool) -> None:
    def sharing(ctx: Context) -> LocalPathController:
        return LocalPathController(ctx, Settings(has_shared_directory=True))

    async def scenario() -> None:
        world, disks = prepared()
        api, seen = world.api, set()

        def kubelet() -> None:
            for pod in api.all(r.PODS):
                source = o.spec(pod)["volumes"][0]["hostPath"]
                assert source == {"path": p.SHARED_DIRECTORY, "type": "Directory"}
                seen.add((o.labels(pod)[p.TASK_LABEL], o.spec(pod)["nodeName"]))
            disks()

        api.put(r.NODES, make.node("n2", ready="Unknown"))
        api.put(r.NODES, make.node("n3", taints=[{"key": "a", "effect": "NoSchedule"}]))
        api.put(r.NODES, make.node("n4"))
        name = p.volume_name(api.put(r.PERSISTENTVOLUMECLAIMS, called(accessModes=[mode])))
        async with world.running(VolumeBinderController, VolumeProtectionController, sharing):
            await world.until(lambda: api.all(r.PODS))
            if is_bound_first:
                await world.until(lambda: bound(api) == name and not api.all(r.PODS), each=kubelet)
                assert o.spec(only_volume(api))["local"] == {"path": f"{p.SHARED_DIRECTORY}/{name}"}
                assert p.hostname_of(only_volume(api)) == ""
                api.drop(r.NODES, "n1")
            api.drop(r.PERSISTENTVOLUMECLAIMS, "data", "default")
            await world.until(lambda: not api.all(r.PERSISTENTVOLUMES) and not api.all(r.PODS), each=kubelet)
        assert seen == {(p.MAKE, "n1"), (p.REMOVE, "n4" if is_bound_first else "n1")}

    run(scenario())


def test_a_helper_that_fails_is_replaced_and_the_claim_gets_an_event() -> None:
    async def scenario() -> None:
        world, disks = prepared()
        disks.broken = True
        world.api.put(r.PERSISTENTVOLUMECLAIMS, called())
        async with world.running(*EVERYONE):
            await world.until(lambda: "ProvisioningFailed" in world.events.reasons, each=disks)
            disks.broken = False
            await world.until(lambda: bound(world.api), each=disks)

    run(scenario())


def test_a_node_that_vanished_is_taken_out_of_the_claim() -> None:
    async def scenario() -> None:
        world, disks = prepared()
        world.api.put(r.PERSISTENTVOLUMECLAIMS, called(annotations={pv.SELECTED_NODE: "n9"}))
        async with world.running(*EVERYONE):
            await world.until(lambda: "ProvisioningFailed" in world.events.reasons, each=disks)
            found = world.api.get(r.PERSISTENTVOLUMECLAIMS, "data", "default") or {}
            assert pv.SELECTED_NODE not in o.annotations_of(found)

    run(scenario())


def test_a_volume_that_is_not_ours_is_left_alone() -> None:
    async def scenario() -> None:
        world, _ = prepared()
        theirs = made("Released", annotations={pv.PROVISIONED_BY: "somebody.else/x"})
        world.api.put(r.PERSISTENTVOLUMES, theirs)
        async with world.running(provisioner):
            await world.pass_time(10)
            assert world.api.writes == []

    run(scenario())


@pytest.mark.parametrize(
    ("wanting", "volume", "helpers", "step"),
    [
        (make.deleted(called()), None, {}, Step.NOTHING),
        (None, None, REMOVED, Step.CLEAN),
        (None, made("Available"), {}, Step.NOTHING),
        (None, made("Available", **GOING), {}, Step.START_REMOVE),
        (None, made("Released", finalizers=[]), {}, Step.START_REMOVE),
        (None, made(spec=KEEP, finalizers=[], **GOING), {}, Step.NOTHING),
    ],
)
def test_steps_of_half_deleted_objects(wanting: Object, volume: Object, helpers: Object, step: Step) -> None:
    assert p.next_step(p.View(wanting, CLASS, volume, helpers), SETTINGS) == step


def test_a_bound_claim_keeps_its_data_while_its_volume_is_made_again() -> None:
    bound = called()
    bound["spec"]["volumeName"] = p.volume_name(bound)
    assert p.next_step(p.View(bound, CLASS, None, MADE), SETTINGS) is Step.CLEAN


def test_a_helper_touches_only_its_own_directory() -> None:
    commands = [" ".join(helper(task)["spec"]["containers"][0]["command"]) for task in (p.MAKE, p.REMOVE)]
    assert commands == ["mkdir -m 0777 -p /volumes/pvc-x", "rm -rf /volumes/pvc-x"]


def test_a_missing_class_and_a_missing_host() -> None:
    with pytest.raises(p.Unprovisionable, match='"local" not found'):
        p.check(called(), None, SETTINGS)
    zoned = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "zone", "values": ["a"]}]}]}}
    assert p.hostname_of(made(spec={"nodeAffinity": zoned})) == ""


@pytest.mark.parametrize(
    ("phase", "uid", "size"), [("Bound", None, "9Gi"), ("Lost", None, ""), ("Bound", "other", "")]
)
def test_a_volume_grows_only_for_its_bound_claim(phase: str, uid: str | None, size: str) -> None:
    larger = make.changed(called(size="9Gi", phase=phase), status={"capacity": {"storage": "9Gi"}})
    assert (
        p.grown(larger, make.changed(made(), spec={"claimRef": {"uid": uid}}), {"allowVolumeExpansion": True})
        == size
    )


# -- single syncs --------------------------------------------------------------------------------------------

CLAIM = make.changed(called(), metadata={"uid": "x"})
VOLUME = make.changed(
    p.new_volume(CLAIM, CLASS, "n1", SETTINGS), metadata=make.meta("pvc-x", ""), status={"phase": "Bound"}
)
RELEASED = make.changed(VOLUME, status={"phase": "Released"})
LARGER = make.changed(called(size="9Gi", phase="Bound", volumeName="pvc-x"), metadata={"uid": "x"})


def bench_of(claims: list[Object], volumes: list[Object], helpers: dict[str, Object]) -> Bench:
    return Bench(
        LocalPathController,
        SETTINGS,
        persistentvolumeclaims=claims,
        persistentvolumes=volumes,
        pods=[
            make.changed(pod, metadata={"uid": task, "resourceVersion": "1"}) for task, pod in helpers.items()
        ],
        nodes=[make.node("n1", labels={p.HOSTNAME: "n1"})],
        storageclasses=[CLASS | {"allowVolumeExpansion": True}],
    )


@pytest.mark.parametrize(
    ("claims", "volumes", "helpers", "verbs"),
    [
        ([LARGER], [VOLUME], {}, "update update"),
        ([LARGER], [make.changed(VOLUME, spec={"capacity": {"storage": "9Gi"}})], {}, "update"),
        ([LARGER], [VOLUME], MADE, "delete"),
        ([LARGER], [], {}, ""),
        ([CLAIM], [VOLUME], {}, ""),
        ([], [VOLUME], {}, ""),
    ],
)
def test_a_volume_grows_when_nothing_else_is_left_to_do(
    claims: list[Object], volumes: list[Object], helpers: Object, verbs: str
) -> None:
    bench = bench_of(claims, volumes, helpers)
    assert (bench.sync("pvc-x"), bench.verbs()) == (None, verbs)


@pytest.mark.parametrize(
    ("cached", "helpers", "live", "verbs"),
    [
        (RELEASED, {}, RELEASED, "get create"),
        (RELEASED, {}, GONE, "get"),
        (RELEASED, {}, make.changed(RELEASED, spec=KEEP), "get"),
        (RELEASED, {}, make.changed(RELEASED, metadata={"uid": "other"}), "get"),
        (RELEASED, REMOVED, GONE, "delete get"),
        (RELEASED, REMOVED, make.changed(RELEASED, metadata={"finalizers": []}), "delete get"),
        (make.deleted(RELEASED), REMOVED, RELEASED, "get update"),
    ],
)
def test_the_api_decides_about_a_deletion(cached: Object, helpers: Object, live: Any, verbs: str) -> None:
    bench = bench_of([], [cached], helpers)
    bench.client.get.side_effect = [live]
    bench.client.update.side_effect = GONE
    assert (bench.sync("pvc-x"), bench.verbs()) == (None, verbs)


@pytest.mark.parametrize("helpers", [{}, MADE])
@pytest.mark.parametrize(("error", "raised"), [(EXISTS, TryAgain), (BROKEN, errors.StatusError)])
def test_a_failed_creation_is_tried_again(helpers: Object, error: Exception, raised: type[Exception]) -> None:
    bench = bench_of([CLAIM], [], helpers)
    bench.client.create.side_effect = error
    with pytest.raises(raised):
        bench.sync("pvc-x")


@pytest.mark.parametrize(
    ("status", "words"),
    [
        (
            {"containerStatuses": [{"state": {"terminated": {"exitCode": 1, "reason": "Error"}}}]},
            "exit code 1 Error",
        ),
        ({"reason": "Evicted"}, "Evicted"),
    ],
)
@pytest.mark.parametrize(("volumes", "reasons"), [([RELEASED], ["VolumeFailedDelete"]), ([], [])])
def test_only_the_failed_helper_is_blamed(
    status: Object, words: str, volumes: list[Object], reasons: list[str]
) -> None:
    failed = make.changed(helper(p.REMOVE, "Failed"), status=status)
    bench = bench_of([], volumes, MADE | {p.REMOVE: failed})
    with pytest.raises(TryAgain, match=f"failed: {o.name(failed)} on n1: {words}$"):
        bench.sync("pvc-x")
    assert bench.events.reasons == reasons
