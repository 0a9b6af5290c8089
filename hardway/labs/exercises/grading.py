"""Runs test cases against the learner's code, which may raise, print, loop, sleep or exhaust memory.

Cases run from smallest to largest, so the first failure is already minimal and needs no shrinking.
"""

from __future__ import annotations

import contextlib
import faulthandler
import importlib
import io
import math
import re
import resource
import signal
import sys
import textwrap
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from deploy import ROOT
from hardway.labs.exercises.cases import BrokenRule, Case, case
from hardway.labs.exercises.catalogue import Exercise

STAGES = {"plain cases": "plain_cases", "edge cases": "edge_cases"}  # with the grader's function for each
CASE_SECONDS = 2.0  # CPU time, so that a busy machine does not cause a failure
IMPORT_SECONDS = 20.0  # without cached bytecode, hundreds of modules are compiled
WALL_FACTOR = 10
MORE_MEMORY = 2 << 30
SHOWN_OUTPUT = 2000  # characters
SHOWN_FRAMES = 8
STDERR = 2
RULE = re.compile(r"^- \*\*([a-z-]+)\*\*: (.*(?:\n  .*)*)", re.MULTILINE)


class EndlessLoop(BaseException):
    """Raised when a test case exceeds its CPU time limit.

    It derives from BaseException so that an `except Exception` in the learner's code does not catch it.
    """


@dataclass(frozen=True)
class Failure:
    case: Case
    error: BaseException
    printed: str
    has_breakpoint: bool


def rules_of(page: str) -> dict[str, str]:
    """Parse the rules listed on a lab's page, and return the text of each rule by name."""
    return {name: " ".join(text.split()) for name, text in RULE.findall(page)}


def _import_grader(name: str) -> None:
    """Import the grader module `name`, which in turn imports the learner's code."""
    importlib.import_module(name)


def grade(exercise: Exercise, stage: str) -> Failure | None:
    """Run one grading stage of an exercise. Return its smallest failing case, or None if all pass."""
    name = f"hardway.labs.exercises.graders.{exercise.grader}"
    with _watchdog(IMPORT_SECONDS * WALL_FACTOR):
        if failure := _attempt(case(_import_grader, name=name), IMPORT_SECONDS):
            return failure
    return first_failure(getattr(sys.modules[name], STAGES[stage])(), CASE_SECONDS)


def first_failure(cases: Iterable[Case], seconds: float) -> Failure | None:
    """Run each check's cases from smallest to largest, and return the first failure or None.

    Checks run in the grader's order, which tests helper functions before their callers.
    """
    by_check: dict[object, list[Case]] = {}
    for each in cases:
        by_check.setdefault(each.check, []).append(each)
    with _memory_limit(), _watchdog(seconds * WALL_FACTOR) as renew:
        for group in by_check.values():
            for each in sorted(group, key=lambda each: each.size):
                renew()
                if failure := _attempt(each, seconds):
                    return failure
    return None


def _attempt(tried: Case, seconds: float) -> Failure | None:
    """Run one test case, and return its failure or None.

    Printed output and breakpoints are captured, because they matter only if the case fails.
    """
    printed = io.StringIO()
    has_breakpoint = False

    def note_breakpoint(*_arguments: object, **_options: object) -> None:
        nonlocal has_breakpoint
        has_breakpoint = True

    hook, sys.breakpointhook = sys.breakpointhook, note_breakpoint
    try:
        with contextlib.redirect_stdout(printed), _time_limit(seconds):
            tried.run()
    except KeyboardInterrupt:
        raise
    except BaseException as error:  # `sys.exit(0)` must not count as a pass
        traceback.clear_frames(error.__traceback__)  # the frames may hold most of the allowed memory
        return Failure(tried, error, printed.getvalue()[-SHOWN_OUTPUT:], has_breakpoint)
    finally:
        sys.breakpointhook = hook
    return None


@contextlib.contextmanager
def _time_limit(seconds: float) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise EndlessLoop(f"stopped after {seconds:g} s of CPU time")

    handler = signal.signal(signal.SIGPROF, interrupt)
    signal.setitimer(signal.ITIMER_PROF, seconds, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, handler)


@contextlib.contextmanager
def _watchdog(seconds: float) -> Iterator[Callable[[], None]]:
    """Print the stack and exit the process if the yielded function is not called for `seconds`.

    This stops code that an exception cannot interrupt, because it sleeps, loops in C or catches everything.
    """
    renewed_at = -math.inf

    def renew() -> None:
        nonlocal renewed_at
        # Each renewal waits for a thread, which takes far longer than a case on a busy machine.
        if time.monotonic() - renewed_at > 1:
            faulthandler.dump_traceback_later(seconds, exit=True, file=STDERR)
            renewed_at = time.monotonic()

    renew()
    try:
        yield renew
    finally:
        faulthandler.cancel_dump_traceback_later()


@contextlib.contextmanager
def _memory_limit() -> Iterator[None]:
    """Limit this process's memory, so that runaway code gets a MemoryError instead of slowing the machine."""
    soft, hard = resource.getrlimit(resource.RLIMIT_AS)
    if soft == resource.RLIM_INFINITY:
        pages = int(Path("/proc/self/statm").read_text().split()[0])
        resource.setrlimit(resource.RLIMIT_AS, (pages * resource.getpagesize() + MORE_MEMORY, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_AS, (soft, hard))


def describe(failure: Failure, page: str) -> str:
    """Return a message for the learner that explains what failed and for which input."""
    error = failure.error
    if isinstance(error, NotImplementedError):
        place = traceback.extract_tb(error.__traceback__)[-1]
        return f"Not written yet: {place.name} in {place.filename.removeprefix(f'{ROOT}/')}:{place.lineno}"
    if failure.case.check is _import_grader:
        return f"Your code cannot be imported.\n{_format_error(error)}"
    smallest = f"Smallest input: {failure.case}"
    if isinstance(error, BrokenRule):
        rule = f"Broken rule: {error.rule}. {rules_of(page).get(error.rule, '')}"
        parts = [textwrap.fill(rule, width=110), smallest, f"Found: {error}"]
    elif isinstance(error, EndlessLoop):
        parts = [f"Your code did not finish in time.\n{_format_error(error)}", smallest]
    else:
        parts = [
            f"Your code raised an exception, or returned a wrong type.\n{_format_error(error)}",
            smallest,
        ]
    if failure.printed:
        parts.append(f"Your code printed:\n{failure.printed.rstrip()}")
    return "\n\n".join(parts)


def _format_error(error: BaseException) -> str:
    """Format an exception's traceback without the grader's own frames.

    If no other frames remain, the grader failed on a value that the learner returned, so its last frame is
    shown.
    """
    frames = [
        each for each in traceback.extract_tb(error.__traceback__) if each.filename.startswith(f"{ROOT}/")
    ]
    own = [each for each in frames if not Path(each.filename).is_relative_to(Path(__file__).parent)]
    shown = [] if isinstance(error, SyntaxError) else own[-SHOWN_FRAMES:] or frames[-1:]
    text = "".join([*traceback.format_list(shown), *traceback.format_exception_only(error)])
    return text.replace(f"{ROOT}/", "").replace(f"{__name__}.", "").rstrip()
