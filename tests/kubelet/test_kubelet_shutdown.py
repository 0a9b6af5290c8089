"""Graceful node shutdown: the order in which pods terminate, and their status."""

from __future__ import annotations

import asyncio
import fcntl
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from componentbase import virtualtime
from componentbase.clock import RealClock
from kubelet.config.file import ConfigurationError, parse
from kubelet.config.graceperiods import CRITICAL, GracePeriod, grace_periods
from kubelet.node import inhibitor as shell
from kubelet.node import logind
from kubelet.node.shutdown import Step, compute_steps
from tests.kubelet.world import NODE, World

HEAD = {"kind": "KubeletConfiguration", "apiVersion": "kubelet.config.k8s.io/v1beta1"}


def pod(name: str, priority: int | None = None) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "uid": name},
        "spec": {} if priority is None else {"priority": priority},
    }


def test_critical_pods_terminate_last_and_in_the_end_of_the_time() -> None:
    plain, high, critical = pod("plain"), pod("high", 1000), pod("critical", CRITICAL + 1000)
    assert compute_steps([critical, plain, high], grace_periods(30, 10)) == [
        Step((plain, high), 20),
        Step((critical,), 10),
    ]


def test_pods_below_every_priority_have_the_lowest_ones_time_and_empty_steps_are_left_out() -> None:
    allowed = (GracePeriod(1000, 60), GracePeriod(100, 10), GracePeriod(5000, 5))
    low, middle = pod("low", -5), pod("middle", 4999)
    assert compute_steps([middle, low], allowed) == [Step((low,), 10), Step((middle,), 60)]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, ()),
        (
            {"shutdownGracePeriod": "1s", "shutdownGracePeriodCriticalPods": "1s"},
            (GracePeriod(0, 0), GracePeriod(CRITICAL, 1)),
        ),
        ({"shutdownGracePeriod": "30s"}, (GracePeriod(0, 30), GracePeriod(CRITICAL, 0))),
        (
            {"shutdownGracePeriod": "30s", "shutdownGracePeriodCriticalPods": "10s"},
            (GracePeriod(0, 20), GracePeriod(CRITICAL, 10)),
        ),
        (
            {"shutdownGracePeriodByPodPriority": [{"priority": 5, "shutdownGracePeriodSeconds": 3}]},
            (GracePeriod(5, 3),),
        ),
    ],
)
def test_configuration(fields: dict[str, Any], expected: tuple[GracePeriod, ...]) -> None:
    assert parse({**HEAD, **fields}).shutdown_periods == expected


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"shutdownGracePeriodCriticalPods": "10s"}, "shutdownGracePeriodCriticalPods"),
        (
            {"shutdownGracePeriodCriticalPods": "5s", "shutdownGracePeriodByPodPriority": [{"priority": 1}]},
            "cannot be combined",
        ),
        ({"shutdownGracePeriod": "5s", "shutdownGracePeriodCriticalPods": "999ms"}, "at least 1s"),
        ({"shutdownGracePeriod": "500ms"}, "at least 1s"),
        (
            {"shutdownGracePeriod": "5s", "shutdownGracePeriodByPodPriority": [{"priority": 1}]},
            "cannot be combined",
        ),
        ({"shutdownGracePeriodByPodPriority": [{"priority": 1}]}, "shutdownGracePeriodSeconds"),
    ],
)
def test_bad_configuration_is_refused(fields: dict[str, Any], text: str) -> None:
    with pytest.raises(ConfigurationError, match=text):
        parse({**HEAD, **fields})


def held(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def test_a_node_that_goes_terminates_its_pods_refuses_others_and_comes_back(
    play: Callable[..., None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scheduled, inhibitors = tmp_path / "scheduled", tmp_path / "inhibit"
    monkeypatch.setattr(shell, "SYSTEMD_RUNS", tmp_path / "absent")
    monkeypatch.setattr(logind, "SCHEDULED", scheduled)
    monkeypatch.setattr(logind, "INHIBITORS", inhibitors)

    async def scenario(world: World) -> None:
        await world.kill()
        world.config = replace(world.config, shutdown_periods=grace_periods(8, 4))
        await world.start()
        await world.pod("plain")
        await world.pod("critical", priority=CRITICAL)
        for name in ("plain", "critical"):
            await world.until_ready(name)
        assert held(inhibitors / "kubelet")
        scheduled.touch()
        await world.api.until(lambda: world.condition(NODE, "Ready", "message") == "node is shutting down")
        assert world.condition(NODE, "Ready") == "False"
        for name in ("plain", "critical"):
            await world.api.until(lambda name=name: world.status(name).get("phase") == "Failed")
            assert world.status(name)["reason"] == "Terminated"
            assert world.status(name)["message"] == (
                "Pod was terminated in response to imminent node shutdown."
            )
        while held(inhibitors / "kubelet"):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        assert not world.living()
        await world.pod("late")
        await world.api.until(lambda: world.status("late").get("reason") == "NodeShutdown")
        scheduled.unlink()
        await world.api.until(lambda: world.condition(NODE, "Ready") == "True")
        await world.pod("later")
        await world.until_ready("later")

    play(scenario)


def test_a_planned_shutdown_begins_at_its_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logind, "SCHEDULED", tmp_path / "scheduled")

    async def scenario() -> None:
        due = int(time.time()) + 60
        logind.SCHEDULED.write_text(f"USEC={due * 10**6}\nMODE=poweroff\n")
        await logind.HostInit(RealClock()).until(shutting_down=True)
        assert due <= time.time() <= due + 1

    virtualtime.run(scenario())


def test_a_lock_that_cannot_be_made_is_only_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setattr(logind, "INHIBITORS", tmp_path / "file/inhibit")

    async def scenario() -> None:
        async with logind.HostInit(RealClock()).delaying(30):
            assert "shutdown cannot be held up" in caplog.text

    virtualtime.run(scenario())
