"""The text, JSON, JUnit, SARIF, HTML and configuration that one verdict produces."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml

from hardway.application.inputs import manifests
from hardway.application.inputs.subject import Subject
from hardway.application.output import baseline, data, junit, page, sarif, summary
from hardway.application.verdict.findings import Cause, Finding
from hardway.application.verdict.verdict import Accepted, Verdict, decide, warnings
from hardway.chaos.checks.observed import Remark, Snapshot, Stall
from hardway.chaos.checks.record import PathGap
from tests.hardway.application.cases import Case, in_shop, rows, version
from tests.hardway.application.records import WEB

OTHER = WEB._replace(name="other")
SERVICE = Case().service_ref
ENTRY = Case().configured(accept={"finding": "recreate"}).config.accept[0]
MANIFEST = "\napiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  replicas: 1\n"


def finding(reason: str = "recreate", *, endless: bool = False, **fields: Any) -> Finding:
    return Finding(
        Cause(reason, WEB, "Why.", "Fix.", "spec.replicas")._replace(**fields), ("Seen.",), endless
    )


def verdict(*items: Finding | Remark | Accepted, case: Case | None = None) -> Verdict:
    findings, unjudged, accepted = (
        [each for each in items if isinstance(each, kind)] for kind in (Finding, Remark, Accepted)
    )
    return Verdict((case or Case("drain", 16, 17.5)).run, [], [], findings, unjudged, accepted)


@pytest.fixture
def subject(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Subject:
    monkeypatch.chdir(tmp_path)
    Path("app.yaml").write_text(MANIFEST)
    return Subject(manifests.read(["app.yaml"], "shop"))


LOST = "2 of 100 requests were lost."
HEADLINES = {
    "passed": ((), f"passed. {LOST} The application recovered."),
    "not judged": ((Remark(None, ""),), f"no conclusion. {LOST} The application recovered."),
    "a finding": ((finding(),), f"1 finding. {LOST} The application recovered."),
    "all kinds": (
        (finding(), Remark(None, ""), Accepted(Remark(WEB, ""), ENTRY)),
        f"1 finding, 1 not judged, 1 accepted. {LOST} The application recovered.",
    ),
    "lost data": (
        (finding(), Accepted(finding("claim-deleted"), ENTRY)),
        f"1 finding, 1 accepted. {LOST} The pods recovered, but some of their data did not.",
    ),
    "an endless outage": (
        (finding(), finding(endless=True)),
        f"2 findings. {LOST} The application recovered only after the rollback.",
    ),
}


@pytest.mark.parametrize(("items", "text"), list(HEADLINES.values()), ids=list(HEADLINES))
def test_the_headline(items: Any, text: str) -> None:
    assert summary.headline(verdict(*items)) == f"maintenance: {text}"


@pytest.mark.parametrize(
    ("recovered", "end"),
    [(None, ""), (False, " 0 of 100 requests were lost. The application did not fully recover.")],
)
def test_the_headline_of_a_run_that_did_not_recover(recovered: bool | None, end: str) -> None:
    assert (
        summary.headline(verdict(case=Case().set("observed.recovered", recovered)))
        == f"maintenance: passed.{end}"
    )


def test_the_text_ends_with_the_reasons_for_the_failure(subject: Subject) -> None:
    items = (
        finding(assumed="Guess."),
        finding(about=OTHER, text="Else."),
        finding("one-node"),
        Remark(WEB, "Unsure.", "data-format", "1 to 2"),
        Accepted(finding(), ENTRY),
    )
    whole = replace(
        verdict(*items),
        notes=[Remark(WEB, "Note.", "hidden"), Remark(OTHER, "Note.", "hidden")],
        assumptions=["Assumed."],
    )
    assert [" ".join(line.split()) for line in summary.as_text(whole, subject).splitlines() if line][:-1] == [
        *("Assumptions:", "Assumed."),
        *("Notes:", "Deployment shop/web, Deployment shop/other: Note."),
        *("Accepted:", "recreate: Deployment shop/web: Known."),
        *("WORKLOAD PODS FEWEST READY", "Deployment shop/web 2 1"),
        *("SERVICE PORT REQUESTS LOST LONGEST OUTAGE", "shop/web 80 100 2 1.5 s"),
        *("Not judged:", "data-format: Deployment shop/web: Unsure. (`diff: 1 to 2`)"),
        "FINDING recreate: 2 times",
        *("in Deployment shop/web (app.yaml:6)", "seen Seen.", "assumed Guess.", "cause Why."),
        *("in Deployment shop/other", "seen Seen.", "cause Else."),
        "change Fix.",
        *("FINDING one-node: Deployment shop/web (app.yaml:6)", "seen Seen.", "cause Why.", "change Fix."),
    ]


def test_a_run_that_never_started_shows_no_tables_assumptions_or_timeline(subject: Subject) -> None:
    unstarted = replace(
        verdict(case=Case().set("run.start", 0).set("observed.requests", [])), assumptions=["Assumed."]
    )
    assert (summary.sections(unstarted), summary.tables(unstarted.run)) == ([], [])
    assert "<svg" not in page.draw("Title", [unstarted], subject)
    assert summary.rows(Case().run) == [("shop/web", "80", "100", "0", "-")]


def test_the_fields_for_scripts(subject: Subject) -> None:
    items = (
        finding(),
        Remark(None, "Unsure."),
        Accepted(finding(about=OTHER), ENTRY),
        Accepted(Remark(WEB, "Odd.", "quorum", "d"), ENTRY),
    )
    found = data.from_verdict(verdict(*items), subject)
    first = {
        "reason": "recreate",
        "object": WEB.data(),
        "file": "app.yaml",
        "line": 6,
        "template": None,
        "seen": ["Seen."],
        "assumed": None,
        "cause": "Why.",
        "change": "Fix.",
        "diff": None,
    }
    assert found["findings"] == [first]
    assert found["accepted"] == [
        first | {"object": OTHER.data(), "file": None, "line": None, "justification": "Known."},
        {"reason": "quorum", "object": WEB.data(), "message": "Odd.", "diff": "d", "justification": "Known."},
    ]
    assert found["notJudged"] == [{"reason": None, "object": None, "message": "Unsure.", "diff": None}]
    assert found["faults"] == [
        {"fault": "drain", "targets": ["worker-0"], "at": 8.9, "seconds": 20.1, "error": None}
    ]
    assert found["workloads"] == [{"object": WEB.data(), "pods": 2, "fewestReady": 1}]


def test_junit_has_a_uniquely_named_case_for_each_item(subject: Subject) -> None:
    verdicts = [
        verdict(finding(), finding(), Remark(None, "Unsure."), Accepted(finding(about=OTHER), ENTRY)),
        verdict(),
    ]
    failed, passed = ElementTree.fromstring(junit.document(verdicts, subject))
    assert [
        (case.get("name"), case.get("file"), [each.tag for each in case]) for case in (*failed, *passed)
    ] == [
        ("recreate: Deployment shop/web", "app.yaml", ["failure"]),
        ("recreate: Deployment shop/web (2)", "app.yaml", ["failure"]),
        ("not judged: the run", None, ["error"]),
        ("recreate: Deployment shop/other", None, ["skipped"]),
        ("Deployment shop/web", None, []),
    ]
    assert failed.attrib == {
        "name": "maintenance",
        "tests": "4",
        "failures": "2",
        "errors": "1",
        "skipped": "1",
    }


def test_sarif_points_to_the_field_or_else_to_the_first_object(subject: Subject, tmp_path: Path) -> None:
    verdicts = [
        verdict(finding(), finding(), finding(about=OTHER), Remark(None, "Unsure.")),
        verdict(case=Case().set("run.broken", "Crash.")),
    ]
    absolute = Subject(manifests.read([str(tmp_path)], "shop"))
    (run,) = json.loads(sarif.document(verdicts, absolute))["runs"]
    places = [each["locations"][0]["physicalLocation"] for each in run["results"]]
    assert [(each["artifactLocation"]["uri"], each["region"]["startLine"]) for each in places] == [
        ("app.yaml", line) for line in (6, 6, 2, 2)
    ]
    assert [each["partialFingerprints"]["primaryLocationLineHash"][-2:] for each in run["results"]] == [
        ":1",
        ":2",
        ":1",
        ":1",
    ]
    assert run["invocations"] == [{"executionSuccessful": False}]
    (run,) = json.loads(sarif.document(verdicts[:1], Subject(manifests.Application())))["runs"]
    assert [each["locations"] for each in run["results"]] == [[]] * 4


def test_the_page_shows_findings_tables_outages_and_each_phase_of_a_pod(subject: Subject) -> None:
    case = Case("drain", 16, 17.5).set("old.pod.metadata.name", "old").set("pods.1.pod.spec.nodeName", "")
    html = page.draw("Title", [verdict(finding(), Remark(None, "Not `sure`."), case=case)], subject)
    for part in (
        '<h2 class="violated">maintenance: 1 finding',
        "<h3>recreate: Deployment shop/web (app.yaml:6)</h3><table><tr><td>seen</td><td>Seen.</td></tr>",
        "<tr><td>Deployment shop/web</td><td>2</td><td>1</td></tr>",
        "<h3>Not judged</h3><ul><li>Not <code>sure</code>.</li></ul>",
        "drain worker-0",
    ):
        assert part in html
    bars = re.findall(r'<rect[^>]*class="(good|warn|bad)"[^>]*><title>([^<]*)', html)
    assert [bar for bar in bars if "drain" not in bar[1]] == [
        ("good", "Service shop/web, port 80"),
        ("bad", "Service shop/web lost requests for 1.5 s"),
        *(("good", "old on worker-0"), ("warn", "old on worker-0")),
        *(("warn", "web on worker-1"), ("good", "web on worker-1")),
    ]
    assert '<h2 class="held">' in page.draw("Title", [verdict()], subject)


@pytest.mark.parametrize(
    ("name", "label"), [("a" * 12, "a" * 12 + ":80"), ("a" * 13, "…" + "a" * 11 + ":80")]
)
def test_a_long_label_loses_its_start(subject: Subject, name: str, label: str) -> None:
    assert f">{label}<" in page.draw(
        "", [verdict(case=Case().set("port.service.metadata.name", name))], subject
    )


def test_a_written_configuration_limits_outages_and_accepts_the_rest(subject: Subject) -> None:
    items = (
        *(
            finding("recreate"),
            finding("one-replica"),
            finding("one-node", diff="d"),
            finding("service-mismatch", endless=True),
        ),
        *(
            Remark(SERVICE, "", "stop-time"),
            Remark(OTHER, "", "stop-time"),
            Remark(SERVICE, "", "no-requests"),
        ),
        *(Remark(WEB, "No reason."), Remark(None, "", "quorum")),
    )
    written = yaml.safe_load(baseline.document([verdict(*items)], subject))
    assert [(each["object"], each["upTo"], each["findings"]) for each in written["outages"]] == [
        ("Service shop/web", "10s", ["recreate", "one-replica", "stop-time"])
    ]
    assert [(each["finding"], each["object"], each.get("diff")) for each in written["accept"]] == [
        ("one-node", "Deployment shop/web", "d"),
        ("stop-time", "Deployment shop/other", None),
        ("no-requests", "Service shop/web", None),
    ]


def stopped(step: str) -> Case:
    case = Case()
    case.observed.snapshots.append(
        Snapshot(step, 10, case.snapshot.objects, case.snapshot.pods, is_complete=False)
    )
    return case


@rows(
    {
        "a broken run": Case()
        .set("run.broken", "Crash.")
        .set("port.sent", 0)
        .gives("1", "The run stopped: Crash."),
        "no request in a run that never started": Case().set("run.start", 0).set("port.sent", 0).gives("0"),
        "a finding says more than a gap": Case("drain", 17, replicas=1).set("port.sent", 0).gives("0"),
        "an upgrade that stopped": stopped("upgrade").gives("1", "The upgrade stopped"),
        "a rollback that stopped": stopped("rollback").gives("0"),
        "a complete upgrade": Case().then().gives("0"),
        "an accepted Job": Case()
        .set("observed.stalls", [Stall("job", 1, WEB, [])])
        .configured(accept={"finding": "not-started"})
        .gives("0"),
        "a port that never served again": Case("power-off", 17)
        .set("port.unserved_at", 20)
        .gives("1", "did not recover before the rollback"),
    }
)
def test_the_number_of_gaps_in_a_verdict(case: Case) -> None:
    unjudged = decide(case.run, case.config).unjudged
    case.compare(str(len(unjudged)), str(unjudged))


@pytest.mark.parametrize(
    ("entries", "unused"),
    [
        ({"minReady": {"pods": 1}}, False),
        ({"minReady": {"pods": 1, "object": "Deployment other"}}, True),
        ({"minReady": {"pods": 1, "object": "* key"}}, True),
        ({"times": {"start": "1s", "object": "Deployment other"}}, True),
        ({"times": {"start": "1s", "object": "* job"}}, True),
        ({"outages": {"upTo": "1s", "object": "Service other"}}, True),
        ({"outages": {"upTo": "1s", "object": "* key"}}, True),
        ({"ignorePorts": {"port": "80"}}, False),
        ({"ignorePorts": {"port": "80", "object": "Service other"}}, True),
        ({"external": {}}, True),
    ],
)
def test_an_entry_that_matches_no_object_of_its_kind_gets_a_warning(entries: Any, unused: bool) -> None:
    case = Case().configured(**entries).add(in_shop("v1", "Secret", "key"))
    job = in_shop("batch/v1", "Job", "job", spec=case.workload["spec"])
    subject = Subject(version(*case.snapshot.objects.values(), job), config=case.config)
    assert len(warnings([verdict(case=case)], subject)) == unused
    case.run.path_gaps.append(PathGap("worker-0", "worker-1", "IPv4", list(range(40, 50))))
    assert warnings([verdict(case=case)], subject) == [], "no entry can match if the testbed has failed"
