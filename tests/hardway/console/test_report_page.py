"""The report of a chaos run in a browser of a phone's size."""

from __future__ import annotations

from pathlib import Path

import pytest

from hardway.chaos.checks.expectations import decide
from hardway.chaos.reports import report
from tests.hardway.chaos import runs
from tests.hardway.console.webdriver import chromium

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver"), pytest.mark.timeout(180)]
LABEL_HEIGHT = """
    const labels = [...document.querySelectorAll("svg text")].filter((each) => each.textContent);
    return Math.min(...labels.map((each) => each.getBoundingClientRect().height))"""
MEANINGS = """
    const cells = [...document.querySelectorAll("section > table td:nth-child(3)")];
    return cells.map((each) => each.getBoundingClientRect())"""


def test_the_timeline_and_the_checks_can_be_read_on_a_phone(tmp_path: Path) -> None:
    run, file = runs.good(expect=("writes-continue",)), tmp_path / "report.html"
    file.write_text(report.page("lab", [(run, decide(run))]))
    with chromium() as browser, browser.phone(360):
        browser.open(file.as_uri())
        assert browser.overflow() <= 0
        assert browser.run(LABEL_HEIGHT) >= 9
        boxes = browser.run(MEANINGS)
        assert boxes and all(box["width"] > 240 and box["right"] <= 360 for box in boxes)
