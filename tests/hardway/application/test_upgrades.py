"""Single steps of an upgrade without a cluster, and the findings about its refused writes."""

from __future__ import annotations

import copy
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery.objects import Object
from apimachinery.userfiles.nodes import Node
from componentbase import virtualtime
from hardway.application.inputs.manifests import Application, Manifest
from hardway.application.inputs.subject import Subject
from hardway.application.release import preflight
from hardway.application.release.release import Release
from hardway.application.run.upgrades import Upgrades
from hardway.application.verdict.findings import Finding
from hardway.application.verdict.verdict import decide
from hardway.chaos.checks.observed import Observed, Refusal, Remedy, Requests, Snapshot
from hardway.chaos.objects import helm
from hardway.chaos.owned import Owned
from hardway.chaos.running.maintenance import api
from kubeclient.resources import SERVICES
from tests.hardway.application.records import record
from tests.hardway.application.samples import Sample


def refused_selector(app: str = "shop", replicas: int = 2, api_version: str = "apps/v1") -> Refusal:
    old: Object = {**Sample().objects("shop")[0], "apiVersion": api_version}
    new = copy.deepcopy(old)
    new["spec"].update(selector={"matchLabels": {"app": app}}, replicas=replicas)
    return Refusal("upgrade", new, "spec.selector: field is immutable", "spec.selector", old, old)


def finding_of(refusal: Refusal) -> Finding:
    run = record(Sample(), "upgrade", [])
    run.application.refusals.append(refusal)
    (finding,) = decide(run).findings
    return finding


@pytest.mark.parametrize(
    ("remedy", "seen"),
    [
        (None, "The API server rejected the change, so the upgrade failed halfway."),
        (
            Remedy.DELETE,
            "The change to this object was rejected. The run deleted it with its pods, and continued.",
        ),
    ],
)
def test_a_refusal_says_whether_the_upgrade_went_on(remedy: Remedy | None, seen: str) -> None:
    assert finding_of(refused_selector()._replace(remedy=remedy)).evidence == (seen,)


def test_the_diff_of_a_refusal_depends_only_on_the_refused_field() -> None:
    diff = finding_of(refused_selector()).cause.diff
    assert finding_of(refused_selector(replicas=3)).cause.diff == diff
    assert finding_of(refused_selector(app="other")).cause.diff != diff


@pytest.mark.parametrize(("api_version", "may_delete"), [("apps/v1", True), ("example.com/v1", False)])
def test_nobody_is_told_to_delete_a_custom_resource_whose_kind_has_the_name_of_a_workload(
    api_version: str, may_delete: bool
) -> None:
    assert ("delete" in finding_of(refused_selector(api_version=api_version)).cause.change) == may_delete


def test_an_upgrade_writes_nothing_if_it_adds_an_object_that_exists(monkeypatch: pytest.MonkeyPatch) -> None:
    service = Sample().objects("shop")[1]
    version, observed = Application(), Observed()
    version.add(Manifest(service, "app.yaml", Node({})))
    monkeypatch.setattr(preflight, "resource_of", AsyncMock(return_value=SERVICES))
    client = Mock(get=AsyncMock(return_value=service), create=AsyncMock(return_value=service))
    assert not virtualtime.run(Release(Owned(client), observed).replace("upgrade", version))
    assert [refusal.message for refusal in observed.refusals] == [helm.NOT_OWNED]
    client.create.assert_not_called()


def test_only_a_port_that_an_upgrade_adds_is_called_new(monkeypatch: pytest.MonkeyPatch) -> None:
    run = record(Sample(), "upgrade", [])
    observed, (old_port,) = run.application, run.application.requests
    objects = copy.deepcopy(observed.newest.objects)
    objects[old_port.ref]["spec"]["ports"].append({"port": 81, "targetPort": "http", "protocol": "TCP"})
    observed.snapshots.append(Snapshot("upgrade", 10.0, objects, observed.pods))

    async def no_port_serves() -> list[Requests]:
        return list(observed.requests)

    tracker = AsyncMock()
    tracker.release.objects = objects
    tracker.observer = Mock(observed=observed, wait_until=AsyncMock(return_value=[]))
    monkeypatch.setattr(api, "why", AsyncMock(return_value=[]))
    upgrades = Upgrades(tracker, Mock(wait_until_steady=no_port_serves), Subject(Application()), run)
    virtualtime.run(upgrades.inject(Mock(fault="upgrade"), ""))
    assert [remark.text for remark in observed.unjudged] == [
        "The Service's new port 81 did not serve requests after the upgrade."
    ]
