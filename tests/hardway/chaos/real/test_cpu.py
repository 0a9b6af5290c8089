"""The meter adds up the kernel's counters of all threads."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from deploy.access.control import HostDown
from hardway.chaos.real.cpu import Meter


def test_only_threads_that_were_there_all_the_time_count(tmp_path: Path) -> None:
    def count(thread: int, ran: int, waited: int) -> Path:
        file = tmp_path / f"proc/7/task/{thread}/schedstat"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{ran * 10**9} {waited * 10**9} 5\n")
        return file

    def root(host: str) -> Path:
        if host == "off":
            raise HostDown(host)
        return tmp_path

    hosts = [SimpleNamespace(name=name) for name in ("off", "on")]
    count(7, 10, 20)
    count(8, 0, 0)
    exits = count(9, 50, 50)
    meter = Meter(SimpleNamespace(topology=SimpleNamespace(hosts=hosts), root=root))
    count(7, 11, 25)
    count(8, 1, 2)
    count(10, 90, 90)
    exits.unlink()
    sample = meter.sample()
    assert (sample.ran, sample.waited) == pytest.approx((2, 7))
