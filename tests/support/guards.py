"""Guards of ports, for tests."""

from __future__ import annotations

import atexit
import functools
import os

from componentbase.accounts import Accounts, new_socket
from componentbase.portguard import Guard


@functools.cache
def _accounts() -> Accounts:
    asking = new_socket()
    atexit.register(asking.close)
    return Accounts(asking)


def of(owner: int | None = None) -> Guard:
    """The guard for one user, by default this one."""
    return Guard(_accounts(), {os.geteuid() if owner is None else owner})
