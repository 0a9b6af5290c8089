"""Quotas, scales, namespaces and the manager's idle work, while kinds come, move and go."""

from __future__ import annotations

import asyncio
import logging

import pytest

from apimachinery import errors
from componentbase import virtualtime
from controllers.garbage import GarbageCollector
from controllers.namespace import NamespaceController
from controllers.quota import ResourceQuotaController
from controllers.scaletargets import NoScale, ScaleTargets
from kubeclient.resources import GVR, NAMESPACES, RESOURCEQUOTAS
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.controllers import make
from tests.controllers.changingapi import ChangingApi, managing, shops

OLD, NEW = shops("v1alpha1"), shops("v1")


def limit(api: ChangingApi, *resources: GVR) -> None:
    hard = {f"count/{gvr.qualified}": "5" for gvr in resources}
    api.put(RESOURCEQUOTAS, {"metadata": make.meta("quota"), "spec": {"hard": hard}})


def used(api: ChangingApi) -> set[str]:
    return set(api.all(RESOURCEQUOTAS)[0]["status"]["used"].values())


@pytest.mark.parametrize("crds", [3, pytest.param(50, marks=pytest.mark.slow)])
def test_the_manager_is_idle_again_after_crds_came_moved_and_left(
    crds: int, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)

    async def five_minutes(api: ChangingApi) -> dict[str, int]:
        api.requests.clear()
        caplog.clear()
        await asyncio.sleep(300)
        return {
            "watches": len(api.watches),
            "requests": len(api.requests),
            "lines": len(caplog.records),
            "tasks": len(asyncio.all_tasks()),
        }

    async def scenario() -> None:
        api = ChangingApi()
        async with managing(api, GarbageCollector, ResourceQuotaController, NamespaceController):
            idle = await five_minutes(api)
            for version, count in (("v1alpha1", "1"), ("v1", "2")):
                resources = [shops(version, number) for number in range(crds)]
                for gvr in resources:
                    api.serve(gvr)
                    api.put(gvr, {"metadata": make.meta(version)})
                if not api.all(RESOURCEQUOTAS):
                    limit(api, *resources)
                await asyncio.sleep(60)
                assert (len(api.watches), used(api)) == (idle["watches"] + crds, {count})
            for gvr in resources:
                api.delete_crd(gvr)
            await asyncio.sleep(60)
            assert used(api) == {"0"}
            api.drop(RESOURCEQUOTAS, "quota", "default")
            await asyncio.sleep(60)
            assert await five_minutes(api) == idle

    virtualtime.run(scenario())


def test_a_watch_ends_with_the_last_quota_that_needs_it() -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.serve(NEW)
        limit(api, NEW)
        async with managing(api, ResourceQuotaController):
            assert NEW in api.watches
            limit(api)
            await asyncio.sleep(40)
            assert NEW not in api.watches

    virtualtime.run(scenario())


def test_a_scale_follows_its_kind_but_not_a_successor() -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.put(OLD, {"metadata": make.meta("a")})
        async with RestClient(Target("http://api"), transport=api) as client:
            targets = ScaleTargets(client)
            for gvr in (OLD, NEW):
                api.serve(gvr)
                served, scale = await targets.get(gvr.api_version, "Shop", "default", "a")
                assert served == gvr
            api.drop(NEW, "a", "default")
            api.put(NEW, {"metadata": make.meta("a")})
            with pytest.raises(errors.StatusError, match="not found"):
                await targets.set(NEW, scale, 3)
            api.delete_crd(NEW)
            with pytest.raises(NoScale, match="no matches for kind"):
                await targets.get(NEW.api_version, "Shop", "default", "a")

    virtualtime.run(scenario())


def test_the_log_says_that_a_dead_apiservice_keeps_a_namespace(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.serve(NEW, with_crd=False)
        api.failing_groups.add(NEW.group)
        api.put(
            NAMESPACES,
            make.deleted({"metadata": make.meta("old", ""), "spec": {"finalizers": ["kubernetes"]}}),
        )
        async with managing(api, NamespaceController):
            await asyncio.sleep(20)
            assert api.all(NAMESPACES)
            api.stop_serving(NEW)
            await asyncio.sleep(20)
            assert not api.all(NAMESPACES)

    virtualtime.run(scenario())
    cause = (
        f"deletion of namespace old failed: unable to retrieve the complete list of server APIs: {NEW.group}"
    )
    assert any(getattr(record, "err", "").startswith(cause) for record in caplog.records)


def test_the_scopes_of_pods_do_not_hold_for_a_custom_resource_of_that_name() -> None:
    async def scenario() -> None:
        api, namesake = ChangingApi(), NEW._replace(resource="pods", kind="Pod")
        api.serve(namesake)
        api.put(namesake, {"metadata": make.meta("a"), "spec": {}})
        spec = {"hard": {f"count/{namesake.qualified}": "5"}, "scopes": ["NotTerminating"]}
        api.put(RESOURCEQUOTAS, {"metadata": make.meta("quota"), "spec": spec})
        async with managing(api, ResourceQuotaController):
            await asyncio.sleep(60)
            assert used(api) == {"0"}

    virtualtime.run(scenario())
