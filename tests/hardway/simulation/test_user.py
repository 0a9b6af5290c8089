"""The generated user's actions."""

from __future__ import annotations

import dataclasses
import json
import typing
from random import Random

import pytest

from hardway.simulation.detection import aim
from hardway.simulation.user.actions import Action, Verb
from hardway.simulation.user.generator import BUSY, ROUND, WORKLOADS, generate_actions
from tests.hardway.simulation.states import history_of, make, pod


def test_a_seed_decides_the_actions():
    actions = generate_actions(Random(1), 120)
    assert actions == generate_actions(Random(1), 120) != generate_actions(Random(2), 120)
    assert [Action(**json.loads(json.dumps(dataclasses.asdict(action)))) for action in actions] == actions


def test_each_seed_uses_a_part_and_a_few_seeds_use_everything():
    runs = [generate_actions(Random(seed), 301) for seed in range(20)]
    kinds = [{action.kind for action in run if action.verb == "create"} for run in runs]
    assert not any(used >= WORKLOADS.keys() for used in kinds)
    assert set().union(*kinds) >= {*WORKLOADS, "Service", "PersistentVolumeClaim", "Widget"}
    assert {action.verb for run in runs for action in run} == set(typing.get_args(Verb))
    lines = "\n".join(str(action) for run in runs for action in run)
    for words in ("--force", "--cascade=orphan", "--cascade=foreground", "delete namespace team", "serve v2"):
        assert words in lines
    for words in ("delete node", "create horizontalpodautoscaler", "create mutatingwebhook", "delete secret"):
        assert words in lines
    bodies = json.dumps([action.body for run in runs for action in run])
    for field in ("livenessProbe", "startupProbe", "preStop", "configMap", "podFailurePolicy", "podAffinity"):
        assert f'"{field}"' in bodies


def test_ten_hours_use_few_names():
    actions = generate_actions(Random(3), 36_000)
    assert len(actions) > 10_000 * BUSY / ROUND
    assert len({(action.kind, action.namespace, action.name) for action in actions}) < 70


WRITER = pod("p", None, "claim")
CLAIM = make("PersistentVolumeClaim", "files")
VOLUME = make("PersistentVolume", "disk", spec={"claimRef": CLAIM["metadata"]})
ATTACHMENT = make("VolumeAttachment", "csi-1", spec={"source": {"persistentVolumeName": "disk"}})


@pytest.mark.parametrize("changed", [WRITER, CLAIM, ATTACHMENT], ids=lambda obj: obj["kind"])
@pytest.mark.parametrize(("kind", "name"), [("Pod", "p"), (CLAIM["kind"], "files"), ("StatefulSet", "web")])
def test_an_action_is_aimed_at_what_changes_in_its_workload(changed, kind, name):
    history = history_of(WRITER, CLAIM, VOLUME)
    assert aim(Action(0, "delete", kind, "web", "default"), changed, history).name == name
    assert aim(Action(0, "delete", kind, "other", "default"), changed, history) is None
