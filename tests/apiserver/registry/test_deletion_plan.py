"""Planning a deletion does not change the stored object, because the watch cache shares it with readers."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from apimachinery.objects import format_time
from apiserver.kinds import SCHEME
from apiserver.registry import deletion
from apiserver.request.options import DeleteOptions

NOW = 1_800_000_000.0


def stored(**more: Any) -> dict[str, Any]:
    metadata = {"name": "a", "uid": "u", "generation": 1, "finalizers": ["example.com/hold"]}
    return {"metadata": metadata, "spec": {"nodeName": "n"}, "status": {"phase": "Running"}, **more}


@pytest.mark.parametrize("propagation", ["", "Orphan", "Foreground", "Background"])
@pytest.mark.parametrize(
    ("group", "kind", "more"),
    [
        ("", "Pod", {}),
        ("", "Namespace", {"spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}),
        ("apps", "Deployment", {}),
        ("apiextensions.k8s.io", "CustomResourceDefinition", {}),
    ],
)
def test_what_is_stored_stays_as_it_is(group: str, kind: str, more: dict[str, Any], propagation: str) -> None:
    known = next(each for each in SCHEME if (each.group, each.kind) == (group, kind))
    before = stored(**more)
    kept = copy.deepcopy(before)
    plan = deletion.plan(known, before, DeleteOptions(propagation=propagation), NOW)
    assert before == kept
    assert plan.action == "mark" and plan.obj["metadata"]["deletionTimestamp"]
    deletion.plan(known, plan.obj, DeleteOptions(grace_seconds=0), NOW + 1)
    assert before == kept, "nor by the second deletion"


@pytest.mark.parametrize(("asked", "ends_after", "grace"), [(20, 20, 20), (2, 8, 1), (0, 8, 0)])
def test_a_shorter_grace_period_does_not_end_in_the_past(asked: int, ends_after: int, grace: int) -> None:
    pods = SCHEME.resource("", "v1", "pods")
    first = deletion.plan(pods, stored(), DeleteOptions(grace_seconds=300), NOW)
    metadata = deletion.plan(pods, first.obj, DeleteOptions(grace_seconds=asked), NOW + 8).obj["metadata"]
    assert metadata["deletionTimestamp"] == format_time(NOW + ends_after)
    assert metadata["deletionGracePeriodSeconds"] == grace
