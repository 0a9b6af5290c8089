"""Implements `hardway lab NAME` and `hardway lab check NAME` for exercises, by running the learner's copy."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import NoReturn

from deploy.advice import hardway
from deploy.system import invoker
from hardway import importpath
from hardway.labs.exercises import workspace
from hardway.labs.exercises.catalogue import Exercise


def begin(exercise: Exercise) -> NoReturn:
    """Begin an exercise in the learner's copy of the source, creating the copy if needed. Raises OSError."""
    root = _locate_as_learner()
    if not workspace.exists(root):
        workspace.create(root)
    _continue_in(root, "begin", exercise.lab)


def check(exercise: Exercise, *, simulate: bool) -> NoReturn:
    """Grade an exercise. Raises OSError."""
    root = _locate_as_learner()
    if not workspace.exists(root):
        raise OSError(
            f"lab check: there is no copy for the exercises in {root}. Run `{hardway('lab', exercise.name)}`"
        )
    _continue_in(root, "check" if simulate else "cases", exercise.lab)


def _locate_as_learner() -> Path:
    if user := invoker.sudoer():  # drop root, so that the learner owns the files and runs their code
        invoker.become(user)
    return workspace.location()


def _continue_in(root: Path, action: str, lab: int) -> NoReturn:
    """Replace this process with the exercise runner (`__main__`) in the learner's copy of the source.

    Learners keep copies from older versions, so these arguments must not change.
    """
    # Fix the hash seed, because the iteration order of string sets affects a simulation.
    variables = importpath.environment() | {"PYTHONPATH": str(root), "PYTHONHASHSEED": "0"}
    os.execve(sys.executable, importpath.command("hardway.labs.exercises", action, str(lab)), variables)
