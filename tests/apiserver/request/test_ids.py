"""Ids of objects and requests."""

from __future__ import annotations

import subprocess
import sys
import uuid

from apiserver.request.ids import new_uid

FORKS = """
import os
from apiserver.request.ids import new_uid
new_uid()
if os.fork():
    os.wait()
print(new_uid())
"""


def test_they_are_different_random_uuids() -> None:
    made = {new_uid() for _ in range(1000)}
    assert len(made) == 1000
    assert all(str(uuid.UUID(each, version=4)) == each for each in made)


def test_a_forked_process_has_its_own() -> None:
    child, parent = subprocess.check_output([sys.executable, "-c", FORKS], timeout=60).split()
    assert child != parent
