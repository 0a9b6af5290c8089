"""The HTML report is well formed, loads nothing from outside, and shows the events of the run."""

from __future__ import annotations

import re
from html.parser import HTMLParser
from xml.etree import ElementTree

from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import CpuSample, Strike
from hardway.chaos.reports import report, timeline
from tests.hardway.chaos import runs

VOID = {"meta", "br", "link", "img"}


class Nesting(HTMLParser):
    """Every tag that is opened is closed, in order."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []

    def handle_starttag(self, tag: str, attrs: object) -> None:
        if tag not in VOID:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


def test_the_page_is_whole_and_offline() -> None:
    run = runs.good(expect=("writes-continue",))
    run.counters.failed_at = [6.0, 7.0]
    page = report.page("lab", [(run, decide(run))])
    nesting = Nesting()
    nesting.feed(page)
    assert nesting.open == []
    assert "0 violations: everything held" in page
    assert "hardway chaos run good --seed 7" in page
    assert not re.search(r"https?://|src=|<script|<link|@import|url\(", page)
    assert "prefers-color-scheme: dark" in page


def test_what_was_not_judged_has_not_held() -> None:
    run = runs.good(expect=("no-quorum-no-write",))
    page = report.page("lab", [(run, decide(run))])
    assert "0 violations, 1 expectation not judged" in page
    assert "Not judged: no fault was certain to break the quorum" in page
    assert "everything held" not in page


def test_the_legend_explains_each_colour_of_the_picture() -> None:
    run = runs.good()
    classes = set(" ".join(re.findall(r'<rect class="([^"]*)"', timeline.draw(run))).split())
    fills = dict(re.findall(r"svg \.(\w+) \{ fill: var\((--[\w-]+)\)", report.page("lab", [])))
    used = {fills[name] for name in classes & fills.keys()}
    assert used - {"--band"} <= {colour for colour, _ in report.LEGEND}
    assert fills["reign0"] == "--leader"


def test_violations_are_spelt_out_and_escaped() -> None:
    run = runs.good()
    run.bindings.append((104, "<b>", "w0"))
    run.bindings.append((105, "<b>", "w1"))
    page = report.page("lab", [(run, decide(run))])
    assert "1 violation<" in page
    assert "pod &lt;b&gt;: bound to w0, then w1" in page
    assert "<b>" not in page


def test_the_picture_is_xml_with_every_lane() -> None:
    run = runs.good()
    picture = timeline.draw(run)
    root = ElementTree.fromstring(picture)
    texts = [element.text for element in root.iter() if element.tag.endswith("text")]
    lanes = (
        "faults",
        "leader",
        "members",
        "writes",
        "errors",
        "Deployment",
        "Service",
        "partition c0 (5.1 s)",
    )
    assert {*lanes, *runs.MEMBERS, *runs.WORKERS} <= set(texts)
    titles = [element.text or "" for element in root.iter() if element.tag.endswith("title")]
    assert "c1 leads in term 3" in titles
    assert "partition c0: 4.4 s to 9.5 s" in titles


def test_a_fault_has_its_parameters_and_lasts_until_it_is_undone() -> None:
    run = runs.good()
    run.strikes[0].parameters = {"from": "c1", "percent": 1.0}
    run.strikes[0].undone = 24.9
    page = report.page("lab", [(run, decide(run))])
    assert ">partition c0 --from c1 --percent 1 (20.0 s)<" in page
    row = page.partition("--percent 1 --for 5s")[2].partition("</tr>")[0]
    assert re.findall(r"[\d.]+ s", row) == ["0.1 s", "5.0 s", "14.9 s", "20.0 s"]


def test_an_outage_is_shown_at_its_own_time() -> None:
    run = runs.good()
    run.service.responses = [(at, worker, not 6 <= at <= 9) for at, worker, _ in run.service.responses]
    assert "failed at 8.500 s" in report.page("lab", [(run, decide(run))])


def test_starvation_has_a_lane() -> None:
    run = runs.good()
    assert "CPU" not in timeline.draw(run)
    run.cpu = [CpuSample(4, 16, ran=0.3, waited=99.7)]
    assert "too little CPU" in timeline.draw(run)


def test_no_run_no_picture() -> None:
    run = runs.good()
    run.start = run.end = 0.0
    assert timeline.draw(run) == ""


def test_labels_do_not_lie_on_one_another() -> None:
    assert timeline.rows_of([(0, 10), (5, 15), (11, 20), (12, 13)]) == [0, 1, 0, 2]


def test_histogram() -> None:
    assert timeline.histogram([0.1, 0.2, 0.7, 9.0, -1.0], 0.0, 1.0) == [2, 1, 0]


def test_a_strike_outside_the_picture_is_kept_inside() -> None:
    run = runs.good()
    run.strikes.append(Strike(1, "kill", ("c2/etcdlite",), -3.0, -3.0, 99.0))
    root = ElementTree.fromstring(timeline.draw(run))
    for element in root.iter():
        if element.tag.endswith("rect"):
            assert float(element.get("x", "0")) + float(element.get("width", "0")) <= timeline.WIDTH + 1
