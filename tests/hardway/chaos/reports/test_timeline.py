"""Each shape of the timeline lies at its time and in its lane, and says what it means."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple
from xml.etree import ElementTree

import pytest

from hardway.chaos.checks.deployments import Look
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.record import CpuSample, Sample, Simulated
from hardway.chaos.reports import timeline
from tests.hardway.chaos import runs

SCALE = 10  # pixels for each second


class Box(NamedTuple):
    kind: str
    title: str
    start: float
    end: float
    top: float
    height: float


class Drawing:
    def __init__(self, run):
        self.root = ElementTree.fromstring(timeline.draw(run))
        self.texts = {each.text: each for each in self.root.iter("text")}
        self.lanes = [each.text for each in self.root.iter("text") if each.get("class") == "name"]

    def boxes(self, *kinds, title=""):
        found = []
        for each in self.root.iter("rect"):
            x, y, width, height = (float(each.get(name)) for name in ("x", "y", "width", "height"))
            start, end = (round(1 + (edge - timeline.LEFT) / SCALE, 2) for edge in (x, x + width))
            found.append(Box(each.get("class"), each.findtext("title", ""), start, end, y, height))
        return [
            each for each in found if (not kinds or each.kind.split()[0] in kinds) and title in each.title
        ]

    def spans(self, *kinds, title=""):
        return [each[:4] for each in self.boxes(*kinds, title=title)]

    def is_level(self, box, text):
        return box.top < float(self.texts[text].get("y")) <= box.top + box.height


@pytest.fixture
def run():
    return replace(runs.quiet(), start=1.0, end=1 + (timeline.WIDTH - timeline.LEFT - timeline.RIGHT) / SCALE)


def test_faults_lie_at_their_times_and_their_labels_never_overlap(run):
    runs.fault(run, "kill", "c0", 11, 31)
    runs.fault(run, "kill", "c1", 21, 21)
    runs.fault(run, "kill", "c2", 25, 26).error = "it has failed"
    runs.fault(run, "kill", " ".join(f"worker-{number}" for number in range(12)), 81, 82)
    drawing = Drawing(run)
    bars = drawing.boxes("fault", "failed")
    assert [each[2:4] for each in bars] == [(11, 31), (21, 21.3), (25, 26), (81, 82)]
    assert [each.kind for each in bars] == ["fault", "fault", "failed", "fault"]
    assert [each[2:4] for each in drawing.boxes("band")] == [(11, 31), (21, 21.3), (81, 82)]
    labels = ["kill c0 (20.0 s)", "kill c1 (0.0 s)", "kill c2 (failed)", "kill 12 targets (1.0 s)"]
    assert all(map(drawing.is_level, bars, labels, strict=True))
    assert [each.top - bars[0].top for each in bars] == [0, 20, 40, 0]
    lefts = [float(drawing.texts[each].get("x")) for each in labels]
    assert lefts == [255, 355, 395, timeline.WIDTH - timeline.LETTER * len(labels[-1])]
    assert bars[2].top + bars[2].height < float(drawing.texts["leader"].get("y")) - 13


def test_a_leader_gets_the_longest_label_that_fits(run):
    reigns = [
        ("old-0", 0, 0.5),
        ("ctrl-0", 1, 21),
        ("ctrl-1", 21, 27),
        ("ctrl-2", 27, 31),
        ("ctrl-3", 31, 31),
    ]
    run.samples = [Sample(at, host, 1, term, 0) for term, (host, *times) in enumerate(reigns) for at in times]
    drawing = Drawing(run)
    bars = drawing.boxes("leader")
    assert [(each.kind[-1], each.start, each.end) for each in bars] == [
        ("1", 1, 20.9),
        ("0", 21, 26.9),
        ("1", 27, 30.9),
        ("0", 31, 31.2),
    ]
    labels = [each.text for each in drawing.root.iter("text") if each.get("class") == "on"]
    assert labels == ["ctrl-0, term 1", "ctrl-1", "…-2"]
    assert all(map(drawing.is_level, bars[:3], labels, strict=True))
    assert drawing.is_level(bars[0], "leader")


def test_each_member_and_each_worker_has_a_row_of_its_own(run):
    run.members = ("c0", "thirteen-long", "fourteen-longs")
    roles = [(0, -2), (1, -1), (2, 0), (3, -2), (5, 1), (6, -2)]
    run.samples = [Sample(at, "thirteen-long", role, 1, 0) for at, role in roles] + [Sample(4, "c0", 0, 1, 0)]
    run.service.responses = [(at, "w1", at != 4) for at in (0, 0.5, 1, 2, 4)] + [(3, "w0", True)]
    drawing = Drawing(run)
    assert drawing.spans(title="thirteen-long: ") == [
        ("warn", "thirteen-long: without a leader", 1, 2),
        ("bad", "thirteen-long: silent", 3, 5),
    ]
    assert drawing.spans(title="w1") == [
        ("good", "w1: responded", 1, 1),
        ("good", "w1: responded", 1, 2),
        ("bad", "w1: no response", 2, 4),
    ]
    rows = [each for each in drawing.boxes("good") if not each.title]
    assert all(map(drawing.is_level, rows, ["c0", "thirteen-long", "…urteen-longs"], strict=True))
    assert [each.top - above.top - above.height for above, each in pairwise(rows)] == [2, 2]
    assert {each[4:] for each in drawing.boxes(title="thirteen-long: ")} == {rows[1][4:]}
    assert all(
        drawing.is_level(each, "w1") and each.height == rows[0].height for each in drawing.boxes(title="w1")
    )
    assert drawing.boxes(title="w0") == []


def test_the_deployment_is_as_tall_as_its_share_of_ready_pods(run):
    pods = {f"p{number}": "w0" for number in range(4)}
    counts = [(0, 0), (0.5, 3), (1, 3), (2, 4), (3, 1), (4, 3), (5, None), (6, 3), (7, 3)]
    run.service.looks = [
        Look(at, 0, None if count is None else dict(list(pods.items())[:count])) for at, count in counts
    ]
    drawing = Drawing(run)
    bars = drawing.boxes(title="pods ready")
    assert [(each.kind, each.start, round(each.height)) for each in bars] == [
        ("good", 1, 32),
        ("good", 1, 32),
        ("good", 2, 32),
        ("warn", 3, 11),
        ("good", 6, 32),
    ]
    assert len({round(each.top + each.height) for each in bars}) == 1
    assert [each[2:4] for each in drawing.boxes("unknown")] == [(4, 5), (5, 6)]


def test_errors_and_writes_are_counted_in_bins(run):
    run.counters.failed_at = [0.9, 1, 3.1, 3.2, run.end, 99]
    run.etcd.calls = [runs.put(5)] * 4
    for _ in range(2):
        run.counters.acknowledge("key", 1, 7, 7.2)
    drawing = Drawing(run)
    assert [(each.title, each.start, each.height) for each in drawing.boxes(title="failed requests")] == [
        ("1 failed requests at 0.0 s", 1, 16),
        ("2 failed requests at 2.0 s", 3, 32),
        ("1 failed requests at 83.0 s", 84, 16),
    ]
    assert {"4 total", "to 8/s"} <= drawing.texts.keys()
    peaks = {}
    for line in drawing.root.iter("polyline"):
        points = [tuple(map(float, each.split(","))) for each in line.get("points").split()]
        x, y = min(points, key=lambda point: point[1])
        peaks[line.get("class")] = (1 + (x - timeline.LEFT) / SCALE, points[0][1] - y, len(points))
    assert peaks == {"line etcd": (5.25, timeline.LANE, 166), "line api": (7.25, timeline.LANE / 2, 166)}


@pytest.mark.parametrize(("pause", "most"), [(0.2, "to 2/s"), (0.25, "to 1/s"), (2, "to 0.2/s")])
def test_a_light_load_gets_wider_bins(run, pause, most):
    run.scenario = replace(run.scenario, work=replace(run.scenario.work, pause=pause))
    assert most in Drawing(run).texts


@pytest.mark.parametrize(
    ("seconds", "marks"), [(0.2, [0, 1]), (12, range(13)), (12.5, range(0, 13, 2)), (83, range(0, 81, 10))]
)
def test_the_axis_has_at_most_a_dozen_steps(run, seconds, marks):
    drawing = Drawing(replace(run, end=run.start + seconds))
    labels = [each for each in drawing.root.iter("text") if each.get("text-anchor") == "middle"]
    assert [each.text for each in labels] == [f"{mark} s" for mark in marks]
    assert {each.get("x") for each in labels} == {each.get("x1") for each in drawing.root.iter("line")}


@pytest.mark.parametrize(("at", "anchor"), [(11, "start"), (71, "end")])
def test_a_simulated_run_shows_its_actions_and_its_first_violation(run, at, anchor):
    usual = ["faults", "leader", "members", "writes", "errors", "Deployment", "Service"]
    assert Drawing(run).lanes == Drawing(replace(run, simulated=Simulated())).lanes == usual
    violations = [Violation("quiet", "it is loud", at=at), Violation("later", "too", at=80)]
    run.simulated = Simulated(actions=[(5, "scale")], violations=violations)
    drawing = Drawing(run)
    assert drawing.lanes == ["faults", "actions", *usual[1:], "violation"]
    assert drawing.spans("action") == [("action", "4.0 s: scale", 5, 5.2)]
    (line,) = drawing.boxes("bad")
    assert (line.title, line.start, line.top) == ("it is loud", at - 0.1, 0)
    assert (drawing.texts["quiet"].get("text-anchor"), drawing.is_level(line, "quiet")) == (anchor, True)


def test_only_starvation_during_the_run_gets_a_lane(run):
    run.cpu = [CpuSample(-9, 1, ran=0.3, waited=99.7)]
    assert "too little CPU" not in Drawing(run).lanes
    run.cpu.append(CpuSample(4, 16, ran=0.3, waited=99.7))
    assert [each[2:4] for each in Drawing(run).boxes(title="threads")] == [(1, 1.2), (4, 16)]


def test_a_run_needs_a_start_and_an_end_for_a_picture(run):
    assert timeline.draw(replace(run, start=0)) == timeline.draw(replace(run, end=0)) == ""
    assert timeline.rows_of([(0, 10), (10, 20)]) == [0, 0]
