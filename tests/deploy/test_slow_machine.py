"""A slow machine is named as the cause, and `up` waits for it while there is progress."""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from deploy.access.goals import Goal, Missed, pursue
from deploy.bringup import pressure
from deploy.bringup.finding import Finding
from deploy.bringup.progress import Progress
from deploy.system.cgroups import Hierarchies
from tests.deploy.bringup.stubhosts import Lines
from tests.deploy.clock import Time


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def stalls(some: float, full: float) -> str:
    return f"some avg10={some:.2f} avg60=99.00 total=1\nfull avg10={full:.2f} avg60=99.00 total=1\n"


@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({}, ""),
        (
            {
                "pressure/cpu": stalls(79.9, 0),
                "pressure/io": stalls(90, 24),
                "pressure/memory": stalls(50, 9),
            },
            "",
        ),
        ({"pressure/cpu": stalls(80, 0)}, "waited for a CPU for 80 % of the last 10 s"),
        ({"pressure/io": stalls(90, 25)}, "the disk is slow"),
        ({"pressure/memory": stalls(50, 10)}, "memory is low"),
        ({"meminfo": "MemFree:  1 kB\nMemAvailable:   204800 kB\n"}, ""),
        ({"meminfo": "MemFree:  1 kB\nMemAvailable:   102400 kB\n"}, "only 100 MiB"),
    ],
)
def test_shortages_of_the_machine(tmp_path: Path, files: dict[str, str], words: str) -> None:
    write(tmp_path, files)
    found = list(pressure.machine_warnings(tmp_path))
    assert [words in each.text and not each.fatal for each in found] == [True] * bool(words)


@pytest.mark.parametrize(
    ("version", "files", "throttled", "words"),
    [
        (2, {"h/c/cpu.max": "max 100000", "h/c/cgroup.freeze": "0\n"}, 6, ""),
        (2, {"h/c/cpu.max": "5000 50000"}, 3, "quota of 10 % of a core"),
        (2, {"h/c/cpu.max": "5000 50000"}, 2, ""),
        (2, {}, 6, ""),
        (2, {"h/c/cpu.max": "max 100000", "cpu.max": "50000 100000"}, 6, "quota of 50 % of a core"),
        (2, {"h/c/cgroup.freeze": "1\n"}, 0, "frozen"),
        (1, {"h/c/cpu.cfs_quota_us": "-1\n", "h/c/freezer.state": "THAWED\n"}, 6, ""),
        (1, {"h/c/cpu.cfs_quota_us": "2000\n", "h/c/cpu.cfs_period_us": "100000\n"}, 6, "quota of 2 %"),
        (1, {"h/c/freezer.state": "FREEZING\n"}, 0, "frozen"),
    ],
)
def test_limits_of_the_cgroup(
    tmp_path: Path, version: int, files: dict[str, str], throttled: int, words: str
) -> None:
    def count(periods: int, throttled: int) -> None:
        text = f"nr_periods {1000 + periods}\nnr_throttled {900 + throttled}\n"
        write(tmp_path, {"cpu.stat": text, "h/c/cpu.stat": text})

    write(tmp_path, files)
    count(0, 0)
    found = pressure.cgroup_warnings(Hierarchies(version, (tmp_path,)), "/h/c", lambda _: count(6, throttled))
    assert [words in each.text for each in found] == [True] * bool(words)


def test_a_quota_of_an_idle_cluster_is_no_cause(tmp_path: Path) -> None:
    write(tmp_path, {"h/cpu.max": "5000 50000", "h/cpu.stat": "nr_periods 9\nnr_throttled 9\n"})
    assert list(pressure.cgroup_warnings(Hierarchies(2, (tmp_path,)), "/h", lambda _: None)) == []
    assert list(pressure.cgroup_warnings(Hierarchies(1, ()), "/h", lambda _: None)) == []


@pytest.mark.parametrize("is_brief", [False, True])
def test_the_report_names_the_first_goal_that_waits_for_no_other(is_brief: bool) -> None:
    time, report = Time(), Lines(brief=is_brief)
    goals = [Goal(name, lambda: None) for name in ("done", "later", "now")]
    progress = Progress(report, goals, list, 90, time)
    progress.reached(goals[0])
    time.sleep(15)
    progress.waiting([Missed(goals[1], "waits for: now"), Missed(goals[2], "no leader")])
    assert report.lines == ["done"] * (not is_brief) + ["waiting (2 to go) for now: no leader"]
    assert report.details == ["[1/3] next: now"] * is_brief


def test_a_brief_report_names_a_stage_after_its_last_goal_and_keeps_warnings() -> None:
    time, report = Time(), Lines(brief=True)
    first, second, other = goals = [
        Goal("first", lambda: None, stage="both work"),
        Goal("second", lambda: None, stage="both work"),
        Goal("other", lambda: None),
    ]
    progress = Progress(report, goals, lambda: [Finding("machine", "", "it is busy")], 90, time)
    progress.reached(first)
    progress.reached(other)
    time.sleep(20)
    progress.waiting([Missed(second, "not yet")])
    progress.reached(second)
    assert report.lines == ["waiting (1 to go) for second: not yet", "warning: it is busy", "both work"]


def bring_up(times: list[float], *, is_slow: bool) -> tuple[float, list[str]]:
    """Wait for goals that come at these times, with a timeout of 90 s. Returns the end and all lines."""
    time, report = Time(), Lines()
    time.now = 0
    causes = [Finding("machine", "", "it is busy")] * is_slow
    goals = [Goal(f"goal {at}", lambda at=at: None if time.now >= at else "not yet\nmore") for at in times]
    progress = Progress(report, goals, lambda: causes, 90, time)
    pursue(
        goals,
        timeout=90,
        on_reached=progress.reached,
        on_waiting=progress.waiting,
        goes_on=progress.goes_on,
        clock=time,
        sleep=lambda _: time.sleep(1),
    )
    return time.now, report.lines


@pytest.mark.parametrize(
    ("times", "is_slow", "end"),
    [
        ([math.inf], False, 90),
        ([80, 160, 240], False, 240),
        ([10, 200], False, 100),
        ([10, 200], True, 200),
        ([10, math.inf], True, 370),
    ],
)
def test_up_waits_while_there_is_progress(times: list[float], is_slow: bool, end: float) -> None:
    assert bring_up(times, is_slow=is_slow)[0] == end


def test_up_says_what_it_waits_for_and_names_the_machine_once() -> None:
    waiting = "waiting (1 to go) for goal 50: not yet"
    assert bring_up([10, 50], is_slow=True)[1] == [
        "goal 10",
        waiting,
        "warning: it is busy",
        waiting,
        "goal 50",
    ]
