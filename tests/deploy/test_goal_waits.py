"""The order and the deadlines of goals, and the whole report of those that were missed."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy.access.goals import Goal, Missed, Reporter, pursue


@pytest.mark.parametrize(
    ("after", "prefers", "probed_at"),
    [("", (), [0]), ("slow", (), []), ("", ("slow",), [10]), ("", ("absent",), [0])],
)
def test_a_preferred_goal_delays_another_by_ten_seconds_at_most(
    after: str, prefers: tuple[str, ...], probed_at: list[int]
) -> None:
    sleeps, probes, reached, waiting = list[float](), list[int](), list[Goal](), list[object]()
    goal = Goal("next", lambda: probes.append(len(sleeps)), after=after, prefers=prefers)
    missed = pursue(
        [Goal("slow", lambda: "down"), goal],
        timeout=12,
        on_reached=reached.append,
        on_waiting=waiting.append,
        clock=lambda: len(sleeps),
        sleep=sleeps.append,
    )
    assert (probes, reached, len(sleeps), len(waiting)) == (probed_at, [goal] * len(probed_at), 12, 12)
    assert [each.problem for each in missed] == (["down"] if probed_at else ["down", "waits for: slow"])


def test_the_timeout_is_ignored_while_work_goes_on() -> None:
    sleeps: list[float] = []
    pursue(
        [Goal("a", lambda: "down")],
        timeout=0,
        on_reached=print,
        goes_on=lambda: len(sleeps) < 3,
        sleep=sleeps.append,
    )
    assert len(sleeps) == 3


def test_a_report_shows_one_log_of_each_unit(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    empty, absent = tmp_path / "kubelet.log", tmp_path / "etcd.log"
    empty.touch()
    Reporter().missed(
        [Missed(Goal("a", lambda: None, (empty, tmp_path / "other/kubelet.log", absent)), "down")]
    )
    logs = f"\nlast lines of {empty}:\n    (empty)\n\nlast lines of {absent}:\n    (no such file)\n"
    assert capsys.readouterr().out == f"\nNOT REACHED  a: down\n{logs}"
