"""The configuration file, its effect on a verdict, and the formats for CI."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from apimachinery.userfiles import nodes
from hardway.application import reasons
from hardway.application.inputs import config, manifests
from hardway.application.inputs.config import Config, ConfigError, Pattern
from hardway.application.inputs.subject import Subject
from hardway.application.output import baseline, junit, sarif, summary, templates
from hardway.application.verdict.findings import Cause, Finding
from hardway.application.verdict.verdict import INCONCLUSIVE, PASSED, decide, warnings
from hardway.chaos.checks.observed import Remark, ServiceVersion, Stall
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.running.maintenance import workloads
from hardway.why import components
from hardway.why.chain import Ref, Step
from tests.hardway.application.records import WEB, record
from tests.hardway.application.samples import Sample, text_of

ODD_NAME = "<a>&\x1b]]>[x](1){0}: #*'\"\nb"


def load(folder: Path, text: str, encoding: str = "utf-8") -> Config:
    (folder / "chaos.yaml").write_bytes(text.encode(encoding))
    return config.load(folder / "chaos.yaml")


def subject(folder: Path, text: str = "") -> Subject:
    configured = load(folder, text)
    (folder / "app.yaml").write_text("# Source: shop/templates/a b.yaml\n" + text_of({"shop": Sample()}))
    return Subject(manifests.read([str(folder)], "shop", Path(configured.file)), None, configured)


def outage_of_three_seconds() -> Run:
    return record(Sample(replicas=1), "drain", [16, 17, 18, 19])


@pytest.mark.parametrize(
    ("text", "matches"),
    [
        ("Deployment shop/web", True),
        ("deployment/web", True),
        ("* w*", True),
        ("*", True),
        ("Deployment other/web", False),
        ("Deployment we", False),
        ("Service web", False),
    ],
)
def test_patterns(text: str, matches: bool) -> None:
    assert Pattern.parse(text).matches(WEB) == matches


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("version: 2", ":1: version: must be one of 1"),
        ("\nacept: []", ":2: acept: unknown field; did you mean accept?"),
        ("accept:\n- {finding: recreate, object: '*'}", ":2: accept[0].reason: required"),
        ("accept:\n- reason: a\n  object: '*'\n  finding: recreat", ":4: accept[0].finding: unknown finding"),
        ("outages:\n- {object: Deployment web, upTo: 1s}", "with the kind Service"),
        ("outages:\n- {object: Service web, upTo: 30}", ":2: outages[0].upTo: '30' is not a duration"),
        ("outages:\n- {object: Service web, upTo: 1s, findings: [recreat]}", "did you mean recreate?"),
        ("times:\n- {object: Deployment web}", ":2: times[0]: needs `start` or `stop`"),
    ],
)
@pytest.mark.parametrize(("newline", "encoding"), [("\n", "utf-8"), ("\r\n", "utf-8-sig")])
def test_a_wrong_entry_gets_its_line(
    tmp_path: Path, text: str, message: str, newline: str, encoding: str
) -> None:
    with pytest.raises(ConfigError, match=re.escape(message)):
        load(tmp_path, text.replace("\n", newline), encoding)


@pytest.mark.parametrize(
    ("text", "found", "unused"),
    [
        ("", ["one-replica"], 0),
        ("accept: [{finding: one-replica, object: Deployment web, reason: a}]", [], 0),
        ("accept: [{finding: recreate, object: Deployment web, reason: a}]", ["one-replica"], 1),
        ("accept: [{finding: one-replica, object: '*', reason: a, scenarios: upgrade}]", ["one-replica"], 0),
        ("outages: [{object: Service web, upTo: 4s}]", [], 0),
        ("outages: [{object: Service web, upTo: 2s}]", ["outage-too-long", "one-replica"], 0),
        ("outages: [{object: Service web, upTo: 4s, findings: one-replica}]", [], 0),
        ("outages: [{object: Service web, upTo: 4s, findings: [recreate]}]", ["one-replica"], 0),
        ("accept: [{finding: one-replica, object: '*', reason: a, diff: b}]", ["one-replica"], 1),
        ("outages: [{object: Service db, upTo: 4s}]", ["one-replica"], 1),
        ("minReady: [{object: Deployment web, pods: 1}]", ["one-replica", "too-few-ready"], 0),
        (
            "ignorePorts: [{object: Service web, port: 81}]\nexternal: [{object: Secret a}]",
            ["one-replica"],
            2,
        ),
    ],
)
def test_the_gate(tmp_path: Path, text: str, found: list[str], unused: int) -> None:
    tested = subject(tmp_path, text)
    verdict = decide(outage_of_three_seconds(), tested.config)
    assert [finding.cause.reason for finding in verdict.findings] == found
    assert len(warnings([verdict], tested)) == unused


@pytest.mark.parametrize(
    ("lost", "result"), [([16, 34, 35.5], PASSED), ([16, 40], INCONCLUSIVE), ([40], INCONCLUSIVE)]
)
def test_a_loss_without_a_cause_passes_only_as_part_of_an_allowed_outage(
    tmp_path: Path, lost: list[float], result: str
) -> None:
    run = record(Sample(replicas=1), "drain", lost)  # its only pod explains the losses until second 35
    allowing = load(tmp_path, "outages: [{object: Service web, upTo: 4s, findings: one-replica}]")
    assert decide(run, allowing).result == result


@pytest.mark.parametrize(
    ("has_service", "text", "unjudged"),
    [(True, "", [WEB]), (False, "", []), (False, "minReady: [{object: Deployment web, pods: 1}]", [WEB])],
)
def test_only_a_workload_that_must_stay_ready_needs_a_budget(
    tmp_path: Path, has_service: bool, text: str, unjudged: list[Ref]
) -> None:
    run = record(Sample(), "drain", [])
    run.strikes.append(Strike(1, "drain", ("worker-1",), 39.9, 40.0, 50.0))
    if not has_service:
        del run.application.newest.objects[run.application.requests.pop().ref]
    remarks = decide(run, load(tmp_path, text)).unjudged
    assert [remark.about for remark in remarks if remark.reason == "no-budget"] == unjudged


def test_times_become_annotations(tmp_path: Path) -> None:
    tested = subject(tmp_path, "times: [{object: '*', start: 1m}, {object: '*', container: other, stop: 1s}]")
    pod = tested.with_times().new.manifests[WEB].obj["spec"]["template"]
    behaviour = workloads.behaviour_of(pod, pod["spec"]["containers"][0], {})
    assert (behaviour.start_seconds, behaviour.stop_seconds) == (60, 0)


def test_a_written_file_accepts_all_but_danger_to_data(tmp_path: Path) -> None:
    run = outage_of_three_seconds()
    run.application.unjudged.append(Remark(WEB._replace(name=ODD_NAME), "", "custom-resource"))
    verdict = decide(run)
    verdict.findings.append(Finding(Cause("claim-deleted", WEB._replace(name=ODD_NAME), "", ""), ()))
    written = load(tmp_path, baseline.document([verdict], subject(tmp_path)))
    assert [entry.finding for entry in written.accept] == ["custom-resource"]
    assert decide(run, written).result == PASSED


def test_junit_and_sarif_keep_names_as_text(tmp_path: Path) -> None:
    run = outage_of_three_seconds()
    run.application.unjudged.append(Remark(WEB._replace(name=ODD_NAME), ODD_NAME))
    tested = subject(tmp_path, "accept: [{finding: one-replica, object: '*', reason: <b>}]")
    verdicts = [decide(run), decide(run, tested.config)]

    suites = ElementTree.fromstring(junit.document(verdicts, tested))
    counts = [[suite.get(key) for key in ("failures", "errors", "skipped")] for suite in suites]
    assert counts == [["1", "1", "0"], ["0", "1", "1"]]
    assert suites.findtext(".//error") == ODD_NAME.replace("\x1b", "\ufffd")

    (sarif_run,) = json.loads(sarif.document(verdicts, tested))["runs"]
    finding, unjudged, again = sarif_run["results"]  # the accepted finding is left out
    assert (
        finding["locations"][0]["physicalLocation"]["artifactLocation"]["uri"] == "shop/templates/a%20b.yaml"
    )
    assert r"\[x\](1){{0}}" in unjudged["message"]["text"]
    assert len({each["partialFingerprints"]["primaryLocationLineHash"] for each in (unjudged, again)}) == 2
    assert all(rule["fullDescription"] and rule["help"] for rule in sarif_run["tool"]["driver"]["rules"])


@pytest.mark.parametrize(
    ("reason", "advice"), [("custom-resource", "under `accept`"), ("", "It cannot be accepted in the")]
)
def test_sarif_says_whether_a_warning_can_be_accepted(tmp_path: Path, reason: str, advice: str) -> None:
    run = record(Sample(), "rollout", [])
    run.application.unjudged.append(Remark(WEB, "It was not tested.", reason))
    (sarif_run,) = json.loads(sarif.document([decide(run)], subject(tmp_path)))["runs"]
    (rule,) = sarif_run["tool"]["driver"]["rules"]
    assert advice in rule["help"]["text"]


TEMPLATE = """\
kind: Service
spec:
  replicas: 0
---
{{- if .Values.enabled }}
kind: Deployment
metadata:
  name: {{ include "name" . }}
spec:
  template:
    spec:
      replicas: 0
      containers:
      {{- range .Values.containers }}
      - name: web
        readinessProbe: {}
{{- end }}
  replicas: {{ .Values.replicas }}
"""


@pytest.mark.parametrize(
    ("field", "line"),
    [
        ("", 6),
        ("metadata.name", 8),
        ("spec.replicas", 18),
        ("spec.strategy", 9),
        ("spec.template.spec.containers[0]", 13),
        ("spec.template.spec.containers[0].readinessProbe", 16),
    ],
)
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_the_line_of_a_field_in_a_template(field: str, line: int, newline: str) -> None:
    assert templates.line_of(TEMPLATE.replace("\n", newline), WEB, field) == line


def test_the_line_is_that_of_the_object_with_the_kind_and_the_name() -> None:
    objects = [("Service", "web"), ("Deployment", "api"), ("Deployment", "web")]
    text = "---\n".join(f"kind: {kind}\nmetadata:\n  name: {name}\n" for kind, name in objects)
    assert templates.line_of(text, WEB, "metadata.name") == 11


def test_sarif_has_the_line_of_the_template(tmp_path: Path) -> None:
    tested = subject(tmp_path)
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/a b.yaml").write_text(TEMPLATE)
    (result,) = json.loads(sarif.document([decide(outage_of_three_seconds())], tested))["runs"][0]["results"]
    assert result["locations"][0]["physicalLocation"]["region"] == {"startLine": 18}


def test_a_pipe_is_not_read_as_a_template(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    os.mkfifo(tmp_path / "web.yaml")
    monkeypatch.setattr(nodes, "content_of", lambda path: pytest.fail("this read would never end"))
    assert templates.line_in(tmp_path / "web.yaml", WEB, "spec.replicas") == 1


def test_a_misspelt_scenario_gets_a_warning(tmp_path: Path) -> None:
    loaded = load(tmp_path, "minReady:\n- {object: '*', pods: 2, scenarios: [upgrade, maintenace]}")
    (warning,) = loaded.unknown_scenarios(["upgrade", "maintenance"])
    assert ":2: minReady[0] names the scenario 'maintenace'" in warning and "mean maintenance?" in warning


@pytest.mark.parametrize(
    ("diff", "passes", "warned"), [("", True, 1), ("17 to 18", True, 0), ("16 to 17", False, 1)]
)
def test_an_entry_accepts_only_its_change(tmp_path: Path, diff: str, passes: bool, warned: int) -> None:
    run = record(Sample(), "rollout", [])
    run.application.unjudged.append(Remark(WEB, "", "data-format", "17 to 18"))
    tested = subject(tmp_path, f"accept: [{{finding: data-format, object: '*', reason: a, diff: '{diff}'}}]")
    verdict = decide(run, tested.config)
    assert (verdict.result == PASSED, len(warnings([verdict], tested))) == (passes, warned)


def test_an_allowed_outage_does_not_cover_a_wrong_service(tmp_path: Path) -> None:
    run = record(Sample(), "upgrade", [35])
    (port,) = run.application.requests
    wrong: Any = {**port.service, "spec": {"selector": {"app": "other"}}}
    port.earlier = [ServiceVersion(30, port.service, "http"), ServiceVersion(40, wrong, "http")]
    (finding,) = decide(run, load(tmp_path, "outages: [{object: '*', upTo: 1m}]")).findings
    assert (finding.cause.reason, finding.cause.diff) == ("service-mismatch", "app=web to app=other")


@pytest.mark.parametrize(("step", "result"), [("upgrade", INCONCLUSIVE), ("rollout", PASSED)])
def test_an_accepted_stall_passes_a_rollout_but_no_upgrade(tmp_path: Path, step: str, result: str) -> None:
    run = record(Sample(), step, [])
    chain = [Step(run.application.objects[WEB], "It waits", components.SCHEDULING)]
    run.application.stalls.append(Stall(step, 29.0, WEB, chain))
    verdict = decide(run, load(tmp_path, f"accept: [{{finding: {step}-stuck, object: '*', reason: a}}]"))
    assert (verdict.result, len(verdict.accepted)) == (result, 1)


def test_the_last_lines_name_a_danger_to_data(tmp_path: Path) -> None:
    run = outage_of_three_seconds()
    run.application.unjudged.append(Remark(WEB, "It gets old data.", "data-format"))
    text = summary.as_text(decide(run), subject(tmp_path))
    assert text.index("LONGEST OUTAGE") < text.index("It gets old data.")
    assert re.fullmatch("maintenance: 1 finding, 1 not judged.* at risk: data-format.", text.splitlines()[-1])


def test_equal_findings_share_their_advice(tmp_path: Path) -> None:
    verdict = decide(outage_of_three_seconds())
    (finding,) = verdict.findings
    verdict.findings.append(Finding(finding.cause._replace(about=WEB._replace(name="api")), ()))
    text = summary.as_text(verdict, subject(tmp_path))
    assert (text.count("FINDING"), text.count(finding.cause.change)) == (1, 1)
    assert "Deployment shop/web (shop/templates/a b.yaml)" in text and "Deployment shop/api" in text


def test_the_manual_has_each_reason() -> None:
    page = (Path(__file__).parents[3] / "docs/chaos-findings.md").read_text()
    assert [reason for reason in reasons.ALL if f"`{reason}`" not in page] == []
