"""Data types for a committed change to an API object and for the client that made it.

Times are Unix timestamps without any clock skew. This module does no I/O.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Any

from apimachinery import objects as o

_ACCOUNT_PREFIX = "system:serviceaccount:kube-system:"


@dataclass(slots=True, eq=False)
class Writer:
    """The request that caused a write, and the process that sent the request.

    Writes that an API server makes on its own have no method and no user.
    """

    daemon: str = ""  # host/unit
    pid: int = 0
    user: str = ""
    method: str = ""
    path: str = ""
    body: bytes = b""
    sent_at: float = math.inf
    current_at: float = math.inf
    """The last time at which both the sender's caches and its API server's cache were up to date."""
    has_failed: bool = False
    """True if the sender got an error, cancelled the request or died. The write may still take effect."""
    server: str = "apiserver"
    """The API server that handled the request, as `host/unit` if the host is known."""

    @property
    def unit(self) -> str:
        return self.daemon.rpartition("/")[2]

    @property
    def name(self) -> str:
        """Return a controller's service account, such as `job-controller`, or else the writer's unit."""
        if self.user.startswith(_ACCOUNT_PREFIX):
            return self.user.removeprefix(_ACCOUNT_PREFIX)
        return self.unit


@dataclass(frozen=True, slots=True)
class Change:
    """A committed write to one object. `old` is None for a creation, and `new` is None for a deletion."""

    at: float
    revision: int
    old: Any
    new: Any
    writer: Writer = field(default_factory=Writer)

    @property
    def object(self) -> Any:
        return self.new or self.old

    @property
    def kind(self) -> str:
        return str(self.object["kind"])

    @property
    def is_update(self) -> bool:
        return self.old is not None and self.new is not None

    @property
    def begins_deletion(self) -> bool:
        if self.old is None or o.is_terminating(self.old):
            return False
        return self.new is None or o.is_terminating(self.new)
