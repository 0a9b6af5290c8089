"""How a release installs, upgrades and works around refusals. All stages share one simulated cluster."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from apimachinery import objects as o
from hardway.application.inputs.manifests import ManifestError
from hardway.application.release.release import Release
from hardway.chaos.checks.observed import Observed, Remedy
from hardway.chaos.objects import helm
from hardway.chaos.owned import Owned
from hardway.simulation.cluster import SimulatedCluster, simulate
from kubeclient import resources as r
from kubeclient.rest import RestClient
from tests.hardway.application import flaws
from tests.hardway.application.cases import version
from tests.hardway.application.samples import Sample

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
KEPT = {"helm.sh/resource-policy": "keep"}


class Stage:
    """A release in a namespace of its own."""

    def __init__(self, client: RestClient, namespace: str) -> None:
        self.client, self.namespace, self.observed = client, namespace, Observed()
        self.release = Release(Owned(client), self.observed)

    def placed(self, obj: Any, annotations: Any = None) -> Any:
        metadata = {**obj["metadata"], "namespace": self.namespace}
        return {**obj, "metadata": {**metadata, "annotations": annotations} if annotations else metadata}

    def settings(self, name: str, value: str = "1", annotations: Any = None, **fields: Any) -> Any:
        return self.placed(flaws.manifest("v1", "ConfigMap", name, data={"a": value}, **fields), annotations)

    async def stored(self) -> dict[str, str]:
        found = (await self.client.list(r.CONFIGMAPS, self.namespace))["items"]
        return {o.name(each): each["data"]["a"] for each in found if "a" in each["data"]}

    async def install(self, *objects: Any) -> None:
        await self.release.install(version(*objects))

    async def upgrade(self, *objects: Any, step: str = "upgrade") -> bool:
        return await self.release.replace(step, version(*objects))

    def refused(self) -> list[tuple[str, Remedy | None]]:
        return [(o.name(each.obj), each.remedy) for each in self.observed.refusals]


async def prunes(stage: Stage) -> None:
    settings = stage.settings
    unpruned = {"argocd.argoproj.io/sync-options": "Prune=false"}
    old = [
        settings("changed"),
        settings("gone"),
        settings("kept", "1", KEPT),
        settings("argo", "1", unpruned),
    ]
    await stage.install(*old)
    assert await stage.upgrade(
        settings("changed", "2"), settings("new"), settings("hook", "1", {helm.HOOK: "post-upgrade"})
    )
    assert await stage.stored() == {"changed": "2", "kept": "1", "argo": "1", "new": "1", "hook": "1"}
    assert {ref.name for ref in stage.release.objects} == set(await stage.stored())
    assert await stage.upgrade(*old, step="rollback")
    assert await stage.stored() == dict.fromkeys(["changed", "gone", "kept", "argo", "hook"], "1")
    assert [(each.before["data"], each.after["data"]) for each in stage.observed.updates] == [
        ({"a": "1"}, {"a": "2"})
    ]


async def stops_at_a_refusal(stage: Stage) -> None:
    settings = stage.settings
    await stage.install(settings("fixed", immutable=True), settings("other"), settings("gone"))
    hook = settings("hook", "1", {helm.HOOK: "post-upgrade"})
    assert not await stage.upgrade(settings("fixed", "2", immutable=True), settings("other", "2"), hook)
    assert await stage.stored() == {"fixed": "1", "other": "2", "gone": "1"}
    (refusal,) = stage.observed.refusals
    assert refusal.old_manifest and refusal.stored
    assert (refusal.field, refusal.old_manifest["data"], refusal.stored["data"]) == (
        "data",
        {"a": "1"},
        {"a": "1"},
    )


async def deletes_as_a_workaround(stage: Stage) -> None:
    stage.release.remedy_for = lambda refusal: Remedy.DELETE
    await stage.install(stage.settings("fixed", immutable=True))
    assert await stage.upgrade(stage.settings("fixed", "2", immutable=True))
    assert (await stage.stored(), stage.refused()) == ({"fixed": "2"}, [("fixed", Remedy.DELETE)])
    (update,) = stage.observed.updates
    assert o.uid(update.before) != o.uid(update.after)
    assert not await stage.upgrade({**stage.settings("fixed"), "data": {"no key": ""}})
    assert stage.refused()[1:] == [("fixed", Remedy.DELETE), ("fixed", None)]


async def orphans_as_a_workaround(stage: Stage) -> None:
    async def pods() -> set[str]:
        await asyncio.sleep(2)
        return set(map(o.uid, (await stage.client.list(r.PODS, stage.namespace))["items"]))

    old = Sample(kind="StatefulSet", replicas=1, pre_stop=0).objects(stage.namespace)[0]
    await stage.install(old)
    for remedy, keeps_pods in ((Remedy.ORPHAN, True), (Remedy.DELETE, False)):
        before = await pods()
        stage.release.remedy_for = lambda refusal, remedy=remedy: remedy
        assert await stage.upgrade({**old, "spec": {**old["spec"], "serviceName": remedy.name.lower()}})
        assert (await pods() == before) == keeps_pods


async def adopts_only_its_own(stage: Stage) -> None:
    settings = stage.settings
    stage.release.remedy_for = lambda refusal: Remedy.ADOPT
    await stage.install(settings("hook", "1", {helm.HOOK: "pre-install"}))
    await stage.client.create(r.CONFIGMAPS, settings("foreign"))
    assert not await stage.upgrade(settings("hook", "2"), settings("foreign", "2"))
    assert stage.refused() == [("hook", Remedy.ADOPT), ("foreign", None)]
    assert await stage.upgrade(settings("hook", "2"))
    assert await stage.stored() == {"hook": "2", "foreign": "1"}


async def adopts_what_has_helms_labels(stage: Stage) -> None:
    hook = stage.settings(
        "hook", "1", {helm.HOOK: "pre-install", helm.RELEASE_NAME: "a", helm.RELEASE_NAMESPACE: "b"}
    )
    hook["metadata"]["labels"] = {helm.MANAGED_BY: "Helm"}
    await stage.install(hook)
    assert await stage.upgrade(
        stage.settings("hook", "2"), flaws.manifest("v1", "Namespace", stage.namespace)
    )
    assert (await stage.stored(), stage.refused()) == ({"hook": "2"}, [])
    assert [each.about.name for each in stage.observed.notes if each.about] == [stage.namespace]


async def gives_up_server_side_apply(stage: Stage) -> None:
    stage.release.owned.server_side = True
    stage.release.remedy_for = lambda refusal: Remedy.CLIENT_SIDE
    old, new = (
        Sample(replicas=0, strategy=each).objects(stage.namespace)[0] for each in (None, {"type": "Recreate"})
    )
    await stage.install(old)
    assert await stage.upgrade(new)
    assert (await stage.client.get(r.DEPLOYMENTS, "web", stage.namespace))["spec"]["strategy"] == {
        "type": "Recreate"
    }
    assert (stage.refused(), stage.release.owned.server_side) == ([("web", Remedy.CLIENT_SIDE)], False)


async def recreates_an_argo_job(stage: Stage) -> None:
    old, new = (
        stage.placed(flaws.job("a", {}, script), {"argocd.argoproj.io/hook": "PreSync"})
        for script in ("true", "exit 0")
    )
    await stage.install(old)
    assert await stage.upgrade(new)


async def runs_hooks_after_a_failure_only_in_an_installation(stage: Stage) -> None:
    failing = stage.placed(flaws.job("a", {}, "exit 1", hook="pre-install,pre-upgrade"))
    await stage.install(failing, stage.settings("b", "1", {helm.HOOK: "pre-install"}), stage.settings("c"))
    assert not await stage.upgrade(
        failing, stage.settings("d", "1", {helm.HOOK: "pre-upgrade"}), stage.settings("c", "2")
    )
    assert await stage.stored() == {"b": "1", "c": "1"}
    assert [each.event for each in stage.observed.failed_hooks] == ["pre-install", "pre-upgrade"]


async def installs_definitions_once(stage: Stage) -> None:
    ledger = stage.placed(flaws.manifest("once.example.com/v1", "Ledger", "a"))
    unknown = stage.placed(flaws.manifest("example.com/v1", "Unknown", "b"))
    old = version(ledger, unknown, flaws.definition("once"))
    ref = list(old.manifests)[-1]
    old.manifests[ref] = replace(old.manifests[ref], template="shop/crds/a.yaml")
    await stage.release.install(old)
    assert {ref.kind: bool(o.uid(obj)) for ref, obj in stage.release.objects.items()} == {
        ref.kind: True,
        "Ledger": True,
        "Unknown": False,
    }
    assert await stage.release.replace("upgrade", old)
    assert await stage.upgrade()
    assert list(stage.release.objects) == [ref]


async def takes_over_nothing(stage: Stage) -> None:
    workload, service = Sample(pre_stop=0, replicas=1).objects(stage.namespace)[:2]
    await stage.install(stage.settings("a"), workload)
    await asyncio.sleep(1)
    volume = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    await stage.client.create(r.PERSISTENTVOLUMES, {"metadata": {"name": "free"}, "spec": volume})
    with_claim = Sample().objects("unused")[:1]
    flaws.add_claim(with_claim)
    for obj, problem in (
        (stage.settings("a"), "the object already exists"),
        (service, "it would use Pod"),
        (with_claim[-1], "could bind to PersistentVolume free"),
        (
            {**workload, "apiVersion": "extensions/v1beta1"},
            "the API server does not serve Deployment in extensions/v1beta1; use apps/v1$",
        ),
    ):
        with pytest.raises(ManifestError, match=problem):
            await stage.release.check(version(obj).everything)
    harmless = version(
        stage.settings("b"),
        flaws.manifest("v1", "Namespace", "default"),
        flaws.manifest("example.com/v1", "Db", "a"),
    )
    await stage.release.check(harmless.everything)
    assert stage.release.owned.foreign_volumes == {"free"}
    with pytest.raises(ManifestError, match="Invalid value"):
        await stage.install(stage.settings("no name"))


STAGES = (
    prunes,
    stops_at_a_refusal,
    deletes_as_a_workaround,
    orphans_as_a_workaround,
    adopts_only_its_own,
    adopts_what_has_helms_labels,
    gives_up_server_side_apply,
    recreates_an_argo_job,
    runs_hooks_after_a_failure_only_in_an_installation,
    installs_definitions_once,
    takes_over_nothing,
)


def test_a_release_behaves_like_helm() -> None:
    async def scenario(cluster: SimulatedCluster) -> None:
        async with cluster.client() as client:
            for stage in STAGES:
                await stage(Stage(client, stage.__name__.replace("_", "-")))

    simulate(1, scenario, controllers=1, workers=1)
