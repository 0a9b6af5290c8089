"""The report of a real failure, in a browser."""

import contextlib

import pytest

from hardway.chaos.checks.expectations import decide
from hardway.chaos.running import campaign
from hardway.chaos.scenarios.schema import Scenario, Step
from hardway.simulation import images, runner, workers
from hardway.simulation.plan import LIGHT_WORK, Plan
from hardway.simulation.user.actions import Action
from kubelet.sync.probeworkers import ProbeCounter
from tests.hardway.console import contrast
from tests.hardway.console.webdriver import chromium

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver"), pytest.mark.timeout(300)]

MARKUP = "<img src=x onerror=alert(1)>"


def make_plan():
    labels = {"app": "shop"}
    probe = {"tcpSocket": {"port": 80}, "initialDelaySeconds": 3}
    pod = {"containers": [{"name": "main", "image": images.NEVER_READY, "readinessProbe": probe}]}
    template = {"metadata": {"labels": labels, "annotations": {"note": MARKUP}}, "spec": pod}
    deployment = {"spec": {"selector": {"matchLabels": labels}, "template": template}}
    actions = (Action(1, "create", "Deployment", "shop", "default", deployment, comment=MARKUP),)
    steps = (Step(2, "compact", "all"),)
    return Plan(Scenario("shop", MARKUP, "", 10, steps, work=LIGHT_WORK), 1, actions)


def test_the_page_begins_with_the_failure_and_its_writer(tmp_path, monkeypatch):
    record = ProbeCounter.record
    monkeypatch.setattr(ProbeCounter, "record", lambda counter, ok: record(counter, True))
    plan, file = make_plan(), tmp_path / "report.html"
    worker = workers.Worker(plan, lambda: runner.run_plan(plan, tmp_path / "log", print))
    with contextlib.closing(worker):
        run = worker.result()
    campaign.write_report(file, "test", [campaign.Result(run, decide(run))])

    with chromium(height=800) as page:
        page.open(file.as_uri())
        assert page.run(
            "return document.querySelector('.writer').getBoundingClientRect().bottom < innerHeight"
        )
        assert page.text(".finding").startswith("Pod default/shop-")
        assert "/kubelet" in page.text(".writer")
        assert "status.conditions[Ready].status: False → True" in page.text(".offending .details")
        assert "Probe failed" in page.text(".offending .logs")
        writers = iter(page.all(".rows > .row .who"))
        for wanted in (
            "user",
            "deployment-controller",
            "replicaset-controller",
            "scheduler",
            "fault",
            "rule",
        ):
            assert any(wanted in writer for writer in writers), wanted

        is_shown = "return document.querySelector(arguments[0]).checkVisibility()"
        assert not page.run(is_shown, ".row.action .details")
        page.click(".row.action summary")
        assert page.run(is_shown, ".row.action .details")
        assert MARKUP in page.text(".row.action .details")
        assert page.all("img") == []
        assert page.run("return document.documentElement.scrollWidth <= innerWidth")
        assert contrast.problems(page) == []
        assert page.complaints() == []
