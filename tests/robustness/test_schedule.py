"""Two faults at a time may choose the same member."""

from __future__ import annotations

import asyncio
import random
import subprocess
from types import SimpleNamespace
from unittest.mock import AsyncMock

from tests.robustness import schedule


def test_a_pause_is_left_out_if_its_member_has_just_been_killed() -> None:
    with subprocess.Popen(["true"]) as exited:
        member = SimpleNamespace(name="m0", running=True, pid=exited.pid)
    reports: list[str] = []
    targets = schedule.Targets([member], AsyncMock(), random.Random(1), reports.append)
    targets.victim = AsyncMock(return_value=member)
    asyncio.run(schedule.pause(targets))
    assert reports == ["  m0 exited before its pause"]
