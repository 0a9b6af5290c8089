"""Begins or grades an exercise. `command.py` runs this module inside the learner's copy of the source."""

from __future__ import annotations

import contextlib
import shlex
import subprocess
import sys

from componentbase import pipes
from deploy import ROOT
from deploy.advice import hardway
from deploy.system import sources
from hardway import importpath
from hardway.labs import text
from hardway.labs.exercises import grading, workspace
from hardway.labs.exercises.catalogue import EXERCISES, Exercise
from hardway.labs.sourcecopy import SourceCopy


def begin(exercise: Exercise, lab: text.Lab) -> None:
    if workspace.has_begun(ROOT, exercise):
        print("You have already started this lab, so your files were not changed.")
    workspace.begin(ROOT, exercise)
    copy = SourceCopy(ROOT)
    if not copy.activate.exists():
        copy.write_activate()
        # Running any command saves the last-known-good code (`lastgood`), before the learner can break it.
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run(importpath.command("hardway", "version"), capture_output=True, timeout=60)
    print(f"Ready for lab {lab.label}: {lab.path}\nWrite these functions:\n")
    for file, names in exercise.functions.items():
        print(f"    {file}: {', '.join(names)}")
    print(f"\nEnter your copy of the source with:\n\n    source {shlex.quote(str(copy.activate))}")


def passes_cases(exercise: Exercise, lab: text.Lab) -> bool:
    for stage in grading.STAGES:
        failure = grading.grade(exercise, stage)
        if failure is None:
            print(f"{stage}: passed", flush=True)
            continue
        print(f"{stage}: FAILED\n\n{grading.describe(failure, lab.path.read_text())}")
        if failure.has_breakpoint and sys.stdin.isatty():
            print("\nThis input runs again, up to your breakpoint.")
            with contextlib.suppress(Exception):  # the error has already been printed
                failure.case.run()
        return False
    return True


def passes_simulation(exercise: Exercise) -> bool:
    # The cluster also runs the other exercises' code, and their test cases explain a mistake much better.
    for other in EXERCISES.values():
        if other is exercise or not workspace.has_begun(ROOT, other):
            continue
        if any(grading.grade(other, stage) for stage in grading.STAGES):
            print(f"simulation: not run, since a cluster needs lab {other.name} too, which does not pass yet")
            return False
    # Imported here, because it loads all daemons.
    from hardway.labs.exercises import simulation

    print("simulation: ", end="", flush=True)
    problem = simulation.find_problem(exercise)
    print("passed" if problem is None else f"FAILED\n\n{problem}")
    return problem is None


def passes(exercise: Exercise, lab: text.Lab, *, simulate: bool) -> bool:
    """Grade an exercise and return True if every stage passes.

    The result so far is recorded before each stage, because the learner's code may terminate this process.
    """
    workspace.record_result(ROOT, exercise, workspace.FAILED)
    if not passes_cases(exercise, lab):
        return False
    workspace.record_result(ROOT, exercise, workspace.CASES_PASSED)
    if not simulate:
        return True
    if not passes_simulation(exercise):
        return False
    workspace.record_result(ROOT, exercise, workspace.PASSED)
    return True


def run(action: str, number: int) -> int:
    """Begin or grade exercise `number`, and return the exit code. Raises OSError or ValueError."""
    if not workspace.exists(ROOT) or number not in EXERCISES:
        raise ValueError(
            f"lab: {ROOT} does not contain exercise {number}. Set ${workspace.VARIABLE} to a new folder"
        )
    exercise = EXERCISES[number]
    lab = text.find(exercise.name)
    if action == "begin":
        begin(exercise, lab)
        return 0
    if not workspace.has_begun(ROOT, exercise):
        raise ValueError(
            f"lab check: you have not begun lab {lab.name} in {ROOT}. Run `{hardway('lab', lab.name)}` first"
        )
    sources.drop_stale_bytecode(file for each in EXERCISES.values() for file in each.functions)
    print(f"Lab {lab.label}, in {ROOT}", flush=True)
    return 0 if passes(exercise, lab, simulate=action != "cases") else 1


def main() -> int:
    action, number = sys.argv[1:]
    try:
        return pipes.quietly(lambda: run(action, int(number)))
    except (OSError, ValueError) as error:
        print(f"hardway: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
