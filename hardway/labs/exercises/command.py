"""`hardway lab NAME` and `hardway lab check NAME` for an exercise. The learner's copy does the work."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import NoReturn

from deploy.system import invoker
from hardway import importpath
from hardway.labs.exercises import workspace
from hardway.labs.exercises.catalogue import Exercise


def begin(exercise: Exercise) -> NoReturn:
    """Make the copy if there is none, and begin an exercise in it. Raises OSError."""
    root = _locate_as_learner()
    if not workspace.exists(root):
        workspace.create(root)
    _continue_in(root, "begin", exercise.lab)


def check(exercise: Exercise, *, simulate: bool) -> NoReturn:
    """Grade an exercise. Raises OSError."""
    root = _locate_as_learner()
    if not workspace.exists(root):
        raise OSError(
            f"lab check: there is no copy for the exercises in {root}: `hardway lab {exercise.name}` makes it"
        )
    _continue_in(root, "check" if simulate else "cases", exercise.lab)


def _locate_as_learner() -> Path:
    if user := invoker.sudoer():  # whose editor must be able to save, and whose mistakes need no root
        invoker.become(user)
    return workspace.location()


def _continue_in(root: Path, action: str, lab: int) -> NoReturn:
    """Replace this process by the copy's `__main__`. Old copies last, so these arguments must stay."""
    # The order in a set of strings is part of a simulation's history.
    variables = importpath.environment() | {"PYTHONPATH": str(root), "PYTHONHASHSEED": "0"}
    os.execve(sys.executable, importpath.command("hardway.labs.exercises", action, str(lab)), variables)
