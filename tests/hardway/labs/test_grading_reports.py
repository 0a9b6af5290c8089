"""What the grading of an exercise reports, and what it restores afterwards."""

from __future__ import annotations

import resource
import signal
import sys
from collections.abc import Callable

import pytest

from hardway.labs import commandlines, pattern
from hardway.labs.exercises import cases, grading
from hardway.labs.exercises.cases import BrokenRule, case


def failing(error: BaseException, printed: str = "") -> Callable[..., None]:
    def check(**_inputs: object) -> None:
        """The input."""
        sys.stdout.write(printed)
        raise error

    return check


def report(error: BaseException, printed: str = "") -> str:
    failure = grading.first_failure([case(failing(error, printed), rule="order", pods=2)], 60)
    assert failure is not None
    return grading.describe(failure, "- **order**: Oldest\n  first.\n")


@pytest.mark.parametrize(("printed", "end"), [("", ""), ("hello\n", "\n\nYour code printed:\nhello")])
def test_a_broken_rule_is_shown_with_its_text_and_the_input(printed: str, end: str) -> None:
    expected = "Broken rule: order. Oldest first.\n\nSmallest input: The input.\n    pods = 2\n\nFound: b, a"
    assert report(BrokenRule("order", "b, a"), printed) == expected + end


@pytest.mark.parametrize(
    ("error", "start", "frames"),
    [
        (NotImplementedError(), "Not written yet: check in tests/hardway/labs/", 0),
        (grading.EndlessLoop(), "Your code did not finish in time.", 1),
        (SystemExit(0), "Your code raised an exception", 1),
        (SyntaxError("x"), "Your code raised an exception", 0),
    ],
    ids=repr,
)
def test_an_exception_is_shown_without_the_frames_of_grading(
    error: BaseException, start: str, frames: int
) -> None:
    text = report(error)
    assert (text[: len(start)], text.count('File "')) == (start, frames)


def test_grading_limits_time_and_memory_only_during_a_case() -> None:
    def limits() -> tuple[object, ...]:
        has_timer = signal.getitimer(signal.ITIMER_PROF) != (0, 0)
        return has_timer, resource.getrlimit(resource.RLIMIT_AS), signal.getsignal(signal.SIGPROF)

    before, during = limits(), []
    assert grading.first_failure([case(lambda: during.extend(limits()))], 60) is None
    assert (during[0], limits()) == (True, before)
    assert during[1] != (resource.RLIM_INFINITY, resource.RLIM_INFINITY)


def test_the_smallest_failing_case_is_reported() -> None:
    check = failing(ValueError())
    ordered = [0, "a", -2, 50, [], [0], {"a": 1}, [9], [0, 0]]
    assert [case(check, x=each).size - 10 for each in ordered] == [0, 1, 2, 9, 0, 10, 11, 19, 20]
    failure = grading.first_failure([case(check, x=each) for each in ([0], 3, 1, 2)], 60)
    assert failure is not None
    assert failure.case.inputs == {"x": 1}


def test_generated_inputs_include_the_shortest_and_the_longest() -> None:
    assert ["".join(each) for each in cases.sequences("ab", 2)] == ["", "a", "b", "aa", "ab", "ba", "bb"]
    assert ["".join(each) for each in cases.multisets("ab", 2, shortest=1)] == ["a", "b", "aa", "ab", "bb"]


@pytest.mark.parametrize(
    ("expected", "found", "difference"),
    [
        ("a", "a b", "the output continues with 'b'"),
        ("a b", "a", "the output ends before 'b'"),
        ("a ...", "b a", "expected 'a', found 'b'"),
        ("... a", "a b", "expected 'a', found 'b'"),
        ("... a", "a b a", "None"),
        ("a ... a", "a", "the output ends before 'a'"),
        ("... b ...", "a b", "None"),
        ("... b c ...", "b a b c d", "None"),
        ("... b ... a ...", "a b", "the output ends before 'a'"),
        ("<number> <other>", "1 <other>", "None"),
    ],
)
def test_a_pattern_is_anchored_at_both_ends(expected: str, found: str, difference: str) -> None:
    assert str(pattern.compare(expected.replace(" ", "\n"), found.replace(" ", "\n"))) == difference


@pytest.mark.parametrize(
    ("found", "difference"),
    [
        ("--b --a=1", None),
        ("--a=2 --b", "is running with --a=2, expected --a=1"),
        ("--b", "is running without --a=1"),
    ],
)
def test_a_changed_flag_is_told_from_a_missing_flag(found: str, difference: str | None) -> None:
    assert commandlines.difference(("--a=1", "--b"), tuple(found.split())) == difference
