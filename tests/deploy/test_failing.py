"""`up` names a daemon that cannot start, and an address range that the machine uses for something else."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from deploy import ROOT
from deploy.access.goals import Goal, pursue
from deploy.access.unitstatus import UnitStatus, from_supervisor
from deploy.bringup import crashloop as failing
from deploy.bringup import doctor
from deploy.bringup.crashloop import CannotStart, Watch
from deploy.bringup.imagegoals import building
from deploy.bringup.plan import Plan
from deploy.hosts.restarts import Life, Phase
from deploy.images import standard
from deploy.images.errors import ImageError
from deploy.plan.state import State
from deploy.topology import ROUTER, TOPOLOGIES, load
from tests.deploy.clock import Time


class Host:
    """A supervisor with one unit. Its starts fail after `lasts` seconds, until the time `mended`."""

    def __init__(self, host: str, time: Time, lasts: float, mended: float) -> None:
        self.host, self.time, self.lasts, self.mended = host, time, lasts, time.now + mended
        self.life, self.asked = Life(), 0
        self.life.mark_running(1, time.now)

    def units(self) -> dict[str, UnitStatus]:
        self.asked += 1
        life, now = self.life, self.time.now
        while True:
            if life.phase is Phase.RUNNING and life.started < min(self.mended, now - self.lasts):
                life.mark_exited(2 << 8, life.started + self.lasts)
            elif life.due is not None and life.due <= now:
                life.mark_running(1, life.due)
            else:
                return {"store": from_supervisor("store", life.to_json(now))}


def up(folder: Path, host: Any, needs: float, warn: Callable[[str], None] | None = pytest.fail) -> float:
    """Wait as `up` does for a goal that takes `needs` seconds. Returns the seconds."""
    time, start = host.time, host.time.now
    watch = Watch(State("lab", folder), [host], warn, time, time.sleep)
    goal = Goal("works", lambda: None if time.now >= start + needs else "not yet")
    missed = pursue(
        [goal], timeout=90, on_reached=lambda _: None, checks=[watch.check], clock=time, sleep=time.sleep
    )
    assert not missed
    watch.settle()
    return float(time.now - start)


@pytest.mark.parametrize(("lasts", "needs"), [(0.01, 60), (2.0, 60), (0.01, 0.5)])
def test_a_daemon_that_cannot_start_is_named_with_its_log(tmp_path: Path, lasts: float, needs: float) -> None:
    log, time = State("lab", tmp_path).log("one", "store"), Time()
    log.parent.mkdir(parents=True)
    log.write_text("unknown flag: --x\n")
    with pytest.raises(CannotStart, match=r"(?s)one: store cannot start: .*exit code 2.*unknown flag: --x"):
        up(tmp_path, Host("one", time, lasts, mended=1000), needs)
    assert time.now < Time().now + 10


@pytest.mark.parametrize(("lasts", "mended"), [(0.01, 0.001), (9.0, 0.001), (0.01, 2.5), (4.0, 9.0)])
def test_a_daemon_that_fails_and_then_works_fails_nothing(
    tmp_path: Path, lasts: float, mended: float
) -> None:
    host = Host("one", Time(), lasts, mended)
    assert up(tmp_path, host, 20) == pytest.approx(20, abs=0.1)
    assert host.life.restarts > 0 and host.asked <= 22


def test_failures_before_up_are_no_proof(tmp_path: Path) -> None:
    host = Host("one", Time(), 0.01, mended=60)
    host.time.sleep(60)
    assert 0 < up(tmp_path, host, 0) < failing.WAIT_TIMEOUT
    assert host.life.failures > failing.FAILURES


def test_a_healthy_cluster_does_not_wait(tmp_path: Path) -> None:
    assert up(tmp_path, Host("one", Time(), 1, mended=0), 0) == 0


def test_the_router_gets_one_warning(tmp_path: Path) -> None:
    warnings: list[str] = []
    up(tmp_path, Host(ROUTER, Time(), 0.01, mended=1000), 30, warnings.append)
    assert len(warnings) == 1 and warnings[0].startswith("warning: router: store cannot start")


def test_a_router_that_is_needed_fails_the_wait(tmp_path: Path) -> None:
    with pytest.raises(CannotStart, match="router: store cannot start"):
        up(tmp_path, Host(ROUTER, Time(), 0.01, mended=1000), 30, None)


def test_a_gateway_that_never_reports_fails_the_wait(tmp_path: Path) -> None:
    state = State("lab", tmp_path)
    with pytest.raises(CannotStart, match="gateway has not started"):
        failing.wait_for_router(state, timeout=0)
    (state.host(ROUTER) / "var-lib").mkdir(parents=True)
    (state.host(ROUTER) / "var-lib/doors.json").write_text("[]")
    failing.wait_for_router(state, timeout=0)


def test_an_image_that_cannot_be_built_ends_the_wait(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standard.installed, "busybox", lambda: None)
    monkeypatch.setattr(standard, "build_dns", lambda archive, root: None)
    with building(Plan(load(TOPOLOGIES / "lab.yaml"), State("lab", tmp_path))) as images:
        goal = Goal("imported", images.basic.work.lacking)
        with pytest.raises(ImageError, match="no static busybox"):
            pursue([goal], timeout=60, on_reached=lambda _: None, checks=[images.check])


def test_default_routes_and_own_addresses_are_no_overlap() -> None:
    routes = [{"dst": "default"}, {"dst": "0.0.0.0/1"}, {"dst": "10.240.0.9", "type": "local"}]
    assert doctor.overlaps(load(TOPOLOGIES / "lab.yaml"), [*routes, {"dst": "172.17.0.0/16"}]) == []


@pytest.mark.medium
@pytest.mark.needs("root")
def test_doctor_names_a_range_that_a_vpn_uses(tmp_path: Path) -> None:
    script = """ip link add vpn0 type veth peer name far; ip link set vpn0 up
    ip route add 10.200.8.0/22 dev vpn0 table 52; exec "$@" doctor"""
    hardway = [sys.executable, "-m", "hardway", "--state", str(tmp_path)]
    command = ["unshare", "--net", "sh", "-ec", script, "-", *hardway]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    [line] = (line for line in done.stdout.splitlines() if line.startswith("warn  addresses"))
    assert "network.pods 10.200.0.0/16 overlaps the route to 10.200.8.0/22 on vpn0" in line
