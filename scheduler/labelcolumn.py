"""One label key of all nodes, as a column of interned values."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

Mask = NDArray[np.bool_]
Ids = NDArray[np.int32]
ABSENT = 0


def intern[Value](value: Value, values: list[Value], known: dict[Value, int], column: Ids) -> int:
    """The id of a value: its index in `values`, and its entry in `known`. `column` has the id of each row.

    Each node brings new values, such as its host name. So a long table reuses an id that no row has.
    """
    if value in known:
        return known[value]
    if len(values) <= 2 * len(column):
        new_id = len(values)
        values.append(value)
    else:
        is_unused = np.bincount(column, minlength=len(values)) == 0
        is_unused[ABSENT] = False
        new_id = int(np.flatnonzero(is_unused)[0])
        del known[values[new_id]]
        values[new_id] = value
    known[value] = new_id
    return new_id


class LabelColumn:
    """One label key for all nodes: `ids[row]` is the id of the value, `values[id]` its text."""

    def __init__(self, rows: int) -> None:
        self.ids: Ids = np.zeros(rows, dtype=np.int32)
        self.values: list[str] = [""]  # the entry for ABSENT
        self._known: dict[str, int] = {}

    def intern(self, value: str) -> int:
        return intern(value, self.values, self._known, self.ids)

    def id_of(self, value: str) -> int:
        """The id of a value; -1, which no row has, for an unknown value."""
        return self._known.get(value, -1)
