"""An informer's cache may be old, but it must be a state that etcd has had."""

from __future__ import annotations

import pytest

from hardway.simulation.judges.informers import Cache, find_stale_object, is_behind, revisions_by_key
from kubeclient.reflector import Selection
from kubeclient.resources import PODS
from tests.hardway.simulation.states import Write, history_of, merged, pod

GONE = pod("gone")
OLD = pod("changed", node="b")
NEW = merged(OLD, metadata={"resourceVersion": "3"})
HISTORY = history_of(GONE, OLD, (GONE, None), (OLD, NEW))
ALL = Selection(PODS)


def cache_of(selection, revision, objects):
    return Cache(selection, revision, revisions_by_key(objects))


@pytest.mark.parametrize(
    ("node", "revision", "ago", "expected"),
    [("b", 1, 1, True), ("b", 2, 1, False), ("a", 1, 1, False), ("b", 1, 0.1, False)],
)
def test_an_informer_is_behind_if_it_lacks_an_older_change_that_it_selects(node, revision, ago, expected):
    history = history_of(OLD, Write(OLD, NEW, ago=ago))
    assert is_behind(Selection(PODS, field_selector=f"spec.nodeName={node}"), revision, history) == expected


@pytest.mark.parametrize(
    "cache",
    [
        cache_of(ALL, 1, [GONE, OLD]),
        cache_of(ALL, 2, [OLD]),
        cache_of(ALL, 3, [NEW]),
        cache_of(ALL, 4, []),  # it is ahead of the judges
        cache_of(Selection(PODS, field_selector="spec.nodeName=a"), 1, [GONE]),
        cache_of(Selection(PODS, label_selector="app!=web"), 3, []),
        cache_of(Selection(PODS, namespace="other"), 3, []),
    ],
)
def test_a_state_of_etcd_is_right(cache):
    assert find_stale_object(cache, HISTORY, floor=0) is None


@pytest.mark.parametrize(
    ("cache", "floor", "problem"),
    [
        (
            cache_of(ALL, 3, [GONE, NEW]),
            0,
            "version 1 of Pod default/gone, but at revision 3 etcd had no version",
        ),
        (cache_of(ALL, 2, []), 0, "no version of Pod default/changed, but at revision 2 etcd had version 1"),
        (
            cache_of(ALL, 2, [OLD]),
            3,
            "version 1 of Pod default/changed, but at revision 3 etcd had version 3",
        ),
    ],
)
def test_a_missed_change_is_named(cache, floor, problem):
    assert find_stale_object(cache, HISTORY, floor) == f"caches {problem}"
