"""The time line lists the differences between one reading of the cluster and the next."""

from __future__ import annotations

from typing import Any

from hardway.console.timeline import WINDOW, Timeline
from tests.hardway.console.stage import listed


def member(host: str, role: str = "follower", term: int = 1, revision: int = 1) -> dict[str, Any]:
    return {"host": host, "role": role, "term": term, "revision": revision}


def spans(timeline: Timeline, now: float, lane: str) -> list[tuple[str, float, float | None]]:
    return [
        (each["text"], each["start"], each["end"])
        for each in timeline.data(now)["spans"]
        if each["lane"] == lane
    ]


def test_a_leader_lasts_until_the_next() -> None:
    timeline = Timeline()
    timeline.members(1, [member("a", "leader"), member("b")], "a")
    timeline.members(2, [member("a", "leader"), member("b")], "a")
    timeline.members(3, [{"host": "a", "role": "unreachable"}, member("b", "no leader")], "a")
    timeline.members(4, [{"host": "a", "role": "unreachable"}, member("b", "leader", 2)], "a")
    assert spans(timeline, 5, "leader") == [
        ("a leads term 1", 1, 3),
        ("no leader", 3, 4),
        ("b leads term 2", 4, None),
    ]
    assert spans(timeline, 5, "etcd") == [("a silent", 3, None)]


def test_a_deposed_leader_that_has_not_noticed_is_not_the_leader() -> None:
    timeline = Timeline()
    timeline.members(1, [member("a", "leader", 1), member("b", "leader", 2)], "a")
    assert spans(timeline, 1, "leader") == [("b leads term 2", 1, None)]


def test_there_is_no_leader_only_if_the_members_say_so() -> None:
    timeline, silent = Timeline(), {"host": "a", "role": "unreachable"}
    timeline.members(1, [silent, member("b"), member("c")], "a")
    timeline.members(2, [silent, member("b", "no leader"), member("c")], "b")
    timeline.members(3, [silent, member("b", "no leader", 2), member("c")], "b")
    # `b` has won, but its own next result has not arrived yet.
    timeline.members(4, [silent, member("b", "no leader", 2), member("c", term=2)], "c")
    assert spans(timeline, 5, "leader") == [("no leader", 3, 4)]


def test_rates_are_revisions_over_time_and_silence_is_no_rate() -> None:
    timeline = Timeline()
    timeline.members(10, [member("a", "leader", revision=100), member("b", revision=90)], "a")
    timeline.members(11, [member("a", "leader", revision=105), member("b", revision=104)], "a")
    timeline.members(12, [{"host": "a", "role": "unreachable"}], "a")
    timeline.members(13, [member("a", "leader", revision=145)], "a")
    assert timeline.data(13)["rates"] == [[10, 11, 5.0]]


def test_delayed_observations_and_a_lagging_follower_give_no_peak() -> None:
    timeline = Timeline()
    timeline.members(10, [member("a", "leader", revision=100)], "a")
    timeline.members(10.001, [member("a", "leader", revision=110)], "a")
    timeline.members(11, [member("a", "leader", revision=110), member("b", revision=5)], "b")
    timeline.members(12, [member("a", "leader", revision=120)], "a")
    assert timeline.data(12)["rates"] == [[10, 12, 10.0]]


def test_what_was_not_observed_is_not_drawn() -> None:
    timeline = Timeline()
    timeline.members(10, [member("a", "leader", revision=100)], "a")
    timeline.members(40, [member("a", "leader", revision=130)], "a")  # the console was suspended
    timeline.members(41, [{"host": "a", "role": "unreachable"}], "a")
    assert timeline.data(42)["rates"] == []
    assert spans(timeline, 42, "leader") == [("a leads term 1", 10, 41)]


def test_an_etcd_cluster_restored_from_a_backup_gives_no_negative_rate() -> None:
    timeline = Timeline()
    timeline.members(10, [member("a", "leader", revision=100)], "a")
    timeline.members(11, [member("a", "leader", revision=40)], "a")
    timeline.members(12, [member("a", "leader", revision=42)], "a")
    assert timeline.data(12)["rates"] == [[11, 12, 2.0]]


def test_hosts_and_units_and_nodes_and_the_api() -> None:
    timeline = Timeline()
    running, failed = (
        {"name": "etcdlite", "state": "running", "works": True},
        {"name": "etcdlite", "state": "waiting", "works": False},
    )
    timeline.hosts(1, [{"name": "a", "up": True, "units": [running]}])
    timeline.hosts(2, [{"name": "a", "up": True, "units": [failed]}])
    timeline.hosts(3, [{"name": "a", "up": False, "units": []}])
    assert spans(timeline, 3, "hosts") == [("a: etcdlite waiting", 2, 3), ("a off", 3, None)]
    timeline.nodes(4, [{"name": "w", "ready": False}])
    timeline.nodes(5, [{"name": "w", "ready": True}])
    assert spans(timeline, 5, "nodes") == [("w not ready", 4, 5)]
    timeline.api(6, "503")
    timeline.api(7, "")
    assert spans(timeline, 7, "api") == [("API unavailable", 6, 7)]


def test_faults_last_as_long_as_they_are_active() -> None:
    timeline = Timeline()
    timeline.faults(1, [listed("pause", "a/etcdlite", 1)])
    timeline.faults(2, [])
    timeline.moment(3, "faults", "kill b/etcdlite")
    assert spans(timeline, 3, "faults") == [("pause a/etcdlite", 1, 2), ("kill b/etcdlite", 3, 3)]


def test_what_ended_before_the_window_is_gone() -> None:
    timeline = Timeline()
    timeline.api(1, "503")
    timeline.api(2, "")
    timeline.members(1, [member("a", "leader", revision=1)], "a")
    timeline.members(2, [member("a", "leader", revision=2)], "a")
    later = 3 + WINDOW
    assert spans(timeline, later, "api") == []
    assert spans(timeline, later, "leader") == [("a leads term 1", 1, None)]
    assert timeline.data(later)["rates"] == []


def test_each_injected_fault_is_in_its_lane_once() -> None:
    timeline = Timeline()
    timeline.faults(1, [], injected="kill a/etcdlite")
    timeline.faults(2, [listed("pause", "b", 2) | {"settings": "a=1"}], injected="pause b")
    assert [(span.text, span.end) for span in timeline.spans] == [
        ("kill a/etcdlite", 1),
        ("pause b a=1", None),
    ]


def test_a_slow_injection_is_in_its_lane_once() -> None:
    timeline = Timeline()
    timeline.faults(1, [listed("power-on", "a", 1)])
    timeline.faults(9, [], injected="power-on a")
    assert spans(timeline, 9, "faults") == [("power-on a", 1, 9)]
