"""Each part of the report appears when it has something to say, and only then."""

from __future__ import annotations

import html
import re
from dataclasses import replace

import pytest

from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.expectations import Back, Evaluation
from hardway.chaos.checks.journal import Journal, LogLine, UserAction, Write
from hardway.chaos.checks.record import CheckResult, Simulated
from hardway.chaos.reports import report
from hardway.chaos.reports.failure import changes, page, rows
from tests.hardway.chaos import runs
from tests.hardway.simulation.states import make, merged, node, pod

HELD = CheckResult("rule", "it holds")
BROKEN = replace(HELD, violations=("it is wrong",))


def text_of(markup):
    return " ".join(
        html.unescape(re.sub(r"(?s)<style>.*</style>|<svg.*?</svg>|<[^>]*>", " ", markup)).split()
    )


def markup(*results, run=None, **fields):
    evaluation = Evaluation(results, Back({"etcd writes": 1.5}), 2.0, **fields)
    return report.page("lab", [(run or runs.good(), evaluation)])


def shown(*results, **options):
    return text_of(markup(*results, **options))


@pytest.mark.parametrize(
    ("check", "row"),
    [
        (HELD, "✓ rule it holds Faults"),
        (replace(HELD, judged=2), "✓ rule it holds 2 judged Faults"),
        (replace(HELD, judged=0, excused=3), "\N{EN DASH} rule it holds 0 judged, 3 excused Faults"),
        (
            replace(HELD, why_not_judged="no case"),
            "\N{EN DASH} rule it holds Not judged: no case. not judged Faults",
        ),
        (replace(BROKEN, judged=0), "✗ rule it holds it is wrong 0 judged Faults"),
        (replace(HELD, violations=("x",) * report.SHOWN), "x x Faults"),
        (replace(HELD, violations=("x",) * (report.SHOWN + 1)), "x x and 1 more Faults"),
    ],
)
def test_the_row_of_a_check(check, row):
    assert row in shown(check)


def test_the_headline_and_the_mark_of_a_run_name_the_worst_result():
    unjudged = replace(HELD, why_not_judged="no case")
    assert "Good 1 30 30 0 2.00 s 1.50 s ✓ held Faults:" in shown(HELD)
    assert "inconclusive: 2 expectations not judged" in shown(unjudged, unjudged)
    assert shown(BROKEN, BROKEN).count("2 violations") == 3
    undecided = shown(HELD, no_verdict="too slow", left_out=("kill c0",))
    for words in (
        "No verdict for 1 of 1 runs",
        "s no verdict Faults:",
        "Left out: kill c0 No verdict: too slow",
    ):
        assert words in undecided
    assert "No verdict" not in shown(HELD)


def test_the_recovery_is_shown_only_after_a_fault():
    run = runs.good()
    assert "After the last fault: etcd writes 1.50 s." in shown(HELD)
    assert "The load is light" not in shown(HELD)
    run.scenario = replace(run.scenario, work=replace(run.scenario.work, pause=1))
    assert "The load is light" in shown(HELD, run=run)
    run.prepared, run.strikes = run.strikes, []
    text = shown(HELD, run=run)
    assert ("Good 0 30 30 0 - -" in text, "Active for the whole run: partition c0" in text) == (True, True)
    assert ("After the last fault:" in text, "Faults as they were injected" in text) == (False, False)


@pytest.mark.parametrize(
    ("count", "tag"), [(report.UNFOLDED_FAULTS, "<details open>"), (report.UNFOLDED_FAULTS + 1, "<details>")]
)
def test_a_long_list_of_faults_is_folded(count, tag):
    run = runs.good()
    run.strikes = [*run.strikes * (count - 1), replace(run.strikes[0], error="nft: no")]
    found = markup(HELD, run=run)
    assert f"{tag}<summary>Faults as they were injected" in found
    assert re.findall('<br><span class="violated">([^<]*)', found) == ["nft: no"]


def test_a_simulated_run_folds_the_rules_that_held_and_lists_what_the_user_did():
    run, idle = runs.good(), CheckResult("idle", "never", judged=0)
    run.simulated = Simulated()
    for words in (
        "Other Kubernetes guarantees",
        "judged nothing",
        "User actions during the run",
        "The logs of all daemons",
    ):
        assert words not in shown(run=run)
    run.simulated = Simulated(
        results=[HELD, idle, replace(BROKEN, check="other")], actions=[(1.5, "scale")], log="/a/b.log"
    )
    text = shown(*run.simulated.results, run=run)
    assert (
        "s. ✗ other it holds it is wrong Other Kubernetes guarantees that held: 1 "
        "✓ rule it holds Rules that were left out, because this run had no case for them: 1 "
        "\N{EN DASH} idle never" in text
    )
    assert "User actions during the run 1.0 s scale 4.4 s partition c0 --for 5s" in text


@pytest.mark.parametrize(
    ("start", "at", "when", "stop"),
    [
        (0.5, 3, "at 2.500 s", True),
        (0.5, 0.5, "at 0.000 s", True),
        (0.5, 0.25, "at -0.250 s", False),
        (0, 3, "during the set-up", False),
    ],
)
def test_a_simulated_failure_can_be_stopped_at_its_moment(start, at, when, stop):
    run = replace(
        runs.good(), start=start, simulated=Simulated(violations=[Violation("rule", "first", at=at)])
    )
    text = shown(replace(HELD, check="other", meaning="other"), BROKEN, run=run)
    assert f"“rule” failed {when} first The rule says: it holds." in text
    assert ("--stop-at" in text) == stop


def test_a_check_without_a_time_fails_at_the_end_of_a_real_run():
    text = shown(replace(HELD, check="other"), BROKEN)
    assert ("“rule” failed at 29.000 s" in text, "--stop-at" in text) == (True, False)


# -- what led to a violation ---------------------------------------------------------------------------------

POD = pod("p")


def journal_of(*objects, writer="a/scheduler"):
    """The object or change number N is written at the time and the revision N."""
    journal = Journal()
    for number, each in enumerate(objects, 1):
        old, new = each if isinstance(each, tuple) else (None, each)
        journal.add_write(Write(number, number, old, new, writer))
    return journal


def explained(journal, what="Pod default/p", at=99, run=None, **fields):
    return rows.explain(run or runs.quiet(), journal, Violation("rule", what, at=at, **fields))


def drawn(journal, **fields):
    return page.draw(runs.quiet(), explained(journal, **fields), "promise")


def test_the_page_names_who_broke_the_rule_or_should_have_acted():
    def blame(journal, **fields):
        return (
            text_of(drawn(journal, **fields))
            .partition("Scenario: Quiet ")[2]
            .partition("Pod default/p at")[0]
        )

    assert blame(journal_of(POD)) == ""
    assert (
        blame(journal_of(POD), revision=1, daemon="x") == "The write that broke it came from a/scheduler . "
    )
    assert "from the user, and an API server accepted it" in blame(journal_of(POD, writer="user"), revision=1)
    assert blame(journal_of(POD), daemon="x") == "It was broken by x . "
    assert blame(journal_of(POD), awaited=("x", "y")) == "The daemon that should have acted is x or y . "
    assert "at that time The object had been deleted." in text_of(drawn(journal_of(POD, (POD, None))))


def test_only_the_offending_write_and_a_violation_with_logs_are_open():
    def opened(journal, **fields):
        return re.findall(r'<details class="row ([^"]*)" open', drawn(journal, at=3, **fields))

    journal = journal_of(node(), POD)
    journal.notes.append((2.1, "a phase"))
    assert (opened(journal), opened(journal, revision=2)) == ([], ["write offending"])
    assert drawn(journal).count("There are no log lines for this row.") == 2
    assert re.findall('class="about subject">([^<]*)', drawn(journal)) == ["Pod default/p"]
    journal.logs += [
        LogLine(1, "a/kubelet", "one", False),
        *[LogLine(3, "a/kubelet", "many", False)] * rows.LOG_LINES,
    ]
    assert (opened(journal), "more lines" in drawn(journal, at=3)) == (["violation"], False)
    journal.logs.append(LogLine(2.9, "a/kubelet", "a warning", True))
    assert ("has 1 more lines" in drawn(journal, at=3), "a warning" in drawn(journal, at=3)) == (True, True)


@pytest.mark.parametrize(("more", "folded"), [(0, []), (1, []), (2, ["2"])])
def test_earlier_rows_are_folded_if_there_are_several(more, folded):
    found = drawn(journal_of(*[POD] * (rows.OPEN_ROWS + more)))
    assert (re.findall(r"(\d+) more rows", found), "earliest changes are omitted" in found) == (
        folded,
        False,
    )


def test_a_timeline_is_complete_up_to_its_limit():
    assert explained(journal_of(*[POD] * rows.MOST_ROWS), at=999).is_complete
    assert "earliest changes are omitted" in drawn(journal_of(*[POD] * (rows.MOST_ROWS + 1)), at=999)


def test_the_set_up_and_the_events_of_other_objects_are_folded():
    event = make("Event", "e", involvedObject={"kind": "ReplicaSet", "namespace": "default", "name": "web"})
    owner = make("ReplicaSet", "web")
    journal = journal_of(owner, pod("p", owner), owner, event, (event, None), event)
    found = explained(journal, run=replace(runs.quiet(), start=3)).rows
    assert [(row.revision, row.kind, row.is_folded) for row in found[:-1]] == [
        *[
            (1, "write", True),
            (2, "write", False),
            (3, "write", False),
            (4, "event", True),
            (6, "event", False),
        ]
    ]


@pytest.mark.parametrize(("count", "folded"), [(rows.OPEN_ROWS, 0), (rows.OPEN_ROWS + 1, rows.OPEN_ROWS)])
def test_many_actions_on_other_objects_are_folded(count, folded):
    journal = journal_of(POD)
    journal.actions += [UserAction(2, "delete", "Pod", "other", {})] * (count - 1)
    journal.actions += [
        UserAction(3, "patch", "Pod", "p", {"a": 1}),
        UserAction(4, "later", "Pod", "other", {}),
    ]
    actions = [row for row in explained(journal, at=3).rows if row.kind == "action"]
    assert sum(row.is_folded for row in actions) == folded
    assert [row.details for row in actions[-2:]] == ["", "a: 1\n"]


def test_only_a_fault_that_has_ended_by_itself_has_a_row_for_its_end():
    run = runs.quiet(9)
    for began, ended in ((1, 2), (3, 9), (4, 4)):
        runs.fault(run, "kill", "c0", began, ended)
    run.scenario = replace(
        run.scenario, steps=(*run.scenario.steps[:2], replace(run.scenario.steps[2], duration=None))
    )
    found = [(row.at, row.who) for row in explained(Journal(), run=run).rows[:-1]]
    assert found == [(1, "fault"), (2, "end of a fault"), (3, "fault"), (4, "fault")]


def test_the_daemon_that_is_blamed_shows_its_last_lines_however_old():
    journal = Journal()
    journal.add_write(Write(50, 1, None, POD, "a/scheduler"))
    lines = [
        (1, "a/scheduler"),
        (2, "a/kubelet"),
        (40, "b/kubelet"),
        (50, "a/scheduler"),
        (70, "a/scheduler"),
    ]
    journal.logs += [LogLine(at, daemon, "", False) for at, daemon in lines]
    found = explained(journal, revision=1, awaited=("a/kubelet",)).rows
    assert [([line.at for line in row.logs], row.log_count) for row in found] == [([1, 40, 50], 3), ([2], 1)]


@pytest.mark.parametrize(("revision", "at", "last"), [(1, 5, 1), (0, 5, 3), (1, 6, 3)])
def test_writes_after_the_offending_one_at_the_same_moment_are_left_out(revision, at, last):
    journal = Journal(writes=[Write(5, number, None, POD, "") for number in (1, 2, 3)])
    assert explained(journal, revision=revision, at=at).rows[-2].revision == last


LEASE, CLAIM = (
    make("Lease", "l", spec={"holderIdentity": "a"}),
    make("PersistentVolumeClaim", "files", spec={"volumeName": "disk"}),
)
WEB = {"matchLabels": {"app": "web"}}
STORAGE = [
    make(
        "PersistentVolume",
        "disk",
        spec={"claimRef": {"kind": CLAIM["kind"], "namespace": "default", "name": "files"}},
    ),
    CLAIM,
    pod("user", None, "claim"),
    pod("far", None, "claim", metadata={"namespace": "other"}),
    *(
        make("VolumeAttachment", name, spec={"source": {"persistentVolumeName": name}})
        for name in ("disk", "other")
    ),
    make("PodDisruptionBudget", "budget", spec={"selector": WEB}),
    make("PodDisruptionBudget", "none", spec={}),
    make("Service", "s", spec={}),
    make("Endpoints", "s"),
    make("ConfigMap", "s"),
    POD,
    LEASE,
    (LEASE, LEASE),
]


@pytest.mark.parametrize(
    ("what", "names"),
    [
        ("PersistentVolume disk", ["disk", "files", "user", "disk"]),
        ("PersistentVolumeClaim default/files", ["disk", "files"]),
        ("Pod default/user", ["files", "user", "budget"]),
        ("PodDisruptionBudget default/budget", ["user", "budget", "p"]),
        ("Endpoints default/s", ["s", "s"]),
        ("ConfigMap default/s", ["s"]),
        ("Lease default/l", ["l", "l"]),
    ],
)
def test_the_timeline_has_the_objects_that_a_subject_refers_to(what, names):
    found = explained(journal_of(*STORAGE), what).rows[:-1]
    assert [re.split("[ /]", row.about)[-1] for row in found] == names


def test_a_new_leader_and_the_offending_write_always_matter():
    journal = journal_of(POD, (POD, POD), (LEASE, merged(LEASE, spec={"holderIdentity": "b"})), CLAIM, node())
    assert [row.revision for row in explained(journal, "Node a", revision=4).rows[:-1]] == [1, 3, 4, 5]


LONG = "x" * changes.VALUE_IN_LINE
SET = make("ReplicaSet", "web", spec={"replicas": 0})


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        (POD, None, "removed"),
        (None, SET, "created, with spec.replicas: 0"),
        (None, pod("p", SET), "created for ReplicaSet web"),
        (SET, merged(SET, metadata={"resourceVersion": "9"}), "no visible field has changed"),
        (SET, merged(SET, metadata={"generation": 2}), "metadata.generation: none → 2"),
        (SET, merged(SET, data={"a": LONG}), f"data.a: none → {LONG}"),
        (SET, merged(SET, data={"a": LONG + "y"}), f"data.a: none → {LONG[1:]}…"),
        (SET, merged(SET, data={"a": [{"b": 1}, 2]}), 'data.a: none → [{"b": 1}, 2]'),
        (
            SET,
            merged(SET, data=dict.fromkeys("abc", 1)),
            "data.a: none → 1; data.b: none → 1; data.c: none → 1",
        ),
        (POD, merged(POD, metadata={"labels": {"tier": "back"}}), "metadata.labels.tier: front → back"),
    ],
)
def test_a_write_in_one_line(old, new, line):
    assert changes.describe(Write(0, 1, old, new, ""))[0] == line


def test_the_moment_of_a_pod_hides_its_minor_fields():
    line, details = changes.describe(Write(0, 1, pod("p", node=""), POD, ""))
    assert ("status.phase: Pending → Running" in line, "podIP" in line, "podIP" in details) == (
        True,
        False,
        True,
    )
