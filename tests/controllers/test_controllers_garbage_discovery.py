"""The garbage collector while kinds come, move and go."""

from __future__ import annotations

import asyncio

import pytest

from apimachinery import objects
from apimachinery.objects import Object
from componentbase import virtualtime
from controllers.garbage import GarbageCollector
from kubeclient.resources import CONFIGMAPS, SECRETS
from tests.controllers import make
from tests.controllers.changingapi import ChangingApi, managing, shops

OLD, NEW = shops("v1alpha1"), shops("v1")


def dependent_of(owner: Object) -> Object:
    reference = objects.owner_reference(owner, owner["apiVersion"], owner["kind"])
    return {"metadata": {**make.meta("child"), "ownerReferences": [reference]}}


def api_with_shop_and_child() -> ChangingApi:
    api = ChangingApi()
    api.serve(OLD)
    api.put(CONFIGMAPS, dependent_of(api.put(OLD, {"metadata": make.meta("owner")})))
    return api


@pytest.mark.parametrize("pause", [0, 40])
@pytest.mark.parametrize("with_crd", [True, False])
def test_garbage_is_collected_after_a_change_of_version(pause: int, with_crd: bool) -> None:
    async def scenario() -> None:
        api = api_with_shop_and_child()
        api.serve(shops("v1", 1), with_crd=False)
        async with managing(api, GarbageCollector):
            api.failing_groups.add(shops("v1", 1).group)
            api.serve(NEW, with_crd=with_crd)
            await asyncio.sleep(pause)
            assert api.all(CONFIGMAPS)
            api.drop(NEW, "owner", "default")
            await asyncio.sleep(2 if with_crd else 40)
            assert not api.all(CONFIGMAPS)
            assert shops("v1", 1) in api.watches, "a failed discovery stops no monitor"

    virtualtime.run(scenario())


def test_an_owner_that_is_not_served_keeps_its_dependents() -> None:
    async def scenario() -> None:
        api = api_with_shop_and_child()
        async with managing(api, GarbageCollector):
            api.stop_serving(OLD)
            unseen = api.put(OLD, {"metadata": make.meta("unseen")})
            api.put(SECRETS, dependent_of(unseen))
            await asyncio.sleep(70)
            assert api.all(CONFIGMAPS) and api.all(SECRETS)
            api.drop(OLD, "owner", "default")
            api.serve(NEW)
            await asyncio.sleep(2)
            assert not api.all(CONFIGMAPS) and api.all(SECRETS)

    virtualtime.run(scenario())


def test_dependents_go_with_a_crd_whose_last_events_were_missed() -> None:
    async def scenario() -> None:
        api = api_with_shop_and_child()
        async with managing(api, GarbageCollector):
            api.delete_crd(OLD)
            await asyncio.sleep(2)
            assert not api.all(CONFIGMAPS)

    virtualtime.run(scenario())


def test_a_dependent_is_orphaned_while_its_kind_moves() -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.serve(OLD, with_crd=False)
        owner = api.put(CONFIGMAPS, {"metadata": make.meta("owner")})
        api.put(OLD, dependent_of(owner))
        async with managing(api, GarbageCollector):
            api.serve(NEW, with_crd=False)
            api.put(CONFIGMAPS, make.changed(make.deleted(owner), metadata={"finalizers": ["orphan"]}))
            await asyncio.sleep(70)
            assert not api.all(CONFIGMAPS)
            assert [list(objects.owner_references(shop)) for shop in api.all(NEW)] == [[]]

    virtualtime.run(scenario())


def test_a_restored_owner_keeps_a_dependent_that_is_listed_first() -> None:
    async def scenario() -> None:
        api = api_with_shop_and_child()
        snapshot = api.snapshot()
        async with managing(api, GarbageCollector):
            api.drop(OLD, "owner", "default")
            await asyncio.sleep(2)
            assert not api.all(CONFIGMAPS)
            api.lagging.add(OLD)
            api.restore(snapshot)
            await asyncio.sleep(10)
            assert api.all(CONFIGMAPS)

    virtualtime.run(scenario())
