"""Divides the tests of a run into units, and puts the longest first.

A unit is what one process runs in one piece: the tests of a file, or those with the same `fork_group`. Its
lane says how it shares the machine with the others.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass, field

import pytest

from tests.support.parts import part_of

USUAL_MINUTES = {"quick": 0.01, "medium": 0.05, "slow": 0.2, "cluster": 0.5, "serial": 0.5}
"""How long a file of each part takes if it has no mark `minutes`."""


class Lane(enum.Enum):
    COMPUTING = enum.auto()
    WAITING = enum.auto()
    ALONE = enum.auto()


LANES = {"cluster": Lane.WAITING, "serial": Lane.ALONE}


@dataclass
class Unit:
    lane: Lane
    items: list[pytest.Item] = field(default_factory=list)

    @property
    def tests(self) -> list[str]:
        return [item.nodeid for item in self.items]


def divide(items: Iterable[pytest.Item]) -> list[Unit]:
    units: dict[tuple[Lane, object], Unit] = {}
    minutes: dict[tuple[Lane, object], dict[object, float]] = {}  # of each file of a unit
    for item in items:
        part, group = part_of(item), item.get_closest_marker("fork_group")
        lane = LANES.get(part, Lane.COMPUTING)
        key = lane, group.args[0] if group else item.path
        units.setdefault(key, Unit(lane)).items.append(item)
        mark, files = item.get_closest_marker("minutes"), minutes.setdefault(key, {})
        files[item.path] = max(files.get(item.path, 0), mark.args[0] if mark else USUAL_MINUTES[part])
    return [units[key] for key in sorted(units, key=lambda key: -sum(minutes[key].values()))]
