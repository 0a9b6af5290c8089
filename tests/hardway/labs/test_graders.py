"""Each grader passes right code, and names the rule that a usual mistake breaks."""

from __future__ import annotations

import ast
import itertools
from collections.abc import Callable

import pytest

from deploy import ROOT
from hardway.labs import text
from hardway.labs.exercises import grading, stubs
from hardway.labs.exercises.cases import BrokenRule
from hardway.labs.exercises.catalogue import EXERCISES
from tests.hardway.labs.learner import FUNCTIONS, grade, replaced, source_of

pytestmark = pytest.mark.medium

PAGES = {number: text.find(exercise.name).path.read_text() for number, exercise in EXERCISES.items()}
IN_FLOATS = (
    "(lambda value, total, round_up: value if isinstance(value, int)"
    " else int(-(-({0}) // 1) if round_up else {0}))"
)
# The function, a part of it, what a learner writes instead, and the rule that this breaks.
MISTAKES = [
    ("Log.is_up_to_date", "last_term != self.last_term", "False", "election-restriction"),
    ("handle_vote", "raft.vote = request.sender", "pass", "remember"),
    ("is_free_to_vote_for", "raft.vote == candidate", "False", "one-vote"),
    ("vote_result", "len(voters) - refused < size(voters)", "refused >= size(voters)", "majority"),
    ("maybe_commit", "log.term(majority_index) != raft.term", "False", "own-term"),
    ("Log.maybe_append", "self.term(entry.index) != entry.term", "True", "keep-matching"),
    (
        "handle_append",
        "min(request.commit, last_matching)",
        "min(request.commit, log.last)",
        "follower-commit",
    ),
    ("reached", "-size(voters)", "len(voters) // 2", "majority"),
    ("KeyIndex.get", "if generation.ended", "if False", "absent"),
    ("KeyIndex.get", "generation.version - later_changes", "visible_changes", "versions"),
    ("KeyIndex.compact", "< main", "<= main", "compact-tombstones"),
    ("resource_matches", "if not subresource", "if True", "subresources"),
    ("name_matches", "name in rule.names", "not name or name in rule.names", "names"),
    ("grants_for", "[CLUSTER, namespace]", "[namespace]", "scope"),
    ("grants_for", "in user.groups", "in ()", "subjects"),
    ("WorkQueue.add", "if state is None", "if state is not _State.QUEUED", "one-worker"),
    ("WorkQueue.done", "self._become_queued(key)", "del self._states[key]", "no-lost-change"),
    ("WorkQueue._become_queued", "self._wake_one_worker()", "pass", "wake-up"),
    ("compute_plan", "in owned if pods.is_active(pod)", "in owned", "count"),
    ("compute_plan", "ranked[:surplus]", "ranked[-surplus:]", "victims"),
    ("compute_status", "if ready:", "if True:", "as-stored"),
    ("bounds", "round_up=False", "round_up=True", "bounds"),
    ("compute_rolling", "[new, *old]", "old", "max-surge"),
    ("_shrink_old_sets", " - new_unavailable", "", "keep-old"),
    ("may_run_on", " if taint.effect in _HARD", "", "filter"),
    ("HostPort.conflicts", "(self.ip, other.ip)", "(self.ip,)", "host-ports"),
    ("score_of", "MAX_SCORE - ", "", "score"),
    ("_Planner.plan_new_sandbox", ".needs_stop", ".alive", "no-second-run"),
    ("_Planner.plan_containers", "if is_initialized", "if True", "init-order"),
    ("_Planner._plan_start", "backoff_end > self._now", "False", "back-off"),
    ("_Planner._plan_container", ".live is False", ".live is not True", "leave-alone"),
    ("_external_chain", "Rule((), masquerade)", "Rule((SourceIsHost(),), masquerade)", "external-cluster"),
    ("_external_chain", "if port.node:", "if True:", "loadable"),
    ("_refusal", "if port.cluster", "if False", "no-endpoint"),
    ("_add_cluster_ip", "if not port.affinity_seconds", "if True", "affinity"),
    # These need an input for which floats are inexact.
    ("bounds", "objects.scaled_value", IN_FLOATS.format("int(value[:-1]) / 100 * total"), "bounds"),
    ("bounds", "objects.scaled_value", IN_FLOATS.format("total / 100 * int(value[:-1])"), "bounds"),
    # These need an input in which two similar values differ.
    ("Log.is_up_to_date", ">= self.last", ">= self.stable", "election-restriction"),
    ("_become_candidate", "raft.log.last,", "raft.log.stable,", "campaign"),
    ("_count_vote", "transfer=False", "transfer=True", "next-role"),
    ("handle_pre_vote", "raft.vote in (NOBODY, ", "is_free_to_vote_for(raft, ", "pre-vote"),
    ("handle_append", "< log.committed", "< log.applied", "already-committed"),
    (
        "handle_append",
        "min(request.commit, last_matching)",
        "request.commit and last_matching",
        "follower-commit",
    ),
    ("maybe_commit", "if log.applied <", "if log.committed <", "membership"),
    ("maybe_commit", "<= log.committed", "<= log.applied", "announce"),
    ("rule_allows", "path_matches(rule, request.path)", "bool(rule.paths)", "whole-rule"),
    ("WorkQueue._become_queued", "self._wake_", "len(self._queued) == 1 and self._wake_", "wake-up"),
    ("WorkQueue.get", "self._wait_for_wake_up()", "asyncio.sleep(0)", "wake-up"),
    ("compute_status", ".items() <=", ".items() <", "status"),
    ("compute_pod_actions", " and container.alive", "", "restart-all"),
    ("_Planner._plan_start", "if last is None", "if not (last and last.attempt)", "attempts"),
]
# These behave differently from ours, in ways that the pages allow.
OTHER_SOLUTIONS = [
    ("_become_candidate", "sorted(raft.conf.voters)", "sorted(raft.conf.voters, reverse=True)"),
    ("handle_vote", "_record_decision(raft, request, granted=granted)", "pass"),
    ("grants_for", "in subjects", "in reversed(subjects)"),
    ("compute_plan", "rank_for_deletion(active,", "rank_for_deletion(active[::-1],"),
    ("_shrink_old_sets", "key=revisions.creation_order", "key=revisions.creation_order, reverse=True"),
    ("_shrink_old_sets", "return scalings", "return scalings[:1]"),
    ("_Planner._plan_container", "failed liveness probe", "is not alive"),
    ("_add_external_addresses", '"external"', '"mine"'),
]


def grade_edited(name: str, edit: Callable[[bytes], bytes]) -> grading.Failure | None:
    """Grade with the function's code from the edited file."""
    with replaced(name, stubs.find_function(edit(source_of(name)), name)):
        return grade(FUNCTIONS[name][0].lab)


def grade_with(name: str, old: str, new: str) -> grading.Failure | None:
    def edit(source: bytes) -> bytes:
        function = b"\n".join(stubs.lines_of(source, name))
        assert old.encode() in function
        return source.replace(function, function.replace(old.encode(), new.encode()))

    return grade_edited(name, edit)


@pytest.mark.parametrize("lab", EXERCISES)
def test_our_code_passes(lab: int) -> None:
    failure = grade(lab)
    assert failure is None, grading.describe(failure, PAGES[lab])


@pytest.mark.parametrize("name", FUNCTIONS)
def test_each_empty_function_fails(name: str) -> None:
    failure = grade_edited(name, lambda source: stubs.empty_function(source, name, "any"))
    assert failure is not None
    assert grading.describe(failure, "").startswith(f"Not written yet: {name.rpartition('.')[2]} in ")


@pytest.mark.parametrize(("name", "old", "new", "rule"), MISTAKES)
def test_a_mistake_breaks_its_rule(name: str, old: str, new: str, rule: str) -> None:
    failure = grade_with(name, old, new)
    assert failure is not None
    page = PAGES[FUNCTIONS[name][0].lab]
    report = grading.describe(failure, page)
    assert report.startswith(f"Broken rule: {rule}. {grading.rules_of(page)[rule][:20]}"), report


@pytest.mark.parametrize(("name", "old", "new"), OTHER_SOLUTIONS)
def test_another_right_solution_passes(name: str, old: str, new: str) -> None:
    assert grade_with(name, old, new) is None


def test_the_example_for_a_commit_of_an_old_term_loses_a_write() -> None:
    failure = grade_with("maybe_commit", "log.term(majority_index) != raft.term", "False")
    assert failure is not None and "Entry 1 is then overwritten" in str(failure.case)


def test_the_input_of_a_failure_is_the_smallest() -> None:
    failure = grade_with("Log.is_up_to_date", "last_term != self.last_term", "False")
    assert failure is not None and isinstance(failure.error, BrokenRule)
    assert str(failure.case) in (text.DIRECTORY / "exercises.md").read_text()


@pytest.mark.parametrize("lab", EXERCISES)
def test_the_page_has_the_functions_and_the_rules_of_its_grader(lab: int) -> None:
    exercise, rules = EXERCISES[lab], grading.rules_of(PAGES[lab])
    assert "## Hints\n\n<details>" in PAGES[lab]
    for name in itertools.chain(exercise.functions, *exercise.functions.values()):
        assert f"`{name}`" in PAGES[lab]
    source = (ROOT / f"hardway/labs/exercises/graders/{exercise.grader}.py").read_text()
    assert [rule for rule in rules if f'"{rule}"' not in source] == []
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(ast.Name("expect" | "require" | "_row" | "_toleration"), [ast.Constant(rule), *_]):
                assert rule in rules
    assert sum(FUNCTIONS[name][0] is exercise for name, *_ in MISTAKES) >= 2


@pytest.mark.parametrize(
    ("code", "shown"),
    [
        ("while True: pass", "Your code did not finish in time."),
        ("{}['missing']", "KeyError: 'missing'"),
        ("raise SystemExit(0)", "SystemExit"),
        ("bytes(3 << 30)", "MemoryError"),
        ("print('seen', key); breakpoint(); 1 / 0", "Your code printed:\nseen a"),
    ],
)
@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("WorkQueue.add", "self._metrics.record_added(key)"),
        ("WorkQueue.get", "self._metrics.record_taken(key)"),
    ],
)
def test_code_that_goes_astray_is_ended_and_shown(
    name: str, line: str, code: str, shown: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grading, "CASE_SECONDS", 0.5 if "while" in code else grading.CASE_SECONDS)
    failure = grade_with(name, line, code)
    assert failure is not None
    report = grading.describe(failure, "")
    assert shown in report and 'File "kubeclient/workqueue.py"' in report and "calls = ['" in report
    assert failure.has_breakpoint == ("breakpoint" in code)
