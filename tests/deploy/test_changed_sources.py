"""A restarted daemon runs the code of its `up`, even if the sources have changed since."""

from __future__ import annotations

import subprocess
import sys

import pytest

from deploy import ROOT

# Prints the modules of the project that loaded code would import only later. Tracing needs the most.
LATE = """
import ast, os, sys
from dataclasses import replace
from pathlib import Path
from deploy.access.goals import Reporter
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from deploy.bringup.plan import Plan
from deploy.bringup.start import Start

plan = Plan(replace(load(TOPOLOGIES / "lab.yaml"), tracing=True), State("x", Path("/x")))
units = [unit for host in plan.topology.hosts if host.role in sys.argv for unit in plan.units(host)]
Start(plan, Reporter()).import_daemons(units)
loaded = {name: module.__file__ for name, module in sys.modules.items() if getattr(module, "__file__", None)}
ours = {name for name, file in loaded.items() if file.startswith(os.getcwd() + "/") and ".venv" not in file}
tops = {name.partition(".")[0] for name in ours}
for name in sorted(ours):
    for function in ast.walk(ast.parse(Path(loaded[name]).read_text())):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            for node in ast.walk(function):
                if isinstance(node, ast.ImportFrom) and node.module:
                    if node.module.partition(".")[0] in tops and node.module not in sys.modules:
                        print("late:", node.module, "by", name)
print("looked at", len(ours))
"""


@pytest.mark.parametrize(
    ("roles", "least"), [(("worker",), 250), (("controller",), 500), (("worker", "controller"), 500)]
)
@pytest.mark.slow
def test_nothing_is_imported_after_the_fork(roles: tuple[str, ...], least: int) -> None:
    """Each group of hosts may be forked without the daemons of the other."""
    done = subprocess.run(
        [sys.executable, "-c", LATE, *roles],
        capture_output=True,
        text=True,
        cwd=ROOT,
        timeout=120,
        check=True,
    )
    lines = done.stdout.splitlines()
    assert int(lines[-1].split()[-1]) > least
    assert [line for line in lines if line.startswith("late:")] == []
