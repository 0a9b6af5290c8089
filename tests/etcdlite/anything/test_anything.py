"""No request of a client stops a member or makes members differ.

HARDWAY_LONG=1 sends 100,000 requests.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.etcdlite.anything.trial import run

pytestmark = pytest.mark.medium

LONG = bool(os.environ.get("HARDWAY_LONG"))


@pytest.mark.parametrize("seed", range(50 if LONG else 2))
def test_members_live_and_agree_whatever_is_requested(seed: int, tmp_path: Path) -> None:
    responses = run(seed, tmp_path, 2000)
    assert min(responses[each] for each in ("Put", "Txn", "DeleteRange", "LeaseGrant", "RoleAdd")) > 0, (
        responses
    )
