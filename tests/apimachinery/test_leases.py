"""The judgement of a leader's Lease."""

from __future__ import annotations

import pytest

from apimachinery import leases
from apimachinery import objects as o
from apimachinery.leases import Leadership


def test_a_list_of_leases() -> None:
    spec = {"holderIdentity": "one", "renewTime": o.format_time(990), "leaseDurationSeconds": 15}
    items = [{"metadata": {"name": "held"}, "spec": spec}, {"metadata": {"name": "empty"}}]
    assert leases.by_name({"items": items}, 1000) == {"held": ("one", 10, 15), "empty": ("", 1000, 0)}
    assert leases.by_name({"items": None}, 1000) == {}


@pytest.mark.parametrize(
    ("holder", "silence", "is_held"), [("a", 15, True), ("a", 16, False), ("", 0, False)]
)
def test_a_lease_is_held_for_its_duration(holder: str, silence: float, is_held: bool) -> None:
    assert Leadership(holder, silence, 15).is_held == is_held


@pytest.mark.parametrize(
    ("duration", "silence", "uptime", "is_overdue"),
    [(15, 31, 31, True), (15, 30, 99, False), (15, 99, 30, False), (1, 10, 99, False), (1, 11, 99, True)],
)
def test_a_candidate_gets_time_to_acquire_a_lease(
    duration: float, silence: float, uptime: float, is_overdue: bool
) -> None:
    assert Leadership("", silence, duration).is_overdue(uptime) == is_overdue
