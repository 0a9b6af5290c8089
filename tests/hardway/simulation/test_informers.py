"""An informer's cache may be old, but it must be a state that etcd has had."""

from __future__ import annotations

import pytest

from hardway.chaos.simulation.judges.informers import Cache, find_stale_object
from kubeclient.reflector import Selection
from kubeclient.resources import PODS
from tests.hardway.simulation.states import history_of, merged, pod

GONE = pod("gone")
OLD = pod("changed", node="b")
NEW = merged(OLD, metadata={"resourceVersion": "3"})
HISTORY = history_of(GONE, OLD, (GONE, None), (OLD, NEW))
ALL = Selection(PODS)


@pytest.mark.parametrize(
    "cache",
    [
        Cache(ALL, 1, [GONE, OLD]),
        Cache(ALL, 2, [OLD]),
        Cache(ALL, 3, [NEW]),
        Cache(ALL, 4, []),  # it is ahead of the judges
        Cache(Selection(PODS, field_selector="spec.nodeName=a"), 1, [GONE]),
        Cache(Selection(PODS, label_selector="app!=web"), 3, []),
        Cache(Selection(PODS, namespace="other"), 3, []),
    ],
)
def test_a_state_of_etcd_is_right(cache):
    assert find_stale_object(cache, HISTORY, floor=0) is None


@pytest.mark.parametrize(
    ("cache", "floor", "problem"),
    [
        (
            Cache(ALL, 3, [GONE, NEW]),
            0,
            "version 1 of Pod default/gone, but at revision 3 etcd had no version",
        ),
        (Cache(ALL, 2, []), 0, "no version of Pod default/changed, but at revision 2 etcd had version 1"),
        (Cache(ALL, 2, [OLD]), 3, "version 1 of Pod default/changed, but at revision 3 etcd had version 3"),
    ],
)
def test_a_missed_change_is_named(cache, floor, problem):
    assert find_stale_object(cache, HISTORY, floor) == f"caches {problem}"
