"""The explanation of a violation, from small journals."""

import pytest

from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.journal import Journal, LogLine, UserAction, Write
from hardway.chaos.checks.record import CheckResult, Simulated
from hardway.chaos.reports import report
from hardway.chaos.reports.failure import changes, rows
from tests.hardway.chaos import runs


def make(kind, name, owner="", **spec):
    metadata = {"name": name, "uid": name, "labels": {"app": name}}
    if kind != "Node":
        metadata["namespace"] = "n"
    if owner:
        metadata["ownerReferences"] = [{"uid": owner}]
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}


def journal_of(objects):
    """The object number N is created at the time and the revision N."""
    journal = Journal()
    for number, obj in enumerate(objects, 1):
        journal.add_write(Write(number, number, None, obj, f"writer {number}"))
    return journal


CLUSTER = [
    make("Node", "w0"),
    make("ReplicationController", "web"),
    make("Pod", "web-a", "web", nodeName="w0"),
    {**make("Pod", "web-b", "web", nodeName="w1"), "status": {"podIP": "10.0.0.4"}},
    make("PersistentVolumeClaim", "data"),
    make("Pod", "db", nodeName="w0", volumes=[{"persistentVolumeClaim": {"claimName": "data"}}]),
    make("Service", "front", selector={"app": "db"}),
    {**make("Event", "e"), "involvedObject": {"kind": "Service", "namespace": "n", "name": "front"}},
    {**make("Service", "custom", "custom"), "apiVersion": "example.com/v1", "spec": "anything"},
    make("Lease", "heartbeat", "w0"),
]


@pytest.mark.parametrize(
    ("text", "revisions"),
    [
        ("Pod n/web-b is wrong.", [2, 3, 4]),
        ("ReplicationController n/web, alas", [2, 3, 4]),
        ("Pod n/db waits", [1, 5, 6]),
        ("Pod n/db does not fit w0", [1, 3, 5, 6]),
        ("Service n/front lacks an endpoint", [6, 7, 8]),
        ("Service n/custom owns itself", [9]),
        ("no rule leads to 10.0.0.4:80", [2, 3, 4]),
        ("Node w0 was given up", [1, 3, 6, 10]),
        ("a member is behind", []),
    ],
)
def test_the_timeline_has_the_objects_concerned(text, revisions):
    explanation = rows.explain(runs.good(), journal_of(CLUSTER), Violation("rule", text, at=20))
    assert [row.revision for row in explanation.rows if row.revision] == revisions


def test_the_timeline_is_in_order_and_ends_at_the_violation():
    journal = journal_of(CLUSTER)
    journal.actions += [UserAction(at, "create", "Pod", "db", {}) for at in (5.9, 6.1)]
    journal.logs += [
        LogLine(1.1, "w0/kubelet", "registered", False),
        LogLine(6.1, "w0/kubelet", "late", True),
    ]
    violation = Violation("rule", "wrong", objects=("Pod n/db", "Service n/front"), revision=6, at=6)
    explanation = rows.explain(runs.good(), journal, violation)
    assert [row.who for row in explanation.rows] == [
        "writer 1",
        "fault",
        "writer 5",
        "user",
        "writer 6",
        "rule: rule",
    ]
    assert explanation.offending.who == "writer 6"
    assert [(row.who, line.text) for row in explanation.rows for line in row.logs] == [
        ("writer 1", "registered")
    ]


def test_an_object_is_known_after_its_last_write_has_dropped_out(monkeypatch):
    monkeypatch.setattr("hardway.chaos.checks.journal.KEPT", 2)
    journal = journal_of([*CLUSTER, CLUSTER[5]])
    explanation = rows.explain(runs.good(), journal, Violation("rule", "Service n/front is wrong", at=20))
    assert "app: db" in explanation.subjects["Service n/front"]
    assert [row.about for row in explanation.rows if row.revision] == ["Pod n/db"]


def test_a_long_history_is_cut_and_folded():
    journal = journal_of([CLUSTER[3]] * 1000)
    journal.logs += [LogLine(1000, "d", "web-b" if number == 99 else "noise", False) for number in range(100)]
    explanation = rows.explain(runs.good(), journal, Violation("rule", "Pod n/web-b", at=1000))
    writes = [row for row in explanation.rows if row.revision]
    assert len(writes) == rows.MOST_ROWS and not explanation.is_complete
    assert [row for row in writes if not row.is_folded] == writes[-rows.OPEN_ROWS :]
    last = explanation.rows[-1]
    assert (len(last.logs), last.log_count, last.logs[0].text) == (rows.LOG_LINES, 100, "web-b")


@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        ({"replicas": 1}, {"replicas": 0}, "spec.replicas: 1 → 0"),
        ({}, {"a": {"b": False}, "c": {}}, "spec.a.b: none → false; spec.c: none → {}"),
        (
            {"a": [{"name": "x", "b": 1}]},
            {"a": [{"name": "y"}, {"name": "x", "b": 2}]},
            "spec.a[y]: none → {}; spec.a[x].b: 1 → 2",
        ),
        ({}, {"a": [{"addresses": ["x"], "ready": True}]}, "spec.a[x].ready: none → true"),
        ({}, {"a": [{"addresses": [{"ip": "x"}]}]}, "spec.a[0].addresses[x]: none → {}"),
        ({"a": ["x"]}, {"a": "x"}, 'spec.a: ["x"] → x'),
        ({"renewTime": "1", "holder": "a"}, {"renewTime": "2", "holder": ""}, 'spec.holder: a → ""'),
        ({}, dict.fromkeys("abcde", 1), "spec.a: none → 1; spec.b: none → 1; spec.c: none → 1; and 2 more"),
    ],
)
def test_a_write_is_told_by_its_fields(before, after, line):
    write = Write(0, 1, make("Widget", "w", **before), make("Widget", "w", **after), "")
    assert changes.describe(write)[0] == line


def failed_page(journal, violation):
    run = runs.good()
    results = [
        CheckResult(violation.rule, "<u>promise", (violation.what,), judged=7, excused=2),
        CheckResult("idle", "", judged=0),
        CheckResult("busy", "", judged=1),
    ]
    run.simulated = Simulated(results=results, violations=[violation], journal=journal, log='/a/"<u>.log')
    return report.page("lab", [(run, decide(run))])


def test_names_stay_text_and_secrets_stay_secret():
    secret = {**make("Secret", "<u>"), "data": {"<u>": "hunter2"}}
    secret["metadata"]["annotations"] = {"last-applied": "hunter2"}
    journal = journal_of([secret])
    journal.writes.append(Write(2, 2, secret, {**secret, "data": {"<u>": "hunter3"}}, "<u>", "<u>"))
    journal.actions.append(UserAction(1, "<u>", "Secret", "<u>", {"stringData": {"key": "hunter2"}}))
    journal.logs.append(LogLine(1, "<u>", "<u>", True))
    page = failed_page(journal, Violation("<u>", "<u>", objects=("Secret n/<u>",), revision=2, at=3))
    assert "Secret n/&lt;u&gt;" in page and 'href="%22%3Cu%3E.log"' in page
    assert "<u>" not in page and "hunter" not in page


def test_the_daemon_that_should_have_acted_is_shown_with_its_last_log_lines():
    journal = Journal()
    journal.logs += [LogLine(500, "w0/<u>", "gave up", True), LogLine(500, "w1/kubelet", "unrelated", True)]
    page = failed_page(journal, Violation("rule", "wrong", at=600, awaited=("w0/<u>",)))
    assert "should have acted is <strong>w0/&lt;u&gt;</strong>" in page
    assert "gave up" in page and "unrelated" not in page


def test_a_rule_that_judged_nothing_has_not_held():
    page = failed_page(Journal(), Violation("rule", "wrong", at=runs.good().start + 50.0001))
    assert "that held: 1<" in page and "no case for them: 1<" in page and "7 judged, 2 excused" in page
    assert "--stop-at 50.001s" in page
    assert ">50 s</text>" in page  # the chart reaches the violation


def test_a_run_without_faults_reports_no_recovery():
    run = runs.good()
    assert "After the last fault" in report.page("lab", [(run, decide(run))])
    run.strikes.clear()
    assert "After the last fault" not in report.page("lab", [(run, decide(run))])
    assert report.recovery_times(run, decide(run)) == ("-", "-")
