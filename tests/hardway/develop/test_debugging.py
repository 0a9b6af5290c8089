"""The clock of a debugged daemon, and the reservations that bring its unit back."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import time
from pathlib import Path

import pytest

from componentbase import virtualtime
from deploy.hosts.restarts import Phase
from deploy.hosts.supervisor import Supervisor
from deploy.plan.units import Unit
from hardway.develop.debuggee import LONGEST_STEP, BreakpointClock


def test_a_pause_counts_as_one_step_so_a_deadline_survives_it_and_still_expires() -> None:
    real = 500.0
    times = []

    async def request() -> None:
        nonlocal real
        async with asyncio.timeout(10 * LONGEST_STEP):
            for _ in range(20):
                real += 3600  # as at a breakpoint
                await asyncio.sleep(0)
                times.append(time.monotonic())

    with pytest.raises(TimeoutError):
        virtualtime.run(request(), BreakpointClock(lambda: real))
    assert times == pytest.approx([500 + step * LONGEST_STEP for step in range(1, 11)])


@pytest.mark.parametrize("before", [Phase.RUNNING, Phase.STOPPED])
def test_a_unit_is_as_before_when_its_client_has_gone(
    before: Phase, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unit = Unit(name="proxy", program="proxy", arguments=("usual",))
    monkeypatch.setattr(Unit, "log", os.devnull)
    monkeypatch.setattr(os, "fork", lambda: 4321)
    monkeypatch.setattr(
        Supervisor, "send", lambda self, name, number: self.lives[name].pid and life.mark_exited(0, 0)
    )
    monkeypatch.chdir(tmp_path)
    with socket.create_server("socket", family=socket.AF_UNIX) as listener:
        host = Supervisor("host", [unit], listener)
        life = host.lives["proxy"]
        if before is Phase.RUNNING:
            host.boot()
        with socket.socket(socket.AF_UNIX) as client:
            client.connect("socket")
            client.sendall(json.dumps({"command": "reserve", "unit": "proxy"}).encode() + b"\n")
            host.serve_one()
            host.command({"command": "stop", "unit": "proxy"})
            start = {"command": "start", "unit": "proxy", "arguments": ["other"]}
            assert "hardway debug" in host.command(start)["error"]
            assert host.command({**start, "has_reserved": True})["state"] == "running"
            assert host.poll.poll(0) == []
        [(descriptor, _)] = host.poll.poll(0)
        host.reservations.hang_up(descriptor)
        host.tick()
        assert life.phase is before
        assert host.command({"command": "describe", "unit": "proxy"})["unit"]["arguments"] == ("usual",)
