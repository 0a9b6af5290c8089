"""The judges of the API's responses, and of a restart."""

from __future__ import annotations

import pytest

from hardway.simulation.judges import restart
from hardway.simulation.judges.history import describe
from hardway.simulation.judges.responses import Query, Read, WatchStep, Write
from tests.hardway.simulation.states import container, history_of, make, merged, node, pod


def version(revision, colour, **data):
    metadata = {"resourceVersion": str(revision), "labels": {"colour": colour}}
    return make("ConfigMap", "map", metadata=metadata, data=data)


ONE, TWO, THREE = version(1, "red"), version(2, "red", left="1"), version(3, "blue", right="1")
ALL, RED = Query("ConfigMap"), Query("ConfigMap", labels={"colour": "red"})
RESPONSES = {
    "a fresh read": (Read("a", ALL, 2, 2, [TWO]), True),
    "a read of a later write": (Read("a", ALL, 1, 3, [THREE]), True),
    "a stale read": (Read("a", ALL, 3, 2, [TWO]), False),
    "a read from a lost history": (Read("a", ALL, 2, 2, [version(2, "red", left="2")]), False),
    "a list with a gap": (Read("a", RED, 2, 2, []), False),
    "a list with a selector": (Read("a", RED, 3, 3, []), True),
    "pages that overlap": (Read("a", ALL, 2, 2, [TWO, TWO]), False),
    "a stored write": (Write("a", {"left": "1"}, 1, TWO), True),
    "a lost write": (Write("a", {"left": "2"}, 1, version(2, "red", left="2")), False),
    "an ignored conflict": (Write("a", {"left": "1"}, 0, TWO), False),
    "a patch that undoes another": (Write("a", {"right": "1"}, None, THREE), False),
    "the next event": (WatchStep("a", ALL, 1, "MODIFIED", TWO), True),
    "a skipped event": (WatchStep("a", ALL, 1, "MODIFIED", THREE), False),
    "a repeated event": (WatchStep("a", ALL, 2, "MODIFIED", TWO), False),
    "an object leaves the selector": (WatchStep("a", RED, 2, "DELETED", THREE), True),
    "an ignored selector": (WatchStep("a", RED, 2, "MODIFIED", THREE), False),
    "a bookmark": (WatchStep("a", Query("Pod"), 1, "BOOKMARK", THREE), True),
    "an early bookmark": (WatchStep("a", ALL, 2, "BOOKMARK", THREE), False),
}


@pytest.mark.parametrize("name", RESPONSES)
def test_a_response_is_compared_with_etcd(name):
    response, is_right = RESPONSES[name]
    problems = list(response.problems(history_of(ONE, (ONE, TWO), (TWO, THREE))))
    assert len(problems) == (0 if is_right else 1)


POD = pod("p")
PENDING = merged(POD, status={"phase": "Pending"})
HEARTBEAT = {"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": "now"}]}


@pytest.mark.parametrize(
    ("changes", "effects"),
    [
        ([(None, make("Lease", "new")), (node(), merged(node(), status=HEARTBEAT))], []),
        ([(POD, PENDING), (PENDING, POD)], []),
        ([(POD, PENDING)], ["Pod default/p changed .status.phase from 'Running' to 'Pending'"]),
        ([(POD, None), (None, pod("q"))], ["Pod default/p was deleted", "Pod default/q was created"]),
    ],
)
def test_the_effects_of_a_restart(changes, effects):
    history = history_of(POD, *changes)
    found = restart.changes_by_restart([POD, node()], history.changes, history)
    assert [f"{describe(obj)} {effect}" for obj, effect in found] == effects


def test_a_restart_leaves_containers_alone():
    effects = restart.containers_by_restart([container("p"), container("q")], history_of(container("q")))
    assert list(effects) == [("a", "stopped the container main of default/p")]
