"""The owners that are known to be absent. So the 1000 pods of a deleted ReplicaSet need not ask for it. Pure.

Upstream: `uid_cache.go`.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import NamedTuple

from kubeclient.resources import GVR

LIMIT = 500


class Coordinates(NamedTuple):
    """Where to ask for an object, and the UID that it must have.

    The UID alone would be no good key. A reference with the right UID and a wrong name finds no owner, and
    must not make that owner absent for its other dependents.
    """

    resource: GVR
    namespace: str
    name: str
    uid: str


class AbsentOwners:
    """A set that drops its oldest entry when it is full."""

    def __init__(self) -> None:
        self._entries: OrderedDict[Coordinates, None] = OrderedDict()

    def __contains__(self, owner: Coordinates) -> bool:
        return owner in self._entries

    def add(self, owner: Coordinates) -> None:
        self._entries[owner] = None
        if len(self._entries) > LIMIT:
            self._entries.popitem(last=False)

    def clear(self) -> None:
        self._entries.clear()
