"""The three-way merge, Argo CD's annotations, and what a run may not take over."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from hardway.application.release import preflight
from hardway.chaos.objects import argocd, merge
from tests.hardway.application import flaws
from tests.hardway.application.flaws import manifest

ROLLING = {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%"}}}
RECREATE = {"strategy": {"type": "Recreate"}}
UDP, TCP = ({"containerPort": 53, "protocol": protocol} for protocol in ("UDP", "TCP"))


def containers(**by_name: Object) -> Object:
    return {"template": {"spec": {"containers": [{"name": name, **rest} for name, rest in by_name.items()]}}}


@pytest.mark.parametrize(
    ("old", "new", "live", "merged"),
    [
        ({"replicas": 2}, {"replicas": 2}, {"replicas": 7}, {"replicas": 2}),
        ({"replicas": 2}, {}, {"replicas": 7}, {}),
        ({}, {}, {"replicas": 7}, {"replicas": 7}),
        ({}, {"replicas": None}, {"replicas": 7}, {}),
        ({}, RECREATE, ROLLING, RECREATE),
        ({}, containers(a={"ports": [UDP]}), containers(a={}), containers(a={"ports": [UDP]})),
        ({}, containers(a={"args": ["x"]}), containers(a={"args": ["y"]}), containers(a={"args": ["x"]})),
        ({}, {"unknown": {"a": [1]}}, {"unknown": {"a": [2], "b": 3}}, {"unknown": {"a": [1], "b": 3}}),
        ({}, {"selector": {"a": 1}}, {}, {"selector": {"a": 1}}),
        (
            containers(a={"args": ["x"]}, b={}),
            containers(a={"args": ["y"]}),
            containers(a={"args": ["x"], "tty": True}, b={}, injected={}),
            containers(a={"args": ["y"], "tty": True}, injected={}),
        ),
        (
            {},
            containers(a={"ports": [UDP, TCP]}),
            containers(a={"ports": [UDP]}),
            containers(a={"ports": [UDP, TCP]}),
        ),
    ],
)
def test_three_way(old: Object, new: Object, live: Object, merged: Object) -> None:
    versions = (manifest("apps/v1", "Deployment", "web", spec=spec) for spec in (old, new, live))
    assert merge.three_way(*versions)["spec"] == merged


@pytest.mark.parametrize(
    ("old", "new", "is_ambiguous"),
    [
        ([TCP], [TCP, UDP], True),
        ([TCP, UDP], [TCP], True),
        ([TCP, UDP], [TCP, UDP], False),
        ([TCP, UDP], [], False),
    ],
)
def test_a_patch_cannot_name_the_second_port_53(
    old: list[Object], new: list[Object], is_ambiguous: bool
) -> None:
    specs = (containers(a={}, b={"ports": ports}) for ports in (old, new))
    found = merge.ambiguous_items(*(manifest("apps/v1", "Deployment", "web", spec=spec) for spec in specs))
    assert found == [("spec.template.spec.containers[1].ports", "containerPort 53")] * is_ambiguous


@pytest.mark.parametrize(
    ("fields", "binds"),
    [
        ({}, True),
        ({"storageClassName": "other"}, False),
        ({"capacity": {"storage": "1Ki"}}, False),
        ({"claimRef": {"namespace": "shop", "name": "another"}}, False),
        ({"claimRef": {"namespace": "shop", "name": "data-web-7"}, "storageClassName": "other"}, True),
        ({"claimRef": {"namespace": "shop", "name": "data-web-0", "uid": "1"}}, False),
    ],
)
def test_the_volumes_that_a_claim_could_get(fields: Object, binds: bool) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "storageClassName": "usual"}
    volume = manifest("v1", "PersistentVolume", "orders", spec=spec | fields)
    assert preflight.could_bind(flaws.MEMBERS.objects("shop")[0], volume, {"usual"}) == binds


@pytest.mark.parametrize(
    ("annotations", "is_recreated"),
    [
        ({}, False),
        ({"argocd.argoproj.io/hook": "PreSync"}, True),
        ({"argocd.argoproj.io/sync-options": "Force=true, Replace=true"}, True),
        ({"argocd.argoproj.io/sync-options": "Prune=false"}, False),
    ],
)
def test_argo_cd_makes_a_job_anew_if_it_is_a_hook_or_forced(annotations: Object, is_recreated: bool) -> None:
    job = flaws.job("migrate", {})
    job["metadata"]["annotations"] = annotations
    assert argocd.is_recreated(job) == is_recreated


def test_no_pod_may_mount_an_existing_claim() -> None:
    workload, _, claim = flaws.DATA[0].objects(changed=True)
    assert preflight.would_take_over(workload, claim)


def test_a_selector_of_a_budget_is_replaced_but_finalizers_are_merged() -> None:
    def budget(label: str, finalizer: str) -> Object:
        obj = manifest(
            "policy/v1", "PodDisruptionBudget", "a", spec={"selector": {"matchLabels": {label: ""}}}
        )
        obj["metadata"]["finalizers"] = [finalizer]
        return obj

    merged = merge.three_way({}, budget("new", "ours"), budget("live", "theirs"))
    assert merged["spec"]["selector"] == {"matchLabels": {"new": ""}}
    assert merged["metadata"]["finalizers"] == ["ours", "theirs"]


def test_a_value_that_changes_its_shape_or_length_differs_as_a_whole() -> None:
    old = {"mapping": {"a": 1}, "list": [1], "longer": [1], "item": [1, 2], "same": 1}
    new = {"longer": [1, 2], "item": [1, 3], "same": 1}
    assert merge.differences(old, new) == {"mapping": None, "list": None, "longer": [1, 2], "item[1]": 3}


@pytest.mark.parametrize(("old", "new"), [({"ports": [UDP, TCP]}, {}), ({}, {"ports": [UDP, TCP]})])
def test_adding_or_removing_a_whole_list_is_not_ambiguous(old: Object, new: Object) -> None:
    versions = (manifest("apps/v1", "Deployment", "web", spec=containers(a=each)) for each in (old, new))
    assert merge.ambiguous_items(*versions) == []
