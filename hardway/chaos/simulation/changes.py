"""One committed change of an API object, and who wrote it. Times are true seconds since 1970. Pure."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Any

from apimachinery import objects as o

_ACCOUNT_PREFIX = "system:serviceaccount:kube-system:"


@dataclass(slots=True, eq=False)
class Writer:
    """A request, and the process that sent it. An API server's own writes have no method and no user."""

    daemon: str = ""  # host/unit
    pid: int = 0
    user: str = ""
    method: str = ""
    path: str = ""
    body: bytes = b""
    sent_at: float = math.inf
    current_at: float = math.inf
    """The last time at which the caches of the sender and of its API server were up to date."""
    has_failed: bool = False
    """The sender has got an error, has given up, or has died. The request may take effect all the same."""
    server: str = "apiserver"
    """The API server that has served the request, as `host/unit` if that is known."""

    @property
    def unit(self) -> str:
        return self.daemon.rpartition("/")[2]

    @property
    def name(self) -> str:
        """The service account of a controller, such as `job-controller`. For all others, their unit."""
        if self.user.startswith(_ACCOUNT_PREFIX):
            return self.user.removeprefix(_ACCOUNT_PREFIX)
        return self.unit


@dataclass(frozen=True, slots=True)
class Change:
    """One write of an object, at its commit. `old` is None for a creation, and `new` for a removal."""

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
